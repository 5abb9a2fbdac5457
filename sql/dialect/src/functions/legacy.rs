//! The functions and casts of release 0.2.0 that now give other results. Its stored queries still
//! call them. Never change their results.
//!
//! Each plans to another expression than its successor, so a query's fingerprint shows whether its
//! state depends on one.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::functions::string::expr_fn::lower;
use datafusion::functions_nested::{array_compact, remove, string};
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Expr, ExprSchemable, lit};

use super::parameter::Parameter::{Any, Array, Double, Integer, Text};
use super::scalar::{Body, Function};
use super::{json, numbers};

/// The functions for which that release had DataFusion's.
const FROM_DATAFUSION: [&str; 4] = ["log", "power", "sqrt", "trim"];

#[rustfmt::skip]
static FUNCTIONS: &[Function] = &[
    Function::new("array_join", &[Array, Text], Body::Rewrite(array_join)).optional(1),
    Function::new("array_remove", &[Array, Any], Body::Rewrite(array_remove)),
    Function::new("generate_series", &[Integer; 3], Body::Rewrite(generate_series)).optional(1),
    Function::new("geo_distance", &[Double, Double, Double, Double, Text], Body::Rewrite(geo_distance)).optional(1),
    Function::new("to_json_string", &[Any], Body::Rewrite(|it, _| json::TO_JSON_0_2.udf().call(it))),
];

/// The function to register instead of a current one, or `None` to keep DataFusion's.
pub(super) fn replacement(current: &'static Function) -> Option<&'static Function> {
    let own = FUNCTIONS.iter().find(|it| it.name == current.name);
    (!FROM_DATAFUSION.contains(&current.name)).then_some(own.unwrap_or(current))
}

fn call_current(name: &str, arguments: Vec<Expr>) -> Expr {
    let function = numbers::FUNCTIONS.iter().find(|it| it.name == name);
    function.expect("the function exists").udf().call(arguments)
}

fn array_join(mut arguments: Vec<Expr>, _: &[DataType]) -> Expr {
    arguments.resize(2, lit(","));
    arguments.push(lit("null"));
    string::array_to_string_udf().call(arguments)
}

fn array_remove(mut arguments: Vec<Expr>, types: &[DataType]) -> Expr {
    if !types[1].is_null() {
        return remove::array_remove_all_udf().call(arguments);
    }
    arguments.pop();
    array_compact::array_compact_udf().call(arguments)
}

/// It never counts down by default.
fn generate_series(mut arguments: Vec<Expr>, _: &[DataType]) -> Expr {
    arguments.resize(3, lit(1i64));
    call_current("generate_series", arguments)
}

/// A null unit gives null.
fn geo_distance(arguments: Vec<Expr>, _: &[DataType]) -> Expr {
    let unit = arguments.get(4).cloned();
    let distance = call_current("geo_distance", arguments);
    let Some(unit) = unit else {
        return distance;
    };
    let branch = (Box::new(unit.is_not_null()), Box::new(distance));
    Expr::Case(Case::new(None, vec![branch], None))
}

/// Makes every string except `'true'` false. All other casts are Arrow's.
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
