//! The consumer in groups of the consumer protocol (KIP-848), and its fallback to the classic one.

use ottla::client::admin::{CreateTopic, DescribeGroup, ListGroupLag, ListGroups, RemoveMember};
use ottla::client::{
    Blocking, Builder, Consumer, Ended, Polled, Rebalance, Recovery, TopicPartition,
};
use ottla::{Broker, Requests};

use super::{Outcome, TIMEOUT, admin, batch, fill, numbers, offsets, producer, read, until};

fn start(partitions: i32) -> Result<Broker, ottla::Error> {
    let builder = Broker::builder().topic("t", partitions);
    builder
        .set("group.consumer.assignment.interval.ms", "0")
        .start()
}

fn auto(broker: &Broker) -> Builder<Consumer> {
    let builder = Consumer::builder(broker.bootstrap()).log(|_, _| {});
    builder.group("g").topics(["t"])
}

fn member(broker: &Broker) -> Builder<Consumer> {
    let builder = auto(broker).set("group.protocol", "consumer");
    builder.set("heartbeat.interval.ms", 20)
}

fn group_type(broker: &Broker) -> String {
    let groups = admin(broker).run(ListGroups {}).wait().unwrap();
    groups[0].group_type.clone()
}

fn event(consumer: &Consumer) -> Rebalance {
    match consumer.poll(1, TIMEOUT).wait() {
        Ok(Some(Polled::Rebalance(event))) => event,
        other => panic!("expected a rebalance: {other:?}"),
    }
}

#[test]
fn default_is_the_consumer_protocol_and_admin_calls_describe_it() -> Outcome {
    let broker = start(1)?;
    fill(&broker, 0, &numbers(3));
    let consumer = auto(&broker).build()?;
    read(&consumer, 1);
    consumer.commit().wait()?;
    let admin = admin(&broker);
    let group = admin.run(DescribeGroup { group: "g".into() }).wait()?;
    assert_eq!(
        (&*group.group_type, &*group.protocol),
        ("consumer", "uniform")
    );
    assert_eq!(group.members[0].partitions, [TopicPartition::new("t", 0)]);
    let lag = admin.run(ListGroupLag { group: "g".into() }).wait()?;
    assert_eq!((lag[0].offset, lag[0].lag), (1, Some(2)));
    consumer.close(TIMEOUT).wait()?;
    let group = admin.run(DescribeGroup { group: "g".into() }).wait()?;
    assert_eq!(group.state, "Empty");
    Ok(())
}

#[test]
fn classic_settings_select_the_classic_protocol() -> Outcome {
    for (name, value) in [
        ("partition.assignment.strategy", "range"),
        ("session.timeout.ms", "10000"),
        ("heartbeat.interval.ms", "100"),
    ] {
        let broker = start(1)?;
        let consumer = auto(&broker).set(name, value).build()?;
        consumer.ready(TIMEOUT).wait()?;
        assert_eq!(group_type(&broker), "classic");
        assert!(consumer.subscribe_pattern("(").is_err());
        let both = auto(&broker).set(name, value);
        assert!(both.set("group.remote.assignor", "range").build().is_err());
    }
    Ok(())
}

#[test]
fn only_auto_falls_back_when_the_feature_is_off() -> Outcome {
    let broker = start(1)?;
    fill(&broker, 0, &numbers(1));
    broker.refuse(
        "ConsumerGroupHeartbeat",
        "UNSUPPORTED_VERSION",
        Requests::all(),
    )?;
    let error = batch(&member(&broker).build()?, 1).unwrap_err();
    assert!(error.message().contains("group.version"), "{error}");
    assert_eq!(read(&auto(&broker).build()?, 1), ["0"]);
    assert_eq!(group_type(&broker), "classic");
    Ok(())
}

#[test]
fn auto_joins_a_classic_group_as_a_classic_member() -> Outcome {
    let broker = start(2)?;
    let classic = super::member(&broker, "t").build()?;
    classic.ready(TIMEOUT).wait()?;
    let second = auto(&broker).build()?;
    until("the handover", || second.assignment().unwrap().len() == 1);
    assert_eq!(group_type(&broker), "classic");
    Ok(())
}

#[test]
fn classic_member_joins_a_consumer_group_without_losing_partitions() -> Outcome {
    let broker = start(6)?;
    let first = member(&broker).build()?;
    first.ready(TIMEOUT).wait()?;
    let classic = super::member(&broker, "t")
        .listen_for_rebalances()
        .build()?;
    assert!(matches!(event(&classic), Rebalance::Assigned(_)));
    let others = [member(&broker).build()?, member(&broker).build()?];
    until("the handover", || {
        let polled = classic.try_poll(1).unwrap();
        assert!(!matches!(
            polled,
            Some(Polled::Rebalance(Rebalance::Lost(_)))
        ));
        others.iter().all(|it| !it.assignment().unwrap().is_empty())
    });
    assert_eq!(group_type(&broker), "consumer");
    Ok(())
}

#[test]
fn revocation_waits_for_the_batch_in_hand_and_commits_it() -> Outcome {
    let broker = start(2)?;
    (0..2).for_each(|partition| fill(&broker, partition, &numbers(3)));
    let first = member(&broker).build()?;
    until("both partitions", || {
        let partitions = first.status().unwrap().partitions;
        partitions.iter().map(|it| it.buffered_records).eq([3, 3])
    });
    assert_eq!(batch(&first, 6)?.len(), 6);
    let second = member(&broker).build()?;
    until("the revocation", || first.assignment().unwrap().len() == 1);
    // The second member sends several heartbeats meanwhile.
    assert!(second.ready(TIMEOUT / 100).wait().is_err());
    assert!(second.assignment()?.is_empty());
    assert!(first.try_poll(1)?.is_none());
    second.ready(TIMEOUT).wait()?;
    assert_eq!(second.position(&second.assignment()?[0]).wait()?, 3);
    Ok(())
}

#[test]
fn fenced_member_loses_its_partitions_and_rejoins() -> Outcome {
    let broker = start(1)?;
    let consumer = member(&broker).listen_for_rebalances().build()?;
    let all = vec![TopicPartition::new("t", 0)];
    assert_eq!(event(&consumer), Rebalance::Assigned(all.clone()));
    for code in ["FENCED_MEMBER_EPOCH", "UNKNOWN_MEMBER_ID"] {
        broker.refuse("ConsumerGroupHeartbeat", code, Requests::next(1))?;
        assert_eq!(event(&consumer), Rebalance::Lost(all.clone()));
        assert_eq!(event(&consumer), Rebalance::Assigned(all.clone()));
    }
    Ok(())
}

#[test]
fn lost_heartbeats_and_stale_commits_keep_the_assignment() -> Outcome {
    let broker = start(1)?;
    fill(&broker, 0, &numbers(2));
    broker.lose_answer("ConsumerGroupHeartbeat", Requests::next(2))?;
    let consumer = member(&broker).build()?;
    read(&consumer, 1);
    broker.refuse("OffsetCommit", "STALE_MEMBER_EPOCH", Requests::next(2))?;
    consumer.commit().wait()?;
    assert_eq!(offsets(&broker), [1]);
    assert_eq!(read(&consumer, 1), ["1"]);
    Ok(())
}

#[test]
fn stalled_application_leaves_and_rejoins_with_its_next_poll() -> Outcome {
    let broker = start(1)?;
    fill(&broker, 0, &numbers(3));
    let stalled = member(&broker).set("max.poll.interval.ms", 1_000).build()?;
    read(&stalled, 1);
    read(&stalled, 1);
    until("the member to leave", || {
        stalled.assignment().unwrap().is_empty()
    });
    assert!(stalled.commit().wait().unwrap_err().is_rebalance());
    assert_eq!(read(&stalled, 2), ["1", "2"]);
    Ok(())
}

#[test]
fn static_member_replaces_its_predecessor_and_keeps_its_partitions() -> Outcome {
    let broker = start(2)?;
    let join = || member(&broker).set("group.instance.id", "one").build();
    let (old, other) = (join()?, member(&broker).build()?);
    let count = |it: &Consumer| it.assignment().unwrap().len();
    until("a partition each", || {
        (count(&old), count(&other)) == (1, 1)
    });
    let (partitions, new) = (old.assignment()?, join()?);
    let error = batch(&old, 1).unwrap_err();
    assert_eq!(
        (error.code(), error.recovery()),
        (Some("FENCED_INSTANCE_ID"), Recovery::Fatal)
    );
    new.ready(TIMEOUT).wait()?;
    assert_eq!(new.assignment()?, partitions);
    new.close(TIMEOUT).wait()?;
    other.ready(TIMEOUT).wait()?;
    assert_eq!(count(&other), 1);
    let (group, instance_id) = ("g".into(), "one".into());
    admin(&broker)
        .run(RemoveMember { group, instance_id })
        .wait()?;
    until("the handover", || count(&other) == 2);
    Ok(())
}

#[test]
fn pattern_follows_new_topics_and_a_bad_one_is_reported() -> Outcome {
    let broker = start(1)?;
    let consumer = member(&broker)
        .set("group.remote.assignor", "range")
        .build()?;
    consumer.subscribe_pattern("(")?;
    let error = batch(&consumer, 1).unwrap_err();
    assert_eq!(error.code(), Some("INVALID_REGULAR_EXPRESSION"));
    consumer.subscribe_pattern("in-[0-9]+")?;
    admin(&broker).run(CreateTopic::new("in-1", 1)).wait()?;
    broker.produce("in-1", "a")?;
    assert_eq!(read(&consumer, 1), ["a"]);
    assert_eq!(consumer.assignment()?, [TopicPartition::new("in-1", 0)]);
    let describe = DescribeGroup { group: "g".into() };
    assert_eq!(admin(&broker).run(describe).wait()?.protocol, "range");
    fill(&broker, 0, &numbers(1));
    consumer.subscribe(["t"])?;
    assert_eq!(read(&consumer, 1), ["0"]);
    assert_eq!(consumer.assignment()?, [TopicPartition::new("t", 0)]);
    Ok(())
}

#[test]
fn transaction_commits_offsets_with_the_member_epoch() -> Outcome {
    let broker = start(1)?;
    fill(&broker, 0, &numbers(1));
    let consumer = member(&broker).build()?;
    let producer = producer(&broker).set("transactional.id", "x").build()?;
    broker.refuse("TxnOffsetCommit", "STALE_MEMBER_EPOCH", Requests::next(1))?;
    for expected in [Ended::Rebalanced, Ended::Committed] {
        let batch = batch(&consumer, 1)?;
        let transaction = producer.begin_with(&consumer, &batch).wait()?;
        assert_eq!(transaction.commit().wait()?, expected);
    }
    assert_eq!(offsets(&broker), [1]);
    Ok(())
}

#[test]
fn new_members_do_not_outvote_the_assignor_of_a_classic_group() -> Outcome {
    let broker = start(3)?;
    let first = super::member(&broker, "t");
    // The default of Kafka's Java client.
    let first = first.set("partition.assignment.strategy", "range,cooperative-sticky");
    let mut members = vec![first.build()?];
    for builder in [super::member(&broker, "t"), auto(&broker)] {
        broker.wait_for_assignment("g", members.len(), TIMEOUT)?;
        members.push(builder.build()?);
    }
    broker.wait_for_assignment("g", members.len(), TIMEOUT)?;
    let describe = DescribeGroup { group: "g".into() };
    assert_eq!(admin(&broker).run(describe).wait()?.protocol, "range");
    Ok(())
}

#[test]
fn pause_and_resume_skip_partitions_that_have_moved() -> Outcome {
    let broker = start(2)?;
    let all = [0, 1].map(|index| TopicPartition::new("t", index));
    let first = member(&broker).build()?;
    first.ready(TIMEOUT).wait()?;
    first.pause(&all)?;
    let second = member(&broker).build()?;
    until("the handover", || second.assignment().unwrap().len() == 1);
    (0..2).for_each(|partition| fill(&broker, partition, &numbers(1)));
    first.pause(&all)?;
    first.resume(&all)?;
    assert_eq!(read(&first, 1), ["0"]);
    assert!(first.resume(&[TopicPartition::new("other", 0)]).is_err());
    Ok(())
}

#[test]
fn failed_assignment_is_not_repeated_for_lost_partitions() -> Outcome {
    let broker = start(1)?;
    let builder = member(&broker).set("max.poll.interval.ms", 1_000);
    let consumer = builder.listen_for_rebalances().build()?;
    let all = vec![TopicPartition::new("t", 0)];
    consumer.fail_rebalance(event(&consumer))?;
    until("the member to leave", || {
        consumer.assignment().unwrap().is_empty()
    });
    assert_eq!(event(&consumer), Rebalance::Lost(all.clone()));
    assert_eq!(event(&consumer), Rebalance::Assigned(all.clone()));
    let last = || consumer.rebalance_before_close();
    assert_eq!([last()?, last()?], [Some(Rebalance::Revoked(all)), None]);
    Ok(())
}
