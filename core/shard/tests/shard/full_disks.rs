//! Replicas on a full disk make way for those that have space.

use ottla_machine::{Effects, NodeId, Offset};
use ottla_shard::IsrProposal;

use crate::replication::{give, led, replicating};
use crate::world::{Setting, World};

fn with_min_isr(min_isr: &str) -> World {
    let mut world = World::new(Setting::clean(1));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    world.cluster.config("t", "min.insync.replicas", min_isr);
    world
}

fn members(proposals: &[IsrProposal]) -> Vec<NodeId> {
    let members = proposals.iter().flat_map(|it| &it.isr);
    members.map(|it| it.node).collect()
}

#[test]
fn full_leader_resigns_only_if_the_isr_stays_large_enough() {
    for (min_isr, successors) in [("1", &[NodeId(2)][..]), ("2", &[])] {
        let mut world = with_min_isr(min_isr).up();
        world.disk.full = true;
        world.produce(1, 0, -1, "record");
        world.run();
        world.answer_read(replicating(2, 0)).expect("a response");
        let proposals = world.shard.resignations(world.now, &mut Effects::default());
        assert_eq!(members(&proposals), successors);
    }
}

#[test]
fn replica_without_a_log_start_offset_neither_joins_nor_delays_producers() {
    let mut world = with_min_isr("1");
    world.cluster.isr(1, 0, &[1]);
    let mut world = world.up();
    let mut fetch = replicating(2, 0);
    fetch.log_start = Offset(-1);
    world.answer_read(fetch).expect("a response");
    let ticket = world.produce(1, 0, -1, "record");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
    assert_eq!(world.wishes, []);
}

#[test]
fn full_follower_leaves_the_isr_and_keeps_fetching_without_qualifying() {
    for (min_isr, rest, log_start) in [("1", &[NodeId(2)][..], -1), ("2", &[], 0)] {
        let mut world = with_min_isr(min_isr);
        world.cluster.elect(1, 0, 2);
        let mut world = world.up();
        world.disk.full = true;
        give(&mut world, 0, |it| it.records = led(0, 1, &["record"]));
        assert_eq!(members(&world.shard.follower_proposals(&[])), rest);
        world.cluster.isr(1, 0, &[2]);
        let world = world.up();
        let round = world.rounds.last().expect("it fetches");
        assert_eq!(round.wanted[0].log_start, Offset(log_start));
    }
}
