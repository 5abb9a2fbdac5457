//! Preferred and unclean leader elections.

use ottla_controller::{ElectionType, Request, Response};
use ottla_machine::{Entry, NodeId, Offset, Replicated};
use ottla_metadata::levels;
use ottla_protocol::ErrorCode;

use ottla_protocol::messages::{MetadataRecord, PartitionChangeRecord};

use crate::world::{ONE, TWO, World, alive, code, leaving};

fn elect(
    world: &mut World,
    election: ElectionType,
    named: Option<&[i32]>,
) -> Vec<(i32, ErrorCode)> {
    let named = named.map(|indexes| indexes.iter().map(|index| ("t".to_owned(), *index)));
    let partitions = named.map(Iterator::collect);
    match world.send(Request::ElectLeaders {
        election,
        partitions,
    }) {
        Response::ElectLeaders(elected) => {
            let each = elected.iter().map(|(_, index, it)| (*index, code(it)));
            let mut each: Vec<_> = each.collect();
            each.sort_by_key(|(index, _)| *index);
            each
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn preferred_election_restores_a_returned_leader() {
    use ElectionType::{Preferred, Unclean};
    let mut world = World::one_broker(&[]);
    let epoch = world.join(TWO, 2, -1);
    let id = world.topic("t", &[&[1, 2], &[2, 1]]);
    world.topic("u", &[&[2]]);
    let leaders = |world: &World| [0, 1].map(|index| world.partition(id, index).leader);
    assert_eq!(leaders(&world), [ONE, TWO]);
    assert_eq!(elect(&mut world, Preferred, None), []);
    let idle = ErrorCode::ElectionNotNeeded;
    assert_eq!(elect(&mut world, Preferred, Some(&[0])), [(0, idle)]);
    assert_eq!(elect(&mut world, Unclean, Some(&[0])), [(0, idle)]);
    let unknown = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(elect(&mut world, Preferred, Some(&[7])), [(7, unknown)]);

    let fence = ottla_controller::Heartbeat {
        want_fence: true,
        ..alive(TWO, epoch, Offset(999))
    };
    world.beat(fence).unwrap();
    assert_eq!(leaders(&world)[1], ONE);
    let absent = ErrorCode::PreferredLeaderNotAvailable;
    assert_eq!(
        elect(&mut world, Preferred, None),
        [(0, absent), (1, absent)]
    );
    let none = ErrorCode::EligibleLeadersNotAvailable;
    assert_eq!(elect(&mut world, Unclean, None), [(0, none)]);
}

#[test]
fn a_preferred_leader_in_sync_takes_over() {
    let mut world = World::one_broker(&[]);
    world.join(TWO, 2, -1);
    let id = world.topic("t", &[&[1, 2]]);
    // The preferred replica was down, and is in sync again.
    let record = MetadataRecord::PartitionChange(PartitionChangeRecord {
        topic_id: id,
        partition_id: 0,
        leader: TWO.0,
        ..PartitionChangeRecord::default()
    });
    let value = levels::value(record, 30).expect("the record is not empty");
    let mut controller = world.runtime.state().clone();
    let end = world.runtime.end_offset();
    controller.replay(
        end,
        Entry::Record {
            record: &value,
            producer: None,
        },
    );
    let mut world = World::over(controller, end.plus(1).0, &[]);
    assert_eq!(world.partition(id, 0).leader, TWO);
    let elected = elect(&mut world, ElectionType::Preferred, None);
    assert_eq!(elected, [(0, ErrorCode::None)]);
    assert_eq!(world.partition(id, 0).leader, ONE);
}

#[test]
fn leaders_are_rebalanced_after_a_rolling_restart() {
    let mut world = World::one_broker(&[("leader.imbalance.check.interval.seconds", "60")]);
    let three = NodeId(3);
    let mut epochs = [world.join(TWO, 2, -1), world.join(three, 3, -1)];
    let id = world.topic("t", &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]);
    let leaders = |world: &World| [0, 1, 2].map(|index| world.partition(id, index).leader);
    for (node, epoch) in [TWO, three].into_iter().zip(&mut epochs) {
        world.beat(leaving(node, *epoch, Offset(999))).unwrap();
        *epoch = world.join(node, 10 + node.0 as u8, *epoch);
    }
    assert!(
        !leaders(&world).contains(&three),
        "the last in-sync replica is not the leader"
    );
    // Node 2 is in sync again, but node 3 is not yet.
    let isr = |world: &mut World, index, nodes: &[NodeId]| {
        let partition = world.partition(id, index);
        let leader = partition.leader;
        let epoch = world.image().broker(leader).map(|it| it.epoch).unwrap();
        let change = ottla_controller::IsrChange {
            topic_id: id,
            index,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: nodes.iter().map(|node| (*node, -1)).collect(),
        };
        world.send(Request::AlterPartition {
            broker: leader,
            epoch,
            partitions: vec![change],
        })
    };
    isr(&mut world, 1, &[ONE, TWO]);
    let alive_for = |world: &mut World, ms: i64| {
        for _ in 0..ms / 5_000 {
            world.wait(5_000);
            for (node, epoch) in [TWO, three].into_iter().zip(epochs) {
                world.beat(alive(node, epoch, Offset(999))).unwrap();
            }
        }
    };
    alive_for(&mut world, 55_000);
    let before = leaders(&world);
    alive_for(&mut world, 5_000);
    assert_eq!(leaders(&world), [ONE, TWO, before[2]]);
    let all = [ONE, TWO, three];
    isr(&mut world, 2, &all);
    alive_for(&mut world, 60_000);
    assert_eq!(leaders(&world), all);
}

#[test]
fn enabling_unclean_election_gives_an_offline_partition_a_leader() {
    let mut world = World::one_broker(&[("min.insync.replicas", "1")]);
    let two = world.join(TWO, 2, -1);
    let id = world.topic("t", &[&[2, 1]]);
    let partition = world.partition(id, 0);
    world.send(Request::AlterPartition {
        broker: TWO,
        epoch: two,
        partitions: vec![ottla_controller::IsrChange {
            topic_id: id,
            index: 0,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: vec![(TWO, -1)],
        }],
    });
    world.wait(10_000);
    assert!(!world.partition(id, 0).has_leader(), "one lacks records");
    world.send(Request::AlterConfigs {
        resources: vec![ottla_controller::ConfigAlteration {
            resource: ottla_metadata::Resource::topic("t"),
            replaces: false,
            changes: vec![(
                "unclean.leader.election.enable".to_owned(),
                ottla_controller::ConfigChange::Set("true".to_owned()),
            )],
        }],
        validate_only: false,
    });
    world.wait(300_000);
    assert_eq!(world.partition(id, 0).leader, ONE);
}

#[test]
fn leaderless_partition_keeps_its_elr_when_min_isr_changes() {
    let mut world = World::one_broker(&[("min.insync.replicas", "1")]);
    world.join(TWO, 2, -1);
    let id = world.topic("t", &[&[2]]);
    world.wait(10_000);
    assert!(!world.partition(id, 0).has_leader());
    assert_eq!(world.partition(id, 0).elr, [TWO]);
    world.send(Request::AlterConfigs {
        resources: vec![ottla_controller::ConfigAlteration {
            resource: ottla_metadata::Resource::topic("t"),
            replaces: false,
            changes: vec![(
                "min.insync.replicas".to_owned(),
                ottla_controller::ConfigChange::Set("2".to_owned()),
            )],
        }],
        validate_only: false,
    });
    assert_eq!(world.partition(id, 0).elr, [TWO]);
    assert_eq!(world.partition(id, 0).last_known_elr, [TWO]);
}

#[test]
fn partition_created_below_min_isr_survives_the_loss_of_its_leader() {
    let mut world = World::one_broker(&[("min.insync.replicas", "2")]);
    let three = NodeId(3);
    let absent = world.register(three, 3, -1).unwrap();
    let epoch = world.join(TWO, 2, -1);
    let id = world.topic("t", &[&[2, 3], &[2, 1]]);
    assert_eq!(world.partition(id, 0).elr, [three]);
    assert_eq!(world.partition(id, 1).elr, []);
    let fence = ottla_controller::Heartbeat {
        want_fence: true,
        ..alive(TWO, epoch, Offset(999))
    };
    world.beat(fence).unwrap();
    world.beat(alive(three, absent, Offset(999))).unwrap();
    assert_eq!(world.partition(id, 0).leader, three);
}
