//! Limits on the work in one turn and one step. Each component defines the limits of its queues in
//! its own `limits` module.

/// The maximum number of events per turn: large enough for group commit, and small enough not to
/// delay timers.
pub const TURN_EVENTS: usize = 256;

/// The maximum number of received bytes per turn, chosen to fit in the L2 cache.
pub const TURN_BYTES: usize = 1 << 20;

/// The maximum number of extra rounds that handle immediate completions before the driver polls
/// again.
pub const TURN_ROUNDS: usize = 4;

/// The number of bytes that a step may inspect, in addition to one batch. Longer work must be split
/// into slices or offloaded to a job.
pub const STEP_BYTES: usize = 256 << 10;

/// The maximum number of records that a step may inspect.
pub const STEP_RECORDS: usize = 1024;

/// The maximum number of partitions that a step may visit.
pub const STEP_PARTITIONS: usize = 256;
