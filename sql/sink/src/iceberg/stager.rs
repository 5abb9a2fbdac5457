//! Collects the rows of the next commit, and stores them as files.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use datafusion::arrow::array::{AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::compute::{filter, filter_record_batch, kernels::boolean::and_not};
use datafusion::arrow::datatypes::{Int64Type, Schema, SchemaRef};
use ottla_sql_dialect::ROW_OFFSET;
use ottla_sql_iceberg::{
    Change, KeyIndex, Mapping, Match, Partition, Partitioner, Table, conform, digests, field_id,
};

use super::columns::{TableLayout, table_rows};
use super::missed::{Missed, Origins};
use super::placeholders::{self, Changes, PLACEHOLDER, unchanged_values};
use super::witness::Witness;
use crate::buffer::Buffer;
use crate::commit::{Staged, StagedKeys};
use crate::error::Error;
use crate::writer::ParquetWriter;

pub(super) struct Stager {
    pub mapping: Mapping,
    /// The table's schema and spec that the mapping and the partitioner are for.
    pub layout_ids: (i32, i32),
    partitioner: Partitioner,
    buffer: Buffer<Partition>,
    /// `None` if the sink only appends.
    pub keys: Option<SchemaRef>,
    /// The upserts and their tombstones. They stay unencoded, because only a key's last one counts.
    changes: Vec<(RecordBatch, BooleanArray)>,
    change_bytes: usize,
    /// Whether it gets every change of a key. Otherwise the previous row may have an old value.
    restores_placeholders: bool,
    /// The offset before which the next commit removes all rows.
    truncation: Option<i64>,
    /// `None` if the next commit changes no row.
    witness: Option<Witness>,
    /// The problems that the sink continues with.
    pub warnings: Vec<String>,
}

impl Stager {
    pub fn new(table: &Table, layout: &TableLayout) -> Result<Stager, Error> {
        let mapping = layout.table.mapping(table)?;
        let compression = table.compression()?;
        Ok(Stager {
            layout_ids: table.layout_ids(),
            partitioner: table.partitioner()?,
            buffer: Buffer::new(move |schema| ParquetWriter::for_table(schema, compression)),
            keys: mapping.keys(),
            mapping,
            changes: Vec::new(),
            change_bytes: 0,
            restores_placeholders: layout.is_stateless,
            truncation: None,
            witness: None,
            warnings: Vec::new(),
        })
    }

    /// The memory in use, in bytes. It is 0 only without rows.
    pub fn size(&self) -> usize {
        self.buffer.size() + self.change_bytes
    }

    pub fn files(&self) -> usize {
        self.buffer.files()
    }

    pub fn write(&mut self, results: &RecordBatch) -> Result<(), Error> {
        let (rows, tombstones) = table_rows(results)?;
        if self.keys.is_none() {
            return self.append(&self.mapping.to_table(&rows, self.mapping.table())?);
        }
        self.change_bytes += results.get_array_memory_size();
        self.changes.push((rows, tombstones));
        Ok(())
    }

    /// Removes the rows of all records before an offset of the input's only partition.
    pub fn truncate(&mut self, offset: i64) {
        assert!(
            self.keys.is_some(),
            "only a table with upserts mirrors a database"
        );
        self.truncation = Some(offset);
    }

    fn append(&mut self, rows: &RecordBatch) -> Result<(), Error> {
        if 0 < rows.num_rows() {
            self.witness = Some(Witness::of(rows, &self.mapping));
        }
        self.buffer.write(rows, self.partitioner.split(rows)?)
    }

    /// A sink with keys passes their `index`.
    pub fn stage(
        &mut self,
        table: &mut Table,
        index: Option<&mut KeyIndex>,
        missed: &mut Missed,
    ) -> Result<Staged, Error> {
        let spec_id = self.partitioner.spec_id();
        let mut staged = Staged {
            table_uuid: table.uuid().to_owned(),
            spec_id,
            truncates: self.truncation.is_some(),
            ..Staged::default()
        };
        if let Some(index) = index.filter(|_| staged.truncates || !self.changes.is_empty()) {
            self.witness = Some(Witness::default());
            let mut changes = self.take_changes()?;
            let find = |keys: &[_], columns: &_| match staged.truncates {
                true => Ok(Vec::new()),
                false => index.find(table, keys, columns),
            };
            if self.restores_placeholders {
                changes.iter().for_each(|it| missed.on_rows(&it.origins));
                placeholders::restore(&mut changes, &self.mapping, missed, find)?;
            }
            staged.keys = Some(self.stage_changes(table, changes)?);
        }
        staged
            .properties
            .extend(self.witness.take().map(|it| it.to_property()));
        let mut encoded = Vec::new();
        while let Some(file) = self.buffer.pop()? {
            encoded.push(file);
        }
        let files = table.storage().for_large(&encoded, |(partition, bytes)| {
            table.write_file(spec_id, partition.clone(), bytes.clone())
        })?;
        if !files.is_empty() {
            staged.files = Some(Change::stage(table, spec_id, files)?);
        }
        Ok(staged)
    }

    /// Converts the changes after the last truncation.
    fn take_changes(&mut self) -> Result<Vec<Changes>, Error> {
        let keys = self.keys.as_ref().expect("the sink has keys");
        // A tombstone has no value for a required column.
        let columns = self.mapping.table().fields().iter();
        let columns: Vec<_> = columns
            .map(|it| it.as_ref().clone().with_nullable(true))
            .collect();
        let columns = Arc::new(Schema::new(columns));
        let truncation = self.truncation.take();
        self.change_bytes = 0;
        let mut changes = Vec::new();
        for (mut rows, mut tombstones) in self.changes.drain(..) {
            if let Some(end) = truncation {
                let offsets = rows
                    .column_by_name(ROW_OFFSET)
                    .expect("results have pseudo-columns");
                let is_later =
                    BooleanArray::from_unary(offsets.as_primitive::<Int64Type>(), |it| end < it);
                tombstones = filter(&tombstones, &is_later)?.as_boolean().clone();
                rows = filter_record_batch(&rows, &is_later)?;
            }
            let origins = Origins::of_results(&rows)?;
            let rows = self.mapping.to_table(&rows, &columns)?;
            let keys = digests(conform(&rows, keys, Match::ById)?.columns())?;
            changes.push(Changes {
                rows,
                keys,
                tombstones,
                origins,
            });
        }
        Ok(changes)
    }

    /// Stores the changed keys, and appends the last row of each.
    fn stage_changes(
        &mut self,
        table: &Table,
        mut changes: Vec<Changes>,
    ) -> Result<StagedKeys, Error> {
        let schema = self.keys.clone().expect("the sink has keys");
        let mut writer = ParquetWriter::for_table(&schema, table.compression()?)?;
        let mut seen = HashSet::new();
        let mut latest = Vec::new();
        while let Some(Changes {
            rows,
            keys,
            tombstones,
            ..
        }) = changes.pop()
        {
            let mut is_last: Vec<bool> = keys.into_iter().rev().map(|it| seen.insert(it)).collect();
            is_last.reverse();
            let is_last = BooleanArray::from(is_last);
            writer.write(&filter_record_batch(
                &conform(&rows, &schema, Match::ById)?,
                &is_last,
            )?)?;
            latest.push(filter_record_batch(
                &rows,
                &and_not(&is_last, &tombstones)?,
            )?);
        }
        let mut unrestored = BTreeSet::new();
        while let Some(rows) = latest.pop() {
            unrestored.extend(unchanged_values(&rows, &self.mapping).into_keys());
            self.append(&conform(&rows, self.mapping.table(), Match::ByPosition)?)?;
        }
        for column in unrestored {
            self.warnings.push(format!(
                "column {} has {PLACEHOLDER}, because no earlier row of its key is known to have \
                 the value: write it again in the database, and set REPLICA IDENTITY FULL",
                self.mapping.table().field(column).name()
            ));
        }
        let location = table.new_location("metadata", "keys.parquet")?;
        table.storage().write(&location, writer.finish()?.into())?;
        let field_ids = schema
            .fields()
            .iter()
            .filter_map(|it| field_id(it))
            .collect();
        Ok(StagedKeys {
            location,
            field_ids,
        })
    }
}
