//! ksqlDB's functions, on top of DataFusion's. `docs/sql/functions.md` lists them.
//!
//! Each topic has a table of `scalar::Function`s. An entry is a rewrite onto DataFusion's
//! functions where their results equal those that ksqlDB documents.

mod average;
mod bytes;
mod casts;
mod checked;
mod collect;
mod collections;
mod date_pattern;
mod histogram;
mod json;
mod numbers;
mod parameter;
mod planner;
mod row;
mod scalar;
mod strings;
mod sum;
#[cfg(test)]
mod tests;
mod times;
mod urls;
mod zone;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::optimizer::analyzer::function_rewrite::ApplyFunctionRewrites;

pub use checked::checked_operator;
pub use date_pattern::DatePattern;

/// DataFusion's functions that allocate as much memory as an argument specifies, or describe files.
const REMOVED: [&str; 6] = [
    "array_repeat",
    "array_resize",
    "file_row_index",
    "generate_series",
    "input_file_name",
    "range",
];

/// Adds the functions, and the analyzer rule that makes overflow an error. `state` must already
/// have DataFusion's functions and planners. Some of the functions are replaced or removed.
pub fn register(state: &mut SessionState) -> Result<()> {
    state.register_expr_planner(Arc::new(planner::Planner))?;
    let rewrites = ApplyFunctionRewrites::new(vec![
        Arc::new(casts::StringToBoolean),
        Arc::new(checked::CheckOverflow),
    ]);
    state.add_analyzer_rule(Arc::new(rewrites));
    for name in REMOVED {
        state.deregister_udf(name)?;
    }
    for function in scalar_functions() {
        state.register_udf(Arc::new(function.udf()))?;
    }
    let aggregates = [sum::Sum::new().into(), histogram::Histogram::new().into()];
    for aggregate in collect::aggregates().into_iter().chain(aggregates) {
        state.register_udaf(Arc::new(aggregate))?;
    }
    let average = average::Average(state.udaf("avg")?);
    state.register_udaf(Arc::new(average.into()))?;
    for (name, alias) in [("corr", "correlation"), ("stddev", "stddev_sample")] {
        let aggregate = Arc::unwrap_or_clone(state.udaf(name)?);
        state.register_udaf(Arc::new(aggregate.with_aliases([alias])))?;
    }
    for (name, alias) in [("array_transform", "transform"), ("array_filter", "filter")] {
        let function = Arc::unwrap_or_clone(state.higher_order_function(name)?);
        state.register_higher_order_function(Arc::new(function.with_aliases([alias])))?;
    }
    Ok(())
}

fn scalar_functions() -> impl Iterator<Item = &'static scalar::Function> {
    let tables = [
        bytes::FUNCTIONS,
        collections::FUNCTIONS,
        json::FUNCTIONS,
        numbers::FUNCTIONS,
        strings::FUNCTIONS,
        times::FUNCTIONS,
        urls::FUNCTIONS,
    ];
    tables.into_iter().flatten().chain([&json::TO_JSON])
}
