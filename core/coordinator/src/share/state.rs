//! The stored state of one share partition, and the updates that change it.

use ottla_machine::{LeaderEpoch, Offset};

use super::batches::{StateBatch, combine};

/// The complete state of a share partition, as a snapshot record stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareState {
    /// Counts the snapshots.
    pub snapshot_epoch: i32,
    /// The epoch of the last initialization.
    pub state_epoch: i32,
    /// The epoch of the last leader that has read the state, or -1.
    pub leader_epoch: LeaderEpoch,
    /// The first offset that is not finished, or -1 if no leader has chosen one.
    pub start_offset: Offset,
    /// The number of finished records from the start offset on, or -1 if it is unknown.
    pub delivery_complete_count: i32,
    /// When a request last caused a snapshot, in milliseconds since the epoch.
    pub created_ms: i64,
    /// When the last snapshot was written. It is later than `created_ms` for an idle partition.
    pub written_ms: i64,
    /// The ranges from the start offset on.
    pub batches: Vec<StateBatch>,
}

/// A change to a [`ShareState`], as an update record stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateUpdate {
    /// The epoch of the snapshot that it follows.
    pub snapshot_epoch: i32,
    /// The new leader epoch, or -1.
    pub leader_epoch: LeaderEpoch,
    /// The new start offset, or -1.
    pub start_offset: Offset,
    /// The new number of finished records.
    pub delivery_complete_count: i32,
    /// The ranges that have changed.
    pub batches: Vec<StateBatch>,
}

impl ShareState {
    /// This state after an update.
    pub(super) fn updated(&self, update: &StateUpdate) -> ShareState {
        let start_offset = match update.start_offset {
            Offset(-1) => self.start_offset,
            offset => offset,
        };
        ShareState {
            leader_epoch: self.leader_epoch.max(update.leader_epoch),
            start_offset,
            delivery_complete_count: update.delivery_complete_count,
            batches: combine(self.batches.iter().chain(&update.batches), start_offset),
            ..*self
        }
    }

    /// This state as its next snapshot.
    pub(super) fn into_next_snapshot(self, now_ms: i64) -> ShareState {
        ShareState {
            // Nothing compares snapshot epochs.
            snapshot_epoch: self.snapshot_epoch.wrapping_add(1),
            written_ms: now_ms,
            ..self
        }
    }
}
