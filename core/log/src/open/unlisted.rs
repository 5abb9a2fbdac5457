//! Decides how far recovery trusts the segments that the inventory does not describe. Only their
//! batches show a break in the chain, or a lost transaction index, so recovery validates them.
//!
//! The exception is a log that Kafka or an earlier release has written. Validating it would delay a
//! migration by a read of all data, and its gaps are legitimate. Recovery adopts it as it is.

use ottla_machine::{Emit, Offset, sometimes};

use crate::disk::file_names::{FileName, UNCHAINED, name};
use crate::indexes::{OFFSET_ENTRY, TIME_ENTRY};
use crate::open::Opening;
use crate::segments::Segment;

/// The treatment of segments that the inventory does not describe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unlisted {
    /// The owner stores no inventory, or the log is adopted.
    Trusted,
    /// The inventory is lost, or dates from a compaction.
    Validated,
}

impl Opening {
    /// Determines the base offset up to which segments may follow gaps.
    pub(super) fn find_unchained(&mut self) {
        let markers = self.found.keys().filter_map(|file| match file {
            FileName::Unchained(base) => Some(Offset(*base)),
            _ => None,
        });
        self.log.unchained_to = markers.fold(self.inventory.unchained_to, Offset::max);
        if self.has_preallocated_index() {
            self.log.unchained_to = Offset(i64::MAX);
        }
        if self.log.unchained_to == Offset(i64::MAX) && self.inventory.segments.is_empty() {
            self.unlisted = Unlisted::Trusted;
        }
    }

    /// Whether Kafka has crashed with this log open, possibly before it outdated the inventory. It
    /// preallocates the active segment's index, whereas this log rolls before a time index is full.
    fn has_preallocated_index(&self) -> bool {
        let entries = u64::from(self.log.config.segment_index_bytes) / TIME_ENTRY as u64;
        let index = self.bases().next_back().map(FileName::OffsetIndex);
        let len = index.and_then(|it| self.found.get(&it));
        len.is_some_and(|it| (entries + 1) * (OFFSET_ENTRY as u64) < *it)
    }

    /// Makes the scan start at the first segment that only its batches can vouch for.
    pub(super) fn validate_unlisted(&mut self, fx: &mut impl Emit) {
        let mut segments = self.log.segments.values();
        if let Some(base) = segments.find(|it| self.is_doubtful(it)).map(|it| it.base) {
            sometimes!(fx, "recovery validated a sealed segment that was not listed", if base < self.first);
            self.validate_from(base);
        }
    }

    fn is_doubtful(&self, segment: &Segment) -> bool {
        let base = Offset(segment.base);
        // Only the inventory has the end of the last segment.
        let end = match base < segment.end {
            true => segment.end,
            false => self.inventory.end,
        };
        let is_deleted = base < end && end <= self.log_start();
        if is_deleted || self.lost.contains_key(&base.0) {
            return false;
        }
        if segment.size == 0 {
            let chain = self.log.chain_from(self.log_start());
            return chain.is_break(base..segment.end);
        }
        let listed = &self.inventory.segments;
        let at = listed.binary_search_by_key(&base, |it| it.base);
        let is_described = at.is_ok_and(|at| 1 < listed[at].bytes);
        self.unlisted == Unlisted::Validated && !is_described
    }

    /// Limits the accepted gaps to the segments that the log has now, and updates their marker.
    pub(super) fn adopt_gaps(&mut self) {
        let log = &mut self.log;
        let first = log.segments.keys().next().copied().unwrap_or(0);
        let last = log.active().map_or(0, |it| it.base);
        let base = log.unchained_to.0.min(last);
        let kept = (first < base && !log.config.owner_checks_end).then_some(base);
        log.unchained_to = Offset(kept.unwrap_or(0));
        for file in self.found.keys() {
            if let FileName::Unchained(marked) = *file
                && Some(marked) != kept
            {
                log.doubts.stale_markers.push(name(marked, UNCHAINED));
            }
        }
        if kept.is_some() && !self.found.contains_key(&FileName::Unchained(base)) {
            log.unchain_to(Offset(base));
        }
    }
}
