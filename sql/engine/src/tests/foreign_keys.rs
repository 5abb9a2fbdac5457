//! Foreign-key joins of tables.

use std::collections::BTreeMap;

use ottla_sql_dialect::StreamingPlan;

use super::repairs::audit;
use super::run::{NONE, Random, Run, compile, plan_declared};
use crate::{Limits, StateEntry};

const TABLES: &str = "
    CREATE TABLE items (k STRING PRIMARY KEY, fk STRING, n INT)
        WITH (KAFKA_TOPIC='items', FORMAT='JSON');
    CREATE TABLE orders (k STRING PRIMARY KEY, fk STRING, n INT)
        WITH (KAFKA_TOPIC='orders', FORMAT='JSON');
    CREATE TABLE customers (k STRING PRIMARY KEY, fk STRING, n INT)
        WITH (KAFKA_TOPIC='customers', FORMAT='JSON');
    CREATE TABLE prices (k STRING PRIMARY KEY, size BIGINT PRIMARY KEY, n INT)
        WITH (KAFKA_TOPIC='prices', FORMAT='JSON');
    CREATE TABLE parents (pk STRUCT<id INT> PRIMARY KEY, n INT)
        WITH (KAFKA_TOPIC='parents', FORMAT='JSON');
    CREATE TABLE counts (k STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='counts', FORMAT='JSON',
        WINDOW_TYPE='TUMBLING', WINDOW_SIZE='1 SECOND');";

fn plan(select: &str) -> StreamingPlan {
    plan_declared(TABLES, &format!("CREATE TABLE r AS SELECT {select}"))
}

fn start(select: &str) -> Run {
    let mut run = Run::without_partitions(plan(select), Limits::default());
    run.catch_up();
    run
}

#[test]
fn inner_join_follows_the_changes_of_both_tables() {
    let mut run = start("i.k, i.n, o.n FROM items i JOIN orders o ON o.k = i.fk");
    assert_eq!(run.send("items", &["1 a x 1", "2 b x 2", "3 c y 3"]), NONE);
    assert_eq!(run.send("orders", &["4 x - -", "5 z null 9"]), NONE);
    assert_eq!(
        run.send("orders", &["6 x null 7"]),
        ["a 1 7 @6", "b 2 7 @6"]
    );
    assert_eq!(run.send("orders", &["7 x unread 7"]), NONE);
    assert_eq!(run.send("items", &["8 a z 1", "9 c -"]), ["a 1 9 @8"]);
    assert_eq!(run.send("orders", &["10 x -"]), ["-b null null @10"]);
    assert_eq!(
        run.send("items", &["11 a null 1", "12 b -"]),
        ["-a null null @11"]
    );
    assert_eq!(run.send("orders", &["13 z -"]), NONE);
    assert_eq!(run.send("items", &["14 a -"]), NONE);
    assert_eq!(run.flow.status().state_entries, 0);
}

#[test]
fn left_join_keeps_the_rows_without_a_match() {
    let mut run = start("i.k, o.n FROM items i LEFT JOIN orders o ON i.fk = o.k");
    let rows = run.send("items", &["1 a x 1", "2 b null 2", "3 c -"]);
    assert_eq!(rows, ["a null @1", "b null @2"]);
    assert_eq!(run.send("orders", &["4 x null 7"]), ["a 7 @4"]);
    assert_eq!(run.send("orders", &["5 x -"]), ["a null @5"]);
    let rows = run.send("items", &["6 a -", "7 b -"]);
    assert_eq!(rows, ["-a null @6", "-b null @7"]);
}

#[test]
fn failing_foreign_key_deletes_the_row() {
    let mut run = start("i.k, o.n FROM items i JOIN orders o ON CAST(6 / i.n AS STRING) = o.k");
    run.send("orders", &["1 3 null 7"]);
    assert_eq!(run.send("items", &["2 a null 2"]), ["a 7 @2"]);
    assert_eq!(run.send("items", &["3 a null 0"]), ["-a null @3"]);
    assert_eq!(run.send("orders", &["4 3 null 8"]), NONE);
    assert_eq!(run.bad_rows, ["failed items/0@1"]);
}

#[test]
fn composite_key_with_a_null_matches_nothing() {
    let mut run = start("i.k, p.n FROM items i JOIN prices p ON size = i.n AND i.fk = p.k");
    run.send("items", &["1 a x 1", "2 b x 2", "3 c x null"]);
    assert_eq!(run.send("prices", &["4 x 2 7", "5 x null 8"]), ["b 7 @4"]);
    assert_eq!(run.send("items", &["6 d x null"]), NONE);
}

#[test]
fn row_that_refers_to_itself_never_meets_its_old_version() {
    let mut run = start("e.k, 6 / (e.n - m.n + 1) AS q FROM orders e JOIN orders m ON e.fk = m.k");
    assert_eq!(
        run.send("orders", &["1 a a 2", "2 b a 4"]),
        ["a 6 @1", "b 2 @2"]
    );
    assert_eq!(run.send("orders", &["3 a a 1"]), ["a 6 @3", "b 1 @3"]);
    assert_eq!(run.send("orders", &["4 a -"]), ["-a null @4", "-b null @4"]);
    assert_eq!(run.bad_rows, NONE);
}

#[test]
fn windowed_table_keeps_its_windows() {
    let mut run = start("w.k, w.n + c.n AS n FROM counts w JOIN customers c ON w.k = c.k");
    run.send("counts", &["1 a 1 0 1000", "2 a 2 1000 2000"]);
    let rows = run.send("customers", &["3 a null 10"]);
    assert_eq!(rows, ["a 11 0 1000 @3", "a 12 1000 2000 @3"]);
    let rows = run.send("counts", &["4 a - 0 1000"]);
    assert_eq!(rows, ["-a null 0 1000 @4"]);
}

/// The records must stay readable: never change them.
#[test]
fn stored_fan_out_continues_after_a_restart() {
    let mut run = start("i.k, o.n FROM items i JOIN orders o ON i.fk = o.k");
    let position = [&[1, 0, 0, 0, 0][..], &4_i64.to_be_bytes()].concat();
    let fan_out = [
        &[2][..],
        &9_i64.to_be_bytes(),
        &position,
        &[0; 4],
        b"\x01\x01a",
    ]
    .concat();
    let records: [(&[u8], &[u8]); 6] = [
        (b"\x84\x01\x01a", b"\x01\x01x"),
        (b"\x84\x01\x01b", b"\x01\x01x"),
        (b"\x85\x01\x01x", b"\x01\x01\0\0\0\x07"),
        (b"\xc4\x01\x01x\x01\x01a", b"\x01\x01\x01a"),
        (b"\xc4\x01\x01x\x01\x01b", b"\x01\x01\x01b"),
        (b"\xc4\x02\x01\x01x", &fan_out),
    ];
    run.state_topic
        .extend(records.map(|(key, value)| StateEntry {
            key: key.to_vec().into(),
            value: Some(value.to_vec().into()),
        }));
    run.restart().unwrap();
    run.catch_up();
    assert_eq!(run.commit(), ["b 7 @9"]);
    assert_eq!(run.send("items", &["10 a -"]), ["-a null @10"]);
    assert_eq!(run.flow.status().state_entries, 3);
}

#[test]
fn audit_deletes_a_parent_with_a_struct_key_in_slices() {
    let plan = plan("i.k, p.n FROM items i JOIN parents p ON CAST(i.n AS BIGINT) = pk->id");
    let mut run = Run::spilling(plan, 1);
    run.catch_up();
    run.send("parents", &["1 1 7", "1 2 8"]);
    run.send("items", &["2 a null 1", "2 b null 1", "2 c null 2"]);
    let rows = audit(&mut run, "parents", &["1 2 8"]);
    assert_eq!(rows, ["-a null @1", "-b null @1"]);
}

#[test]
fn rows_are_widened_during_a_fan_out() {
    let sql = "SELECT i.k, i.n, o.n FROM items i JOIN orders o ON i.fk = o.k EMIT CHANGES";
    let mut run = Run::spilling(plan_declared(TABLES, sql), 1);
    run.catch_up();
    run.send("items", &["1 a x -1", "2 b x -2"]);
    run.push(run.id("orders", 0), 0, &["3 x null -7"], 1);
    run.step().unwrap();
    run.checkpoint().unwrap();
    assert_eq!(run.rows, ["a -1 -7 @3"]);

    let wider = plan_declared(&TABLES.replace("n INT", "n BIGINT"), sql);
    let conversion = (run.flow).conversion_to(&compile(&wider, Limits::default()).unwrap());
    let conversion = conversion.unwrap();
    let mut widened = Run::without_partitions(wider, Limits::default());
    for StateEntry { key, value } in run.state_topic {
        let value = value.map(|it| conversion.convert(&key, &it).unwrap().into());
        widened.state_topic.push(StateEntry { key, value });
    }
    widened.restart().unwrap();
    widened.catch_up();
    assert_eq!(widened.commit(), ["b -2 -7 @3"]);
}

#[test]
fn fan_out_to_wide_rows_stays_within_the_memory_limit() {
    const LIMIT: usize = 100_000;
    const ITEMS: usize = 2000;
    let select = "LEN(c.fk) AS size, count(*) AS n FROM items i JOIN orders o ON i.fk = o.k
                  JOIN customers c ON o.fk = c.k GROUP BY LEN(c.fk)";
    let mut run = Run::spilling(plan(select), LIMIT);
    // A step fails if its rows exceed this limit.
    run.limits.state_bytes = LIMIT;
    run.restart().unwrap();
    run.catch_up();
    let wide = format!("1 wide {} 0", "x".repeat(10_000));
    run.send("customers", &["1 narrow x 0", &wide]);
    let items: Vec<String> = (0..ITEMS).map(|it| format!("2 {it} o 0")).collect();
    run.push(run.id("items", 0), 0, &items, ITEMS as i64);
    run.commit();
    assert!(4 * LIMIT < run.flow.status().state_bytes);
    let rows = run.send("orders", &["3 o narrow 0"]);
    assert_eq!(rows.last().unwrap(), "1 2000 @3");
    run.push(run.id("orders", 0), 1, &["4 o wide 0"], 2);
    while run.step().unwrap() {
        assert!(run.flow.status().memory_bytes <= LIMIT);
    }
    let result = current(&run.commit());
    assert_eq!(Vec::from_iter(result.into_values()), ["10000 2000"]);
}

/// The rows of a table by their first column, after some changes.
fn current(changes: &[String]) -> BTreeMap<String, String> {
    let mut table = BTreeMap::new();
    for change in changes {
        let (row, _time) = change.rsplit_once(" @").unwrap();
        let key = row.trim_start_matches('-').split(' ').next().unwrap();
        match row.starts_with('-') {
            true => table.remove(key),
            false => table.insert(key.to_owned(), row.to_owned()),
        };
    }
    table
}

/// The foreign key and the number of each key.
type Table = BTreeMap<String, (String, usize)>;

/// Changes a random row, and returns its record.
fn change(table: &mut Table, keys: usize, random: &mut Random) -> String {
    let (time, key) = (random.below(50), random.below(keys).to_string());
    if random.below(4) == 0 {
        table.remove(&key);
        return format!("{time} {key} -");
    }
    let foreign_key = ["0", "0", "1", "1", "2", "3", "null"][random.below(7)];
    let number = random.below(9);
    table.insert(key.clone(), (foreign_key.to_owned(), number));
    format!("{time} {key} {foreign_key} {number}")
}

/// Joins the first table with each later one, on the foreign key of the one before it.
fn join_chain(chain: &[(&Table, bool)]) -> BTreeMap<String, String> {
    let rows = chain[0].0.iter().filter_map(|(key, first)| {
        let (mut text, mut row) = (format!("{key} {}", first.1), Some(first));
        for (table, is_outer) in &chain[1..] {
            row = row.and_then(|it| table.get(&it.0));
            match row {
                Some(row) => text += &format!(" {}", row.1),
                None if *is_outer => text += " null",
                None => return None,
            }
        }
        Some((key.clone(), text))
    });
    rows.collect()
}

/// Reads some records, with checkpoints and crashes between any two steps.
fn disturb(run: &mut Run, logs: &[(&str, Vec<String>)], random: &mut Random) {
    loop {
        for (topic, log) in logs {
            let id = run.id(topic, 0);
            let first = run.flow.offset(id).unwrap_or(0);
            run.push(id, first, &log[first as usize..], log.len() as i64);
        }
        while random.below(30) > 0 {
            if !run.step().unwrap() {
                return run.checkpoint().unwrap();
            }
            if random.below(4) == 0 {
                run.checkpoint().unwrap();
            }
        }
        run.rows.truncate(run.committed.0);
        run.restart().unwrap();
    }
}

#[test]
fn chains_agree_with_a_batch_join_on_random_histories() {
    let mut row_count = 0;
    for seed in 0..16 {
        let random = &mut Random(seed);
        let is_outer = [seed & 1 != 0, seed & 2 != 0];
        let [first, second] = is_outer.map(|it| if it { "LEFT JOIN" } else { "JOIN" });
        let is_self_join = seed & 4 != 0;
        let last = if is_self_join { "orders" } else { "customers" };
        let plan = plan(&format!(
            "i.k, i.n, o.n, c.n FROM items i {first} orders o ON i.fk = o.k
             {second} {last} c ON o.fk = c.k"
        ));
        // These limits give slices of one row, and of about four.
        let mut run = Run::spilling(plan, if seed & 8 == 0 { 1 } else { 32_000 });
        let topics = &["items", "orders", "customers"][..3 - usize::from(is_self_join)];
        let mut logs: Vec<_> = topics.iter().map(|it| (*it, Vec::new())).collect();
        let mut tables = vec![Table::new(); logs.len()];
        for _ in 0..3 {
            for _ in 0..30 {
                let index = random.below(logs.len());
                let keys = if index == 0 { 12 } else { 3 };
                logs[index].1.push(change(&mut tables[index], keys, random));
            }
            disturb(&mut run, &logs, random);
            let expected = join_chain(&[
                (&tables[0], false),
                (&tables[1], is_outer[0]),
                (&tables[tables.len() - 1], is_outer[1]),
            ]);
            assert_eq!(current(&run.rows), expected, "seed {seed}");
            row_count += expected.len();
        }
    }
    assert!(row_count > 100, "{row_count}");
}

#[test]
fn step_that_produces_too_much_succeeds_with_fewer_rows() {
    let mut run = start("i.k, LEN(o.fk) AS size FROM items i JOIN orders o ON i.fk = o.k");
    run.send("orders", &[&format!("1 wide {} 0", "x".repeat(10_000))]);
    run.limits.state_bytes = 100_000;
    let items: Vec<String> = (0..40).map(|it| format!("2 {it} wide 0")).collect();
    for (rows, retry) in [(usize::MAX, Some(10)), (10, Some(3)), (3, None)] {
        run.restart().unwrap();
        run.catch_up();
        run.flow.limit_steps(rows);
        run.push(run.id("items", 0), 0, &items, 40);
        assert_eq!(run.step().is_err(), retry.is_some());
        assert_eq!(run.flow.retry_step_rows(), retry);
    }
    assert_eq!(run.commit().len(), 40);
}
