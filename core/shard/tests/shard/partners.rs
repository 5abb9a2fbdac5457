//! A replica stores that another one is down, so that it need not wait for it after a crash.

use ottla_log::inventory::Partners;
use ottla_machine::{LeaderEpoch, NodeId, Offset};
use ottla_protocol::ErrorCode;
use ottla_shard::{Follower, Isolation, Read, limits};

use crate::inventory::{edit, end, save_inventory, segment};
use crate::replication::{give, replicating};
use crate::world::{Setting, World};

/// Leads nodes 2 and 3 with one record. Then node 3 leaves the ISR, and a second record follows.
fn leader_without_node_3(is_fenced: bool) -> World {
    let mut world = World::new(Setting::clean(1));
    world.cluster.broker(2, "rack");
    world.cluster.broker(3, "rack");
    world.cluster.topic_on("t", 1, 1, &[1, 2, 3], &[1, 2, 3]);
    let mut world = world.up();
    world.produce(1, 0, -1, "a");
    world.run();
    if is_fenced {
        world.cluster.fence(3);
    }
    world.cluster.isr(1, 0, &[1, 2]);
    world.follow();
    world.run();
    world.produce(1, 0, -1, "b");
    save_inventory(&mut world);
    world
}

/// Whether that node leads after a crash that tears a third batch on it and on node 2, which has
/// these partners. Node 3 is down.
fn leads_after_torn_writes(world: World, partners: Option<Partners>) -> bool {
    let (mut disk, mut cluster) = end(world, false);
    edit(&mut disk, "t-0", &segment(0), |it| {
        it.extend_from_within(..30);
    });
    cluster.fence(3);
    cluster.elect(1, 0, 1);
    let mut world = World::over(disk.media, cluster, Setting::seed(1)).up();
    give(&mut world, 0, |it| {
        it.diverging = Some((LeaderEpoch(0), Offset(2)));
        it.unconfirmed_end = Some(Offset(2));
        it.partners = partners;
    });
    world.pass(limits::FENCED_REPLICA_WAIT_MS);
    world.leads()
}

fn only(node: i32, start: i64) -> Option<Partners> {
    Partners::new(LeaderEpoch(0), Offset(start), [NodeId(node)])
}

#[test]
fn torn_tails_wait_only_for_a_replica_that_may_have_their_records() {
    let leads = |is_fenced, other| leads_after_torn_writes(leader_without_node_3(is_fenced), other);
    assert!(leads(true, only(1, 1)));
    assert!(!leads(false, only(1, 1)), "node 3 could still fetch");
    assert!(!leads(true, None), "node 2 may have served node 3");
    assert!(!leads(true, only(1, 3)), "it may have had offset 2");
}

#[test]
fn returning_replica_gets_records_only_once_the_inventory_admits_it() {
    let fetch = |world: &mut World| {
        let read = Read {
            current_leader_epoch: LeaderEpoch(0),
            ..replicating(3, 1)
        };
        world.answer_read(read).map(|it| it.next)
    };
    let mut world = leader_without_node_3(true);
    assert_eq!(world.probe(2, 0, 0).partners, only(2, 1));
    assert_eq!(fetch(&mut world), Err(ErrorCode::UnknownLeaderEpoch));
    world.cluster.broker(3, "rack");
    world.follow();
    assert_eq!(fetch(&mut world), Err(ErrorCode::UnknownLeaderEpoch));
    world.run();
    assert_eq!(fetch(&mut world), Ok(Offset(2)));
    assert!(!leads_after_torn_writes(world, only(1, 1)));
}

#[test]
fn returning_replica_joins_the_isr_only_once_it_can_fetch() {
    let mut world = leader_without_node_3(true);
    world.cluster.broker(3, "rack");
    world.follow();
    let epoch = world.cluster.image().broker(NodeId(3)).map(|it| it.epoch);
    let read = Read {
        isolation: Isolation::Replica(Follower {
            node: NodeId(3),
            epoch: epoch.expect("node 3 is registered"),
        }),
        ..replicating(3, 2)
    };
    let rejection = world.answer_read(read).err();
    assert_eq!(rejection, Some(ErrorCode::UnknownLeaderEpoch));
    assert_eq!(world.wishes, []);
    world.answer_read(read).expect("a response");
    assert_eq!(world.wishes[0].isr.len(), 3);
}

#[test]
fn follower_fetches_from_a_returning_leader_only_once_the_inventory_admits_it() {
    let mut world = leader_without_node_3(true);
    world.cluster.broker(3, "rack");
    world.cluster.isr(1, 0, &[1, 2, 3]);
    world.cluster.elect(1, 0, 3);
    world.follow();
    world.settle();
    assert!(world.rounds.is_empty());
    world.run();
    world.pass(limits::REPLICATION_BACKOFF_MS);
    assert_eq!(world.rounds[0].leader, NodeId(3));
    assert_eq!(world.probe(2, 1, 0).partners, None);
}
