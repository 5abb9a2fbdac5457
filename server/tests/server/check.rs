//! `ottla check` on directories recorded from Kafka. They pass unchanged, and each injected
//! corruption is reported with its file and position, as a note if a crash could cause it.

use std::fs;
use std::path::{Path, PathBuf};

use ottla_record::{ABORT, Batch, Builder, BuilderSettings, control_batch, end_transaction_value};
use ottla_server::check::check;
use ottla_testdisk::EXPECTED;
use rustix::process::Signal;

use crate::data_directory::SingleNode;
use crate::golden::unpacked;
use crate::process::{Node, ottla, run};

fn said(dir: &Path) -> (bool, String) {
    let mut out = Vec::new();
    let sound = check(&[dir], &mut out).expect("a data directory");
    (sound, String::from_utf8(out).expect("text"))
}

/// Every file with its bytes.
pub fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            found.push((path.clone(), fs::read(&path).expect("bytes")));
        }
    }
    found.sort();
    found
}

#[test]
fn kafka_directories_pass_and_are_not_modified() {
    for (which, state) in [
        ("clean", "stopped cleanly in broker epoch 13"),
        ("crashed", "not stopped cleanly"),
    ] {
        let dir = unpacked(which);
        let before = contents(dir.path());
        let (sound, text) = said(dir.path());
        assert!(sound, "{which}: {text}");
        assert!(
            text.contains("node 1 of cluster Ip6hSbp6TBigrc68cVDhzg, metadata.version 30"),
            "{text}"
        );
        assert!(text.contains(state), "{text}");
        assert!(
            text.contains("trimmed-0: 1 segment, offsets 40 to 100"),
            "{text}"
        );
        assert!(text.ends_with("11 partitions, no errors\n"), "{text}");
        assert_eq!(contents(dir.path()), before, "{which}");
    }
}

enum Harm {
    /// Flips a bit of the byte at this position. A negative position counts from the end.
    Flip(i64),
    /// Removes this many bytes from the end.
    Cut(u64),
    /// Appends these bytes.
    Add(&'static [u8]),
    /// Replaces the contents.
    Put(&'static [u8]),
    /// Overwrites the contents with zeros.
    Zero,
    Remove,
    /// Removes all files of a directory.
    Clear,
}

fn harm(path: &Path, harm: &Harm) {
    if matches!(harm, Harm::Clear) {
        fs::remove_dir_all(path).expect("removed");
        return fs::create_dir(path).expect("made");
    }
    let mut bytes = fs::read(path).unwrap_or_default();
    match harm {
        Harm::Flip(at) => {
            let at = if *at < 0 {
                bytes.len() as i64 + at
            } else {
                *at
            };
            bytes[at as usize] ^= 16;
        }
        Harm::Cut(by) => bytes.truncate(bytes.len() - *by as usize),
        Harm::Add(more) => bytes.extend_from_slice(more),
        Harm::Put(instead) => bytes = instead.to_vec(),
        Harm::Zero => bytes.fill(0),
        Harm::Remove if path.is_dir() => return fs::remove_dir_all(path).expect("removed"),
        Harm::Remove | Harm::Clear => return fs::remove_file(path).expect("removed"),
    }
    fs::create_dir_all(path.parent().expect("a parent")).expect("made");
    fs::write(path, bytes).expect("written");
}

const ZEROS: &[u8] = &[0; 3000];

/// The file (`@140` is a segment's base offset), the corruption, the expected result for the clean
/// and the crashed directory (`d` error, `n` note, `-` nothing), and the message.
const HARMS: &[(&str, Harm, &str, &str)] = &[
    (
        "rolled-0/@0.log",
        Harm::Flip(300),
        "dd",
        "at byte 0: offsets 0 to 6 are lost (CRC mismatch); consumers stop there",
    ),
    ("txn-0/@0.log", Harm::Flip(-20), "dn", "CRC mismatch"),
    (
        "txn-0/@0.log",
        Harm::Cut(20),
        "dn",
        "the segment ends inside",
    ),
    (
        "txn-0/@0.log",
        Harm::Add(ZEROS),
        "nn",
        "length or magic is invalid",
    ),
    // The CRC does not cover the length and the magic byte, but it can confirm a repair.
    (
        "rolled-0/@0.log",
        Harm::Flip(369 + 10),
        "dd",
        "at byte 369: the header of the batch at offset 7 is corrupt",
    ),
    (
        "rolled-0/@0.log",
        Harm::Flip(369 + 16),
        "dd",
        "repairs it without data loss",
    ),
    (
        "txn-0/@0.log",
        Harm::Flip(10),
        "dn",
        "at byte 0: the header of the batch at offset 0 is corrupt",
    ),
    // The CRC does not cover base offsets: of the first, a middle and the last batch.
    (
        "rolled-0/@0.log",
        Harm::Flip(0),
        "dd",
        "at byte 0: the header of the batch at offset 0 is corrupt",
    ),
    (
        "rolled-0/@0.log",
        Harm::Flip(369 + 7),
        "dd",
        "at byte 369: the header of the batch at offset 7 is corrupt",
    ),
    (
        "rolled-0/@426.log",
        Harm::Flip(1149),
        "dn",
        "at byte 1149: the header of the batch at offset 447 is corrupt",
    ),
    (
        "txn-0/@0.log",
        Harm::Flip(-78),
        "dn",
        "the header of the batch at offset",
    ),
    (
        "rolled-0/@0.log",
        Harm::Cut(20),
        "dd",
        "the segment ends inside",
    ),
    (
        "rolled-0/@0.log",
        Harm::Add(ZEROS),
        "nn",
        "but no records are missing",
    ),
    (
        "rolled-0/@0.log",
        Harm::Put(b""),
        "dd",
        "offsets 0 to 69 are lost",
    ),
    (
        "compacted-0/@0.log",
        Harm::Cut(562),
        "dd",
        "the segment ends before them",
    ),
    (
        "rolled-0/@0.log",
        Harm::Remove,
        "d-",
        "the segment of this index is missing",
    ),
    ("rolled-0/@426.log", Harm::Remove, "dd", "426"),
    ("rolled-0/@100.log", Harm::Put(b""), "dd", "to 139 are lost"),
    ("rolled-0", Harm::Clear, "dd", "the log ends before them"),
    (
        "rolled-0/@0.index",
        Harm::Flip(7),
        "dd",
        "does not match a batch at byte",
    ),
    (
        "rolled-0/@0.index",
        Harm::Flip(4),
        "dd",
        "index entries are out of order",
    ),
    (
        "rolled-0/@0.timeindex",
        Harm::Flip(11),
        "dd",
        "the entry for timestamp",
    ),
    (
        "rolled-0/@0.timeindex",
        Harm::Flip(0),
        "dd",
        "index entries are out of order",
    ),
    (
        "txn-0/@0.txnindex",
        Harm::Remove,
        "d-",
        "no entry for the transaction aborted at offset 39",
    ),
    ("txn-0/@0.txnindex", Harm::Cut(1), "d-", "incomplete entry"),
    (
        "rolled-0/@426.snapshot",
        Harm::Flip(20),
        "nn",
        "incomplete or fails its CRC check",
    ),
    (
        "rolled-0/@140.log",
        Harm::Remove,
        "dd",
        "offsets 140 to 212 are lost",
    ),
    (
        "codecs-0",
        Harm::Remove,
        "dd",
        "had records but its directory is missing",
    ),
    (
        "codecs-0/leader-epoch-checkpoint",
        Harm::Put(b"x"),
        "dd",
        "expected 0",
    ),
    (
        "codecs-0/partition.metadata",
        Harm::Remove,
        "dd",
        "create an empty one",
    ),
    (
        "codecs-0/partition.metadata",
        Harm::Put(ANOTHER),
        "nn",
        "an earlier topic of this name",
    ),
    (
        "lost+found/x",
        Harm::Put(b""),
        "dd",
        "not a partition directory",
    ),
    (
        "codecs-0/x.log",
        Harm::Put(b""),
        "dd",
        "does not start with an offset",
    ),
    (
        "gone-3/partition.metadata",
        Harm::Put(ANOTHER),
        "nn",
        "the topic does not exist",
    ),
    (
        "recovery-point-offset-checkpoint",
        Harm::Put(b"junk"),
        "dd",
        "Ottla ignores and rewrites it",
    ),
    ("recovery-point-offset-checkpoint", Harm::Put(b""), "--", ""),
    (
        "recovery-point-offset-checkpoint",
        Harm::Put(b"0\n1\nrolled 0 5000\n"),
        "dd",
        "to 4999 are lost",
    ),
    (
        "log-start-offset-checkpoint",
        Harm::Put(b"0\n1\ntrimmed 0 400\n"),
        "dd",
        "has start offset 400",
    ),
    (
        "bootstrap.checkpoint",
        Harm::Put(b""),
        "dd",
        "no longer needed",
    ),
    (
        "__cluster_metadata-0/quorum-state",
        Harm::Put(b""),
        "dd",
        "cannot parse quorum-state",
    ),
    (
        "__cluster_metadata-0/@0.log",
        Harm::Flip(5000),
        "dd",
        "`ottla log repair` keeps the other records",
    ),
    (
        "__cluster_metadata-0/@0.log",
        Harm::Flip(8),
        "nn",
        "the next start repairs it",
    ),
    (
        "__cluster_metadata-0/@0.log",
        Harm::Flip(0),
        "nn",
        "the next start repairs it",
    ),
    (
        "__cluster_metadata-0/@0.log",
        Harm::Cut(20),
        "dn",
        "at byte",
    ),
    (
        "__cluster_metadata-0/@0.log",
        Harm::Add(ZEROS),
        "dn",
        "at byte",
    ),
    (
        "__cluster_metadata-0/@0.log",
        Harm::Zero,
        "dd",
        "restore the directory",
    ),
    (
        "__cluster_metadata-0/@0.log",
        Harm::Put(b""),
        "dd",
        "the metadata log is empty, but partitions",
    ),
    (
        "__cluster_metadata-0/@0.log",
        Harm::Remove,
        "dd",
        "the metadata log is empty, but partitions",
    ),
    (
        "__cluster_metadata-0/@0-0000000000.checkpoint",
        Harm::Cut(20),
        "dd",
        "`ottla log repair` repairs this without data loss",
    ),
    (
        "__cluster_metadata-0",
        Harm::Remove,
        "dd",
        "the metadata log is missing",
    ),
    ("meta.properties", Harm::Remove, "dd", "restore the file"),
    (
        "meta.properties",
        Harm::Put(b""),
        "dd",
        "the file is empty; run `ottla log repair`",
    ),
    (
        "meta.properties",
        Harm::Put(SOMEBODY_ELSE),
        "dd",
        "could never become leader",
    ),
];

const ANOTHER: &[u8] = b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAABB";
const SOMEBODY_ELSE: &[u8] =
    b"version=1\nnode.id=2\ncluster.id=x\ndirectory.id=AAAAAAAAAAAAAAAAAAAABA";

/// Expands `@140` to a segment's file name.
fn spelled(file: &str) -> String {
    let Some((front, rest)) = file.split_once('@') else {
        return file.to_owned();
    };
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    format!("{front}{:0>20}{}", &rest[..digits], &rest[digits..])
}

#[test]
fn corruption_is_an_error_and_crash_leftovers_are_notes() {
    let mut failures = Vec::new();
    for (file, done, weights, needle) in HARMS {
        for (which, weight) in EXPECTED.iter().zip(weights.chars()) {
            let dir = unpacked(which);
            harm(&dir.path().join(spelled(file)), done);
            let (sound, text) = said(dir.path());
            let found = |weight: &str| {
                let mut lines = text.lines().filter(|line| line.starts_with(weight));
                lines.any(|line| line.contains(needle))
            };
            let is_reported = match weight {
                'd' => found("error: "),
                'n' => found("note: "),
                _ => !text.contains("note: "),
            };
            let errors = text.lines().filter(|line| line.starts_with("error: "));
            if sound != (weight != 'd') || !is_reported || 1 < errors.count() {
                let is_finding = |it: &&str| it.starts_with("error: ") || it.starts_with("note: ");
                let findings: Vec<&str> = text.lines().filter(is_finding).collect();
                failures.push(format!("{which}, {file}, {needle}: {findings:#?}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn aborted_transaction_needs_an_index_entry_only_if_it_has_records() {
    for has_records in [false, true] {
        let dir = unpacked("clean");
        let path = dir.path().join(spelled("txn-0/@0.log"));
        let log = fs::read(&path).expect("a segment");
        let (mut position, mut last) = (0, None);
        while let Ok(batch) = Batch::parse(&log[position..]) {
            position += batch.bytes().len();
            last = Some(*batch.header());
        }
        let last = last.expect("a batch");
        let at = |delta| BuilderSettings {
            base_offset: last.next_offset() + delta,
            leader_epoch: last.partition_leader_epoch,
            producer_id: 999,
            producer_epoch: 0,
            transactional: true,
            ..BuilderSettings::default()
        };
        let mut data = Builder::new(at(0));
        match has_records {
            true => _ = data.append(1_000, None, Some(b"aborted"), &[]),
            false => data.reach(last.next_offset(), 1_000),
        }
        let marker = control_batch(at(1), 1_000, &[(ABORT, &end_transaction_value(0))]);
        fs::write(&path, [&log[..], &data.finish(), &marker].concat()).expect("written");
        let (_, text) = said(dir.path());
        let is_reported = text.contains("no entry for the transaction aborted");
        assert_eq!(is_reported, has_records, "{text}");
    }
}

#[test]
fn exit_code_distinguishes_intact_corrupt_and_invalid_usage() {
    let dir = unpacked("clean");
    let path = dir.path().to_str().expect("text");
    let (code, out, errors) = run(dir.path(), &["check", path]);
    assert_eq!((code, errors.as_str()), (0, ""), "{out}");
    harm(&dir.path().join("txn-0/partition.metadata"), &Harm::Remove);
    let (code, out, errors) = run(dir.path(), &["check", path]);
    assert_eq!((code, errors.as_str()), (1, ""), "{out}");
    for (arguments, needle) in [
        (&["check"][..], "<DIR>"),
        (&["check", "txn-0"], "is not a data directory"),
        (&["check", "nowhere"], "cannot read nowhere"),
    ] {
        let (code, out, errors) = run(dir.path(), arguments);
        assert_eq!((code, out.as_str()), (2, ""), "{errors}");
        assert!(errors.contains(needle), "{errors}");
    }
}

#[test]
fn directory_in_use_is_rejected_and_passes_after_a_kill() {
    let dir = tempfile::TempDir::new().expect("a directory");
    let arguments = ["serve", "--data-dir", "data", "--listen", "127.0.0.1:0"];
    let node = Node::start(ottla(dir.path(), &arguments), 1);
    let (code, _, errors) = run(dir.path(), &["check", "data"]);
    assert_eq!(code, 2);
    assert!(errors.contains("in use by process"), "{errors}");
    drop(node);
    let (code, out, errors) = run(dir.path(), &["check", "data"]);
    assert_eq!((code, errors.as_str()), (0, ""), "{out}");
    assert!(
        out.contains("not stopped cleanly") && out.ends_with("0 partitions, no errors\n"),
        "{out}"
    );
}

#[test]
fn segment_that_only_the_inventory_lists_is_missed() {
    let dir = unpacked("clean");
    let mut arguments = vec!["serve", "--data-dir", ".", "--listen", "127.0.0.1:0"];
    arguments.extend(["--override", "authorizer.class.name="]);
    arguments.extend(["--override", "log.retention.ms=-1"]);
    let node = Node::start(ottla(dir.path(), &arguments), 1);
    // The inventory lists only logs that have been opened.
    let address = node.said("listening on ")[0];
    let consume = ["consume", "rolled", "--until=end", "--bootstrap", address];
    assert_eq!(run(dir.path(), &consume).0, 0);
    let (code, _, errors) = node.stop(Signal::TERM);
    assert_eq!(code, 0, "{errors}");
    assert!(said(dir.path()).0);
    for suffix in ["log", "index", "timeindex"] {
        let file = dir.path().join(spelled(&format!("rolled-0/@0.{suffix}")));
        fs::remove_file(file).expect("the file exists");
    }
    let (sound, text) = said(dir.path());
    assert!(
        !sound && text.contains("offsets 0 to 69 are lost (the file is missing)"),
        "{text}"
    );
}

#[test]
fn missing_segment_is_found_after_a_crash_that_left_a_journal() {
    let dir = tempfile::TempDir::new().expect("a directory");
    let node = SingleNode::start(dir.path(), "data");
    node.must(&["topic", "create", "t", "-p", "1"]);
    node.produce("t", "a\n");
    node.stop(Signal::TERM);
    SingleNode::start(dir.path(), "data").stop(Signal::KILL);
    let data = dir.path().join("data");
    fs::create_dir_all(data.join(ottla_journal::format::DIRECTORY)).expect("made");
    assert!(said(&data).0);
    harm(&data.join(spelled("t-0/@0.log")), &Harm::Remove);
    let (sound, text) = said(&data);
    let expected = "offset 0 is lost (the file is missing)";
    assert!(!sound && text.contains(expected), "{text}");
    assert!(
        text.contains("`ottla topic repair t --accept-loss`"),
        "{text}"
    );
}
