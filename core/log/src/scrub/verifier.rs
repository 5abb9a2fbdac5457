//! Verifies the batches in a range of a segment, and finds the extent of each corruption. The
//! caller performs the reads and passes their results to [`crate::LogJob::Verify`].
//!
//! The CRC covers neither the length, the base offset nor the leader epoch. A wrong length fails the
//! CRC anyway. The other two are compared with the neighboring batches and the leader epoch cache.
//!
//! | state | event | next |
//! |---|---|---|
//! | verifying | an invalid batch | searching for the next intact one |
//! | searching | an intact batch, or the end | verifying; the corrupt range ends there |
//! | verifying, searching | a read fails | probing its pages one at a time |
//! | probing | every page is readable | as before |
//! | probing | a page is unreadable | as before up to that page, and searching after it |
//!
//! Invariants:
//! - Complete ranges: a corrupt range starts at the end of an intact batch or at the start of the
//!   file, and ends at an intact batch or at the end of the file.
//! - Two failures: a page counts as unreadable only after two reads of it have failed.

use std::ops::Range;

use ottla_machine::{LeaderEpoch, Offset};
use ottla_record::{Batch, HEADER_LEN, Header};

use super::aborts::SeenTransactions;
use crate::leader_epochs::LeaderEpochs;
use crate::limits::{BATCH_BYTES, CORRUPT_RANGES, PAGE_BYTES, UNREADABLE_SKIP_BYTES, VERIFY_BYTES};
use crate::segments::{CorruptRange, Segment};

const MISPLACED: &str = "the batch's offsets are out of order or out of range";

/// The position from which a file yields no data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Barrier {
    UnreadablePage(u64),
    EndOfFile(u64),
}

impl Barrier {
    fn position(self) -> u64 {
        let (Barrier::UnreadablePage(at) | Barrier::EndOfFile(at)) = self;
        at
    }
}

/// The result of checking the bytes at one position.
enum Verdict<'a> {
    Intact(Batch<'a>),
    /// The reason, and the number of bytes that cannot hold the start of an intact batch.
    Corrupt(&'static str, usize),
    /// The check needs this many bytes.
    Needs(usize),
}

/// A cursor that verifies the batches of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verifier {
    /// The segment's size and end offset, and the log's epochs, when the verification started.
    size: u64,
    end: i64,
    epochs: LeaderEpochs,
    /// Whether a wrong leader epoch alone makes a batch corrupt.
    checks_epochs: bool,
    position: u64,
    /// Set if only the batches before this position, and before the first corruption, matter.
    until: Option<u64>,
    /// The smallest valid base offset of the next batch.
    least: i64,
    /// The base offset of the next batch if no gap precedes it.
    expected: i64,
    previous_epoch: Option<i32>,
    /// The preferred and the smallest useful size of the next read.
    chunk_bytes: usize,
    needs: usize,
    /// The rest of a failed read.
    probe: Option<Range<u64>>,
    barrier: Option<Barrier>,
    /// The corrupt range whose end is not known yet.
    open: Option<CorruptRange>,
    found: Vec<CorruptRange>,
    /// Present if all earlier batches of the log have been seen.
    pub(super) transactions: Option<SeenTransactions>,
}

impl Verifier {
    /// Starts verifying an entire segment.
    pub(crate) fn new(segment: &Segment, log: &crate::Log) -> Verifier {
        let switch = log.switch;
        Verifier {
            size: segment.size,
            end: segment.end.0,
            epochs: log.epochs.known().clone(),
            // No replica could repair the batch, and its records are intact.
            checks_epochs: !log.config.keeps_corrupt_batches,
            position: 0,
            until: None,
            least: segment.base,
            expected: segment.base,
            previous_epoch: None,
            chunk_bytes: VERIFY_BYTES.of(switch),
            needs: 1,
            probe: None,
            barrier: None,
            open: None,
            found: Vec::new(),
            transactions: None,
        }
    }

    /// Restricts the verification to the result of a read at the offset `from`.
    pub(crate) fn within(mut self, bytes: Range<u64>, from: Offset) -> Verifier {
        self.position = bytes.start;
        self.until = Some(bytes.end);
        self.expected = from.0;
        self
    }

    /// The position and length of the next read, or `None` if the verification is complete.
    pub fn next_read(&self) -> Option<(u64, u32)> {
        if self.is_done() {
            return None;
        }
        if let Some(probe) = &self.probe {
            let end = page_end(probe.start).min(probe.end);
            return Some((probe.start, (end - probe.start) as u32));
        }
        let readable = self.barrier.map_or(self.size, Barrier::position);
        let wanted = self.until.map_or(self.size, |it| it + HEADER_LEN as u64) - self.position;
        let len = wanted.min(self.chunk_bytes as u64).max(self.needs as u64);
        Some((self.position, len.min(readable - self.position) as u32))
    }

    /// Handles the result of that read.
    pub(crate) fn on_read(&mut self, bytes: &[u8]) {
        let (start, len) = self.next_read().expect("a read was requested");
        let is_short = bytes.len() < len as usize;
        if let Some(probe) = self.probe.take() {
            let rest = start + u64::from(len)..probe.end;
            self.probe = (!rest.is_empty()).then_some(rest);
            return;
        }
        while !self.is_done() {
            let rest = bytes.get((self.position - start) as usize..);
            match self.check(rest.unwrap_or_default()) {
                Verdict::Intact(batch) => self.on_intact(&batch),
                Verdict::Corrupt(why, len) => self.skip_to(self.position + len as u64, why),
                Verdict::Needs(len) => {
                    self.needs = len;
                    break;
                }
            }
        }
        if is_short {
            self.barrier = Some(Barrier::EndOfFile(start + bytes.len() as u64));
        }
        self.pass_barrier();
    }

    /// Handles the failure of that read.
    pub fn on_unreadable(&mut self) {
        let (start, len) = self.next_read().expect("a read was requested");
        match self.probe.take() {
            None => self.probe = Some(start..start + u64::from(len)),
            Some(_) => self.barrier = Some(Barrier::UnreadablePage(start)),
        }
        self.pass_barrier();
    }

    /// Handles a file that cannot be opened.
    pub fn on_missing(&mut self, why: &'static str) {
        self.skip_to(self.size, why);
    }

    /// The position up to which all verified batches are intact.
    pub fn intact_to(&self) -> u64 {
        let first = self.found.first().or(self.open.as_ref());
        first.map_or(self.position, |it| it.bytes.start)
    }

    /// The reason for the first corruption, if there is any.
    pub fn corruption(&self) -> Option<&'static str> {
        self.found.first().or(self.open.as_ref()).map(|it| it.why)
    }

    /// The corrupt ranges of a completely verified segment.
    pub(crate) fn into_ranges(mut self) -> Vec<CorruptRange> {
        assert!(self.position == self.size, "the segment was verified");
        // Bytes after the last batch hold no records. Kafka may have preallocated them.
        self.found
            .extend(self.open.filter(|it| !it.offsets.is_empty()));
        self.found
    }

    fn is_done(&self) -> bool {
        match self.until {
            Some(until) => until <= self.position || self.open.is_some(),
            None => self.size <= self.position,
        }
    }

    fn check<'a>(&self, rest: &'a [u8]) -> Verdict<'a> {
        let left = usize::try_from(self.size - self.position).unwrap_or(usize::MAX);
        if left < HEADER_LEN {
            return Verdict::Corrupt("the segment ends inside a header", left);
        }
        if rest.len() < HEADER_LEN {
            return Verdict::Needs(HEADER_LEN);
        }
        let Ok(header) = Header::parse(rest) else {
            return Verdict::Corrupt("the batch's length or magic is invalid", 1);
        };
        let size = header.size();
        if left.min(BATCH_BYTES) < size {
            return Verdict::Corrupt("the segment ends inside the batch", 1);
        }
        let offsets = header.base_offset..header.next_offset();
        let fits = self.least <= offsets.start && offsets.end <= self.end && !offsets.is_empty();
        let is_searching = self.open.is_some();
        if is_searching && !fits {
            return Verdict::Corrupt(MISPLACED, 1);
        }
        let Ok(batch) = Batch::parse(rest) else {
            return Verdict::Needs(size);
        };
        let has_right_crc = batch.crc_is_right();
        let follows_gap = is_searching || self.expected < offsets.start;
        let keeps_epoch = self.previous_epoch == Some(header.partition_leader_epoch);
        if has_right_crc && fits && !follows_gap && keeps_epoch {
            return Verdict::Intact(batch);
        }
        // Any other case depends on the next header.
        let with_next = left.min(size + HEADER_LEN);
        if rest.len() < with_next {
            return Verdict::Needs(with_next);
        }
        let next = Header::parse(&rest[size..with_next]).ok();
        let is_last = size == left;
        if !has_right_crc {
            // A plausible length keeps the search out of the records, which may contain batches.
            let has_length = !is_searching && (is_last || next.is_some());
            return Verdict::Corrupt("CRC mismatch", if has_length { size } else { 1 });
        }
        // Compaction leaves gaps, but only a base offset that is too high overtakes the next batch.
        let precedes_next = is_last || next.is_some_and(|it| offsets.end <= it.base_offset);
        if !fits || follows_gap && !precedes_next {
            return Verdict::Corrupt(MISPLACED, size);
        }
        match self.checks_epochs && self.has_wrong_epoch(&header, next) {
            true => Verdict::Corrupt("the batch's leader epoch is wrong", size),
            false => Verdict::Intact(batch),
        }
    }

    /// The leader epoch cache has no checksum either, so a neighbor with the same epoch outweighs it.
    fn has_wrong_epoch(&self, header: &Header, next: Option<Header>) -> bool {
        let epoch = header.partition_leader_epoch;
        let next_epoch = next.map(|it| it.partition_leader_epoch);
        if [self.previous_epoch, next_epoch].contains(&Some(epoch)) {
            return false;
        }
        let known = self.epochs.at(Offset(header.base_offset));
        let is_outlier = next_epoch.is_some() && next_epoch == self.previous_epoch;
        is_outlier || ![LeaderEpoch::NONE, LeaderEpoch(epoch)].contains(&known)
    }

    fn on_intact(&mut self, batch: &Batch<'_>) {
        let header = batch.header();
        if let Some(transactions) = &mut self.transactions {
            transactions.add(batch);
        }
        if let Some(mut range) = self.open.take() {
            range.bytes.end = self.position;
            range.offsets.end = Offset(header.base_offset);
            self.found.push(range);
        }
        self.position += header.size() as u64;
        self.least = header.next_offset();
        self.expected = header.next_offset();
        self.previous_epoch = Some(header.partition_leader_epoch);
    }

    /// Counts the bytes before `position` as corrupt.
    fn skip_to(&mut self, position: u64, why: &'static str) {
        self.transactions = None;
        self.open.get_or_insert(CorruptRange {
            bytes: self.position..self.size,
            offsets: Offset(self.least)..Offset(self.end),
            why,
        });
        self.position = match self.found.len() < CORRUPT_RANGES {
            true => position.min(self.size),
            false => self.size,
        };
        self.needs = 1;
    }

    /// Skips the bytes that cannot be read, once the next check needs them.
    fn pass_barrier(&mut self) {
        let is_reached = |it: &mut Barrier| it.position() < self.position + self.needs as u64;
        if self.is_done() {
            return;
        }
        match self.barrier.take_if(is_reached) {
            None => {}
            Some(Barrier::EndOfFile(_)) => self.skip_to(self.size, "the file has been truncated"),
            Some(Barrier::UnreadablePage(at)) => {
                // Failed reads are slow, so the step grows with the range.
                let known = self.open.as_ref().map_or(0, |it| at - it.bytes.start);
                let position = page_end(at + known.min(UNREADABLE_SKIP_BYTES));
                self.skip_to(position, "the disk cannot read it");
            }
        }
    }
}

fn page_end(position: u64) -> u64 {
    (position + 1).next_multiple_of(PAGE_BYTES)
}
