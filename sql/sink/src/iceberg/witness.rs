//! Decides whether a table has its sink's last publication, after another engine has expired all
//! snapshots that could show it.
//!
//! A table property names one row of the last publication that has changed rows: the *witness*. A
//! compaction keeps that row, and a rollback removes it.

use std::collections::BTreeMap;

use datafusion::arrow::array::{Array, AsArray, RecordBatch};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use ottla_sql_dialect::{ROW_OFFSET, ROW_PARTITION, ROW_TIME};
use ottla_sql_iceberg::{Lineage, LiveFile, Mapping, Position, Result, Table, field_id};
use serde_json::json;

const PROPERTY: &str = "ottla.witness";

/// The values that identify a record's row, by the ids of their columns. It is empty if no row can
/// prove the publication, as after one that only deletes.
#[derive(Default)]
pub(super) struct Witness(BTreeMap<i32, i64>);

impl Witness {
    /// The last of some rows, which have all columns of the table.
    pub fn of(rows: &RecordBatch, mapping: &Mapping) -> Witness {
        let value = |name| {
            let index = mapping.column(name)?;
            let last = rows.column(index).slice(rows.num_rows().checked_sub(1)?, 1);
            let number = cast(&last, &DataType::Int64)
                .ok()
                .filter(|it| it.is_valid(0))?;
            Some((
                field_id(rows.schema_ref().field(index))?,
                number.as_primitive::<Int64Type>().value(0),
            ))
        };
        let values: Option<_> = [ROW_PARTITION, ROW_OFFSET, ROW_TIME]
            .map(value)
            .into_iter()
            .collect();
        Witness(values.unwrap_or_default())
    }

    pub fn to_property(&self) -> (String, String) {
        (PROPERTY.to_owned(), json!(self.0).to_string())
    }

    fn is_in(&self, table: &mut Table) -> Result<bool> {
        let schema = table.schema();
        let index_of = |id: &i32| {
            schema
                .fields()
                .iter()
                .position(|it| field_id(it) == Some(*id))
        };
        let indexes: Option<Vec<usize>> = self.0.keys().map(index_of).collect();
        let Some(indexes) = indexes.filter(|it| !it.is_empty()) else {
            return Ok(false);
        };
        let columns = schema.project(&indexes)?.into();
        let files = LiveFile::all(table)?;
        let found = table.storage().for_large(&files, |file| {
            let mut is_found = false;
            file.read(table, &columns, &mut |rows, _| {
                let mut matches: Vec<usize> = (0..rows.num_rows()).collect();
                for (column, value) in rows.columns().iter().zip(self.0.values()) {
                    let numbers = cast(column, &DataType::Int64)?;
                    let numbers = numbers.as_primitive::<Int64Type>();
                    matches.retain(|it| numbers.is_valid(*it) && numbers.value(*it) == *value);
                }
                is_found |= !matches.is_empty();
                Ok(())
            })?;
            Ok(is_found)
        })?;
        Ok(found.contains(&true))
    }
}

/// The position of a table's current snapshot, or `None` if nothing proves one. A table without a
/// sink has the default position.
pub fn position_of(table: &mut Table) -> Result<Option<Position>> {
    match table.lineage()? {
        Lineage::Unclaimed => Ok(Some(Position::default())),
        Lineage::Known(position) => Ok(Some(position)),
        Lineage::Lost => Ok(None),
        Lineage::Unlinked => {
            let stored = table
                .property(PROPERTY)
                .and_then(|it| serde_json::from_str(it).ok());
            let is_proven = Witness(stored.unwrap_or_default()).is_in(table)?;
            is_proven.then(|| table.latest_position()).transpose()
        }
    }
}
