//! Computes a table's rows from its topic again, and compares the two.
//!
//! The table names the queries that have written it, so this needs neither a worker nor its state.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use datafusion::arrow::datatypes::{Schema, SchemaRef};
use indicatif::ProgressBar;
use ottla_cli::{Context, Error, Result};
use ottla_client::admin::TopicDescription;
use ottla_sql_dialect::{Catalog, Function, StreamingPlan, plan_again, plan_stored};
use ottla_sql_engine::BadRow;
use ottla_sql_formats::TRUNCATION;
use ottla_sql_iceberg::{self as iceberg, LiveFile, Mapping, Position, Skipped, Table};
use ottla_sql_query::{Cluster, Configs, Recipe, Replay, Resources, stored_offsets};
use ottla_sql_sink::iceberg::{Era, TableLayout, position_of, table_rows};
use tokio::task::block_in_place;

use crate::args::resources;
use crate::comparison::{Comparison, Findings, Origin, Row, Rules, Verdict};
use crate::later_fields::with_later_fields;
use crate::row_digests::RowDigests;

const QUERY_BYTES: usize = 512 << 20;

/// One query of the table's history.
struct Step {
    plan: StreamingPlan,
    mapping: Mapping,
    /// The offset at which it took over each partition.
    starts: Vec<i64>,
    earlier_rows: u64,
}

/// A table whose history fits a topic.
pub(crate) struct Audit<'a> {
    cx: &'a Context,
    cluster: &'a Cluster,
    topic: &'a TopicDescription,
    resources: Resources,
    /// It is not empty.
    steps: Vec<Step>,
    /// The offsets up to which the sink has read.
    ends: Vec<i64>,
    skipped: Skipped,
    stored: Vec<Range<i64>>,
    configs: Configs,
    has_found_corruption: AtomicBool,
}

#[derive(Clone, Copy)]
pub(crate) struct Scope {
    /// Whether the records after the table's last commit count as missing.
    pub requires_end: bool,
    /// The most differences to list.
    pub limit: usize,
}

pub(crate) struct Outcome {
    pub findings: Findings,
    pub bad_records: u64,
    pub gaps: u64,
    pub newer_offsets: u64,
    /// A description of each field whose values a reader finds only in several columns.
    pub split_fields: Vec<String>,
}

impl<'a> Audit<'a> {
    pub async fn new(
        cx: &'a Context,
        cluster: &'a Cluster,
        table: &mut Table,
        topic: &'a TopicDescription,
    ) -> Result<Audit<'a>> {
        let position = block_in_place(|| position_of(table)).map_err(Error::failed)?;
        let mut position = position.ok_or_else(|| {
            Error::failed(format!(
                "table {} may lack rows, because its snapshot has no known offsets",
                table.name()
            ))
            .hint("Run sync, which names the remedies.")
        })?;
        let resources = resources(QUERY_BYTES);
        Ok(Audit {
            steps: block_in_place(|| history(table, &position, topic, &resources))?,
            ends: position.offsets.remove(&topic.name).unwrap_or_default(),
            skipped: position.skipped,
            stored: stored_offsets(cluster, topic)
                .await
                .map_err(Error::failed)?,
            configs: Configs::of(cluster, &topic.name)
                .await
                .map_err(Error::failed)?,
            cx,
            cluster,
            topic,
            resources,
            has_found_corruption: AtomicBool::new(false),
        })
    }

    /// Whether the topic still has every record that the table's queries have read, and the table
    /// had no rows before them. It reads no file.
    pub fn topic_has_all_input(&self) -> bool {
        let may_be_compacted = !self.configs.are_known() || self.configs.has_policy("compact");
        self.steps[0].earlier_rows == 0
            && !may_be_compacted
            && self.stored.iter().all(|it| it.start == 0)
    }

    /// Whether [`Audit::run`] has failed for a missing or unreadable file of the table.
    pub fn has_found_corruption(&self) -> bool {
        self.has_found_corruption.load(Relaxed)
    }

    fn read_failure(&self, why: iceberg::Error) -> Error {
        let is_corrupt = matches!(why, iceberg::Error::Corrupt(_));
        self.has_found_corruption.store(is_corrupt, Relaxed);
        Error::failed(why)
    }

    /// Fails if the table can no longer get its next records.
    pub fn check_no_gap(&self) -> Result {
        for (partition, stored) in self.stored.iter().enumerate() {
            let end = self.ends.get(partition).copied().unwrap_or(0);
            if end < stored.start {
                let why = format!(
                    "the table lacks the offsets {end} to {} of {}-{partition}, which are deleted",
                    stored.start - 1,
                    self.topic.name
                );
                return Err(
                    Error::failed(why).hint("To accept the loss, run sync with --skip-gaps.")
                );
            }
        }
        Ok(())
    }

    pub async fn run(&self, table: &mut Table, scope: Scope) -> Result<Outcome> {
        let files = block_in_place(|| LiveFile::all(table)).map_err(|it| self.read_failure(it))?;
        let queries = Vec::from_iter(self.steps.iter().map(|it| (&it.mapping, &it.starts[..])));
        let mut digests = RowDigests::new(&queries).map_err(Error::failed)?;
        loop {
            let outcome = self.pass(table, &files, scope, &mut digests).await?;
            if !digests.start_second_pass() {
                return Ok(outcome);
            }
        }
    }

    async fn pass(
        &self,
        table: &Table,
        files: &[LiveFile],
        scope: Scope,
        digests: &mut RowDigests,
    ) -> Result<Outcome> {
        let rows = files.iter().map(LiveFile::rows).sum::<u64>() + size(&self.stored);
        let mut pass = Pass {
            audit: self,
            schema: nullable(&table.schema()),
            digests,
            comparison: Comparison::new(rows)
                .map_err(temporary_failure)
                .map_err(Error::failed)?,
            findings: Findings::new(scope.limit),
            // Each row counts when it is read, and when it is compared.
            bar: self.cx.out.progress("Verifying", Some(2 * rows)),
            inherited_rows: self.steps[0].earlier_rows,
            bad_records: 0,
            last_bad: BTreeMap::new(),
            truncation: None,
        };
        // The snapshot can expire, so the table goes first.
        block_in_place(|| pass.read_table(table, files)).map_err(|it| self.read_failure(it))?;
        let stored = stored_offsets(self.cluster, self.topic).await;
        let stored = stored.map_err(Error::failed)?;
        let topic_ends: Vec<i64> = stored.iter().map(|it| it.end).collect();
        let ends = if scope.requires_end {
            &topic_ends
        } else {
            &self.ends
        };
        let newer = between(&stored, ends, &topic_ends);
        let is_keyed = self.is_keyed();
        let is_compacted = self.configs.has_policy("compact");
        for (index, step) in self.steps.iter().enumerate() {
            let next = self.steps.get(index + 1);
            let ranges = between(&stored, &step.starts, next.map_or(ends, |it| &it.starts));
            pass.read_topic(step, &ranges, false).await?;
            if next.is_none() && is_keyed && is_compacted {
                pass.read_topic(step, &newer, true).await?;
            }
        }
        let rules = Rules {
            is_keyed,
            is_compacted,
            explodes: self.steps.iter().any(|it| it.plan.explodes()),
            starts: between(&stored, &self.steps[0].starts, ends)
                .iter()
                .map(|it| it.start)
                .collect(),
            ends: self.ends.clone(),
            last_bad: pass.last_bad,
            truncation: pass.truncation,
            inherited_rows: pass.inherited_rows,
        };
        let findings = pass
            .comparison
            .finish(&rules, pass.findings, |rows| pass.bar.inc(rows));
        pass.bar.finish_and_clear();
        Ok(Outcome {
            findings: findings.map_err(temporary_failure).map_err(Error::failed)?,
            // The topic lacks the expired ones, and the table's count those of release 0.3.0.
            bad_records: pass.bad_records.max(self.skipped.bad_records),
            gaps: self.skipped.gaps,
            newer_offsets: size(&newer),
            split_fields: self.last_step().mapping.split_fields().to_vec(),
        })
    }

    fn is_keyed(&self) -> bool {
        self.last_step().mapping.keys().is_some()
    }

    fn last_step(&self) -> &Step {
        self.steps.last().expect("the table has a query")
    }
}

/// A tombstone has no value for a required column.
fn nullable(schema: &Schema) -> SchemaRef {
    let columns = schema.fields().iter();
    let columns = columns.map(|it| it.as_ref().clone().with_nullable(true));
    Arc::new(Schema::new(columns.collect::<Vec<_>>()))
}

fn temporary_failure(why: std::io::Error) -> iceberg::Error {
    iceberg::Error::Invalid(format!(
        "cannot use a temporary file: {why}: set TMPDIR to a larger disk"
    ))
}

fn recipe_of(era: &Era) -> Result<Recipe> {
    serde_json::from_value(era.query.clone())
        .map_err(|why| Error::failed(why).within("cannot read the table's query"))
}

/// The queries that have read this topic, and not an earlier one of its name.
fn history(
    table: &Table,
    position: &Position,
    topic: &TopicDescription,
    resources: &Resources,
) -> Result<Vec<Step>> {
    let name = table.name();
    let mut steps = Vec::new();
    let mut follows_other_topic = false;
    let eras = Era::all(table, position).map_err(Error::failed)?;
    let last = eras.last().map(recipe_of).transpose()?;
    for mut era in eras {
        let Recipe { query, topic_ids } = recipe_of(&era)?;
        let state = resources.state().map_err(Error::failed)?;
        let plan = match last
            .as_ref()
            .and_then(|it| with_later_fields(&query, &it.query))
        {
            Some(extended) => plan_again(&state, &extended, &Catalog::default()),
            None => plan_stored(&state, &query),
        };
        let plan = plan.map_err(Error::failed)?;
        if plan.combines_rows() || query.functions.iter().any(Function::is_python) {
            return Err(Error::usage(format!(
                "cannot verify table {name}, because its query has a join, an aggregate or a Python function"
            )));
        }
        let source = &query.sources[0].topic;
        if *source != topic.name {
            return Err(Error::failed(format!(
                "table {name} has the records of topic {source}"
            )));
        } else if topic_ids.get(source) != Some(&topic.id) {
            steps.clear();
            follows_other_topic = true;
            continue;
        }
        let layout = TableLayout::new(&plan, &Default::default()).map_err(Error::failed)?;
        let first = query.start_offsets.get(source).map(|it| it.offsets.clone());
        let starts = era.start.remove(source).or(first).unwrap_or_default();
        steps.push(Step {
            mapping: layout.table.mapping(table).map_err(Error::failed)?,
            plan,
            starts: if std::mem::take(&mut follows_other_topic) {
                Vec::new()
            } else {
                starts
            },
            earlier_rows: era.earlier_rows,
        });
    }
    if follows_other_topic {
        return Err(Error::failed(format!(
            "table {name} has records of another topic named {}: that one was deleted, or is in another cluster",
            topic.name
        )).hint("Select that cluster, or continue the table with sync."));
    }
    if steps.is_empty() {
        return Err(no_history(name, position));
    }
    Ok(steps)
}

fn no_history(table: &str, position: &Position) -> Error {
    let ledger = &position.ledger;
    if ledger.sequence == 0 && !ledger.sink.is_empty() {
        let error = Error::failed(format!(
            "the current snapshot of table {table} is from before its sink's first commit"
        ));
        return error.hint("Run sync, which continues from that snapshot.");
    }
    let error = Error::failed(format!(
        "no sink has committed to table {table}, or its record of the queries was deleted"
    ));
    error.hint("After the next sync, verify compares the rows from there on.")
}

/// The stored offsets from `starts` to `ends`. Both lack the partitions that were added later.
fn between(stored: &[Range<i64>], starts: &[i64], ends: &[i64]) -> Vec<Range<i64>> {
    let ranges = stored.iter().enumerate().map(|(partition, stored)| {
        let within = |offsets: &[i64]| {
            offsets
                .get(partition)
                .map_or(0, |it| *it)
                .clamp(stored.start, stored.end)
        };
        within(starts)..within(ends)
    });
    ranges.collect()
}

fn size(ranges: &[Range<i64>]) -> u64 {
    ranges
        .iter()
        .map(|it| (it.end - it.start).max(0).unsigned_abs())
        .sum()
}

/// Feeds both sides into the comparison.
struct Pass<'a> {
    audit: &'a Audit<'a>,
    schema: SchemaRef,
    digests: &'a mut RowDigests,
    comparison: Comparison,
    findings: Findings,
    bar: ProgressBar,
    /// The rows from before the first query that their positions do not account for.
    inherited_rows: u64,
    bad_records: u64,
    last_bad: BTreeMap<i32, i64>,
    truncation: Option<i64>,
}

impl Pass<'_> {
    fn read_table(&mut self, table: &Table, files: &[LiveFile]) -> iceberg::Result {
        let schema = self.schema.clone();
        let starts = &self.audit.steps[0].starts;
        for file in files {
            file.read(table, &schema, &mut |rows, _| {
                self.bar.inc(rows.num_rows() as u64);
                for (row, has_placeholder) in self.digests.of(&rows, |_| Origin::Table)? {
                    if has_placeholder {
                        self.findings.add(Verdict::Placeholder, &row);
                    }
                    if starts
                        .get(row.partition as usize)
                        .is_some_and(|it| row.offset < *it)
                    {
                        self.inherited_rows = self.inherited_rows.saturating_sub(1);
                    }
                    self.comparison.add(&row).map_err(temporary_failure)?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    async fn read_topic(&mut self, step: &Step, ranges: &[Range<i64>], is_newer: bool) -> Result {
        let replay = Replay::new(
            self.audit.cluster,
            &self.audit.resources,
            &step.plan,
            ranges,
        );
        let mut replay = replay.map_err(Error::failed)?;
        let end = self.bar.position() + replay.remaining();
        let is_keyed = self.audit.is_keyed();
        while let Some(outputs) = replay.next().await.map_err(Error::failed)? {
            self.bar.set_position(end - replay.remaining());
            for results in outputs.iter().flat_map(|it| &it.rows) {
                let (rows, tombstones) = table_rows(results).map_err(Error::failed)?;
                let rows = step
                    .mapping
                    .to_table(&rows, &self.schema)
                    .map_err(Error::failed)?;
                let origin = |row| match is_keyed && tombstones.value(row) {
                    _ if is_newer => Origin::Newer,
                    true => Origin::Tombstone,
                    false => Origin::Topic,
                };
                for (row, _) in self.digests.of(&rows, origin).map_err(Error::failed)? {
                    self.comparison
                        .add(&row)
                        .map_err(temporary_failure)
                        .map_err(Error::failed)?;
                }
            }
            for row in outputs.iter().flat_map(|it| &it.bad_rows) {
                self.add_bad(row, is_newer)
                    .map_err(temporary_failure)
                    .map_err(Error::failed)?;
            }
        }
        Ok(())
    }

    /// Only the sink can declare a record bad. One that it has not passed may have stopped it.
    fn add_bad(&mut self, row: &BadRow, is_newer: bool) -> std::io::Result<()> {
        let position = row.position.expect("each row stems from one record");
        let partition = position.id.partition;
        let offset = position.offset;
        let is_passed = Some(&offset) < self.audit.ends.get(partition as usize);
        if is_passed && row.reason == TRUNCATION && self.audit.stored.len() == 1 {
            self.truncation = Some(offset);
            return Ok(());
        }
        let last = self.last_bad.entry(partition).or_default();
        *last = offset.max(*last);
        if is_passed {
            self.bad_records += 1;
        } else if !is_newer {
            let identity = (i128::from(partition) << 64 | i128::from(offset)).to_le_bytes();
            self.comparison.add(&Row {
                identity,
                content: [0; 8],
                partition,
                offset,
                origin: Origin::Topic,
                is_partial: false,
            })?;
        }
        Ok(())
    }
}
