//! Compaction meets its deadlines without further appends.

use ottla_log::LogConfig;
use ottla_record::{Builder, BuilderSettings};

use crate::compaction::{HOUR, clean, config, records};
use crate::harness::{World, now_at};

/// An idle log with a value and its tombstone in the active segment.
fn with_deleted_value(config: LogConfig, timestamp: i64) -> World {
    let mut world = World::new(config);
    for value in [Some(&b"secret"[..]), None] {
        let mut builder = Builder::new(BuilderSettings::default());
        builder.append(timestamp, Some(b"key"), value, &[]);
        world.append(builder.finish(), 0).expect("appended");
        world.run();
    }
    world
}

/// Lets time pass, and returns the offsets that the cleaner leaves.
fn offsets_after(world: &mut World, ms: i64) -> Vec<i64> {
    world.now = now_at(world.now.wall.0 + ms);
    for _ in 0..2 {
        world.log.set_high_watermark(world.log.written());
        world
            .log
            .retain(world.now, &mut world.fx, &mut world.events);
        world.log.roll_if_overdue(world.now, &mut world.fx);
        world.run();
        clean(world, 1 << 20);
        world.log.remove_tombstones(world.now, &mut world.fx);
        world.run();
    }
    records(world).iter().map(|it| it.offset).collect()
}

#[test]
fn max_compaction_lag_holds_in_an_idle_log_with_any_timestamps() {
    let config = LogConfig {
        min_compaction_lag_ms: 1,
        max_compaction_lag_ms: HOUR,
        min_cleanable_dirty_ratio: 1_000_000,
        timestamp_after_max_ms: i64::MAX,
        ..config()
    };
    let begin = World::new(config.clone()).now.wall.0;
    for timestamp in [0, begin, begin + 1_000 * HOUR] {
        let mut world = with_deleted_value(config.clone(), timestamp);
        assert_eq!(offsets_after(&mut world, 0), [0, 1]);
        assert_eq!(offsets_after(&mut world, HOUR), [0, 1]);
        assert_eq!(offsets_after(&mut world, 1), [1]);
    }
}

#[test]
fn restart_does_not_postpone_the_deadline() {
    let config = LogConfig {
        max_compaction_lag_ms: HOUR,
        ..config()
    };
    let begin = World::new(config.clone()).now;
    let mut world = with_deleted_value(config, begin.wall.0).restarted();
    world.now = begin;
    assert_eq!(offsets_after(&mut world, HOUR + 1), [1]);
}

#[test]
fn tombstone_of_an_idle_log_expires_even_after_a_restart() {
    let config = LogConfig {
        max_compaction_lag_ms: 1,
        ..config()
    };
    for restarts in [false, true] {
        let mut world = with_deleted_value(config.clone(), 0);
        assert_eq!(offsets_after(&mut world, 0), [0, 1]);
        assert_eq!(offsets_after(&mut world, 2), [1]);
        if restarts {
            let (now, cleaned) = (world.now, world.log.cleaned());
            world = world.restarted();
            world.now = now;
            world.log.set_cleaned(cleaned);
        }
        assert_eq!(offsets_after(&mut world, HOUR - 1), [1]);
        assert!(!world.log.has_expired_tombstones(world.now));
        assert_eq!(offsets_after(&mut world, 1), [0; 0]);
        world.now = now_at(world.now.wall.0 + 10 * HOUR);
        assert!(!world.log.has_expired_tombstones(world.now));
    }
}
