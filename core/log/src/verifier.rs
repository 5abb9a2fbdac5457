//! Decides which batches of a segment are intact, and finds the extent of each corruption.
//! Recovery, the scrubber, repair, the quorum and `ottla check` all use it, and differ only in
//! their [`Expectations`]. The caller performs the reads.
//!
//! The CRC covers neither the length, the base offset nor the leader epoch. A wrong length fails
//! the CRC anyway. The other two are compared with the neighboring batches and the expectations.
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

use std::ops::{ControlFlow, Range};

use ottla_machine::{LeaderEpoch, Offset};
use ottla_record::{Batch, Batches, HEADER_LEN, Header, crc32c};

use crate::leader_epochs::LeaderEpochs;
use crate::limits::{BATCH_BYTES, CORRUPT_RANGES, PAGE_BYTES, UNREADABLE_SKIP_BYTES};

pub(crate) const MISPLACED: &str = "the batch's offsets are out of order or out of range";
pub(crate) const MISSING: &str = "the file is missing";
pub(crate) const TRUNCATED: &str = "the file has been truncated";
pub(crate) const WRONG_EPOCH: &str = "the batch's leader epoch is wrong";
pub(crate) const LOWERED_EPOCH: &str = "the batch's leader epoch is too low";
pub(crate) const OTHER_HISTORY: &str = "a later leader has replaced the batches from here on";
const FUTURE_EPOCH: &str = "the batch's leader epoch is above the partition's";
const CRC_MISMATCH: &str = "CRC mismatch";
const UNOPENED: &str = "the file cannot be opened";
const UNREADABLE: &str = "the disk cannot read it";

/// The position of the magic byte in a batch, and its value.
const MAGIC: (usize, u8) = (16, 2);

/// The position of the first byte that a batch's CRC covers.
pub(crate) const CRC_END: usize = 21;

/// Consecutive batches of a segment that are corrupt, unreadable or missing: a hole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptRange {
    /// Their positions in the file, which may end before them.
    pub bytes: Range<u64>,
    /// The offsets between the intact batches before and after them.
    pub offsets: Range<Offset>,
    /// The reason why the first of them is invalid.
    pub why: &'static str,
}

impl CorruptRange {
    /// The offsets that are missing after a segment of `size` bytes. They count as one more byte,
    /// so that the file stays too short until they are filled.
    pub(crate) fn after(size: u64, offsets: Range<Offset>) -> CorruptRange {
        CorruptRange {
            bytes: size..size + 1,
            offsets,
            why: TRUNCATED,
        }
    }

    /// The size in bytes.
    pub fn size(&self) -> u64 {
        self.bytes.end - self.bytes.start
    }

    /// Whether the file has its first bytes, and the disk can read them.
    pub fn is_readable(&self) -> bool {
        ![MISSING, TRUNCATED, UNOPENED, UNREADABLE].contains(&self.why)
    }
}

/// The facts about a segment that come from outside its batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expectations {
    /// The size of the file in bytes.
    pub size: u64,
    /// The base offset.
    pub base: Offset,
    /// The offset that no batch exceeds, if the next segment or an open log shows it.
    pub end: Option<Offset>,
    /// Whether compaction can have left gaps between batches.
    pub allows_gaps: bool,
    /// A raised base offset looks like a gap. A gap that starts at this offset or later counts as
    /// corruption unless the next batch, or `end`, confirms it.
    pub distrusts_gaps_from: Offset,
    /// An offset at which a batch is known to end, so that no gap can skip it.
    pub boundary: Option<Offset>,
    /// The leader epochs and their start offsets, or `None` to accept any epoch.
    pub epochs: Option<Vec<(LeaderEpoch, Offset)>>,
    /// The offset from which `epochs` may be incomplete. Only neighbors contradict a later batch.
    pub epochs_end: Offset,
    /// Epochs whose records may never have been written. They apply to a batch only if its successor
    /// matches them, because an epoch has one history.
    pub later_epochs: Vec<(LeaderEpoch, Offset)>,
    /// The partition's current leader epoch, which contradicts a higher one that nothing confirms.
    pub current_epoch: Option<LeaderEpoch>,
    /// Whether `epochs` have a checksum. Two batches with a lower epoch then show a restored file.
    pub trusts_epochs: bool,
    /// Whether the file is not listed with its size. One such batch at its end then suffices.
    pub may_be_restored: bool,
}

impl Expectations {
    /// The expectations of a file of which only the name and the size are known.
    pub fn of_file(base: Offset, size: u64) -> Expectations {
        Expectations {
            size,
            base,
            end: None,
            allows_gaps: true,
            distrusts_gaps_from: Offset(i64::MAX),
            boundary: None,
            epochs: None,
            epochs_end: Offset(i64::MAX),
            later_epochs: Vec::new(),
            current_epoch: None,
            trusts_epochs: false,
            may_be_restored: false,
        }
    }
}

/// An intact batch of a segment.
#[derive(Clone, Copy, Debug)]
pub struct IntactBatch<'a> {
    /// Its position in the file.
    pub position: u64,
    /// Its bytes.
    pub batch: &'a Batch<'a>,
    /// The corrupt range that ends at it.
    pub after: Option<&'a CorruptRange>,
}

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
    /// The reason, and the header of a corrupt batch whose length is plausible.
    CorruptBatch(&'static str, Header),
    /// The check needs this many bytes.
    Needs(usize),
}

/// A cursor that verifies the batches of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verifier {
    expects: Expectations,
    /// The offset that no batch can exceed.
    end: i64,
    epochs: Option<LeaderEpochs>,
    position: u64,
    /// Set if only the batches before this position, and before the first corruption, matter.
    until: Option<u64>,
    /// The smallest valid base offset of the next batch.
    least: i64,
    /// The base offset of the next batch if no gap precedes it.
    expected: i64,
    /// The position and the offset at which the header of a corrupt batch puts its successor.
    successor: Option<(u64, i64)>,
    previous_epoch: Option<i32>,
    /// Whether an intact batch has another epoch than the expected one.
    has_refuted_epochs: bool,
    /// The preferred and the smallest useful size of the next read.
    chunk_bytes: usize,
    needs: usize,
    /// The rest of a failed read.
    probe: Option<Range<u64>>,
    barrier: Option<Barrier>,
    has_unreadable_page: bool,
    /// Whether the open range has a batch with a right CRC, or bytes that were not searched.
    may_hide_batches: bool,
    /// The corrupt range whose end is not known yet.
    open: Option<CorruptRange>,
    found: Vec<CorruptRange>,
}

impl Verifier {
    /// Starts verifying an entire segment, with reads of about `chunk_bytes`.
    pub fn new(mut expects: Expectations, chunk_bytes: usize) -> Verifier {
        // An index stores offsets in 31 bits, relative to the base offset.
        let reach = expects.base.0.saturating_add(1 << 31);
        Verifier {
            end: expects.end.map_or(reach, |it| it.0),
            epochs: expects.epochs.take().map(LeaderEpochs::from_entries),
            position: 0,
            until: None,
            least: expects.base.0,
            expected: expects.base.0,
            successor: None,
            previous_epoch: None,
            has_refuted_epochs: false,
            chunk_bytes,
            needs: 1,
            probe: None,
            barrier: None,
            has_unreadable_page: false,
            may_hide_batches: false,
            open: None,
            found: Vec::new(),
            expects,
        }
    }

    /// Starts at `position`, where the batch before ends at the offset `end`, if that is known.
    #[must_use]
    pub fn starting_at(mut self, position: u64, end: Option<Offset>) -> Verifier {
        self.position = position;
        self.least = end.map_or(self.least, |it| it.0);
        self.expected = end.map_or(i64::MAX, |it| it.0);
        self
    }

    /// Restricts the verification to these bytes, whose first batch starts at the offset `expected`
    /// unless it follows a gap. They are requested in one read.
    pub(crate) fn within(mut self, bytes: Range<u64>, expected: Offset) -> Verifier {
        self.chunk_bytes = (bytes.end - bytes.start) as usize + HEADER_LEN;
        self.position = bytes.start;
        self.until = Some(bytes.end);
        self.expected = expected.0;
        self
    }

    /// The headers of the intact batches at the start of a fetch response.
    pub(crate) fn intact_prefix(records: &[u8]) -> Vec<Header> {
        let batches = Batches::new(records).map_while(Result::ok);
        let size = batches.map(|it| it.bytes().len()).sum();
        let expects = Expectations {
            end: Some(Offset(i64::MAX / 2)),
            ..Expectations::of_file(Offset(0), size as u64)
        };
        let mut verifier = Verifier::new(expects, size).within(0..size as u64, Offset(0));
        let mut headers = Vec::new();
        if size > 0 {
            verifier.on_read(&records[..size], |it| {
                headers.push(*it.batch.header());
                ControlFlow::Continue(())
            });
        }
        headers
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
        let size = self.expects.size;
        let readable = self.barrier.map_or(size, Barrier::position);
        let wanted = self.until.map_or(size, |it| it + HEADER_LEN as u64) - self.position;
        let len = wanted.min(self.chunk_bytes as u64).max(self.needs as u64);
        Some((self.position, len.min(readable - self.position) as u32))
    }

    /// Handles the result of that read, and passes its intact batches to `visit`. The verification
    /// cannot continue once `visit` has stopped it.
    pub fn on_read(
        &mut self,
        bytes: &[u8],
        mut visit: impl FnMut(IntactBatch<'_>) -> ControlFlow<()>,
    ) {
        let (start, len) = self.next_read().expect("a read was requested");
        if let Some(probe) = self.probe.take() {
            let rest = start + u64::from(len)..probe.end;
            self.probe = (!rest.is_empty()).then_some(rest);
            return;
        }
        if bytes.len() < len as usize {
            self.barrier = Some(Barrier::EndOfFile(start + bytes.len() as u64));
        }
        while !self.is_done() {
            let position = self.position;
            let rest = bytes.get((position - start) as usize..);
            match self.check(rest.unwrap_or_default()) {
                Verdict::Intact(batch) => {
                    let ends_range = self.on_intact(batch.header());
                    let intact = IntactBatch {
                        position,
                        batch: &batch,
                        after: self.found.last().filter(|_| ends_range),
                    };
                    if visit(intact).is_break() {
                        return;
                    }
                }
                Verdict::Corrupt(why, len) => self.skip_to(position + len as u64, why),
                Verdict::CorruptBatch(why, header) => self.skip_batch(&header, why),
                Verdict::Needs(len) => {
                    self.needs = len;
                    break;
                }
            }
        }
        self.pass_barrier();
    }

    /// Handles the failure of that read.
    pub fn on_unreadable(&mut self) {
        let (start, len) = self.next_read().expect("a read was requested");
        match self.probe.take() {
            None => self.probe = Some(start..start + u64::from(len)),
            Some(_) => {
                self.barrier = Some(Barrier::UnreadablePage(start));
                // The current batch may end before that page.
                self.needs = 1;
            }
        }
        self.pass_barrier();
    }

    /// Handles a file that does not exist.
    pub fn on_missing(&mut self) {
        self.skip_rest(MISSING);
    }

    /// Handles a file that cannot be opened.
    pub fn on_unopened(&mut self) {
        self.skip_rest(UNOPENED);
    }

    /// Counts the rest of the segment as corrupt.
    pub(crate) fn skip_rest(&mut self, why: &'static str) {
        if !self.is_done() {
            self.skip_to(self.expects.size, why);
            self.may_hide_batches |= why != MISSING;
        }
    }

    /// The position up to which all verified batches are intact.
    pub fn intact_to(&self) -> u64 {
        let first = self.found.first().or(self.open.as_ref());
        first.map_or(self.position, |it| it.bytes.start)
    }

    /// The offset after the last intact batch.
    pub(crate) fn next_offset(&self) -> Offset {
        Offset(self.least)
    }

    /// The reason for the first corruption, if there is any.
    pub fn corruption(&self) -> Option<&'static str> {
        self.found.first().or(self.open.as_ref()).map(|it| it.why)
    }

    /// The corrupt ranges that an intact batch follows.
    pub fn inner_ranges(&self) -> &[CorruptRange] {
        &self.found
    }

    /// The bytes after the last intact batch of a completely verified segment. Without
    /// [`Expectations::end`], their offsets end at the highest that the segment can have.
    pub fn tail(&self) -> Option<&CorruptRange> {
        assert!(self.is_done(), "the segment was verified");
        self.open.as_ref()
    }

    /// Whether the disk has failed to read any of those bytes.
    pub fn has_unreadable_tail(&self) -> bool {
        self.has_unreadable_page
    }

    /// Whether those bytes may contain intact batches that nothing has confirmed.
    pub(crate) fn tail_may_hide_batches(&self) -> bool {
        self.may_hide_batches
    }

    /// Whether batches that agree with each other have outweighed [`Expectations::epochs`].
    pub(crate) fn has_refuted_epochs(&self) -> bool {
        self.has_refuted_epochs
    }

    fn is_done(&self) -> bool {
        match self.until {
            Some(until) => until <= self.position || self.open.is_some(),
            None => self.expects.size <= self.position,
        }
    }

    fn check<'a>(&self, rest: &'a [u8]) -> Verdict<'a> {
        let left = usize::try_from(self.expects.size - self.position).unwrap_or(usize::MAX);
        if left < HEADER_LEN {
            return Verdict::Corrupt("the segment ends inside a header", left);
        }
        if rest.len() < HEADER_LEN {
            return Verdict::Needs(HEADER_LEN);
        }
        let Ok(header) = Header::parse(rest) else {
            return Verdict::Corrupt("the batch's length or magic is invalid", next_magic(rest));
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
        let is_expected = match is_searching {
            true => self.successor == Some((self.position, offsets.start)),
            false => offsets.start <= self.expected,
        };
        let epoch = header.partition_leader_epoch;
        let keeps_epoch = self.epochs.is_none() || self.previous_epoch == Some(epoch);
        let is_suspect = self.is_outdated(&header) || self.may_be_lowered(&header);
        if has_right_crc && fits && is_expected && keeps_epoch && !is_suspect {
            return Verdict::Intact(batch);
        }
        // Any other case depends on the next header, if that can be read.
        let readable = self.barrier.map_or(self.expects.size, Barrier::position);
        let with_next = (readable - self.position).min((size + HEADER_LEN) as u64);
        let with_next = size.max(with_next as usize);
        if rest.len() < with_next {
            return Verdict::Needs(with_next);
        }
        let next = Header::parse(&rest[size..with_next]).ok();
        let file_end = Barrier::EndOfFile(self.position + size as u64);
        let is_last = size == left || self.barrier == Some(file_end);
        if !has_right_crc {
            // A plausible length keeps the search out of the records, which may contain batches.
            return match !is_searching && (is_last || next.is_some()) {
                true => Verdict::CorruptBatch(CRC_MISMATCH, with_right_length(header, rest)),
                false => Verdict::Corrupt(CRC_MISMATCH, 1),
            };
        }
        if !fits || !is_expected && !self.can_follow_gap(&offsets, next, is_last) {
            return Verdict::CorruptBatch(MISPLACED, header);
        }
        if !is_searching && self.has_other_history(&header, next, is_last) {
            return Verdict::Corrupt(OTHER_HISTORY, left);
        }
        match self.epoch_defect(&header, next) {
            Some(why) => Verdict::CorruptBatch(why, header),
            None => Verdict::Intact(batch),
        }
    }

    fn is_outdated(&self, header: &Header) -> bool {
        let earlier = || 0..self.expected_epoch(header).0;
        self.expects.trusts_epochs && earlier().contains(&header.partition_leader_epoch)
    }

    /// Whether the batch predates a truncation. A flipped bit can lower its epoch too, but changes
    /// neither the next batch nor the size of the file.
    fn has_other_history(&self, header: &Header, next: Option<Header>, is_last: bool) -> bool {
        let has_same_epoch =
            |it: &Header| it.partition_leader_epoch == header.partition_leader_epoch;
        let is_in_order = self.previous_epoch <= Some(header.partition_leader_epoch);
        let is_confirmed = match next {
            Some(next) => has_same_epoch(&next) || self.is_outdated(&next),
            None => is_last && self.expects.may_be_restored && is_in_order,
        };
        is_confirmed && self.is_outdated(header)
    }

    fn epoch_defect(&self, header: &Header, next: Option<Header>) -> Option<&'static str> {
        let later = &self.expects.later_epochs;
        let confirms =
            |it: Header| epoch_at(later, Offset(it.base_offset)).0 == it.partition_leader_epoch;
        if self.may_be_lowered(header) && next.is_some_and(confirms) {
            Some(LOWERED_EPOCH)
        } else if self.has_wrong_epoch(header, next) {
            Some(WRONG_EPOCH)
        } else {
            self.has_future_epoch(header, next).then_some(FUTURE_EPOCH)
        }
    }

    /// Whether the batch's epoch is below that of [`Expectations::later_epochs`]. A predecessor with
    /// the same epoch outweighs those, except where one of them starts.
    fn may_be_lowered(&self, header: &Header) -> bool {
        let later = &self.expects.later_epochs;
        let base = Offset(header.base_offset);
        let epoch = header.partition_leader_epoch;
        let starts_epoch = || later.iter().any(|(_, start)| *start == base);
        let listed = epoch_at(later, base);
        let is_below = listed != LeaderEpoch::NONE && epoch < listed.0;
        is_below && (self.previous_epoch != Some(epoch) || starts_epoch())
    }

    /// Whether a batch that does not continue the last intact one has the right base offset.
    fn can_follow_gap(&self, offsets: &Range<i64>, next: Option<Header>, is_last: bool) -> bool {
        let precedes_next = next.is_some_and(|it| offsets.end <= it.base_offset);
        if self.open.is_some() {
            if offsets.start == self.least {
                // The corrupt range would have no offsets, so it has probably zeroed this one.
                let end = self.expects.end.filter(|_| is_last).map(|it| it.0);
                return next.map(|it| it.base_offset).or(end) == Some(offsets.end);
            }
            // The search can also find a batch inside a record, which has no successor.
            return precedes_next || is_last;
        }
        let skips = |it: Offset| self.expected < it.0 && it.0 < offsets.end;
        if !self.expects.allows_gaps || self.expects.boundary.is_some_and(skips) {
            return false;
        }
        if precedes_next || is_last && self.expects.end.is_some() {
            return true;
        }
        // If the batch would not fit before the next one either, that one is wrong.
        let least_end = self.expected + (offsets.end - offsets.start);
        let overtakes_next = next.is_some_and(|it| least_end <= it.base_offset);
        !overtakes_next && self.expected < self.expects.distrusts_gaps_from.0
    }

    /// The leader epoch cache has no checksum, so a neighbor with the same epoch outweighs it.
    fn has_wrong_epoch(&self, header: &Header, next: Option<Header>) -> bool {
        if self.epochs.is_none() {
            return false;
        }
        let epoch = header.partition_leader_epoch;
        let next_epoch = next.map(|it| it.partition_leader_epoch);
        if [self.previous_epoch, next_epoch].contains(&Some(epoch)) {
            return false;
        }
        let known = self.expected_epoch(header);
        let is_outlier = next_epoch.is_some() && next_epoch == self.previous_epoch;
        known != LeaderEpoch(epoch) && (is_outlier || known != LeaderEpoch::NONE)
    }

    /// Restored metadata may have an earlier epoch, so a neighbor or a known epoch outweighs it.
    fn has_future_epoch(&self, header: &Header, next: Option<Header>) -> bool {
        let epoch = header.partition_leader_epoch;
        let is_confirmed = next.is_some_and(|it| epoch <= it.partition_leader_epoch)
            || self.previous_epoch == Some(epoch)
            || self.expected_epoch(header).0 == epoch;
        !is_confirmed && self.expects.current_epoch.is_some_and(|it| it.0 < epoch)
    }

    fn expected_epoch(&self, header: &Header) -> LeaderEpoch {
        match (&self.epochs, Offset(header.base_offset)) {
            (Some(epochs), base) if base < self.expects.epochs_end => match epochs.at(base) {
                // The epochs start at the log start offset, which may be inside the first batch.
                LeaderEpoch::NONE => epochs.at(Offset(header.last_offset())),
                epoch => epoch,
            },
            _ => LeaderEpoch::NONE,
        }
    }

    /// Returns whether the batch ends a corrupt range.
    fn on_intact(&mut self, header: &Header) -> bool {
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        self.has_refuted_epochs |=
            ![epoch, LeaderEpoch::NONE].contains(&self.expected_epoch(header));
        let ends_range = self.open.is_some();
        if let Some(mut range) = self.open.take() {
            range.bytes.end = self.position;
            range.offsets.end = Offset(header.base_offset);
            self.found.push(range);
            self.has_unreadable_page = false;
            self.may_hide_batches = false;
        }
        self.position += header.size() as u64;
        self.least = header.next_offset();
        self.expected = header.next_offset();
        self.previous_epoch = Some(header.partition_leader_epoch);
        ends_range
    }

    /// Counts a batch whose length is plausible as corrupt.
    fn skip_batch(&mut self, header: &Header, why: &'static str) {
        let end = self.position + header.size() as u64;
        if self.open.is_none() {
            let count = i64::from(header.last_offset_delta) + 1;
            self.successor = (0 < count).then_some((end, self.least.saturating_add(count)));
        }
        self.may_hide_batches |= why != CRC_MISMATCH;
        self.skip_to(end, why);
    }

    /// Counts the bytes before `position` as corrupt.
    fn skip_to(&mut self, position: u64, why: &'static str) {
        self.open.get_or_insert(CorruptRange {
            bytes: self.position..self.expects.size,
            offsets: Offset(self.least)..Offset(self.end),
            why,
        });
        self.position = position.min(self.expects.size);
        if CORRUPT_RANGES <= self.found.len() {
            self.position = self.expects.size;
            self.may_hide_batches = true;
        }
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
            Some(Barrier::EndOfFile(_)) => self.skip_to(self.expects.size, TRUNCATED),
            Some(Barrier::UnreadablePage(at)) => {
                // Failed reads are slow, so the step grows with the range.
                let known = self.open.as_ref().map_or(0, |it| at - it.bytes.start);
                let position = page_end(at + known.min(UNREADABLE_SKIP_BYTES));
                self.skip_to(position, UNREADABLE);
                self.has_unreadable_page = true;
            }
        }
    }
}

/// The last of these epochs that starts at or before `offset`.
pub(crate) fn epoch_at(epochs: &[(LeaderEpoch, Offset)], offset: Offset) -> LeaderEpoch {
    let started = epochs.iter().rfind(|(_, start)| *start <= offset);
    started.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
}

/// Undoes a flipped bit that makes the batch at the start of `bytes` cover its successors.
fn with_right_length(header: Header, bytes: &[u8]) -> Header {
    let without = |bit: u32| Header {
        batch_length: header.batch_length & !(1 << bit),
        ..header
    };
    let is_right = |it: &Header| {
        (HEADER_LEN..header.size()).contains(&it.size())
            && Header::parse(&bytes[it.size()..]).is_ok()
            && crc32c(&bytes[CRC_END..it.size()]) == it.crc
    };
    (0..31).map(without).find(is_right).unwrap_or(header)
}

/// The distance to the next position in `bytes` at which a batch may start.
fn next_magic(bytes: &[u8]) -> usize {
    let (at, magic) = MAGIC;
    let later = &bytes[at + 1..];
    let distance = later.iter().position(|it| *it == magic);
    1 + distance.unwrap_or(later.len())
}

fn page_end(position: u64) -> u64 {
    (position + 1).next_multiple_of(PAGE_BYTES)
}
