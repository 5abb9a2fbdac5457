//! A broker in this process on the test's own files, with one listener.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_broker::config::ListenerAddress;
use ottla_broker::{Broker, BrokerCommand, BrokerReply, StartBroker, StopReason};
use ottla_io::{Files, FromMachine, Handle, Host, Setup, tcp};
use ottla_machine::{Dir, Time};
use ottla_metadata::config::StaticConfig;

/// A timeout. No test relies on it for pacing.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Its only directory, as the files name it.
pub const ROOT: Dir = Dir(0);

/// A running broker.
pub struct Embedded {
    handle: Handle<Broker>,
    pub address: SocketAddr,
}

impl Embedded {
    /// Starts a broker without waiting for it. `life` must differ for each start.
    pub fn begin(
        host: &Host,
        files: Box<dyn Files + Send>,
        settings: &[(&str, &str)],
        life: u8,
    ) -> Embedded {
        Embedded::noting(host, files, settings, life, Arc::default())
    }

    /// Also collects the broker's log lines.
    pub fn noting(
        host: &Host,
        files: Box<dyn Files + Send>,
        settings: &[(&str, &str)],
        life: u8,
        notes: Arc<Mutex<String>>,
    ) -> Embedded {
        let listener = ottla_io::bind("127.0.0.1:0").expect("a port");
        let address = listener.address();
        let setup = Setup {
            sockets: tcp(vec![listener]),
            files,
            notes: Box::new(move |note| {
                let mut notes = notes.lock().expect("nobody panicked");
                *notes += &format!("{:?} {}\n", note.level, note.text);
            }),
        };
        let handle = host.add(Broker::new(), setup);
        let start = start(settings, address.port(), life);
        assert!(handle.send(BrokerCommand::Start(Box::new(start))));
        Embedded { handle, address }
    }

    /// Serves, or panics with the reason.
    pub fn start(
        host: &Host,
        files: Box<dyn Files + Send>,
        settings: &[(&str, &str)],
        life: u8,
    ) -> Embedded {
        let broker = Embedded::begin(host, files, settings, life);
        assert_eq!(broker.told(), BrokerReply::Ready);
        broker
    }

    /// The broker's next reply.
    pub fn told(&self) -> BrokerReply {
        match self.handle.replies().recv_timeout(PATIENCE) {
            Ok(FromMachine::Reply(tell)) => tell,
            other => panic!("no word of the broker: {other:?}"),
        }
    }

    /// Asks it to stop.
    pub fn leave(&self) {
        assert!(self.handle.send(BrokerCommand::Stop { by: Time::NEVER }));
    }

    /// Waits until it has stopped, and returns whether the shutdown was clean. It may not be after
    /// an unclean start, if some logs have not been recovered since.
    pub fn ended(self) -> bool {
        let BrokerReply::Stopped(StopReason::Requested { clean }) = self.told() else {
            panic!("it was asked to stop")
        };
        self.handle.join();
        clean
    }

    /// Stops it.
    pub fn stop(self) -> bool {
        self.leave();
        self.ended()
    }
}

fn start(settings: &[(&str, &str)], port: u16, life: u8) -> StartBroker {
    let mut config = StaticConfig::new();
    for (name, value) in [("node.id", "1")].iter().chain(settings) {
        config.set(name, value).expect("a setting of Kafka's");
    }
    let at = |name: &str, port| ListenerAddress {
        name: name.to_owned(),
        host: "127.0.0.1".to_owned(),
        port,
    };
    StartBroker {
        settings: Arc::new(config),
        listeners: vec![at("PLAINTEXT", port)],
        controller: at("CONTROLLER", 9093),
        security: Arc::default(),
        dirs: vec![ROOT],
        dir_names: vec!["data".to_owned()],
        ignores_case: false,
        quorum: ottla_broker::QuorumSettings::default(),
        seed: [life; 32],
    }
}
