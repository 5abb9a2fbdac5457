//! Looks up records by timestamp. The search narrows from the segments' newest timestamps, through
//! the time index and the batch headers, to the records of a single batch.

use std::cmp::Reverse;
use std::ops::ControlFlow;

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_record::{Batch, Compression, Malformed, TimestampType};

use crate::limits::{decompression_limit, noted};
use crate::read::{Located, batch_at, floor, locate_in, opened, walk};
use crate::segments::{Certainty, Segment, newest_timestamp};
use crate::{Absent, Blocks, Found, Log};

impl Log {
    /// Finds the first record below `upto` with a timestamp of at least `ts`.
    pub fn offset_for_timestamp(
        &self,
        blocks: &Blocks,
        ts: i64,
        upto: Offset,
    ) -> Result<Option<Found>, Absent> {
        self.readable()?;
        let upto = upto.min(self.written);
        for segment in self.segments.values() {
            if segment.base >= upto.0 {
                break;
            }
            if segment.end <= self.start || !may_hold(segment, ts)? {
                continue;
            }
            if let Some(found) = self.first_since(blocks, segment, ts)? {
                return Ok(Some(found).filter(|(offset, ..)| *offset < upto));
            }
        }
        Ok(None)
    }

    /// Finds the first record with the largest timestamp, if it is below `upto`.
    ///
    /// A segment is skipped if its newest record has been deleted or removed by compaction, because
    /// finding the next newest would require scanning the entire segment.
    pub fn max_timestamp(&self, blocks: &Blocks, upto: Offset) -> Result<Option<Found>, Absent> {
        self.readable()?;
        let mut newest = Vec::new();
        for segment in self.segments.values() {
            if segment.end <= self.start || segment.size == 0 {
                continue;
            }
            if segment.certainty < Certainty::Matched {
                return Err(Absent::Cold(Offset(segment.base)));
            }
            if let Some(here) = segment.newest
                && here.offset >= self.start.0
            {
                newest.push((segment, here));
            }
        }
        // The sort is stable, so the earliest segment wins a tie.
        newest.sort_by_key(|(_, here)| Reverse(here.timestamp));
        for (segment, here) in newest {
            let located = locate_in(blocks, segment, here.offset, self.chain())?;
            let fits = |it: &Located| newest_timestamp(&it.header) == here.timestamp;
            let is_exact = segment.certainty == Certainty::Scanned || segment.end == self.written;
            if !is_exact && !located.as_ref().is_some_and(fits) {
                // No batch has the timestamp in this sealed segment's time index, so rebuild it.
                return Err(Absent::Cold(Offset(segment.base)));
            }
            let Some(located) = located.filter(|it| it.header.records_count > 0) else {
                continue;
            };
            let found = self.newest_in(blocks, segment, &located)?;
            return Ok(found.filter(|(offset, ..)| *offset < upto.min(self.written)));
        }
        Ok(None)
    }

    /// The first record in a segment with a timestamp of at least `ts`.
    fn first_since(
        &self,
        blocks: &Blocks,
        segment: &Segment,
        ts: i64,
    ) -> Result<Option<Found>, Absent> {
        let opened = opened(segment)?;
        let start = u32::try_from(self.start.0 - segment.base).unwrap_or(0);
        let indexed = opened.times.floor(ts);
        let relative = indexed.max(start);
        let mut position = floor(blocks, segment, opened, relative)?;
        loop {
            let located = walk(blocks, opened.file, segment, position, |it| {
                newest_timestamp(&it.header) >= ts && it.header.next_offset() > self.start.0
            })?;
            let Some(located) = located else {
                return Ok(None);
            };
            if let Some(found) = self.first_in(blocks, segment, &located, ts)? {
                return Ok(Some(found));
            }
            // The header's maximum timestamp was larger than that of any remaining record.
            position = located.end();
        }
    }

    /// The first record in a batch with a timestamp of at least `ts`, ignoring records below the
    /// log start offset.
    fn first_in(
        &self,
        blocks: &Blocks,
        segment: &Segment,
        located: &Located,
        ts: i64,
    ) -> Result<Option<Found>, Absent> {
        self.each_time(blocks, segment, located, |found| match found.1 >= ts {
            true => ControlFlow::Break(found),
            false => ControlFlow::Continue(()),
        })
    }

    /// The first record with the largest timestamp in a batch, ignoring records below the log start
    /// offset. The header's maximum timestamp may be larger than that of any record.
    fn newest_in(
        &self,
        blocks: &Blocks,
        segment: &Segment,
        located: &Located,
    ) -> Result<Option<Found>, Absent> {
        let mut newest: Option<Found> = None;
        self.each_time(blocks, segment, located, |found| {
            if newest.is_none_or(|newest| found.1 > newest.1) {
                newest = Some(found);
            }
            ControlFlow::<()>::Continue(())
        })?;
        Ok(newest)
    }

    /// Calls `see` with the offset and timestamp of each record in a batch, from the log start
    /// offset on, until it returns `Break`.
    ///
    /// If the batch uses `LogAppendTime` and compaction has removed none of its records, they are
    /// not read: all have the same timestamp, so `see` gets only the first.
    fn each_time<B>(
        &self,
        blocks: &Blocks,
        segment: &Segment,
        located: &Located,
        mut see: impl FnMut(Found) -> ControlFlow<B>,
    ) -> Result<Option<B>, Absent> {
        let header = &located.header;
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        let append_time = header.timestamp_type() == TimestampType::LogAppendTime;
        if append_time && header.records_count.checked_sub(1) == Some(header.last_offset_delta) {
            let first = header.base_offset.max(self.start.0);
            return Ok(see((Offset(first), header.max_timestamp, epoch)).break_value());
        }
        let file = opened(segment)?.file;
        let corrupt = |why: Malformed| super::corrupt(segment, located.position, &why.to_string());
        let mut kept = |offset: i64, timestamp: i64| match offset >= self.start.0 {
            true => see((Offset(offset), timestamp, epoch)),
            false => ControlFlow::Continue(()),
        };
        let packed = header.compression().map_err(corrupt)? != Compression::None;
        let bytes = batch_at(blocks, file, located, packed)?;
        if packed {
            let mut times = bytes.as_chunks().0.iter().map(time);
            let seen = times.try_for_each(|(offset, timestamp)| kept(offset, timestamp));
            return Ok(seen.break_value());
        }
        let batch = Batch::parse(&bytes).map_err(corrupt)?;
        if !batch.crc_is_right() {
            return Err(corrupt(Malformed::Crc));
        }
        let records = batch.stream(0).map_err(corrupt)?;
        let seen = records.each(|it| kept(header.offset_of(it), header.timestamp_of(it)));
        seen.map_err(corrupt)
    }
}

/// The encoded size of a record's offset and timestamp.
const TIME: usize = 16;

pub(crate) fn time(bytes: &[u8; TIME]) -> (i64, i64) {
    let number = |at: usize| i64::from_be_bytes(std::array::from_fn(|n| bytes[at + n]));
    (number(0), number(8))
}

/// Extracts the offset and timestamp of every record in a compressed batch, which is all that a
/// lookup by time needs.
pub(crate) fn times(batch: Batch<'_>) -> Result<Bytes, Malformed> {
    if !batch.crc_is_right() {
        return Err(Malformed::Crc);
    }
    let header = batch.header();
    let limit = decompression_limit(header.size());
    let mut times = Vec::with_capacity(noted(header, limit, TIME)?);
    batch.stream(limit)?.each(|record| {
        times.extend(header.offset_of(record).to_be_bytes());
        times.extend(header.timestamp_of(record).to_be_bytes());
        ControlFlow::<()>::Continue(())
    })?;
    // Drop the spare capacity, because the cache charges only for the length.
    Ok(times.into_boxed_slice().into())
}

/// Whether a segment contains a record with a timestamp of at least `ts`.
fn may_hold(segment: &Segment, ts: i64) -> Result<bool, Absent> {
    if segment.size == 0 {
        Ok(false)
    } else if let (None, Some(hole)) = (segment.newest, segment.corrupt.first()) {
        Err(super::corrupt(segment, hole.bytes.start, hole.why))
    } else if segment.certainty >= Certainty::Matched {
        Ok(segment.newest.is_some_and(|newest| newest.timestamp >= ts))
    } else {
        Err(Absent::Cold(Offset(segment.base)))
    }
}
