//! The operators without state: `WHERE` and `HAVING`, `EXPLODE`, and the `SELECT` list.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::DataType;

use crate::budget::Budget;
use crate::codec::{Encoder, conform};
use crate::error::{Error, Result};
use crate::expressions::Expressions;
use crate::output::BadRow;
use crate::rows::{Failure, Rows, unused};

/// Excludes the rows for which a predicate is not true.
pub(crate) struct Filter(pub(crate) Expressions);

impl Filter {
    pub(crate) fn apply(&self, rows: &mut Rows, failures: &mut Vec<Failure>) -> Result<()> {
        let passes = conform(&self.0.values(rows, failures)?[0], &DataType::Boolean)?;
        for (row, passes) in passes.as_boolean().iter().enumerate() {
            if passes != Some(true) {
                rows.exclude(row);
            }
        }
        Ok(())
    }
}

/// Computes the output columns and the bounds of the output's window.
pub(crate) struct Select {
    /// The columns that a tombstone has too.
    pub(crate) keys: Expressions,
    pub(crate) values: Expressions,
    /// For each output column, whether it is in `keys`.
    pub(crate) is_key: Vec<bool>,
}

impl Select {
    pub(crate) fn apply(&self, rows: &mut Rows, failures: &mut Vec<Failure>) -> Result<()> {
        let mut keys = self.keys.keys(rows, failures)?.into_iter();
        let mut values = self.values.values(rows, failures)?.into_iter();
        let next = |is_key: &bool| if *is_key { keys.next() } else { values.next() };
        rows.columns = self.is_key.iter().filter_map(next).collect();
        Ok(())
    }
}

/// Repeats each row of a stream for the elements of some arrays, which it zips.
pub(crate) struct Explode {
    pub(crate) arrays: Expressions,
    /// For each input column, whether a later operator reads it.
    pub(crate) is_read: Vec<bool>,
}

impl Explode {
    pub(crate) fn apply(
        &self,
        mut rows: Rows,
        budget: &mut Budget,
        bad_rows: &mut Vec<BadRow>,
    ) -> Result<Rows> {
        let mut failures = Vec::new();
        let arrays = self.arrays.values(&mut rows, &mut failures)?;
        rows.report(failures, bad_rows);
        let lists = arrays.iter().map(as_list).collect::<Result<Vec<_>>>()?;
        for (index, _) in self.is_read.iter().enumerate().filter(|it| !it.1) {
            rows.columns[index] = unused(rows.len());
        }
        let length = |list: &ListArray, row: usize| match list.is_valid(row) {
            true => list.value_length(row) as usize,
            false => 0,
        };
        let encoder = Encoder::new(&rows.columns)?;
        let (mut repeated, mut encoded) = (Vec::new(), Vec::new());
        let mut elements = vec![Vec::new(); lists.len()];
        for row in (0..rows.len()).filter(|it| rows.tags[*it].has_values()) {
            let count = lists.iter().map(|it| length(it, row)).max().unwrap_or(0);
            encoded.clear();
            encoder.write(row, &mut encoded);
            budget.spend(count, encoded.len())?;
            repeated.resize(repeated.len() + count, row as u32);
            for (list, elements) in lists.iter().zip(&mut elements) {
                let (start, length) = (list.value_offsets()[row] as usize, length(list, row));
                elements.extend((0..count).map(|it| (it < length).then_some((start + it) as u32)));
            }
        }
        let mut result = rows.take(repeated)?;
        for (list, elements) in lists.iter().zip(elements) {
            result
                .columns
                .push(take(list.values(), &UInt32Array::from(elements), None)?);
        }
        Ok(result)
    }
}

fn as_list(array: &ArrayRef) -> Result<ListArray> {
    match array.data_type() {
        DataType::List(it) | DataType::LargeList(it) | DataType::FixedSizeList(it, _) => {
            Ok(conform(array, &DataType::List(it.clone()))?
                .as_list()
                .clone())
        }
        other => Err(Error::Unsupported(format!(
            "EXPLODE needs an array, not {other}"
        ))),
    }
}
