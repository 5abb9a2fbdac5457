//! The queued rows and the progress of one input partition.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, BooleanArray, Int64Array, RecordBatch};
use datafusion::arrow::buffer::{BooleanBuffer, ScalarBuffer};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::SchemaRef;

use super::activity::{Activity, SKEW_MS};
use super::columns::{offsets, times, tombstones};
use super::hold::Hold;
use super::interleaving::{Interleaving, Round};
use super::progress::Progress;
use super::rules::Rules;
use crate::error::{Error, Result};
use crate::headers::HeadersByRecord;
use crate::input::{Headers, Input, PartitionId};
use crate::output::{BadRow, Cause, Position};
use crate::promise::MAX_FUTURE_MS;
use crate::rows::{Change, Tag};
use crate::store::{PARTITION, Writer};

/// The rows of one `Input`.
pub(super) struct Chunk {
    pub(super) columns: Vec<ArrayRef>,
    pub(super) times: ScalarBuffer<i64>,
    pub(super) offsets: ScalarBuffer<i64>,
    pub(super) tombstones: BooleanBuffer,
    /// The wall clock at which the query has read them.
    read_ms: i64,
    bytes: usize,
}

impl Chunk {
    /// Whether a row's time is ahead of the wall clock.
    fn is_early(&self, row: usize) -> bool {
        self.read_ms < self.times[row].saturating_sub(SKEW_MS)
    }
}

pub(super) struct Partition {
    pub(super) id: PartitionId,
    pub(super) rules: Rules,
    pub(super) progress: Progress,
    stored: Progress,
    pub(super) chunks: VecDeque<Arc<Chunk>>,
    /// The next row of the first chunk.
    pub(super) row: usize,
    pub(super) queued_bytes: usize,
    /// The records that precede the queue, if several queries write them.
    pub(super) interleaving: Option<Interleaving>,
    /// Records that are not rows, in the order of the queue.
    undecodable: VecDeque<(i64, String)>,
    /// The headers of the queued records, in their order.
    headers: VecDeque<(i64, Headers)>,
    /// The offset after the pushed records.
    position: Option<i64>,
    end: Option<i64>,
    /// The first end that the caller reported with a horizon.
    load_until: Option<i64>,
    /// The end when the query was created. No row before it ends the load.
    pub(super) end_at_creation: i64,
    /// Whether all rows after that end stem from input that is newer than the query.
    pub(super) was_complete: bool,
    /// The offset from which rows wait for the queries that write the sources. See
    /// `Dataflow::set_horizon`.
    horizon: Option<i64>,
    /// Whether its unread records cannot be fetched now, and the merge continues without them.
    is_passed_over: bool,
    /// The last wall clock at which the query has read a row that moves the watermark.
    pub(super) read_ms: i64,
    pub(super) activity: Activity,
    pub(super) hold: Hold,
}

impl Partition {
    pub(super) fn new(id: PartitionId, rules: Rules, is_loaded: bool) -> Partition {
        let progress = Progress {
            offset: None,
            greatest_ms: i64::MIN,
            is_loaded,
            reload_until: None,
            writers: BTreeMap::new(),
        };
        Partition {
            id,
            rules,
            stored: progress.clone(),
            progress,
            interleaving: rules.interleaves.then(Interleaving::default),
            chunks: VecDeque::new(),
            row: 0,
            queued_bytes: 0,
            undecodable: VecDeque::new(),
            headers: VecDeque::new(),
            position: None,
            end: None,
            load_until: None,
            end_at_creation: 0,
            was_complete: false,
            horizon: Some(i64::MAX),
            is_passed_over: false,
            read_ms: i64::MIN,
            activity: Activity::default(),
            hold: Hold::new(),
        }
    }

    pub(super) fn push(&mut self, input: Input, max_lane_bytes: usize, now_ms: i64) -> Result<()> {
        let decoded = offsets(&input.rows);
        let ends = decoded.first().into_iter().chain(decoded.last());
        let all = ends.chain(input.undecodable.iter().map(|it| &it.0));
        let (Some(&first), Some(&last)) = (all.clone().min(), all.max()) else {
            return Ok(());
        };
        if self.position.is_some_and(|it| first < it) {
            let partition = self.id.partition;
            let text = format!("offset {first} of partition {partition} was read out of order");
            return Err(Error::Failed(text));
        }
        self.position = Some(last + 1);
        self.activity.on_unread_records();
        match &mut self.interleaving {
            Some(it) => (it.lanes).push(&input, &self.progress.writers, max_lane_bytes),
            None => self.enqueue(input, now_ms),
        }
    }

    /// Fills an empty queue from the interleaving. The offset must be current.
    pub(super) fn release(
        &mut self,
        schema: &SchemaRef,
        now_ms: i64,
        bad_rows: &mut Vec<BadRow>,
    ) -> Result<()> {
        let latest = self.horizon.zip(self.end).map(|(horizon, end)| Round {
            horizon: horizon.min(end),
            end,
        });
        while let Some(interleaving) = &mut self.interleaving {
            interleaving.follow(latest, self.position);
            if !self.chunks.is_empty() {
                break;
            }
            let Some(input) = interleaving.release(schema)? else {
                break;
            };
            // The headers that are left belong to records without a row.
            self.headers.clear();
            self.queued_bytes = 0;
            self.enqueue(input, now_ms)?;
            self.advance_offset(bad_rows);
        }
        Ok(())
    }

    fn enqueue(&mut self, input: Input, now_ms: i64) -> Result<()> {
        let Input {
            mut rows,
            mut undecodable,
            headers,
            ..
        } = input;
        if self.rules.skips_null_values && 0 < tombstones(&rows).count_set_bits() {
            rows = filter_record_batch(&rows, &BooleanArray::new(!tombstones(&rows), None))?;
        }
        if self.rules.needs_time {
            rows = with_valid_times(rows, now_ms, &mut undecodable)?;
        }
        let rank = |offset: i64| self.interleaving.as_ref()?.rank(offset);
        undecodable.sort_by_key(|it| (rank(it.0), it.0));
        self.queued_bytes += undecodable.iter().map(|it| it.1.len()).sum::<usize>();
        self.undecodable.extend(undecodable);
        if rows.num_rows() == 0 {
            self.activity.on_uncounted_record(now_ms);
            return Ok(());
        }
        self.queued_bytes += headers.iter().map(|it| it.1.len()).sum::<usize>();
        self.headers.extend(headers);
        let chunk = Chunk {
            columns: rows.columns().to_vec(),
            times: self.fill_in(times(&rows)),
            offsets: offsets(&rows).clone(),
            tombstones: tombstones(&rows).clone(),
            read_ms: now_ms,
            bytes: rows.get_array_memory_size(),
        };
        if self.rules.sets_watermark && (0..rows.num_rows()).any(|it| self.counts(&chunk, it)) {
            self.read_ms = now_ms;
        }
        self.queued_bytes += chunk.bytes;
        self.chunks.push_back(Arc::new(chunk));
        Ok(())
    }

    /// Gives a row without a time that of its neighbor, or -1. The wall clock would move the
    /// watermark of the output's readers, which may be reading old rows.
    fn fill_in(&self, times: &Int64Array) -> ScalarBuffer<i64> {
        if times.null_count() == 0 && times.values().iter().all(|it| 0 <= *it) {
            return times.values().clone();
        }
        let queued = self.chunks.back().and_then(|it| it.times.last());
        let known = queued
            .copied()
            .into_iter()
            .chain([self.progress.greatest_ms]);
        let mut all = known.chain(times.iter().flatten());
        let mut previous = all.find(|it| 0 <= *it).unwrap_or(-1);
        let filled = times.iter().map(|time| {
            previous = time.filter(|it| 0 <= *it).unwrap_or(previous);
            previous
        });
        filled.collect()
    }

    pub(super) fn set_progress(&mut self, position: i64, end: Option<i64>) {
        self.position = self.position.max(Some(position));
        self.end = end;
        self.set_horizon(self.horizon);
        if !self.has_read(end) {
            self.activity.on_unread_records();
        }
    }

    pub(super) fn set_horizon(&mut self, horizon: Option<i64>) {
        self.horizon = horizon;
        self.load_until = horizon.and(self.load_until.or(self.end));
    }

    /// Whether the next row, which must exist, is before the horizon.
    pub(super) fn is_within_horizon(&self) -> bool {
        Some(self.chunks[0].offsets[self.row]) < self.horizon
    }

    /// Ends the load at its last offset, or at a row that is newer than the query.
    pub(super) fn check_load(&mut self) {
        let has_read_all = self.load_end().is_some() && self.load_end() <= self.progress.offset;
        if has_read_all || self.has_newer_row() {
            self.progress.is_loaded = true;
            self.progress.reload_until = None;
        }
    }

    fn load_end(&self) -> Option<i64> {
        self.progress.reload_until.or(self.load_until)
    }

    /// The time of an early row does not show when it was written. Nor does that of a row from
    /// before the statement, whose producer may have a fast clock.
    fn has_newer_row(&self) -> bool {
        let is_newer = |chunk: &Arc<Chunk>| {
            let has_newer_time =
                self.rules.preload_until_ms < chunk.times[self.row] && !chunk.is_early(self.row);
            self.end_at_creation <= chunk.offsets[self.row] && (self.was_complete || has_newer_time)
        };
        self.progress.reload_until.is_none() && self.chunks.front().is_some_and(is_newer)
    }

    /// The least time of the rows that the writers of a drained partition still hold back, if they
    /// hold any and the merge must wait for them.
    pub(super) fn held_since_ms(&mut self) -> Option<i64> {
        let is_awaited = self.rules.needs_held_rows && 0 < self.hold.promise.delay_ms;
        is_awaited.then(|| (self.hold).limit(self.position, self.progress.greatest_ms))
    }

    pub(super) fn set_blocked(&mut self, is_blocked: bool) {
        let needs_order = self.rules.needs_order || self.interleaving.is_some();
        self.is_passed_over = is_blocked && !needs_order;
    }

    /// Returns the time for which the partition has been quiet, if it has nothing to process.
    pub(super) fn on_step(&mut self, now_ms: i64) -> Option<i64> {
        if !self.is_drained() {
            self.activity.on_unread_records();
            return None;
        }
        if let Some(passed_ms) = self.activity.passed_early_ms(now_ms) {
            self.progress.greatest_ms = self.progress.greatest_ms.max(passed_ms);
        }
        Some(now_ms.saturating_sub(self.activity.on_drained(now_ms)))
    }

    /// Turns a restored time that is ahead of the wall clock into that of an early row.
    pub(super) fn forget_future(&mut self, now_ms: i64) {
        if now_ms.saturating_add(SKEW_MS) < self.progress.greatest_ms {
            self.activity.on_early_row(self.progress.greatest_ms);
            self.progress.greatest_ms = i64::MIN;
            self.stored.greatest_ms = i64::MIN;
        }
    }

    /// The greatest event time, which with `looks_ahead` includes that of the next row.
    pub(super) fn reached_ms(&self, looks_ahead: bool) -> i64 {
        let greatest_ms = self.progress.greatest_ms;
        match self.chunks.front() {
            Some(chunk) if looks_ahead && self.counts(chunk, self.row) => {
                greatest_ms.max(chunk.times[self.row])
            }
            _ => greatest_ms,
        }
    }

    /// Whether a row moves the watermark. A null value has no `TIMESTAMP` column, so its
    /// time may be unrelated to that of the other rows.
    fn counts(&self, chunk: &Chunk, row: usize) -> bool {
        let is_null_value = self.rules.is_stream && chunk.tombstones.value(row);
        !is_null_value && 0 <= chunk.times[row] && !chunk.is_early(row)
    }

    fn has_read(&self, end: Option<i64>) -> bool {
        end.is_some() && end <= self.position
    }

    /// Whether the partition is at its high watermark, without queued rows.
    pub(super) fn is_drained(&self) -> bool {
        !self.has_rows() && self.has_read(self.end)
    }

    pub(super) fn has_rows(&self) -> bool {
        let mut interleaving = self.interleaving.iter();
        !self.chunks.is_empty() || interleaving.any(|it| !it.lanes.is_empty())
    }

    /// The next row's place in the merge. While tables load, only the rows of the load count.
    pub(super) fn head(&self, is_loading: bool) -> Head {
        let until = if is_loading {
            self.load_end()
        } else {
            self.end
        };
        let Some(chunk) = self.chunks.front() else {
            let is_at_end = self.has_read(until) || self.is_passed_over;
            return if is_at_end && !self.has_rows() {
                Head::End
            } else {
                Head::Unread
            };
        };
        let is_past_end = until.is_some_and(|it| it <= chunk.offsets[self.row]);
        if is_loading && (is_past_end || self.has_newer_row()) {
            return Head::End;
        }
        // A fast clock must not keep the table's later updates from the stream's rows.
        if !self.rules.sets_watermark && chunk.is_early(self.row) {
            return Head::Row(i64::MIN);
        }
        // Busy partitions always have a row beyond the horizon, which would precede an early one.
        if self.horizon != Some(i64::MAX) && chunk.is_early(self.row) {
            return Head::Row(chunk.read_ms.saturating_add(SKEW_MS));
        }
        Head::Row(chunk.times[self.row])
    }

    /// The tag of the next row.
    pub(super) fn tag(&self, tick: u32) -> Tag {
        let chunk = &self.chunks[0];
        let change = match (chunk.tombstones.value(self.row), self.rules.is_stream) {
            (false, _) => Change::Insert,
            (true, true) => Change::NullValue,
            (true, false) => Change::Delete,
        };
        let origin = Some(Position {
            id: self.id,
            offset: chunk.offsets[self.row],
        });
        Tag {
            tick,
            change,
            time: chunk.times[self.row],
            origin,
        }
    }

    /// Moves past the next row, and returns true if that ends its chunk.
    pub(super) fn pop(&mut self) -> bool {
        let chunk = &self.chunks[0];
        let time = chunk.times[self.row];
        if self.counts(chunk, self.row) {
            self.progress.greatest_ms = self.progress.greatest_ms.max(time);
            self.activity.on_punctual_row();
        } else {
            self.activity.on_uncounted_record(chunk.read_ms);
            if chunk.is_early(self.row) && time <= chunk.read_ms.saturating_add(MAX_FUTURE_MS) {
                self.activity.on_early_row(time);
            }
        }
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
        let next = self.chunks.front().map(|it| it.offsets[self.row]);
        match &mut self.interleaving {
            Some(it) => it.advance(&mut self.progress, next, self.position),
            None => self.progress.offset = next.or(self.position),
        }
        let is_processed = is_processed(&self.progress, self.interleaving.as_ref());
        while let Some((offset, reason)) = self.undecodable.pop_front_if(|it| is_processed(it.0)) {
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

    /// Moves the headers of the processed records.
    pub(super) fn take_headers(&mut self, taken: &mut HeadersByRecord) {
        let is_processed = is_processed(&self.progress, self.interleaving.as_ref());
        while let Some((offset, headers)) = self.headers.pop_front_if(|it| is_processed(it.0)) {
            self.queued_bytes -= headers.len();
            let id = self.id;
            taken.insert(Position { id, offset }, headers);
        }
    }

    pub(super) fn flush(&mut self, writer: &mut Writer) -> Result<()> {
        if self.progress.offset.is_none() || self.stored == self.progress {
            return Ok(());
        }
        self.stored = self.progress.clone();
        let mut progress = self.progress.clone();
        // Without any time, the windows of the early rows would never close after a restart.
        if progress.greatest_ms == i64::MIN {
            progress.greatest_ms = self.activity.greatest_early_ms().unwrap_or(i64::MIN);
        }
        let key = [
            &[self.id.source as u8][..],
            &self.id.partition.to_be_bytes(),
        ]
        .concat();
        writer.write(PARTITION, &key, Some(&progress.encode()))
    }

    pub(super) fn seek(&mut self, offset: i64) {
        assert!(self.chunks.is_empty(), "a seek precedes the first push");
        self.progress.offset = Some(offset);
        self.position = Some(offset);
    }

    pub(super) fn truncate(&mut self, end: i64) {
        self.seek(self.progress.offset.map_or(end, |it| it.min(end)));
        for offset in self.progress.writers.values_mut() {
            *offset = end.min(*offset);
        }
    }

    pub(super) fn restore(&mut self, value: &[u8]) -> Option<()> {
        self.progress = Progress::decode(value)?;
        self.stored = self.progress.clone();
        self.position = self.progress.offset;
        // The writers may have been dropped since, but their processed records must be skipped.
        let interleaves = self.rules.interleaves || !self.progress.writers.is_empty();
        self.interleaving = interleaves.then(Interleaving::default);
        Some(())
    }
}

/// The next record of a partition.
pub(super) enum Head {
    /// A row that is merged at this event time.
    Row(i64),
    /// Unknown, so the merge must wait.
    Unread,
    /// There is none.
    End,
}

/// Tells whether the query has processed the queued record at an offset.
fn is_processed(progress: &Progress, interleaving: Option<&Interleaving>) -> impl Fn(i64) -> bool {
    move |offset| {
        Some(offset) < progress.offset || interleaving.is_some_and(|it| it.has_processed(offset))
    }
}

/// Moves the rows whose time no window or join accepts to `undecodable`.
fn with_valid_times(
    rows: RecordBatch,
    now_ms: i64,
    undecodable: &mut Vec<(i64, String)>,
) -> Result<RecordBatch> {
    let times = times(&rows);
    let valid = 0..=now_ms.saturating_add(MAX_FUTURE_MS);
    if times.null_count() == 0 && times.values().iter().all(|it| valid.contains(it)) {
        return Ok(rows);
    }
    let is_valid = |time: Option<i64>| time.is_some_and(|it| valid.contains(&it));
    let invalid = times
        .iter()
        .zip(offsets(&rows))
        .filter(|it| !is_valid(it.0));
    undecodable.extend(invalid.map(|(time, offset)| (*offset, invalid_time(time))));
    let mask: Vec<bool> = times.iter().map(is_valid).collect();
    Ok(filter_record_batch(&rows, &BooleanArray::from(mask))?)
}

fn invalid_time(time: Option<i64>) -> String {
    match time {
        None => "the event time is null".into(),
        Some(time @ ..0) => format!("the event time {time} is before 1970"),
        Some(time) => format!("the event time {time} is more than an hour in the future"),
    }
}
