//! A log that is closed and opened again, for a truncation or a move, keeps its offsets.

use ottla_machine::{Dir, DiskOp, Fault, LeaderEpoch, Offset};
use ottla_record::{BuilderSettings, COMMIT, Compression, control_batch, end_transaction_value};
use ottla_shard::{Answer, Query, ShardCommand};

use crate::disk::ROOT;
use crate::replication::{answer, following, give, led, replicating};
use crate::world::{SECOND, Setting, World, batch, list, partition, read_at};

fn two_directories(seed: u64) -> Setting {
    Setting {
        second: true,
        ..Setting::clean(seed)
    }
}

/// A follower with high watermark 3. It has a record, a transaction at 1 and 2, its marker, and
/// another record.
fn follower(seed: u64) -> World {
    let mut world = World::new(two_directories(seed));
    world.cluster.topic_on("t", 1, 1, &[1, 2], &[1, 2]);
    (0..2).for_each(|_| world.cluster.elect(1, 0, 2));
    let mut world = world.up();
    world.run();
    let at = |base_offset, base_sequence| BuilderSettings {
        base_offset,
        base_sequence,
        leader_epoch: 1,
        producer_id: 7,
        producer_epoch: 0,
        transactional: true,
        ..BuilderSettings::default()
    };
    let batches = [
        led(0, 1, &["first"]),
        batch(&["a", "b"], Compression::None, at(1, 0), 1000),
        control_batch(at(3, -1), 1000, &[(COMMIT, &end_transaction_value(0))]),
        led(4, 1, &["last"]),
    ];
    give(&mut world, 0, |it| {
        (it.records, it.high_watermark) = (batches.concat().into(), Offset(3))
    });
    world
}

/// Elects node 2 uncleanly, which lets the follower truncate committed records.
fn follow_unclean_leader(world: &mut World) {
    world.cluster.elect_uncleanly(1, 0, 2);
    world.cluster.isr(1, 0, &[1, 2]);
    world.follow();
    world.run();
    // The fetch of the earlier epoch is still in flight.
    give(world, 5, |_| {});
}

fn lead(world: &mut World) {
    world.cluster.elect(1, 0, 1);
    world.follow();
}

/// The high watermark and the last stable offset.
fn offsets(world: &mut World) -> (i64, i64) {
    let read = world.answer_read(read_at(1, 0, 0)).expect("it leads");
    (read.high_watermark.0, read.last_stable_offset.0)
}

/// The replica's log directory, and the other one.
fn directories(world: &mut World) -> (Dir, Dir) {
    match world.query(1, 0, Query::Location) {
        Answer::Location(place) if place.dir == ROOT => (ROOT, SECOND),
        Answer::Location(_) => (SECOND, ROOT),
        other => panic!("{other:?}"),
    }
}

pub fn start_move(world: &mut World, to: Dir, turns: u64) {
    let (ticket, query) = (world.ticket(), Query::Relocate(to));
    world.ask(ShardCommand::Query(ticket, partition(1, 0), query));
    for _ in 0..turns {
        world.turn();
    }
}

#[test]
fn truncation_keeps_the_high_watermark_and_the_last_stable_offset() {
    // The truncation keeps the marker, removes it, or removes the transaction's batch too.
    for (to, end, before, after) in [
        (4, 4, (3, 1), (4, 4)),
        (3, 3, (3, 1), (3, 1)),
        (2, 1, (1, 1), (1, 1)),
    ] {
        let mut world = follower(4);
        follow_unclean_leader(&mut world);
        give(&mut world, 5, |it| {
            it.diverging = Some((LeaderEpoch(1), Offset(to)))
        });
        lead(&mut world);
        assert_eq!(offsets(&mut world), before, "truncated to {to}");
        world.answer_read(replicating(2, end)).expect("it leads");
        world.run();
        assert_eq!(offsets(&mut world), after, "truncated to {to}");
    }
}

#[test]
fn truncated_transaction_does_not_hold_back_later_records() {
    let mut world = follower(5);
    follow_unclean_leader(&mut world);
    give(&mut world, 5, |it| {
        it.diverging = Some((LeaderEpoch(1), Offset(1)))
    });
    give(&mut world, 1, |it| {
        (it.records, it.high_watermark) = (led(1, 2, &["new"]), Offset(2))
    });
    lead(&mut world);
    assert_eq!(offsets(&mut world), (2, 2));
}

#[test]
fn move_keeps_the_high_watermark_and_the_last_stable_offset() {
    let mut world = follower(6);
    let (_, to) = directories(&mut world);
    start_move(&mut world, to, 0);
    world.pass(2_000);
    assert_eq!(directories(&mut world).0, to);
    lead(&mut world);
    assert_eq!(offsets(&mut world), (3, 1));
}

#[test]
fn move_starts_again_after_a_truncation() {
    for turns in 0..60 {
        let mut world = follower(turns);
        let (_, to) = directories(&mut world);
        start_move(&mut world, to, turns);
        answer(&mut world, 5, |it| {
            it.diverging = Some((LeaderEpoch(1), Offset(4)))
        });
        (0..5).for_each(|_| world.pass(1_000));
        assert_eq!(directories(&mut world).0, to, "{turns} turns");
    }
}

#[test]
fn shutdown_after_a_failed_move_keeps_the_log_start_offset() {
    let mut failed = 0;
    for seed in 0..120 {
        let mut world = World::new(two_directories(seed));
        world.cluster.topic("t", 1, 1);
        let mut world = world.up();
        for value in ["deleted", "kept"] {
            world.produce(1, 0, -1, value);
        }
        world.run();
        world.query(1, 0, Query::DeleteRecords { before: 1 });
        let (_, to) = directories(&mut world);
        world.disk.fails = Some((seed / 4, Fault::Full));
        start_move(&mut world, to, 0);
        let has_failed = |world: &World| {
            let mut notes = world.notes.iter();
            notes.any(|(_, text)| text.contains("request the move again"))
        };
        world.turn();
        while !has_failed(&world) && !world.is_idle() {
            world.turn();
        }
        failed += u32::from(has_failed(&world));
        world.disk.fails = None;
        for _ in 0..2 + 2 * (seed % 4) {
            world.turn();
        }
        let clean = world.stop();
        let (media, cluster) = world.killed();
        let setting = Setting {
            clean,
            ..two_directories(seed)
        };
        let mut world = World::over(media, cluster, setting).up();
        match world.query(1, 0, list(-2)) {
            Answer::Offset { offset, .. } => assert_eq!(offset, Offset(1), "seed {seed}"),
            other => panic!("seed {seed}: {other:?}"),
        }
    }
    assert!(failed > 10, "only {failed} moves failed");
}

#[test]
fn directory_that_vanishes_during_a_truncation_is_a_loss() {
    for turns in 0.. {
        // No inventory lists the records yet.
        let mut world = following(1);
        give(&mut world, 0, |it| {
            let batches = [led(0, 1, &["committed"]), led(1, 1, &["diverged"])];
            (it.records, it.high_watermark) = (batches.concat().into(), Offset(1));
        });
        answer(&mut world, 2, |it| {
            it.diverging = Some((LeaderEpoch(1), Offset(1)))
        });
        for _ in 0..turns {
            world.happen();
            world.settle();
        }
        // Once the log has its files again, only a roll or the scrubber can notice.
        let is_listing = |op: &DiskOp| matches!(op, DiskOp::List { .. });
        let is_last = world.issued().any(is_listing);
        world.remove_directory("t-0");
        world.run();
        let replica = world.replica();
        let unconfirmed_end = replica.replica().and_then(|it| it.log().unconfirmed_end());
        let is_noticed = replica.damaged || unconfirmed_end.is_some();
        assert!(is_noticed, "{turns}: {:?}", world.notes);
        if is_last {
            return;
        }
    }
}
