//! Read-only directories and too few file descriptors: the node reports the problem, changes
//! nothing, and recovers when the resource is available again.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use ottla_record::{Builder, BuilderSettings};
use rustix::process::{Signal, geteuid};
use tempfile::TempDir;

use crate::client::Client;
use crate::corruption::wait_until;
use crate::golden::unpacked;
use crate::process::{Node, ended, ottla};

/// An unprivileged user, to whom permissions apply.
const NOBODY: u32 = 65_534;

/// Makes a directory tree readable, and optionally writable.
fn permit(path: &Path, written: bool) {
    let dir = path.is_dir();
    if dir {
        // The directory must be accessible before it can be listed.
        fs::set_permissions(path, Permissions::from_mode(0o755)).expect("ours");
        for entry in fs::read_dir(path).expect("a directory") {
            permit(&entry.expect("an entry").path(), written);
        }
    }
    let mode = match (dir, written) {
        (true, true) => 0o755,
        (true, false) => 0o555,
        (false, true) => 0o644,
        (false, false) => 0o444,
    };
    if geteuid().is_root() {
        chown(path, Some(NOBODY), None).expect("root may");
    }
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("ours");
}

/// Root ignores permissions, so this runs a copy of the binary as another user.
fn as_nobody(dir: &Path, arguments: &[&str]) -> Command {
    let ours = ottla(dir, arguments);
    if !geteuid().is_root() {
        return ours;
    }
    let copy = dir.join("ottla");
    if !copy.exists() {
        // Another process writes the copy. If this one did, a child that another test forks
        // meanwhile would inherit the open file, and running the copy would fail with ETXTBSY.
        let cp = Command::new("cp")
            .arg(ours.get_program())
            .arg(&copy)
            .status();
        assert!(cp.expect("cp starts").success(), "cp copies the binary");
        fs::set_permissions(&copy, Permissions::from_mode(0o755)).expect("ours");
    }
    let mut command = Command::new(copy);
    command
        .env_clear()
        .current_dir(dir)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .uid(NOBODY);
    command
}

const SERVE: [&str; 7] = [
    "serve",
    "--data-dir",
    "data",
    "--listen",
    "127.0.0.1:0",
    "--override",
    "authorizer.class.name=",
];

#[test]
fn read_only_directory_is_reported() {
    for (locked, code, needle) in [
        ("", 2, "data directory data: Permission denied"),
        (
            "__cluster_metadata-0",
            1,
            "__cluster_metadata-0: error while loading the log",
        ),
        ("rolled-0", 1, "rolled-0: error while loading the log"),
    ] {
        let dir = TempDir::new().expect("a directory");
        fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("ours");
        let data = dir.path().join("data");
        fs::rename(unpacked("clean").keep(), &data).expect("on the same disk");
        permit(&data, true);
        permit(&data.join(locked), false);
        let before = crate::check::contents(&data.join("rolled-0"));
        let (found, _, errors) = ended(as_nobody(dir.path(), &SERVE).output().expect("it starts"));
        permit(&data, true);
        let said: Vec<&str> = errors
            .lines()
            .filter(|line| line.starts_with("ottla: "))
            .collect();
        assert_eq!((found, said.len()), (code, 1), "{locked}: {errors}");
        assert!(said[0].contains(needle), "{locked}: {errors}");
        let after = crate::check::contents(&data.join("rolled-0"));
        assert_eq!(before, after, "{locked}: its records are as they were");
        // Once it is writable again, all data is served.
        let node = Node::start(as_nobody(dir.path(), &SERVE), 1);
        let address = node.said("listening on ")[0].parse().expect("an address");
        let place = ("rolled".to_owned(), 0);
        assert_eq!(until_served(&mut Client::connect(address), &place), 450);
        assert_eq!(node.stop(Signal::TERM).0, 0, "{locked}");
    }
}

#[test]
fn node_runs_without_a_read_only_log_directory() {
    let dir = TempDir::new().expect("a directory");
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("ours");
    for name in ["one", "two"] {
        fs::create_dir(dir.path().join(name)).expect("it is new");
        permit(&dir.path().join(name), true);
    }
    let both = [&SERVE[3..], &["--override", "log.dirs=one,two"]].concat();
    let both = [&["serve"], both.as_slice()].concat();
    let life = |all_served: bool| {
        let node = Node::start(as_nobody(dir.path(), &both), 1);
        let mut client = Client::connect(address(&node));
        // It is there already, but for the first time.
        let _ = client.create_topic("t", 4, &[]);
        let place = ("t".to_owned(), 0);
        until_served(&mut client, &place);
        let errors = produced(&mut client, "t", 4);
        assert_eq!(errors == [0].into(), all_served, "{errors:?}");
        assert!(errors.contains(&0), "{errors:?}");
        let (code, _, errors) = node.stop(Signal::TERM);
        assert_eq!(code, 0);
        let names_it = errors.contains("two: Permission denied");
        assert_eq!(names_it, !all_served, "{errors}");
    };
    life(true);
    permit(&dir.path().join("two"), false);
    life(false);
    permit(&dir.path().join("two"), true);
    life(true);
}

/// A partition's end offset. Retries until the leader responds.
fn until_served(client: &mut Client, place: &(String, i32)) -> i64 {
    for _ in 0..1_000 {
        if let Ok(end) = client.list_offset(place, -1) {
            return end;
        }
    }
    panic!("{place:?} is never served")
}

/// Starts a node in `data` with this limit on open files.
fn limited(dir: &Path, descriptors: u32) -> Command {
    let ours = ottla(dir, &[]);
    let mut limited = Command::new("sh");
    limited
        .arg("-c")
        .arg(format!("ulimit -n {descriptors}; exec \"$0\" \"$@\""))
        .arg(ours.get_program())
        .args(SERVE)
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    for (inherited, _) in ours.get_envs() {
        limited.env_remove(inherited);
    }
    limited
}

fn address(node: &Node) -> SocketAddr {
    node.said("listening on ")[0].parse().expect("an address")
}

/// As many as the kernel takes.
fn crowd(address: SocketAddr, most: usize) -> Vec<TcpStream> {
    let one = |_| TcpStream::connect(address).ok();
    (0..most).map_while(one).collect()
}

/// Produces a record to each partition and waits until it is durable; which errors there were.
pub fn produced(client: &mut Client, topic: &str, partitions: i32) -> BTreeSet<i16> {
    let mut errors = BTreeSet::new();
    for n in 0..partitions {
        let mut batch = Builder::new(BuilderSettings::default());
        batch.append(1_790_000_000_000, None, Some(b"a letter"), &[]);
        let asked = client.produce(-1, &[((topic.to_owned(), n), batch.finish())]);
        errors.extend(client.produced(asked).into_values().map(|(error, _)| error));
    }
    errors
}

#[test]
fn node_survives_more_clients_than_descriptors() {
    let dir = TempDir::new().expect("a directory");
    fs::rename(unpacked("clean").keep(), dir.path().join("data")).expect("on the same disk");
    let node = Node::start(limited(dir.path(), 40), 1);
    for round in 0..3 {
        let crowd = crowd(address(&node), 60);
        assert!(crowd.len() > 30, "round {round}: the kernel takes them");
        drop(crowd);
        let mut client = Client::connect(address(&node));
        for (topic, end) in [("rolled", 450), ("compacted", 101), ("txn", 118)] {
            let found = until_served(&mut client, &(topic.to_owned(), 0));
            assert_eq!(found, end, "round {round}: {topic}");
        }
    }
    assert_eq!(node.stop(Signal::TERM).0, 0);
}

#[test]
fn connections_leave_descriptors_for_files() {
    let dir = TempDir::new().expect("a directory");
    let node = Node::start(limited(dir.path(), 128), 1);
    let mut client = Client::connect(address(&node));
    client.create_topic("old", 1, &[]).expect("made");
    assert_eq!(produced(&mut client, "old", 1), [0].into());
    let crowd = crowd(address(&node), 200);
    let taken = || fs::read_dir(format!("/proc/{}/fd", node.pid())).map_or(96, Iterator::count);
    wait_until(|| taken() >= 96);
    client.create_topic("new", 9, &[]).expect("made");
    for topic in ["new", "old"] {
        assert_eq!(produced(&mut client, topic, 1), [0].into(), "{topic}");
    }
    drop(crowd);
    let mut another = Client::connect(address(&node));
    assert_eq!(produced(&mut another, "new", 9), [0].into());
    let (code, _, errors) = node.stop(Signal::TERM);
    assert_eq!((code, errors.as_str()), (0, ""));
}

#[test]
fn clean_shutdown_works_with_few_descriptors() {
    let dir = TempDir::new().expect("a directory");
    let node = Node::start(limited(dir.path(), 64), 1);
    let mut client = Client::connect(address(&node));
    client.create_topic("many", 30, &[]).expect("made");
    assert_eq!(produced(&mut client, "many", 30), [0].into());
    let (code, _, errors) = node.stop(Signal::TERM);
    assert_eq!((code, errors.as_str()), (0, ""));
}

#[test]
fn more_partitions_than_descriptors_are_served() {
    let dir = TempDir::new().expect("a directory");
    let node = Node::start(limited(dir.path(), 64), 1);
    let mut client = Client::connect(address(&node));
    client.create_topic("many", 60, &[]).expect("made");
    for _ in 0..2 {
        assert_eq!(produced(&mut client, "many", 60), [0].into());
    }
    let (code, _, errors) = node.stop(Signal::TERM);
    assert_eq!((code, errors.as_str()), (0, ""));
}

#[test]
fn file_in_place_of_a_partition_affects_only_that_partition() {
    let dir = TempDir::new().expect("a directory");
    let node = Node::start(ottla(dir.path(), &SERVE), 1);
    let notes = dir.path().join("data/notes-0");
    fs::write(&notes, "not ours").expect("written");
    let mut client = Client::connect(address(&node));
    for topic in ["notes", "good"] {
        client.create_topic(topic, 1, &[]).expect("made");
    }
    assert_eq!(produced(&mut client, "notes", 1), [56].into());
    assert_eq!(produced(&mut client, "good", 1), [0].into());
    assert_eq!(fs::read(&notes).expect("as it was"), b"not ours");
    fs::remove_file(&notes).expect("ours");
    assert_eq!(produced(&mut client, "notes", 1), [0].into());
    let (code, _, errors) = node.stop(Signal::TERM);
    let needle = "data/notes-0: cannot create a directory";
    assert!(code == 0 && errors.contains(needle), "{code}: {errors}");
}

#[test]
fn exit_code_is_kept_when_standard_error_is_closed() {
    let dir = TempDir::new().expect("a directory");
    let mut refused = ottla(dir.path(), &["serve", "--listen", "9092"]);
    let full = fs::File::options().write(true).open("/dev/full");
    refused.stderr(full.expect("a disk without room"));
    assert_eq!(refused.status().expect("it starts").code(), Some(2));
}
