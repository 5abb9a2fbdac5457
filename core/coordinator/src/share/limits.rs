//! Share coordinator limits and the reason for each.

use ottla_machine::Limit;

/// The ranges in one share partition's state. A leader has at most 30,000 records in flight, and
/// a snapshot of this many ranges still fits a record batch of the default size.
pub const STATE_BATCHES: usize = 32_768;

/// Snapshots or tombstones that upkeep writes per slice.
pub const UPKEEP_RECORDS: Limit = Limit::new("share states rewritten in one go", 256, 1);

/// The ranges after which a slice of snapshots ends early. Each takes 20 bytes.
pub const UPKEEP_BATCHES: usize = 4_096;
