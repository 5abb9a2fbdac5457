//! A follower that catches up or truncates must not hold up the partitions whose ISR it is in.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_log::LogPhase;
use ottla_machine::{DiskOp, LeaderEpoch, Machine, Offset};
use ottla_shard::limits::OPENING;
use ottla_shard::{FetchPosition, FetchRound, Fetched, ShardCommand};

use crate::health::Shown;
use crate::replication::{answer, following, give, led};
use crate::world::{Setting, World, partition};

/// A follower of node 2 for two partitions. It is in the ISR of partition 0 only.
fn follower() -> World {
    let mut world = World::new(Setting::clean(1));
    world.cluster.topic_on("t", 1, 2, &[1, 2], &[1, 2]);
    (0..2).for_each(|index| world.cluster.elect(1, index, 2));
    world.cluster.isr(1, 1, &[2]);
    let mut world = world.up();
    world.run();
    world
}

fn take_round(world: &mut World, catches_up: bool) -> FetchRound {
    let mut rounds = world.rounds.iter();
    let at = rounds.position(|it| it.fetcher.catches_up == catches_up);
    world
        .rounds
        .remove(at.expect("the fetcher has sent a fetch"))
}

fn positions(round: &FetchRound) -> Vec<(i32, i64)> {
    let wanted = round.wanted.iter();
    wanted.map(|it| (it.partition.index, it.from.0)).collect()
}

fn respond(world: &mut World, round: &FetchRound, change: impl Fn(&mut Fetched)) {
    let fetched = |wanted: &FetchPosition| {
        let mut fetched = Fetched {
            partition: wanted.partition,
            leader_epoch: wanted.leader_epoch,
            error: None,
            diverging: None,
            high_watermark: Offset(0),
            log_start: Offset(0),
            log_end: Offset(-1),
            erased_offset: Some(Offset(0)),
            unconfirmed_end: None,
            partners: None,
            records: Bytes::new(),
        };
        change(&mut fetched);
        fetched
    };
    let all = round.wanted.iter().map(fetched).collect();
    world.ask(ShardCommand::Fetched(round.leader, round.number, Some(all)));
}

fn replicate(world: &mut World, round: &FetchRound, offset: i64) {
    respond(world, round, |it| it.records = led(offset, 1, &["a"]));
    world.run();
}

#[test]
fn in_sync_replica_does_not_wait_for_the_fetch_of_a_lagging_one() {
    let mut world = follower();
    assert_eq!(positions(&take_round(&mut world, true)), [(1, 0)]);
    for offset in 0..3 {
        let round = take_round(&mut world, false);
        assert_eq!(positions(&round), [(0, offset)]);
        replicate(&mut world, &round, offset);
    }
}

#[test]
fn replica_that_joins_the_isr_is_fetched_without_a_pause() {
    let mut world = follower();
    let held = take_round(&mut world, false);
    world.cluster.isr(1, 1, &[2, 1]);
    world.follow();
    world.run();
    let round = take_round(&mut world, true);
    replicate(&mut world, &round, 0);
    let abandoned = take_round(&mut world, true);
    assert_eq!(positions(&abandoned), [(1, 1)], "the other fetch is held");

    replicate(&mut world, &held, 0);
    let round = take_round(&mut world, false);
    assert_eq!(positions(&round), [(0, 1), (1, 1)]);
    // Both fetches return the same batch, which must be appended once.
    replicate(&mut world, &abandoned, 1);
    replicate(&mut world, &round, 1);
    assert_eq!(positions(&take_round(&mut world, false)), [(0, 2), (1, 2)]);
    assert_eq!(world.rounds, []);

    world.cluster.isr(1, 1, &[2]);
    world.follow();
    world.run();
    let round = take_round(&mut world, true);
    assert_eq!(positions(&round), [(1, 2)]);
    assert!(round.forgotten.contains(&partition(1, 1)), "it had left");
}

#[test]
fn follower_truncates_many_logs_concurrently() {
    let count = 4 * OPENING.most();
    let mut world = World::new(Setting::clean(1));
    world
        .cluster
        .topic_on("t", 1, count as i32, &[1, 2], &[1, 2]);
    let elect = |world: &mut World| (0..count).for_each(|it| world.cluster.elect(1, it as i32, 2));
    elect(&mut world);
    let mut world = world.up();
    world.run();
    // The first fetch was sent before all logs were open.
    let round = take_round(&mut world, false);
    respond(&mut world, &round, |_| {});
    world.run();
    let round = take_round(&mut world, false);
    assert_eq!(round.wanted.len(), count);
    replicate(&mut world, &round, 0);

    let round = take_round(&mut world, false);
    let diverging = Some((LeaderEpoch(1), Offset(0)));
    respond(&mut world, &round, |it| it.diverging = diverging);
    let mut most = 0;
    while world.turn() || !world.is_idle() {
        let mut shown = Shown::default();
        world.shard.inspect(&mut shown);
        most = most.max(shown.0["ottla_replicas_opening"]);
    }
    assert_eq!(most, count as i64);
    assert!(world.shard.logs().all(|log| log.assigned == Offset(0)));
}

#[test]
fn truncation_writes_no_indexes_or_snapshot_and_a_shutdown_can_cancel_it() {
    let mut world = following(1);
    give(&mut world, 0, |it| it.records = led(0, 1, &["a"]));
    give(&mut world, 1, |it| it.records = led(1, 1, &["b"]));
    answer(&mut world, 2, |it| {
        it.diverging = Some((LeaderEpoch(1), Offset(1)))
    });
    let is_seal = |op: &DiskOp| match op {
        DiskOp::Rename { to: (_, name), .. } => name.as_str().starts_with("0000"),
        _ => false,
    };
    while world
        .shard
        .logs()
        .any(|log| log.phase != Some(LogPhase::Closed))
    {
        assert!(!world.issued().any(is_seal));
        world.happen();
        world.settle();
    }
    assert!(world.stop(), "the shutdown is clean");
    let (media, cluster) = world.power_loss();
    let mut world = World::over(media, cluster, Setting::clean(1)).up();
    world.pass(2_000);
    give(&mut world, 2, |_| {});
}

#[test]
fn replicas_of_a_leader_are_spread_over_the_configured_fetchers() {
    let mut setting = Setting::clean(1);
    let fetchers = ("num.replica.fetchers".into(), "3".into());
    setting.broker.extend([fetchers]);
    let mut world = World::new(setting);
    world.cluster.topic_on("t", 1, 36, &[1, 2], &[1, 2]);
    // Node 2 leads every third partition, as in a cluster of three.
    (0..12).for_each(|nth| world.cluster.elect(1, 3 * nth, 2));
    let mut world = world.up();
    let mut fetched = BTreeMap::new();
    let mut sizes_after_fetches = |world: &mut World| {
        for _ in 0..3 {
            for round in std::mem::take(&mut world.rounds) {
                let indexes = round.wanted.iter().map(|it| it.partition.index);
                fetched.extend(indexes.map(|index| (index, round.fetcher.index)));
                respond(world, &round, |_| {});
            }
            world.run();
        }
        [0, 1, 2].map(|index| fetched.values().filter(|it| **it == index).count())
    };
    let sizes = sizes_after_fetches(&mut world);
    assert!(sizes.iter().all(|it| (2..=6).contains(it)), "{sizes:?}");
    world.cluster.broker_config("num.replica.fetchers", "1");
    world.follow();
    assert_eq!(sizes_after_fetches(&mut world), [12, 0, 0]);
}
