//! Converts between the rows of a writer and those of its table, by the ids of the fields.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Fields, Schema, SchemaRef};

use crate::error::Result;
use crate::format::{Bindings, Evolution};
use crate::rows::{Conversion, Match, TextField, conform, field_id};

/// The place of each of a writer's fields in one schema of a table.
#[derive(Clone)]
pub struct Mapping {
    /// The writer's columns, with the ids of their places. A dropped field has none.
    written: SchemaRef,
    table: SchemaRef,
    keys: Vec<String>,
    bindings: Bindings,
    splits: Vec<String>,
    /// For a writer of the past, whose fields have got other types since.
    conversion: Option<Conversion>,
}

impl Mapping {
    pub(crate) fn new(
        written: Fields,
        table: SchemaRef,
        evolution: Evolution,
        conversion: Option<Conversion>,
    ) -> Mapping {
        Mapping {
            written: Arc::new(Schema::new(written)),
            table,
            keys: evolution.keys,
            bindings: evolution.bindings,
            splits: evolution.splits,
            conversion,
        }
    }

    /// All columns of the table.
    pub fn table(&self) -> &SchemaRef {
        &self.table
    }

    /// The index of the table's column for one of the writer's, unless it was dropped.
    pub fn column(&self, name: &str) -> Option<usize> {
        let id = field_id(self.written.field_with_name(name).ok()?)?;
        self.table
            .fields()
            .iter()
            .position(|it| field_id(it) == Some(id))
    }

    /// For each of the writer's columns, the indexes of all the table's that have taken it. There are
    /// several if release 0.4.0 has changed its type.
    pub fn all_columns(&self) -> impl Iterator<Item = Vec<usize>> {
        self.written.fields().iter().map(|written| {
            let ids = self.bindings.ids(Bindings::ROOT, written.name());
            let is_own = |index: &usize| {
                field_id(self.table.field(*index)).is_some_and(|it| ids.contains(&it))
            };
            (0..self.table.fields().len()).filter(is_own).collect()
        })
    }

    /// A description of each field of which every column has only some values.
    pub fn split_fields(&self) -> &[String] {
        &self.splits
    }

    /// The fields that the table has converted to strings since the writer's time.
    pub fn text_fields(&self) -> Vec<TextField> {
        let of = |it: &Conversion| it.text_fields(self.table.fields(), self.written.fields());
        self.conversion.as_ref().map(of).unwrap_or_default()
    }

    /// The table's columns that identify a row, or `None` if the writer only appends.
    pub fn keys(&self) -> Option<SchemaRef> {
        let mut columns: Vec<usize> = self.keys.iter().filter_map(|it| self.column(it)).collect();
        columns.sort_unstable();
        let keys = self
            .table
            .project(&columns)
            .expect("the indexes are the table's");
        (!columns.is_empty()).then(|| keys.into())
    }

    /// Converts the writer's rows to all or some of the table's columns.
    pub fn to_table(&self, rows: &RecordBatch, columns: &SchemaRef) -> Result<RecordBatch> {
        let labeled = conform(rows, &self.written, Match::ByPosition)?;
        match &self.conversion {
            Some(conversion) => conversion.apply(&labeled, columns),
            None => Ok(conform(&labeled, columns, Match::ById)?),
        }
    }

    /// Converts some of the table's columns to the writer's, of which the others are null.
    pub fn to_written(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        Ok(conform(rows, &self.written, Match::ById)?)
    }
}
