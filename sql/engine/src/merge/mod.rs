//! Merges the input partitions into one sequence, by the event time of each partition's next row.
//! Ties go to tables, then to the earlier source and the lower partition. The merge waits for a
//! partition with unread records, so the sequence does not depend on the timing of fetches.
//! Only a query without a window, a join, a history or an interleaving passes over one that cannot
//! be fetched.
//!
//! A topic that a query writes can be at its end although older rows will follow: the writer may
//! be behind, or may hold rows back as an outer join does. A join waits for the first with a
//! *horizon*, and for the second with the writer's promise. The records of several writers need an
//! [`interleaving`] first.

mod activity;
mod clock;
mod columns;
mod hold;
mod interleaving;
mod lanes;
mod offsets;
mod partition;
mod progress;
mod rules;
mod waking;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, new_empty_array};
use datafusion::arrow::compute::interleave;
use datafusion::arrow::datatypes::SchemaRef;
use ottla_sql_dialect::{Kind, QueryOptions, Role};

use crate::codec::Keys;
use crate::error::{Error, Result};
use crate::headers::HeadersByRecord;
use crate::input::{Input, PartitionId, Source};
use crate::options::Limits;
use crate::output::BadRow;
use crate::promise::{Delay, Disorder, OutputTime, Promise};
use crate::rows::{Rows, Tag, Watermarks, unused};
use crate::store::Writer;
use clock::Clock;
use partition::{Chunk, Head, Partition};
pub(crate) use progress::rewind;
pub(crate) use rules::Rules;

/// The decoded rows that all partitions together may queue before the caller pauses them.
const QUEUE_BYTES: usize = 16 << 20;

pub(crate) struct Merge {
    pub(crate) sources: Vec<Source>,
    /// For each source.
    pub(crate) rules: Vec<Rules>,
    schemas: Vec<SchemaRef>,
    /// Ordered by id.
    partitions: Vec<Partition>,
    /// The removed partitions whose entries the next checkpoint deletes.
    forgotten: Vec<PartitionId>,
    preloads: bool,
    /// The memory for the records that all partitions together have yet to interleave.
    lane_bytes: usize,
    clock: Clock,
    /// The partition for whose held rows the last step has waited.
    pub(crate) awaited: Option<PartitionId>,
}

/// The input of one step.
pub(crate) struct Merged {
    /// The rows of each source.
    pub(crate) rows: Vec<Rows>,
    pub(crate) watermarks: Watermarks,
    pub(crate) headers: HeadersByRecord,
}

/// The rows that a step takes from one source.
#[derive(Default)]
struct Picked {
    chunks: Vec<Arc<Chunk>>,
    /// The chunk and the row.
    rows: Vec<(usize, usize)>,
    tags: Vec<Tag>,
}

impl Merge {
    pub(crate) fn new(
        sources: Vec<Source>,
        rules: Vec<Rules>,
        options: &QueryOptions,
        limits: Limits,
    ) -> Merge {
        let has_stream = sources.iter().any(|it| it.relation.kind == Kind::Stream);
        Merge {
            schemas: sources.iter().map(|it| it.relation.schema()).collect(),
            sources,
            rules,
            partitions: Vec::new(),
            forgotten: Vec::new(),
            preloads: options.preload && has_stream,
            lane_bytes: limits.held_bytes(),
            clock: Clock::new(options.idle_timeout_ms),
            awaited: None,
        }
    }

    fn find(&self, id: PartitionId) -> Result<usize, usize> {
        self.partitions.binary_search_by_key(&id, |it| it.id)
    }

    /// Returns the index of a partition, which it adds if it is new.
    pub(crate) fn add(&mut self, id: PartitionId) -> usize {
        self.find(id).unwrap_or_else(|index| {
            let rules = self.rules[id.source];
            let partition = Partition::new(id, rules, rules.is_stream || !self.preloads);
            self.partitions.insert(index, partition);
            index
        })
    }

    pub(crate) fn offset(&self, id: PartitionId) -> Option<i64> {
        self.partitions[self.find(id).ok()?].progress.offset
    }

    pub(crate) fn wants(&self, id: PartitionId) -> bool {
        let has_space = |it: &Partition| match &it.interleaving {
            Some(interleaving) => interleaving.wants(self.lane_share()),
            None => it.chunks.is_empty() || it.queued_bytes < QUEUE_BYTES / self.partitions.len(),
        };
        self.find(id)
            .map_or(true, |index| has_space(&self.partitions[index]))
    }

    pub(crate) fn has_queued_rows(&self, id: PartitionId) -> bool {
        (self.find(id)).is_ok_and(|index| self.partitions[index].has_rows())
    }

    fn lane_share(&self) -> usize {
        (self.lane_bytes / self.partitions.len()).max(1)
    }

    pub(crate) fn set_several_writers(&mut self, source: usize) {
        let rules = &mut self.rules[source];
        if !rules.can_interleave || rules.interleaves {
            return;
        }
        rules.interleaves = true;
        rules.needs_horizon = true;
        let own = self.partitions.iter_mut();
        for partition in own.filter(|it| it.id.source == source) {
            partition.interleaving.get_or_insert_default();
        }
    }

    pub(crate) fn interleaves(&self, id: PartitionId) -> bool {
        match self.find(id) {
            Ok(index) => self.partitions[index].interleaving.is_some(),
            Err(_) => self.rules[id.source].interleaves,
        }
    }

    pub(crate) fn wanted_again(&self) -> Option<(PartitionId, Range<i64>)> {
        let missing = |it: &Partition| Some((it.id, it.interleaving.as_ref()?.lanes.missing()?));
        self.partitions.iter().find_map(missing)
    }

    pub(crate) fn push_again(
        &mut self,
        id: PartitionId,
        read: Range<i64>,
        input: &Input,
    ) -> Result<()> {
        let index = self.add(id);
        let max_bytes = self.lane_share();
        let interleaving = self.partitions[index].interleaving.as_mut();
        let lanes = &mut interleaving.expect("it has wanted the records").lanes;
        lanes.push_again(input, read, max_bytes)
    }

    pub(crate) fn push(&mut self, id: PartitionId, input: Input, now_ms: i64) -> Result<()> {
        let expected = self.schemas[id.source]
            .fields()
            .iter()
            .map(|it| it.data_type());
        if !expected.eq(input.rows.columns().iter().map(|it| it.data_type())) {
            let name = &self.sources[id.source].relation.name;
            return Err(Error::Failed(format!(
                "the rows of {name} do not have its columns"
            )));
        }
        let index = self.add(id);
        let max_lane_bytes = self.lane_share();
        self.partitions[index].push(input, max_lane_bytes, now_ms)
    }

    pub(crate) fn set_progress(&mut self, id: PartitionId, position: i64, end: Option<i64>) {
        let index = self.add(id);
        self.partitions[index].set_progress(position, end);
    }

    pub(crate) fn set_blocked(&mut self, id: PartitionId, is_blocked: bool) {
        let index = self.add(id);
        self.partitions[index].set_blocked(is_blocked);
    }

    pub(crate) fn set_promise(&mut self, id: PartitionId, promise: Promise) {
        let index = self.add(id);
        self.partitions[index].hold.set_promise(promise);
    }

    pub(crate) fn set_horizon(&mut self, id: PartitionId, offset: Option<i64>) {
        let index = self.add(id);
        self.partitions[index].set_horizon(offset);
    }

    pub(crate) fn set_end_at_creation(&mut self, id: PartitionId, end: i64, was_complete: bool) {
        let index = self.add(id);
        self.partitions[index].end_at_creation = end;
        self.partitions[index].was_complete = was_complete;
    }

    pub(crate) fn confirm_promise(&mut self, id: PartitionId, watermark_ms: i64, end: i64) {
        let index = self.add(id);
        self.partitions[index].hold.add_mark(watermark_ms, end);
    }

    /// The operators have emitted all that a watermark of `emitted_ms` closes.
    pub(crate) fn output_time(
        &self,
        emitted_ms: i64,
        delay: &Delay,
        disorder: &Disorder,
    ) -> OutputTime {
        let clock = &self.clock;
        let counted = || self.partitions.iter().filter(|it| it.rules.sets_watermark);
        let watermark_ms = delay.output_watermark(emitted_ms.min(clock.limit_ms));
        let is_emitted = |it: &Partition| {
            it.progress.greatest_ms == i64::MIN || it.progress.greatest_ms < watermark_ms
        };
        let holds_no_rows = delay.longest_ms() == 0 || counted().all(is_emitted);
        let mut running_watermark_ms = watermark_ms;
        if clock.is_idle() && holds_no_rows {
            let current_ms = delay.output_watermark(clock.now_ms.min(clock.limit_ms));
            running_watermark_ms = watermark_ms.max(current_ms);
        }
        let input_delay_ms = counted().map(|it| it.hold.promise.delay_ms).max();
        let delay_ms = delay
            .longest_ms()
            .saturating_add(input_delay_ms.unwrap_or(0));
        let is_caught_up =
            |it: &Partition| it.activity.is_caught_up(clock.now_ms) && it.hold.promise.is_caught_up;
        OutputTime {
            watermark_ms,
            running_watermark_ms,
            delay_ms,
            disorder_ms: match disorder.covers_all_records {
                true => disorder.disorder_ms,
                false => disorder.disorder_ms.max(delay_ms),
            },
            is_caught_up: counted().all(is_caught_up),
            now_ms: clock.now_ms,
        }
    }

    pub(crate) fn has_stream(&self) -> bool {
        self.rules.iter().any(|it| it.is_stream)
    }

    pub(crate) fn is_held_by_writers(&self) -> bool {
        self.clock.limiter().is_some()
    }

    pub(crate) fn watermark_ms(&self) -> i64 {
        self.clock.watermark_ms
    }

    pub(crate) fn watermark_partition(&self) -> Option<PartitionId> {
        Some(self.partitions[self.clock.limiter().or_else(|| self.clock.holder())?].id)
    }

    /// A step without rows, for the rest of the work of the tick that reached the watermark.
    pub(crate) fn repeat_last_tick(&mut self, now_ms: i64) -> Result<Merged> {
        self.clock.set_time(&mut self.partitions, now_ms);
        let picked = self.sources.iter().map(|_| Picked::default()).collect();
        self.assemble(picked, vec![i64::MIN, self.clock.watermark_ms])
    }

    /// A step without rows.
    pub(crate) fn advance_watermark(&mut self, watermark_ms: i64) -> Result<Merged> {
        let before = self.clock.watermark_ms;
        self.clock.advance(&mut self.partitions, watermark_ms);
        let picked = self.sources.iter().map(|_| Picked::default()).collect();
        self.assemble(picked, vec![before, self.clock.watermark_ms])
    }

    /// Takes up to `max_rows` rows. Returns `None` if there is none and the watermark stays. If
    /// the state `is_nearly_full`, the merge keeps one partition from holding everything open. The
    /// step ends once the watermark exceeds `max_watermark`.
    pub(crate) fn step(
        &mut self,
        now_ms: i64,
        max_rows: usize,
        max_watermark: i64,
        is_nearly_full: bool,
        bad_rows: &mut Vec<BadRow>,
    ) -> Result<Option<Merged>> {
        self.advance_offsets(bad_rows);
        for partition in &mut self.partitions {
            partition.release(&self.schemas[partition.id.source], now_ms, bad_rows)?;
        }
        self.partitions.iter_mut().for_each(Partition::check_load);
        // The first tick has no row. It stands for the passing of time.
        let mut watermarks = vec![self.clock.watermark_ms];
        (self.clock).on_step(&mut self.partitions, now_ms, is_nearly_full);
        watermarks.push(self.clock.watermark_ms);
        let waits = is_nearly_full && self.clock.awaits_idleness(&self.partitions);
        let picked = self.pick(
            if waits { 0 } else { max_rows },
            max_watermark,
            &mut watermarks,
        );
        self.advance_offsets(bad_rows);
        self.partitions.iter_mut().for_each(Partition::check_load);
        if watermarks.len() == 2 && watermarks[0] == watermarks[1] {
            return Ok(None);
        }
        self.assemble(picked, watermarks).map(Some)
    }

    pub(crate) fn advance_offsets(&mut self, bad_rows: &mut Vec<BadRow>) {
        self.partitions
            .iter_mut()
            .for_each(|it| it.advance_offset(bad_rows));
    }

    /// The partitions by the time of their next rows, or `None` if one of those is unknown. A
    /// partition whose writers hold rows back has the least time that those can have.
    fn heads(&mut self, is_loading: bool) -> Option<BinaryHeap<Reverse<(i64, bool, usize)>>> {
        let mut heads = BinaryHeap::new();
        for (index, partition) in self.partitions.iter_mut().enumerate() {
            let time = match partition.head(is_loading) {
                _ if is_loading && partition.progress.is_loaded => None,
                Head::Row(time) => Some(time),
                Head::Unread => return None,
                Head::End if is_loading => None,
                Head::End => partition.held_since_ms(),
            };
            heads.extend(time.map(|it| Reverse((it, partition.rules.is_stream, index))));
        }
        Some(heads)
    }

    fn pick(
        &mut self,
        max_rows: usize,
        max_watermark: i64,
        watermarks: &mut Vec<i64>,
    ) -> Vec<Picked> {
        let mut picked: Vec<Picked> = self.sources.iter().map(|_| Picked::default()).collect();
        let is_loading = self.partitions.iter().any(|it| !it.progress.is_loaded);
        self.awaited = None;
        let Some(mut heads) = self.heads(is_loading) else {
            return picked;
        };
        // The place of each partition's first chunk in `Picked::chunks`.
        let mut places = vec![None; self.partitions.len()];
        for tick in 1..=max_rows as u32 {
            if max_watermark < self.clock.watermark_ms {
                break;
            }
            let Some(mut head) = heads.peek_mut() else {
                break;
            };
            let Reverse((_, _, index)) = *head;
            if self.partitions[index].chunks.is_empty() {
                let has_rows = self.partitions.iter().any(Partition::has_rows);
                self.awaited = has_rows.then_some(self.partitions[index].id);
                break;
            }
            let partition = &mut self.partitions[index];
            if !is_loading && !partition.is_within_horizon() {
                break;
            }
            let (id, chunk, row) = (partition.id, &partition.chunks[0], partition.row);
            let picked = &mut picked[id.source];
            let place = *places[index].get_or_insert_with(|| {
                picked.chunks.push(chunk.clone());
                picked.chunks.len() - 1
            });
            picked.rows.push((place, row));
            picked.tags.push(partition.tag(tick));
            if partition.pop() {
                places[index] = None;
            }
            self.clock.on_row(index, partition.progress.greatest_ms);
            watermarks.push(self.clock.watermark_ms);
            match partition.head(is_loading) {
                Head::Row(time) => head.0.0 = time,
                Head::Unread => break,
                Head::End => match partition.held_since_ms().filter(|_| !is_loading) {
                    Some(time) => head.0.0 = time,
                    None => _ = PeekMut::pop(head),
                },
            }
        }
        picked
    }

    fn assemble(&mut self, picked: Vec<Picked>, watermarks: Vec<i64>) -> Result<Merged> {
        let mut headers = HeadersByRecord::default();
        for partition in &mut self.partitions {
            partition.take_headers(&mut headers);
        }
        let sources = self.sources.iter().zip(&self.schemas).zip(picked);
        let rows = sources.map(|((source, schema), picked)| picked.into_rows(source, schema));
        Ok(Merged {
            rows: rows.collect::<Result<_>>()?,
            watermarks: Watermarks(watermarks),
            headers,
        })
    }

    pub(crate) fn flush(&mut self, writer: &mut Writer) -> Result<()> {
        self.flush_forgotten(writer)?;
        self.partitions
            .iter_mut()
            .try_for_each(|it| it.flush(writer))
    }

    pub(crate) fn restore_watermark(&mut self, watermark_ms: i64) {
        self.clock.restore(watermark_ms);
    }

    pub(crate) fn restore_partition(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<()> {
        let (&source, partition) = key.split_first()?;
        let partition = i32::from_be_bytes(partition.try_into().ok()?);
        self.sources.get(usize::from(source))?;
        let index = self.add(PartitionId {
            source: source.into(),
            partition,
        });
        match value {
            Some(value) => self.partitions[index].restore(value)?,
            None => _ = self.partitions.remove(index),
        }
        Some(())
    }
}

impl Picked {
    fn into_rows(self, source: &Source, schema: &SchemaRef) -> Result<Rows> {
        let count = self.rows.len();
        let mut columns = vec![unused(count); schema.fields().len()];
        for &index in &source.needed {
            columns[index] = match &self.chunks[..] {
                [] => new_empty_array(schema.field(index).data_type()),
                [chunk] => chunk.columns[index].slice(self.rows[0].1, count),
                chunks => {
                    let parts = chunks.iter().map(|it| it.columns[index].as_ref());
                    interleave(&parts.collect::<Vec<&dyn Array>>(), &self.rows)?
                }
            };
        }
        let table_keys = (source.relation.kind == Kind::Table).then(|| {
            let keys: Vec<_> = key_columns(source).map(|it| columns[it].clone()).collect();
            Keys::new(&keys, count)
        });
        Ok(Rows {
            table_keys: table_keys.transpose()?,
            columns,
            tags: self.tags,
        })
    }
}

/// The columns that identify a table's row: its keys, and the bounds of its window.
pub(crate) fn key_columns(source: &Source) -> impl Iterator<Item = usize> {
    let columns = &source.relation.columns;
    let keys = (0..columns.len()).filter(|it| columns[*it].role == Role::Key);
    keys.chain(
        source
            .relation
            .window
            .iter()
            .flat_map(|_| columns.len()..columns.len() + 2),
    )
}
