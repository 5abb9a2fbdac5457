//! The test helpers with consumer, share and streams groups.

use std::time::Duration;

use ottla::client::{Blocking, Consumer, ShareConsumer};
use ottla::{Broker, Group, Requests};

use crate::client::Client;

const TIMEOUT: Duration = Duration::from_secs(30);

fn broker() -> Broker {
    Broker::builder().topic("jobs", 1).start().unwrap()
}

fn offsets(group: &Group) -> Vec<(i64, i64)> {
    group.offsets.iter().map(|it| (it.offset, it.lag)).collect()
}

/// The only group, whose only member is called `worker` and has the only partition.
fn only_group(broker: &Broker) -> Group {
    let [group] = broker.groups().unwrap().try_into().unwrap();
    let members = group.members.iter();
    let members: Vec<_> = members
        .map(|it| (&*it.client_id, &*it.partitions))
        .collect();
    assert_eq!(members, [("worker", &[("jobs".to_owned(), 0)][..])]);
    group
}

#[test]
fn consumer_group_is_described_and_its_member_expires() {
    let broker = broker();
    let builder = Consumer::builder(broker.bootstrap()).log(|_, _| {});
    let builder = builder
        .group("g")
        .topics(["jobs"])
        .set("client.id", "worker");
    let consumer = builder.set("group.protocol", "consumer").build().unwrap();
    consumer.ready(TIMEOUT).wait().unwrap();
    broker.wait_for_assignment("g", 1, TIMEOUT).unwrap();
    assert_eq!(only_group(&broker).state, "Stable");
    // The member stays away until its next heartbeat gets through.
    broker
        .delay("ConsumerGroupHeartbeat", TIMEOUT, Requests::all())
        .unwrap();
    broker.expire_member("g", "worker").unwrap();
    assert_eq!(broker.group("g").unwrap().members, []);
    broker.heal().unwrap();
}

#[test]
fn share_group_has_lag_and_its_locks_expire_with_the_clock() {
    let broker = broker();
    let builder = ShareConsumer::builder(broker.bootstrap()).log(|_, _| {});
    let builder = builder
        .group("g")
        .topics(["jobs"])
        .set("client.id", "worker");
    let queue = builder
        .set("share.acknowledgement.mode", "explicit")
        .build()
        .unwrap();
    let next = || queue.poll_record(TIMEOUT).wait().unwrap().unwrap();
    queue.ready(TIMEOUT).wait().unwrap();
    broker.wait_for_assignment("g", 1, TIMEOUT).unwrap();
    broker.produce("jobs", "a job").unwrap();
    assert_eq!(next().delivery_count(), 1);
    assert_eq!(offsets(&only_group(&broker)), [(0, 1)]);

    broker.advance(Duration::from_secs(31)).unwrap();
    let again = queue.poll_record(TIMEOUT / 2).wait().unwrap().unwrap();
    assert_eq!(again.delivery_count(), 2);
    queue.accept(&again).unwrap();
    assert!(queue.commit().wait().unwrap().is_empty());
    broker.wait_until_caught_up("g", TIMEOUT).unwrap();
    assert_eq!(offsets(&only_group(&broker)), [(1, 0)]);

    broker.expire_member("g", "worker").unwrap();
    queue.close(TIMEOUT).wait().unwrap();
    broker.reset().unwrap();
    assert_eq!(broker.groups().unwrap(), []);
}

#[test]
fn streams_group_shows_the_inputs_of_its_tasks() {
    let broker = broker();
    let mut client = Client::called("worker", &broker);
    client.join_streams("g", "jobs");
    assert_eq!(only_group(&broker).state, "Stable");
    broker.expire_member("g", "worker").unwrap();
    assert_eq!(broker.group("g").unwrap().state, "Empty");
}
