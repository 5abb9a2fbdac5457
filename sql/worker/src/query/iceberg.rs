//! Connects a query to its Iceberg table, and replaces the query when its topic's schema grows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use datafusion::arrow::array::RecordBatch;
use ottla_operations::units::now_ms;
use ottla_sql_dialect::{Change, Function, Query, Relation, StreamingPlan, plan_again};
use ottla_sql_engine::{Audit, BadRow, Dataflow, PartitionId, Position};
use ottla_sql_formats::{Drift, Schemas, TRUNCATION};
use ottla_sql_query::{CatalogTopic, Configs, Feed, Recipe, Replacer, Replay, stored_offsets};
use ottla_sql_sink::Commit;
use ottla_sql_sink::iceberg::{
    self, Definition, IcebergSink, Reread, Skipped, TableError, TableLayout,
    note_unselected_defaults,
};
use serde_json::json;
use tokio::task::block_in_place;

use super::bad_records::BadRecord;
use super::committer::Committer;
use super::offsets::Offsets;
use super::progress::Progress;
use super::restore::{State, Stored};
use super::task::Task;
use crate::failure::{Failure, Result};
use crate::log;

/// The bytes of a larger bad record go to a file, because the error topic may reject them.
const MAX_INLINE_BYTES: usize = 512 << 10;
/// The sink commits early when it holds back bad records with this many bytes.
const MAX_HELD_BYTES: usize = 16 << 20;

/// Its calls block the query's thread. No transaction is open meanwhile.
pub(super) struct IcebergTable {
    sink: IcebergSink,
    /// The ends that the partitions had when this run started, and that it has not reached. The sink
    /// commits as soon as it has reached all, and this is `None` afterwards.
    backlog: Option<Vec<(PartitionId, i64)>>,
    /// The bytes in the bad records since the last commit.
    held_bytes: usize,
    /// Whether the topic of its first source may be compacted.
    is_compacted: bool,
}

impl IcebergTable {
    /// Also moves a stateless query to the offsets that the table has.
    pub async fn open(
        task: &Task,
        plan: &StreamingPlan,
        state: &mut State,
        committer: &mut Committer<'_>,
        stored: &mut Stored,
    ) -> Result<IcebergTable> {
        let worker = &task.worker;
        let sink = task.query.sink.as_ref().expect("the query is a sink");
        let properties = task.query.iceberg().expect("the sink writes Iceberg");
        // The table's own index ignores the deletion of an unknown key, and a row with Debezium's
        // placeholder needs the one that it replaces.
        state.dataflow.emit_all_changes();
        let (topic_ids, backlog) = ids_and_ends(task, &state.dataflow).await?;
        let configs = Configs::of(&worker.cluster, &task.query.sources[0].topic).await?;
        let recipe = Recipe {
            // A pause changes the revision, but no result.
            query: Query {
                revision: 0,
                ..task.query.clone()
            },
            topic_ids: topic_ids.clone(),
        };
        let skip_request = task.query.skip_request;
        // The lost state may have followed an old request. A newer one is the query's last change.
        if stored.is_lost && skip_request != Some(task.query.revision) {
            stored.progress.skip_request = skip_request;
        }
        let definition = Definition {
            target: sink.target.clone(),
            table: sink.table.clone(),
            id: task.sink_id().await?,
            layout: TableLayout::new(plan, properties)?,
            // A query that has lost its state has had its reset.
            resets: properties.resets && !stored.is_lost,
            succeeds: properties.succeeds.clone(),
            skips_gaps: skip_request.is_some() && skip_request != stored.progress.skip_request,
            topic_ids,
            max_index_bytes: worker.resources.limits().query_memory,
            query: json!(recipe),
            reread: reread(task, plan),
            report: |text| log::info(text),
        };
        let last = stored.files.as_ref();
        let table = block_in_place(|| definition.load(&worker.targets, last))?;
        committer.check_definition().await?;
        let sink = block_in_place(|| IcebergSink::start(&worker.targets, definition, table, last))?;
        let mut table = IcebergTable {
            sink,
            backlog: Some(backlog),
            held_bytes: 0,
            is_compacted: !configs.are_known() || configs.has_policy("compact"),
        };
        if state.is_in_table {
            table.resume(&recipe, &mut state.dataflow, &mut stored.progress);
        }
        table.warn(task);
        Ok(table)
    }

    fn resume(&self, recipe: &Recipe, dataflow: &mut Dataflow, progress: &mut Progress) {
        let position = self.sink.position();
        progress.follow_errors_in_table(position.skipped.bad_records + position.skipped.gaps);
        let topic = &recipe.query.sources[0].topic;
        let start = recipe.query.start_offsets.get(topic).map(|it| &it.offsets);
        let offsets = position
            .offsets
            .get(topic)
            .or(start)
            .cloned()
            .unwrap_or_default();
        let id = |partition| PartitionId {
            source: 0,
            partition,
        };
        if !(0..)
            .map_while(|it| dataflow.offset(id(it)))
            .eq(offsets.iter().copied())
        {
            dataflow.forget_offsets(0);
            for (partition, offset) in (0..).zip(offsets) {
                dataflow.seek(id(partition), offset);
            }
            // Compaction may have removed tombstones since the query was at these offsets.
            progress.tables_read_ms.insert(0, 0);
        }
        if position.offsets.contains_key(topic) {
            // A table of release 0.3.0 has the topic's id only in its history.
            let recorded = self
                .sink
                .recorded_query()
                .and_then(|it| it["topic_ids"][topic].as_str());
            let known = position
                .topic_ids
                .get(topic)
                .or(progress.topic_ids.get(topic));
            let id = known
                .map(String::as_str)
                .or(recorded)
                .unwrap_or(&recipe.topic_ids[topic]);
            progress.topic_ids.insert(topic.clone(), id.to_owned());
        }
    }

    fn warn(&mut self, task: &Task) {
        for warning in self.sink.take_warnings() {
            log::warn(format_args!("query {}: {warning}", task.query.name));
        }
    }

    /// Applies Debezium's `TRUNCATE`. For any other row, returns its `record` with its bytes, because
    /// the table outlives the topic's retention.
    pub fn on_bad_row(
        &mut self,
        task: &Task,
        feed: &mut Feed,
        row: BadRow,
        record: impl FnOnce(BadRow) -> BadRecord,
    ) -> Result<Option<BadRecord>> {
        let Some(Position { id, offset }) = row.position else {
            return Ok(Some(record(row)));
        };
        let mut content = feed.take_skipped(id, offset);
        if row.reason == TRUNCATION {
            if feed.partitions().count() == 1 {
                self.sink.truncate(offset);
                return Ok(None);
            }
            if task.query.iceberg().is_some_and(|it| !it.logs_conflicts) {
                return Err(Failure::permanent(format_args!(
                    "{}, but its partitions have no common order that shows which rows are older: \
                     delete those with another engine, and skip the record with \
                     ON_TYPE_CONFLICT='log'",
                    record(row).summary()
                )));
            }
        }
        // A record without a key has changed no row.
        if content.as_ref().is_none_or(|it| !it["key"].is_null()) {
            self.sink.on_lost_record(id.partition, offset);
        }
        match content.as_ref().map(|it| it.to_string()) {
            Some(text) if MAX_INLINE_BYTES < text.len() => {
                let location = block_in_place(|| self.sink.store("record.json", text.into()))?;
                content = Some(json!({"file": location}));
            }
            text => self.held_bytes += text.map_or(0, |it| it.len()),
        }
        let mut record = record(row);
        record.content = content;
        Ok(Some(record))
    }

    /// Call it for the input that this run skips.
    pub fn on_gap(&mut self, gap: &BadRow) -> Result {
        match gap.position {
            Some(Position { id, offset }) => self.sink.on_lost_record(id.partition, offset),
            None => block_in_place(|| self.sink.on_recreated_topic())?,
        }
        Ok(())
    }

    /// Call it before each [`IcebergTable::stage`], with the bad records of that commit.
    pub fn note_skipped(&mut self, records: &[BadRecord], progress: &mut Progress) {
        let gaps = records.iter().filter(|it| it.is_gap()).count() as u64;
        let bad_records = records.len() as u64 - gaps;
        self.sink.add_skipped(Skipped { bad_records, gaps });
        progress.errors_in_table += bad_records + gaps;
    }

    /// Call it before each [`IcebergTable::stage`].
    pub fn note_ends(&mut self, feed: &Feed) {
        if self.is_compacted {
            let ends = feed.ends(0).map(|(ends, _)| ends);
            self.sink.set_compacted_ends(ends.unwrap_or_default());
        }
    }

    pub fn write(&mut self, rows: &RecordBatch) -> Result {
        Ok(self.sink.write(rows)?)
    }

    pub fn memory_bytes(&self) -> usize {
        self.sink.memory_bytes()
    }

    pub fn is_due(&mut self, dataflow: &Dataflow) -> bool {
        if let Some(backlog) = &mut self.backlog {
            backlog.retain(|(id, end)| dataflow.offset(*id) < Some(*end));
        }
        self.backlog.as_ref().is_some_and(Vec::is_empty)
            || MAX_HELD_BYTES <= self.held_bytes
            || self.sink.is_due(Instant::now())
    }

    pub fn stage(&mut self, offsets: &Offsets) -> Result<Option<Commit>> {
        self.held_bytes = 0;
        let mut by_topic = iceberg::Offsets::new();
        for it in offsets {
            let partitions = by_topic.entry(it.topic.clone()).or_default();
            assert!(
                partitions.len() <= it.partition as usize,
                "the offsets are sorted"
            );
            partitions.resize(it.partition as usize, 0);
            partitions.push(it.offset);
        }
        Ok(block_in_place(|| self.sink.stage(&by_topic))?)
    }

    pub fn publish(&mut self, commit: &Commit) -> Result {
        Ok(block_in_place(|| self.sink.publish(commit))?)
    }

    /// Gives an audit the keys that the table has.
    pub fn add_keys(&mut self, output: &Relation, audit: &mut Audit) -> Result {
        let mut add = |rows: RecordBatch| {
            audit
                .add_output_rows(output, &rows)
                .map_err(|it| it.to_string())
        };
        Ok(block_in_place(|| {
            self.sink.read_keys(&output.schema(), &mut add)
        })?)
    }

    /// Call it when the table has all that the query has processed.
    pub fn on_checkpoint(&mut self, task: &Task) -> Result {
        if self.sink.needs_maintenance() && !task.is_finishing() {
            block_in_place(|| self.sink.maintain(now_ms()))?;
        }
        self.warn(task);
        if self.backlog.take_if(|it| it.is_empty()).is_some() {
            task.report.lock().has_caught_up = true;
        }
        Ok(())
    }
}

/// A Python function may have side effects, so its query computes no row twice.
fn reread(task: &Task, plan: &StreamingPlan) -> Option<Arc<Reread>> {
    if plan.combines_rows() || task.query.functions.iter().any(Function::is_python) {
        return None;
    }
    let worker = task.worker.clone();
    let plan = plan.clone();
    Some(Arc::new(move |wanted, take| {
        let failed = |why| TableError::Retriable(format!("cannot read the rows' records: {why}"));
        worker.runtime.block_on(async {
            let replay = Replay::within(&worker.cluster, &worker.resources, &plan, wanted);
            let Some(mut replay) = replay.await.map_err(failed)? else {
                return Ok(());
            };
            while let Some(outputs) = replay.next().await.map_err(failed)? {
                for results in outputs.iter().flat_map(|it| &it.rows) {
                    take(results)?;
                }
            }
            Ok(())
        })
    }))
}

/// The id of each input topic, and the end of each partition.
async fn ids_and_ends(
    task: &Task,
    dataflow: &Dataflow,
) -> Result<(BTreeMap<String, String>, Vec<(PartitionId, i64)>)> {
    let mut topic_ids = BTreeMap::new();
    let mut ends = Vec::new();
    for (source, input) in dataflow.sources().iter().enumerate() {
        let topic = task.worker.cluster.topic_of(&input.relation).await?;
        let stored = stored_offsets(&task.worker.cluster, &topic).await?;
        ends.extend(
            (0..)
                .zip(stored)
                .map(|(partition, it)| (PartitionId { source, partition }, it.end)),
        );
        topic_ids.insert(topic.name, topic.id);
    }
    Ok((topic_ids, ends))
}

/// Makes the feed of an Iceberg sink keep bad records, and follow the topic's schema.
pub(super) fn prepare_feed(task: &Task, dataflow: &Dataflow, feed: &mut Feed) {
    let Some(iceberg) = task.query.iceberg() else {
        return;
    };
    feed.keep_skipped();
    if iceberg.follows_schema {
        feed.watch_schema(&task.worker.cluster, dataflow, iceberg.logs_conflicts);
    }
}

/// Ends a run that has committed all records before a drift.
pub(super) async fn on_drift(task: &Task, drift: Drift) -> Result {
    match drift {
        Drift::Grown(source) => replace(task, *source).await.and(Err(Failure::Superseded)),
        Drift::Conflict(why) => Err(Failure::Permanent(why)),
    }
}

fn changed_fields(old: &Relation, new: &Relation) -> String {
    let columns = new.columns.iter().filter(|it| !old.columns.contains(it));
    let mut renamed = new.value_schema.renamed.clone();
    renamed.retain(|path, name| old.value_schema.renamed.get(path) != Some(&*name));
    let names = columns.map(|it| &it.name).chain(renamed.keys());
    names.map(String::as_str).collect::<Vec<_>>().join(", ")
}

/// Stores the query with a grown source. The supervisor then restarts it from its offsets.
async fn replace(task: &Task, source: Relation) -> Result {
    let resources = &task.worker.resources;
    let mut topic = CatalogTopic::new(&task.worker.cluster);
    topic.refresh().await.map_err(Failure::transient)?;
    let changed = changed_fields(&task.query.sources[0], &source);
    let context = format!(
        "cannot follow the change of {changed} in topic {}",
        source.topic
    );
    let failed = |why: &dyn std::fmt::Display| Failure::permanent(format_args!("{context}: {why}"));
    let mut query = Query {
        sources: vec![source],
        ..task.query.clone()
    };
    let replacer = Replacer {
        state: resources.state()?,
        limits: resources.limits().engine(),
        schemas: Schemas::new(None),
    };
    let plan = plan_again(&replacer.state, &query, topic.catalog()).map_err(|it| failed(&it))?;
    TableLayout::new(&plan, query.iceberg().expect("only such a sink follows"))
        .map_err(|it| failed(&it))?;
    query.output = plan.output.clone();
    note_unselected_defaults(&mut query.sources[0], &plan);
    if plan.combines_rows() {
        let taken = replacer
            .take_state(topic.catalog(), &mut query)
            .map_err(|it| failed(&it))?;
        taken.warning.iter().for_each(log::warn);
    }
    let change = Change::Create {
        definition: None,
        replaces: Some(query.revision),
        query: Some(query.into()),
        uses: Default::default(),
    };
    // Readers would skip a record whose types are nested too deeply.
    Change::decode(&change.encode()).map_err(|it| failed(&it))?;
    // After a conflict, the statement that came first restarts the query.
    if topic
        .append(&change)
        .await
        .map_err(Failure::transient)?
        .is_ok()
    {
        log::info(format_args!(
            "query {} follows a change of the columns {changed}",
            task.query.name
        ));
    }
    Ok(())
}
