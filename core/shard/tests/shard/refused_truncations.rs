//! A follower gives up committed records only after an unclean election, and then sets them aside.

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Level, Offset};
use ottla_protocol::ErrorCode;
use ottla_shard::{Fetched, limits};

use crate::inventory::{end, save_inventory, start};
use crate::replication::{
    follow_in_new_fetcher, following, following_in_small_segments, give, led,
};
use crate::world::World;

fn batches() -> Vec<Bytes> {
    (0..4)
        .map(|offset| led(offset, 1, &["committed"]))
        .collect()
}

/// Replicates four records, of which the follower knows three to be committed.
fn with_records(mut world: World) -> World {
    give(&mut world, 0, |it| {
        it.records = batches().concat().into();
        it.high_watermark = Offset(3);
    });
    world
}

/// Applies a new leader epoch, and lets the leader report that its log ends at offset 1.
fn diverge(world: &mut World, response: fn(&mut Fetched)) {
    world.follow();
    world.run();
    // The fetch of the earlier epoch is still in flight.
    give(world, 4, |_| {});
    give(world, 4, response);
}

fn diverging(fetched: &mut Fetched) {
    fetched.diverging = Some((LeaderEpoch(1), Offset(1)));
}

fn out_of_range(fetched: &mut Fetched) {
    fetched.error = Some(ErrorCode::OffsetOutOfRange);
    fetched.log_end = Offset(1);
}

fn log_end(world: &World) -> i64 {
    world.shard.logs().next().expect("a replica").assigned.0
}

fn set_aside(world: &World) -> Vec<u8> {
    let mut strays = world.disk.names("");
    strays.retain(|it| it.ends_with("-stray"));
    let paths = strays.iter().flat_map(|dir| {
        let names = world.disk.names(dir).into_iter();
        names.map(move |name| format!("{dir}/{name}"))
    });
    paths
        .flat_map(|it| world.disk.bytes(&it).expect("a file"))
        .collect()
}

#[test]
fn follower_keeps_committed_records_that_a_cleanly_elected_leader_lacks() {
    for response in [diverging, out_of_range] {
        let mut world = with_records(following(1));
        world.cluster.elect(1, 0, 2);
        diverge(&mut world, response);
        assert_eq!(log_end(&world), 4);
        let (level, text) = world.notes.last().expect("a message");
        assert!(
            *level == Level::Error && text.contains("offsets 1 to 2"),
            "{text}"
        );

        // The operator gives the records up.
        world
            .cluster
            .config("t", "unclean.leader.election.enable", "true");
        world.follow();
        world.pass(limits::REPLICATION_BACKOFF_MS);
        give(&mut world, 4, response);
        assert_eq!(log_end(&world), 1);
    }
}

#[test]
fn follower_remembers_its_high_watermark_through_a_crash() {
    let mut world = with_records(following(1));
    save_inventory(&mut world);
    let (disk, mut cluster) = end(world, false);
    cluster.elect(1, 0, 2);
    let mut world = start(disk, cluster, false);
    give(&mut world, 4, diverging);
    assert_eq!(log_end(&world), 4);
}

#[test]
fn unclean_election_sets_the_truncated_records_aside() {
    for world in [following(1), following_in_small_segments(1)] {
        let mut world = with_records(world);
        world.cluster.elect_uncleanly(1, 0, 2);
        // A later clean election does not hide it.
        world.cluster.elect(1, 0, 2);
        world.cluster.isr(1, 0, &[1, 2]);
        diverge(&mut world, diverging);
        assert_eq!(log_end(&world), 1);
        assert_eq!(set_aside(&world), batches()[1..].concat());
    }
}

#[test]
fn uncommitted_records_are_truncated_without_a_copy() {
    let mut world = with_records(following(1));
    world.cluster.elect(1, 0, 2);
    diverge(&mut world, |it| {
        it.diverging = Some((LeaderEpoch(1), Offset(3)))
    });
    assert_eq!(log_end(&world), 3);
    assert_eq!(set_aside(&world), []);
}

#[test]
fn follower_that_keeps_committed_records_proposes_itself_only_if_it_is_eligible() {
    let cases: [(&[i32], &[i32], &[i32]); 3] =
        [(&[1, 2], &[], &[1]), (&[2], &[1], &[1]), (&[2], &[], &[])];
    for (isr, elr, proposed) in cases {
        let mut world = with_records(following(1));
        world.cluster.elect(1, 0, 2);
        world.cluster.isr(1, 0, isr);
        world.cluster.elr(1, 0, elr);
        follow_in_new_fetcher(&mut world);
        give(&mut world, 4, |_| {});
        give(&mut world, 4, diverging);
        assert_eq!(log_end(&world), 4);
        assert_eq!(world.proposed(), proposed);
    }
}

/// A follower with one record above its high watermark, which crashes and leaves the ISR. It
/// returns to a leader that lacks that record, and whose broker may have restarted meanwhile.
fn truncate_after_an_absence(mut world: World, has_leader_restarted: bool) -> World {
    world.pass(60_000); // the checkpoints record the offset of its metadata
    let (disk, mut cluster) = end(world, false);
    cluster.isr(1, 0, &[2]);
    if has_leader_restarted {
        cluster.broker(2, "rack");
    }
    cluster.elect(1, 0, 2);
    let mut world = start(disk, cluster, false);
    give(&mut world, 4, ends_at_three);
    assert_eq!(log_end(&world), 3);
    world
}

fn ends_at_three(fetched: &mut Fetched) {
    fetched.diverging = Some((LeaderEpoch(1), Offset(3)));
}

fn with_registered_leader() -> World {
    let mut world = following(1);
    world.cluster.broker(2, "rack");
    world.follow();
    with_records(world)
}

#[test]
fn absent_follower_sets_its_tail_aside_only_if_another_replica_has_restarted() {
    for has_leader_restarted in [false, true] {
        let world = truncate_after_an_absence(with_registered_leader(), has_leader_restarted);
        let expected = &batches()[4 - usize::from(has_leader_restarted)..];
        assert_eq!(set_aside(&world), expected.concat());
        let mut warnings = world.notes.iter().filter(|it| it.0 == Level::Warn);
        let is_reported = warnings.any(|it| it.1.contains("may have been acknowledged"));
        assert_eq!(is_reported, has_leader_restarted, "{:?}", world.notes);
    }
}

#[test]
fn running_follower_counts_only_the_restarts_since_it_left_the_isr() {
    for is_restart_later in [false, true] {
        let mut world = with_registered_leader();
        world.cluster.config("t", "retention.ms", "-1");
        world.follow();
        world.run();
        world.cluster.isr(1, 0, &[2]);
        if is_restart_later {
            world.cluster.broker(2, "rack");
        }
        world.cluster.elect(1, 0, 2);
        follow_in_new_fetcher(&mut world);
        give(&mut world, 4, |_| {});
        give(&mut world, 4, ends_at_three);
        assert_eq!(log_end(&world), 3);
        assert_eq!(set_aside(&world).is_empty(), !is_restart_later);
    }
}

#[test]
fn follower_keeps_only_its_latest_truncated_tails() {
    let mut world = truncate_after_an_absence(with_registered_leader(), true);
    for _ in 0..limits::TRUNCATED_STRAYS {
        world.pass(1);
        give(&mut world, 3, |it| it.records = led(3, 1, &["later"]));
        give(&mut world, 4, ends_at_three);
    }
    let later = led(3, 1, &["later"]).repeat(limits::TRUNCATED_STRAYS);
    assert_eq!(set_aside(&world), later);
}
