//! A compiled continuous query.

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::execution::SessionState;
use ottla_sql_dialect::StreamingPlan;

use crate::error::{Error, Result};
use crate::input::{Input, PartitionId, Source};
use crate::options::Options;
use crate::output::{Checkpoint, Output, Status};

/// A push query or a persistent query. The caller drives it in this order:
///
/// 1. `compile`, then `restore` for each record of the state topic.
/// 2. `add_partition` for each partition of each source, and seek to its `offset`.
/// 3. Repeatedly: fetch the partitions that it `wants`; `push` their records; `set_progress`; call
///    `step` until it returns `None`. Call `step` without new records too, because time passes.
/// 4. Every 100 ms, `checkpoint`. Commit it in one transaction with the output of the steps.
pub struct Dataflow {
    sources: Vec<Source>,
    schema: SchemaRef,
}

#[allow(unused_variables)]
impl Dataflow {
    /// Compiles a query, or names the part that is not supported.
    pub fn compile(state: &SessionState, plan: &StreamingPlan, options: &Options) -> Result<Dataflow> {
        Err(Error::Unsupported("continuous queries are not supported yet".into()))
    }

    /// The relations that the query reads.
    pub fn sources(&self) -> &[Source] {
        &self.sources
    }

    /// The layout of the output: `Relation::schema()` of the output relation. For a push query, it
    /// has the selected columns, followed by the four pseudo-columns.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// A description of everything that the state depends on. `CREATE OR REPLACE` may keep the
    /// state if both queries have the same one. It may change between releases: do not store it.
    pub fn fingerprint(&self) -> &str {
        ""
    }

    /// Applies a record of the state topic for which `StateEntry::is_key` is true. Records must
    /// arrive in log order, compacted or not, and before the first `step`.
    pub fn restore(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        Ok(())
    }

    /// Adds a partition, unless it is known. The merge waits for it until it has rows or is at its
    /// end, so add all existing partitions before the first `step`.
    pub fn add_partition(&mut self, id: PartitionId) {}

    /// The offset of the first record that the query has not processed, or `None` if it has not
    /// started on the partition. Directly after `checkpoint`, this is the offset that it stores.
    pub fn offset(&self, id: PartitionId) -> Option<i64> {
        None
    }

    /// Whether the caller should fetch the partition. If not, it has enough rows waiting: pause it.
    pub fn wants(&self, id: PartitionId) -> bool {
        true
    }

    /// Queues the next records of a partition. `now_ms` is the wall clock.
    pub fn push(&mut self, id: PartitionId, input: Input, now_ms: i64) -> Result<()> {
        Ok(())
    }

    /// Reports that all records before `position` have been pushed, which moves the offset past
    /// transaction markers. `end` is the high watermark, or `None` if it is unknown or the leader
    /// is unreachable. The merge waits for the partition unless `position` has reached `end`.
    pub fn set_progress(&mut self, id: PartitionId, position: i64, end: Option<i64>) {}

    /// Processes a few thousand queued rows, or the passing of time. Returns `None` if there is
    /// nothing to do. `now_ms` is the wall clock.
    pub fn step(&mut self, now_ms: i64) -> Result<Option<Output>> {
        Ok(None)
    }

    /// Moves the watermark forward as if all partitions had reached this time. It is for tests,
    /// where `i64::MAX` closes all windows.
    pub fn advance_watermark(&mut self, watermark_ms: i64) -> Result<Output> {
        Ok(Output::default())
    }

    /// Returns the changes since the last checkpoint. A push query needs checkpoints too, because
    /// tables emit only here.
    pub fn checkpoint(&mut self) -> Result<Checkpoint> {
        Ok(Checkpoint::default())
    }

    /// Whether the query has returned the rows of its `LIMIT`.
    pub fn is_finished(&self) -> bool {
        false
    }

    /// The size of the state, and the watermark.
    pub fn status(&self) -> Status {
        Status::default()
    }
}
