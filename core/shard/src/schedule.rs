//! Scheduling state: partitions changed since the last settle, deadlines, and the progress of
//! passes over all partitions.

use std::collections::VecDeque;

use ottla_machine::Timers;

use crate::Timer;

/// See above. Partitions are named by their slots.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schedule {
    /// Partitions that the next settle looks at (H4).
    pub dirty: VecDeque<u32>,
    /// The slots that the last settle visited.
    pub settled: Vec<u32>,
    /// Partitions whose checkpointed offsets are out of date.
    pub offsets_changed: VecDeque<u32>,
    /// Logs to truncate once the checkpoints are saved and no read uses them.
    pub cuts: Vec<u32>,
    pub timers: Timers<Timer>,
    /// Where the pass over all replicas for retention is.
    pub retaining: Option<u32>,
    /// In this pass a log had more to drop than it could.
    pub retention_waits: bool,
    /// A checkpoint is due.
    pub checkpointing: bool,
}
