//! Reads the complete batches that cover a range of offsets, and reports exactly which offsets they
//! have. A share group needs that, because the leader locks the offsets that it sends.
//!
//! Batch headers of old data cost a block read each. The read therefore jumps through the offset
//! index to the end of the range, except where it must tell aborted batches from others. Control
//! batches and gaps that it jumps over are not reported; the consumer acknowledges those as gaps.

use std::ops::Range;

use ottla_machine::{Offset, Part, Parts};

use super::tail_cache::BatchKind;
use super::{Located, floor, opened, walk};
use crate::indexes::Aborted;
use crate::limits::{RANGE_BATCHES, SKIPPED_BYTES};
use crate::segments::Segment;
use crate::{Absent, Blocks, Extent, Log, Slice};

/// A request for the batches that cover a range of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeRead {
    /// The first offset. It may be outside the log.
    pub from: Offset,
    /// The offset after the last one that is needed.
    pub to: Offset,
    /// The size limit in bytes.
    pub max_bytes: usize,
    /// Whether to return the first batch even if it exceeds `max_bytes`.
    pub at_least_one: bool,
    /// Whether aborted records are undeliverable.
    pub skips_aborted: bool,
}

/// The result of a [`RangeRead`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BatchRange {
    /// The offsets that were examined, from the requested one on. Each is either in `skipped` or
    /// covered by `records`.
    pub offsets: Range<Offset>,
    /// Ranges without deliverable records: deleted, compacted, control or aborted.
    pub skipped: Vec<Range<Offset>>,
    /// Complete batches. They may include skipped ones.
    pub records: Parts,
    /// Present if batches of a file were examined. It includes the skipped ones, because a corrupt
    /// header can make a batch look undeliverable.
    pub extent: Option<Extent>,
}

/// A read in progress.
struct Selection {
    read: RangeRead,
    upto: Offset,
    aborted: Vec<Aborted>,
    /// The offset after those that were examined.
    next: Offset,
    skipped: Vec<Range<Offset>>,
    /// The first offset and the position of the first deliverable batch.
    first: Option<(Offset, u64)>,
    bytes: usize,
    batches: usize,
}

impl Selection {
    fn skip_to(&mut self, end: Offset) {
        match self.skipped.last_mut() {
            _ if end <= self.next => return,
            Some(last) if last.end == self.next => last.end = end,
            _ => self.skipped.push(self.next..end),
        }
        self.next = end;
    }

    fn is_done(&self) -> bool {
        self.read.to.min(self.upto) <= self.next || RANGE_BATCHES <= self.batches
    }

    /// Adds the next batch of the log. Returns whether the read continues.
    fn add(&mut self, offsets: Range<Offset>, kind: BatchKind, position: u64, len: usize) -> bool {
        self.skip_to(offsets.start.min(self.upto));
        if self.is_done() || self.upto < offsets.end {
            return false;
        }
        let is_deliverable = match kind {
            BatchKind::Plain => true,
            BatchKind::Control => false,
            BatchKind::Transactional(producer) => !self.aborted.iter().any(|it| {
                it.producer_id == producer && (it.first..it.last).contains(&(offsets.end.0 - 1))
            }),
        };
        if is_deliverable || self.first.is_some() {
            let must_fit = self.first.is_some() || !self.read.at_least_one;
            if must_fit && self.read.max_bytes < self.bytes + len {
                return false;
            }
            self.first.get_or_insert((offsets.start, position));
            self.bytes += len;
        }
        match is_deliverable {
            true => self.next = offsets.end,
            false => self.skip_to(offsets.end),
        }
        self.batches += 1;
        !self.is_done()
    }

    /// The offset up to which batches can be taken without reading their headers.
    fn unchecked_end(&self) -> Offset {
        let ahead = self.aborted.iter().filter(|it| self.next.0 < it.last);
        let end = self.read.to.min(self.upto);
        ahead.map(|it| Offset(it.first)).fold(end, Offset::min)
    }
}

impl Log {
    /// Reads the batches below `upto` that cover a range, or a prefix of it.
    ///
    /// With `is_last_try`, a read that lacks a block returns what it has found so far, if anything.
    pub fn read_range(
        &self,
        blocks: &Blocks,
        read: RangeRead,
        upto: Offset,
        is_last_try: bool,
    ) -> Result<BatchRange, Absent> {
        self.readable()?;
        let mut selection = Selection {
            read,
            upto: upto.min(self.written),
            aborted: Vec::new(),
            next: read.from,
            skipped: Vec::new(),
            first: None,
            bytes: 0,
            batches: 0,
        };
        selection.skip_to(self.start_offset());
        let (mut records, mut extent) = Default::default();
        if !selection.is_done() {
            if read.skips_aborted {
                let overlapping = self.aborted.overlapping(selection.next, read.to);
                selection.aborted = overlapping.collect();
            }
            match self.select_recent(&mut selection) {
                Some(slice) => records = slice.parts,
                None => (records, extent) = self.select_old(blocks, &mut selection, is_last_try)?,
            }
        }
        Ok(BatchRange {
            offsets: read.from..selection.next,
            skipped: selection.skipped,
            records,
            extent,
        })
    }

    /// Selects batches of the tail cache, or returns `None` if the first one is not there.
    fn select_recent(&self, selection: &mut Selection) -> Option<Slice> {
        let mut readable = None;
        for batch in self.cache.iter_from(selection.next) {
            if readable != Some(batch.file) && !self.may_serve(batch) {
                break;
            }
            readable = Some(batch.file);
            let (offsets, len) = (batch.base..batch.next, batch.len as usize);
            if !selection.add(offsets, batch.kind, batch.position, len) {
                break;
            }
        }
        readable?;
        let Some((first, _)) = selection.first else {
            return Some(Slice::default());
        };
        let read = (self.cache).read(first, selection.next, usize::MAX, true, |_| true);
        Some(read.expect("the selected batches are cached"))
    }

    /// Selects batches of one segment.
    fn select_old(
        &self,
        blocks: &Blocks,
        selection: &mut Selection,
        is_last_try: bool,
    ) -> Result<(Parts, Option<Extent>), Absent> {
        let mut records = Parts::default();
        let from = selection.next;
        let Some((segment, first)) = self.locate(blocks, from)? else {
            // Compaction has removed the end of the log.
            selection.skip_to(selection.upto);
            return Ok((records, None));
        };
        let file = opened(segment)?.file;
        let mut extent = first.extent(file, first.end());
        match select_in(blocks, segment, first, selection, &mut extent.bytes) {
            Ok(()) => {}
            Err(Absent::Block(_)) if is_last_try => {}
            // The next read starts at the corrupt batch and reports it.
            Err(Absent::Corrupt(..)) => {}
            Err(absent) => return Err(absent),
        }
        if let Some((_, position)) = selection.first {
            records.push(Part::File {
                file,
                position,
                // A segment is rolled before its positions exceed 31 bits.
                length: selection.bytes as u32,
            });
            extent.bytes.end = extent.bytes.end.max(position + selection.bytes as u64);
        }
        Ok((records, (from < selection.next).then_some(extent)))
    }
}

/// Selects batches from `batch` on, and extends `examined` by those that it skips.
fn select_in(
    blocks: &Blocks,
    segment: &Segment,
    mut batch: Located,
    selection: &mut Selection,
    examined: &mut Range<u64>,
) -> Result<(), Absent> {
    let file = opened(segment)?.file;
    loop {
        let (position, header) = (batch.position, batch.header);
        let offsets = Offset(header.base_offset)..Offset(header.next_offset());
        let continues = selection.add(offsets, BatchKind::of(&header), position, header.size());
        let after = batch.end();
        if selection.first.is_none() && header.next_offset() <= selection.next.0 {
            examined.end = after;
            if SKIPPED_BYTES <= examined.end - examined.start {
                return Ok(());
            }
        }
        if !continues {
            return Ok(());
        }
        let target = jump_target(blocks, segment, after, selection)?;
        let Some(next) = walk(blocks, file, segment, target, |_| true)? else {
            return Ok(());
        };
        if next.header.base_offset < selection.next.0 {
            let why = "the batch's offsets are out of order";
            return Err(super::corrupt(segment, target, why));
        }
        if after < target {
            selection.bytes += (target - after) as usize;
            selection.next = Offset(next.header.base_offset);
        }
        batch = next;
    }
}

/// The position of the furthest indexed batch up to which the selection can take everything from
/// `position` on.
fn jump_target(
    blocks: &Blocks,
    segment: &Segment,
    position: u64,
    selection: &Selection,
) -> Result<u64, Absent> {
    let opened = opened(segment)?;
    let capacity = selection.read.max_bytes.saturating_sub(selection.bytes) as u64;
    let intact_until = segment.intact_until(position);
    let by_size = (opened.index).last_until(intact_until.min(position.saturating_add(capacity)));
    let by_size = by_size.and_then(|at| opened.index.at(at as u32));
    let by_offset = (selection.unchecked_end().0 - 1 - segment.base).clamp(0, u32::MAX.into());
    let relative = by_size.unwrap_or(0).min(by_offset as u32);
    if selection.first.is_none() || u64::from(opened.index.floor(relative)) <= position {
        return Ok(position);
    }
    floor(blocks, segment, opened, relative)
}
