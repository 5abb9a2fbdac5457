//! Partition reassignment, as `kafka-reassign-partitions.sh` requests it.

use ottla_controller::{IsrChange, REASSIGNMENT_AUDIT, Reassignment, Request, Response};
use ottla_machine::{NodeId, Offset};
use ottla_metadata::Partition;
use ottla_protocol::{ErrorCode, Uuid};

use crate::durability::join;
use crate::world::{ONE, TWO, World, alive, code, registration};

const THREE: NodeId = NodeId(3);

fn world() -> (World, Uuid) {
    world_with(&[])
}

fn world_with(settings: &[(&str, &str)]) -> (World, Uuid) {
    let mut world = World::one_broker(settings);
    world.join(TWO, 2, -1);
    world.join(THREE, 3, -1);
    let id = world.topic("t", &[&[1, 2]]);
    (world, id)
}

fn reassign(world: &mut World, index: i32, to: Option<&[i32]>) -> Result<(), (ErrorCode, String)> {
    reassign_as(world, "t", index, to, true)
}

fn reassign_as(
    world: &mut World,
    topic: &str,
    index: i32,
    to: Option<&[i32]>,
    factor_may_change: bool,
) -> Result<(), (ErrorCode, String)> {
    let wanted = Reassignment {
        topic: topic.to_owned(),
        index,
        replicas: to.map(<[i32]>::to_vec),
    };
    match world.send(Request::AlterPartitionReassignments {
        partitions: vec![wanted],
        factor_may_change,
    }) {
        Response::AlterPartitionReassignments(mut each) => each.remove(0),
        other => panic!("{other:?}"),
    }
}

/// Proposes an ISR as the leader, and returns the error code.
fn in_sync(world: &mut World, id: Uuid, isr: &[NodeId]) -> Option<ErrorCode> {
    let leader = world.partition(id, 0).leader;
    propose(world, id, leader, isr)
}

fn propose(world: &mut World, id: Uuid, broker: NodeId, isr: &[NodeId]) -> Option<ErrorCode> {
    let partition = world.partition(id, 0);
    let epoch = world.image().broker(broker).unwrap().epoch;
    let change = IsrChange {
        topic_id: id,
        index: 0,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr: isr.iter().map(|node| (*node, -1)).collect(),
    };
    match world.send(Request::AlterPartition {
        broker,
        epoch,
        partitions: vec![change],
    }) {
        Response::AlterPartition(Ok(states)) => states[0].error,
        other => panic!("{other:?}"),
    }
}

fn beat(world: &mut World, node: NodeId, want_fence: bool) {
    let epoch = world.image().broker(node).unwrap().epoch;
    let beat = ottla_controller::Heartbeat {
        want_fence,
        ..alive(node, epoch, Offset(999))
    };
    world.beat(beat).unwrap();
}

fn shape(partition: &Partition) -> [Vec<i32>; 4] {
    let lists = [
        &partition.replicas,
        &partition.adding,
        &partition.removing,
        &partition.isr,
    ];
    lists.map(|list| list.iter().map(|node| node.0).collect())
}

#[test]
fn reassignment_completes_once_the_new_replica_is_in_sync() {
    let (mut world, id) = world();
    assert_eq!(reassign(&mut world, 0, Some(&[3, 2])), Ok(()));
    let moving = world.partition(id, 0);
    assert_eq!(
        shape(&moving),
        [vec![3, 2, 1], vec![3], vec![1], vec![1, 2]]
    );
    let home = |node: NodeId| world.image().broker(node).unwrap().dirs[0];
    assert_eq!(moving.directories, [THREE, TWO, ONE].map(home));
    // The leader is being removed, so it gets NEW_LEADER_ELECTED.
    let told = in_sync(&mut world, id, &[ONE, TWO, THREE]);
    assert_eq!(told, Some(ErrorCode::NewLeaderElected));
    let moved = world.partition(id, 0);
    assert_eq!(shape(&moved), [vec![3, 2], vec![], vec![], vec![2, 3]]);
    assert_eq!((moved.leader, moved.directories.len()), (THREE, 2));
    assert_eq!(moved.leader_epoch.0, moving.leader_epoch.0 + 1);
}

#[test]
fn reassignment_can_be_cancelled_or_retargeted() {
    let (mut world, id) = world();
    let idle = (
        ErrorCode::NoReassignmentInProgress,
        "No partition reassignment is in progress.".to_owned(),
    );
    assert_eq!(reassign(&mut world, 0, None), Err(idle));
    reassign(&mut world, 0, Some(&[3])).unwrap();
    assert_eq!(reassign(&mut world, 0, None), Ok(()));
    assert_eq!(
        shape(&world.partition(id, 0)),
        [vec![1, 2], vec![], vec![], vec![1, 2]]
    );
    // An adding replica stays one when the target changes.
    reassign(&mut world, 0, Some(&[3])).unwrap();
    reassign(&mut world, 0, Some(&[3, 1])).unwrap();
    let moving = shape(&world.partition(id, 0));
    assert_eq!(moving, [vec![3, 1, 2], vec![3], vec![2], vec![1, 2]]);
    // Reassigning to the original replicas equals a cancellation.
    reassign(&mut world, 0, Some(&[1, 2])).unwrap();
    assert_eq!(
        shape(&world.partition(id, 0)),
        [vec![1, 2], vec![], vec![], vec![1, 2]]
    );
}

#[test]
fn a_replication_factor_grows_and_shrinks() {
    let (mut world, id) = world();
    reassign(&mut world, 0, Some(&[1, 2, 3])).unwrap();
    assert_eq!(world.partition(id, 0).replication_factor(), 2);
    assert_eq!(in_sync(&mut world, id, &[ONE, TWO, THREE]), None);
    assert_eq!(shape(&world.partition(id, 0))[1], [0; 0]);
    let epoch = world.partition(id, 0).leader_epoch;
    reassign(&mut world, 0, Some(&[1])).unwrap();
    let alone = world.partition(id, 0);
    assert_eq!(shape(&alone), [vec![1], vec![], vec![], vec![1]]);
    assert_eq!((alone.leader, alone.leader_epoch.0), (ONE, epoch.0 + 1));
    let kept = reassign_as(&mut world, "t", 0, Some(&[1, 2]), false);
    let why = "The replication factor is changed from 1 to 2".to_owned();
    assert_eq!(kept, Err((ErrorCode::InvalidReplicationFactor, why)));
    assert_eq!(reassign_as(&mut world, "t", 0, Some(&[2]), false), Ok(()));
}

#[test]
fn invalid_reassignments_are_rejected() {
    let (mut world, _) = world();
    let invalid = ErrorCode::InvalidReplicaAssignment;
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let assignment = "The manual partition assignment includes";
    for (topic, index, to, code, why) in [
        ("u", 0, &[1][..], unknown, "Unable to find a topic named u."),
        ("t", 7, &[1], unknown, "Unable to find partition t:7."),
        (
            "t",
            0,
            &[],
            invalid,
            &format!("{assignment} an empty replica list."),
        ),
        (
            "t",
            0,
            &[1, 1],
            invalid,
            &format!("{assignment} the broker 1 more than once."),
        ),
        (
            "t",
            0,
            &[9],
            invalid,
            &format!("{assignment} broker 9, but no such broker is registered."),
        ),
    ] {
        let refused = reassign_as(&mut world, topic, index, Some(to), true);
        assert_eq!(refused, Err((code, why.to_owned())));
    }
}

#[test]
fn cancellation_is_rejected_if_only_adding_replicas_are_in_sync() {
    let (mut world, id) = world_with(&[("min.insync.replicas", "1")]);
    reassign(&mut world, 0, Some(&[3, 1, 2])).unwrap();
    reassign(&mut world, 0, None).unwrap();
    // Node 1 is removed once node 3 is in sync, although node 2 lags.
    reassign(&mut world, 0, Some(&[3, 2])).unwrap();
    in_sync(&mut world, id, &[ONE]);
    let epoch = world.image().broker(ONE).unwrap().epoch;
    assert_eq!(
        in_sync(&mut world, id, &[ONE, THREE]),
        Some(ErrorCode::NewLeaderElected)
    );
    assert_eq!(
        shape(&world.partition(id, 0)),
        [vec![3, 2], vec![], vec![], vec![3]]
    );
    reassign(&mut world, 0, Some(&[1, 3])).unwrap();
    in_sync(&mut world, id, &[THREE]);
    assert_eq!(
        code(&reassign(&mut world, 0, Some(&[1, 2]))),
        ErrorCode::None
    );
    let fence = ottla_controller::Heartbeat {
        want_fence: true,
        ..alive(ONE, epoch, Offset(999))
    };
    world.beat(fence).unwrap();
    assert_eq!(
        world.partition(id, 0).leader,
        THREE,
        "the leader stays until a follower has caught up"
    );
}

#[test]
fn unregistered_broker_is_no_longer_awaited() {
    let (mut world, id) = world();
    let gone = |world: &mut World, node| match world.send(Request::UnregisterBroker(node)) {
        Response::UnregisterBroker(done) => done,
        other => panic!("{other:?}"),
    };
    assert_eq!(gone(&mut world, TWO), Ok(()));
    assert!(world.image().broker(TWO).is_none());
    assert_eq!(world.partition(id, 0).isr, [ONE]);
    let why = "Broker ID 2 is not currently registered".to_owned();
    assert_eq!(
        gone(&mut world, TWO),
        Err((ErrorCode::BrokerIdNotRegistered, why))
    );
    // Its replicas are reassigned to the remaining brokers.
    reassign(&mut world, 0, Some(&[1, 3])).unwrap();
    assert_eq!(in_sync(&mut world, id, &[ONE, THREE]), None);
    assert_eq!(world.partition(id, 0).replicas, [ONE, THREE]);
}

#[test]
fn cancellation_keeps_the_replicas_that_min_isr_needs() {
    let (mut world, id) = world();
    world.join(NodeId(4), 4, -1);
    reassign(&mut world, 0, Some(&[3, 4])).unwrap();
    assert_eq!(in_sync(&mut world, id, &[ONE, THREE]), None);
    let rejected = ErrorCode::InvalidReplicaAssignment;
    assert_eq!(code(&reassign(&mut world, 0, None)), rejected);
    // Broker 3 still has one of the two copies of each record.
    beat(&mut world, THREE, true);
    assert_eq!(world.partition(id, 0).elr, [THREE]);
    assert_eq!(code(&reassign(&mut world, 0, None)), rejected);
    assert_eq!(in_sync(&mut world, id, &[ONE, TWO]), None);
    reassign(&mut world, 0, None).unwrap();
    assert_eq!(world.partition(id, 0).replicas, [ONE, TWO]);
}

#[test]
fn election_of_the_only_target_completes_a_reassignment() {
    let mut world = World::one_broker(&[("min.insync.replicas", "2")]);
    world.join(TWO, 2, -1);
    let id = world.topic("t", &[&[1, 2]]);
    beat(&mut world, TWO, true);
    beat(&mut world, ONE, true);
    reassign(&mut world, 0, Some(&[2])).unwrap();
    assert_eq!(world.partition(id, 0).removing, [ONE]);
    beat(&mut world, TWO, false);
    let partition = world.partition(id, 0);
    assert_eq!(shape(&partition), [vec![2], vec![], vec![], vec![2]]);
    assert_eq!((partition.leader, partition.elr), (TWO, vec![]));
}

#[test]
fn removed_last_known_leader_is_not_elected_when_it_is_added_again() {
    let mut world = World::one_broker(&[("min.insync.replicas", "2")]);
    for node in 2..=4 {
        world.join(NodeId(node.into()), node, -1);
    }
    let id = world.topic("t", &[&[1, 2]]);
    reassign(&mut world, 0, Some(&[3, 4])).unwrap();
    assert_eq!(in_sync(&mut world, id, &[ONE, TWO, THREE]), None);
    for node in [TWO, ONE, THREE] {
        beat(&mut world, node, true);
    }
    // After an unclean shutdown, broker 3 is not eligible, so a cancellation may remove it.
    world.register(THREE, 6, -1).unwrap();
    assert_eq!(world.partition(id, 0).last_known_elr, [THREE]);
    reassign(&mut world, 0, None).unwrap();
    // The unclean restart empties the ELR.
    world.join(ONE, 5, -1);
    beat(&mut world, THREE, false);
    reassign(&mut world, 0, Some(&[3, 4])).unwrap();
    assert!(!world.partition(id, 0).has_leader());
}

/// Three brokers that audit their replicas, and a topic with these replicas.
fn auditing(replicas: &[i32]) -> (World, Uuid) {
    let mut world = World::fresh(&[]);
    for node in [ONE, TWO, THREE] {
        join(&mut world, registration(node, 1, -1), &[REASSIGNMENT_AUDIT]);
    }
    let id = world.topic("t", &[replicas]);
    (world, id)
}

#[test]
fn reassignment_that_adds_no_replica_waits_for_the_audit_of_a_remaining_one() {
    for (auditor, other) in [(ONE, TWO), (TWO, ONE)] {
        let (mut world, id) = auditing(&[1, 2]);
        reassign(&mut world, 0, Some(&[auditor.0])).unwrap();
        // Neither the replica that is being removed nor a change of the ISR completes it.
        propose(&mut world, id, other, &[ONE, TWO]);
        beat(&mut world, other, true);
        assert_eq!(world.partition(id, 0).removing, [other]);
        assert_eq!(propose(&mut world, id, auditor, &[auditor]), None);
        let done = world.partition(id, 0);
        assert_eq!((done.replicas, done.leader), (vec![auditor], auditor));
    }
}

#[test]
fn follower_that_has_audited_its_replica_takes_over_from_a_removed_leader() {
    let (mut world, id) = auditing(&[1, 2, 3]);
    reassign(&mut world, 0, Some(&[3, 2])).unwrap();
    assert_eq!(propose(&mut world, id, THREE, &[ONE, TWO, THREE]), None);
    let done = world.partition(id, 0);
    assert_eq!((done.replicas, done.leader), (vec![THREE, TWO], THREE));
}

#[test]
fn audit_does_not_complete_a_reassignment_whose_remaining_replica_lags() {
    let (mut world, id) = auditing(&[1, 2, 3]);
    assert_eq!(in_sync(&mut world, id, &[ONE, THREE]), None);
    reassign(&mut world, 0, Some(&[1, 2])).unwrap();
    let rejected = propose(&mut world, id, ONE, &[ONE, THREE]);
    assert_eq!(rejected, Some(ErrorCode::OperationNotAttempted));
    assert_eq!(world.partition(id, 0).removing, [THREE]);
}

#[test]
fn reassignment_that_adds_a_replica_needs_no_audit() {
    let (mut world, id) = auditing(&[1, 2]);
    reassign(&mut world, 0, Some(&[1, 3])).unwrap();
    assert_eq!(in_sync(&mut world, id, &[ONE, TWO, THREE]), None);
    assert_eq!(world.partition(id, 0).replicas, [ONE, THREE]);
}
