//! Appending as a follower, and truncating a log that diverges from the leader's.

use bytes::Bytes;
use ottla_log::{LogConfig, LogPhase, RejectionKind, Start};
use ottla_machine::{LeaderEpoch, Offset};
use ottla_record::{ABORT, Builder, BuilderSettings};
use ottla_testdisk::Disk;

use crate::compaction::{marker, transactional};
use crate::harness::{World, drop_file, empty, put};

/// A batch of three records, as written by the leader of this epoch.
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
fn replicated_batches_keep_their_offsets_epochs_and_gaps() {
    let mut world = World::new(small());
    let all = [batch(4, 2), batch(7, 2), batch(20, 5), batch(23, 5)];
    for batch in &all {
        world
            .log
            .append_as_follower(world.now, batch.clone())
            .expect("the batch follows the log");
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
fn batch_that_does_not_follow_the_log_is_rejected() {
    let mut world = World::new(small());
    world
        .log
        .append_as_follower(world.now, batch(4, 2))
        .expect("the batch follows the log");
    let mut flipped = batch(7, 2).to_vec();
    flipped[100] ^= 1;
    for (wrong, kind) in [
        (batch(6, 2), RejectionKind::InvalidRecord),
        (batch(7, 1), RejectionKind::InvalidRecord),
        (Bytes::from(flipped), RejectionKind::Corrupt),
    ] {
        let rejection = world
            .log
            .append_as_follower(world.now, wrong)
            .expect_err("refused");
        assert_eq!(rejection.kind, kind, "{}", rejection.message);
    }
    assert_eq!(world.log.assigned(), Offset(7));
}

/// Five segments, with epoch 2 up to offset 9 and epoch 3 after it.
fn written() -> Disk {
    let mut world = World::over(empty(), small(), Start::Absent, 1);
    for nth in 0..12 {
        let epoch = if nth < 3 { 2 } else { 3 };
        let batch = batch(nth * 3, epoch);
        world
            .log
            .append_as_follower(world.now, batch)
            .expect("the batch follows the log");
    }
    world.stop();
    world.disk.killed()
}

#[test]
fn truncation_survives_a_power_failure_at_any_step() {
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
            // The truncated data may reappear, intact or torn, and is then truncated again.
            let mut world = World::cut(disk, small(), 9, end, 1);
            assert_eq!(world.log.assigned(), Offset(kept), "{end} at {moment}");
            let last = if kept > 9 { 3 } else { 2 };
            assert_eq!(world.log.latest_epoch(), LeaderEpoch(last));
            world
                .log
                .append_as_follower(world.now, batch(kept, 4))
                .expect("the batch follows the log");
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

#[test]
fn truncation_within_a_durable_batch_is_no_loss() {
    let world = World::cut(written(), small(), 10, 10, 1);
    assert_eq!(world.log.assigned(), Offset(9));
}

#[test]
fn truncation_into_compacted_data_reopens_no_transaction() {
    let config = || LogConfig {
        compact: true,
        segment_bytes: 100,
        ..LogConfig::default()
    };
    let mut world = World::new(config());
    let batches = [
        transactional(1, 0, 0, &["a"]),
        marker(1, 1, ABORT),
        batch(2, 0),
        batch(5, 0),
        batch(8, 0),
    ];
    for batch in &batches {
        let appended = world.log.append_as_follower(world.now, batch.clone());
        appended.expect("the batch follows the log");
        world.run();
    }
    world.stop();
    // Compaction removes the aborted batch, and later merges the marker's segment without it.
    let mut disk = world.disk.killed();
    for name in disk.names("t-0") {
        let is_merged = [2, 5]
            .iter()
            .any(|it| name.starts_with(&format!("{it:020}")));
        if is_merged || name.ends_with("index") {
            drop_file(&mut disk, &format!("t-0/{name}"));
        }
    }
    put(&mut disk, &format!("t-0/{:020}.log", 0), &[]);
    let merged = batches[2..4].concat();
    put(&mut disk, &format!("t-0/{:020}.log", 1), &merged);

    let mut world = World::cutting(disk, config(), 5, 5, 1);
    world.log.set_cleaned(Offset(5));
    world.run();
    // The snapshot that lists the transaction must not return after a crash either.
    let start = Start::Recover {
        from: Offset(5),
        log_start: Offset(0),
        show: false,
    };
    let restarted = World::opened(world.disk.clone().killed(), config(), start, 1);
    for mut world in [world, restarted] {
        assert_eq!(world.log.assigned(), Offset(5));
        world.log.set_high_watermark(Offset(5));
        assert_eq!(world.log.first_unstable_offset(), None);
    }
}
