//! A stream that several queries write gives the same result at any speed of those queries.

use std::ops::Range;

use super::run::{NONE, NOW_MS, Random, Run, input, plan};
use crate::{Input, Limits, PartitionId, WriterId};

const LOOKUP: &str = "CREATE STREAM o WITH (PRELOAD=false) AS
    SELECT s.k, v, x FROM s LEFT JOIN t ON s.k = t.k";

/// The only partition of the stream, and a query that reads it.
struct Shared {
    run: Run,
    id: PartitionId,
    log: Vec<(WriterId, String)>,
    position: usize,
    rereads: usize,
}

impl Shared {
    fn new(sql: &str, state_bytes: usize) -> Shared {
        let mut run = Run::without_partitions(plan(sql), Limits::default());
        run.limits.state_bytes = state_bytes;
        let mut shared = Shared {
            id: run.id("s", 0),
            run,
            log: Vec::new(),
            position: 0,
            rereads: 0,
        };
        shared.restart();
        shared
    }

    fn restart(&mut self) {
        self.run.restart().unwrap();
        self.run.flow.set_several_writers(self.id.source);
        self.run.catch_up();
        self.position = self.run.flow.offset(self.id).unwrap_or(0) as usize;
    }

    fn write(&mut self, writer: i64, record: &str) {
        self.log.push((WriterId(writer), record.to_owned()));
    }

    /// Each record has its text as its headers.
    fn read(&self, offsets: Range<usize>) -> Input {
        let relation = &self.run.flow.sources()[self.id.source].relation;
        let first = offsets.start as i64;
        let records = &self.log[offsets];
        let texts: Vec<&String> = records.iter().map(|it| &it.1).collect();
        let headers = texts.iter().map(|it| it.as_bytes().into());
        Input {
            writers: (first..).zip(records.iter().map(|it| it.0)).collect(),
            headers: (first..).zip(headers).collect(),
            ..input(relation, 0, first, &texts)
        }
    }

    /// Fetches up to this many records, as a feed does.
    fn fetch(&mut self, records: usize) {
        if let Some((id, wanted)) = self.run.flow.wanted_again() {
            let end = wanted.end.min(wanted.start + records as i64);
            let input = self.read(wanted.start as usize..end as usize);
            let read = wanted.start..end;
            self.run.flow.push_again(id, read, &input).unwrap();
            self.rereads += 1;
        } else if self.run.flow.wants(self.id) {
            let end = self.log.len().min(self.position + records);
            let input = self.read(self.position..end);
            self.run.flow.push(self.id, input, NOW_MS).unwrap();
            self.position = end;
        }
        let end = Some(self.log.len() as i64);
        (self.run.flow).set_progress(self.id, self.position as i64, end);
    }

    fn step(&mut self) {
        let Some(output) = self.run.flow.step(NOW_MS).unwrap() else {
            return;
        };
        let known = self.run.rows.len();
        let batches = 0..output.rows.len();
        let headers: Vec<_> = batches.flat_map(|it| output.headers(it).to_vec()).collect();
        self.run.record(output);
        assert_eq!(headers.len(), self.run.rows.len() - known);
        for (row, headers) in self.run.rows[known..].iter().zip(headers) {
            let time = row.split_once('@').unwrap().1;
            assert!(headers.unwrap().starts_with(format!("{time} ").as_bytes()));
        }
    }
}

/// Three writers and a table, with the times 1 to 120. Returns the records of the table, and the
/// joined rows.
fn write_at_random_speeds(shared: &mut Shared, random: &mut Random) -> (Vec<String>, Vec<String>) {
    let mut unwritten = [Vec::new(), Vec::new(), Vec::new()];
    let mut table = Vec::new();
    let mut expected = Vec::new();
    let mut version = "null".to_owned();
    for time in 1..=120 {
        let writer = &mut unwritten[random.below(3)];
        match random.below(10) {
            0 | 1 => {
                table.push(format!("{time} a {time}"));
                version = time.to_string();
            }
            2 => writer.push("?".to_owned()),
            3 => writer.push(format!("{} a -", random.below(5000))),
            _ => {
                writer.push(format!("{time} a {time}"));
                expected.push(format!("a {time} {version} @{time}"));
            }
        }
    }
    while unwritten.iter().any(|it| !it.is_empty()) {
        let writer = random.below(3);
        let count = unwritten[writer].len().min(1 + random.below(20));
        for record in unwritten[writer].drain(..count) {
            shared.write(writer as i64, &record);
        }
    }
    (table, expected)
}

#[test]
fn join_is_the_same_at_any_speed_of_the_writers_with_any_memory_and_restarts() {
    let mut rereads = 0;
    for seed in 0..40 {
        let random = &mut Random(seed);
        let mut shared = Shared::new(LOOKUP, [4000, 20_000, 1 << 20][random.below(3)]);
        let (table, expected) = write_at_random_speeds(&mut shared, random);
        let table_id = shared.run.id("t", 0);
        let end = shared.log.len() as i64;
        let mut is_starting = true;
        for turn in 0.. {
            assert!(turn < 10_000, "seed {seed} makes no progress");
            if std::mem::take(&mut is_starting) {
                let first = shared.run.flow.offset(table_id).unwrap_or(0);
                let rest = &table[first as usize..];
                shared.run.push(table_id, first, rest, table.len() as i64);
                shared.run.flow.limit_steps(1 + random.below(8));
            }
            shared.fetch(1 + random.below(30));
            shared.step();
            shared.run.checkpoint().unwrap();
            if shared.run.flow.offset(shared.id) == Some(end) {
                break;
            }
            if random.below(20) == 0 {
                shared.restart();
                is_starting = true;
            }
        }
        assert_eq!(shared.run.rows, expected, "seed {seed}");
        let undecodable = (0..).zip(&shared.log).filter(|(_, it)| it.1 == "?");
        let mut bad_rows: Vec<_> = undecodable
            .map(|(offset, _)| format!("undecodable s/0@{offset}"))
            .collect();
        bad_rows.sort();
        shared.run.bad_rows.sort();
        assert_eq!(shared.run.bad_rows, bad_rows, "seed {seed}");
        rereads += shared.rereads;
    }
    assert!(0 < rereads);
}

#[test]
fn records_wait_for_the_horizon_and_keep_the_order_of_their_writer() {
    let mut shared = Shared::new(LOOKUP, 1 << 20);
    shared.run.flow.set_horizon(shared.id, Some(0));
    shared.write(1, "30 a 1");
    shared.write(1, "10 a 2");
    shared.fetch(10);
    assert_eq!(shared.run.commit(), NONE);
    shared.write(2, "20 a 3");
    shared.fetch(10);
    shared.run.flow.set_horizon(shared.id, Some(3));
    let expected = ["a 3 null @20", "a 1 null @30", "a 2 null @10"];
    assert_eq!(shared.run.commit(), expected);
}

#[test]
fn restart_skips_processed_records_after_the_writers_are_gone() {
    let mut shared = Shared::new(LOOKUP, 1 << 20);
    shared.write(1, "20 a 1");
    shared.write(2, "10 a 2");
    shared.fetch(10);
    shared.run.flow.limit_steps(1);
    shared.step();
    shared.run.checkpoint().unwrap();
    shared.run.restart().unwrap();
    shared.run.catch_up();
    shared.position = 0;
    shared.fetch(10);
    assert_eq!(shared.run.commit(), ["a 2 null @10", "a 1 null @20"]);
}

#[test]
fn truncation_makes_the_offsets_of_a_writer_that_is_ahead_new() {
    let mut shared = Shared::new(LOOKUP, 1 << 20);
    shared.write(1, "20 a 1");
    shared.write(2, "10 a 2");
    shared.fetch(10);
    shared.run.flow.limit_steps(1);
    shared.step();
    shared.run.checkpoint().unwrap();
    shared.restart();
    assert_eq!(shared.run.flow.furthest_offset(shared.id), Some(2));
    shared.run.flow.truncate(shared.id, 1);
    shared.log[1].1 = "30 a 3".to_owned();
    shared.fetch(10);
    let expected = ["a 2 null @10", "a 1 null @20", "a 3 null @30"];
    assert_eq!(shared.run.commit(), expected);
}

#[test]
fn ordered_aggregate_waits_for_a_partition_with_an_open_transaction() {
    let sql = "CREATE TABLE o AS SELECT k, latest_by_offset(v) AS v FROM s GROUP BY k";
    let mut shared = Shared::new(sql, 1 << 20);
    let blocked = shared.run.id("s", 1);
    shared.run.flow.set_progress(blocked, 0, Some(1));
    shared.run.flow.set_blocked(blocked, true);
    shared.write(1, "20 a 1");
    shared.fetch(10);
    assert_eq!(shared.run.commit(), NONE);
}

#[test]
fn only_a_query_that_depends_on_the_order_waits_for_the_writers() {
    for (call, waits) in [("sum(v)", false), ("latest_by_offset(v)", true)] {
        let sql = format!("CREATE TABLE o AS SELECT k, {call} AS v FROM s GROUP BY k");
        assert_eq!(Shared::new(&sql, 1 << 20).run.flow.needs_horizon(), waits);
    }
}
