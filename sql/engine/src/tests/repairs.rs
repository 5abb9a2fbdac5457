//! Gaps in the input, and deletions whose tombstones a query has missed.

use super::run::{Run, input, plan};

/// Tells the query that a table has only these records, and returns the resulting output.
pub(super) fn audit(run: &mut Run, topic: &str, remaining: &[&str]) -> Vec<String> {
    let source = run.id(topic, 0).source;
    let mut audit = run.flow.audit(source).unwrap();
    let table = input(&run.flow.sources()[source].relation, 0, 0, remaining);
    audit.add_table_rows(&table.rows).unwrap();
    assert!(!audit.needs_output());
    for entry in &run.state_topic {
        audit.add_state_entry(&entry.key, entry.value.is_some());
    }
    while let Some(output) = run.flow.delete_missed(&mut audit).unwrap() {
        run.record(output);
    }
    run.commit()
}

#[test]
fn audit_has_the_effect_of_the_missed_tombstones() {
    for sql in [
        "SELECT x, count(*) FROM t GROUP BY x EMIT CHANGES",
        "SELECT t.k, x, y FROM t JOIN u ON t.k = u.k EMIT CHANGES",
        "SELECT u.k, x, y FROM u LEFT JOIN t ON u.k = t.k EMIT CHANGES",
        "SELECT y, sum(x) FROM t JOIN u ON t.k = u.k GROUP BY y EMIT CHANGES",
        "SELECT t.k, y FROM t JOIN u ON CAST(x AS STRING) = u.k EMIT CHANGES",
        "SELECT u.k, x FROM u JOIN t ON CAST(y AS STRING) = t.k EMIT CHANGES",
        "SELECT s.k, x FROM s LEFT JOIN t ON s.k = t.k EMIT CHANGES",
    ] {
        let [mut told, mut audited] = [sql, sql].map(Run::new);
        for run in [&mut told, &mut audited] {
            run.send("t", &["5 1 1", "5 2 1", "5 3 2", "5 4 2", "5 4 -"]);
            if sql.contains(" u") {
                run.send("u", &["5 1 1", "5 2 2", "5 3 3"]);
            }
        }
        let mut expected = told.send("t", &["5 1 -", "5 3 -"]);
        let mut actual = audit(&mut audited, "t", &["5 2 1"]);
        if sql.contains("FROM s") {
            audited.restart().unwrap();
            audited.catch_up();
            expected = told.send("s", &["6 1 0", "6 2 0"]);
            actual = audited.send("s", &["6 1 0", "6 2 0"]);
        }
        assert!(!expected.is_empty(), "{sql}");
        assert_eq!(actual, expected, "{sql}");
    }
}

#[test]
fn cache_keeps_the_offset_in_a_topic_that_was_created_again() {
    let plan = plan("SELECT k, count(*) FROM s GROUP BY k EMIT CHANGES");
    let mut run = Run::spilling(plan, 1 << 20);
    run.send("s", &["1 a 1", "2 b 1"]);
    run.restart().unwrap();
    let id = run.id("s", 0);
    run.flow.forget_offsets(id.source);
    run.flow.seek(id, 0);
    run.checkpoint().unwrap();
    run.save().unwrap();
    run.restart().unwrap();
    assert_eq!(run.flow.offset(id), Some(0));
}
