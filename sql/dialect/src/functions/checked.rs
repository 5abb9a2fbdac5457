//! Makes overflow an error. DataFusion's integer operators wrap around, so an analyzer rule
//! replaces them with functions after the operands have their final types.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, Field, FieldRef,
};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err};
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Expr, ExprSchemable, Operator, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use datafusion::physical_expr_common::datum::apply;

/// The operator that `function` stands for, if it is one that checks for overflow.
pub fn checked_operator(function: &ScalarUDF) -> Option<Operator> {
    let checked = function.inner().downcast_ref::<Checked>()?;
    Some(checked.operator)
}

/// Replaces `+`, `-` and `*` on integers and decimals.
#[derive(Debug)]
pub(super) struct CheckOverflow;

impl FunctionRewrite for CheckOverflow {
    fn name(&self) -> &str {
        "check_overflow"
    }

    fn rewrite(
        &self,
        expr: Expr,
        schema: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        let is_arithmetic = matches!(
            expr,
            Expr::Negative(_)
                | Expr::BinaryExpr(BinaryExpr {
                    op: Operator::Plus | Operator::Minus | Operator::Multiply,
                    ..
                })
        );
        if !is_arithmetic {
            return Ok(Transformed::no(expr));
        }
        let result = expr.get_type(schema)?;
        // A smaller decimal has enough digits for every result.
        let can_overflow = result.is_integer()
            || matches!(result, DataType::Decimal128(DECIMAL128_MAX_PRECISION, _));
        let (left, operator, right) = match expr {
            Expr::BinaryExpr(it) if can_overflow && it.left.get_type(schema)?.is_numeric() => {
                (*it.left, it.op, *it.right)
            }
            Expr::Negative(it) if result.is_integer() => {
                (lit(ScalarValue::new_zero(&result)?), Operator::Minus, *it)
            }
            other => return Ok(Transformed::no(other)),
        };
        let signature = Signature::any(2, Volatility::Immutable);
        let checked = ScalarUDF::from(Checked {
            operator,
            signature,
        });
        Ok(Transformed::yes(checked.call(vec![left, right])))
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked {
    operator: Operator,
    signature: Signature,
}

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        match self.operator {
            Operator::Plus => "checked_add",
            Operator::Minus => "checked_subtract",
            _ => "checked_multiply",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        BinaryTypeCoercer::new(&types[0], &self.operator, &types[1]).get_result_type()
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let types: Vec<_> = args
            .arg_fields
            .iter()
            .map(|it| it.data_type().clone())
            .collect();
        let nullable = args.arg_fields.iter().any(|it| it.is_nullable());
        Ok(Arc::new(Field::new(
            self.name(),
            self.return_type(&types)?,
            nullable,
        )))
    }

    fn is_strict(&self) -> bool {
        true
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [left, right] = &args.args[..] else {
            return internal_err!("{} takes two arguments", self.name());
        };
        let kernel = match self.operator {
            Operator::Plus => numeric::add,
            Operator::Minus => numeric::sub,
            _ => numeric::mul,
        };
        apply(left, right, |left, right| {
            let result = kernel(left, right)?;
            // The kernels check for the limits of 128 bits, which exceed 38 digits.
            if let Some(decimals) = result.as_primitive_opt::<Decimal128Type>() {
                decimals.validate_decimal_precision(decimals.precision())?;
            }
            Ok(result)
        })
    }
}
