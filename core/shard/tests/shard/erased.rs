//! A replica continues its log only if it cannot have missed a tombstone or a transaction marker.

use ottla_machine::Offset;
use ottla_metadata::Partition as Metadata;
use ottla_shard::limits::REPLICATION_BACKOFF_MS;
use ottla_shard::{LOG_END_PROBE, Read};

use crate::comparisons::{ends_at, show_open_log};
use crate::inventory::{end, segment, start};
use crate::replication::{answer, follow_in_new_fetcher, give, led, replicating};
use crate::world::{Setting, World, at};

const RETENTION_MS: i64 = 60_000;
/// The erased offset of a leader that runs Kafka.
const UNREPORTED: Option<i64> = None;

/// An empty follower of node 2, outside the ISR of a compacted topic.
fn new_replica() -> World {
    let mut world = World::new(Setting::clean(1));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    world.cluster.broker(2, "rack");
    world.cluster.elect(1, 0, 2);
    world.cluster.isr(1, 0, &[2]);
    world.cluster.config("t", "cleanup.policy", "compact");
    let retention = RETENTION_MS.to_string();
    world.cluster.config("t", "delete.retention.ms", &retention);
    let mut world = world.up();
    world.run();
    world
}

/// Responds to the fetch with the record at `from`.
fn supply(world: &mut World, from: i64, erased: Option<i64>, high_watermark: i64) {
    give(world, from, |it| {
        it.records = led(from, 1, &["value"]);
        it.erased_offset = erased.map(Offset);
        it.high_watermark = Offset(high_watermark);
    });
}

/// Supplies the first record to an empty replica, which stores the erased offset before it.
fn start_copy(world: &mut World, erased: Option<i64>, high_watermark: i64) {
    supply(world, 0, erased, high_watermark);
    let inherited = erased.unwrap_or(high_watermark);
    assert_eq!(erased_files(world), [inherited]);
    world.pass(REPLICATION_BACKOFF_MS);
    supply(world, 0, erased, high_watermark);
}

/// A follower that had caught up with one record.
fn absent_replica(erased: Option<i64>) -> World {
    let mut world = new_replica();
    supply(&mut world, 0, erased, 0);
    world
}

fn erased_files(world: &World) -> Vec<i64> {
    let names = world.disk.names("t-0").into_iter();
    Vec::from_iter(names.filter_map(|it| it.strip_suffix(".erased")?.parse().ok()))
}

fn is_lost(world: &World) -> bool {
    let is_reported = world.placed.last().map(|it| it.1) == Some(Metadata::LOST);
    assert_eq!(world.replica().damaged, is_reported);
    is_reported
}

/// Starts the leader's next epoch, and ends the fetch of the previous one.
fn reelect(world: &mut World, from: i64) {
    world.cluster.elect(1, 0, 2);
    world.follow();
    world.run();
    give(world, from, |_| {});
}

#[test]
fn follower_that_has_reached_the_erased_offset_continues() {
    let mut world = absent_replica(Some(0));
    world.pass(10 * RETENTION_MS);
    supply(&mut world, 1, Some(1), 9);
    supply(&mut world, 2, Some(2), 9);
    assert!(!is_lost(&world));
    assert_eq!(erased_files(&world), [0; 0]);
}

#[test]
fn follower_below_the_erased_offset_is_replaced_and_inherits_it() {
    let mut world = absent_replica(Some(0));
    supply(&mut world, 1, Some(2), 9);
    assert!(is_lost(&world));
    world.cluster.lose(1, 0);
    world.follow();
    world.run();
    show_open_log(&mut world);
    let names = world.disk.names("");
    assert!(names.iter().any(|it| it.ends_with("-stray")), "{names:?}");
    start_copy(&mut world, Some(2), 9);
    supply(&mut world, 1, Some(2), 9);
    reelect(&mut world, 2);
    supply(&mut world, 2, Some(2), 9);
    assert!(!world.replica().damaged);
    assert_eq!(world.metric("ottla_replica_corruptions_total"), 0);
    assert_eq!(world.metric("ottla_replicas_repairing"), 0);
    let read = world.answer_read(replicating_as_leader(&world, 0));
    assert_eq!(read.map(|it| it.erased_offset), Ok(Some(Offset(2))));
}

#[test]
fn replacement_of_a_confirmed_replica_completes_its_log_before_it_leads() {
    let mut world = absent_replica(Some(0));
    for isr in [&[1, 2][..], &[2]] {
        world.cluster.isr(1, 0, isr);
        follow_in_new_fetcher(&mut world);
    }
    supply(&mut world, 1, Some(2), 9);
    world.cluster.lose(1, 0);
    world.follow();
    world.run();
    show_open_log(&mut world);
    world.rounds.clear();
    world.cluster.elect_uncleanly(1, 0, 1);
    world.follow();
    world.run();
    assert!(!world.leads());
    give(&mut world, 0, ends_at(1));
    supply(&mut world, 0, Some(0), 1);
    assert!(world.leads());
    assert_eq!(world.all(1, 0), [(0, "value".to_owned())]);
}

/// A fetch by the elected replica, which a follower serves.
fn replicating_as_leader(world: &World, from: i64) -> Read {
    Read {
        current_leader_epoch: world.rounds[0].wanted[0].leader_epoch,
        ..replicating(2, from)
    }
}

#[test]
fn slow_copy_finishes() {
    for erased in [Some(5), UNREPORTED] {
        let mut world = new_replica();
        start_copy(&mut world, erased, 5);
        for from in 1..7 {
            world.pass(2 * RETENTION_MS);
            supply(&mut world, from, erased, 6);
        }
        assert!(!is_lost(&world));
    }
}

#[test]
fn copy_starts_again_if_the_erased_offset_rises() {
    let mut world = new_replica();
    start_copy(&mut world, Some(5), 9);
    supply(&mut world, 1, Some(6), 9);
    assert!(is_lost(&world));
}

/// The controller starts such an epoch whenever it places the replacement of a lost replica.
#[test]
fn copy_continues_in_a_new_epoch_of_the_same_leader() {
    for erased in [Some(5), UNREPORTED] {
        let mut world = new_replica();
        start_copy(&mut world, erased, 9);
        reelect(&mut world, 1);
        supply(&mut world, 1, erased, 9);
        supply(&mut world, 2, erased, 9);
        assert!(!is_lost(&world));
    }
}

#[test]
fn copy_starts_again_after_a_change_of_leader() {
    for erased in [Some(5), UNREPORTED] {
        let mut world = new_replica();
        start_copy(&mut world, erased, 9);
        world.cluster.elect(1, 0, Metadata::NO_LEADER.0);
        world.follow();
        world.run();
        reelect(&mut world, 1);
        supply(&mut world, 1, erased, 9);
        assert!(is_lost(&world));
    }
}

#[test]
fn copy_continues_under_a_leader_that_has_all_later_tombstones() {
    let mut world = new_replica();
    start_copy(&mut world, Some(5), 9);
    reelect(&mut world, 1);
    supply(&mut world, 1, Some(0), 9);
    assert!(!is_lost(&world));
    assert_eq!(erased_files(&world), [1]);
}

#[test]
fn follower_of_kafka_is_replaced_after_an_absence_of_the_retention_time() {
    for (absence_ms, high_watermark, is_replaced) in [
        (RETENTION_MS - 1_000, 9, false),
        (RETENTION_MS, 1, false),
        (RETENTION_MS, 9, true),
    ] {
        let mut world = absent_replica(UNREPORTED);
        world.pass(absence_ms);
        supply(&mut world, 1, UNREPORTED, high_watermark);
        assert_eq!(is_lost(&world), is_replaced, "{absence_ms} ms");
    }
}

/// A restarted replica with one record, which is elected while node 2 has three.
fn elected(is_clean: bool) -> World {
    let (disk, mut cluster) = end(absent_replica(Some(0)), true);
    cluster.isr(1, 0, &[1, 2]);
    match is_clean {
        true => cluster.elect(1, 0, 1),
        false => cluster.elect_uncleanly(1, 0, 1),
    }
    start(disk, cluster, true)
}

/// Responds to the pending request as node 2, which has removed the record at offset 0 and its
/// tombstone at offset 1. Returns whether there was a request.
fn respond_as_compacted(world: &mut World) -> bool {
    let Some(wanted) = world.rounds.first().map(|it| it.wanted[0]) else {
        return false;
    };
    answer(world, wanted.from.0, |it| {
        (it.high_watermark, it.erased_offset) = (Offset(3), Some(Offset(2)));
        match wanted.last_epoch {
            LOG_END_PROBE => ends_at(3)(it),
            _ => it.records = led(2, 1, &["kept"]),
        }
    });
    true
}

fn complete_from_compacted(world: &mut World) {
    for _ in 0..50 {
        respond_as_compacted(world);
        world.pass(REPLICATION_BACKOFF_MS);
    }
    assert!(world.leads(), "{:?}", world.notes);
    assert_eq!(world.replica().assigned, Offset(3));
    world.cluster.isr(1, 0, &[1]);
    world.cluster.config("t", "min.insync.replicas", "1");
    world.follow();
    world.run();
    assert_eq!(world.all(1, 0), [(2, "kept".to_owned())]);
}

fn strays(world: &World) -> Vec<String> {
    let names = world.disk.names("").into_iter();
    names.filter(|it| it.ends_with("-stray")).collect()
}

#[test]
fn elected_replica_that_has_reached_the_erased_offset_keeps_its_log() {
    let mut world = elected(true);
    give(&mut world, 0, ends_at(2));
    supply(&mut world, 1, Some(1), 2);
    assert!(world.leads() && strays(&world).is_empty());
}

#[test]
fn elected_replica_that_has_missed_a_tombstone_copies_the_entire_log() {
    for is_clean in [true, false] {
        let mut world = elected(is_clean);
        complete_from_compacted(&mut world);
        let [stray] = &strays(&world)[..] else {
            panic!("{:?}", world.notes);
        };
        assert_eq!(world.disk.names(stray), [segment(0)]);
        assert_eq!(world.metric("ottla_replica_corruptions_total"), 0);
    }
}

#[test]
fn elected_replica_keeps_its_log_beside_an_unfinished_copy() {
    let mut world = elected(false);
    give(&mut world, 0, ends_at(2));
    supply(&mut world, 1, Some(5), 2);
    assert!(world.leads() && strays(&world).is_empty());
    assert_eq!(world.replica().assigned, Offset(1));
}

#[test]
fn elected_replica_keeps_its_log_if_unclean_elections_are_enabled() {
    let mut world = elected(false);
    (world.cluster).config("t", "unclean.leader.election.enable", "true");
    world.follow();
    give(&mut world, 0, ends_at(2));
    supply(&mut world, 1, Some(2), 2);
    assert!(world.leads() && strays(&world).is_empty());
    assert_eq!(world.replica().assigned, Offset(2));
}

#[test]
fn interrupted_copy_of_an_elected_replica_does_not_lead() {
    for turns in 0.. {
        let mut world = elected(false);
        for _ in 0..turns {
            if !world.turn() && !respond_as_compacted(&mut world) && world.is_idle() {
                world.now = at(world.now.wall.0 + REPLICATION_BACKOFF_MS);
            }
        }
        if world.leads() {
            break;
        }
        assert!(turns < 2_000, "the copy never ends");
        let (media, mut cluster) = world.power_loss();
        cluster.fence(2);
        let mut world = World::over(media, cluster, Setting::seed(2)).up();
        world.pass(60_000);
        if world.leads() {
            // The copy is complete, or has not touched the log yet.
            let is_complete = world.replica().assigned == Offset(3);
            assert!(is_complete || strays(&world).is_empty(), "{turns} turns");
            continue;
        }
        world.cluster.broker(2, "rack");
        world.follow();
        complete_from_compacted(&mut world);
    }
}
