//! Lost records leave a gap between two segments, but so does compaction. Below the durable end,
//! the inventory tells them apart. Beyond it, a gap in a compacted log is a loss unless one of
//! these may have left it:
//!
//! | cause | how recovery rules it out |
//! |---|---|
//! | a crash during a roll | The log syncs before it rolls. |
//! | a gap in the leader's log | A follower rolls at its log end, unless the gap is too wide. |
//! | a compaction or a truncation | The inventory ends with a segment that must not change. |
//! | Kafka, before it has outdated the inventory | The last segment has records but no index. |

use std::ops::Range;

use ottla_machine::Offset;

use crate::disk::file_names::FileName;
use crate::open::Opening;
use crate::open::segment_scan::{Finding, SegmentScan};
use crate::verifier::TRUNCATED;
use crate::{CorruptRange, Start};

/// A follower rolls after a gap if the gap and the next batch exceed the 31 bits of an index entry.
/// Half of that range is left for the batch.
const WIDE_GAP: i64 = 1 << 30;

impl Opening {
    /// The offsets that are missing between the current segment and the next one.
    ///
    /// Below the recovery point, the inventory shows losses, unless an earlier recovery has marked
    /// them.
    pub(super) fn gap_after(&mut self, scanning: &SegmentScan) -> Option<Finding> {
        let Start::Recover { from, .. } = self.start else {
            return None;
        };
        let from = self.marked_hole.map_or(from, |it| it.min(from));
        let compact = self.log.config.compact;
        let segment = &self.log.segments[&scanning.base];
        let size = segment.size;
        // A compacted segment that is being swapped in overlaps those that it replaces.
        let is_next = |base: &&i64| !compact || segment.end.0 <= **base;
        let offsets = segment.end..Offset(*scanning.rest.iter().find(is_next)?);
        // A gap below the log start offset loses nothing.
        let is_gap = offsets.start.max(self.log_start()) < offsets.end;
        // The gap may date from a time when the topic was compacted.
        let is_cleaned = offsets.start < self.log.compaction.cleaned;
        let is_suspect = scanning.validated && is_gap && from < offsets.end && !is_cleaned;
        let is_loss = is_suspect && (!compact || self.check_compacted_gap(&offsets));
        is_loss.then(|| Finding {
            hole: CorruptRange {
                bytes: size..size + 1,
                offsets,
                why: TRUNCATED,
            },
            is_tail: true,
            is_unreadable: false,
            has_batches: false,
        })
    }

    /// Returns whether a gap in a compacted log is a loss. Otherwise it makes sure that a later
    /// recovery with the same inventory accepts the gap too.
    fn check_compacted_gap(&mut self, gap: &Range<Offset>) -> bool {
        if self.peers.is_some() && self.marked_hole == Some(gap.start) {
            // An earlier recovery has decided. The log may have rolled or been truncated since.
            return true;
        }
        let is_pinned = (self.inventory.segments.last()).is_some_and(|it| 0 < it.bytes);
        let is_unlisted = is_pinned && self.was_durable_to() < gap.end;
        // A log without peers would be truncated at the gap, and no replica could fill it.
        if !is_unlisted || self.peers.is_none() || gap.start.plus(WIDE_GAP) <= gap.end {
            return false;
        }
        // Kafka creates a segment's index before it writes the first batch.
        let last = self.bases().next_back().expect("a segment follows the gap");
        let has_index = self.found.contains_key(&FileName::OffsetIndex(last));
        if !has_index && 0 < self.len_of(last) {
            return self.found.contains_key(&FileName::Snapshot(gap.end.0));
        }
        // The next write removes that evidence. The missing snapshot stands in for it.
        if self.log.snapshots.remove(&gap.end.0) {
            self.corrupt_snapshots.push(gap.end.0);
        }
        false
    }
}
