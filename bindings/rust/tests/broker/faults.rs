//! A broker that fails, as its clients see it.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use ottla::{Broker, Requests};
use ottla_protocol::ApiKey;
use ottla_protocol::messages::ListGroupsRequest;

use crate::client::{Client, VERSION};

#[test]
fn requests_are_rejected_the_given_number_of_times() {
    let broker = Broker::builder()
        .topic("orders", 1)
        .start()
        .expect("it starts");
    let mut client = Client::connect(&broker);
    broker
        .refuse(
            "LIST_GROUPS",
            "coordinator_not_available",
            Requests::next(2),
        )
        .expect("it is a fault");
    assert_eq!(
        [client.list(), client.list(), client.list()],
        [Some(15), Some(15), Some(0)]
    );
    broker
        .refuse(
            "*",
            "CLUSTER_AUTHORIZATION_FAILED",
            Requests::all().client_id("other"),
        )
        .expect("it is a fault");
    assert_eq!(client.list(), Some(0));
    broker
        .refuse("Metadata", "LEADER_NOT_AVAILABLE", Requests::all())
        .expect("it is a fault");
    assert_eq!(client.metadata(), (1, vec![5]));
    assert_eq!(broker.topics().expect("the owner is spared").len(), 1);
    broker.heal().expect("it is healed");
    assert_eq!(client.metadata(), (1, vec![0]));
}

#[test]
fn unknown_api_and_error_names_are_rejected() {
    let broker = Broker::new().expect("it starts");
    let api = broker
        .refuse("Prodoce", "NONE", Requests::all())
        .unwrap_err();
    assert!(
        api.to_string().contains("error must be a Kafka error name"),
        "{api}"
    );
    let api = broker
        .delay("Prodoce", Duration::ZERO, Requests::all())
        .unwrap_err();
    assert!(
        api.to_string().contains("api must be a Kafka API name"),
        "{api}"
    );
}

#[test]
fn response_can_be_dropped_or_delayed() {
    let broker = Broker::new().expect("it starts");
    broker
        .lose_answer("ListGroups", Requests::next(1))
        .expect("it is a fault");
    assert_eq!(Client::connect(&broker).list(), None);
    let mut client = Client::connect(&broker);
    assert_eq!(client.list(), Some(0));
    let late = Duration::from_millis(50);
    broker
        .delay("ListGroups", late, Requests::next(1))
        .expect("it is a fault");
    let begun = Instant::now();
    assert_eq!(client.list(), Some(0));
    assert!(begun.elapsed() >= late);
    broker
        .delay("ListGroups", Duration::from_secs(3600), Requests::all())
        .expect("it is a fault");
    client.send(ApiKey::ListGroups, |w| {
        ListGroupsRequest::default().encode(w, VERSION)
    });
    broker.heal().expect("it is healed");
    assert!(
        client.receive(ApiKey::ListGroups).is_some(),
        "who was held back goes on"
    );
}

#[test]
fn a_client_is_disconnected() {
    let broker = Broker::new().expect("it starts");
    let mut client = Client::connect(&broker);
    assert_eq!(client.list(), Some(0));
    broker.disconnect("another").expect("nobody is concerned");
    assert_eq!(client.list(), Some(0));
    broker.disconnect("app").expect("it is disconnected");
    assert_eq!(client.receive(ApiKey::ListGroups), None);
    assert_eq!(Client::connect(&broker).list(), Some(0));
}

#[test]
fn paused_broker_responds_only_after_resume() {
    let broker = Broker::new().expect("it starts");
    let mut client = Client::connect(&broker);
    broker.pause().expect("it stands still");
    client.send(ApiKey::ListGroups, |w| {
        ListGroupsRequest::default().encode(w, VERSION)
    });
    client
        .stream
        .set_nonblocking(true)
        .expect("it does not wait");
    std::thread::yield_now();
    assert_eq!(
        client.stream.peek(&mut [0]).map_err(|error| error.kind()),
        Err(ErrorKind::WouldBlock)
    );
    client
        .stream
        .set_nonblocking(false)
        .expect("it waits again");
    assert_eq!(
        broker.topics().unwrap_err().kind(),
        ottla::ErrorKind::Stopped
    );
    broker.resume().expect("it goes on");
    assert!(client.receive(ApiKey::ListGroups).is_some());
    broker.pause().expect("it stands still");
    broker.stop().expect("it stops all the same");
    broker.start().expect("it starts");
    assert!(broker.topics().is_ok());
}

#[test]
fn full_disk_rejects_records_until_healed() {
    let directory = tempfile::tempdir().expect("a directory");
    for builder in [
        Broker::builder(),
        Broker::builder().directory(directory.path()),
    ] {
        let broker = builder.topic("orders", 1).start().expect("it starts");
        broker.produce("orders", "one").expect("there is room");
        broker.disk_full().expect("there is none");
        let error = broker.produce("orders", "two").unwrap_err();
        assert_eq!(error.code(), Some("KAFKA_STORAGE_ERROR"));
        broker
            .create_topic("more", 1, &[])
            .expect("the reserve is there");
        broker.stop().expect("it stops");
        broker.start().expect("it starts on a full disk");
        assert_eq!(broker.records("orders").expect("they are read").len(), 1);
        broker.heal().expect("there is room again");
        broker.produce("orders", "three").expect("there is room");
        assert_eq!(broker.records("orders").expect("they are read").len(), 2);
    }
}

#[test]
fn slow_disk_delays_acknowledgements() {
    let directory = tempfile::tempdir().expect("a directory");
    for builder in [
        Broker::builder(),
        Broker::builder().directory(directory.path()),
    ] {
        let broker = builder.topic("orders", 1).start().expect("it starts");
        let slow = Duration::from_millis(50);
        broker.slow_disk(slow).expect("it is slow");
        let begun = Instant::now();
        broker.produce("orders", "one").expect("it is stored");
        assert!(begun.elapsed() >= slow);
    }
}
