//! The limits of a share partition and the reasons for their values.

/// The dead-letter requests in flight. Rejected records that are not adjacent take one each.
pub const DEAD_LETTERS: usize = 16;

/// The unavailable offsets that one read may pass over, unless the member wants more records than
/// this. The member receives their batches too, so a longer stretch ends the read.
pub const PASSED_OFFSETS: i64 = 64;

/// The highest offset that stored state may name. It leaves room for sums of offsets and counts.
pub const MAX_OFFSET: i64 = i64::MAX - (1 << 40);

/// How far beyond the start offset a delivery may reach, even to finish a batch. Each offset that
/// is not archived can become a range, and the share coordinator stores at most 32,768 ranges.
pub const IN_FLIGHT: i64 = 30_000;
