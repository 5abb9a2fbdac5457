//! AlterPartition from a follower.

use ottla_controller::{IsrChange, Request, Response};
use ottla_machine::NodeId;
use ottla_protocol::{ErrorCode, Uuid};

use crate::world::{ONE, TWO, World, alive};

const THREE: NodeId = NodeId(3);
const MINUTE_MS: i64 = 60_000;
const REFUSED: Option<ErrorCode> = Some(ErrorCode::OperationNotAttempted);

/// Broker 2 leads, and does not share the controller's process.
fn cluster() -> (World, Uuid) {
    let mut world = World::one_broker(&[
        ("min.insync.replicas", "2"),
        ("broker.session.timeout.ms", "100000000"),
    ]);
    world.join(TWO, 1, -1);
    world.join(THREE, 1, -1);
    let id = world.topic("t", &[&[2, 3, 1]]);
    (world, id)
}

fn propose(world: &mut World, id: Uuid, broker: NodeId, isr: &[NodeId]) -> Option<ErrorCode> {
    let partition = world.partition(id, 0);
    let request = Request::AlterPartition {
        broker,
        epoch: world.image().broker(broker).unwrap().epoch,
        partitions: vec![IsrChange {
            topic_id: id,
            index: 0,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: isr.iter().map(|node| (*node, -1)).collect(),
        }],
    };
    match world.send(request) {
        Response::AlterPartition(Ok(states)) => states[0].error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn follower_leaves_a_large_isr_and_takes_over_a_small_one() {
    let (mut world, id) = cluster();
    let invalid = Some(ErrorCode::InvalidRequest);
    assert_eq!(propose(&mut world, id, ONE, &[ONE]), REFUSED);
    assert_eq!(propose(&mut world, id, ONE, &[TWO, ONE]), invalid);
    assert_eq!(propose(&mut world, id, THREE, &[TWO, ONE]), None);
    assert_eq!(world.partition(id, 0).leader, TWO);
    // Broker 3 may lack committed records now.
    assert_eq!(propose(&mut world, id, THREE, &[THREE]), invalid);
    assert_eq!(propose(&mut world, id, ONE, &[TWO]), REFUSED);
    assert_eq!(propose(&mut world, id, ONE, &[ONE]), None);
    let partition = world.partition(id, 0);
    assert_eq!((partition.leader, partition.isr), (ONE, vec![ONE]));
}

#[test]
fn followers_of_a_silent_leader_stay_in_the_isr() {
    let (mut world, id) = cluster();
    world.wait(4_000);
    assert_eq!(propose(&mut world, id, THREE, &[TWO, ONE]), REFUSED);
}

#[test]
fn replaced_leader_waits_longer_for_the_preferred_election_each_time() {
    let (mut world, id) = cluster();
    let epoch = world.image().broker(TWO).unwrap().epoch;
    for minutes in [15, 30] {
        world
            .beat(alive(TWO, epoch, world.runtime.end_offset()))
            .unwrap();
        assert_eq!(propose(&mut world, id, TWO, &[TWO, ONE]), None);
        assert_eq!(propose(&mut world, id, ONE, &[ONE]), None);
        assert_eq!(propose(&mut world, id, ONE, &[TWO, ONE]), None);
        (1..minutes).for_each(|_| world.wait(MINUTE_MS));
        assert_eq!(world.partition(id, 0).leader, ONE);
        (0..6).for_each(|_| world.wait(MINUTE_MS));
        assert_eq!(world.partition(id, 0).leader, TWO);
    }
}
