//! Builds the chunk of one partition from fetched batches, which are never trusted.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_machine::{Switch, plant};
use ottla_record::{ABORT, Batch, Compression, Malformed, RecordsIter, control_kind};

use super::records::{Chunk, Entry, Span, Stamps};
use crate::limits::MAX_DECOMPRESSED_BATCH;
use crate::offsets::{Offset, TopicPartition};

pub(super) struct Indexer<'a> {
    check_crcs: bool,
    switch: Switch,
    wire: &'a [u8],
    /// The number of bytes of `wire` that have been added.
    pub(super) read: usize,
    /// The chunk's data, if it cannot be a part of the response because a batch is compressed.
    copy: Option<Vec<u8>>,
    pub(super) entries: Vec<Entry>,
    producers: Vec<(i64, Option<i64>)>,
    pub(super) next: Offset,
    /// The aborted transactions that have not started yet, by descending first offset.
    upcoming: Vec<(i64, i64)>,
    /// The producers whose current transaction is aborted.
    aborting: BTreeSet<i64>,
}

impl<'a> Indexer<'a> {
    pub(super) fn new(wire: &'a [u8], from: Offset, check_crcs: bool, switch: Switch) -> Self {
        Indexer {
            check_crcs,
            switch,
            wire,
            read: 0,
            copy: None,
            entries: Vec::new(),
            producers: Vec::new(),
            next: from,
            upcoming: Vec::new(),
            aborting: BTreeSet::new(),
        }
    }

    /// Gives the chunk a buffer of its own, so that it does not keep the whole response alive.
    pub(super) fn copy_records(&mut self) {
        self.copy = Some(Vec::with_capacity(self.wire.len()));
    }

    /// Leaves out aborted transactions, given by their first offsets and producer ids.
    pub(super) fn hide(&mut self, aborted: impl Iterator<Item = (i64, i64)>) {
        self.upcoming = aborted.collect();
        self.upcoming.sort_unstable_by(|a, b| b.cmp(a));
    }

    /// `response` must contain the batches.
    pub(super) fn into_chunk(self, response: &Bytes, id: TopicPartition, stamps: Stamps) -> Chunk {
        Chunk {
            partition: id,
            data: match self.copy {
                Some(copy) => Bytes::from(copy.into_boxed_slice()),
                None => response.slice_ref(&self.wire[..self.read]),
            },
            entries: self.entries,
            producers: self.producers,
            next: self.next,
            stamps,
        }
    }

    pub(super) fn size(&self) -> usize {
        self.copy.as_ref().map_or(self.read, Vec::len) + size_of_val(&self.entries[..])
    }

    /// Adds all records of a batch, or none.
    pub(super) fn add(&mut self, batch: &Batch<'_>) -> Result<(), Malformed> {
        if self.check_crcs && !batch.crc_is_right() {
            return Err(Malformed::Crc);
        }
        let (header, indexed) = (batch.header(), self.entries.len());
        if !self.is_hidden(batch)? {
            let result = self.index(batch).map_err(|why| match why {
                Malformed::Short => Malformed::Record,
                why => why,
            });
            result.inspect_err(|_| self.entries.truncate(indexed))?;
            let producer = header.is_transactional().then_some(header.producer_id);
            if let Some(first) = self.entries.get(indexed)
                && producer != self.producers.last().and_then(|it| it.1)
            {
                self.producers.push((first.offset, producer));
            }
        }
        self.read += batch.bytes().len();
        // Compaction may have removed the last records, so the header says where the batch ends.
        if self.next.offset < header.next_offset() {
            self.next = Offset {
                offset: header.next_offset(),
                leader_epoch: header.partition_leader_epoch,
            };
        }
        Ok(())
    }

    /// Whether the batch is a marker or belongs to an aborted transaction.
    fn is_hidden(&mut self, batch: &Batch<'_>) -> Result<bool, Malformed> {
        let header = batch.header();
        while let Some((_, producer)) = self.upcoming.pop_if(|it| it.0 <= header.last_offset()) {
            self.aborting.insert(producer);
        }
        if !header.is_control() {
            return Ok(header.is_transactional() && self.aborting.contains(&header.producer_id));
        }
        let records = batch.records(MAX_DECOMPRESSED_BATCH)?;
        if let Some(marker) = records.iter().next()
            && control_kind(marker.map_err(|_| Malformed::Control)?.key)? == ABORT
        {
            self.aborting.remove(&header.producer_id);
        }
        Ok(true)
    }

    fn index(&mut self, batch: &Batch<'_>) -> Result<(), Malformed> {
        let header = batch.header();
        let records = batch.records(MAX_DECOMPRESSED_BATCH)?;
        let bytes = records.bytes();
        if header.compression()? != Compression::None && self.copy.is_none() {
            self.copy = Some(self.wire[..self.read].to_vec());
        }
        let base = match &mut self.copy {
            Some(copy) => {
                copy.extend_from_slice(bytes);
                copy.len() - bytes.len()
            }
            None => self.read + batch.bytes().len() - bytes.len(),
        };
        let span = |field: Option<&[u8]>| match field {
            Some(field) => Span {
                start: (base + (field.as_ptr().addr() - bytes.as_ptr().addr())) as u32,
                len: field.len() as i32,
            },
            None => Span { start: 0, len: -1 },
        };
        // A record takes at least seven bytes, which bounds a count that is wrong.
        self.entries
            .reserve((header.records_count as usize).min(bytes.len() / 7));
        let mut iter = RecordsIter::over(bytes, header.records_count);
        let mut next = self.next.offset;
        loop {
            let start = (base + bytes.len() - iter.remaining_bytes()) as u32;
            let Some(record) = iter.next().transpose()? else {
                return Ok(());
            };
            let offset = header.offset_of(&record);
            if header.last_offset() < offset {
                return Err(Malformed::Offsets);
            }
            plant!(self.switch, "client-returns-records-before-position" => next = 0);
            if next <= offset {
                next = offset.saturating_add(1);
                self.entries.push(Entry {
                    offset,
                    timestamp: header.timestamp_of(&record),
                    is_log_append_time: header.timestamp_type()
                        == ottla_record::TimestampType::LogAppendTime,
                    key: span(record.key),
                    value: span(record.value),
                    header_count: record.headers().len() as u32,
                    leader_epoch: header.partition_leader_epoch,
                    delivery_count: 0,
                    start,
                });
            }
        }
    }
}
