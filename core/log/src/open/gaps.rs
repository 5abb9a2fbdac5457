//! Finds a corrupt base offset in the last batch of a replicated log. The CRC does not cover that
//! field and no later batch contradicts it, so the batch seems to follow a gap from compaction.
//! Other replicas would copy it to its wrong offset.
//!
//! Compaction leaves the last segment alone, so a gap there comes from replication or a truncation.
//! The inventory or the next batch must confirm it. Otherwise recovery treats the batch as torn.
//!
//! Invariants:
//! - No effect before confirmation: an unconfirmed batch is neither applied nor rewritten.

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_record::{Batch, Header};

use crate::Log;
use crate::open::Opening;
use crate::open::segment_scan::{ScanEnd, SegmentScan, ValidBatch};
use crate::segments::scan::Scanned;

impl Log {
    /// Makes a log that has just started to open discard its last batch, if that follows a gap and
    /// is not known to be durable. The owner must never have promised such a batch to a leader.
    pub fn distrust_final_gap(&mut self) {
        if let Some(opening) = &mut self.opening {
            opening.distrusts_final_gap = true;
        }
    }
}

impl Opening {
    /// The start of the gap before a batch of the last segment, if that gap needs a confirmation.
    pub(super) fn distrusted_gap(&self, scanning: &SegmentScan, header: &Header) -> Option<Offset> {
        let is_active = scanning.rest.is_empty() && !self.swapped.contains(&scanning.base);
        let start = scanning.expected.max(Offset(scanning.base));
        let follows_gap = scanning.validated && start.0 < header.base_offset;
        (self.distrusts_final_gap && is_active && follows_gap).then_some(start)
    }

    /// Whether only the next batch can confirm the base offset of this one.
    pub(super) fn needs_successor(&self, scanning: &SegmentScan, header: &Header) -> bool {
        let gap = self.distrusted_gap(scanning, header);
        gap.is_some_and(|start| self.was_durable_to() <= start)
    }
}

/// Compares a batch after a gap with the data that follows it. An error ends the scan before it.
pub(super) fn confirm(
    scanning: &mut SegmentScan,
    batch: &ValidBatch,
    next: &Scanned,
) -> Result<(), ScanEnd> {
    let unconfirmed = ScanEnd::UnconfirmedGap(Offset(batch.header.base_offset));
    let next = match next {
        Scanned::Batch { header, bytes, .. } if is_intact(bytes) => header,
        _ => return Err(unconfirmed),
    };
    if batch.header.next_offset() <= next.base_offset {
        return Ok(());
    }
    scanning.follow(batch.position, &batch.header);
    Err(match scanning.corruption(next, false) {
        Some(why) => ScanEnd::Corrupt(why, Offset(next.base_offset)),
        None => unconfirmed,
    })
}

pub(super) fn is_intact(bytes: &Bytes) -> bool {
    Batch::parse(bytes).is_ok_and(|batch| batch.crc_is_right())
}
