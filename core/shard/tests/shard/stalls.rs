//! A log directory whose operations do not complete delays no other.

use ottla_machine::{Effects, Offset};
use ottla_protocol::ErrorCode;
use ottla_record::BuilderSettings;
use ottla_shard::ShardCommand;

use crate::cluster::topic_id;
use crate::compaction::record;
use crate::disk::ROOT;
use crate::replication::{give, led, replicating};
use crate::world::{Setting, World, partition};

fn two_directories() -> Setting {
    Setting {
        second: true,
        ..Setting::default()
    }
}

#[test]
fn logs_open_while_another_directory_is_stalled() {
    let mut world = World::new(two_directories()).up();
    world.cluster.topic("stalled", 1, 20);
    let mut world = world.up();
    // Only a log that has files needs the disk to open.
    for index in 0..20 {
        world.produce(1, index, 1, "record");
    }
    world.run();
    let (media, cluster) = world.killed();
    let mut world = World::over(media, cluster, two_directories());
    world.run();
    world.stalled = Some(ROOT);
    let mut world = world.up();
    world.cluster.topic("healthy", 2, 1);
    world.cluster.place(2, 0, topic_id(0xd2));
    let mut world = world.up();
    let ticket = world.produce(2, 0, 1, "record");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
}

#[test]
fn follower_keeps_fetching_for_its_other_directory() {
    let mut world = World::new(two_directories()).up();
    world.cluster.topic_on("t", 1, 2, &[1, 2], &[1, 2]);
    world.cluster.place_first(1, 1, topic_id(0xd2));
    (0..2).for_each(|index| world.cluster.elect(1, index, 2));
    let mut world = world.up();
    world.stalled = Some(ROOT);
    for round in std::mem::take(&mut world.rounds) {
        let is_healthy = round.wanted[0].partition == partition(1, 1);
        world.rounds = vec![round];
        give(&mut world, 0, |it| it.records = led(0, 1, &["record"]));
        let next = world.rounds.pop().map(|it| it.wanted[0].from);
        assert_eq!(next, is_healthy.then_some(Offset(1)));
    }
}

#[test]
fn stalled_leader_hands_over_only_to_a_live_follower_and_then_replicates_acks_1() {
    let mut world = World::new(two_directories()).up();
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = world.up();
    let fx = &mut Effects::default();
    world.answer_read(replicating(2, 0)).expect("a response");
    world.pass(3_000);
    world.ask(ShardCommand::Stalled(ROOT, true));
    assert_eq!(world.shard.resignations(world.now, fx), []);
    assert!(!world.shard.hand_over_all(world.now, fx));
    world.answer_read(replicating(2, 0)).expect("a response");
    let proposals = world.shard.resignations(world.now, fx);
    let resigned: Vec<_> = proposals.iter().map(|it| it.partition).collect();
    assert_eq!(resigned, [partition(1, 0)]);

    world.ask(ShardCommand::Stalled(ROOT, false));
    let ticket = world.produce(1, 0, 1, "record");
    world.run();
    assert_eq!(world.produce_result(ticket), None);
    world.answer_read(replicating(2, 1)).expect("a response");
    world.run();
    assert_eq!(world.produce_result(ticket), Some(Ok(0)));
}

#[test]
fn only_replica_on_a_healthy_disk_prevents_fencing() {
    for (partitions, is_safe) in [(1, true), (2, false)] {
        let mut world = World::new(two_directories()).up();
        world.cluster.topic("t", 1, partitions);
        (1..partitions).for_each(|index| world.cluster.place(1, index, topic_id(0xd2)));
        let mut world = world.up();
        world.ask(ShardCommand::Stalled(ROOT, true));
        assert_eq!(
            world
                .shard
                .hand_over_all(world.now, &mut Effects::default()),
            is_safe
        );
    }
}

#[test]
fn leader_does_not_blame_its_followers_for_its_own_disk() {
    let mut world = World::new(two_directories()).up();
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    let mut world = world.up();
    world.stalled = Some(ROOT);
    world.produce(1, 0, -1, "never written");
    for _ in 0..10 {
        world.pass(10_000);
        world.answer_read(replicating(2, 0)).expect("a response");
    }
    assert_eq!(world.wishes, []);
}

#[test]
fn cleaner_moves_on_from_a_stalled_directory() {
    let mut world = World::new(two_directories()).up();
    world.cluster.topic("t", 1, 2);
    world.cluster.place(1, 1, topic_id(0xd2));
    world.cluster.config("t", "cleanup.policy", "compact");
    world.cluster.config("t", "internal.segment.bytes", "100");
    let mut world = world.up();
    for index in [0, 1] {
        for _ in 0..5 {
            let batch = record(BuilderSettings::default(), "key", Some(b"value"));
            world.send(1, index, 1, "value", batch);
            world.run();
        }
        // A read makes the records durable, and so cleanable.
        assert_eq!(world.all(1, index).len(), 5);
        world.stalled = Some(ROOT);
        world.pass(15_000);
    }
    world.ask(ShardCommand::Stalled(ROOT, true));
    world.pass(15_000);
    assert_eq!(world.all(1, 1).len(), 2);
}

#[test]
fn stalled_directory_rejects_appends_beyond_its_share_and_keeps_their_order() {
    let mut world = World::new(Setting {
        second: true,
        broker: [("queued.max.request.bytes".into(), "4000000".into())].into(),
        ..Setting::default()
    })
    .up();
    world.cluster.topic("t", 1, 2);
    world.cluster.place(1, 1, topic_id(0xd2));
    let mut world = world.up();
    let value = "x".repeat(500_000);
    let send = |world: &mut World, index, producer_id, base_sequence| {
        let settings = BuilderSettings {
            producer_id,
            producer_epoch: 0,
            base_sequence,
            ..BuilderSettings::default()
        };
        let batch = record(settings, "key", Some(value.as_bytes()));
        let ticket = world.send(1, index, 1, &value, batch);
        world.run();
        world.produce_result(ticket)
    };
    world.stalled = Some(ROOT);
    (0..4).for_each(|nth| assert_eq!(send(&mut world, 0, 7, nth), None));
    assert_eq!(
        send(&mut world, 0, 8, 0),
        Some(Err(ErrorCode::NotLeaderOrFollower))
    );
    (0..6).for_each(|nth| assert_eq!(send(&mut world, 1, 7, nth), Some(Ok(nth.into()))));
    let unretried = record(BuilderSettings::default(), "key", Some(b"v"));
    let unretried = world.send(1, 0, 0, "v", unretried);
    world.run();
    assert_eq!(world.produce_result(unretried), None, "acks=0 waits");
    world.end_stall();
    world.pass(100);
    let results = [1, 0, 1].map(|nth| send(&mut world, 0, 8, nth));
    assert_eq!(
        results,
        [Err(ErrorCode::NotLeaderOrFollower), Ok(5), Ok(6)].map(Some)
    );
}
