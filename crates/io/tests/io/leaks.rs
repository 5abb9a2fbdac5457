//! Stopped machines leak no threads or descriptors. Each test runs in its own process, because
//! other tests have threads and descriptors too.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use ottla_conformance::echo::frame;
use ottla_conformance::{Disk, ROOT};
use ottla_io::{Host, Offload};
use ottla_machine::{DiskOp, DiskOutput, File, Mode, Name};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;

use super::backends::{self, Arm, always};
use super::machine::{answer, client, range, serve, serve_with};

const ALONE: &str = "OTTLA_IO_ALONE";

/// Runs the named test alone in a child process. Returns whether this is that process.
fn alone(name: &str) -> bool {
    if std::env::var_os(ALONE).is_some() {
        return true;
    }
    let status = Command::new(std::env::current_exe().expect("this program"))
        .args([name, "--exact", "--test-threads=1", "--nocapture"])
        .env(ALONE, "1")
        .status()
        .expect("a process");
    assert!(status.success());
    false
}

/// Unlike a Rust program, a host program in another language may not ignore SIGPIPE. A peer that
/// disconnects during `sendfile` must not kill it.
#[test]
fn disconnecting_peer_raises_no_signal() {
    if !alone("io::leaks::disconnecting_peer_raises_no_signal") {
        return;
    }
    for offload in [Offload::to(0), always(2)] {
        // SAFETY: the default disposition installs no handler.
        unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
        let dir = TempDir::new().expect("a directory");
        std::fs::write(dir.path().join("echo"), vec![7; 8 << 20]).expect("written");
        let host = Host::start("test").expect("a host");
        let served = serve_with(&host, "m0", &dir, offload);
        for _ in 0..50 {
            let mut stream = client(served.address);
            for _ in 0..4 {
                stream.write_all(&range(0, 8 << 20)).expect("sent");
            }
            stream.read_exact(&mut [0; 1000]).expect("a beginning");
        }
        let mut stream = client(served.address);
        stream.write_all(&range(0, 100)).expect("sent");
        assert_eq!(answer(&mut stream), [7; 100]);
    }
}

fn count(what: &str) -> usize {
    let list = std::fs::read_dir(format!("/proc/self/{what}")).expect("/proc");
    list.count()
}

#[test]
fn twenty_machines_start_and_stop_without_leaks() {
    if !alone("io::leaks::twenty_machines_start_and_stop_without_leaks") {
        return;
    }
    for offload in [Offload::to(0), always(2)] {
        let dirs: Vec<TempDir> = (0..20)
            .map(|_| TempDir::new().expect("a directory"))
            .collect();
        // If any crate in the build enables its signal feature, tokio creates a process-wide pipe with
        // the first host. Only resources that every host leaves behind count as a leak.
        drop(Host::start("first").expect("a host"));
        let before = (count("task"), count("fd"));
        let host = Host::start("test").expect("a host");
        let with_host = (count("task"), count("fd"));
        let machines: Vec<_> = dirs
            .iter()
            .enumerate()
            .map(|(n, dir)| serve_with(&host, &format!("m{n}"), dir, offload))
            .collect();
        for served in &machines {
            let mut stream = client(served.address);
            stream.write_all(&frame(b"Wtrace")).expect("sent");
            assert_eq!(answer(&mut stream), b"Wtrace");
        }
        assert!(count("task") > with_host.0);
        for served in machines {
            served.handle.abandon();
        }
        assert_eq!((count("task"), count("fd")), with_host);
        drop(host);
        assert_eq!((count("task"), count("fd")), before);
    }
}

/// Whether this process has a thread with this name.
fn has_thread(name: &str) -> bool {
    let mut tasks = std::fs::read_dir("/proc/self/task").expect("/proc");
    tasks.any(|task| {
        let comm = std::fs::read_to_string(task.expect("a thread").path().join("comm"));
        comm.is_ok_and(|comm| comm.trim_end() == name)
    })
}

#[test]
fn network_threads_start_only_under_load() {
    if !alone("io::leaks::network_threads_start_only_under_load") {
        return;
    }
    let dir = TempDir::new().expect("a directory");
    let host = Host::start("test").expect("a host");
    let offload = Offload {
        threads: 3,
        busy_bytes: 50_000,
    };
    let served = serve_with(&host, "m0", &dir, offload);
    let mut stream = client(served.address);
    let mut threads_after = |len| {
        stream.write_all(&frame(&vec![b'W'; len])).expect("sent");
        assert_eq!(answer(&mut stream).len(), len);
        ["test-net0", "m0-io0", "test-net1"].map(has_thread)
    };
    assert_eq!(threads_after(10_000), [false, true, false]);
    assert_eq!(threads_after(1 << 20), [true, true, false]);
}

/// Sets the descriptor limit so that this process can open this many more files.
fn allow(more: u64) {
    let limit = Rlimit {
        current: Some(count("fd") as u64 + more),
        ..getrlimit(Resource::Nofile)
    };
    setrlimit(Resource::Nofile, limit).expect("a limit");
}

#[test]
fn more_files_stay_open_than_a_process_may_have_descriptors() {
    if !alone("io::leaks::more_files_stay_open_than_a_process_may_have_descriptors") {
        return;
    }
    let mut arm = Arm::over(backends::real());
    allow(40);
    let numbers = || 0..300_u64;
    let opens = numbers().map(|n| DiskOp::Open {
        dir: ROOT,
        name: Name::new(&n.to_string()).expect("a name"),
        file: File(n),
        mode: Mode::Create,
    });
    let writes = numbers().map(|n| DiskOp::Write {
        file: File(n),
        at: 0,
        bytes: vec![Bytes::from(n.to_string())],
    });
    for ops in [opens.collect(), writes.collect()] {
        let told = arm.completions(ops);
        assert!(told.iter().all(|(_, answer)| answer.is_ok()), "{told:?}");
    }
    let reads = numbers().map(|n| DiskOp::Read {
        file: File(n),
        at: 0,
        len: 10,
    });
    for (n, answer) in arm.completions(reads.collect()) {
        assert_eq!(answer, Ok(DiskOutput::Read(n.to_string().into())));
    }
}

/// Accepting pauses without descriptors, and serves the waiting clients once some are free.
#[test]
fn accepting_resumes_when_descriptors_are_free() {
    if !alone("io::leaks::accepting_resumes_when_descriptors_are_free") {
        return;
    }
    let dir = TempDir::new().expect("a directory");
    let host = Host::start("test").expect("a host");
    let served = serve(&host, "m0", &dir);
    allow(40);
    // Each connection takes a descriptor at both ends, so one end of the last ones is missing.
    let mut held = Vec::new();
    while let Ok(stream) = TcpStream::connect(served.address) {
        held.push(stream);
    }
    let mut last = held.pop().expect("a connection");
    let patience = Some(Duration::from_secs(60));
    last.set_read_timeout(patience).expect("a timeout");
    last.write_all(&frame(b"Wwaited")).expect("sent");
    drop(held);
    let mut answer = [0; 11];
    last.read_exact(&mut answer).expect("an answer");
    assert_eq!(answer[4..], *b"Wwaited");
}
