//! A log segment: a file of consecutive batches, named after its base offset, and its sparse
//! indexes.
//!
//! Invariants:
//! - Complete batches: `size` is the position of the next batch. Everything before it is complete,
//!   written batches, or a hole. A file that has lost its end is shorter than `size`.
//! - Index interval: a batch gets an index entry if more than the index interval has been appended
//!   since the last entry. The first batch gets no entry.

mod arrival;
pub(crate) mod scan;
pub(crate) mod warming;

use std::ops::Range;

use ottla_machine::{File, Offset, Time};
use ottla_record::{Header, TimestampType};

pub(crate) use arrival::Arrival;

use crate::indexes::OffsetIndex;
use crate::indexes::TimeIndex;
use crate::verifier::{CorruptRange, MISSING};

/// The file and in-memory indexes of an open segment.
#[derive(Clone, Debug)]
pub(crate) struct Opened {
    pub(crate) file: File,
    pub(crate) index: OffsetIndex,
    pub(crate) times: TimeIndex,
}

/// The newest timestamp of a segment and the last offset of the first batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Newest {
    pub(crate) timestamp: i64,
    pub(crate) offset: i64,
}

/// How far a segment's newest timestamp can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Certainty {
    /// The timestamp has not been read.
    Unknown,
    /// It comes from the last entry of the time index, which may be truncated.
    Indexed,
    /// The time index is known to reach the last indexed batch.
    Matched,
    /// It was computed from the batches.
    Scanned,
}

/// The newest timestamp of a stored batch, according to its header. The result is never older than
/// the first record's timestamp, even if an earlier version of Ottla stored a client's incorrect
/// maximum.
pub(crate) fn newest_timestamp(header: &Header) -> i64 {
    if header.timestamp_type() == TimestampType::CreateTime && !header.has_delete_horizon() {
        header.max_timestamp.max(header.base_timestamp)
    } else {
        header.max_timestamp
    }
}

/// The metadata of one segment.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) base: i64,
    /// The offset after the last batch. For a sealed segment that has not been read, this is the
    /// next segment's base offset.
    pub(crate) end: Offset,
    pub(crate) size: u64,
    /// `None` if the segment has no timestamps or they have not been read.
    pub(crate) newest: Option<Newest>,
    pub(crate) certainty: Certainty,
    pub(crate) arrival: Arrival,
    /// When this process first wrote a batch to the segment.
    pub(crate) written_since: Option<Time>,
    /// The time at which the cleaner first saw a record in the segment. It bounds the wait of
    /// records whose timestamps are in the future.
    pub(crate) dirty_since_ms: Option<i64>,
    /// The newest timestamp of the first batch, from which `segment.ms` is measured.
    pub(crate) first_timestamp: Option<i64>,
    /// Bytes since the last index entry.
    pub(crate) since: u64,
    /// The file position up to which disk space is preallocated.
    pub(crate) allocated: u64,
    pub(crate) opened: Option<Opened>,
    /// The corrupt ranges that the last verification found, in order.
    pub(crate) corrupt: Vec<CorruptRange>,
}

impl Segment {
    /// Creates the metadata of a segment of which only the base offset and size are known.
    pub(crate) fn new(base: i64, size: u64) -> Segment {
        Segment {
            base,
            end: Offset(base),
            size,
            newest: None,
            certainty: Certainty::Unknown,
            arrival: Arrival::UNKNOWN,
            written_since: None,
            dirty_since_ms: None,
            first_timestamp: None,
            since: 0,
            allocated: size,
            opened: None,
            corrupt: Vec::new(),
        }
    }

    /// Creates the metadata of a segment whose file is missing.
    pub(crate) fn missing(offsets: Range<Offset>, size: u64) -> Segment {
        let mut segment = Segment::new(offsets.start.0, 0);
        segment.add_hole(CorruptRange {
            bytes: 0..size,
            offsets,
            why: MISSING,
        });
        segment
    }

    /// Creates an empty segment backed by an open file.
    pub(crate) fn empty(base: i64, file: File) -> Segment {
        let mut segment = Segment::new(base, 0);
        segment.begin(file);
        segment
    }

    /// Resets the metadata and indexes, so that they can be rebuilt from the start of `file`.
    pub(crate) fn begin(&mut self, file: File) {
        self.end = Offset(self.base);
        self.size = 0;
        self.newest = None;
        self.certainty = Certainty::Scanned;
        self.first_timestamp = None;
        self.since = 0;
        self.corrupt.clear();
        self.opened = Some(Opened {
            file,
            index: OffsetIndex::default(),
            times: TimeIndex::default(),
        });
    }

    pub(crate) fn file(&self) -> Option<File> {
        self.opened.as_ref().map(|opened| opened.file)
    }

    /// The corrupt range that contains this position.
    pub(crate) fn corruption_at(&self, position: u64) -> Option<&CorruptRange> {
        self.corrupt.iter().find(|it| it.bytes.contains(&position))
    }

    /// The position up to which no corruption is known after `position`.
    pub(crate) fn intact_until(&self, position: u64) -> u64 {
        let next = self.corrupt.iter().find(|it| position < it.bytes.end);
        next.map_or(self.size, |it| it.bytes.start.max(position))
    }

    /// Accounts for a batch at the end of the segment, and indexes it if necessary.
    pub(crate) fn add(&mut self, header: &Header, interval: u32) {
        let position = self.size;
        let len = header.size() as u64;
        let timestamp = newest_timestamp(header);
        self.first_timestamp.get_or_insert(timestamp);
        let is_newer = |newest: Newest| timestamp > newest.timestamp;
        if timestamp >= 0 && self.newest.is_none_or(is_newer) {
            self.newest = Some(Newest {
                timestamp,
                offset: header.last_offset(),
            });
        }
        if self.since > u64::from(interval) {
            let relative = (header.last_offset() - self.base) as u32;
            if let Some(opened) = &mut self.opened {
                // A segment is rolled before its relative offsets or positions exceed 31 bits.
                opened.index.push(relative, position as u32);
            }
            self.push_time();
            self.since = 0;
        }
        self.since += len;
        self.size += len;
        self.end = Offset(header.next_offset());
    }

    /// Accounts for a hole at the end of the segment.
    pub(crate) fn add_hole(&mut self, hole: CorruptRange) {
        self.since += hole.size();
        self.size = hole.bytes.end;
        self.allocated = self.size;
        self.end = hole.offsets.end;
        self.corrupt.push(hole);
    }

    /// Removes the holes from the position `at` on. No batch may follow them.
    pub(crate) fn remove_holes_from(&mut self, at: u64) {
        while let Some(hole) = self.corrupt.pop_if(|it| at <= it.bytes.start) {
            self.since -= hole.size();
            self.size = hole.bytes.start;
            self.end = hole.offsets.start;
        }
    }

    /// Adds the newest timestamp to the time index. Called for each offset index entry and when the
    /// segment is sealed.
    pub(crate) fn push_time(&mut self) {
        if let (Some(newest), Some(opened)) = (self.newest, &mut self.opened) {
            opened
                .times
                .push(newest.timestamp, (newest.offset - self.base) as u32);
        }
    }

    /// Whether `offset` can be encoded in four bytes relative to `base`.
    pub(crate) fn reaches(base: i64, offset: i64) -> bool {
        offset >= base && offset - base <= i64::from(i32::MAX)
    }
}
