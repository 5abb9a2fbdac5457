//! Simulates a power loss after individual file operations of record deletion, compaction,
//! retention and metadata snapshots: a sample normally, and all of them nightly. Each unsynced
//! operation is kept or discarded at random. Afterwards, every key has its newest acknowledged
//! value or a later one, and exactly the deleted records are missing.

use std::collections::BTreeMap;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ottla_io::{Files, Host};
use ottla_media::Media;
use ottla_record::{Builder, BuilderSettings};
use ottla_testdisk::{sample, seed};

use crate::client::{Client, Place, records};
use crate::crash_points::{left, recorded};
use crate::durability::rng;
use crate::embedded::{Embedded, PATIENCE};

/// As in `crash_points.rs`.
const SUBSETS: usize = 8;
const CUTS: usize = 150;
const ROUNDS: i64 = 12;
/// Records of a batch.
const RECORDS: i64 = 4;

const SETTINGS: &[(&str, &str)] = &[
    ("log.cleaner.backoff.ms", "1"),
    ("log.retention.check.interval.ms", "1"),
    ("log.segment.delete.delay.ms", "1"),
    ("metadata.log.max.record.bytes.between.snapshots", "200"),
    ("internal.metadata.log.segment.bytes", "500"),
];

/// What had been acknowledged, and what was in flight.
#[derive(Clone, Debug, Default)]
struct Promised {
    /// Whether both topics had been made.
    made: bool,
    /// The acknowledged and the requested deletion offset.
    deleted: i64,
    deleting: i64,
    /// Records of each topic that were acknowledged.
    written: i64,
}

fn compacted() -> Place {
    ("compacted".to_owned(), 0)
}

fn trimmed() -> Place {
    ("trimmed".to_owned(), 0)
}

/// One batch of a round. Its keys repeat the previous round's, and its values are their offsets.
fn batch(round: i64) -> Bytes {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.expect("after 1970").as_millis() as i64;
    let mut builder = Builder::new(BuilderSettings::default());
    for key in 0..RECORDS {
        let value = format!("{}", round * RECORDS + key);
        builder.append(now, Some(&[key as u8]), Some(value.as_bytes()), &[]);
    }
    builder.finish()
}

/// One run: the acknowledgements and the disk after each file operation.
fn life(host: &Host, settings: &[(&str, &str)]) -> (Vec<(usize, Promised)>, Vec<Media>) {
    let (broker, recording, _dir) = recorded(host, "upkeep", settings);
    let mut client = Client::connect(broker.address);
    let small = ("internal.segment.bytes", "400");
    let compact = [
        small,
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    client.create_topic("compacted", 1, &compact).expect("made");
    client.create_topic("trimmed", 1, &[small]).expect("made");
    let mut now = Promised {
        made: true,
        ..Promised::default()
    };
    let mut promised = vec![(recording.steps_kept(), now.clone())];
    for round in 0..ROUNDS {
        let wire = [(compacted(), batch(round)), (trimmed(), batch(round))];
        let asked = client.produce(-1, &wire);
        let told = client.produced(asked);
        assert!(
            told.values().all(|told| *told == (0, round * RECORDS)),
            "{told:?}"
        );
        now.written += RECORDS;
        promised.push((recording.steps_kept(), now.clone()));
        if round % 4 == 3 {
            now.deleting = now.written - RECORDS - 1;
            promised.push((recording.steps_kept(), now.clone()));
            assert_eq!(
                client.delete_records(&trimmed(), now.deleting),
                Ok(now.deleting)
            );
            now.deleted = now.deleting;
            promised.push((recording.steps_kept(), now.clone()));
        }
    }
    let began = Instant::now();
    while records(&client.read_all(&compacted(), 0, false).0).len() as i64 == now.written {
        assert!(began.elapsed() < PATIENCE, "the log is not compacted");
        std::thread::yield_now();
    }
    broker.stop();
    (promised, recording.take_steps())
}

/// The differences between what a broker serves from this disk and what had been acknowledged.
fn wrong(
    host: &Host,
    settings: &[(&str, &str)],
    promised: &Promised,
    files: Box<dyn Files + Send>,
) -> Option<String> {
    let broker = Embedded::start(host, files, settings, 255);
    let mut client = Client::connect(broker.address);
    let wrong = promised
        .made
        .then(|| judge(&mut client, promised))
        .flatten();
    broker.stop();
    wrong
}

fn judge(client: &mut Client, promised: &Promised) -> Option<String> {
    let topics = client.topics();
    if !topics.contains_key("compacted") || !topics.contains_key("trimmed") {
        return Some(format!("topics: {topics:?}"));
    }
    let start = client.list_offset(&trimmed(), -2).expect("it is served");
    if !(promised.deleted..=promised.deleting).contains(&start) {
        return Some(format!("trimmed starts at {start}"));
    }
    let read = records(&client.read_all(&trimmed(), start, false).0);
    let there = read
        .iter()
        .map(|record| record.offset)
        .filter(|offset| *offset >= start);
    if !(start..promised.written).all(|offset| there.clone().any(|there| there == offset)) {
        return Some(format!("trimmed has {:?}", there.collect::<Vec<_>>()));
    }
    let mut newest: BTreeMap<Bytes, i64> = BTreeMap::new();
    for record in records(&client.read_all(&compacted(), 0, false).0) {
        let value = record.value.expect("no tombstones here");
        if value != record.offset.to_string() {
            return Some(format!("compacted has {value:?} at {}", record.offset));
        }
        newest.insert(record.key.expect("a key"), record.offset);
    }
    let least = promised.written - RECORDS;
    let kept = (0..RECORDS).all(|key| {
        newest
            .get(&[key as u8][..])
            .is_some_and(|at| *at >= least + key)
    });
    (promised.written > 0 && !kept).then(|| format!("compacted has at the end {newest:?}"))
}

/// The violations after each file operation.
fn wrong_by_calls(name: &str, settings: &[(&str, &str)], cuts: usize) -> Vec<(usize, String)> {
    let host = Host::start(name).expect("a thread");
    let (promised, media) = life(&host, settings);
    let rng = rng(seed(name));
    for end in [
        ".log.swap",
        "-0000000001.checkpoint",
        "log-start-offset-checkpoint.tmp",
    ] {
        let holds = |media: &Media| media.paths().keys().any(|path| path.ends_with(end));
        assert!(media.iter().any(holds), "no call had to do with {end}");
    }
    let mut all = Vec::new();
    for cut in sample(media.len() * SUBSETS, cuts) {
        let number = cut / SUBSETS + 1;
        let told = promised.iter().rev().find(|(told, _)| *told <= number);
        let told = told.map(|(_, told)| told.clone()).unwrap_or_default();
        let files = left(&media[number - 1], rng.child(1 + cut as u64));
        let wrong = wrong(&host, settings, &told, files);
        all.extend(wrong.map(|wrong| (number, wrong)));
    }
    all
}

#[test]
fn power_loss_during_cleanup_neither_loses_nor_restores_records() {
    let wrong = wrong_by_calls("upkeep", SETTINGS, CUTS);
    let some = &wrong[..wrong.len().min(10)];
    assert!(wrong.is_empty(), "{} wrong: {some:?}", wrong.len());
}

#[test]
fn cleanup_crash_points_detect_loss_without_flush_on_ack() {
    let settings = [SETTINGS, &[("log.flush.on.ack", "false")]].concat();
    let wrong = wrong_by_calls("unflushed-upkeep", &settings, 40);
    assert!(!wrong.is_empty(), "nothing was lost");
}
