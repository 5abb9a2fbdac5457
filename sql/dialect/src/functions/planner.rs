//! Validates and rewrites calls while DataFusion plans them, when the arguments' types are known.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawScalarExpr,
};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, binary_expr};
use datafusion::sql::sqlparser::ast::BinaryOperator;

use super::collect::Collect;
use super::scalar::Function;

#[derive(Debug)]
pub(super) struct Planner;

impl ExprPlanner for Planner {
    fn plan_scalar(
        &self,
        call: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        let Some(function) = Function::of(&call.func) else {
            return Ok(PlannerResult::Original(call));
        };
        let types = call.args.iter().map(|it| it.get_type(schema));
        let types = types.collect::<Result<Vec<DataType>>>()?;
        let planned = function.plan(call.args, &types)?;
        let unchanged =
            |arguments| Expr::ScalarFunction(ScalarFunction::new_udf(call.func, arguments));
        Ok(PlannerResult::Planned(planned.unwrap_or_else(unchanged)))
    }

    fn plan_aggregate(&self, call: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        if let Some(collect) = call.func.inner().downcast_ref::<Collect>() {
            collect.validate(&call.args, call.distinct)?;
        }
        Ok(PlannerResult::Original(call))
    }

    /// `+` concatenates strings.
    fn plan_binary_op(
        &self,
        call: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        // The right side is checked first, because the left side of a long sum is a deep tree.
        let is_text = |it: &Expr| it.get_type(schema).is_ok_and(|it| it.is_string());
        Ok(
            match call.op == BinaryOperator::Plus && is_text(&call.right) && is_text(&call.left) {
                true => PlannerResult::Planned(binary_expr(
                    call.left,
                    Operator::StringConcat,
                    call.right,
                )),
                false => PlannerResult::Original(call),
            },
        )
    }
}
