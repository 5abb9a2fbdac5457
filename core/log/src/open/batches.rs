//! Validates the batches that recovery reads, and rebuilds leader epochs, producer state and
//! transactions from them.
//!
//! Batches accepted beyond the recovery point are rewritten before they are synced. A failed sync
//! may have left their pages readable and marked clean in the page cache, but missing from the
//! disk. A later sync would skip those pages, and the loss would show only after a power failure.

use bytes::Bytes;
use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, LeaderEpoch, Offset};
use ottla_record::{Header, crc32c};

use crate::disk::ops::PendingOp;
use crate::open::segment_scan::{ScanEnd, SegmentScan};
use crate::open::{Opening, OpeningStage};
use crate::segments::{Newest, newest_timestamp};
use crate::transactions::marker;
use crate::{LogEvent, Start};

impl Opening {
    pub(super) fn validate_batch(
        &self,
        scanning: &mut SegmentScan,
        header: &Header,
        bytes: &[u8],
        replaces: bool,
    ) -> Result<(), BatchError> {
        if let Some(promised) = scanning.promised.take()
            && header.last_offset() != promised
        {
            return Err(BatchError::Batch(
                "the offset index points to a different batch",
            ));
        }
        let newest = self.log.segments.get(&scanning.base).and_then(|s| s.newest);
        let older = |newest: Newest| {
            newest.offset >= header.last_offset() && newest.timestamp < newest_timestamp(header)
        };
        if scanning.resumed && newest.is_some_and(older) {
            return Err(BatchError::Batch(
                "the time index is missing the batch's timestamp",
            ));
        }
        let crc = crc32c(&bytes[21..]);
        if crc != header.crc {
            return Err(BatchError::Batch("CRC mismatch"));
        }
        if self.skips_durable_end(scanning, header) {
            return Err(BatchError::Batch("its base offset is too high"));
        }
        match scanning.fits(header, replaces) {
            true => Ok(()),
            false => Err(BatchError::Place),
        }
    }

    pub(super) fn take_batch(
        &mut self,
        scanning: &mut SegmentScan,
        header: &Header,
        bytes: Bytes,
        out: &mut Vec<LogEvent>,
    ) {
        if scanning.validated {
            if let Some(segment) = self.log.segments.get_mut(&scanning.base) {
                segment.add(header, self.log.config.index_interval_bytes);
            }
            let epoch = LeaderEpoch(header.partition_leader_epoch);
            let base = Offset(header.base_offset);
            if self.epochs_known_to() <= base {
                self.log.epochs.found(epoch, base);
            }
            scanning.expected = Offset(header.next_offset());
        }
        self.adopt_later_snapshot(Offset(header.base_offset));
        if header.has_producer_id() && header.base_offset >= scanning.applied.0 {
            scanning.applied = Offset(header.next_offset());
            match marker(header, &bytes) {
                Some(marker) => _ = self.log.end_of(header, marker),
                None if !header.is_control() => {
                    self.log.producers.apply(header);
                }
                None => {}
            }
        }
        if let Start::Recover {
            show: true,
            log_start,
            ..
        } = self.start
            && header.next_offset() > log_start.0
        {
            out.push(LogEvent::Batch(bytes));
        }
    }

    /// Rewrites the batches collected in this slice.
    pub(super) fn write_again(&mut self, scanning: &mut SegmentScan, fx: &mut impl Emit) {
        let bytes = std::mem::take(&mut scanning.again);
        if bytes.is_empty() {
            return;
        }
        let write = DiskOp::Write {
            file: scanning.file,
            at: scanning.again_at,
            bytes,
        };
        scanning.writing_again += 1;
        self.log.ops.issue(PendingOp::WrittenAgain, write, fx);
    }

    /// Handles the completion of a rewrite. Opening depends on its success, because a sync cannot
    /// make unwritten data durable.
    pub(super) fn on_written_again(
        &mut self,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        match (&result, &mut self.stage) {
            (Ok(_), OpeningStage::Scanning(scanning)) => scanning.writing_again -= 1,
            (Ok(_), OpeningStage::SettingAside(aside)) => aside.scanning.writing_again -= 1,
            _ => self.on_step(seq, result, fx, out),
        }
    }
}

/// Queues a batch for rewriting unless it is known to be durable.
pub(super) fn queue_rewrite(
    opening: &Opening,
    scanning: &mut SegmentScan,
    position: u64,
    header: &Header,
    bytes: &Bytes,
) {
    let Start::Recover { from, .. } = opening.start else {
        return;
    };
    if scanning.validated && header.next_offset() > from.max(opening.inventory.end).0 {
        if scanning.again.is_empty() {
            scanning.again_at = position;
        }
        scanning.again.push(bytes.clone());
    }
}

/// The reason a complete batch failed validation.
pub(super) enum BatchError {
    Batch(&'static str),
    /// Its offsets are invalid for its position in the log.
    Place,
}

/// Classifies a batch with out-of-order offsets. The cause may be a corrupt base offset in an
/// earlier batch.
pub(super) fn misplaced(
    scanning: &SegmentScan,
    position: u64,
    header: &Header,
    durable: Offset,
) -> ScanEnd {
    let corruption = scanning.corruption(header, header.next_offset() <= durable.0);
    match corruption.filter(|_| !scanning.resumed) {
        Some(why) => ScanEnd::Corrupt(why, Offset(header.base_offset)),
        None => {
            let (first, last) = (header.base_offset, header.last_offset());
            let why = format!(
                "batch offsets {first}..={last} are invalid where offset {} is expected",
                scanning.expected
            );
            bad(scanning, position, &why)
        }
    }
}

/// Classifies an invalid batch. If the scan started from an index entry, the index may be wrong and
/// the scan restarts; otherwise, the batch may mark the end of the log.
pub(super) fn bad(scanning: &SegmentScan, position: u64, why: &str) -> ScanEnd {
    if scanning.resumed {
        ScanEnd::Restart
    } else {
        ScanEnd::Invalid(position, why.to_owned())
    }
}
