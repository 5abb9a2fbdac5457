//! Groups, time and a clean state.

use std::time::Duration;

use ottla::{Broker, Committed, Message};

use crate::client::Client;

const UNKNOWN_MEMBER_ID: i16 = 25;
const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

fn committed(offset: i64, lag: i64) -> Vec<Committed> {
    vec![Committed {
        topic: "orders".to_owned(),
        partition: 0,
        offset,
        lag,
        metadata: "a note".to_owned(),
    }]
}

#[test]
fn group_is_described_and_its_member_expires() {
    let broker = Broker::builder()
        .topic("orders", 1)
        .start()
        .expect("it starts");
    assert_eq!(broker.groups(), Ok(Vec::new()));
    let messages = ["one", "two", "three"].map(Message::from);
    broker
        .produce_all("orders", messages)
        .expect("they are stored");
    let mut client = Client::called("billing", &broker);
    let member = client.join("readers", "orders");
    client.commit("readers", &member, "orders", 1);
    let groups = broker.groups().expect("they are listed");
    assert_eq!(groups.len(), 1);
    let group = &groups[0];
    assert_eq!((&*group.id, &*group.state), ("readers", "Stable"));
    assert_eq!(group.members.len(), 1);
    assert_eq!(group.members[0].client_id, "billing");
    assert_eq!(group.members[0].partitions, [("orders".to_owned(), 0)]);
    assert_eq!(group.offsets, committed(1, 2));
    assert!(broker.expire_member("readers", "another").is_err());
    broker
        .expire_member("readers", "billing")
        .expect("its session ends");
    assert_eq!(client.heartbeat("readers", &member), UNKNOWN_MEMBER_ID);
    assert_eq!(broker.group("readers").expect("it is there").state, "Empty");
}

#[test]
fn advance_expires_data_but_not_members() {
    let directory = tempfile::tempdir().expect("a directory");
    for builder in [
        Broker::builder(),
        Broker::builder().directory(directory.path()),
    ] {
        let broker = builder.topic("orders", 1).start().expect("it starts");
        broker.produce("orders", "old").expect("it is stored");
        let mut client = Client::connect(&broker);
        let member = client.join("readers", "orders");
        client.commit("readers", &member, "orders", 1);
        let mut gone = Client::called("gone", &broker);
        let left = gone.join("leavers", "orders");
        gone.commit("leavers", &left, "orders", 1);
        broker.expire_member("leavers", "gone").expect("it leaves");
        broker.advance(WEEK / 2).expect("half a week passes");
        assert_eq!(broker.records("orders").expect("they are read").len(), 1);
        broker
            .advance(WEEK + WEEK / 7)
            .expect("more than a week passes");
        assert_eq!(broker.records("orders"), Ok(Vec::new()));
        assert_eq!(client.heartbeat("readers", &member), 0);
        let groups = broker.groups().expect("they are listed");
        let groups: Vec<_> = groups.iter().map(|group| &*group.id).collect();
        assert_eq!(groups, ["readers"]);
        let place = broker.produce("orders", "new").expect("it is stored");
        assert_eq!(place.offset, 1);
        broker.advance(Duration::ZERO).expect("no time passes");
        let records = broker.records("orders").expect("they are read");
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        assert!(records[0].timestamp <= now.expect("it is later").as_millis() as i64);
    }
}

#[test]
fn reset_keeps_declared_topics_and_connections() {
    let broker = Broker::builder()
        .topic("orders", 2)
        .start()
        .expect("it starts");
    let mut client = Client::connect(&broker);
    for _ in 0..3 {
        broker
            .produce("orders", Message::new("one").partition(1))
            .expect("it is stored");
        broker.produce("other", "two").expect("it is stored");
        let member = client.join("readers", "orders");
        client.commit("readers", &member, "orders", 0);
        broker.reset().expect("it is as it was");
        let topics = broker.topics().expect("they are listed");
        assert_eq!(topics.len(), 1);
        assert_eq!(topics[0].partitions.len(), 2);
        assert_eq!(broker.records("orders"), Ok(Vec::new()));
        assert_eq!(broker.groups(), Ok(Vec::new()));
        assert_ne!(client.heartbeat("readers", &member), 0);
    }
}

#[test]
fn external_cluster_reports_lag_and_deletes_new_groups() -> Result<(), ottla::Error> {
    let broker = Broker::builder().topic("orders", 1).start()?;
    let cluster = ottla::Cluster::connect(broker.bootstrap())?;
    cluster.produce("orders", "a letter")?;
    let mut client = Client::connect(&broker);
    let member = client.join("readers", "orders");
    client.commit("readers", &member, "orders", 0);
    assert_eq!(cluster.groups()?[0].offsets, committed(0, 1));
    cluster.reset()?;
    assert_eq!(cluster.groups()?, []);
    Ok(())
}
