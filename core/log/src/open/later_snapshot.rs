//! Corrects a replay that starts within the compacted part of a log.
//!
//! A producer snapshot may list an open transaction whose marker compaction has since removed. A
//! replay would leave it open, and the last stable offset would never advance. Recovery therefore
//! also loads a later snapshot, and continues with that state once the scan reaches its offset. A
//! truncation into the compacted part leaves none, so the replay starts before that transaction.

use ottla_machine::Offset;

use crate::open::Opening;
use crate::producer_state::Producers;

/// The snapshot that replaces the replayed producer state.
#[derive(Clone, Debug)]
pub(super) enum LaterSnapshot {
    None,
    Loading,
    Loaded(Offset, Producers),
}

impl Opening {
    /// Whether compaction may have removed the marker of a transaction that is now open.
    pub(super) fn may_miss_marker(&self) -> bool {
        let is_compacted = self.log.config.compact || Offset(0) < self.log.compaction.cleaned;
        is_compacted && self.log.producers.has_open_transaction()
    }

    /// Whether the snapshot at `offset` may have such a transaction, and no later one corrects it.
    pub(super) fn is_outdated_by_compaction(&self, offset: i64, producers: &Producers) -> bool {
        let Offset(cleaned) = self.log.compaction.cleaned;
        let later = self.log.snapshots.range(cleaned..).next();
        let is_corrected = later.is_some_and(|it| *it <= self.end.0);
        offset < cleaned && producers.has_open_transaction() && !is_corrected
    }

    /// Queues the snapshots after `offset` that a truncation keeps. The preferred one is last: the
    /// first in the active segment, because a crash may have lost the records of a later one.
    pub(super) fn queue_snapshots_after(&mut self, offset: Offset) {
        let active = self.bases().next_back().unwrap_or(0);
        let preferred = self.log.snapshots.range(active..).next();
        let last = preferred.map_or(self.end.0, |it| self.end.0.min(*it));
        let all = self.log.snapshots.iter().copied();
        self.snapshots = all.filter(|it| offset.0 < *it && *it <= last).collect();
        self.later_snapshot = LaterSnapshot::Loading;
    }

    /// Installs the later snapshot if the scan has read all batches before it.
    pub(super) fn adopt_later_snapshot(&mut self, scanned_to: Offset) {
        if let LaterSnapshot::Loaded(offset, producers) = &mut self.later_snapshot
            && *offset <= scanned_to
        {
            self.log.producers = std::mem::take(producers);
            self.later_snapshot = LaterSnapshot::None;
        }
    }
}
