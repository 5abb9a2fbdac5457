//! The replication of internal topics follows the number of brokers unless the operator sets it.

use std::sync::Arc;

use ottla_controller::{IsrChange, Request, Response, internal_topic};
use ottla_machine::NodeId;
use ottla_metadata::config::StaticConfig;
use ottla_metadata::{Partition, Resource};
use ottla_protocol::ErrorCode;

use crate::world::{ONE, TWO, World, code};

const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";
const OFFSETS_REPLICAS: &str = "offsets.topic.replication.factor";

fn cluster(brokers: i32, controller_settings: &[(&str, &str)]) -> World {
    let mut world = World::fresh(controller_settings);
    for id in 1..=brokers {
        world.join(NodeId(id), 1, -1);
    }
    world
}

/// Creates a topic as a broker with these settings does when it knows of `brokers` brokers.
fn create(world: &mut World, name: &str, brokers: usize, settings: &[(&str, &str)]) -> ErrorCode {
    let mut statics = StaticConfig::new();
    let partitions = [
        ("offsets.topic.num.partitions", "6"),
        ("transaction.state.log.num.partitions", "6"),
    ];
    for (key, value) in partitions.iter().chain(settings) {
        statics.set(key, value).unwrap();
    }
    let topic = internal_topic(name, &statics.for_cluster_size(brokers)).unwrap();
    code(&world.create(vec![topic])[0].1)
}

fn partitions(world: &World, name: &str) -> Vec<Arc<Partition>> {
    let topic = world.image().topic_named(name).unwrap();
    topic.partitions.to_vec()
}

fn replica_counts(world: &World, name: &str) -> Vec<usize> {
    let partitions = partitions(world, name);
    partitions.iter().map(|it| it.replicas.len()).collect()
}

fn min_isr(world: &World) -> &str {
    let configs = world.image().config(&Resource::topic(TRANSACTIONS));
    &configs.unwrap()["min.insync.replicas"]
}

/// The leader reports that all replicas of a partition of `__transaction_state` are in sync.
fn catch_up(world: &mut World, index: i32) {
    let topic_id = world.image().topic_named(TRANSACTIONS).unwrap().id;
    let partition = world.partition(topic_id, index);
    let request = Request::AlterPartition {
        broker: partition.leader,
        epoch: world.image().broker(partition.leader).unwrap().epoch,
        partitions: vec![IsrChange {
            topic_id,
            index,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: partition.replicas.iter().map(|id| (*id, -1)).collect(),
        }],
    };
    let response = world.send(request);
    let accepted =
        matches!(&response, Response::AlterPartition(Ok(states)) if states[0].error.is_none());
    assert!(accepted, "{response:?}");
}

#[test]
fn internal_topics_get_one_replica_per_broker_up_to_three() {
    for (brokers, replicas, expected_min_isr) in
        [(1, 1, "1"), (2, 2, "1"), (3, 3, "2"), (5, 3, "2")]
    {
        // The requesting broker may not have seen the other registrations yet.
        for known in [1, brokers as usize] {
            let mut world = cluster(brokers, &[]);
            for name in [OFFSETS, TRANSACTIONS] {
                assert_eq!(create(&mut world, name, known, &[]), ErrorCode::None);
                assert_eq!(replica_counts(&world, name), [replicas; 6]);
            }
            assert_eq!(min_isr(&world), expected_min_isr);
        }
    }
}

#[test]
fn internal_topics_grow_as_brokers_register_one_after_another() {
    let mut world = cluster(1, &[]);
    create(&mut world, OFFSETS, 1, &[]);
    create(&mut world, TRANSACTIONS, 1, &[]);
    for (id, replicas) in [(2, 2), (3, 3), (4, 3)] {
        world.join(NodeId(id), 1, -1);
        assert_eq!(replica_counts(&world, OFFSETS), [replicas; 6]);
        assert_eq!(replica_counts(&world, TRANSACTIONS), [replicas; 6]);
    }
    let mut preferred = [0; 3];
    for partition in partitions(&world, OFFSETS) {
        assert_eq!(partition.isr, [ONE], "new replicas have to catch up first");
        preferred[partition.replicas[0].0 as usize - 1] += 1;
    }
    assert_eq!(preferred, [2, 2, 2]);
    for index in 0..6 {
        assert_eq!(
            min_isr(&world),
            "1",
            "partition {index} has one replica in sync"
        );
        catch_up(&mut world, index);
    }
    assert_eq!(min_isr(&world), "2");
}

#[test]
fn explicit_replication_factor_waits_for_enough_brokers() {
    let three = [(OFFSETS_REPLICAS, "3")];
    for (of_broker, of_controller) in [(&three[..], &[][..]), (&[][..], &three[..])] {
        let mut world = cluster(2, of_controller);
        let result = create(&mut world, OFFSETS, 2, of_broker);
        assert_eq!(result, ErrorCode::InvalidReplicationFactor);
    }
}

#[test]
fn explicit_replication_factor_is_not_raised() {
    let one = [(OFFSETS_REPLICAS, "1")];
    let mut world = cluster(1, &one);
    create(&mut world, OFFSETS, 1, &one);
    world.join(TWO, 1, -1);
    assert_eq!(replica_counts(&world, OFFSETS), [1; 6]);

    // Set on the brokers only, which the controller can tell from the assignment.
    let mut world = cluster(2, &[]);
    create(&mut world, OFFSETS, 2, &one);
    world.join(TWO, 2, -1);
    world.join(NodeId(3), 1, -1);
    assert_eq!(replica_counts(&world, OFFSETS), [1; 6]);
}
