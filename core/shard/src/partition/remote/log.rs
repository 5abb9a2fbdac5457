//! Lookups by offset and by time in the remote records of one replica.
//!
//! A lookup uses only the prefix of the manifest that the replica's log shares. Offsets between the
//! log start offset and the local start never cause OFFSET_OUT_OF_RANGE, which resets consumers.

use std::ops::Range;

use ottla_log::remote::{
    Chunk, Manifest, RemoteProduct, RemoteSegment, SegmentIndex, manifest_key, record_times,
};
use ottla_log::{BatchRange, Found, Log, RangeRead};
use ottla_machine::{LeaderEpoch, Offset, Parts};

use super::cache::{Key, Miss, RemoteCache, Source, Wanted};
use crate::limits;

/// The remote records of one replica.
#[derive(Clone, Copy)]
pub(crate) struct RemoteLog<'a> {
    pub log: &'a Log,
    /// The partition's directory in the store.
    pub dir: &'a str,
    pub manifest: Option<&'a Manifest>,
    /// The last error, which explains a lack of the manifest.
    pub failure: Option<&'a str>,
    /// See [`ottla_protocol::TieredQuery::UploadLagMs`].
    pub upload_lag_ms: i64,
    pub cache: &'a RemoteCache,
}

/// The batches of a read.
pub(crate) struct RemoteSlice {
    pub records: Parts,
    pub next: Offset,
    /// The producer ids and first offsets of the aborted transactions.
    pub aborted: Vec<(i64, i64)>,
}

/// The cache entries that a read has used, and those that its successors will need.
#[derive(Default)]
pub(crate) struct ReadPlan {
    /// Each entry, and whether the reader is done with it.
    pub used: Vec<(Key, bool)>,
    pub ahead: Vec<Wanted>,
    /// The read-ahead depth of the entries in `ahead`.
    pub depth: usize,
}

impl<'a> RemoteLog<'a> {
    /// The segments from the one that contains `from` on, and the end of their usable records.
    fn segments(&self, from: Offset) -> Result<(&'a [RemoteSegment], Offset), Miss> {
        let manifest = self.manifest.ok_or_else(|| match self.failure {
            Some(why) => Miss::Failed(why.to_owned()),
            None => Miss::Manifest,
        })?;
        let end = self.log.shared_end(manifest, true);
        if !(manifest.start..end).contains(&from) {
            let key = manifest_key(self.dir);
            return Err(Miss::Failed(format!(
                "cannot read offset {from}: {key} in the object store does not list it. If this \
                 persists, check that all brokers have the same remote.log.storage.url"
            )));
        }
        let all = manifest.segments_from(from);
        let remote_end = end.min(self.log.local_start()).max(from.plus(1));
        Ok((&all[..all.partition_point(|it| it.base < remote_end)], end))
    }

    fn dir_of(&self, segment: &RemoteSegment) -> String {
        let manifest = self.manifest.expect("the segment comes from the manifest");
        manifest.dir_of(self.dir, segment)
    }

    fn index(&self, segment: &RemoteSegment) -> Result<&'a SegmentIndex, Miss> {
        let key = || SegmentIndex::key(&self.dir_of(segment));
        let source = || (key(), Source::Index(segment.index_size));
        match self.cache.get(Key::Index(segment.id), source)? {
            RemoteProduct::Index(index) if segment.end <= index.end() => Ok(index),
            _ => Err(Miss::Failed(format!(
                "{} in the object store ends before its entry in the manifest",
                key()
            ))),
        }
    }

    fn chunk(
        &self,
        segment: &RemoteSegment,
        index: &SegmentIndex,
        number: usize,
    ) -> Result<&'a Chunk, Miss> {
        let key = || SegmentIndex::chunk_key(&self.dir_of(segment), number);
        let source = || (key(), Source::Chunk(index.chunks[number]));
        match self.cache.get(Key::Chunk(segment.id, number), source)? {
            RemoteProduct::Chunk(chunk) => Ok(chunk),
            other => unreachable!("the key of a chunk has {other:?}"),
        }
    }

    /// The chunk that contains `from`, its batches in `from..upto`, and its segment's index.
    fn locate(
        &self,
        from: Offset,
        upto: Offset,
    ) -> Result<(&'a Chunk, Range<usize>, &'a SegmentIndex), Miss> {
        let (segments, end) = self.segments(from)?;
        let (segment, index) = (&segments[0], self.index(&segments[0])?);
        let chunk = self.chunk(segment, index, index.chunk_of(from))?;
        let batches = chunk.between(from, upto.min(end).min(segment.end));
        Ok((chunk, batches, index))
    }

    /// Like [`Log::read`]. The batches come from one chunk.
    pub fn read(
        &self,
        from: Offset,
        upto: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<RemoteSlice, Miss> {
        let (chunk, batches, index) = self.locate(from, upto)?;
        let batches = chunk.limit(batches, max_bytes, at_least_one);
        let next = batches
            .clone()
            .last()
            .map_or(from, |it| chunk.next_offset(it));
        let mut records = Parts::default();
        records.push(ottla_machine::Part::Bytes(chunk.bytes(batches)));
        let aborted = index.aborted_in(from, next).filter(|_| from < next);
        let aborted = aborted.map(|(producer, first, _)| (producer, first.0));
        Ok(RemoteSlice {
            records,
            next,
            aborted: aborted.collect(),
        })
    }

    /// Like [`Log::read_range`]. The batches come from one chunk.
    pub fn read_range(&self, read: RangeRead, upto: Offset) -> Result<BatchRange, Miss> {
        let mut range = BatchRange {
            offsets: read.from..read.from,
            ..BatchRange::default()
        };
        skip_to(&mut range, self.log.start_offset());
        let from = range.offsets.end;
        if read.to.min(upto) <= from {
            return Ok(range);
        }
        let (chunk, batches, index) = self.locate(from, upto)?;
        let aborted: Vec<_> = index.aborted_in(from, read.to).collect();
        let (mut taken, mut bytes) = (None::<Range<usize>>, 0);
        for batch in batches.take(limits::REMOTE_RANGE_BATCHES) {
            let (header, next) = (chunk.header(batch), chunk.next_offset(batch));
            skip_to(&mut range, Offset(header.base_offset));
            if read.to <= range.offsets.end {
                break;
            }
            let is_aborted = aborted.iter().any(|(producer, first, marker)| {
                *producer == header.producer_id && (*first..*marker).contains(&next.plus(-1))
            });
            let is_hidden = read.skips_aborted && header.is_transactional() && is_aborted;
            let is_deliverable = !header.is_control() && !is_hidden;
            if is_deliverable || taken.is_some() {
                bytes += header.size();
                if read.max_bytes < bytes && (taken.is_some() || !read.at_least_one) {
                    break;
                }
                taken.get_or_insert(batch..batch).end = batch + 1;
            }
            match is_deliverable {
                true => range.offsets.end = next,
                false => skip_to(&mut range, next),
            }
        }
        range.records = taken.map_or_else(Parts::default, |it| chunk.bytes(it).into());
        Ok(range)
    }

    /// Finds the first remote record below `upto` with a timestamp of at least `timestamp`.
    pub fn offset_for_timestamp(
        &self,
        timestamp: i64,
        upto: Offset,
    ) -> Result<Option<Found>, Miss> {
        let start = self.log.start_offset();
        let (segments, end) = self.segments(start)?;
        for segment in segments.iter().filter(|it| timestamp <= it.max_timestamp) {
            let (index, upto) = (self.index(segment)?, upto.min(end).min(segment.end));
            let numbers = index.chunk_of(start)..index.chunks.len();
            for number in numbers.filter(|it| timestamp <= index.chunks[*it].max_timestamp) {
                let chunk = self.chunk(segment, index, number)?;
                let batches = chunk.between(start, upto);
                for batch in batches.filter(|it| timestamp <= chunk.max_timestamp(*it)) {
                    let key = || SegmentIndex::chunk_key(&self.dir_of(segment), number);
                    let source = || (key(), Source::Batch(chunk.bytes(batch..batch + 1)));
                    let times = self
                        .cache
                        .get(Key::Times(segment.id, number, batch), source)?;
                    let RemoteProduct::Times(times) = times else {
                        unreachable!("the key of timestamps has {times:?}");
                    };
                    let found = record_times(times).find(|it| start <= it.0 && timestamp <= it.1);
                    if let Some((offset, timestamp)) = found {
                        let epoch = LeaderEpoch(chunk.header(batch).partition_leader_epoch);
                        return Ok(Some((offset, timestamp, epoch)));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Finds the first record with the largest timestamp, given that of the local records. As in
    /// the local log, a segment is skipped if its newest record was deleted.
    pub fn max_timestamp(&self, local: Option<Found>, upto: Offset) -> Result<Option<Found>, Miss> {
        let (segments, _) = self.segments(self.log.start_offset())?;
        let newest = |of: &[RemoteSegment]| of.iter().map(|it| it.max_timestamp).max();
        let candidates = [newest(segments), newest(&segments[1..])]
            .into_iter()
            .flatten();
        for timestamp in candidates.filter(|it| local.map_or(0, |local| local.1) <= *it) {
            if let Some(found) = self.offset_for_timestamp(timestamp, upto)? {
                return Ok(Some(found));
            }
        }
        Ok(local)
    }

    /// The consequences for the cache of a read from `from` that has reached `next`.
    pub fn plan(&self, from: Offset, next: Offset) -> ReadPlan {
        let mut plan = ReadPlan::default();
        let segments = self.segments(from).map_or(&[][..], |it| it.0);
        let Some((first, Ok(index))) = segments.first().map(|it| (it, self.index(it))) else {
            return plan;
        };
        let number = index.chunk_of(from);
        let key = Key::Chunk(first.id, number);
        let is_done = index.chunks[number].end.min(first.end) <= next;
        plan.used = vec![(Key::Index(first.id), first.end <= next), (key, is_done)];
        // A reader that waits for memory must not keep the later chunks that occupy it.
        let is_waiting = self.chunk(first, index, number).is_err();
        let mut left = self.cache.depth(key);
        plan.depth = (2 * left).min(limits::READ_AHEAD_CHUNKS);
        let mut want = |miss| {
            if let Miss::Entry(wanted) = miss {
                plan.ahead.push(*wanted);
            }
        };
        for (segment, skipped) in segments.iter().zip(
            [number + 1]
                .into_iter()
                .chain([0; limits::READ_AHEAD_CHUNKS]),
        ) {
            match self.index(segment) {
                // The chunks of the next segment could not start in time without its index.
                Err(miss) if left == 0 && plan.depth == limits::READ_AHEAD_CHUNKS => {
                    want(miss);
                    break;
                }
                _ if left == 0 => break,
                Ok(index) => {
                    for number in (skipped..index.chunks.len()).take(left) {
                        left -= 1;
                        match self.chunk(segment, index, number) {
                            Ok(_) if is_waiting => {}
                            Ok(_) => plan.used.push((Key::Chunk(segment.id, number), false)),
                            Err(miss) => want(miss),
                        }
                    }
                }
                Err(miss) => {
                    left -= 1;
                    want(miss);
                }
            }
        }
        plan
    }
}

/// Marks the offsets up to `end` as having no deliverable records.
fn skip_to(range: &mut BatchRange, end: Offset) {
    let next = range.offsets.end;
    match range.skipped.last_mut() {
        _ if end <= next => return,
        Some(last) if last.end == next => last.end = end,
        _ => range.skipped.push(next..end),
    }
    range.offsets.end = end;
}
