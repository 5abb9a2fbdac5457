//! `ottla log dump` on files recorded from Kafka: records match the output of Kafka's console
//! consumer, indexes match the segments, and corruption is reported.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use ottla_server::dump::dump;
use ottla_testdisk::{EXPECTED, expected};
use serde_json::Value;

use crate::golden::unpacked;
use crate::process::run;

/// Dumps intact files as JSON.
fn lines(files: &[PathBuf]) -> Vec<Value> {
    let mut out = Vec::new();
    assert!(dump(files, true, &mut out).expect("Kafka's files"), "whole");
    let text = String::from_utf8(out).expect("text");
    let line = |line: &str| serde_json::from_str(line).expect("a line of JSON");
    text.lines().map(line).collect()
}

/// The files of a partition with this suffix, in order.
fn files(dir: &Path, partition: &str, suffix: &str) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(dir.join(partition))
        .expect("a partition")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.extension().is_some_and(|found| found == suffix))
        // Skip the indexes that Kafka preallocated and never used.
        .filter(|path| fs::metadata(path).expect("a file").len() < 1 << 20)
        .collect();
    files.sort();
    files
}

fn of<'a>(lines: &'a [Value], what: &'a str) -> impl Iterator<Item = &'a Value> {
    lines.iter().filter(move |line| line["what"] == what)
}

/// A record as the console consumer prints it.
fn printed(record: &Value, partition: u32) -> String {
    let text = |value: &Value| value.as_str().unwrap_or("<null>").to_owned();
    let headers = record["headers"].as_array().expect("a list").iter();
    let headers: Vec<String> = headers
        .map(|pair| format!("{}:{}", text(&pair[0]), text(&pair[1])))
        .collect();
    let headers = if headers.is_empty() {
        "NO_HEADERS".to_owned()
    } else {
        headers.join(",")
    };
    format!(
        "CreateTime:{}\tPartition:{partition}\tOffset:{}\t{headers}\t{}\t{}",
        record["timestamp"],
        record["offset"],
        text(&record["key"]),
        text(&record["value"])
    )
}

#[test]
fn records_match_kafkas_console_consumer() {
    let mut seen = 0;
    for which in EXPECTED {
        let dir = unpacked(which);
        for (topic, partitions, start) in [
            ("codecs", 2, 0),
            ("compacted", 1, 0),
            ("rolled", 1, 0),
            ("trimmed", 1, 40),
            ("txn", 1, 0),
        ] {
            let mut shown = BTreeSet::new();
            for partition in 0..partitions {
                let lines = lines(&files(dir.path(), &format!("{topic}-{partition}"), "log"));
                let records = of(&lines, "record").filter(|line| line["record"].is_null());
                let records = records.filter(|line| line["offset"].as_i64() >= Some(start));
                shown.extend(records.map(|record| printed(record, partition)));
            }
            let known = expected(which, &format!("{topic}.read_uncommitted.txt"));
            let known: BTreeSet<String> = known.lines().map(str::to_owned).collect();
            assert_eq!(shown, known, "{which} {topic}");
            seen += known.len();
        }
    }
    assert!(seen > 1_000, "{seen} records");
}

#[test]
fn index_entries_match_the_batches() {
    let mut entries = 0;
    for which in EXPECTED {
        let dir = unpacked(which);
        for partition in [
            "rolled-0",
            "compacted-0",
            "codecs-1",
            "txn-0",
            "__consumer_offsets-0",
        ] {
            let segments = lines(&files(dir.path(), partition, "log"));
            let batches: BTreeSet<(i64, i64)> = of(&segments, "batch")
                .map(|batch| {
                    (
                        batch["lastOffset"].as_i64().unwrap(),
                        batch["position"].as_i64().unwrap(),
                    )
                })
                .collect();
            for entry in of(&lines(&files(dir.path(), partition, "index")), "entry") {
                let named = (
                    entry["offset"].as_i64().unwrap(),
                    entry["position"].as_i64().unwrap(),
                );
                assert!(batches.contains(&named), "{which} {partition} {named:?}");
                entries += 1;
            }
            let newest: BTreeMap<i64, i64> = of(&segments, "batch")
                .map(|batch| {
                    (
                        batch["lastOffset"].as_i64().unwrap(),
                        batch["maxTimestamp"].as_i64().unwrap(),
                    )
                })
                .collect();
            for entry in of(&lines(&files(dir.path(), partition, "timeindex")), "entry") {
                let offset = entry["offset"].as_i64().unwrap();
                assert_eq!(
                    newest.get(&offset),
                    entry["timestamp"].as_i64().as_ref(),
                    "{which} {partition} {offset}"
                );
                entries += 1;
            }
        }
    }
    assert!(entries > 200, "{entries} entries");
}

#[test]
fn transaction_index_and_producer_snapshot_match_the_segment() {
    let dir = unpacked("clean");
    let segment = lines(&files(dir.path(), "txn-0", "log"));
    let aborts: Vec<&Value> = of(&segment, "record")
        .filter(|record| record["record"]["type"] == "Abort")
        .map(|record| &record["offset"])
        .collect();
    let index = lines(&files(dir.path(), "txn-0", "txnindex"));
    let known: Vec<&Value> = of(&index, "aborted")
        .map(|entry| &entry["lastOffset"])
        .collect();
    assert!(aborts.len() == 2 && known == aborts, "{known:?} {aborts:?}");
    let last = files(dir.path(), "rolled-0", "snapshot")
        .pop()
        .expect("snapshots");
    let producers = lines(&[last]);
    let offsets: Vec<i64> = producers
        .iter()
        .map(|one| one["lastOffset"].as_i64().unwrap())
        .collect();
    assert_eq!(offsets, [149, 299, 449]);
}

#[test]
fn internal_topic_records_are_decoded() {
    let dir = unpacked("clean");
    let said = |partition: &str| -> Vec<Value> {
        let lines = lines(&files(dir.path(), partition, "log"));
        let said = of(&lines, "record").map(|line| line["record"].clone());
        said.inspect(|said| assert!(said["type"].is_string(), "{said}"))
            .collect()
    };
    let has = |records: &[Value], wanted: &[(&str, Value)]| {
        let fits = |one: &Value| wanted.iter().all(|(name, value)| one[*name] == *value);
        assert!(records.iter().any(fits), "{wanted:?}");
    };
    let metadata = said("__cluster_metadata-0");
    for line in expected("clean", "topics.txt")
        .lines()
        .filter(|line| line.starts_with("Topic:"))
    {
        let words: Vec<&str> = line.split_whitespace().collect();
        let topic = [
            ("type", "TopicRecord".into()),
            ("name", words[1].into()),
            ("topic_id", words[3].into()),
        ];
        has(&metadata, &topic);
    }
    for kind in [
        "LeaderChangeMessage",
        "VotersRecord",
        "AccessControlEntryRecord",
        "UserScramCredentialRecord",
        "ClientQuotaRecord",
        "NoOpRecord",
    ] {
        has(&metadata, &[("type", kind.into())]);
    }
    let mut groups = said("__consumer_offsets-0");
    groups.extend(said("__consumer_offsets-1"));
    let keys: Vec<Value> = groups.iter().map(|one| one["values"][0].clone()).collect();
    for group in ["classic-group", "consumer-group", "copier"] {
        let commit = [("type", "OffsetCommitKey".into()), ("group", group.into())];
        has(&keys, &commit);
    }
    let transactions = said("__transaction_state-0");
    let keys: Vec<Value> = transactions
        .iter()
        .map(|one| one["values"][0].clone())
        .collect();
    has(&keys, &[("transactional_id", "perf-tx".into())]);
    has(
        &said("__share_group_state-0"),
        &[("type", "ShareSnapshot".into())],
    );
    let snapshots = [dir.path().join("bootstrap.checkpoint")].into_iter();
    let lines = lines(
        &snapshots
            .chain(files(dir.path(), "__cluster_metadata-0", "checkpoint"))
            .collect::<Vec<_>>(),
    );
    let shown: Vec<Value> = of(&lines, "record")
        .map(|line| line["record"].clone())
        .collect();
    let level = [
        ("name", "metadata.version".into()),
        ("feature_level", 30.into()),
    ];
    has(&shown, &level);
    let last = shown.last().expect("records");
    assert_eq!(last["type"], "SnapshotFooterRecord");
}

#[test]
fn exit_code_distinguishes_intact_corrupt_and_invalid_usage() {
    let dir = unpacked("clean");
    let log = format!("rolled-0/{:020}.log", 0);
    let small = [
        "recovery-point-offset-checkpoint",
        "rolled-0/leader-epoch-checkpoint",
        "rolled-0/partition.metadata",
    ];
    let (code, out, errors) = run(dir.path(), &[&["log", "dump", &log][..], &small].concat());
    assert_eq!((code, errors.as_str()), (0, ""), "{out}");
    for needle in [
        "batch at byte 0: offsets 0 to 6",
        "rolled-0: 450",
        "epoch 0 from offset 0",
        "topic id _r8girVQQzCuPhjZliGVkw",
    ] {
        assert!(out.contains(needle), "{needle}");
    }
    let mut bytes = fs::read(dir.path().join(&log)).expect("bytes");
    bytes[300] ^= 1;
    bytes.truncate(bytes.len() - 3);
    fs::write(dir.path().join(&log), bytes).expect("written");
    let (code, out, errors) = run(dir.path(), &["log", "dump", &log]);
    assert_eq!((code, errors.as_str()), (1, ""));
    assert!(
        out.contains("corruption at byte 0: the batch fails its CRC"),
        "{out}"
    );
    assert!(out.trim_end().ends_with("the batch is truncated"), "{out}");
    let another = format!("rolled-0/{:020}.log", 140);
    let mut bytes = fs::read(dir.path().join(&another)).expect("bytes");
    bytes[10] ^= 1;
    fs::write(dir.path().join(&another), bytes).expect("written");
    let (code, out, errors) = run(dir.path(), &["log", "dump", &another]);
    assert_eq!((code, errors.as_str()), (1, ""));
    let damage = out.find("corruption at byte 0: the batch length or magic byte is corrupt");
    let last = out.rfind("batch at byte");
    assert!(
        damage.is_some() && damage < last,
        "what follows is shown: {out}"
    );
    // Kafka's `log.preallocate` leaves zeros after the last batch.
    let active = format!("rolled-0/{:020}.log", 426);
    let mut bytes = fs::read(dir.path().join(&active)).expect("bytes");
    bytes.resize(bytes.len() + 5000, 0);
    fs::write(dir.path().join(&active), bytes).expect("written");
    let (code, out, errors) = run(dir.path(), &["log", "dump", &active]);
    assert_eq!((code, errors.as_str()), (0, ""));
    assert!(out.contains("unused preallocated space"), "{out}");
    for arguments in [
        &["log", "dump"][..],
        &["log", "dump", "none.log"],
        &["log", "dump", ".lock"],
        &["log"],
    ] {
        fs::write(dir.path().join(".lock"), "").expect("written");
        let (code, out, errors) = run(dir.path(), arguments);
        assert_eq!((code, out.as_str()), (2, ""), "{arguments:?} {errors}");
    }
}

#[test]
fn scram_keys_are_hidden_even_in_a_copied_segment() {
    let dir = unpacked(EXPECTED[0]);
    let segments = files(dir.path(), "__cluster_metadata-0", "log");
    let copy = dir.path().join(segments[0].file_name().expect("a file"));
    fs::copy(&segments[0], &copy).expect("the copy");
    for file in [segments[0].clone(), copy] {
        let lines = lines(&[file]);
        let mut records = of(&lines, "record").map(|line| &line["record"]);
        let user = records.find(|record| record["type"] == "UserScramCredentialRecord");
        for field in ["salt", "stored_key", "server_key"] {
            assert_eq!(user.expect("a SCRAM user")[field], "[hidden]");
        }
    }
}
