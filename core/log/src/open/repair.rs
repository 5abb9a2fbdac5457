//! Repairs corruption in the batch header fields that the checksum does not cover: the length, the
//! magic and the base offset.
//!
//! - *Length and magic* are repaired in every log. A wrong length hides all later batches. The
//!   correct length is the one at which the checksum matches.
//! - *Other corruption* is handled only in the durable part of a log with
//!   [`crate::LogConfig::keeps_corrupt_batches`]. All bytes up to the next valid batch become one
//!   batch with an invalid checksum. A base offset that is too high is corrected if a single
//!   flipped bit explains it.
//!
//! ```text
//! invalid batch -> Reading (its bytes) -> Repaired (overwrite the header) -> rescan from it
//!                                      -> no repair found -> rescan from it, unchanged
//! ```
//!
//! Invariants:
//! - Valid batches stay: no valid batch is overwritten or hidden, unless it has an earlier offset
//!   than expected. Such a batch may be a misplaced old copy, and a reader would mistake its
//!   commits for new ones.
//! - One attempt: repair is attempted at most once per position.

use bytes::Bytes;
use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, Level, Offset, sometimes};
use ottla_record::{
    Batch, HEADER_LEN, Header, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP, crc32c,
};

use crate::Start;
use crate::disk::ops::PendingOp;
use crate::limits::REPAIR_BYTES;
use crate::open::segment_scan::{RepairStep, SegmentScan, unflipped};
use crate::open::{Opening, OpeningStage};
use crate::segments::scan::Scan;

/// The positions at which a batch's length field and checksum field end.
const LENGTH_END: usize = 12;
const CRC_END: usize = 21;

/// The number of later valid batches to try as the end of a corrupt batch. One is not enough,
/// because records may contain embedded batches.
const ENDS: usize = 16;

/// The maximum total size of the candidate batches whose checksums are verified.
const VALIDATED_BYTES: usize = 16 * REPAIR_BYTES as usize;

impl Opening {
    /// Reads the bytes at the position of an invalid batch, to attempt a repair.
    pub(crate) fn start_repair(
        &mut self,
        mut scanning: SegmentScan,
        position: u64,
        fx: &mut impl Emit,
    ) {
        let left = scanning.end().saturating_sub(position);
        let op = DiskOp::Read {
            file: scanning.file,
            at: position,
            len: left.min(REPAIR_BYTES) as u32,
        };
        self.log.ops.issue(PendingOp::Opening, op, fx);
        scanning.repair_step = Some(RepairStep::Reading(position));
        self.stage = OpeningStage::Scanning(Box::new(scanning));
    }

    /// Handles the completion of a read or write at or after an invalid batch.
    pub(crate) fn on_repair_step(
        &mut self,
        scanning: &mut SegmentScan,
        repair_step: RepairStep,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Result<(), Fault> {
        match (repair_step, result?) {
            (RepairStep::LaterEpochs, DiskOutput::Read(bytes)) => {
                if let Some(later_epochs) = &mut scanning.later_epochs {
                    later_epochs.feed(&bytes);
                }
                self.search_later_epochs(scanning, fx);
            }
            (RepairStep::Reading(position), DiskOutput::Read(bytes)) => {
                scanning.zeros = bytes.iter().all(|byte| *byte == 0);
                match self.repaired(scanning, position, &bytes, fx) {
                    Some(header) => {
                        let op = DiskOp::Write {
                            file: scanning.file,
                            at: position,
                            bytes: vec![Bytes::copy_from_slice(&header.to_bytes())],
                        };
                        self.log.ops.issue(PendingOp::Opening, op, fx);
                        scanning.repair_step = Some(RepairStep::Repaired(position));
                    }
                    None => self.resume_scan(scanning, position, fx),
                }
            }
            (RepairStep::Moved, DiskOutput::Done) => self.rescan_segment(scanning, fx),
            (RepairStep::Repaired(position), DiskOutput::Done) => {
                scanning.later_epochs = None;
                self.resume_scan(scanning, position, fx);
            }
            _ => return Err(Fault::Broken),
        }
        Ok(())
    }

    /// Overwrites a base offset that the following batches show to be too high with `offset`.
    pub(crate) fn repair_base_offset(
        &mut self,
        mut scanning: SegmentScan,
        (position, offset): (u64, i64),
        fx: &mut impl Emit,
    ) {
        self.warn_repaired(&scanning, position, offset, fx);
        let op = DiskOp::Write {
            file: scanning.file,
            at: position,
            bytes: vec![Bytes::copy_from_slice(&offset.to_be_bytes())],
        };
        self.log.ops.issue(PendingOp::Opening, op, fx);
        scanning.repair_step = Some(RepairStep::Moved);
        self.stage = OpeningStage::Scanning(Box::new(scanning));
    }

    /// Resumes the scan at `position` and records that repair was attempted there.
    fn resume_scan(&mut self, scanning: &mut SegmentScan, position: u64, fx: &mut impl Emit) {
        scanning.repair_tried_at = Some(position);
        scanning.over = None;
        scanning.scan = Some(Scan::new(
            scanning.file,
            position,
            scanning.end(),
            self.log.switch,
        ));
        self.read_next_chunk(scanning, fx);
    }

    /// The repaired header for `position`, if one can be determined.
    fn repaired(
        &mut self,
        scanning: &SegmentScan,
        position: u64,
        bytes: &[u8],
        fx: &mut impl Emit,
    ) -> Option<Header> {
        let place = CorruptRange {
            bytes,
            whole: position + bytes.len() as u64 == scanning.end(),
            expected: scanning.expected,
        };
        if let Some(header) = place.by_checksum() {
            sometimes!(fx, "a batch length was repaired from the CRC");
            let text = format!(
                "repaired the corrupt batch length in segment {} at position {position}; no \
                 data was lost",
                scanning.base
            );
            self.log.note(Level::Warn, &text, fx);
            return Some(header);
        }
        if !self.log.config.keeps_corrupt_batches || scanning.expected >= self.was_durable_to() {
            return None;
        }
        let durable = match self.start {
            Start::Recover { from, .. } => Some(from),
            _ => None,
        };
        let header = place.joined(scanning.rest.front().copied().map(Offset).or(durable))?;
        self.warn_repaired(scanning, position, header.base_offset, fx);
        Some(header)
    }

    fn warn_repaired(
        &self,
        scanning: &SegmentScan,
        position: u64,
        offset: i64,
        fx: &mut impl Emit,
    ) {
        let base = scanning.base;
        let text = format!(
            "segment {base} was corrupt at position {position}; rewrote the header there as a \
             batch at offset {offset}"
        );
        self.log.note(Level::Warn, &text, fx);
    }
}

/// Returns the repaired header of the batch at the start of `bytes`, if only its length or magic is
/// corrupt. The checksum determines where the batch ends.
///
/// `whole` is true if `bytes` extends to the end of the file. `expected` is the smallest valid base
/// offset.
pub fn repair_header(bytes: &[u8], whole: bool, expected: Offset) -> Option<Header> {
    let place = CorruptRange {
        bytes,
        whole,
        expected,
    };
    place.by_checksum()
}

/// The bytes that start at an invalid batch.
struct CorruptRange<'a> {
    bytes: &'a [u8],
    /// Whether `bytes` extends to the end of the segment.
    whole: bool,
    /// The smallest valid base offset at this position.
    expected: Offset,
}

impl CorruptRange<'_> {
    /// The positions and base offsets of later valid batches. Record data may contain many false
    /// candidates, so the total number of bytes verified is bounded.
    fn next(&self) -> impl Iterator<Item = (usize, Offset)> {
        let mut places = HEADER_LEN..self.bytes.len();
        let mut left = VALIDATED_BYTES;
        std::iter::from_fn(move || {
            places.find_map(|place| {
                let batch = Batch::parse(&self.bytes[place..]).ok()?;
                let offset = Offset(batch.header().base_offset);
                let may_be = offset > self.expected && left >= batch.bytes().len();
                if may_be {
                    left -= batch.bytes().len();
                }
                (may_be && batch.crc_is_right()).then_some((place, offset))
            })
        })
    }

    /// The header with the length at which the checksum matches. Returns `None` if no length
    /// matches or the header is already correct.
    fn by_checksum(&self) -> Option<Header> {
        let mut bytes = *self.bytes.first_chunk::<HEADER_LEN>()?;
        let found = Header::parse(&bytes).ok();
        bytes[LENGTH_END - 4..LENGTH_END].copy_from_slice(&length(HEADER_LEN)?.to_be_bytes());
        bytes[16] = 2;
        let mut header = Header::parse(&bytes).ok()?;
        let ends = self.next().map(|(place, _)| place).take(ENDS);
        let last = self.whole.then_some(self.bytes.len());
        let mut ends = ends.chain(last);
        let end = ends.find(|end| crc32c(&self.bytes[CRC_END..*end]) == header.crc)?;
        header.batch_length = length(end)?;
        (found != Some(header) && header.base_offset >= self.expected.0).then_some(header)
    }

    /// A header that turns the bytes up to the next valid batch into one corrupt batch. If no valid
    /// batch follows, it extends to the end of the segment, and `follows` is the next offset.
    /// Returns `None` if no such header is possible or the existing one already spans those bytes.
    fn joined(&self, follows: Option<Offset>) -> Option<Header> {
        let last = follows.filter(|_| self.whole);
        let last = last.map(|offset| (self.bytes.len(), offset));
        let (end, next) = self.next().next().or(last)?;
        let batch_length = length(end)?;
        let found = Batch::parse(self.bytes).ok();
        if let Some(found) = found.filter(|it| it.header().base_offset >= self.expected.0) {
            let header = found.header();
            if found.crc_is_right() {
                // The batch is valid, so only its base offset may be changed.
                let base_offset = unflipped(header, self.expected, next)?;
                return Some(Header {
                    base_offset,
                    ..*header
                });
            }
            if found.bytes().len() == end && header.next_offset() <= next.0 {
                return None;
            }
        }
        let last_offset_delta = i32::try_from(next.0 - 1 - self.expected.0).ok();
        let mut header = Header {
            base_offset: self.expected.0,
            batch_length,
            partition_leader_epoch: 0,
            magic: 2,
            crc: 0,
            attributes: 0,
            last_offset_delta: last_offset_delta.filter(|delta| *delta >= 0)?,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            base_sequence: NO_SEQUENCE,
            records_count: 0,
        };
        let mut bytes = self.bytes[..end].to_vec();
        bytes[..HEADER_LEN].copy_from_slice(&header.to_bytes());
        header.crc = !crc32c(&bytes[CRC_END..]);
        Some(header)
    }
}

/// The length field for a batch of `size` bytes, or `None` if that size is impossible.
fn length(size: usize) -> Option<i32> {
    let length = size.checked_sub(LENGTH_END).filter(|_| size >= HEADER_LEN);
    i32::try_from(length?).ok()
}
