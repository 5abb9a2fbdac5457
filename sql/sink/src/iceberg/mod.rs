//! Writes rows to an Iceberg table, with the protocol that the crate's documentation describes.
//!
//! 1. `stage` stores files that no snapshot lists.
//! 2. One Kafka transaction commits their names and a sequence number, with the query's state and
//!    its bad records. Kafka rejects that of a frozen owner that has been replaced.
//! 3. `publish` adds the files in one commit with that number and the input's offsets, unless the
//!    table already has the number. Every publication moves the table's branch, so of two owners that
//!    publish the same files, only one succeeds.
//!
//! A stateless query always continues from the offsets of the table's current snapshot, so it
//! follows a rollback or a restore, and needs no state topic. Any other stops if the two differ.
//!
//! All calls block. After any error, drop the sink and recover from the last commit.

mod backfill;
mod columns;
mod definition;
mod history;
mod missed;
mod names;
mod ownership;
mod placeholders;
mod publisher;
mod spelling;
mod stager;
#[cfg(test)]
mod tests;
mod witness;

use std::time::{Duration, Instant};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::{filter_record_batch, is_not_null};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use ottla_operations::units::now_ms;
use ottla_sql_dialect::ROW_OFFSET;
pub use ottla_sql_iceberg::{Error as TableError, Offsets, Position, Skipped};
use ottla_sql_iceberg::{Ledger, Lineage, LiveFile, Maintenance, Table};

pub use self::backfill::note_unselected_defaults;
pub use self::columns::{TableLayout, table_rows};
pub use self::definition::Definition;
pub use self::history::Era;
use self::missed::Missed;
pub use self::ownership::{query_of, take_over};
pub use self::placeholders::{Unchanged, unchanged_values};
use self::publisher::Publisher;
pub use self::spelling::{Reread, without_spelling};
use self::stager::Stager;
pub use self::witness::position_of;
use crate::commit::{Base, Commit};
use crate::error::Error;
use crate::targets::{Roll, Targets};

/// An idle sink checks its table this often.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(60);

/// The Iceberg table of a persistent query, while one worker owns it.
pub struct IcebergSink {
    definition: Definition,
    table: Table,
    /// The ledger and the position that the table must have.
    ledger: Ledger,
    position: Position,
    stager: Stager,
    missed: Missed,
    /// The skipped input of the position and of the next commit.
    skipped: Skipped,
    publisher: Publisher,
    /// The last query in the table's history.
    recorded_query: Option<serde_json::Value>,
    warnings: Vec<String>,
    roll: Roll,
    published: Instant,
    maintenance: Maintenance,
    /// `None` if maintenance is due.
    maintained: Option<Instant>,
    /// Whether a warning has reported that the store denies listings or deletions.
    has_reported_denial: bool,
}

/// Fails unless the table has exactly the commits of a query's state.
fn check_state(table: &Table, position: &Position, last: Option<&Commit>) -> Result<(), Error> {
    let name = table.name();
    let ledger = table.ledger()?;
    let sequence = ledger.sequence;
    let expected = last.map_or(0, |it| it.sequence);
    if position.ledger != ledger {
        Err(Error::Fatal(format!(
            "table {name} was rolled back, but the query's state cannot go back: make the sink's \
             last snapshot current, or continue in another TABLE"
        )))
    } else if sequence < expected {
        Err(Error::Fatal(format!(
            "table {name} has only {sequence} of the sink's {expected} commits: restore its latest \
             metadata, or continue in another TABLE"
        )))
    } else if expected < sequence {
        Err(Error::Store(format!(
            "table {name} has {sequence} commits, and this worker knows of {expected}: another \
             worker has taken over or, if this persists, the cluster has lost the sink's state"
        )))
    } else {
        Ok(())
    }
}

impl IcebergSink {
    /// Publishes the last commit, and adapts the table to the definition.
    ///
    /// Between [`Definition::load`] and this call, the worker confirms that the query is still in the
    /// catalog. Otherwise a frozen worker could take the table back from the query's replacement.
    pub fn start(
        targets: &Targets,
        definition: Definition,
        mut table: Table,
        last: Option<&Commit>,
    ) -> Result<IcebergSink, Error> {
        let is_stateless = definition.layout.is_stateless;
        let mut publisher = Publisher::new(&definition.id, definition.max_index_bytes);
        let had_other_owner = ownership::claim(&definition, &mut table, last.is_some())?;
        if let Some(commit) = last.filter(|_| !had_other_owner) {
            ownership::recover(&definition, &mut table)?;
            match publisher.publish(&mut table, commit, true) {
                // Another engine has taken its files for orphans, and the topic has their records.
                Err(ottla_sql_iceberg::Error::Corrupt(_)) if is_stateless => {}
                result => result?,
            }
        }
        table.make_visible()?;
        let position = ownership::recover(&definition, &mut table)?;
        if !is_stateless {
            check_state(&table, &position, last)?;
        }
        let ledger = Ledger {
            sink: definition.id.clone(),
            sequence: table.ledger()?.sequence,
        };
        check(&table, &ledger, &position)?;
        let warnings = definition.adapt(&mut table)?;
        history::import(&mut table, &position)?;
        let era = Era::latest(&table, &position)?;
        Ok(IcebergSink {
            stager: Stager::new(&table, &definition.layout)?,
            missed: Missed::of(&table, &position)?,
            skipped: position.skipped,
            recorded_query: era.map(|it| it.query),
            definition,
            table,
            ledger,
            position,
            publisher,
            warnings,
            roll: targets.roll,
            published: Instant::now(),
            maintenance: Maintenance::default(),
            maintained: None,
            has_reported_denial: false,
        })
    }

    /// The input that the table has. A stateless query continues from there.
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// The last query in the table's history, unless that is lost.
    pub fn recorded_query(&self) -> Option<&serde_json::Value> {
        self.recorded_query.as_ref()
    }

    /// Adds rows to the next commit, in memory.
    pub fn write(&mut self, rows: &RecordBatch) -> Result<(), Error> {
        self.stager.write(rows)
    }

    /// Makes the next commit remove the rows of all records before an offset. The input has one
    /// partition, and the sink has keys.
    pub fn truncate(&mut self, offset: i64) {
        self.stager.truncate(offset);
    }

    /// Makes the next commit record that the table lacks further input.
    pub fn add_skipped(&mut self, skipped: Skipped) {
        self.skipped.bad_records += skipped.bad_records;
        self.skipped.gaps += skipped.gaps;
    }

    /// Notes a gap that starts at this offset, or a skipped record. It may have changed any key, so
    /// no earlier row supplies the value for a later placeholder.
    pub fn on_lost_record(&mut self, partition: i32, offset: i64) {
        if self.restores_placeholders() {
            self.missed.on_lost((partition.into(), offset));
        }
    }

    /// Notes that the input topic was deleted and created again, with the same effect.
    pub fn on_recreated_topic(&mut self) -> Result<(), Error> {
        if self.restores_placeholders() {
            (self.missed).on_recreation(&mut self.table, &self.stager.mapping)?;
        }
        Ok(())
    }

    /// Declares that the input may be compacted, and passes the current end of each partition.
    pub fn set_compacted_ends(&mut self, ends: Vec<i64>) {
        self.missed.set_compacted_ends(ends);
    }

    fn restores_placeholders(&self) -> bool {
        self.definition.layout.is_stateless && self.stager.keys.is_some()
    }

    /// The memory of those rows and of the index of keys, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.stager.size() + self.publisher.size()
    }

    /// Whether the worker should commit, if it has read anything since the last commit.
    pub fn is_due(&self, now: Instant) -> bool {
        self.roll
            .is_due(self.published, now, self.stager.size(), self.stager.files())
    }

    /// Stores all rows, and returns the record that commits them with the input's next `offsets`.
    /// Returns `None` if the table would not change.
    pub fn stage(&mut self, offsets: &Offsets) -> Result<Option<Commit>, Error> {
        let mut next = Position {
            offsets: offsets.clone(),
            topic_ids: self.definition.topic_ids.clone(),
            skipped: self.skipped,
            ..self.position.clone()
        };
        let is_recorded = self.recorded_query() == Some(&self.definition.query);
        if self.stager.size() == 0 && next == self.position && is_recorded {
            return Ok(None);
        }
        if let Err(why) = Maintenance::prepare_commit(&mut self.table, now_ms()) {
            let warning = format!("cannot keep a snapshot of the table's quiet time: {why}");
            self.warnings.push(warning);
        }
        // The names of the files depend on the table's ledger.
        check(&self.table, &self.ledger, &self.position)?;
        let index = self.stager.keys.clone().map(|it| self.publisher.index(it));
        let mut staged = self
            .stager
            .stage(&mut self.table, index, &mut self.missed)?;
        if self.restores_placeholders()
            && let Some(offsets) = offsets.values().next()
        {
            staged.properties.extend(self.missed.commit(offsets));
        }
        self.warnings.append(&mut self.stager.warnings);
        if !is_recorded {
            let query = self.recorded_query.insert(self.definition.query.clone());
            let (id, property) = Era::start(&self.table, &self.position, query.clone());
            next.history = Some(id);
            staged.properties.extend([property]);
        }
        next.ledger = Ledger {
            sequence: self.ledger.sequence + 1,
            ..self.ledger.clone()
        };
        staged.properties.extend(next.to_properties());
        staged.base = Some(Base::of(&self.position));
        Ok(Some(Commit::of_table(next.ledger.sequence, staged)))
    }

    /// Adds the files of a commit to the table.
    pub fn publish(&mut self, commit: &Commit) -> Result<(), Error> {
        self.publisher.publish(&mut self.table, commit, false)?;
        self.position = self.publisher.position_after(commit)?;
        self.ledger = self.position.ledger.clone();
        check(&self.table, &self.ledger, &self.position)?;
        self.published = Instant::now();
        self.maintained = None;
        self.follow_layout()
    }

    /// Follows another engine's change of the columns, the partitioning or the files, while no row
    /// waits.
    fn follow_layout(&mut self) -> Result<(), Error> {
        let has_changed = self.stager.layout_ids != self.table.layout_ids();
        if self.stager.size() == 0 && (has_changed || self.table.may_lack_rewrite()) {
            let notes = self.definition.adapt(&mut self.table)?;
            self.warnings.extend(notes);
            self.stager = Stager::new(&self.table, &self.definition.layout)?;
        }
        Ok(())
    }

    /// Passes the keys of a table with upserts to `take`, in the layout of the query's results. It
    /// omits the rows that other engines have added, for which the input never had a record.
    pub fn read_keys(
        &mut self,
        results: &SchemaRef,
        take: &mut dyn FnMut(RecordBatch) -> Result<(), String>,
    ) -> Result<(), Error> {
        let mapping = &self.stager.mapping;
        let mut fields = self
            .stager
            .keys
            .as_ref()
            .expect("the sink has keys")
            .fields()
            .to_vec();
        let offsets = mapping
            .column(ROW_OFFSET)
            .map(|it| mapping.table().fields()[it].clone());
        let last_column = fields.len();
        fields.extend(offsets);
        let columns = Schema::new(fields).into();
        self.table.refresh()?;
        for file in LiveFile::all(&mut self.table)? {
            file.read(&self.table, &columns, &mut |mut rows, _| {
                if let Some(offsets) = rows.columns().get(last_column) {
                    rows = filter_record_batch(&rows, &is_not_null(offsets)?)?;
                }
                let keys = columns::keys_as_results(&mapping.to_written(&rows)?, results)?;
                take(keys).map_err(ottla_sql_iceberg::Error::Invalid)
            })?;
        }
        Ok(())
    }

    /// Stores a file that is no part of any snapshot, and returns its location.
    pub fn store(&self, extension: &str, bytes: Vec<u8>) -> Result<String, Error> {
        let location = self.table.new_location("_ottla", extension)?;
        self.table.storage().write(&location, bytes.into())?;
        Ok(location)
    }

    /// The problems that the sink has continued with since the last call.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    /// Whether the worker should call [`IcebergSink::maintain`].
    pub fn needs_maintenance(&self) -> bool {
        self.maintained
            .is_none_or(|it| MAINTENANCE_INTERVAL <= it.elapsed())
    }

    /// Compacts files, expires snapshots and deletes garbage. The sink can continue without that,
    /// so a failure of it is only a warning. `now_ms` is the wall clock.
    pub fn maintain(&mut self, now_ms: i64) -> Result<(), Error> {
        if self.maintained.is_some() {
            self.table.refresh()?;
            check(&self.table, &self.ledger, &self.position)?;
            self.table.make_visible()?;
            ownership::recover(&self.definition, &mut self.table)?;
            self.follow_layout()?;
        }
        let failure = self.maintenance.run(&mut self.table, now_ms).err();
        for failure in [failure, self.publisher.cleanup_failure.take()]
            .into_iter()
            .flatten()
        {
            match failure {
                ottla_sql_iceberg::Error::Denied(_) if self.has_reported_denial => {}
                ottla_sql_iceberg::Error::Denied(why) => {
                    self.has_reported_denial = true;
                    self.warnings.push(format!(
                        "unused files stay in table {}, unless its catalog deletes them: {why}",
                        self.table.name()
                    ));
                }
                why => self
                    .warnings
                    .push(format!("maintenance has failed, and will run again: {why}")),
            }
        }
        self.maintained = Some(Instant::now());
        Ok(())
    }
}

/// Fails unless the table is as this owner has left it. The next start then decides what to do.
fn check(table: &Table, ledger: &Ledger, position: &Position) -> Result<(), Error> {
    let is_at_position = matches!(table.lineage()?, Lineage::Known(it) if it == *position);
    if is_at_position && table.ledger()? == *ledger {
        return Ok(());
    }
    Err(Error::Store(format!(
        "table {} was rolled back, or another worker or engine has replaced its last commit",
        table.name()
    )))
}
