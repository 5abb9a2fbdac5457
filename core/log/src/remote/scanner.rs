//! Turns a range of a log into the objects of a remote segment. It runs in jobs, one per read.
//!
//! The index is computed from the batches, and the producer state continues that of the previous
//! remote segment. A segment can therefore start and end at any batch, wherever this replica has
//! rolled its own segments. A corrupt batch is never uploaded.

use bytes::Bytes;
use ottla_formats::manifest::RemoteSegment;
use ottla_machine::{LeaderEpoch, Now, Offset, Switch};
use ottla_record::{Batch, Batches, Malformed, crc32c};

use super::index::{ChunkEntry, SegmentIndex};
use crate::limits::CHUNK_BYTES;
use crate::producer_state::Producers;
use crate::segments::newest_timestamp;
use crate::transactions::marker;

/// The objects that a read has completed.
#[derive(Clone, Debug, Default)]
pub struct ScanOutput {
    /// A chunk and its number.
    pub chunk: Option<(usize, Bytes)>,
    /// The index, once the range is complete.
    pub index: Option<Bytes>,
}

/// A remote segment that is being built.
#[derive(Clone, Debug)]
pub struct Scanner {
    /// The manifest's entry. Its end, sizes and timestamp are final when the index is.
    pub segment: RemoteSegment,
    /// The leader epochs of the batches so far.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The offset of the next read.
    pub next: Offset,
    /// The last stable offset. After a gap from compaction, the last batch may pass the segment's
    /// planned end, but not this.
    stable: Offset,
    index: SegmentIndex,
    producers: Producers,
    producer_id_expiration_ms: i64,
    /// When the upload started.
    started: Now,
    /// The batches of the next chunk, and their largest timestamp.
    pending: (Vec<Bytes>, i64),
    switch: Switch,
}

impl Scanner {
    /// Starts a segment. `producers` is the state at its base offset, or empty if that is unknown.
    /// `aborted` has the aborted transactions from there to the last stable offset.
    pub fn new(
        now: Now,
        segment: RemoteSegment,
        (stable, aborted): (Offset, Vec<(i64, Offset, Offset)>),
        producers: Bytes,
        producer_id_expiration_ms: i64,
        switch: Switch,
    ) -> Scanner {
        Scanner {
            segment,
            epochs: Vec::new(),
            next: segment.base,
            stable,
            index: SegmentIndex {
                id: segment.id,
                chunks: Vec::new(),
                aborted,
                producers,
            },
            producers: Producers::default(),
            producer_id_expiration_ms,
            started: now,
            pending: (Vec::new(), -1),
            switch,
        }
    }

    /// The size limit of the next read.
    pub fn wanted_bytes(&self) -> usize {
        let pending = self.pending.0.iter().map(Bytes::len).sum();
        CHUNK_BYTES.of(self.switch).saturating_sub(pending)
    }

    /// Takes the complete batches of a read from [`Scanner::next`].
    pub(super) fn scan(&mut self, read: &Bytes) -> Result<ScanOutput, String> {
        if let Some(initial) = Producers::parse(&std::mem::take(&mut self.index.producers)) {
            self.producers = initial;
        }
        let mut len = 0;
        for batch in Batches::new(read) {
            match batch {
                _ if self.segment.end <= self.next => break,
                Err(Malformed::Short) if 0 < len => break,
                Err(why) => return Err(self.corrupt(&why.to_string())),
                Ok(batch) => {
                    self.add(batch)?;
                    len += batch.bytes().len();
                }
            }
        }
        self.pending.0.push(read.slice(..len));
        let is_last = self.segment.end <= self.next;
        let is_full = self.wanted_bytes() <= CHUNK_BYTES.of(self.switch) / 2;
        Ok(ScanOutput {
            chunk: (is_last || is_full).then(|| self.finish_chunk()),
            index: is_last.then(|| self.finish_index()),
        })
    }

    fn add(&mut self, batch: Batch<'_>) -> Result<(), String> {
        let header = batch.header();
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        if !batch.crc_is_right() {
            return Err(self.corrupt("its checksum is wrong"));
        }
        // Only the first batch can start earlier, if some of its records were deleted.
        let is_first = self.next == self.segment.base;
        let first = if is_first { 0 } else { self.next.0 };
        let is_in_place = (first..self.stable.0).contains(&header.base_offset)
            && (self.next.0..self.stable.0).contains(&header.last_offset());
        if !is_in_place || self.segment.epoch < epoch {
            return Err(self.corrupt("its offsets or its leader epoch are invalid"));
        }
        if self.epochs.last().is_none_or(|(last, _)| *last < epoch) {
            self.epochs.push((epoch, self.next));
        }
        if header.has_producer_id() {
            match marker(header, batch.bytes()) {
                Some(marker) => drop(self.producers.end(header, marker)),
                None if header.is_control() => {}
                None => drop(self.producers.apply(header)),
            }
        }
        self.pending.1 = self.pending.1.max(newest_timestamp(header));
        self.next = Offset(header.next_offset());
        Ok(())
    }

    fn corrupt(&self, why: &str) -> String {
        format!("the local batch at offset {} is corrupt: {why}", self.next)
    }

    fn finish_chunk(&mut self) -> (usize, Bytes) {
        let (reads, max_timestamp) = std::mem::replace(&mut self.pending, (Vec::new(), -1));
        let object = match &reads[..] {
            [only] => only.clone(),
            all => all.concat().into(),
        };
        self.segment.size += object.len() as u64;
        self.segment.max_timestamp = self.segment.max_timestamp.max(max_timestamp);
        self.index.chunks.push(ChunkEntry {
            end: self.next,
            max_timestamp,
            size: object.len() as u32,
            crc: crc32c(&object),
        });
        (self.index.chunks.len() - 1, object)
    }

    fn finish_index(&mut self) -> Bytes {
        self.segment.end = self.next;
        self.index
            .aborted
            .retain(|(_, first, _)| *first < self.next);
        let expiration_ms = self.producer_id_expiration_ms;
        self.producers
            .expire(self.started, expiration_ms, None, usize::MAX);
        self.index.producers = std::mem::take(&mut self.producers).to_bytes().into();
        let object = std::mem::take(&mut self.index).to_bytes();
        self.segment.index_size = object.len() as u32;
        object
    }
}
