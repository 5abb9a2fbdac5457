//! `ottla log repair` on the directory of a single node whose metadata log is corrupt.

use std::fs;
use std::path::{Path, PathBuf};

use ottla_record::Batches;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::check::contents;
use crate::data_directory::{SingleNode, copy, serve};
use crate::golden::unpacked;
use crate::process::run;

const METADATA: &str = "__cluster_metadata-0";
const SEGMENT: &str = "__cluster_metadata-0/00000000000000000000.log";

/// A directory `data` after two runs, the second of which ends with `signal`. The topic `orders`
/// has three partitions and the records `a` and `b`, and the later topic `late` has `z`.
fn stopped(signal: Signal) -> TempDir {
    let dir = TempDir::new().expect("a directory");
    let node = SingleNode::start(dir.path(), "data");
    node.must(&["topic", "create", "orders", "-p", "3"]);
    node.produce("orders", "a\n");
    node.stop(Signal::TERM);
    let node = SingleNode::start(dir.path(), "data");
    node.must(&["topic", "create", "late", "-c", "segment.ms=7654321"]);
    node.produce("orders", "b\n");
    node.produce("late", "z\n");
    node.stop(signal);
    dir
}

fn repair(dir: &Path, data: &str, flags: &[&str]) -> (i32, String) {
    let (code, out, errors) = run(dir, &[&["log", "repair", data], flags].concat());
    (code, out + &errors)
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).expect("a file");
    bytes[at] ^= 4;
    fs::write(path, bytes).expect("written");
}

/// Flips a bit in the first occurrence of `text`.
fn flip_text(path: &Path, text: &str) {
    let bytes = fs::read(path).expect("a file");
    let mut windows = bytes.windows(text.len());
    flip(
        path,
        windows
            .position(|it| it == text.as_bytes())
            .expect("the text"),
    );
}

/// The entries of the metadata log's directory whose names contain `part`.
fn entries(data: &Path, part: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(data.join(METADATA)).expect("a directory");
    let paths = entries.map(|it| it.expect("an entry").path());
    let has_part = |it: &PathBuf| {
        it.file_name()
            .is_some_and(|it| it.to_string_lossy().contains(part))
    };
    paths.filter(has_part).collect()
}

/// Checks that the directory is intact, and that its node has all records and accepts more.
fn assert_works(dir: &Path, data: &str) -> SingleNode {
    let (code, out, _) = run(dir, &["check", data]);
    assert_eq!(code, 0, "{data}: {out}");
    let (code, out) = repair(dir, data, &[]);
    assert!(code == 0 && out.contains("nothing to repair"), "{out}");
    let node = SingleNode::start(dir, data);
    node.produce("orders", "c\n");
    let records = node.consume("orders") + &node.consume("late");
    assert_eq!(records, "a\nb\nc\nz\n", "{data}");
    node
}

#[test]
fn records_are_given_up_only_with_accept_loss() {
    let dir = stopped(Signal::TERM);
    let (dir, data) = (dir.path(), dir.path().join("data"));
    flip_text(&data.join(SEGMENT), "orders");
    let (code, _, errors) = run(dir, &serve("data"));
    assert!(
        code != 0 && errors.contains("`ottla log repair`"),
        "{errors}"
    );
    let before = contents(&data);
    for flags in [&[][..], &["--dry-run"], &["--dry-run", "--accept-loss"]] {
        let (code, out) = repair(dir, "data", flags);
        assert_eq!(code, 1, "{out}");
        for expected in [
            "are lost (CRC mismatch)",
            "restored: topic orders with 3 partitions",
            "set: retention.ms=-1 for topic orders",
            "with --accept-loss",
        ] {
            assert!(out.contains(expected), "{out}");
        }
        assert!(contents(&data) == before, "{flags:?} has changed a file");
    }
    let corrupt = fs::read(data.join(SEGMENT)).expect("a segment");
    assert_eq!(repair(dir, "data", &["--accept-loss"]).0, 0);
    let copies = contents(&entries(&data, "corrupt-")[0]);
    assert!(copies.iter().any(|(_, bytes)| *bytes == corrupt));
    let node = assert_works(dir, "data");
    let configs = node.must(&["topic", "describe", "late"]);
    assert!(configs.contains("7654321"), "{configs}");
}

#[test]
fn loss_of_any_one_batch_keeps_all_topics() {
    for signal in [Signal::TERM, Signal::KILL] {
        let dir = stopped(signal);
        let (dir, data) = (dir.path(), dir.path().join("data"));
        let log = fs::read(data.join(SEGMENT)).expect("a segment");
        let mut end = 0;
        for batch in Batches::new(&log) {
            end += batch.expect("a batch").bytes().len();
            let name = format!("before-{end}");
            copy(&data, &dir.join(&name));
            flip(&dir.join(&name).join(SEGMENT), end - 3);
            let (code, out) = repair(dir, &name, &["--accept-loss"]);
            assert_eq!(code, 0, "{out}");
            assert_works(dir, &name);
        }
    }
}

#[test]
fn corruption_that_loses_nothing_needs_no_flag() {
    let dir = stopped(Signal::TERM);
    let dir = dir.path();
    let log = fs::read(dir.join("data").join(SEGMENT)).expect("a segment");
    let snapshot = format!("{METADATA}/00000000000000000000-0000000000.checkpoint");
    let state = format!("{METADATA}/quorum-state");
    for (name, file, bytes) in [
        ("zeros", SEGMENT, &[&log[..], &[0; 500]].concat()[..]),
        ("snapshot", &snapshot, b"junk"),
        ("state", &state, b""),
        ("bootstrap", "bootstrap.checkpoint", b""),
    ] {
        copy(&dir.join("data"), &dir.join(name));
        fs::write(dir.join(name).join(file), bytes).expect("written");
        assert_eq!(repair(dir, name, &["--dry-run"]).0, 1, "{name}");
        let (code, out) = repair(dir, name, &[]);
        assert_eq!(code, 0, "{out}");
        assert_works(dir, name);
    }
}

#[test]
fn topics_are_restored_without_any_intact_metadata() {
    for signal in [Signal::TERM, Signal::KILL] {
        let dir = stopped(signal);
        let (dir, data) = (dir.path(), dir.path().join("data"));
        fs::remove_dir_all(data.join(METADATA)).expect("removed");
        assert_eq!(repair(dir, "data", &["--accept-loss"]).0, 0);
        // The only snapshot has the topics now, and the log before it is gone.
        SingleNode::start(dir, "data").stop(signal);
        flip_text(&entries(&data, ".checkpoint")[0], "orders");
        let (code, _, errors) = run(dir, &serve("data"));
        assert!(
            code != 0 && errors.contains("`ottla log repair`"),
            "{errors}"
        );
        assert_eq!(repair(dir, "data", &["--accept-loss"]).0, 0);
        assert_works(dir, "data");
    }
}

#[test]
fn interrupted_repair_is_completed_without_further_loss() {
    let dir = stopped(Signal::TERM);
    let (dir, data) = (dir.path(), dir.path().join("data"));
    flip_text(&data.join(SEGMENT), "orders");
    assert_eq!(repair(dir, "data", &["--accept-loss"]).0, 0);
    let old = contents(&entries(&data, "corrupt-")[0]);
    fs::remove_file(&entries(&data, ".log")[0]).expect("removed");
    for removed in 0..=old.len() {
        let name = format!("removed-{removed}");
        copy(&data, &dir.join(&name));
        for (path, bytes) in &old[removed..] {
            let file = path.file_name().expect("a name");
            fs::write(dir.join(&name).join(METADATA).join(file), bytes).expect("written");
        }
        let (code, out) = repair(dir, &name, &[]);
        assert!(code == 0 && out.contains("loses nothing"), "{out}");
        assert_works(dir, &name);
    }
}

#[test]
fn directory_of_a_running_node_is_rejected() {
    let dir = TempDir::new().expect("a directory");
    let _node = SingleNode::start(dir.path(), "data");
    for flag in ["--dry-run", "--accept-loss"] {
        let (code, out) = repair(dir.path(), "data", &[flag]);
        assert!(code == 2 && out.contains("stop that node first"), "{out}");
    }
}

#[test]
fn intact_kafka_directories_are_not_modified() {
    for which in ["clean", "crashed"] {
        let dir = unpacked(which);
        let files = || {
            let mut files = contents(dir.path());
            files.retain(|(path, _)| !path.ends_with(".lock"));
            files
        };
        let before = files();
        let (code, out) = repair(dir.path(), ".", &["--accept-loss"]);
        assert!(code == 0 && out.contains("nothing to repair"), "{out}");
        assert!(files() == before, "{which}");
    }
}
