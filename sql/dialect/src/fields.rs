//! Matches the fields of structs in any case. DataFusion converts a struct by the exact names of
//! its fields, and sets the others to null, so their names must agree before it does.

use std::sync::Arc;

use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DFSchema, Result, plan_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};

use crate::name::Name;
use crate::types::describe;

/// Gives the fields in the value of `expr` the spelling that they have in `model`.
pub(crate) fn spell_like(expr: Expr, model: &DataType, schema: &DFSchema) -> Result<Expr> {
    let found = expr.get_type(schema)?;
    let result = renamed(&found, model);
    if result == found {
        return Ok(expr);
    }
    let signature = Signature::any(1, Volatility::Immutable);
    Ok(ScalarUDF::from(RenameFields { result, signature }).call(vec![expr]))
}

/// Gives the operands the spelling of the first nested one. Their structs must have the same fields.
pub(crate) fn unify(
    operands: &mut [&mut Expr],
    types: &[DataType],
    schema: &DFSchema,
) -> Result<()> {
    let mut nested = operands.iter_mut().zip(types).filter(|it| it.1.is_nested());
    let Some((_, model)) = nested.next() else {
        return Ok(());
    };
    for (operand, found) in nested {
        if !are_alike(found, model) {
            let (model, found) = (describe(model), describe(found));
            return plan_err!("{model} and {found} have different fields; add a CAST");
        }
        **operand = spell_like(std::mem::take(*operand), model, schema)?;
    }
    Ok(())
}

/// Whether the structs within two types have the same fields, in any order and case.
pub(crate) fn are_alike(found: &DataType, model: &DataType) -> bool {
    have_same_fields(&renamed(found, model), model)
}

fn renamed(found: &DataType, model: &DataType) -> DataType {
    let inner = |field: &FieldRef, model: &FieldRef| {
        Field::clone(field).with_data_type(renamed(field.data_type(), model.data_type()))
    };
    match (found, model) {
        (DataType::List(item), DataType::List(model)) => {
            DataType::List(Arc::new(inner(item, model)))
        }
        (DataType::Map(entries, is_sorted), DataType::Map(model, _)) => {
            DataType::Map(Arc::new(inner(entries, model)), *is_sorted)
        }
        (DataType::Struct(fields), DataType::Struct(models)) => {
            let renamed = fields.iter().map(|field| {
                let model = Name::unquoted(field.name()).find(models.iter(), |it| it.name());
                // Of two fields that differ only in case, the exact match keeps the name.
                let is_free =
                    |it: &&FieldRef| it.name() == field.name() || fields.find(it.name()).is_none();
                match model.filter(is_free) {
                    Some(model) => inner(field, model).with_name(model.name()),
                    None => Field::clone(field),
                }
            });
            DataType::Struct(renamed.collect())
        }
        _ => found.clone(),
    }
}

fn have_same_fields(one: &DataType, other: &DataType) -> bool {
    match (one, other) {
        (DataType::List(one), DataType::List(other))
        | (DataType::Map(one, _), DataType::Map(other, _)) => {
            have_same_fields(one.data_type(), other.data_type())
        }
        (DataType::Struct(one), DataType::Struct(other)) => {
            let is_shared = |field: &FieldRef| {
                let found = other.find(field.name());
                found.is_some_and(|(_, it)| have_same_fields(field.data_type(), it.data_type()))
            };
            one.len() == other.len() && one.iter().all(is_shared)
        }
        _ => true,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct RenameFields {
    result: DataType,
    signature: Signature,
}

impl ScalarUDFImpl for RenameFields {
    fn name(&self) -> &str {
        "rename_fields"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    /// Unlike DataFusion's cast, Arrow's matches the fields by position if their names differ.
    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let values = args.args[0].to_array(args.number_rows)?;
        Ok(ColumnarValue::Array(cast(&values, &self.result)?))
    }
}
