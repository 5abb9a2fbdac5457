//! Evaluates expressions on whole batches. One bad row fails a whole DataFusion call, so a failed
//! batch is bisected until the failing rows are known.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, RecordBatch, RecordBatchOptions, UInt32Array, new_null_array,
};
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::DFSchema;
use datafusion::execution::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use ottla_sql_dialect::physical_expr;

use crate::codec::conform;
use crate::error::Result;
use crate::rows::{Change, Failure, Rows, Tag, take_all};

/// Expressions over the same input.
pub(crate) struct Expressions {
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    pub(crate) types: Vec<DataType>,
}

impl Expressions {
    pub(crate) fn new<'a>(
        state: &SessionState,
        exprs: impl IntoIterator<Item = &'a Expr>,
        input: &DFSchema,
    ) -> Result<Expressions> {
        let (mut compiled, mut types) = (Vec::new(), Vec::new());
        for expr in exprs {
            let expr = physical_expr(state, expr, input)?;
            types.push(expr.data_type(input.as_arrow())?);
            compiled.push(expr);
        }
        Ok(Expressions {
            exprs: compiled,
            types,
        })
    }

    /// Evaluates the rows that have values, and excludes those that fail. The results are null for
    /// all other rows.
    pub(crate) fn values(
        &self,
        rows: &mut Rows,
        failures: &mut Vec<Failure>,
    ) -> Result<Vec<ArrayRef>> {
        let known = failures.len();
        let columns = self.evaluate(rows, Tag::has_values, failures)?;
        failures[known..].iter().for_each(|it| rows.exclude(it.0));
        Ok(columns)
    }

    /// Evaluates deletions too, and skips the rows that fail.
    pub(crate) fn keys(
        &self,
        rows: &mut Rows,
        failures: &mut Vec<Failure>,
    ) -> Result<Vec<ArrayRef>> {
        let mut failed = Vec::new();
        let columns = self.evaluate(rows, |it| it.change != Change::Skip, &mut failed)?;
        for (row, reason) in failed {
            // A deletion loses nothing, because no row with this key was ever accepted.
            if rows.tags[row].has_values() {
                failures.push((row, reason));
            }
            rows.tags[row].change = Change::Skip;
        }
        Ok(columns)
    }

    fn evaluate(
        &self,
        rows: &Rows,
        is_selected: fn(&Tag) -> bool,
        failures: &mut Vec<Failure>,
    ) -> Result<Vec<ArrayRef>> {
        if rows.tags.iter().all(is_selected) {
            return self.bisect(&batch(rows.columns.clone(), rows.len())?, failures);
        }
        let (mut selected, mut places) = (Vec::new(), Vec::new());
        for (row, tag) in rows.tags.iter().enumerate() {
            places.push(is_selected(tag).then_some(selected.len() as u32));
            selected.extend(is_selected(tag).then_some(row as u32));
        }
        let selected = UInt32Array::from(selected);
        let input = batch(take_all(&rows.columns, &selected)?, selected.len())?;
        let mut failed = Vec::new();
        let columns = self.bisect(&input, &mut failed)?;
        let original = |(row, reason)| (selected.value(row) as usize, reason);
        failures.extend(failed.into_iter().map(original));
        if selected.is_empty() {
            return Ok(self.nulls(rows.len()));
        }
        take_all(&columns, &UInt32Array::from(places))
    }

    fn bisect(&self, input: &RecordBatch, failures: &mut Vec<Failure>) -> Result<Vec<ArrayRef>> {
        if input.num_rows() == 0 {
            return Ok(self.nulls(0));
        }
        let mut pieces = Vec::new();
        let mut ranges = Vec::from_iter(Some(0..input.num_rows()));
        while let Some(Range { start, end }) = ranges.pop() {
            match self.attempt(&input.slice(start, end - start)) {
                Ok(columns) if end - start == input.num_rows() => return Ok(columns),
                Ok(columns) => pieces.push(columns),
                Err(error) if end - start == 1 => {
                    failures.push((start, error.to_string()));
                    pieces.push(self.nulls(1));
                }
                Err(_) => ranges.extend([start.midpoint(end)..end, start..start.midpoint(end)]),
            }
        }
        let column = |index: usize| {
            let parts: Vec<&dyn Array> = pieces.iter().map(|it| it[index].as_ref()).collect();
            Ok(concat(&parts)?)
        };
        (0..self.exprs.len()).map(column).collect()
    }

    fn attempt(&self, input: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let column = |(expr, data_type): (&Arc<dyn PhysicalExpr>, &DataType)| {
            conform(
                &expr.evaluate(input)?.into_array(input.num_rows())?,
                data_type,
            )
        };
        self.exprs.iter().zip(&self.types).map(column).collect()
    }

    fn nulls(&self, rows: usize) -> Vec<ArrayRef> {
        self.types
            .iter()
            .map(|it| new_null_array(it, rows))
            .collect()
    }
}

/// Physical expressions address columns by index, so the fields need no names.
fn batch(columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let fields = columns
        .iter()
        .map(|it| Field::new("", it.data_type().clone(), true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(
        schema, columns, &options,
    )?)
}
