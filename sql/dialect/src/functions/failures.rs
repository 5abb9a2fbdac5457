//! Turns the failures of single rows into nulls, for `TRY` and for `ON_ERROR='null'`.
//!
//! One bad row fails a whole call of DataFusion, so a failed batch is bisected until the failing
//! rows are known. A batch of n rows takes fewer than 2n calls, on n log n rows in total.

use std::error::Error;
use std::fmt;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, NullArray, RecordBatch, RecordBatchOptions, UInt32Array, new_null_array,
};
use datafusion::arrow::compute::{cast, concat, take_arrays};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::arrow::error::ArrowError;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, DataFusionError, Result, internal_err};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::scalar_doc_sections::DOC_SECTION_OTHER;
use datafusion::logical_expr::{
    ColumnarValue, Documentation, Expr, HigherOrderFunctionArgs, HigherOrderReturnFieldArgs,
    HigherOrderSignature, HigherOrderUDFImpl, LambdaParametersProgress, ValueOrLambda, Volatility,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::LambdaExpr;

use super::casts::conversion;
use super::collections::AS_VALUE;

/// Whether a row may be the cause of an error. A failure of I/O, such as that of a function's child
/// process, is temporary, and a lack of memory is not the row's fault either.
fn is_row_error(error: &DataFusionError) -> bool {
    use DataFusionError::{IoError, ResourcesExhausted};
    let first: &(dyn Error + 'static) = error;
    let mut chain = std::iter::successors(Some(first), |it| (*it).source());
    !chain.any(|it| {
        let shared = it.downcast_ref::<Arc<DataFusionError>>().map(Arc::as_ref);
        matches!(
            it.downcast_ref().or(shared),
            Some(IoError(_) | ResourcesExhausted(_))
        ) || matches!(
            it.downcast_ref(),
            Some(ArrowError::IoError(..) | ArrowError::MemoryError(_))
        )
    })
}

/// Covers some rows with the results of `attempt`, in their order. `recover` gives the result for
/// a single row that fails. An error that no row has caused ends the search.
pub fn bisect<T>(
    rows: usize,
    mut attempt: impl FnMut(Range<usize>) -> Result<T>,
    mut recover: impl FnMut(usize, DataFusionError) -> Result<T>,
) -> Result<Vec<T>> {
    let mut pieces = Vec::new();
    let mut ranges = Vec::from_iter((rows > 0).then_some(0..rows));
    while let Some(Range { start, end }) = ranges.pop() {
        match attempt(start..end) {
            Ok(piece) => pieces.push(piece),
            Err(error) if !is_row_error(&error) => return Err(error),
            Err(error) if end - start == 1 => pieces.push(recover(start, error)?),
            Err(_) => ranges.extend([start.midpoint(end)..end, start..start.midpoint(end)]),
        }
    }
    Ok(pieces)
}

/// A slice would keep the elements of all other rows, and some functions evaluate those too.
fn copy_columns(columns: &[ArrayRef], rows: Range<usize>) -> Result<Vec<ArrayRef>> {
    if columns.iter().all(|it| it.len() == rows.len()) {
        return Ok(columns.to_vec());
    }
    let rows = UInt32Array::from_iter_values(rows.map(|it| it as u32));
    Ok(take_arrays(columns, &rows, None)?)
}

/// The input for an attempt of [`bisect`].
pub fn copy_rows(batch: &RecordBatch, rows: Range<usize>) -> Result<RecordBatch> {
    if rows.len() == batch.num_rows() {
        return Ok(batch.clone());
    }
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    let columns = copy_columns(batch.columns(), rows)?;
    Ok(RecordBatch::try_new_with_options(
        batch.schema(),
        columns,
        &options,
    )?)
}

/// Evaluates all rows, with nulls for those that fail.
fn or_nulls(
    rows: usize,
    result: &DataType,
    attempt: impl Fn(Range<usize>) -> Result<ColumnarValue>,
) -> Result<ColumnarValue> {
    let mut pieces = bisect(
        rows,
        |range| Ok((range.len(), attempt(range)?)),
        |_, _| Ok((1, new_null_array(result, 1).into())),
    )?;
    match pieces.len() {
        0 => return Ok(new_null_array(result, 0).into()),
        1 => return Ok(pieces.remove(0).1),
        _ => {}
    }
    let mut arrays = Vec::with_capacity(pieces.len());
    for (length, piece) in pieces {
        arrays.push(cast(&piece.into_array(length)?, result)?);
    }
    let arrays: Vec<&dyn Array> = arrays.iter().map(AsRef::as_ref).collect();
    Ok(concat(&arrays)?.into())
}

/// `TRY`. The binder puts its argument into a lambda, which the function can evaluate repeatedly.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Try {
    signature: HigherOrderSignature,
    documentation: Documentation,
}

impl Try {
    pub(super) fn new() -> Try {
        let description = "The value of the expression, or NULL for a row on which it fails.";
        let documentation = Documentation::builder(DOC_SECTION_OTHER, description, "TRY(value)");
        Try {
            signature: HigherOrderSignature::any(1, Volatility::Immutable),
            documentation: documentation.build(),
        }
    }
}

impl HigherOrderUDFImpl for Try {
    fn name(&self) -> &str {
        "try"
    }

    fn signature(&self) -> &HigherOrderSignature {
        &self.signature
    }

    fn documentation(&self) -> Option<&Documentation> {
        Some(&self.documentation)
    }

    /// The lambda has an unused parameter, whose length is the number of rows.
    fn lambda_parameters(
        &self,
        _: usize,
        _: &[ValueOrLambda<FieldRef, Option<FieldRef>>],
    ) -> Result<LambdaParametersProgress> {
        let unused = Arc::new(Field::new("", DataType::Null, true));
        Ok(LambdaParametersProgress::Complete(vec![vec![unused]]))
    }

    fn return_field_from_args(&self, args: HigherOrderReturnFieldArgs) -> Result<FieldRef> {
        let (ValueOrLambda::Lambda(field) | ValueOrLambda::Value(field)) = &args.arg_fields[0];
        Ok(Arc::new(Field::new("", field.data_type().clone(), true)))
    }

    /// Otherwise the optimizer would move a repeated part of the argument out of the call.
    fn short_circuits(&self) -> bool {
        true
    }

    fn invoke_with_args(&self, call: HigherOrderFunctionArgs) -> Result<ColumnarValue> {
        let [ValueOrLambda::Lambda(body)] = &call.args[..] else {
            return internal_err!("the argument of TRY is not a lambda");
        };
        or_nulls(call.number_rows, call.return_type(), |rows| {
            let length = rows.len();
            let unused = || Ok(Arc::new(NullArray::new(length)) as ArrayRef);
            body.evaluate(&[&unused], |captured| copy_columns(captured, rows))
        })
    }
}

/// Replaces the casts within `TRY` with functions. The optimizer folds constants, and rejects the
/// statement if a cast of one fails, whereas it leaves a failing function to the execution.
#[derive(Debug)]
pub(super) struct DeferCasts;

impl FunctionRewrite for DeferCasts {
    fn name(&self) -> &str {
        "defer_casts"
    }

    fn rewrite(&self, expr: Expr, _: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        if !matches!(&expr, Expr::HigherOrderFunction(it) if it.name() == "try") {
            return Ok(Transformed::no(expr));
        }
        expr.transform_up(|inner| {
            Ok(match inner {
                Expr::Cast(it) => {
                    Transformed::yes(conversion(*it.expr, it.field.data_type(), false))
                }
                other => Transformed::no(other),
            })
        })
    }
}

/// Prepares an expression for [`null_on_error`]. The optimizer would otherwise drop the test for
/// null from `COALESCE(1 / COUNT(*), 0)`, whose first argument is null only if it fails.
pub fn expect_nulls(expr: Expr) -> Result<Expr> {
    let marked = expr.transform_up(|mut expr| {
        let tested = match &mut expr {
            Expr::IsNull(it) | Expr::IsNotNull(it) => std::slice::from_mut(&mut **it),
            Expr::ScalarFunction(it) if ["coalesce", "nvl", "nvl2"].contains(&it.name()) => {
                &mut it.args[..]
            }
            // DataFusion's `array_transform` builds arrays that cannot hold an unexpected null.
            Expr::Lambda(it) => std::slice::from_mut(&mut *it.body),
            _ => &mut [],
        };
        for operand in tested {
            if !matches!(operand, Expr::Column(_) | Expr::Literal(..)) {
                *operand = AS_VALUE.udf().call(vec![take(operand)]);
            }
        }
        Ok(Transformed::yes(expr))
    })?;
    Ok(marked.data)
}

/// Makes each operator, cast and function in an expression give null for a row on which it fails.
pub fn null_on_error(expr: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
    let wrapped = expr.transform_up(|node| {
        if node.children().is_empty() || node.is::<LambdaExpr>() {
            return Ok(Transformed::no(node));
        }
        Ok(Transformed::yes(Arc::new(OrNull([node])) as _))
    })?;
    Ok(wrapped.data)
}

/// It holds its operand in an array, because `PartialEq` cannot be derived for a bare `Arc<dyn _>`.
#[derive(Debug, PartialEq, Eq, Hash)]
struct OrNull([Arc<dyn PhysicalExpr>; 1]);

impl fmt::Display for OrNull {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        fmt::Display::fmt(&self.0[0], f)
    }
}

impl PhysicalExpr for OrNull {
    fn return_field(&self, input: &Schema) -> Result<FieldRef> {
        Ok(Arc::new(Field::new("", self.0[0].data_type(input)?, true)))
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let result = self.0[0].data_type(batch.schema_ref())?;
        or_nulls(batch.num_rows(), &result, |rows| {
            self.0[0].evaluate(&copy_rows(batch, rows)?)
        })
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.0[0]]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(OrNull([children.remove(0)])))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter) -> fmt::Result {
        self.0[0].fmt_sql(f)
    }
}
