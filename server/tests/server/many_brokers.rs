//! Runs twenty brokers on one host thread, each with its own listener and directory. They must not
//! change process-wide state or leak a thread, descriptor or port.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::ops::Range;
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use ottla_broker::config::ListenerAddress;
use ottla_broker::{Broker, BrokerCommand, BrokerReply, StartBroker, StopReason};
use ottla_io::{Files, FromMachine, Handle, Host, Memory, MemoryFiles, RealFiles, Setup, tcp};
use ottla_machine::{Dir, Time};
use ottla_media::Media;
use ottla_metadata::config::StaticConfig;
use tempfile::TempDir;

use crate::process::api_keys;

const ALONE: &str = "OTTLA_TEST_ALONE";
const TWENTY: u8 = 20;
const PATIENCE: Duration = Duration::from_secs(60);

#[test]
fn twenty_brokers_in_one_process_leak_nothing() {
    if env::var_os(ALONE).is_none() {
        // Other tests' threads and descriptors would be counted too, so rerun in a separate
        // process.
        let name = "many_brokers::twenty_brokers_in_one_process_leak_nothing";
        let this = env::current_exe().expect("a test has a binary");
        let mut alone = Command::new(this);
        let output = alone
            .args(["--exact", name, "--nocapture"])
            .env(ALONE, "1")
            .output()
            .expect("it starts");
        let text =
            String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() && text.contains("1 passed"),
            "{text}"
        );
        return;
    }
    let dir = TempDir::new().expect("a directory");
    // The first run creates what the process keeps anyway, such as allocator arenas.
    drop(live(&dir, 0..1));
    let before = Trace::now();
    let ports = live(&dir, 1..1 + TWENTY);
    assert_eq!(ports.len(), usize::from(TWENTY));
    let until = Instant::now() + PATIENCE;
    // A joined thread is still listed for a moment while the kernel takes it down: now, and when `before` was taken.
    loop {
        let left = Trace::now().beside(&before);
        if left == Trace::default() {
            break;
        }
        assert!(Instant::now() < until, "{left:?}");
        thread::yield_now();
    }
    for address in ports {
        assert!(
            TcpListener::bind(address).is_ok(),
            "{address} is free again"
        );
    }
}

/// The resources of a process, by name.
#[derive(Debug, Default, PartialEq, Eq)]
struct Trace {
    threads: BTreeSet<String>,
    /// Each descriptor with its target.
    descriptors: BTreeSet<String>,
    signals: BTreeSet<String>,
}

impl Trace {
    fn now() -> Trace {
        let names = |dir: &str| {
            let entries = fs::read_dir(dir).expect("Linux tells");
            entries.flatten().map(|entry| entry.path())
        };
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let signals = status.lines().filter(|line| {
            ["SigBlk", "SigIgn", "SigCgt"]
                .iter()
                .any(|name| line.starts_with(name))
        });
        Trace {
            threads: names("/proc/self/task")
                .map(|path| path.display().to_string())
                .collect(),
            // The descriptor that lists the directory is closed by now.
            descriptors: names("/proc/self/fd")
                .filter_map(|path| {
                    let target = fs::read_link(&path).ok()?;
                    Some(format!("{} {}", path.display(), target.display()))
                })
                .collect(),
            signals: signals.map(str::to_owned).collect(),
        }
    }

    /// The resources that `before` did not have.
    fn beside(self, before: &Trace) -> Trace {
        Trace {
            threads: &self.threads - &before.threads,
            descriptors: &self.descriptors - &before.descriptors,
            signals: &self.signals - &before.signals,
        }
    }
}

/// Starts brokers, sends a request to each and stops them. Returns their addresses.
fn live(dir: &TempDir, numbers: Range<u8>) -> BTreeSet<SocketAddr> {
    let host = Host::start("twenty").expect("a thread");
    let running: Vec<(SocketAddr, Handle<Broker>)> =
        numbers.map(|number| begin(&host, dir, number)).collect();
    for (address, handle) in &running {
        assert_eq!(told(handle), BrokerReply::Ready);
        assert!(api_keys(&address.to_string()).contains(&18));
    }
    let mut addresses = BTreeSet::new();
    for (address, handle) in running {
        assert!(handle.send(BrokerCommand::Stop { by: Time::NEVER }));
        assert_eq!(
            told(&handle),
            BrokerReply::Stopped(StopReason::Requested { clean: true })
        );
        handle.join();
        addresses.insert(address);
    }
    addresses
}

/// Every other one in memory.
fn begin(host: &Host, dir: &TempDir, number: u8) -> (SocketAddr, Handle<Broker>) {
    let listener = ottla_io::bind("127.0.0.1:0").expect("a port");
    let address = listener.address();
    let root = Dir(0);
    let files: Box<dyn Files + Send> = if number % 2 == 1 {
        let memory = Memory::new(Media::volatile(1 << 30));
        Box::new(MemoryFiles::open(&memory, vec![(root, String::new())]).expect("an empty disk"))
    } else {
        let path = dir.path().join(number.to_string());
        fs::create_dir_all(&path).expect("a directory");
        Box::new(RealFiles::open("twenty", vec![(root, path)]).expect("it is there"))
    };
    let setup = Setup {
        sockets: tcp(vec![listener]),
        files,
        notes: Box::new(|_| {}),
    };
    let handle = host.add(Broker::new(), setup);
    handle.send(BrokerCommand::Start(Box::new(start(
        number,
        address.port(),
        root,
    ))));
    (address, handle)
}

fn start(number: u8, port: u16, root: Dir) -> StartBroker {
    let mut settings = StaticConfig::new();
    settings.set("node.id", "1").expect("a number");
    let at = |name: &str, port| ListenerAddress {
        name: name.to_owned(),
        host: "127.0.0.1".to_owned(),
        port,
    };
    StartBroker {
        settings: Arc::new(settings),
        listeners: vec![at("PLAINTEXT", port)],
        controller: at("CONTROLLER", 9093),
        security: Arc::default(),
        dirs: vec![root],
        dir_names: vec!["data".to_owned()],
        ignores_case: false,
        quorum: ottla_broker::QuorumSettings::default(),
        seed: [number; 32],
    }
}

fn told(handle: &Handle<Broker>) -> BrokerReply {
    match handle.replies().recv_timeout(PATIENCE) {
        Ok(FromMachine::Reply(tell)) => tell,
        other => panic!("no word of the broker: {other:?}"),
    }
}
