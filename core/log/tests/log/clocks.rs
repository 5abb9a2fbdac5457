//! What a log forgets by the wall clock, whatever the clock and the records' timestamps are.

use bytes::Bytes;
use ottla_log::{LogConfig, Start};
use ottla_machine::{Doubt, Now, Offset, WallMs};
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
    for (age, start) in [(2 * DAY, 0), (30 * DAY, 2)] {
        for reopen in reopenings {
            let config = LogConfig::default();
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
    let timestamps = [TODAY - 3 * DAY, TODAY, TODAY - 3 * DAY, TODAY, TODAY];
    for (total, follows, start) in [
        ((-1, -1), false, 0),
        ((-1, two), false, 3),
        ((DAY, -1), false, 1),
        ((DAY, two), true, 0),
    ] {
        let mut world = tiered(total, (total.0, 0), &timestamps);
        world.log.set_follows(follows);
        retain(&mut world, now_at(TODAY));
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
