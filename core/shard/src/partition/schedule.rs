//! The queues and timers in which a replica is already listed, so that it enters each only once.

use ottla_machine::Time;

/// The work that is scheduled for a replica. Only the modules of `partition` change it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Schedule {
    /// Whether it is queued to settle.
    pub is_dirty: bool,
    /// Whether it is queued for the next checkpoint.
    pub has_changed_offsets: bool,
    /// Whether the `flush.ms` timer is set.
    pub has_flush_timer: bool,
    /// The earliest time at which a promoted leader aborts copied transactions again.
    pub next_aborts: Time,
}
