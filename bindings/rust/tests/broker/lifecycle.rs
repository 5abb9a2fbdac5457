//! A broker's lifecycle: start, stop, crash and power cut, and the data that survives each.

use std::net::{TcpListener, TcpStream};

use ottla::{Broker, Builder, Error, ErrorKind, Level, Record};

#[test]
fn stopped_broker_keeps_its_port_and_refuses_connections() {
    let broker = Broker::new().expect("it starts");
    let at = broker.bootstrap().to_owned();
    let reaches = || TcpStream::connect(&at).is_ok();
    for _ in 0..2 {
        assert!(reaches());
        broker.stop().expect("it stops");
        broker.stop().expect("it has stopped");
        assert!(!broker.is_running() && !reaches());
        assert!(TcpListener::bind(&at).is_err(), "the port is ours");
        let error = broker.create_topic("t", 1, &[]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Stopped);
        broker.start().expect("it starts again");
        broker.start().expect("it has started");
    }
    drop(broker);
    assert!(TcpListener::bind(&at).is_ok(), "the port is free");
}

fn values(broker: &Broker) -> Vec<String> {
    let records = broker.records("letters").expect("they are read");
    records.iter().map(Record::value_text).collect()
}

type End = fn(&Broker) -> Result<(), Error>;

#[test]
fn acknowledged_records_survive_every_kind_of_stop() {
    let directory = tempfile::tempdir().expect("a directory");
    for builder in [
        Broker::builder(),
        Broker::builder().directory(directory.path().join("data")),
    ] {
        let broker = builder.topic("letters", 1).start().expect("it starts");
        let mut sent = Vec::new();
        let ends: [End; 3] = [Broker::stop, Broker::crash, Broker::power_cut];
        for (number, end) in ends.into_iter().enumerate() {
            sent.push(format!("letter {number}"));
            broker
                .produce("letters", sent[number].clone())
                .expect("it is stored");
            match end(&broker) {
                Ok(()) => assert!(!broker.is_running()),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Invalid);
                    assert!(
                        error
                            .to_string()
                            .starts_with("only a broker in memory can lose its power")
                    );
                }
            }
            broker.start().expect("it starts again");
            assert_eq!(values(&broker), sent);
        }
    }
}

#[test]
fn power_cut_loses_unsynced_data() {
    let broker = Broker::builder()
        .set("log.flush.on.ack", "false")
        .topic("letters", 1)
        .start()
        .expect("it starts");
    broker
        .produce("letters", "kept by the page cache")
        .expect("it is stored");
    broker.crash().expect("it is killed");
    broker.start().expect("it starts again");
    assert_eq!(values(&broker).len(), 1);
    broker
        .produce("letters", "lost with the power")
        .expect("it is stored");
    broker.power_cut().expect("it is dark");
    broker.start().expect("it starts again");
    assert!(!values(&broker).contains(&"lost with the power".to_owned()));
}

#[test]
fn invalid_settings_are_rejected() {
    let wrong = |builder: Builder| builder.start().err().expect("it cannot be had").to_string();
    let key = wrong(Broker::builder().set("log.retention.msec", "1"));
    assert!(
        key.contains("unknown setting log.retention.msec (set by the program)"),
        "{key}"
    );
    let value = wrong(Broker::builder().set("num.partitions", "many"));
    assert!(
        value.starts_with("num.partitions=many (set by the program)"),
        "{value}"
    );
    let first = Broker::new().expect("it starts");
    let taken = wrong(Broker::builder().listen(first.bootstrap()));
    assert!(taken.contains("address already in use"), "{taken}");
}

#[test]
fn log_callback_receives_lines_and_may_panic() {
    let (send, lines) = std::sync::mpsc::channel();
    let broker = Broker::builder()
        .set("max.connections", "1")
        .log(move |level, line| {
            let _ = send.send((level, line.to_owned()));
            panic!("a sink that breaks");
        })
        .start()
        .expect("it starts");
    let both = [
        TcpStream::connect(broker.bootstrap()),
        TcpStream::connect(broker.bootstrap()),
    ];
    let line = lines
        .iter()
        .find(|(_, line)| line.contains("max.connections=1 is reached"));
    assert_eq!(
        line.expect("one about the second connection").0,
        Level::Warn
    );
    drop(both);
    broker.stop().expect("it is not harmed");
}
