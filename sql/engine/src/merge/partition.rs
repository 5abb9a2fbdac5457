//! The queued rows and the progress of one input partition.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use datafusion::arrow::buffer::{BooleanBuffer, ScalarBuffer};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::Int64Type;

use crate::codec::read_i64;
use crate::error::{Error, Result};
use crate::input::{Input, PartitionId};
use crate::output::{BadRow, Cause, Position};
use crate::store::{PARTITION, Writer};

/// A later event time would close the windows of all other rows, so it is a bad record.
const MAX_FUTURE_MS: i64 = 3_600_000;

/// The rows of one `Input`.
pub(super) struct Chunk {
    pub(super) columns: Vec<ArrayRef>,
    pub(super) times: ScalarBuffer<i64>,
    pub(super) offsets: ScalarBuffer<i64>,
    pub(super) tombstones: BooleanBuffer,
    bytes: usize,
}

/// The part of a partition's progress that checkpoints store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    /// The first offset that the query has not processed.
    pub(super) offset: Option<i64>,
    /// The greatest event time of the processed rows, or `i64::MIN`.
    pub(super) greatest_ms: i64,
    /// Whether streams no longer wait for the partition to load.
    pub(super) is_loaded: bool,
}

pub(super) struct Partition {
    pub(super) id: PartitionId,
    pub(super) is_stream: bool,
    pub(super) progress: Progress,
    stored: Progress,
    pub(super) chunks: VecDeque<Arc<Chunk>>,
    /// The next row of the first chunk.
    pub(super) row: usize,
    pub(super) queued_bytes: usize,
    /// Records that are not rows, in offset order.
    undecodable: VecDeque<(i64, String)>,
    /// The offset after the queued records.
    position: Option<i64>,
    end: Option<i64>,
    /// The first end that the caller reported.
    load_until: Option<i64>,
    /// The wall clock since which the partition has had nothing to process.
    pub(super) drained_since_ms: Option<i64>,
}

impl Partition {
    pub(super) fn new(id: PartitionId, is_stream: bool, is_loaded: bool) -> Partition {
        let progress = Progress {
            offset: None,
            greatest_ms: i64::MIN,
            is_loaded,
        };
        Partition {
            id,
            is_stream,
            progress,
            stored: progress,
            chunks: VecDeque::new(),
            row: 0,
            queued_bytes: 0,
            undecodable: VecDeque::new(),
            position: None,
            end: None,
            load_until: None,
            drained_since_ms: None,
        }
    }

    pub(super) fn push(&mut self, input: Input, now_ms: i64) -> Result<()> {
        let Input {
            mut rows,
            mut undecodable,
        } = input;
        // The pseudo-columns are last: the time, the partition, the offset and the tombstone.
        let at = rows.num_columns() - 4;
        let times = rows.column(at).as_primitive::<Int64Type>();
        let offsets = rows.column(at + 2).as_primitive::<Int64Type>().values();
        let ends = offsets.first().into_iter().chain(offsets.last());
        let all = ends.chain(undecodable.iter().map(|it| &it.0));
        let (Some(&first), Some(&last)) = (all.clone().min(), all.max()) else {
            return Ok(());
        };
        if self.position.is_some_and(|it| first < it) {
            let partition = self.id.partition;
            let text = format!("offset {first} of partition {partition} was read out of order");
            return Err(Error::Failed(text));
        }
        (self.position, self.drained_since_ms) = (Some(last + 1), None);
        let valid = 0..=now_ms.saturating_add(MAX_FUTURE_MS);
        if times.null_count() > 0 || !times.values().iter().all(|it| valid.contains(it)) {
            let is_valid = |time: Option<i64>| time.is_some_and(|it| valid.contains(&it));
            let invalid = times.iter().zip(offsets).filter(|it| !is_valid(it.0));
            undecodable.extend(invalid.map(|(time, offset)| (*offset, invalid_time(time))));
            let mask: Vec<bool> = times.iter().map(is_valid).collect();
            rows = filter_record_batch(&rows, &BooleanArray::from(mask))?;
        }
        undecodable.sort_by_key(|it| it.0);
        self.queued_bytes += undecodable.iter().map(|it| it.1.len()).sum::<usize>();
        self.undecodable.extend(undecodable);
        if rows.num_rows() > 0 {
            let integers = |at: usize| rows.column(at).as_primitive::<Int64Type>().values().clone();
            let chunk = Chunk {
                columns: rows.columns().to_vec(),
                times: integers(at),
                offsets: integers(at + 2),
                tombstones: rows.column(at + 3).as_boolean().values().clone(),
                bytes: rows.get_array_memory_size(),
            };
            self.queued_bytes += chunk.bytes;
            self.chunks.push_back(Arc::new(chunk));
        }
        Ok(())
    }

    pub(super) fn set_progress(&mut self, position: i64, end: Option<i64>) {
        self.position = self.position.max(Some(position));
        self.end = end;
        self.load_until = self.load_until.or(end);
        if !self.has_read(end) {
            self.drained_since_ms = None;
        }
    }

    fn has_read(&self, end: Option<i64>) -> bool {
        end.is_some() && end <= self.position
    }

    /// Whether the partition is at its high watermark, without queued rows.
    pub(super) fn is_drained(&self) -> bool {
        self.chunks.is_empty() && self.has_read(self.end)
    }

    /// The next row's time. While tables load, only the rows of the load count.
    pub(super) fn head(&self, is_loading: bool) -> Head {
        let until = if is_loading {
            self.load_until
        } else {
            self.end
        };
        let Some(chunk) = self.chunks.front() else {
            return if self.has_read(until) {
                Head::End
            } else {
                Head::Unread
            };
        };
        if is_loading && until.is_some_and(|it| it <= chunk.offsets[self.row]) {
            return Head::End;
        }
        Head::Row(chunk.times[self.row])
    }

    /// Moves past the next row, and returns true if that ends its chunk.
    pub(super) fn pop(&mut self) -> bool {
        let chunk = &self.chunks[0];
        self.progress.greatest_ms = self.progress.greatest_ms.max(chunk.times[self.row]);
        self.row += 1;
        if self.row < chunk.times.len() {
            return false;
        }
        self.queued_bytes -= chunk.bytes;
        self.row = 0;
        self.chunks.pop_front();
        true
    }

    /// Moves the offset to the next queued row, and reports the records that it passes.
    pub(super) fn advance_offset(&mut self, bad_rows: &mut Vec<BadRow>) {
        let offset = self
            .chunks
            .front()
            .map(|it| it.offsets[self.row])
            .or(self.position);
        self.progress.offset = offset;
        self.progress.is_loaded |= self.load_until.is_some() && self.load_until <= offset;
        while let Some((offset, reason)) = self.undecodable.pop_front_if(|it| Some(it.0) < offset) {
            self.queued_bytes -= reason.len();
            let position = Some(Position {
                id: self.id,
                offset,
            });
            bad_rows.push(BadRow {
                position,
                cause: Cause::Undecodable,
                reason,
            });
        }
    }

    pub(super) fn flush(&mut self, writer: &mut Writer) -> Result<()> {
        let Progress {
            offset,
            greatest_ms,
            is_loaded,
        } = self.progress;
        let Some(offset) = offset.filter(|_| self.stored != self.progress) else {
            return Ok(());
        };
        self.stored = self.progress;
        let key = [
            &[self.id.source as u8][..],
            &self.id.partition.to_be_bytes(),
        ]
        .concat();
        let value = [
            &offset.to_be_bytes()[..],
            &greatest_ms.to_be_bytes(),
            &[is_loaded.into()],
        ];
        writer.write(PARTITION, &key, Some(&value.concat()))
    }

    pub(super) fn seek(&mut self, offset: i64) {
        assert!(self.chunks.is_empty(), "a seek precedes the first push");
        self.progress.offset = Some(offset);
        self.position = Some(offset);
    }

    pub(super) fn restore(&mut self, value: &[u8; 17]) {
        self.progress = Progress {
            offset: Some(read_i64(value, 0)),
            greatest_ms: read_i64(value, 8),
            is_loaded: value[16] != 0,
        };
        (self.stored, self.position) = (self.progress, self.progress.offset);
    }
}

/// The next record of a partition.
pub(super) enum Head {
    /// A row with this event time.
    Row(i64),
    /// Unknown, so the merge must wait.
    Unread,
    /// There is none.
    End,
}

fn invalid_time(time: Option<i64>) -> String {
    match time {
        None => "the event time is null".into(),
        Some(time @ ..0) => format!("the event time {time} is before 1970"),
        Some(time) => format!("the event time {time} is more than an hour in the future"),
    }
}
