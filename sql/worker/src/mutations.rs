//! Seeded mutations of the bytes that reach a worker: statements and stored state. They replace
//! fuzz targets, which would have to compile DataFusion with instrumentation. The variable
//! `MUTATIONS` sets the number of rounds.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use datafusion::execution::SessionState;
use fastrand::Rng;
use ottla_sql_dialect::{
    MAX_STATEMENT_BYTES, Relation, Statement, StreamingPlan, Variables, is_complete, parse,
    plan_push, session_state, split,
};
use ottla_sql_engine::{Dataflow, Input, Options, PartitionId, StateEntry};
use ottla_sql_formats::{Decoder, Record, Schemas};

const RELATIONS: [&str; 3] = [
    "CREATE STREAM s (k STRING KEY, n BIGINT, d DECIMAL(8,2), a ARRAY<STRING>, \
     r STRUCT<x DOUBLE, m MAP<STRING, INT>>) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON')",
    "CREATE TABLE t (k STRING PRIMARY KEY, n BIGINT, a ARRAY<STRING>) \
     WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON') -- it's a table",
    "CREATE TABLE u (k STRING PRIMARY KEY, `n` BIGINT) WITH (KAFKA_TOPIC='u', VALUE_FORMAT='JSON')",
];

/// One query for each kind of state.
const QUERIES: [&str; 8] = [
    "SELECT k, count(*), sum(d), avg(n), min(a[1]), count(DISTINCT n) FROM s GROUP BY k EMIT CHANGES",
    "SELECT k, collect_list(n), latest_by_offset(r), topk(n, 2) FROM s GROUP BY k EMIT CHANGES",
    "SELECT k, max(r->x) FROM s WINDOW HOPPING (SIZE 2 SECONDS, ADVANCE BY 1 SECOND) GROUP BY k \
     EMIT FINAL",
    "SELECT k, sum(n) FROM s WINDOW SESSION (1 SECOND) GROUP BY k HAVING count(*) > 1 EMIT CHANGES",
    "SELECT n, count(*) /* of a table */ FROM t GROUP BY n EMIT CHANGES",
    "SELECT s.k, t.a FROM s LEFT JOIN t ON s.k = t.k EMIT CHANGES",
    "SELECT a.r, b.d FROM s a FULL JOIN s b WITHIN 1 SECOND GRACE PERIOD 1 SECOND ON a.n = b.n \
     EMIT CHANGES",
    "SELECT t.k, t.a, u.n FROM t JOIN u ON t.k = u.k EMIT CHANGES",
];

/// The statements that are only parsed.
const OTHERS: [&str; 9] = [
    "CREATE OR REPLACE FUNCTION f(a ARRAY<é>, b INT) RETURNS é RETURN CAST(a[b] AS `é`)",
    "CREATE FUNCTION g() RETURNS INT LANGUAGE PYTHON WITH (TIMEOUT='1 SECOND') AS $$\ndef g(): 1; $$",
    "CREATE TYPE IF NOT EXISTS é AS STRUCT<a INT, b MAP<STRING, other>>; DROP TYPE IF EXISTS é",
    "ALTER TABLE t ADD COLUMN a INT, ADD b other; DESCRIBE TABLES EXTENDED",
    "DEFINE a = '''x'''; DEFINE b = '-1'; SELECT ${a}, '$${a} ${a}', `${b}` -${b}; UNDEFINE a",
    "PRINT 'a-b' FROM BEGINNING INTERVAL 2 LIMIT 3; RUN SCRIPT 'a.sql'",
    "ASSERT TOPIC a.b WITH (PARTITIONS=1) TIMEOUT 1 SECOND",
    "ASSERT NOT EXISTS SCHEMA SUBJECT 'a-value' ID 7",
    "SET 'ksql.streams.commit.interval.ms' = '1'; UNSET 'auto.offset.reset'",
];

const RECORDS: i64 = 6;
const NOW_MS: i64 = 1_000_000;

fn rounds(default: usize) -> usize {
    std::env::var("MUTATIONS").map_or(default, |it| it.parse().unwrap())
}

fn mutate(rng: &mut Rng, bytes: &[u8], pieces: &[&[u8]]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    let (at, piece) = (rng.usize(..=bytes.len()), pieces[rng.usize(..pieces.len())]);
    let end = |count: usize| bytes.len().min(at + count);
    match rng.u8(..5) {
        0 => bytes.truncate(at),
        1 => drop(bytes.drain(at..end(rng.usize(1..9)))),
        2 => drop(bytes.splice(at..at, piece.iter().copied())),
        3 => drop(bytes.splice(at..end(piece.len()), piece.iter().copied())),
        _ => bytes
            .iter_mut()
            .skip(at)
            .take(1)
            .for_each(|it| *it ^= 1 << rng.u8(..8)),
    }
    bytes
}

#[test]
fn mutated_scripts_parse_or_fail() {
    let pieces =
        "' \" ` ; -- /* */ \n \r \0 ( ) [ < > -> \\ $$ ${a} ${ é 💥 99999999999999999999 1e999";
    let pieces: Vec<&[u8]> = pieces.split(' ').map(str::as_bytes).collect();
    let (mut rng, all) = (
        Rng::with_seed(1),
        [&RELATIONS[..], &QUERIES, &OTHERS].concat(),
    );
    let (mut accepted, mut rejected) = (0, 0);
    for _ in 0..rounds(3_000) {
        let mut script = all[rng.usize(..all.len())].as_bytes().to_vec();
        for _ in 0..rng.u8(1..4) {
            script = mutate(&mut rng, &script, &pieces);
        }
        let script = String::from_utf8_lossy(&script);
        let parsed = catch_unwind(|| {
            is_complete(&script);
            let mut variables = Variables::default();
            (split(&script).iter()).all(|it| variables.parse(*it, MAX_STATEMENT_BYTES).is_ok())
        });
        match parsed.unwrap_or_else(|_| panic!("panic in {script:?}")) {
            true => accepted += 1,
            false => rejected += 1,
        }
    }
    assert!(0 < accepted && 0 < rejected, "{accepted} and {rejected}");
}

fn plan(state: &SessionState, sql: &str) -> StreamingPlan {
    let relations = RELATIONS.map(|sql| match parse(sql).unwrap() {
        Statement::Declare(declare) => declare.relation(Vec::new()).unwrap(),
        _ => panic!("{sql} declares nothing"),
    });
    let Statement::Select(select) = parse(sql).unwrap() else {
        panic!("{sql} is not a query");
    };
    let sources = select
        .sources
        .iter()
        .map(|name| name.find(&relations, |it| &it.name));
    let sources: Vec<Relation> = sources.map(|it| it.unwrap().clone()).collect();
    plan_push(state, &select, &sources).unwrap()
}

/// Restores a query, gives each source a few records from an offset on, and returns its checkpoint.
fn resume(
    (state, plan): (&SessionState, &StreamingPlan),
    entries: &[StateEntry],
    start: i64,
) -> ottla_sql_engine::Result<(Dataflow, Vec<StateEntry>)> {
    let options = Options {
        is_durable: true,
        ..Options::default()
    };
    let mut dataflow = Dataflow::compile(state, plan, &options).unwrap();
    for entry in entries.iter().filter(|it| StateEntry::is_key(&it.key)) {
        dataflow.restore(&entry.key, entry.value.as_deref())?;
    }
    let value = |n| format!(r#"{{"n":{n},"d":1.5,"a":["x"],"r":{{"x":0.5,"m":{{"y":1}}}}}}"#);
    let values: Vec<String> = (0..RECORDS).map(|it| value(it % 3)).collect();
    let records = (start..).zip(&values).map(|(offset, value)| Record {
        offset,
        timestamp: 300 * offset,
        key: Some(if offset % 2 == 0 { b"a" } else { b"b" }),
        value: Some(value.as_bytes()),
        ..Record::default()
    });
    for (source, it) in dataflow.sources().to_vec().iter().enumerate() {
        let mut decoder = Decoder::new(&it.relation, None, &Schemas::default()).unwrap();
        let input = Input::from(decoder.decode(records.clone()).unwrap().rows);
        let (partition, end) = (0, start + RECORDS);
        let id = PartitionId { source, partition };
        dataflow.add_partition(id);
        dataflow.push(id, input, NOW_MS)?;
        dataflow.set_progress(id, end, Some(end));
    }
    while dataflow.step(NOW_MS)?.is_some() {}
    let entries = dataflow.checkpoint()?.entries;
    Ok((dataflow, entries))
}

#[test]
fn mutated_state_restores_or_fails() {
    let (max, min) = (i64::MAX.to_be_bytes(), i64::MIN.to_be_bytes());
    let pieces: [&[u8]; 7] = [&[0], &[1], &[0x80], &[0xff; 10], &[0; 8], &max, &min];
    let (state, mut rng) = (session_state(Arc::default()).unwrap(), Rng::with_seed(1));
    for sql in QUERIES {
        let query = (&state, &plan(&state, sql));
        let (dataflow, stored) = resume(query, &[], 0).unwrap();
        assert!(0 < dataflow.status().state_entries, "{sql}");
        resume(query, &stored, RECORDS).unwrap();
        let mut rejected = 0;
        for _ in 0..rounds(40) {
            let (mut entries, index) = (stored.clone(), rng.usize(..stored.len()));
            let entry = &mut entries[index];
            match &mut entry.value {
                Some(value) if 0 < rng.u8(..3) => *value = mutate(&mut rng, value, &pieces).into(),
                _ => entry.key = mutate(&mut rng, &entry.key, &pieces).into(),
            }
            let result = catch_unwind(AssertUnwindSafe(|| {
                let (mut dataflow, _) = resume(query, &entries, RECORDS)?;
                dataflow.advance_watermark(i64::MAX)?;
                dataflow.checkpoint()
            }));
            let (before, after) = (&stored[index], &entries[index]);
            let result = result.unwrap_or_else(|_| panic!("{sql}: {before:?} became {after:?}"));
            rejected += usize::from(result.is_err());
        }
        assert!(0 < rejected, "{sql} accepts any state");
    }
}
