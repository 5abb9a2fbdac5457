//! The consumer in classic groups, and under faults.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use ottla::client::admin::{
    CreatePartitions, CreateTopic, DeleteRecords, DeleteTopic, PartitionOffset,
};
use ottla::client::{
    Admin, Blocking, Consumer, Polled, Rebalance, Recovery, Start, TopicPartition,
};
use ottla::{Broker, Requests};

use super::{Outcome, TIMEOUT, batch, fill, member, numbers, read, until};

fn committed(broker: &Broker) -> Vec<i64> {
    let offsets = broker.group("g").unwrap().offsets;
    offsets.iter().map(|it| it.offset).collect()
}

#[test]
fn revocation_waits_for_the_batch_in_hand_and_commits_it() -> Outcome {
    for strategy in ["cooperative-sticky", "range"] {
        let broker = Broker::builder().topic("t", 2).start()?;
        (0..2).for_each(|partition| fill(&broker, partition, &numbers(3)));
        let join = || {
            member(&broker, "t")
                .set("partition.assignment.strategy", strategy)
                .build()
        };
        let first = join()?;
        until("both partitions", || {
            let partitions = first.status().unwrap().partitions;
            partitions
                .iter()
                .map(|it| it.buffered_records)
                .sum::<usize>()
                == 6
        });
        assert_eq!(batch(&first, 6)?.len(), 6);
        let second = join()?;
        until("the revocation", || first.assignment().unwrap().len() < 2);
        assert!(second.assignment()?.is_empty());
        assert!(first.try_poll(1)?.is_none());
        until("the handover", || second.assignment().unwrap().len() == 1);
        second.ready(TIMEOUT).wait()?;
        assert_eq!(second.position(&second.assignment()?[0]).wait()?, 3);
    }
    Ok(())
}

#[test]
fn listener_gets_each_change_before_it_takes_effect() -> Outcome {
    let broker = Broker::builder().topic("t", 2).start()?;
    let first = member(&broker, "t").listen_for_rebalances().build()?;
    let event = || match first.poll(1, TIMEOUT).wait() {
        Ok(Some(Polled::Rebalance(event))) => event,
        other => panic!("expected a rebalance: {other:?}"),
    };
    let both = [0, 1].map(|index| TopicPartition::new("t", index));
    assert_eq!(event(), Rebalance::Assigned(both.to_vec()));
    let second = member(&broker, "t").set("client.id", "second").build()?;
    let Rebalance::Revoked(revoked) = event() else {
        panic!("expected a revocation")
    };
    first
        .commit_offsets(vec![(revoked[0].clone(), 0.into())])
        .wait()?;
    assert!(first.try_poll(1)?.is_none());
    until("the handover", || second.assignment().unwrap() == revoked);
    first.ready(TIMEOUT).wait()?;
    let kept = first.assignment()?;
    broker.expire_member("g", "ottla")?;
    assert_eq!(event(), Rebalance::Lost(kept));
    Ok(())
}

#[test]
fn stalled_application_loses_its_partitions_and_cannot_commit() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(3));
    let stalled = member(&broker, "t")
        .set("max.poll.interval.ms", 1_000)
        .build()?;
    assert_eq!(read(&stalled, 1), ["0"]);
    assert_eq!(read(&stalled, 1), ["1"]);
    until("the member to leave", || {
        broker.group("g").unwrap().members.is_empty()
    });
    assert!(stalled.commit().wait().unwrap_err().is_rebalance());
    assert_eq!(committed(&broker), [1]);
    assert_eq!(read(&stalled, 2), ["1", "2"]);
    Ok(())
}

#[test]
fn commit_survives_a_rebalance_error_and_keeps_the_assignment() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(2));
    let consumer = member(&broker, "t").build()?;
    read(&consumer, 1);
    broker.refuse("OffsetCommit", "ILLEGAL_GENERATION", Requests::next(2))?;
    consumer.commit().wait()?;
    assert_eq!(
        (committed(&broker), read(&consumer, 1)),
        (vec![1], vec!["1".into()])
    );
    Ok(())
}

#[test]
fn commit_waits_for_a_lagging_coordinator_but_not_for_a_deleted_topic() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(2));
    let consumer = Consumer::builder(broker.bootstrap()).set("group.id", "g");
    let consumer = consumer
        .set("topic.metadata.propagation.max.ms", 0)
        .build()?;
    consumer.assign([(TopicPartition::new("t", 0), Start::Earliest)])?;
    read(&consumer, 1);
    let unknown = "UNKNOWN_TOPIC_OR_PARTITION";
    broker.refuse("OffsetCommit", unknown, Requests::next(2))?;
    consumer.commit().wait()?;
    assert_eq!(committed(&broker), [1]);
    read(&consumer, 1);
    let admin = Admin::builder(broker.bootstrap()).build()?;
    admin.run(DeleteTopic { topic: "t".into() }).wait()?;
    let error = consumer.commit().wait().unwrap_err();
    assert_eq!(error.code(), Some(unknown));
    Ok(())
}

#[test]
fn static_member_keeps_its_partitions_and_fences_its_predecessor() -> Outcome {
    let broker = Broker::builder().topic("t", 2).topic("more", 1).start()?;
    let join = |topics: &[&str]| {
        member(&broker, "t")
            .topics(topics)
            .set("group.instance.id", "one")
            .build()
    };
    let old = join(&["t"])?;
    old.ready(TIMEOUT).wait()?;
    let new = join(&["t", "more"])?;
    let error = batch(&old, 1).unwrap_err();
    assert_eq!(
        (error.code(), error.recovery()),
        (Some("FENCED_INSTANCE_ID"), Recovery::Fatal)
    );
    until("the new subscription", || {
        new.assignment().unwrap().len() == 3
    });
    new.close(TIMEOUT).wait()?;
    assert_eq!(broker.group("g")?.members.len(), 1);
    Ok(())
}

#[test]
fn new_partitions_and_recreated_topics_are_read_from_their_start() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let admin = Admin::builder(broker.bootstrap()).build()?;
    let consumer = member(&broker, "t").set("auto.offset.reset", "latest");
    let consumer = consumer.set("metadata.max.age.ms", 200).build()?;
    consumer.ready(TIMEOUT).wait()?;
    admin
        .run(CreatePartitions {
            topic: "t".into(),
            partitions: 2,
        })
        .wait()?;
    fill(&broker, 1, &numbers(2));
    assert_eq!(read(&consumer, 2), numbers(2));
    admin.run(DeleteTopic { topic: "t".into() }).wait()?;
    admin.run(CreateTopic::new("t", 2)).wait()?;
    fill(&broker, 1, &numbers(5));
    assert_eq!(read(&consumer, 5), numbers(5));
    Ok(())
}

#[test]
fn deleted_records_are_an_error_unless_a_reset_is_configured() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(5));
    let first = member(&broker, "t").build()?;
    read(&first, 1);
    first.commit().wait()?;
    first.close(TIMEOUT).wait()?;
    let before = vec![PartitionOffset::new("t", 0, 3)];
    Admin::builder(broker.bootstrap())
        .build()?
        .run(DeleteRecords { before })
        .wait()?;
    let error = batch(&member(&broker, "t").build()?, 1).unwrap_err();
    assert_eq!(error.code(), Some("OFFSET_OUT_OF_RANGE"));
    let resetting = member(&broker, "t")
        .set("auto.offset.reset", "earliest")
        .build()?;
    assert_eq!(read(&resetting, 2), ["3", "4"]);
    Ok(())
}

#[test]
fn small_buffer_starves_no_partition_and_survives_a_leader_crash() -> Outcome {
    let cluster = Broker::builder().nodes(3).topic("t", 6).start()?;
    let values: Vec<_> = (0..3_000).map(|it| format!("{it:0100}")).collect();
    for (index, some) in values.chunks(20).enumerate() {
        fill(&cluster, index as i32 % 6, some);
    }
    let consumer = member(&cluster, "t").set("buffer.memory", 60_000).build()?;
    let mut all = read(&consumer, 1_000);
    assert!(consumer.status()?.buffered_bytes <= 60_000);
    cluster.crash_node(cluster.leader("t", 0)?)?;
    all.extend(read(&consumer, 2_000));
    assert_eq!(BTreeSet::from_iter(all), BTreeSet::from_iter(values));
    consumer.commit().wait()?;
    assert_eq!(committed(&cluster), [500; 6]);
    Ok(())
}

#[test]
fn records_that_are_put_back_are_not_committed() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(5));
    let consumer = member(&broker, "t").build()?;
    consumer.put_back(&batch(&consumer, 5)?.after(2))?;
    consumer.commit().wait()?;
    assert_eq!(committed(&broker), [2]);
    assert_eq!(read(&consumer, 3), ["2", "3", "4"]);
    Ok(())
}

#[test]
fn stop_ends_a_waiting_poll_and_close_commits_everything() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(2));
    let consumer = member(&broker, "t").build()?;
    read(&consumer, 2);
    std::thread::scope(|scope| {
        scope.spawn(|| assert!(consumer.next().wait().unwrap().is_none()));
        consumer.stop().unwrap();
    });
    consumer.close(TIMEOUT).wait()?;
    assert_eq!(committed(&broker), [2]);
    Ok(())
}

#[test]
fn close_reports_a_commit_that_missed_the_deadline() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(2));
    let consumer = member(&broker, "t").build()?;
    read(&consumer, 1);
    read(&consumer, 1);
    broker.pause()?;
    let error = consumer
        .close(Duration::from_millis(50))
        .wait()
        .unwrap_err();
    assert!(error.message().contains("committing offsets"), "{error}");
    Ok(())
}

#[test]
fn authorization_failure_is_reported_and_the_consumer_recovers() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(1));
    broker.refuse("Fetch", "TOPIC_AUTHORIZATION_FAILED", Requests::next(1))?;
    let consumer = member(&broker, "t").build()?;
    assert_eq!(
        batch(&consumer, 1).unwrap_err().code(),
        Some("TOPIC_AUTHORIZATION_FAILED")
    );
    assert_eq!(read(&consumer, 1), ["0"]);
    Ok(())
}

#[test]
fn static_leader_assigns_partitions_that_were_added_while_it_was_down() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let join = || member(&broker, "t").set("group.instance.id", "one").build();
    join()?.ready(TIMEOUT).wait()?;
    let more = CreatePartitions {
        topic: "t".into(),
        partitions: 2,
    };
    Admin::builder(broker.bootstrap())
        .build()?
        .run(more)
        .wait()?;
    fill(&broker, 1, &numbers(1));
    assert_eq!(read(&join()?, 1), ["0"]);
    Ok(())
}

#[test]
fn topic_that_cannot_be_described_is_reported() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    broker.refuse(
        "Metadata",
        "TOPIC_AUTHORIZATION_FAILED",
        Requests::all().topic("t"),
    )?;
    let error = batch(&member(&broker, "t").build()?, 1).unwrap_err();
    assert_eq!(error.code(), Some("TOPIC_AUTHORIZATION_FAILED"));
    Ok(())
}

#[test]
fn seek_to_a_future_time_starts_at_the_end() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(3));
    let (consumer, id) = (
        Consumer::builder(broker.bootstrap()).build()?,
        TopicPartition::new("t", 0),
    );
    consumer.assign([(id.clone(), Start::Timestamp(i64::MAX))])?;
    assert_eq!(consumer.position(&id).wait()?, 3);
    Ok(())
}

#[test]
fn idle_check_finds_a_silent_broker_if_the_poll_is_polled_at_its_deadline() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    fill(&broker, 0, &numbers(1));
    let builder = Consumer::builder(broker.bootstrap()).log(|_, _| {});
    let consumer = builder.set("fetch.max.wait.ms", 10).build()?;
    consumer.assign([(TopicPartition::new("t", 0), Start::Earliest)])?;
    batch(&consumer, 1)?;
    broker.pause()?;
    let idle = Duration::from_millis(1500);
    let mut poll = pin!(consumer.poll(1, idle));
    // These polls notice the deadline before the client's thread does.
    while Blocking::wait_for(poll.as_mut(), Duration::from_micros(50)).is_pending() {}
    let checked = consumer.check_idle(idle);
    broker.resume()?;
    assert!(checked.unwrap_err().message().contains("is not responding"));
    Ok(())
}
