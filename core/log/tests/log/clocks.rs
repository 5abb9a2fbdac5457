//! What a log forgets by the wall clock, whatever the clock and the records' timestamps are.

use bytes::Bytes;
use ottla_log::{LogConfig, Start};
use ottla_machine::{Doubt, Gap, Now, Offset, WallMs};
use ottla_record::{Builder, BuilderSettings};

use crate::harness::{World, now_at, plain};

const DAY: i64 = 86_400_000;
const TODAY: i64 = 100 * DAY;

fn batch(sequence: i32, timestamp: i64) -> Bytes {
    let mut builder = Builder::new(BuilderSettings {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence: sequence,
        ..BuilderSettings::default()
    });
    builder.append(timestamp, Some(b"k"), Some(b"v"), &[]);
    builder.finish()
}

fn written(config: &LogConfig, batches: impl IntoIterator<Item = Bytes>) -> World {
    let mut world = World::new(config.clone());
    world.now = now_at(TODAY);
    for batch in batches {
        world.append(batch, 0).expect("appended");
    }
    world.run();
    let end = world.log.written();
    world.log.set_high_watermark(end);
    world
}

/// Runs enough checks to roll the active segment and delete it.
fn retain(world: &mut World, now: Now) {
    world.now = now;
    for _ in 0..3 {
        world.log.retain(now, &mut world.fx, &mut world.events);
        world.run();
    }
    world.log.check();
}

fn crashed(world: World, config: &LogConfig) -> World {
    let start = Start::Recover {
        from: Offset(0),
        log_start: world.log.start_offset(),
        show: false,
    };
    World::opened(world.disk.killed(), config.clone(), start, 1)
}

#[test]
fn retry_with_old_timestamps_is_a_duplicate() {
    let reopenings: [fn(World, &LogConfig) -> World; 3] =
        [|world, _| world, |world, _| world.restarted(), crashed];
    // Retention deletes the second kind of batch.
    for (age, retention_ms, start) in [(2 * DAY, 7 * DAY, 0), (30 * DAY, 0, 2)] {
        for reopen in reopenings {
            let config = LogConfig {
                retention_ms,
                ..LogConfig::default()
            };
            let batches = [batch(0, TODAY - age), batch(1, TODAY - age)];
            let mut world = written(&config, batches.clone());
            retain(&mut world, now_at(TODAY + 1));
            assert_eq!(world.log.start_offset(), Offset(start));
            let mut world = reopen(world, &config);
            retain(&mut world, now_at(TODAY + DAY - 1));
            for (offset, retry) in (0..).zip(batches) {
                let appended = world.append(retry, 0).expect("accepted");
                assert_eq!((appended.duplicate, appended.base), (true, Offset(offset)));
            }
        }
    }
}

#[test]
fn neither_future_timestamps_nor_restarts_keep_a_producer() {
    let config = LogConfig {
        timestamp_after_max_ms: i64::MAX,
        ..LogConfig::default()
    };
    let mut world = written(&config, [batch(0, TODAY + 999 * DAY)]).restarted();
    let entry = world.log.producer_entries().next().expect("a producer");
    assert_eq!(entry.last_timestamp, TODAY + 999 * DAY);
    retain(&mut world, now_at(TODAY + DAY));
    assert_eq!(world.log.producers(), 0);
    // After a replay, the first check starts the period.
    let mut world = crashed(written(&config, [batch(0, TODAY + 999 * DAY)]), &config);
    retain(&mut world, now_at(TODAY));
    retain(&mut world, now_at(TODAY + DAY));
    assert_eq!(world.log.producers(), 0);
}

#[test]
fn clock_in_doubt_deletes_nothing() {
    let ahead = Doubt::Ahead {
        by_ms: 30 * DAY,
        since: WallMs(TODAY + 30 * DAY),
    };
    let mut world = written(&LogConfig::default(), [batch(0, TODAY)]);
    for (doubt, start) in [(Doubt::Unverified, 0), (ahead, 0), (Doubt::None, 1)] {
        let now = now_at(TODAY + 30 * DAY);
        retain(&mut world, Now { doubt, ..now });
        assert_eq!(world.log.start_offset(), Offset(start), "{doubt:?}");
        assert_eq!(world.log.producers() == 0, start == 1, "{doubt:?}");
    }
}

/// The log start offset after retention checks at this time.
fn start_at(world: &mut World, ms: i64) -> i64 {
    world.log.set_high_watermark(world.log.written());
    retain(world, now_at(ms));
    world.log.start_offset().0
}

#[test]
fn backfill_stays_for_the_retention_after_its_arrival() {
    let reopenings: [fn(World, &LogConfig) -> World; 3] =
        [|world, _| world, |world, _| world.restarted(), crashed];
    let config = LogConfig::default();
    for reopen in reopenings {
        for timestamp in [-1, 0, TODAY - 8 * DAY, TODAY] {
            let mut world = written(&config, [plain(1, 100, timestamp)]);
            assert_eq!(start_at(&mut world, TODAY + DAY), 0);
            // Neither the roll nor the shutdown renews the age, although both trim a file.
            world.log.request_roll();
            world.run();
            world.append(plain(1, 100, timestamp), 0).expect("appended");
            world.run();
            assert_eq!(start_at(&mut world, TODAY + 6 * DAY), 0);
            let mut world = reopen(world, &config);
            assert_eq!(start_at(&mut world, TODAY + 7 * DAY), 0);
            assert_eq!(start_at(&mut world, TODAY + 7 * DAY + 1), 1);
            assert_eq!(start_at(&mut world, TODAY + 8 * DAY + 1), 2);
        }
    }
}

#[test]
fn compaction_keeps_the_arrival_of_the_newest_merged_segment() {
    for restarts in [false, true] {
        let config = LogConfig {
            compact: true,
            min_cleanable_dirty_ratio: 0,
            ..LogConfig::default()
        };
        let mut world = written(&config, []);
        for sequence in 0..2 {
            world.now = now_at(TODAY + i64::from(sequence) * DAY);
            world.append(batch(sequence, 0), 0).expect("appended");
            world.run();
            world.log.request_roll();
            world.run();
        }
        assert_eq!(start_at(&mut world, TODAY + 5 * DAY), 0);
        assert_eq!(crate::compaction::clean(&mut world, 1 << 20), 2);
        if restarts {
            world = world.restarted();
        }
        assert_eq!(start_at(&mut world, TODAY + 8 * DAY), 0);
        assert_eq!(start_at(&mut world, TODAY + 8 * DAY + 1), 2);
    }
}

#[test]
fn min_compaction_lag_counts_from_the_arrival() {
    let config = LogConfig {
        compact: true,
        min_compaction_lag_ms: DAY,
        ..LogConfig::default()
    };
    let mut world = written(&config, [batch(0, 0), batch(1, 0)]);
    world.log.request_roll();
    world.run();
    for (age, is_cleanable) in [(DAY - 1, false), (DAY, true)] {
        let ratio = world.log.cleanable(now_at(TODAY + age), &mut world.fx);
        assert_eq!(ratio.is_some(), is_cleanable);
    }
}

#[test]
fn timestamp_in_the_future_keeps_its_segment() {
    let config = LogConfig {
        timestamp_after_max_ms: i64::MAX,
        ..LogConfig::default()
    };
    let mut world = written(&config, [plain(1, 100, TODAY + 30 * DAY)]);
    assert_eq!(start_at(&mut world, TODAY + 37 * DAY), 0);
    assert_eq!(start_at(&mut world, TODAY + 37 * DAY + 1), 1);
}

#[test]
fn arrival_by_a_clock_that_was_ahead_counts_from_the_first_check() {
    let mut world = written(&LogConfig::default(), [plain(1, 100, 0)]).restarted();
    assert_eq!(start_at(&mut world, DAY), 0);
    assert_eq!(start_at(&mut world, 8 * DAY), 0);
    assert_eq!(start_at(&mut world, 8 * DAY + 1), 1);
}

#[test]
fn timestamps_that_stand_still_do_not_keep_one_segment_forever() {
    let mut world = written(&LogConfig::default(), []);
    for day in 0..20 {
        start_at(&mut world, TODAY + day * DAY);
        world.append(plain(1, 100, 0), 0).expect("appended");
        world.run();
    }
    assert_eq!(world.log.start_offset(), Offset(8));
}

#[test]
fn gap_holds_back_retention_but_no_erasure_deadline() {
    let config = LogConfig {
        compact: true,
        max_compaction_lag_ms: DAY,
        ..LogConfig::default()
    };
    let mut world = written(&config, [batch(0, TODAY), batch(1, TODAY)]).restarted();
    world.log.set_high_watermark(Offset(2));
    let mut now = now_at(TODAY + 8 * DAY);
    now.gap = Gap {
        ms: 8 * DAY,
        end: now.wall,
    };
    retain(&mut world, now);
    assert_eq!(world.log.start_offset(), Offset(0));
    assert_eq!(world.log.producers(), 1);
    assert!(world.log.roll_if_overdue(now, &mut world.fx));
}

#[test]
fn follower_deletes_only_below_its_leaders_start_or_what_is_uploaded() {
    for uploads in [false, true] {
        let config = LogConfig {
            segment_bytes: plain(1, 100, 0).len() as u64,
            retention_bytes: 0,
            tiered: uploads,
            uploads,
            ..LogConfig::default()
        };
        let mut world = written(&config, (0..4).map(|_| plain(1, 100, TODAY)));
        world.log.set_follows(true);
        world.log.set_uploaded(Offset(2));
        world.log.advance_start(Offset(1));
        retain(&mut world, now_at(TODAY + 30 * DAY));
        assert_eq!(world.log.start_offset(), Offset(1));
        let first = Offset(if uploads { 2 } else { 1 });
        assert_eq!(world.log.local_start(), first);
        assert_eq!(world.log.segment_base(first.plus(-1)), None);
    }
}

/// A tiered log with a segment for each timestamp, and no upload.
fn tiered(total: (i64, i64), local: (i64, i64), timestamps: &[i64]) -> World {
    let config = LogConfig {
        segment_bytes: plain(1, 100, 0).len() as u64,
        tiered: true,
        uploads: true,
        retention_ms: local.0,
        retention_bytes: local.1,
        total_retention_ms: total.0,
        total_retention_bytes: total.1,
        ..LogConfig::default()
    };
    written(&config, timestamps.iter().map(|it| plain(1, 100, *it)))
}

#[test]
fn leader_applies_the_total_limits_to_segments_that_are_not_uploaded() {
    let two = 2 * plain(1, 100, 0).len() as i64;
    let timestamps = [TODAY - 3 * DAY, TODAY + 1, TODAY - 3 * DAY, TODAY, TODAY];
    for (total, follows, start) in [
        ((-1, -1), false, 0),
        ((-1, two), false, 3),
        ((2 * DAY, -1), false, 0),
        ((DAY, -1), false, 1),
        ((DAY, two), true, 0),
    ] {
        let mut world = tiered(total, (total.0, 0), &timestamps);
        world.log.set_follows(follows);
        retain(&mut world, now_at(TODAY + DAY + 1));
        assert_eq!(world.log.start_offset(), Offset(start), "{total:?}");
        assert_eq!(world.log.segment_base(Offset(start - 1)), None);
        assert!(!world.log.has_remote());
    }
}

#[test]
fn old_local_records_do_not_expire_newer_remote_ones() {
    let mut world = tiered((DAY, -1), (DAY, 0), &[TODAY, TODAY - 3 * DAY, TODAY]);
    world.log.set_uploaded(Offset(1));
    retain(&mut world, now_at(TODAY));
    assert_eq!(world.log.start_offset(), Offset(0));
    assert_eq!(world.log.local_start(), Offset(1));
    retain(&mut world, now_at(TODAY + DAY + 1));
    assert_eq!(world.log.start_offset(), Offset(3));
}

#[test]
fn future_timestamp_does_not_suspend_local_retention() {
    let mut world = tiered((-1, -1), (1000, -1), &[TODAY + 3_000_000, TODAY, TODAY]);
    world.log.set_uploaded(Offset(2));
    retain(&mut world, now_at(TODAY));
    assert_eq!(world.log.local_start(), Offset(0));
    retain(&mut world, now_at(TODAY + 1001));
    assert_eq!(world.log.local_start(), Offset(2));
}
