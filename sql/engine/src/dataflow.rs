//! A compiled continuous query.

mod repair;

use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::execution::SessionState;
use ottla_sql_dialect::StreamingPlan;

use crate::audit::Place;
use crate::budget::Budget;
use crate::codec::read_i64;
use crate::compile::{Compiled, compile};
use crate::error::{Error, Result};
use crate::evaluation::Evaluation;
use crate::fingerprint::Fingerprint;
use crate::input::{Input, PartitionId, Source};
use crate::merge::{Merge, Merged};
use crate::operators::Operators;
use crate::options::Options;
use crate::output::{Checkpoint, Output, Status};
use crate::promise::{Delay, Disorder, OutputTime, Promise};
use crate::store::{HEADER, PARTITION, Size, Slab, Writer};

/// The version of the state's format.
const VERSION: u8 = 1;
/// The most input rows in a step. More rows would not fit the CPU's caches.
const STEP_ROWS: usize = 4096;
/// The bytes that joins and `EXPLODE` should produce in a step. Steps shrink to stay below it.
const PRODUCED_BYTES: usize = 8 << 20;

/// A push query or a persistent query. The caller drives it in this order:
///
/// 1. `compile`, then `restore` for each record of the state topic.
/// 2. `add_partition` for each partition of each source, and seek to its `offset`.
/// 3. Repeatedly: fetch the partitions that it `wants`; `push` their records; `set_progress`; call
///    `step` until it returns `None`. Call `step` without new records too, because time passes.
/// 4. Every 100 ms, `checkpoint`. Commit it in one transaction with the output of the steps.
pub struct Dataflow {
    merge: Merge,
    operators: Operators,
    delay: Delay,
    options: Options,
    evaluation: Arc<Evaluation>,
    layout: String,
    fingerprint: Fingerprint,
    /// For each source.
    key_places: Vec<Option<Place>>,
    /// The rows that `LIMIT` still allows.
    remaining: Option<u64>,
    step_rows: usize,
    is_started: bool,
    size: Size,
}

impl Dataflow {
    /// Compiles a query, or names the part that is not supported.
    pub fn compile(
        state: &SessionState,
        plan: &StreamingPlan,
        options: &Options,
    ) -> Result<Dataflow> {
        let state = &Evaluation::extend(state, plan);
        let Compiled {
            sources,
            rules,
            operators,
            layout,
            fingerprint,
            key_places,
        } = compile(state, plan, &options.limits)?;
        Ok(Dataflow {
            merge: Merge::new(sources, rules, &plan.options),
            delay: Delay::new(plan, operators.joins.iter().map(|it| it.delay_ms()).sum()),
            operators,
            options: options.clone(),
            evaluation: Evaluation::of(state),
            layout,
            fingerprint,
            key_places,
            remaining: plan.limit,
            step_rows: 64,
            is_started: false,
            size: Size::default(),
        })
    }

    /// The relations that the query reads.
    pub fn sources(&self) -> &[Source] {
        &self.merge.sources
    }

    /// The layout of the output: `Relation::schema()` of the plan's output relation.
    pub fn schema(&self) -> &SchemaRef {
        &self.operators.schema
    }

    /// Everything that the state depends on.
    pub fn fingerprint(&self) -> &Fingerprint {
        &self.fingerprint
    }

    /// Applies a record of the state topic for which `StateEntry::is_key` is true. Records must
    /// arrive in log order, compacted or not, and before the first `step`.
    pub fn restore(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        assert!(!self.is_started, "the restoration precedes the first step");
        let restored = match key.split_first().ok_or_else(Error::corrupt)? {
            (&HEADER, _) => self.restore_header(value.unwrap_or_default()),
            (&PARTITION, key) => self
                .merge
                .restore_partition(key, value)
                .ok_or_else(Error::corrupt),
            (&prefix, key) => self.operators.restore(prefix, key, value),
        };
        restored.and_then(|()| self.measure())
    }

    fn restore_header(&mut self, value: &[u8]) -> Result<()> {
        if let Some(version) = value.first().filter(|it| VERSION < **it) {
            return Err(Error::Failed(format!(
                "the query's state has version {version}, which a later release wrote; \
                 upgrade this worker"
            )));
        }
        let layout = value.get(9..).ok_or_else(Error::corrupt)?;
        self.evaluation.adopt_layout(&mut self.layout, layout);
        self.operators.adopt_layout(&mut self.layout, layout);
        if layout != self.layout.as_bytes() {
            let stored = String::from_utf8_lossy(layout);
            let text = format!(
                "its layout is `{stored}`, but the query needs `{}`",
                self.layout
            );
            return Err(Error::State(text));
        }
        self.merge.restore_watermark(read_i64(value, 1));
        Ok(())
    }

    /// Adds a partition, unless it is known. The merge waits for it until it has rows or is at its
    /// end, so add all existing partitions before the first `step`.
    pub fn add_partition(&mut self, id: PartitionId) {
        self.merge.add(id);
    }

    /// The offset of the first record that the query has not processed, or `None` if it has not
    /// started on the partition. Directly after `checkpoint`, this is the offset that it stores.
    pub fn offset(&self, id: PartitionId) -> Option<i64> {
        self.merge.offset(id)
    }

    /// Whether the caller should fetch the partition. If not, it has enough rows waiting: pause it.
    pub fn wants(&self, id: PartitionId) -> bool {
        self.merge.wants(id)
    }

    /// Queues the next records of a partition. `now_ms` is the wall clock.
    pub fn push(&mut self, id: PartitionId, input: Input, now_ms: i64) -> Result<()> {
        self.merge.push(id, input, now_ms)
    }

    /// Reports that all records before `position` have been pushed, which moves the offset past
    /// transaction markers. `end` is the high watermark, or `None` if it is unknown or the leader
    /// is unreachable. The merge waits for the partition unless `position` has reached `end`.
    pub fn set_progress(&mut self, id: PartitionId, position: i64, end: Option<i64>) {
        self.merge.set_progress(id, position, end);
    }

    /// Reports whether the partition's unread records cannot be fetched, because of an open
    /// transaction or an outage. A query without a window or join then continues without them.
    pub fn set_blocked(&mut self, id: PartitionId, is_blocked: bool) {
        self.merge.set_blocked(id, is_blocked);
    }

    /// Limits the watermark to the current promise of the queries that write the partition's topic.
    pub fn set_promise(&mut self, id: PartitionId, promise: Promise) {
        self.merge.set_promise(id, promise);
    }

    /// Reports a high watermark that was requested after a promise with this watermark.
    pub fn confirm_promise(&mut self, id: PartitionId, watermark_ms: i64, end: i64) {
        self.merge.confirm_promise(id, watermark_ms, end);
    }

    /// The event time that the output has reached. Call it directly after `checkpoint`, and report
    /// it only once that has committed. It relies on the operators having emitted all that the
    /// watermark has closed.
    pub fn output_time(&self, disorder: &Disorder) -> OutputTime {
        self.merge.output_time(&self.delay, disorder)
    }

    /// Whether the watermark affects the query's own results.
    pub fn needs_watermark(&self) -> bool {
        self.merge.rules.iter().any(|it| it.needs_time)
    }

    /// Whether the output gets the headers of a source's records.
    pub fn passes_headers(&self, source: usize) -> bool {
        self.merge.rules[source].passes_headers
    }

    /// Processes a few thousand queued rows, or the passing of time. Returns `None` if there is
    /// nothing to do. `now_ms` is the wall clock from before the last `set_progress`, because a
    /// partition at its end counts as idle up to that time.
    pub fn step(&mut self, now_ms: i64) -> Result<Option<Output>> {
        self.start();
        if self.is_finished() {
            return Ok(None);
        }
        let mut output = Output::default();
        let mut has_rows = false;
        let is_nearly_full = self.options.limits.state_bytes / 4 * 3 < self.size.bytes;
        let bad_rows = &mut output.bad_rows;
        if let Some(merged) = (self.merge).step(now_ms, self.step_rows, is_nearly_full, bad_rows)? {
            has_rows = merged.rows.iter().any(|it| it.len() > 0);
            self.apply(merged, &mut output)?;
        }
        let is_progress = has_rows || !output.rows.is_empty() || !output.bad_rows.is_empty();
        Ok(is_progress.then_some(output))
    }

    /// Moves the watermark forward as if all partitions had reached this time. It is for tests,
    /// where `i64::MAX` closes all windows.
    pub fn advance_watermark(&mut self, watermark_ms: i64) -> Result<Output> {
        self.start();
        let mut output = Output::default();
        let merged = self.merge.advance_watermark(watermark_ms)?;
        self.apply(merged, &mut output)?;
        Ok(output)
    }

    /// Returns the changes since the last checkpoint. A push query needs checkpoints too, because
    /// tables emit only here.
    pub fn checkpoint(&mut self) -> Result<Checkpoint> {
        self.start();
        let (mut output, mut writer) = (Output::default(), Writer::new(&self.options));
        self.merge.advance_offsets(&mut output.bad_rows);
        self.operators.on_checkpoint(&mut output)?;
        self.apply_limit(&mut output);
        for slab in self.operators.slabs() {
            slab.flush(&mut writer)?;
        }
        self.merge.flush(&mut writer)?;
        // A watermark that has had no effect need not be stored, so an idle query commits nothing.
        if !writer.is_empty() {
            let watermark = self.merge.watermark_ms().to_be_bytes();
            let header = [&[VERSION], &watermark[..], self.layout.as_bytes()].concat();
            writer.write(HEADER, &[], Some(&header))?;
        }
        self.measure()?;
        Ok(Checkpoint {
            output,
            entries: writer.finish(),
        })
    }

    /// Whether the query has returned the rows of its `LIMIT`.
    pub fn is_finished(&self) -> bool {
        self.remaining == Some(0)
    }

    /// The size of the state, and the watermark.
    pub fn status(&self) -> Status {
        let mut status = Status {
            state_bytes: self.size.bytes,
            state_entries: self.size.entries,
            ..Status::default()
        };
        if self.merge.has_stream() {
            status.watermark_ms = Some(self.merge.watermark_ms()).filter(|it| *it != i64::MIN);
            status.watermark_partition = self.merge.watermark_partition();
            status.is_held_by_writers = self.merge.is_held_by_writers();
        }
        status
    }

    fn start(&mut self) {
        if !std::mem::replace(&mut self.is_started, true) {
            self.operators.start();
        }
    }

    fn apply(&mut self, merged: Merged, output: &mut Output) -> Result<()> {
        let taken: usize = merged.rows.iter().map(|it| it.len()).sum();
        let limit_bytes = self.options.limits.state_bytes;
        let mut budget = Budget {
            used_bytes: 0,
            limit_bytes,
        };
        self.operators.apply(merged, &mut budget, output)?;
        if taken > 0 {
            let fitting = taken * PRODUCED_BYTES.min(limit_bytes / 8) / budget.used_bytes.max(1);
            self.step_rows = fitting.min(2 * self.step_rows).clamp(1, STEP_ROWS);
        }
        self.apply_limit(output);
        self.operators.slabs().into_iter().for_each(Slab::reclaim);
        self.measure()
    }

    fn apply_limit(&mut self, output: &mut Output) {
        let Some(remaining) = &mut self.remaining else {
            return;
        };
        for rows in std::mem::take(&mut output.rows) {
            let count = (*remaining).min(rows.num_rows() as u64);
            *remaining -= count;
            output.push(rows.slice(0, count as usize));
        }
    }

    fn measure(&mut self) -> Result<()> {
        self.size = self.operators.slabs().into_iter().map(|it| it.size()).sum();
        let limit = self.options.limits.state_bytes;
        if limit < self.size.bytes {
            return Err(Error::Limit(format!(
                "the state exceeds the query's memory limit of {limit} bytes; raise \
                 --max-query-memory, or use fewer keys, shorter windows or a shorter GRACE PERIOD"
            )));
        }
        Ok(())
    }
}
