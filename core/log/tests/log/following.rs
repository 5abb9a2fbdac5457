//! Following a leader: its batches as they lie there, and a log that is cut where it was another leader's.

use bytes::Bytes;
use ottla_log::{LogConfig, LogPhase, RejectionKind, Start};
use ottla_machine::{LeaderEpoch, Offset};
use ottla_record::{Builder, BuilderSettings};
use ottla_testdisk::Disk;

use crate::world::{World, empty};

/// Three records, as a leader of this epoch has them.
fn batch(base_offset: i64, leader_epoch: i32) -> Bytes {
    let mut builder = Builder::new(BuilderSettings {
        base_offset,
        leader_epoch,
        ..BuilderSettings::default()
    });
    for i in 0..3 {
        builder.append(999_000 + i, Some(b"key"), Some(&[7; 40]), &[]);
    }
    builder.finish()
}

fn small() -> LogConfig {
    LogConfig {
        segment_bytes: 500,
        ..LogConfig::default()
    }
}

#[test]
fn a_leaders_batches_keep_their_offsets_and_epochs_and_may_leave_some_out() {
    let mut world = World::new(small());
    let all = [batch(4, 2), batch(7, 2), batch(20, 5), batch(23, 5)];
    for batch in &all {
        world
            .log
            .append_as_follower(world.now, batch.clone())
            .expect("it follows");
    }
    world.run();
    assert_eq!(world.log.flushed(), Offset(26));
    assert_eq!(world.log.epoch_end(LeaderEpoch(2)).1, Offset(20));
    let mut world = world.restarted();
    let (mut at, mut read) = (4, Vec::new());
    while at < 26 {
        let (bytes, next) = world.read(at, 26, 1).expect("it can be read");
        read.push(bytes);
        at = next;
    }
    assert_eq!(read, all);
    assert_eq!(world.log.latest_epoch(), LeaderEpoch(5));
}

#[test]
fn what_does_not_follow_is_refused() {
    let mut world = World::new(small());
    world
        .log
        .append_as_follower(world.now, batch(4, 2))
        .expect("it follows");
    let mut flipped = batch(7, 2).to_vec();
    flipped[100] ^= 1;
    for (wrong, kind) in [
        (batch(6, 2), RejectionKind::InvalidRecord),
        (batch(7, 1), RejectionKind::InvalidRecord),
        (Bytes::from(flipped), RejectionKind::Corrupt),
    ] {
        let refusal = world
            .log
            .append_as_follower(world.now, wrong)
            .expect_err("refused");
        assert_eq!(refusal.kind, kind, "{}", refusal.message);
    }
    assert_eq!(world.log.assigned(), Offset(7));
}

/// Five segments, all of epoch 2 up to 9 and of 3 behind it.
fn written() -> Disk {
    let mut world = World::over(empty(), small(), Start::Absent, 1);
    for nth in 0..12 {
        let epoch = if nth < 3 { 2 } else { 3 };
        let batch = batch(nth * 3, epoch);
        world
            .log
            .append_as_follower(world.now, batch)
            .expect("it follows");
    }
    world.stop();
    world.disk.killed()
}

#[test]
fn a_log_that_is_cut_stays_cut_wherever_the_power_goes() {
    for (end, kept) in [(9, 9), (10, 9), (12, 12), (36, 36)] {
        let whole = World::cut(written(), small(), 9, end, 1).performed;
        for moment in 0..=whole {
            let mut world = World::cutting(written(), small(), 9, end, 2 + moment as u64);
            while world.performed < moment && world.log.phase() == LogPhase::Opening {
                world.settle();
                world.perform();
            }
            let mut rng = world.rng.clone();
            let disk = world.disk.cut(&mut rng);
            // What was cut off may be there, or be torn; it is cut off again.
            let mut world = World::cut(disk, small(), 9, end, 1);
            assert_eq!(world.log.assigned(), Offset(kept), "{end} at {moment}");
            let last = if kept > 9 { 3 } else { 2 };
            assert_eq!(world.log.latest_epoch(), LeaderEpoch(last));
            world
                .log
                .append_as_follower(world.now, batch(kept, 4))
                .expect("it follows");
            world.run();
            let mut disk = world.disk.cut(&mut rng);
            let start = Start::Recover {
                from: Offset(kept + 3),
                log_start: Offset(0),
                show: false,
            };
            disk = World::opened(disk, small(), start, 1).disk;
            let mut world = World::opened(disk.killed(), small(), start, 1);
            let read = world.contents();
            let ends = read.last().map(|(base, _)| base + 3);
            assert_eq!(ends, Some(kept + 3), "{end} at {moment}");
        }
    }
}
