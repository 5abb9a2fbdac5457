//! The casts whose results in ksqlDB differ from Arrow's. An analyzer rule replaces them with a
//! function, also within arrays, maps and structs.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, StringArray, StructArray, new_null_array,
};
use datafusion::arrow::compute::{CastOptions, can_cast_types, cast};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Float64Type};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, exec_err, plan_err};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};

use super::canonical::map_value;
use super::elements::{Elements, element_types};
use super::parameter::type_name;
use super::printing::{differs_from_arrow, print};
use crate::literal;

/// The keyword of the cast that `function` stands for, if it does: `CAST` or `TRY_CAST`.
pub fn cast_keyword(function: &ScalarUDF) -> Option<&'static str> {
    let conversion = function.inner().downcast_ref::<Conversion>()?;
    Some(if conversion.is_try {
        "TRY_CAST"
    } else {
        "CAST"
    })
}

/// A cast in the form of a function.
pub(crate) fn conversion(operand: Expr, to: &DataType, is_try: bool) -> Expr {
    let prefix = if is_try { "try_" } else { "" };
    let conversion = Conversion {
        name: format!("{prefix}cast_to<{}>", type_name(to)),
        to: to.clone(),
        is_try,
        signature: Signature::any(1, Volatility::Immutable),
    };
    ScalarUDF::from(conversion).call(vec![operand])
}

/// Replaces the casts that differ.
#[derive(Debug)]
pub(super) struct ReplaceCasts;

impl FunctionRewrite for ReplaceCasts {
    fn name(&self) -> &str {
        "replace_casts"
    }

    fn rewrite(
        &self,
        expr: Expr,
        schema: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        let (operand, to, is_try) = match &expr {
            Expr::Cast(it) => (&it.expr, it.field.data_type(), false),
            Expr::TryCast(it) => (&it.expr, it.field.data_type(), true),
            _ => return Ok(Transformed::no(expr)),
        };
        let from = operand.get_type(schema)?;
        if !differs(&from, to, false) {
            return Ok(Transformed::no(expr));
        }
        if !is_possible(&from, to) {
            let (from, to) = (type_name(&from), type_name(to));
            return plan_err!("CAST from {from} to {to} is not supported");
        }
        // An invalid literal must fail the statement, and not every row.
        if let Some(value) = operand.as_literal() {
            convert(&value.to_array()?, to, is_try)?;
        }
        Ok(Transformed::yes(conversion(*operand.clone(), to, is_try)))
    }
}

/// The types of the parts that a cast between nested types converts, if it is one.
fn parts<'a>(from: &'a DataType, to: &'a DataType) -> Option<Vec<(&'a DataType, &'a DataType)>> {
    match (from, to) {
        (DataType::List(_), DataType::List(_)) | (DataType::Map(..), DataType::Map(..)) => {
            let pairs = element_types(from).into_iter().zip(element_types(to));
            Some(pairs.collect())
        }
        (DataType::Struct(from), DataType::Struct(to)) => {
            let pair =
                |it: &'a FieldRef| Some((from[source(from, to, it)?].data_type(), it.data_type()));
            Some(to.iter().filter_map(pair).collect())
        }
        _ => None,
    }
}

/// The index of the field that becomes `wanted`, which is one of `to`.
fn source(from: &Fields, to: &Fields, wanted: &Field) -> Option<usize> {
    let exact = from.find(wanted.name()).map(|it| it.0);
    let is_similar = |it: &FieldRef| {
        it.name().eq_ignore_ascii_case(wanted.name()) && to.find(it.name()).is_none()
    };
    exact.or_else(|| from.iter().position(is_similar))
}

fn differs(from: &DataType, to: &DataType, is_element: bool) -> bool {
    if let Some(parts) = parts(from, to) {
        let is_element = is_element || !matches!(from, DataType::Struct(_));
        // DataFusion rejects structs without a common field.
        return parts.is_empty() || parts.iter().any(|it| differs(it.0, it.1, is_element));
    }
    match to {
        _ if from == to || from.is_null() => false,
        // Arrow also casts the elements of other rows, and fails if one of those does.
        _ if is_element => true,
        _ if to.is_string() => differs_from_arrow(from),
        DataType::Boolean | DataType::Date32 | DataType::Time64(_) | DataType::Timestamp(..) => {
            from.is_string()
        }
        DataType::Decimal128(..) => *from == DataType::Float64,
        _ => false,
    }
}

fn is_possible(from: &DataType, to: &DataType) -> bool {
    match parts(from, to) {
        Some(parts) => parts.iter().all(|it| is_possible(it.0, it.1)),
        None => (to.is_string() && differs_from_arrow(from)) || can_cast_types(from, to),
    }
}

/// Casts an array. With `is_try`, a value that fails becomes null.
pub(super) fn convert(array: &ArrayRef, to: &DataType, is_try: bool) -> Result<ArrayRef> {
    let options = CastOptions {
        safe: is_try,
        ..CastOptions::default()
    };
    let by_arrow = |array: ArrayRef| {
        let length = array.len();
        let converted = ColumnarValue::Array(array).cast_to(to, Some(&options))?;
        converted.into_array(length)
    };
    match (array.data_type(), to) {
        (from, _) if from == to => Ok(array.clone()),
        (DataType::Null, _) => Ok(new_null_array(to, array.len())),
        (DataType::List(_), DataType::List(_)) | (DataType::Map(..), DataType::Map(..)) => {
            let mut elements = Elements::of(array)?;
            for (column, wanted) in elements.columns.iter_mut().zip(element_types(to)) {
                *column = convert(column, wanted, is_try)?;
            }
            elements.finish(to)
        }
        (DataType::Struct(from), DataType::Struct(to)) => {
            let column = |field: &FieldRef| match source(from, to, field) {
                Some(index) => convert(array.as_struct().column(index), field.data_type(), is_try),
                None => Ok(new_null_array(field.data_type(), array.len())),
            };
            let columns = to.iter().map(column).collect::<Result<_>>()?;
            let nulls = array.nulls().cloned();
            let structs =
                StructArray::try_new_with_length(to.clone(), columns, nulls, array.len())?;
            Ok(Arc::new(structs))
        }
        _ if to.is_string() => by_arrow(Arc::new(print(array, &options)?)),
        (from, _) if from.is_string() => {
            let texts = cast(array, &DataType::Utf8)?;
            by_arrow(read(texts.as_string(), to, is_try)?)
        }
        // This rounds the printed digits: 1.005 is slightly less in binary, but must become 1.01.
        // A failure gets Arrow's message about the number, and not one about its digits.
        (DataType::Float64, DataType::Decimal128(..)) => {
            let doubles = array.as_primitive::<Float64Type>().iter();
            let digits: StringArray = doubles.map(|it| it.map(|it| it.to_string())).collect();
            by_arrow(Arc::new(digits)).or_else(|error| by_arrow(array.clone()).and(Err(error)))
        }
        _ => by_arrow(array.clone()),
    }
}

/// Prepares strings, so that Arrow's cast gives ksqlDB's result.
fn read(texts: &StringArray, to: &DataType, is_try: bool) -> Result<ArrayRef> {
    Ok(match to {
        DataType::Boolean => {
            let is_true = |text| literal::boolean(text) == Some(true);
            Arc::new(BooleanArray::from_iter(
                texts.iter().map(|it| it.map(is_true)),
            ))
        }
        DataType::Date32 | DataType::Timestamp(..) => {
            let completed = texts.iter().map(|it| it.map(literal::complete_timestamp));
            Arc::new(StringArray::from_iter(completed))
        }
        // Arrow would read a number as microseconds.
        DataType::Time64(_) => {
            let is_time = |text: &&str| text.contains(':');
            if !is_try && let Some(text) = texts.iter().flatten().find(|it| !is_time(it)) {
                return exec_err!("cannot cast '{text}' to TIME; write it as '12:00:00'");
            }
            Arc::new(StringArray::from_iter(
                texts.iter().map(|it| it.filter(is_time)),
            ))
        }
        _ => Arc::new(texts.clone()),
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Conversion {
    name: String,
    to: DataType,
    is_try: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Conversion {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.to.clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let nullable = self.is_try || args.arg_fields[0].is_nullable();
        Ok(Arc::new(Field::new("", self.to.clone(), nullable)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        map_value(&call.args[0], |it| convert(it, &self.to, self.is_try))
    }
}
