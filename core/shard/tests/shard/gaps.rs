//! A corrupt base offset in a log's last batch looks like a gap from compaction. It must not spread
//! to other replicas, and a real gap must lose no promised record.

use ottla_log::checkpoint::RECOVERY_POINTS;
use ottla_log::inventory::FILE;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_media::Fate;
use ottla_shard::limits;

use crate::inventory::{edit, end, flip_last_bit, remove_segment, save_inventory, segment, start};
use crate::replication::{answer, follow_in_new_fetcher, following, give, led};
use crate::world::{Setting, World};

const POLICIES: [&str; 2] = ["delete", "compact"];
const FAR: i64 = 1 << 26;
const FOREVER: &str = "1000000000";

fn follower(setting: &str, value: &str) -> World {
    let mut world = following(1);
    world.cluster.config("t", setting, value);
    world.follow();
    world.run();
    world
}

/// Gives the follower a committed batch of one record at each offset.
fn replicate(world: &mut World, offsets: &[i64]) {
    let batches = Vec::from_iter(offsets.iter().map(|it| led(*it, 1, &["a"])));
    give(world, log_end(world), |it| {
        it.records = batches.concat().into();
        it.high_watermark = Offset(offsets[offsets.len() - 1] + 1);
    });
}

fn log_end(world: &World) -> i64 {
    let replica = world.shard.logs().next().expect("a replica");
    assert!(!replica.damaged, "{:?}", world.notes);
    replica.assigned.0
}

fn move_batch(segment: &mut [u8], nth: usize, to: i64) {
    let at = nth * led(0, 1, &["a"]).len();
    segment[at..at + 8].copy_from_slice(&to.to_be_bytes());
}

fn crash(world: World, change: impl FnOnce(&mut Vec<u8>)) -> World {
    let (mut disk, cluster) = end(world, false);
    edit(&mut disk, "t-0", &segment(0), change);
    start(disk, cluster, false)
}

#[test]
fn unlisted_last_batch_with_a_raised_offset_is_truncated() {
    for policy in POLICIES {
        for (listed, to) in [(0, 1), (0, FAR), (1, 3), (1, FAR)] {
            let mut world = follower("cleanup.policy", policy);
            if listed == 1 {
                replicate(&mut world, &[0]);
            }
            save_inventory(&mut world);
            replicate(&mut world, &[listed]);
            let world = crash(world, |it| move_batch(it, listed as usize, to));
            assert_eq!(log_end(&world), listed, "{policy}, {to}");
        }
    }
}

#[test]
fn torn_batch_does_not_confirm_a_raised_offset() {
    let tears: [fn(&mut Vec<u8>); 2] = [|it| flip_last_bit(it), |it| _ = it.pop()];
    for tear in tears {
        let mut world = following(1);
        save_inventory(&mut world);
        replicate(&mut world, &[0, 1, 2]);
        let world = crash(world, |it| {
            move_batch(it, 1, FAR);
            tear(it);
        });
        assert_eq!(log_end(&world), 1);
    }
}

#[test]
fn raised_offset_before_an_intact_batch_is_a_hole_unless_one_bit_restores_it() {
    for (to, holes) in [(FAR, &[(1, 2)][..]), (FAR + 1, &[])] {
        let mut world = following(1);
        replicate(&mut world, &[0, 1, 2]);
        let before = world.batches("t-0");
        let world = crash(world, |it| move_batch(it, 1, to));
        assert_eq!((log_end(&world), &world.holes()[..]), (3, holes));
        assert_eq!(world.batches("t-0") == before, holes.is_empty());
    }
}

#[test]
fn listed_last_batch_with_a_raised_offset_is_a_lost_end_unless_one_bit_restores_it() {
    for policy in POLICIES {
        for (to, end) in [(FAR, 1), (FAR + 1, 2)] {
            let mut world = follower("cleanup.policy", policy);
            replicate(&mut world, &[0, 1]);
            save_inventory(&mut world);
            let world = crash(world, |it| move_batch(it, 1, to));
            assert_eq!(log_end(&world), end, "{policy}");
            let log = world.replica().replica().expect("a log").log();
            assert_eq!(log.unconfirmed_end(), (end < 2).then_some(Offset(2)));
        }
    }
}

#[test]
fn gaps_before_another_batch_need_no_inventory() {
    // A topic that is no longer compacted keeps its gaps.
    for policy in POLICIES {
        let mut world = follower("cleanup.policy", policy);
        replicate(&mut world, &[0, 4, 8, 9]);
        assert_eq!(world.rounds[0].wanted[0].from, Offset(10));
        assert_eq!(log_end(&crash(world, |_| {})), 10, "{policy}");
    }
}

#[test]
fn follower_promises_a_final_gap_only_once_the_inventory_lists_it() {
    for flush_on_ack in ["true", "false"] {
        let mut world = follower("flush.on.ack", flush_on_ack);
        replicate(&mut world, &[0, 4]);
        world.pass(limits::REPLICATION_BACKOFF_MS);
        assert!(world.rounds.is_empty());
        save_inventory(&mut world);
        world.pass(limits::REPLICATION_BACKOFF_MS);
        assert_eq!(world.rounds[0].wanted[0].from, Offset(5));
        assert_eq!(log_end(&crash(world, |_| {})), 5, "{flush_on_ack}");
    }
}

#[test]
fn final_gap_in_a_directory_from_kafka_is_kept() {
    let mut world = follower("cleanup.policy", "compact");
    replicate(&mut world, &[0, 4]);
    let (mut disk, cluster) = end(world, false);
    disk.media.unlink(FILE).expect("an inventory");
    disk.put("", "replication-offset-checkpoint", b"0\n1\nt 0 0\n");
    assert_eq!(log_end(&start(disk, cluster, false)), 5);
}

#[test]
fn final_gap_in_a_directory_without_checkpoints_is_kept() {
    let mut world = follower("cleanup.policy", "compact");
    replicate(&mut world, &[0, 4]);
    let (mut disk, cluster) = end(world, false);
    disk.media.unlink(FILE).expect("an inventory");
    assert_eq!(log_end(&start(disk, cluster, false)), 5);
}

#[test]
fn only_replica_keeps_a_batch_after_a_final_gap() {
    let mut world = World::new(Setting::seed(1));
    world.cluster.topic("t", 1, 1);
    let mut world = world.up();
    world.produce(1, 0, -1, "a");
    world.run();
    assert_eq!(log_end(&crash(world, |it| move_batch(it, 0, 4))), 5);
}

fn unconfirmed_end(world: &World) -> Option<Offset> {
    let replica = world.replica().replica().expect("a log");
    replica.log().unconfirmed_end()
}

/// Checks that recovery has kept the removed bytes, and leaves the end to the other replicas.
fn assert_set_aside_and_in_doubt(world: &World, end: i64) {
    assert_eq!(log_end(world), end);
    assert!(unconfirmed_end(world).is_some() && !world.leads());
    assert!(world.disk.names("").iter().any(|it| it.ends_with("-stray")));
}

#[test]
fn corrupt_header_after_an_unlisted_gap_leaves_the_end_in_doubt() {
    let mut world = follower("cleanup.policy", "compact");
    save_inventory(&mut world);
    replicate(&mut world, &[0, 4, 5]);
    let magic = 2 * led(0, 1, &["a"]).len() + 16;
    assert_set_aside_and_in_doubt(&crash(world, |it| it[magic] ^= 1), 1);
}

#[test]
fn unlisted_last_batch_with_a_raised_leader_epoch_leaves_the_end_in_doubt() {
    let mut world = following(1);
    save_inventory(&mut world);
    replicate(&mut world, &[0, 1]);
    let epoch = led(0, 1, &["a"]).len() + 12;
    assert_set_aside_and_in_doubt(&crash(world, |it| it[epoch] ^= 0x10), 1);
}

#[test]
fn only_member_of_the_isr_sets_a_batch_with_a_raised_offset_aside() {
    let mut world = following(1);
    world.cluster.broker(2, "rack");
    save_inventory(&mut world);
    replicate(&mut world, &[0, 1]);
    world.cluster.isr(1, 0, &[1]);
    world.cluster.elect(1, 0, 1);
    assert_set_aside_and_in_doubt(&crash(world, |it| move_batch(it, 1, FAR + 1)), 1);
}

/// A follower with the offsets 0, 9 and 10, whose leader has just been elected uncleanly and has
/// responded that the shared epoch ends at offset 5.
fn truncating_into_a_gap(policy: &str, segment_bytes: &str) -> World {
    let mut world = follower("cleanup.policy", policy);
    (world.cluster).config("t", "internal.segment.bytes", segment_bytes);
    world.cluster.config("t", "min.compaction.lag.ms", FOREVER);
    world.follow();
    replicate(&mut world, &[0, 9, 10]);
    let (mut disk, mut cluster) = end(world, true);
    // A follower names a segment after its log end offset, but Kafka after the first batch.
    if let Some(bytes) = disk.bytes(&format!("t-0/{}", segment(1))) {
        remove_segment(&mut disk, 1);
        disk.put("t-0", &segment(9), &bytes);
        disk.put("", RECOVERY_POINTS, b"0\n1\nt 0 11\n");
    }
    cluster.elect_uncleanly(1, 0, 2);
    let mut world = start(disk, cluster, true);
    save_inventory(&mut world);
    answer(&mut world, 11, |it| {
        it.diverging = Some((LeaderEpoch(1), Offset(5)));
    });
    world
}

#[test]
fn truncation_into_a_gap_is_no_loss() {
    for policy in POLICIES {
        for segment_bytes in ["100", "1000"] {
            // Only compaction leaves a gap between two segments.
            if (policy, segment_bytes) == ("delete", "100") {
                continue;
            }
            let mut world = truncating_into_a_gap(policy, segment_bytes);
            world.run();
            let found = (log_end(&world), unconfirmed_end(&world));
            assert_eq!(found, (1, None), "{policy}, {segment_bytes}");
        }
    }
}

#[test]
fn follower_that_crashes_during_a_truncation_into_a_gap_catches_up() {
    let mut world = truncating_into_a_gap("compact", "1000");
    let leaders = [led(4, 1, &["b"]), led(5, 2, &["c"])].concat();
    while !world.is_idle() {
        world.turn();
        let mut media = world.disk.media.clone();
        media.power_cut(|_| Fate::New);
        let mut restarted = World::over(media, world.cluster.clone(), Setting::seed(1)).up();
        let from = log_end(&restarted);
        if 5 < from {
            give(&mut restarted, from, |it| {
                it.diverging = Some((LeaderEpoch(1), Offset(5)));
            });
            restarted.serve_repairs(1, &[]);
        }
        give(&mut restarted, 1, |it| {
            (it.records, it.high_watermark) = (leaders.clone().into(), Offset(6));
        });
        restarted.cluster.isr(1, 0, &[1, 2]);
        follow_in_new_fetcher(&mut restarted);
        give(&mut restarted, 6, |it| it.high_watermark = Offset(6));
        let offsets = Vec::from_iter(restarted.batches("t-0").into_keys());
        assert_eq!((offsets, restarted.holes()), (vec![0, 4, 5], vec![]));
        assert_eq!(unconfirmed_end(&restarted), None);
    }
}

#[test]
fn truncation_into_a_hole_of_a_compacted_log_leaves_the_end_in_doubt() {
    let mut world = follower("cleanup.policy", "compact");
    world.cluster.config("t", "min.compaction.lag.ms", FOREVER);
    let (mut disk, cluster) = end(world, true);
    let batch = |offset| led(offset, 1, &["a"]);
    disk.put("t-0", &segment(0), &[batch(0), batch(3)].concat());
    disk.put("t-0", &segment(4), &batch(4));
    disk.media.unlink(FILE).expect("a file");
    let mut world = start(disk, cluster, false);
    give(&mut world, 5, |it| it.high_watermark = Offset(5));
    save_inventory(&mut world);
    let (mut disk, mut cluster) = end(world, true);
    disk.put("t-0", &segment(0), &batch(0));
    cluster.elect_uncleanly(1, 0, 2);
    let mut world = start(disk, cluster, true);
    world.serve_repairs(5, &[]);
    assert_eq!(
        (world.holes(), unconfirmed_end(&world)),
        (vec![(1, 4)], None)
    );
    answer(&mut world, 5, |it| {
        it.diverging = Some((LeaderEpoch(1), Offset(3)));
    });
    world.run();
    assert_eq!(log_end(&world), 1);
    assert!(unconfirmed_end(&world).is_some());
}

#[test]
fn follower_knows_the_epoch_of_a_corrupt_first_batch_right_after_a_crash() {
    let mut world = follower("cleanup.policy", "delete");
    replicate(&mut world, &[0, 1]);
    let world = crash(world, |it| it[65] ^= 1);
    assert_eq!(world.holes(), [(0, 1)]);
    let names = world.disk.names("t-0");
    assert!(
        !names.iter().any(|it| it.ends_with(".guessed")),
        "{names:?}"
    );
}
