//! The casts whose results in ksqlDB differ from Arrow's.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::functions::string::expr_fn::lower;
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, ExprSchemable, lit};

/// Makes every string except `'true'` false. Arrow also accepts `'yes'`, and rejects `'maybe'`.
#[derive(Debug)]
pub(super) struct StringToBoolean;

impl FunctionRewrite for StringToBoolean {
    fn name(&self) -> &str {
        "string_to_boolean"
    }

    fn rewrite(
        &self,
        expr: Expr,
        schema: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        Ok(match expr {
            Expr::Cast(cast)
                if *cast.field.data_type() == DataType::Boolean
                    && cast.expr.get_type(schema)?.is_string() =>
            {
                let text = lower(*cast.expr);
                let wanted = lit("true").cast_to(&text.get_type(schema)?, schema)?;
                Transformed::yes(text.eq(wanted))
            }
            other => Transformed::no(other),
        })
    }
}
