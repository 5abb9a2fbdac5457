//! The admin calls that need a cluster or a transaction. The shared scenarios cover the others.

use ottla::Broker;
use ottla::client::admin::*;
use ottla::client::{Admin, Blocking, TopicPartition};
use ottla_protocol::ApiKey;

use super::{Outcome, TIMEOUT, member, producer, until};

#[test]
fn partition_is_reassigned_and_its_preferred_leader_elected() -> Outcome {
    let cluster = Broker::builder().nodes(3).start()?;
    let admin = Admin::builder(cluster.bootstrap()).build()?;
    let brokers = admin.run(DescribeCluster {}).wait()?.brokers;
    let [a, b, c] = [0, 1, 2].map(|index| brokers[index].id);
    admin
        .run(CreateTopic {
            topic: "t".into(),
            assignment: vec![vec![a, b]],
            ..CreateTopic::default()
        })
        .wait()?;
    admin
        .run(ReassignPartition {
            topic: "t".into(),
            partition: 0,
            replicas: Some(vec![c, a]),
        })
        .wait()?;
    let described = || {
        admin
            .run(DescribeTopic { topic: "t".into() })
            .wait()
            .unwrap()
            .partitions
            .remove(0)
    };
    until("the move", || described().replicas == [c, a]);
    assert!(admin.run(ListReassignments {}).wait()?.is_empty());
    assert_eq!(
        admin.run(ElectLeaders::default()).wait()?,
        [TopicPartition::new("t", 0)]
    );
    until("the new leader", || described().leader == Some(c));
    let resource = Resource::Broker(b);
    let configs = admin.run(DescribeConfigs { resource }).wait()?;
    assert_eq!(
        configs
            .iter()
            .find(|it| it.name == "node.id")
            .unwrap()
            .value,
        Some(b.to_string())
    );
    Ok(())
}

#[test]
fn configs_are_set_and_restored() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let admin = Admin::builder(broker.bootstrap()).build()?;
    for (value, source) in [(Some("1000".to_owned()), "topic"), (None, "default")] {
        let (resource, configs) = (
            Resource::Topic("t".into()),
            [("retention.ms".into(), value)].into(),
        );
        admin
            .run(AlterConfigs {
                resource: resource.clone(),
                configs,
                validate_only: false,
            })
            .wait()?;
        until("the config", || {
            let all = admin
                .run(DescribeConfigs {
                    resource: resource.clone(),
                })
                .wait()
                .unwrap();
            all.iter()
                .any(|it| it.name == "retention.ms" && it.source == source)
        });
    }
    Ok(())
}

#[test]
fn open_transaction_is_described_and_fenced() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let admin = Admin::builder(broker.bootstrap()).build()?;
    let producer = producer(&broker).set("transactional.id", "x").build()?;
    let transaction = producer.begin().wait()?;
    producer.send("t", "open").wait()?.wait()?;
    assert_eq!(admin.run(ListTransactions {}).wait()?[0].state, "Ongoing");
    let described = admin
        .run(DescribeTransaction {
            transactional_id: "x".into(),
        })
        .wait()?;
    assert_eq!(described.partitions, [TopicPartition::new("t", 0)]);
    let state = || {
        admin
            .run(DescribeProducers {
                topic: "t".into(),
                partition: 0,
            })
            .wait()
            .unwrap()
            .remove(0)
    };
    assert_eq!(
        (state().producer_id, state().transaction_start_offset),
        (described.producer_id, Some(0))
    );
    admin
        .run(FenceProducer {
            transactional_id: "x".into(),
        })
        .wait()?;
    assert_eq!(
        transaction.commit().wait().unwrap_err().code(),
        Some("PRODUCER_FENCED")
    );
    assert_eq!(state().transaction_start_offset, None);
    Ok(())
}

#[test]
fn abort_marker_unblocks_a_partition() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let admin = Admin::builder(broker.bootstrap()).build()?;
    let producer = producer(&broker).set("transactional.id", "x").build()?;
    let _open = producer.begin().wait()?;
    producer.send("t", "open").wait()?.wait()?;
    let state = || {
        admin
            .run(DescribeProducers {
                topic: "t".into(),
                partition: 0,
            })
            .wait()
            .unwrap()
            .remove(0)
    };
    let open = state();
    let abort = AbortTransaction {
        topic: "t".into(),
        partition: 0,
        producer_id: open.producer_id,
        producer_epoch: open.producer_epoch as i16,
        coordinator_epoch: open.coordinator_epoch,
    };
    admin.run(abort).wait()?;
    assert_eq!(state().transaction_start_offset, None);
    Ok(())
}

#[test]
fn static_member_is_described_and_removed() -> Outcome {
    let broker = Broker::builder().topic("t", 1).start()?;
    let admin = Admin::builder(broker.bootstrap()).build()?;
    let consumer = member(&broker, "t")
        .set("group.instance.id", "one")
        .build()?;
    consumer.ready(TIMEOUT).wait()?;
    consumer.close(TIMEOUT).wait()?;
    let describe = || admin.run(DescribeGroup { group: "g".into() }).wait();
    assert_eq!(
        describe()?.members[0].partitions,
        [TopicPartition::new("t", 0)]
    );
    admin
        .run(RemoveMember {
            group: "g".into(),
            instance_id: "one".into(),
        })
        .wait()?;
    admin.run(DeleteGroup { group: "g".into() }).wait()?;
    assert_eq!(describe().unwrap_err().code(), Some("GROUP_ID_NOT_FOUND"));
    Ok(())
}

#[test]
fn raw_request_returns_the_response_body() -> Outcome {
    let broker = Broker::new()?;
    let admin = Admin::builder(broker.bootstrap()).build()?;
    let raw = |version| Raw {
        route: Route::Any,
        key: ApiKey::ListGroups,
        version,
        body: Default::default(),
    };
    assert_eq!(admin.run(raw(0)).wait()?, [0; 6][..]);
    assert_eq!(
        admin.run(raw(99)).wait().unwrap_err().code(),
        Some("UNSUPPORTED_VERSION")
    );
    Ok(())
}

#[test]
fn batched_call_has_a_result_for_each_entry() -> Outcome {
    let kafka = Broker::builder().topic("t", 2).start()?;
    kafka.produce("t", "one")?;
    let admin = Admin::builder(kafka.bootstrap()).build()?;
    let ids = [("t", 0), ("t", 1), ("t", 2), ("missing", 0), ("t", 0)];
    let ids = ids.map(|(topic, index)| TopicPartition::new(topic, index));
    let latest = ListPartitionOffsets::new(ids, ottla::client::Start::Latest);
    let (ends, errors) = admin.run(latest).wait()?.split();
    assert_eq!(ends.values().map(|it| it.offset).sum::<i64>(), 1);
    let codes = Vec::from_iter(errors.values().map(|it| it.code()));
    assert_eq!(codes, [Some("UNKNOWN_TOPIC_OR_PARTITION"); 2]);

    let running = admin.run(DescribeCluster {}).wait()?.brokers[0].id;
    let brokers = vec![running, 99];
    let dirs = admin.run(DescribeLogDirs { brokers }).wait()?;
    assert!(dirs[&running].is_ok() && dirs[&99].is_err());
    Ok(())
}
