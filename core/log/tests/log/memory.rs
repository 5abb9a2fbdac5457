//! The memory that a log retains after its writes, and that its reads keep alive.

use bytes::Bytes;
use ottla_log::limits::{CACHE_BYTES, CACHE_MS, QUIET_CACHE_BYTES};
use ottla_log::{LogConfig, Slice};
use ottla_machine::{Offset, Part};

use crate::harness::{World, plain};

/// A log that has written `count` batches of one record at once.
fn after_burst(count: usize, len: usize) -> World {
    let mut world = World::new(LogConfig::default());
    for _ in 0..count {
        world.append(plain(1, len, 999_000), 0).expect("appended");
    }
    world.run();
    world
}

fn read_cached(world: &World, from: i64) -> Slice {
    let log = &world.log;
    let slice = log.read(&world.blocks, Offset(from), log.written(), 1 << 20, true);
    slice.expect("the batches are cached")
}

#[test]
fn written_batch_does_not_keep_its_receive_buffer_alive() {
    for len in [100, 5_000, 50_000] {
        let mut world = World::new(LogConfig::default());
        let batch = plain(1, len, 999_000);
        let buffer = Bytes::from([&batch[..], &[0; 10_000]].concat());
        let slice = || buffer.slice(..batch.len());
        (world.log.append_as_follower(world.now, slice())).expect("appended");
        world.append(slice(), 0).expect("appended");
        world.run();
        assert!(buffer.is_unique(), "a record of {len} bytes");
    }
}

#[test]
fn cache_retains_only_the_end_of_a_large_write() {
    let mut world = after_burst(10_000, 1_000);
    assert!((CACHE_BYTES.most() / 2..CACHE_BYTES.most() * 2).contains(&world.log.cached_bytes()));
    let slice = read_cached(&world, 9_950);
    world.log.trim_cache(0);
    assert_eq!(world.log.cached_bytes(), 0);
    for part in slice.parts.0 {
        let Part::Bytes(bytes) = part else {
            panic!("small batches are in memory")
        };
        // The conversion reuses the entire allocation.
        let owned = Vec::from(bytes);
        assert_eq!(owned.capacity(), owned.len());
    }
}

#[test]
fn cache_frees_a_shared_buffer_only_with_its_last_batch() {
    let mut world = after_burst(20, 1_000);
    world.log.trim_cache(10_000);
    assert_eq!(world.log.cached_bytes(), 0);
}

#[test]
fn cache_holds_large_batches_up_to_its_limit() {
    assert!((100_000..101_000).contains(&after_burst(2, 50_000).log.cached_bytes()));
    let world = after_burst(20, 1_000_000);
    assert!(world.log.cached_bytes() < CACHE_BYTES.most() + 10_000);
    assert_eq!(read_cached(&world, 15).extent, None);
}

#[test]
fn cache_shrinks_when_the_traffic_falls() {
    let mut world = after_burst(2_000, 1_000);
    world.now.mono = world.now.mono.after_ms(CACHE_MS + 1);
    world.append(plain(1, 1_000, 999_000), 0).expect("appended");
    world.run();
    let quiet = QUIET_CACHE_BYTES / 2..QUIET_CACHE_BYTES * 2;
    assert!(quiet.contains(&world.log.cached_bytes()));
}

#[test]
fn batch_that_exceeds_the_cache_is_read_from_its_file() {
    let mut world = World::new(LogConfig {
        max_message_bytes: 2 * CACHE_BYTES.most(),
        ..LogConfig::default()
    });
    for len in [100, CACHE_BYTES.most(), 100] {
        world.append(plain(1, len, 999_000), 0).expect("appended");
    }
    world.run();
    assert!(world.log.cached_bytes() < 10_000);
    assert_eq!(world.contents().len(), 3);
}

#[test]
fn queues_shrink_after_a_burst() {
    let mut world = after_burst(5_000, 1);
    for _ in 0..30 {
        world
            .append(plain(1, 400_000, 999_000), 0)
            .expect("appended");
        world.run();
        world.log.check();
    }
    assert!(world.log.cached_bytes() < CACHE_BYTES.most() + 10_000);
}
