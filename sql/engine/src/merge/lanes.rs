//! The records of a partition that several queries write, as one queue for each writer.
//!
//! One writer can be far ahead of another, so a queue may not fit in memory. It then keeps only the
//! offsets of its other records, which the caller reads again.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, RecordBatch, UInt32Array};
use datafusion::arrow::compute::{interleave_record_batch, take_record_batch};
use datafusion::arrow::datatypes::SchemaRef;

use super::columns::{offsets, times, tombstones};
use crate::error::Result;
use crate::input::{Headers, Input, WriterId};

#[derive(Default)]
pub(super) struct Lanes {
    /// Only those with records.
    all: BTreeMap<WriterId, Lane>,
    bytes: usize,
}

#[derive(Default)]
struct Lane {
    queue: VecDeque<Record>,
    /// The offsets that contain its records after the queue.
    unread: Option<Range<i64>>,
}

pub(super) struct Record {
    pub(super) writer: WriterId,
    pub(super) offset: i64,
    /// The least value if it has no time, so that it delays no other record of its writer.
    time_ms: i64,
    content: Content,
    headers: Option<Headers>,
    bytes: usize,
}

enum Content {
    Row(Arc<RecordBatch>, usize),
    Undecodable(String),
}

/// A record of an `Input`, with its index in one of the two lists.
#[derive(Clone, Copy)]
struct Place {
    offset: i64,
    is_row: bool,
    index: usize,
}

impl Lane {
    /// At most the offset of its next record.
    fn first_offset(&self) -> Option<i64> {
        let queued = self.queue.front().map(|it| it.offset);
        queued.or(self.unread.as_ref().map(|it| it.start))
    }

    fn starts_before(&self, offset: i64) -> bool {
        self.first_offset().is_some_and(|it| it < offset)
    }

    fn head(&self) -> Option<Reverse<(i64, i64, WriterId)>> {
        let next = self.queue.front()?;
        Some(Reverse((next.time_ms, next.offset, next.writer)))
    }

    /// Returns the memory that the records take.
    fn append(&mut self, writer: WriterId, input: &Input, places: &[Place]) -> Result<usize> {
        let records = copy(writer, input, places)?;
        let bytes = records.iter().map(|it| it.bytes).sum();
        self.queue.extend(records);
        Ok(bytes)
    }
}

impl Lanes {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn first_offset(&self) -> Option<i64> {
        self.all.values().filter_map(Lane::first_offset).min()
    }

    /// Adds new records, except those of each writer before its offset in `taken`.
    pub(super) fn push(
        &mut self,
        input: &Input,
        taken: &BTreeMap<WriterId, i64>,
        max_bytes: usize,
    ) -> Result<()> {
        let has_space = self.bytes < max_bytes;
        for (writer, mut places) in by_writer(input) {
            places.retain(|it| taken.get(&writer).is_none_or(|next| *next <= it.offset));
            let Some(end) = places.last().map(|it| it.offset + 1) else {
                continue;
            };
            let lane = self.all.entry(writer).or_default();
            if let Some(unread) = &mut lane.unread {
                unread.end = end;
                continue;
            }
            // The merge needs the next record of each lane.
            let count = match has_space {
                true => places.len(),
                false => usize::from(lane.queue.is_empty()),
            };
            self.bytes += lane.append(writer, input, &places[..count])?;
            lane.unread = places.get(count).map(|it| it.offset..end);
        }
        Ok(())
    }

    /// The offsets of a lane whose next record is not in memory.
    pub(super) fn missing(&self) -> Option<Range<i64>> {
        let lane = self.all.values().find(|it| it.queue.is_empty())?;
        lane.unread.clone()
    }

    /// Adds the records at these offsets to the lanes that continue there.
    pub(super) fn push_again(
        &mut self,
        input: &Input,
        read: Range<i64>,
        max_bytes: usize,
    ) -> Result<()> {
        let mut places = by_writer(input);
        for (writer, lane) in &mut self.all {
            let has_space = lane.queue.is_empty() || self.bytes < max_bytes;
            let continues = |it: &mut Range<i64>| has_space && read.contains(&it.start);
            let Some(unread) = lane.unread.take_if(continues) else {
                continue;
            };
            let mut own = places.remove(writer).unwrap_or_default();
            own.retain(|it| unread.contains(&it.offset));
            self.bytes += lane.append(*writer, input, &own)?;
            lane.unread = Some(read.end..unread.end).filter(|it| !it.is_empty());
        }
        // Compaction can have removed the rest of a lane.
        self.all.retain(|_, it| it.first_offset().is_some());
        Ok(())
    }

    /// Takes records by the time of each writer's next one, until none before `horizon` is left.
    pub(super) fn merge(&mut self, horizon: i64, max_records: usize) -> Vec<Record> {
        let mut merged = Vec::new();
        let heads = self.all.values().map(Lane::head);
        let Some(mut heads) = heads.collect::<Option<BinaryHeap<_>>>() else {
            return merged;
        };
        let lanes = self.all.values();
        let mut unfinished = lanes.filter(|it| it.starts_before(horizon)).count();
        while 0 < unfinished && merged.len() < max_records {
            let Reverse((_, _, writer)) = heads.pop().expect("an unfinished lane has a head");
            let lane = self.all.get_mut(&writer).expect("a head has a lane");
            let record = lane.queue.pop_front().expect("a head is a record");
            if record.offset < horizon && !lane.starts_before(horizon) {
                unfinished -= 1;
            }
            self.bytes -= record.bytes;
            merged.push(record);
            match lane.head() {
                Some(head) => heads.push(head),
                None if lane.unread.is_some() => break,
                None => _ = self.all.remove(&writer),
            }
        }
        merged
    }
}

/// The records of each writer, in offset order.
fn by_writer(input: &Input) -> BTreeMap<WriterId, Vec<Place>> {
    let place = |is_row: bool| {
        move |(index, offset): (usize, i64)| Place {
            offset,
            is_row,
            index,
        }
    };
    let rows = offsets(&input.rows).iter().copied().enumerate();
    let undecodable = input.undecodable.iter().map(|it| it.0).enumerate();
    let mut places: Vec<Place> = rows.map(place(true)).collect();
    places.extend(undecodable.map(place(false)));
    places.sort_by_key(|it| it.offset);
    let mut found = BTreeMap::<WriterId, Vec<Place>>::new();
    for place in places {
        let writer = find(&input.writers, place.offset).unwrap_or(WriterId::OTHERS);
        found.entry(writer).or_default().push(place);
    }
    found
}

fn find<T: Clone>(by_offset: &[(i64, T)], offset: i64) -> Option<T> {
    let index = by_offset.binary_search_by_key(&offset, |it| it.0).ok()?;
    Some(by_offset[index].1.clone())
}

/// The rows get a batch of their own, so that they do not keep those of other writers in memory.
fn copy(writer: WriterId, input: &Input, places: &[Place]) -> Result<Vec<Record>> {
    let indexes = places.iter().filter(|it| it.is_row);
    let indexes = UInt32Array::from_iter_values(indexes.map(|it| it.index as u32));
    let rows = Arc::new(take_record_batch(&input.rows, &indexes)?);
    let row_bytes = rows.get_array_memory_size() / rows.num_rows().max(1);
    let times = times(&rows);
    let tombstones = tombstones(&rows);
    let mut records = Vec::with_capacity(places.len());
    let mut row = 0;
    for place in places {
        let headers = find(&input.headers, place.offset);
        let mut bytes = size_of::<Record>() + headers.as_ref().map_or(0, |it| it.len());
        let mut time_ms = i64::MIN;
        let content = if place.is_row {
            // A null value has no `TIMESTAMP` column, so its time may be unrelated to the others.
            if times.is_valid(row) && !tombstones.value(row) {
                time_ms = times.value(row);
            }
            bytes += row_bytes;
            row += 1;
            Content::Row(rows.clone(), row - 1)
        } else {
            let reason = &input.undecodable[place.index].1;
            bytes += reason.len();
            Content::Undecodable(reason.clone())
        };
        records.push(Record {
            writer,
            offset: place.offset,
            time_ms,
            content,
            headers,
            bytes,
        });
    }
    Ok(records)
}

/// The records as one `Input`, whose lists have their order instead of that of the offsets.
pub(super) fn assemble(records: &[Record], schema: &SchemaRef) -> Result<Input> {
    let mut input = Input::from(RecordBatch::new_empty(schema.clone()));
    let mut batches: Vec<&RecordBatch> = Vec::new();
    let mut indexes = HashMap::new();
    let mut rows = Vec::new();
    for record in records {
        match &record.content {
            Content::Row(batch, row) => {
                let index = *indexes.entry(Arc::as_ptr(batch)).or_insert_with(|| {
                    batches.push(batch);
                    batches.len() - 1
                });
                rows.push((index, *row));
            }
            Content::Undecodable(reason) => input.undecodable.push((record.offset, reason.clone())),
        }
        let headers = record.headers.clone();
        input.headers.extend(headers.map(|it| (record.offset, it)));
    }
    if !rows.is_empty() {
        input.rows = interleave_record_batch(&batches, &rows)?;
    }
    Ok(input)
}
