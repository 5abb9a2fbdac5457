//! Determines which part of a log was durable before it was opened, and which corrupt batches stay
//! in the log.

use ottla_machine::Offset;
use ottla_record::Header;

use crate::Start;
use crate::open::Opening;
use crate::open::segment_scan::SegmentScan;

impl Opening {
    /// The offset below which the log was durable at startup. A crash cannot explain corruption
    /// below it.
    pub(crate) fn was_durable_to(&self) -> Offset {
        match self.start {
            Start::Recover { from, .. } if !self.log.config.was_durable => {
                from.max(self.inventory.end)
            }
            _ => Offset(i64::MAX),
        }
    }

    /// Whether a batch with a checksum mismatch stays in the log; see
    /// [`crate::LogConfig::keeps_corrupt_batches`]. The batch must have been durable and have valid
    /// offsets for its position.
    pub(crate) fn keeps_corrupt_batches(&self, scanning: &SegmentScan, header: &Header) -> bool {
        self.log.config.keeps_corrupt_batches
            && !scanning.resumed
            && header.next_offset() <= self.was_durable_to().0
            && scanning.fits(header, false)
    }

    /// Skips a corrupt batch that stays in the log. It occupies its offsets, but does not affect
    /// leader epochs or producer state.
    pub(crate) fn skip_corrupt_batch(&mut self, scanning: &mut SegmentScan, header: &Header) {
        if !scanning.validated {
            return;
        }
        if let Some(segment) = self.log.segments.get_mut(&scanning.base) {
            segment.add(header, self.log.config.index_interval_bytes);
            segment.unverified = segment.size;
        }
        scanning.expected = Offset(header.next_offset());
    }
}
