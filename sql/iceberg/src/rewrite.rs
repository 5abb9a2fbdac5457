//! Rewrites the files in which a reader would miss values after a change of the schema, and commits
//! them together with that schema. Until then, readers see the table as it was.
//!
//! A sink that cannot start does not sweep, and each retry would leave another copy of the table.
//! So a first pass only reads, and a failed rewrite deletes its files unless it may have committed.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::compute::{concat_batches, take_record_batch};
use datafusion::arrow::datatypes::{DataType, FieldRef, Fields, Schema, SchemaRef};

use crate::error::{Error, Result};
use crate::format::{Bindings, DataFile, Partition, Predecessors, Properties, Snapshot, Update};
use crate::maintenance::remove_unused_deletes;
use crate::rows::{Conversion, Match, Restore, conform, field_id};
use crate::scan::LiveFile;
use crate::snapshot::{self, Change};
use crate::split_writer::SplitWriter;
use crate::switch;
use crate::table::Table;

/// The failures and lost races that a rewrite survives. It keeps the files that it has converted.
const MAX_ATTEMPTS: usize = 10;
const MAX_DELAY: Duration = Duration::from_secs(60);
/// The limits for the files that are processed concurrently.
const ROUND_FILES: usize = 16;
const ROUND_BYTES: i64 = 256 << 20;
/// The memory for the rows of a file that share one read of the topic. Another engine may have
/// sorted the file, and each of its batches then spans all of its offsets.
const RESTORE_BYTES: usize = 64 << 20;
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The locations of a data file and of its delete files.
type Version = Vec<String>;

fn version(file: &LiveFile) -> Version {
    let entries = [&file.entry].into_iter().chain(&file.deletes);
    entries.map(|it| it.file.location.clone()).collect()
}

pub(crate) struct Rewrite<'a> {
    pub conversion: &'a Conversion,
    pub restore: &'a Restore<'a>,
    /// The writer's columns, with the ids of their places.
    pub written: &'a Fields,
    pub bindings: &'a Bindings,
    pub predecessors: &'a Predecessors,
    /// False if the columns stay, and only a rollback or another engine may have added old files.
    pub is_switch: bool,
    /// The table properties that must not apply while it reads the old files.
    pub later_properties: Properties,
    /// Shows the progress to a user.
    pub report: fn(&str),
}

/// The results of all attempts so far.
#[derive(Default)]
struct Work {
    is_affected: HashMap<Version, bool>,
    converted: HashMap<Version, Vec<DataFile>>,
    /// The snapshots whose manifests are stored.
    snapshots: Vec<Snapshot>,
    /// Whether a commit may have added the converted files, or may still add them.
    is_in_doubt: bool,
}

impl Work {
    /// The sink sweeps the files that this misses, once it runs.
    fn discard(self, table: &Table) {
        let files = self.converted.into_values().flatten();
        let mut locations: Vec<String> = files.map(|it| it.location).collect();
        for snapshot in self.snapshots {
            let mut manifests = table.read_list(&snapshot).unwrap_or_default();
            manifests.retain(|it| it.snapshot_id == snapshot.snapshot_id);
            locations.extend(manifests.into_iter().map(|it| it.location));
            locations.push(snapshot.manifest_list);
        }
        let storage = table.storage();
        let _ = storage.for_small(&locations, |it| storage.delete(it));
    }
}

impl Rewrite<'_> {
    /// Commits `updates`, and the converted files. The table's position is known, and stays the same.
    pub fn commit(&self, table: &mut Table, updates: &[Update]) -> Result {
        let mut work = Work::default();
        let outcome = self.commit_with_retries(table, updates, &mut work);
        if outcome.is_err() && !work.is_in_doubt {
            work.discard(table);
        }
        outcome
    }

    fn commit_with_retries(
        &self,
        table: &mut Table,
        updates: &[Update],
        work: &mut Work,
    ) -> Result {
        let base = |table: &Table| -> Result<_> {
            let ids = (table.layout_ids(), table.metadata().last_column_id);
            Ok((ids, table.ledger()?, table.lineage()?))
        };
        let planned = base(table)?;
        let started = Instant::now();
        let mut attempts = 0;
        loop {
            attempts += 1;
            switch::check_not_rewritten(table.metadata(), table.name())?;
            let snapshot = table.preview(updates, |it| self.write_snapshot(it, work));
            let is_submitted = snapshot.is_ok();
            let outcome = snapshot.and_then(|it| table.commit_updates([updates, &it].concat()));
            let Err(error) = &outcome else {
                return outcome;
            };
            let has_changed = table.refresh();
            // The catalog also rejects a commit that a proxy has repeated after its success.
            let is_void = matches!(error, Error::Rejected(_)) && has_changed == Ok(false);
            work.is_in_doubt |= is_submitted && !is_void;
            let may_recover = matches!(error, Error::Retriable(_) | Error::Rejected(_));
            if attempts == MAX_ATTEMPTS || !may_recover {
                return outcome;
            }
            if has_changed != Ok(true) {
                // The more work would be lost, the longer the outage that it waits for.
                std::thread::sleep(MAX_DELAY.min(started.elapsed() / 10));
            } else if base(table)? != planned {
                return outcome;
            }
        }
    }

    fn write_snapshot(&self, table: &mut Table, work: &mut Work) -> Result<Vec<Update>> {
        let live = LiveFile::all(table)?;
        let until = switch::converted_until(table.metadata()).filter(|_| !self.is_switch);
        let is_known = |it: &LiveFile| it.entry.file_sequence.is_some_and(|it| Some(it) <= until);
        let mut files: Vec<&LiveFile> = live.iter().filter(|it| !is_known(it)).collect();
        self.for_each("checking", table, &files, &mut work.is_affected, |it| {
            self.is_affected(table, it)
        })?;
        files.retain(|it| work.is_affected[&version(it)]);
        self.for_each("converting", table, &files, &mut work.converted, |it| {
            self.convert(table, it)
        })?;
        let mut change = Change {
            is_rewrite: true,
            properties: switch::properties(table.metadata(), self.is_switch),
            ..Change::default()
        };
        change.properties.extend(self.later_properties.clone());
        for file in files {
            change.added.extend(work.converted[&version(file)].clone());
            change.removed.insert(file.file().location.clone());
        }
        remove_unused_deletes(table, &live, &mut change)?;
        let updates = snapshot::write(table, change, table.metadata().current_schema_id)?;
        for update in &updates {
            if let Update::AddSnapshot { snapshot } = update {
                work.snapshots.push(snapshot.clone());
            }
        }
        Ok(updates)
    }

    /// Adds the results for the files that have none yet, also if one of them fails.
    fn for_each<T: Send>(
        &self,
        activity: &str,
        table: &Table,
        files: &[&LiveFile],
        results: &mut HashMap<Version, T>,
        process: impl Fn(&LiveFile) -> Result<T> + Sync,
    ) -> Result {
        let mut pending = files.to_vec();
        pending.retain(|it| !results.contains_key(&version(it)));
        let mut reported = Instant::now();
        while !pending.is_empty() {
            if REPORT_INTERVAL <= reported.elapsed() {
                reported = Instant::now();
                (self.report)(&format!(
                    "{activity} table {} for its new columns: {} of {} files",
                    table.name(),
                    files.len() - pending.len(),
                    files.len()
                ));
            }
            let mut round = Vec::new();
            let mut bytes = 0;
            while round.len() < ROUND_FILES
                && bytes < ROUND_BYTES
                && let Some(file) = pending.pop()
            {
                bytes += file.file().bytes;
                round.push(file);
            }
            let outcomes = table.storage().for_large(&round, |it| Ok(process(it)))?;
            let mut first_failure = Ok(());
            for (file, outcome) in round.into_iter().zip(outcomes) {
                let stored = outcome.map(|it| drop(results.insert(version(file), it)));
                first_failure = first_failure.and(stored);
            }
            first_failure?;
        }
        Ok(())
    }

    /// Whether a reader would miss values in a file. It fails if one does not fit its new type.
    fn is_affected(&self, table: &Table, live: &LiveFile) -> Result<bool> {
        let stored = match live.columns(table) {
            // An import from elsewhere, which no compaction changes, must not stop the sink.
            Err(Error::Invalid(_)) if !self.is_switch => return Ok(false),
            stored => stored?,
        };
        let mut is_affected = self.conversion.lacks_field(stored.fields());
        if is_affected {
            live.check_supported()?;
        }
        let changing = |columns: &Schema| {
            let mut fields = columns.fields().to_vec();
            fields.retain(|it| self.conversion.has_converted_field(it));
            Arc::new(Schema::new(fields))
        };
        if !self.conversion.has_replaced_field(stored.fields()) {
            return Ok(is_affected);
        }
        // A file can have both fields: after release 0.4.0, or for an old partition spec.
        let columns = changing(&table.schema());
        let to_read = changing(&self.to_read(&stored, &columns));
        live.read(table, &to_read, &mut |rows, _| {
            let converted = self.conversion.apply(&rows, &columns)?;
            is_affected = is_affected || converted != conform(&rows, &columns, Match::ById)?;
            Ok(())
        })?;
        Ok(is_affected)
    }

    /// Stores the live rows of a file with the table's columns.
    fn convert(&self, table: &Table, live: &LiveFile) -> Result<Vec<DataFile>> {
        let stored = live.columns(table)?;
        let file = live.file();
        let spec = table.metadata().spec(file.spec_id)?.spec;
        // A converted value can belong to another partition.
        let mut sources = spec.fields.iter().map(|it| it.source_id);
        let moves =
            sources.any(|it| self.predecessors.is_replaced(it) || self.conversion.fills(it));
        let partitioner = moves.then(|| table.partitioner()).transpose()?;
        let spec_id = partitioner.as_ref().map_or(file.spec_id, |it| it.spec_id());
        let mut writers = BTreeMap::<Partition, SplitWriter<'_>>::new();
        self.read_converted(table, live, &stored, &mut |rows| {
            let parts = match &partitioner {
                None => vec![(file.partition.clone(), rows)],
                Some(partitioner) => {
                    let parts = partitioner.split(&rows)?.into_iter();
                    let parts = parts.map(|(partition, indexes)| {
                        let rows = take_record_batch(&rows, &UInt32Array::from(indexes))?;
                        Ok((partition, rows))
                    });
                    parts.collect::<Result<_>>()?
                }
            };
            for (partition, rows) in parts {
                let writer = match writers.entry(partition.clone()) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(SplitWriter::new(table, spec_id, partition)?),
                };
                writer.write(&rows)?;
            }
            Ok(())
        })?;
        let files = writers.into_values().map(SplitWriter::finish);
        Ok(files.collect::<Result<Vec<_>>>()?.concat())
    }

    /// Converts the live rows of a file that has the `stored` columns, and passes them to `take`.
    fn read_converted(
        &self,
        table: &Table,
        live: &LiveFile,
        stored: &Schema,
        take: &mut dyn FnMut(RecordBatch) -> Result,
    ) -> Result {
        let schema = table.schema();
        let texts = (self.conversion).text_fields(schema.fields(), stored.fields());
        let mut flush = |batches: Vec<RecordBatch>| -> Result {
            if texts.is_empty() || batches.is_empty() {
                return batches.into_iter().try_for_each(&mut *take);
            }
            let rows = concat_batches(&schema, &batches)?;
            let lengths = Vec::from_iter(batches.into_iter().map(|it| it.num_rows()));
            let rows = (self.restore)(rows, self.written, &texts)?;
            // A writer ends a file only between batches.
            let mut start = 0;
            lengths.into_iter().try_for_each(|length| {
                start += length;
                take(rows.slice(start - length, length))
            })
        };
        let (mut pending, mut bytes) = (Vec::new(), 0);
        live.read(table, &self.to_read(stored, &schema), &mut |rows, _| {
            let rows = self.conversion.apply(&rows, &schema)?;
            bytes += rows.get_array_memory_size();
            pending.push(rows);
            if texts.is_empty() || RESTORE_BYTES <= bytes {
                bytes = 0;
                flush(std::mem::take(&mut pending))?;
            }
            Ok(())
        })?;
        flush(pending)
    }

    /// A file's own columns, and those of the table whose values its partition may have.
    fn to_read(&self, stored: &Schema, table: &Schema) -> SchemaRef {
        let own = stored.fields().iter().filter(|it| field_id(it).is_some());
        let mut columns: Vec<FieldRef> = own.map(|it| self.with_written_names(it)).collect();
        for column in table.fields() {
            let id = field_id(column);
            let is_stored = stored.fields().iter().any(|it| field_id(it) == id);
            if !is_stored && id.is_some_and(|it| !self.conversion.fills(it)) {
                columns.push(column.clone());
            }
        }
        Arc::new(Schema::new(columns))
    }

    /// The names in a struct can become the keys of a map, and the table may spell them otherwise.
    fn with_written_names(&self, field: &FieldRef) -> FieldRef {
        let data_type = match field.data_type() {
            DataType::Struct(members) => {
                let members = members.iter().map(|it| self.with_written_names(it));
                DataType::Struct(members.collect())
            }
            DataType::List(element) => DataType::List(self.with_written_names(element)),
            DataType::Map(entries, _) => DataType::Map(self.with_written_names(entries), false),
            other => other.clone(),
        };
        let name = field_id(field).and_then(|it| self.bindings.name_at_any_depth(it));
        let renamed = field.as_ref().clone().with_data_type(data_type);
        Arc::new(renamed.with_name(name.unwrap_or(field.name())))
    }
}
