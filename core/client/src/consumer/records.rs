//! Fetched records, as the application sees them: shared buffers with an index. Reading a record
//! takes no lock and copies nothing.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_record::{Builder, BuilderSettings, HEADER_LEN, RecordHeader, RecordsIter};

use crate::offsets::{Offset, TopicPartition};
use crate::producer::Outgoing;

/// The place of a key or value in [`Chunk::data`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The position of the first byte.
    pub start: u32,
    /// The length, or -1 for null.
    pub len: i32,
}

/// The index entry of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The offset.
    pub offset: i64,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// The key.
    pub key: Span,
    /// The value.
    pub value: Span,
    /// The number of headers.
    pub header_count: u32,
    /// The epoch of the leader that stored the record.
    pub leader_epoch: i32,
    /// How often a share group has delivered the record, including this time. Otherwise 0.
    pub delivery_count: i16,
    /// Whether the broker has set the timestamp.
    pub is_log_append_time: bool,
    /// The position of the encoded record, from which its headers are parsed on demand.
    pub(super) start: u32,
}

/// Consecutive records of one partition, from one fetch.
#[derive(Debug)]
pub struct Chunk {
    pub(super) partition: TopicPartition,
    pub(super) data: Bytes,
    pub(super) entries: Vec<Entry>,
    /// Each offset at which the result of `transactional_producer` changes. It starts as `None`.
    pub(super) producers: Vec<(i64, Option<i64>)>,
    /// Where to continue, which is past any trailing markers and aborted records.
    pub(super) next: Offset,
    pub(super) stamps: Stamps,
}

/// Versions of a partition's state. A chunk is stale if they have changed since it was fetched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stamps {
    /// Changes when the partition is assigned or its position is moved.
    pub(super) seek: u64,
    /// Also changes when prefetched records are discarded.
    pub(super) fetch: u64,
}

impl Chunk {
    /// The partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The buffer that contains all keys and values, uncompressed.
    pub fn data(&self) -> &Bytes {
        &self.data
    }

    /// The index of the records.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The bytes of a key or value.
    #[inline]
    pub fn bytes(&self, span: Span) -> Option<&[u8]> {
        let (start, len) = (span.start as usize, usize::try_from(span.len).ok()?);
        Some(&self.data[start..start + len])
    }

    /// The headers of a record, in their original order.
    pub fn headers(&self, entry: &Entry) -> impl Iterator<Item = RecordHeader<'_>> + use<'_> {
        let record = RecordsIter::over(&self.data[entry.start as usize..], 1).next();
        record.into_iter().flatten().flat_map(|it| it.headers())
    }

    /// The producer id of a record that was written in a transaction.
    pub fn transactional_producer(&self, entry: &Entry) -> Option<i64> {
        let changes = self.producers.partition_point(|it| it.0 <= entry.offset);
        self.producers[..changes].last()?.1
    }

    /// The memory that it holds.
    pub(super) fn size(&self) -> usize {
        let index = size_of_val(&self.entries[..]) + size_of_val(&self.producers[..]);
        self.data.len() + index + size_of::<Chunk>()
    }

    /// The position of a consumer that has taken the records before `index`.
    #[inline]
    pub(super) fn position_at(&self, index: usize) -> Offset {
        match index.checked_sub(1).map(|last| &self.entries[last]) {
            _ if index == self.entries.len() => self.next,
            Some(last) => Offset {
                offset: last.offset.saturating_add(1),
                leader_epoch: last.leader_epoch,
            },
            None => self.entries[0].offset.into(),
        }
    }
}

/// Consecutive records of a chunk.
#[derive(Clone, Debug)]
pub struct Slice {
    pub(super) chunk: Arc<Chunk>,
    pub(super) range: Range<usize>,
}

impl Slice {
    /// The chunk.
    pub fn chunk(&self) -> &Arc<Chunk> {
        &self.chunk
    }

    /// The index of its records.
    pub fn entries(&self) -> &[Entry] {
        &self.chunk.entries[self.range.clone()]
    }

    /// The memory that is released with it: a chunk counts until its last record is taken.
    #[inline]
    pub(super) fn weight(&self) -> usize {
        match self.range.end == self.chunk.entries.len() {
            true => self.chunk.size(),
            false => 0,
        }
    }
}

/// A fetched record. It keeps the buffer of its fetch alive, so copy the fields of a record that
/// is retained for long.
#[derive(Clone, Debug)]
pub struct ConsumerRecord {
    pub(super) chunk: Arc<Chunk>,
    pub(super) index: usize,
}

impl ConsumerRecord {
    /// Copies a record's fields into a buffer of its own, as for one that was sent to another
    /// process. `fields.partition` is ignored.
    pub fn new(
        partition: TopicPartition,
        offset: i64,
        delivery_count: i16,
        fields: &Outgoing<'_>,
    ) -> ConsumerRecord {
        // The data is an encoded record with only the headers, and then the key and the value.
        let mut builder = Builder::new(BuilderSettings::default());
        builder.append(0, None, None, fields.headers);
        let mut data = builder.finish()[HEADER_LEN..].to_vec();
        let [key, value] = [fields.key, fields.value].map(|bytes| {
            let start = data.len() as u32;
            data.extend_from_slice(bytes.unwrap_or_default());
            let len = bytes.map_or(-1, |it| it.len() as i32);
            Span { start, len }
        });
        let entry = Entry {
            offset,
            timestamp: fields.timestamp,
            key,
            value,
            header_count: fields.headers.len() as u32,
            leader_epoch: -1,
            delivery_count,
            is_log_append_time: false,
            start: 0,
        };
        let chunk = Arc::new(Chunk {
            partition,
            data: data.into(),
            entries: vec![entry],
            producers: Vec::new(),
            next: offset.saturating_add(1).into(),
            stamps: Stamps::default(),
        });
        ConsumerRecord { chunk, index: 0 }
    }

    /// A copy that does not keep the buffer of its fetch alive.
    pub(super) fn detached(&self) -> ConsumerRecord {
        let mut entry = *self.entry();
        let start = entry.start;
        let rest = &self.chunk.data[start as usize..];
        let mut records = RecordsIter::over(rest, 1);
        let is_valid = records.next().is_some_and(|it| it.is_ok());
        assert!(is_valid, "an indexed record can be parsed");
        let len = rest.len() - records.remaining_bytes();
        // A null key or value starts at 0.
        entry.key.start = entry.key.start.saturating_sub(start);
        entry.value.start = entry.value.start.saturating_sub(start);
        entry.start = 0;
        let chunk = Arc::new(Chunk {
            partition: self.chunk.partition.clone(),
            data: Bytes::copy_from_slice(&rest[..len]),
            entries: vec![entry],
            producers: vec![(entry.offset, self.chunk.transactional_producer(&entry))],
            next: self.next_offset(),
            stamps: self.chunk.stamps,
        });
        ConsumerRecord { chunk, index: 0 }
    }

    /// The topic and partition.
    #[inline]
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.chunk.partition
    }

    /// The topic's name.
    #[inline]
    pub fn topic(&self) -> &str {
        &self.chunk.partition.topic
    }

    /// The partition's index.
    #[inline]
    pub fn partition(&self) -> i32 {
        self.chunk.partition.partition
    }

    /// The offset.
    #[inline]
    pub fn offset(&self) -> i64 {
        self.entry().offset
    }

    /// Milliseconds since the epoch.
    #[inline]
    pub fn timestamp(&self) -> i64 {
        self.entry().timestamp
    }

    /// The key. `None` differs from an empty key.
    #[inline]
    pub fn key(&self) -> Option<&[u8]> {
        self.chunk.bytes(self.entry().key)
    }

    /// The value. `None` is a tombstone.
    #[inline]
    pub fn value(&self) -> Option<&[u8]> {
        self.chunk.bytes(self.entry().value)
    }

    /// The headers, in their original order.
    pub fn headers(&self) -> impl Iterator<Item = RecordHeader<'_>> {
        self.chunk.headers(self.entry())
    }

    /// How often a share group has delivered the record, including this time. It is 0 for a record
    /// from any other consumer.
    #[inline]
    pub fn delivery_count(&self) -> i16 {
        self.entry().delivery_count
    }

    /// The offset to commit once this record has been processed.
    pub fn next_offset(&self) -> Offset {
        self.chunk.position_at(self.index + 1)
    }

    /// The chunk that holds its data.
    #[inline]
    pub fn chunk(&self) -> &Chunk {
        &self.chunk
    }

    /// The index entry, which has all fields without their data.
    #[inline]
    pub fn entry(&self) -> &Entry {
        &self.chunk.entries[self.index]
    }
}

/// The records that one poll returns. They are in offset order within each partition.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    pub(super) slices: Vec<Slice>,
}

impl Batch {
    /// The number of records.
    pub fn len(&self) -> usize {
        self.slices.iter().map(|slice| slice.range.len()).sum()
    }

    /// Whether it has no records.
    pub fn is_empty(&self) -> bool {
        self.slices.is_empty()
    }

    /// The record at an index.
    pub fn get(&self, mut index: usize) -> Option<ConsumerRecord> {
        for Slice { chunk, range } in &self.slices {
            if index < range.len() {
                let (chunk, index) = (chunk.clone(), range.start + index);
                return Some(ConsumerRecord { chunk, index });
            }
            index -= range.len();
        }
        None
    }

    /// The records from an index on.
    pub fn after(&self, mut index: usize) -> Batch {
        let rest = self.slices.iter().filter_map(|Slice { chunk, range }| {
            let skipped = index.min(range.len());
            index -= skipped;
            let (chunk, range) = (chunk.clone(), range.start + skipped..range.end);
            (!range.is_empty()).then_some(Slice { chunk, range })
        });
        Batch {
            slices: rest.collect(),
        }
    }

    /// Iterates over the records.
    pub fn iter(&self) -> Iter<'_> {
        Iter {
            slices: &self.slices,
            taken: 0,
        }
    }

    /// The records as runs of one partition each, for converting them in bulk.
    pub fn slices(&self) -> &[Slice] {
        &self.slices
    }
}

impl From<ConsumerRecord> for Batch {
    fn from(ConsumerRecord { chunk, index }: ConsumerRecord) -> Batch {
        let range = index..index + 1;
        Batch {
            slices: vec![Slice { chunk, range }],
        }
    }
}

/// Concatenates batches without copying their records.
impl FromIterator<Batch> for Batch {
    fn from_iter<I: IntoIterator<Item = Batch>>(batches: I) -> Batch {
        Batch {
            slices: batches.into_iter().flat_map(|it| it.slices).collect(),
        }
    }
}

/// An iterator over the records of a [`Batch`].
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    slices: &'a [Slice],
    taken: usize,
}

impl Iterator for Iter<'_> {
    type Item = ConsumerRecord;

    #[inline]
    fn next(&mut self) -> Option<ConsumerRecord> {
        let (first, rest) = self.slices.split_first()?;
        let (chunk, index) = (first.chunk.clone(), first.range.start + self.taken);
        self.taken += 1;
        if index + 1 == first.range.end {
            (self.slices, self.taken) = (rest, 0);
        }
        Some(ConsumerRecord { chunk, index })
    }
}

impl<'a> IntoIterator for &'a Batch {
    type Item = ConsumerRecord;
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}
