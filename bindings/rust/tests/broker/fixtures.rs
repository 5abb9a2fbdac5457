//! What survives between tests on a shared broker, and how a test waits for its clients.

use std::net::TcpListener;
use std::time::Duration;

use ottla::{Broker, Error, ErrorKind, NewTopic, Partition};

use crate::client::Client;

const NOW: Duration = Duration::ZERO;

fn group_ids(broker: &Broker) -> Vec<String> {
    let groups = broker.groups().expect("groups are listed");
    groups.into_iter().map(|group| group.id).collect()
}

fn offsets(broker: &Broker, topic: &str) -> Vec<(i64, i64)> {
    let partitions = broker.topic(topic).expect("the topic exists").partitions;
    let offsets = partitions
        .iter()
        .map(|&Partition { start, end }| (start, end));
    offsets.collect()
}

#[test]
fn service_survives_resets_and_leftover_consumers_do_not() -> Result<(), Error> {
    let compacted = NewTopic::new("orders", 1).set("cleanup.policy", "compact");
    let broker = Broker::builder().new_topic(compacted).start()?;
    let mut service = Client::called("service", &broker);
    let member = service.join("billing", "orders");
    let mut fetcher = Client::called("service", &broker);
    fetcher.start_fetch("orders");
    let mut leftover = Client::called("leftover", &broker);
    for round in 0..3 {
        broker.begin_test(&[])?;
        assert_eq!(service.heartbeat("billing", &member), 0);
        assert_eq!(group_ids(&broker), ["billing"]);
        assert_eq!(broker.topics()?.len(), 1);
        assert_eq!(offsets(&broker, "orders"), [(round, round)]);
        let keyless = broker.produce("orders", "no key").unwrap_err();
        assert_eq!(keyless.code(), Some("INVALID_RECORD"), "still compacted");
        broker.produce("orders", ottla::Message::new("one").key("k"))?;
        broker.create_topic("scratch", 1, &[])?;
        leftover.join("readers", "scratch");
        broker.end_test()?;
    }
    broker.expire_member("billing", "service")?;
    broker.begin_test(&[])?;
    assert_eq!(offsets(&broker, "orders"), [(0, 0)]);
    assert!(group_ids(&broker).is_empty());
    Ok(())
}

#[test]
fn leftover_consumer_that_rejoins_between_tests_is_not_a_service() -> Result<(), Error> {
    let broker = Broker::builder().topic("orders", 1).start()?;
    let mut leftover = Client::connect(&broker);
    broker.begin_test(&[])?;
    leftover.join("readers", "orders");
    broker.end_test()?;
    broker.begin_test(&[])?;
    broker.end_test()?;
    leftover.join("readers", "orders");
    broker.begin_test(&[])?;
    assert!(group_ids(&broker).is_empty());
    Ok(())
}

#[test]
fn service_may_reuse_the_group_of_a_consumer_that_left_during_teardown() -> Result<(), Error> {
    let broker = Broker::builder().topic("orders", 1).start()?;
    broker.begin_test(&[])?;
    Client::connect(&broker).join("billing", "orders");
    broker.end_test()?;
    broker.expire_member("billing", "app")?;
    let mut service = Client::connect(&broker);
    service.join("billing", "orders");
    service.start_fetch("orders");
    broker.begin_test(&[])?;
    assert_eq!(group_ids(&broker), ["billing"]);
    Ok(())
}

#[test]
fn kept_group_survives_a_plain_reset() -> Result<(), Error> {
    let broker = Broker::new()?;
    broker.keep_group("billing")?;
    broker.produce("orders", "one")?;
    let mut service = Client::connect(&broker);
    let member = service.join("billing", "orders");
    broker.reset()?;
    assert_eq!(service.heartbeat("billing", &member), 0);
    assert_eq!(offsets(&broker, "orders"), [(1, 1)]);
    Ok(())
}

#[test]
fn existing_topic_is_adjusted_to_what_the_test_describes() -> Result<(), Error> {
    let broker = Broker::new()?;
    broker.create_topic("orders", 2, &[])?;
    let small = NewTopic::new("orders", 3).set("max.message.bytes", "100");
    broker.begin_test(&[small])?;
    assert_eq!(offsets(&broker, "orders").len(), 3);
    let large = broker.produce("orders", vec![0; 200]).unwrap_err();
    assert_eq!(large.code(), Some("MESSAGE_TOO_LARGE"));
    broker.end_test()?;
    broker.begin_test(&[])?;
    assert_eq!(offsets(&broker, "orders").len(), 2);
    broker.produce("orders", vec![0; 200]).map(drop)
}

#[test]
fn assignment_wait_needs_every_partition_and_member() -> Result<(), Error> {
    let broker = Broker::builder().topic("one", 1).topic("two", 2).start()?;
    let pending = |group: &str, members: usize| {
        let error = broker.wait_for_assignment(group, members, NOW).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut);
        error.to_string()
    };
    assert_eq!(pending("a", 1), "group a does not exist after 0 seconds");
    let mut client = Client::connect(&broker);
    client.join("a", "one");
    client.join("b", "two");
    broker.wait_for_assignment("a", 1, NOW)?;
    assert!(pending("a", 2).contains("with 1 of 2 members"));
    assert!(pending("b", 1).contains("has not assigned two-1"));
    Ok(())
}

#[test]
fn group_is_caught_up_once_it_has_committed_the_last_record() -> Result<(), Error> {
    let broker = Broker::builder().topic("orders", 1).start()?;
    let mut client = Client::connect(&broker);
    let member = client.join("billing", "orders");
    broker.wait_until_caught_up("billing", NOW)?;
    for offset in 0..2 {
        broker.produce("orders", "one more")?;
        let behind = broker.wait_until_caught_up("billing", NOW).unwrap_err();
        let expected = format!("has not committed past offset {offset} of orders-0");
        assert!(behind.to_string().contains(&expected), "{behind}");
        client.commit("billing", &member, "orders", offset + 1);
        broker.wait_until_caught_up("billing", NOW)?;
    }
    Ok(())
}

#[test]
fn close_is_final_frees_everything_and_ignores_a_slow_disk() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let on_disk = Broker::builder().directory(directory.path());
    for builder in [Broker::builder(), on_disk.clone()] {
        let broker = builder.start()?;
        broker.produce("orders", "one")?;
        broker.slow_disk(Duration::from_secs(3600))?;
        broker.close()?;
        broker.close()?;
        let calls = [
            broker.start(),
            broker.stop(),
            broker.heal(),
            broker.disk_full(),
            broker.topics().map(drop),
        ];
        for result in calls {
            assert!(result.unwrap_err().to_string().contains("is closed"));
        }
        assert!(TcpListener::bind(broker.bootstrap()).is_ok());
    }
    assert_eq!(on_disk.start()?.records("orders")?.len(), 1);
    Ok(())
}

#[test]
fn only_foreign_connections_count_as_clients() -> Result<(), Error> {
    let broker = Broker::builder().topic("orders", 1).start()?;
    assert!(!broker.has_clients()?);
    let mut client = Client::connect(&broker);
    client.list();
    assert!(broker.has_clients()?);
    Ok(())
}
