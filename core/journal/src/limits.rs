//! The journal's limits.

use ottla_machine::{Limit, Switch};

/// The number of concurrent syncs from which a generation starts. Fewer are as fast without it.
pub const CONCURRENT_SYNCS: Limit = Limit::new("syncs that start a journal generation", 3, 1);

/// The most unsynced bytes of one segment that go through the journal. The owner may set a
/// lower limit.
pub const SEGMENT_BYTES: Limit = Limit::new("journaled bytes of a segment", 128 << 10, 512);

/// The most buffers in those bytes.
pub const SEGMENT_BUFFERS: usize = 256;

/// The most bytes that are held in memory for syncs that have not been requested yet.
pub const RETAINED_BYTES: Limit = Limit::new("bytes retained for the journal", 16 << 20, 4 << 10);

/// How long they are held, in milliseconds. Waiters request a sync much sooner.
pub const RETAINED_MS: i64 = 1000;

/// The interval of sweeps, in milliseconds. A retained slice keeps its request or fetch response
/// alive, so the second sweep that finds it copies it. Most are committed before that.
pub const SWEEP_MS: i64 = 100;

/// A sweep is also due after writes of this many bytes, which bounds the buffers that are kept alive.
pub const SWEEP_BYTES: Limit = Limit::new("bytes written between sweeps", 32 << 20, 4 << 10);

/// A block ends with the entry that brings it to this size, so that a replay reads it at once.
pub const BLOCK_BYTES: Limit = Limit::new("bytes of a journal block", 256 << 10, 1);

/// The most entries for which a block reserves memory in advance.
pub(crate) const EXPECTED_ENTRIES: usize = 256;

/// A bound on the size of a block. The last term covers the header, and the last entry's table and
/// anchor.
pub(crate) fn largest_block(switch: Switch) -> u64 {
    (BLOCK_BYTES.of(switch) + SEGMENT_BYTES.of(switch) + (4 << 10)) as u64
}

/// The size of a read during replay. It exceeds the largest block.
pub const READ_BYTES: u32 = 1 << 20;

/// A generation is retired at this size, which bounds disk usage and the time of a replay.
pub const GENERATION_BYTES: Limit = Limit::new("bytes of a journal generation", 64 << 20, 1 << 10);

/// A generation is retired at this age, in milliseconds. The kernel has written back most of its
/// segments by then.
pub const GENERATION_MS: Limit = Limit::new("age of a journal generation", 30_000, 50);

/// A journal file grows by this many zeros at a time. A sync that does not change the file's length
/// needs no commit of the file system's metadata.
pub const GROWTH_BYTES: Limit = Limit::new("growth of a journal file", 512 << 10, 1);

/// The most segments that a retirement syncs at a time. A driver runs them in parallel, and they
/// delay the journal's own, so only an urgent retirement uses all of this.
pub const RETIRED_SEGMENTS: Limit = Limit::new("segments retired at a time", 1024, 1);

/// The segments that a replay has open at a time.
pub const REPLAYED_SEGMENTS: Limit = Limit::new("segments replayed at a time", 64, 1);

/// How long the journal is bypassed after a lack of disk space or descriptors, in milliseconds.
pub const PAUSE_MS: i64 = 10_000;

/// The backoff before another attempt to erase a generation, in milliseconds.
pub const RETRY_MS: i64 = 20;
