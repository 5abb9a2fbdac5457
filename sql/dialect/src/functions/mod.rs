//! ksqlDB's functions, on top of DataFusion's. `docs/sql/functions.md` lists them.

mod checked;
mod date_pattern;
mod zone;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::optimizer::analyzer::function_rewrite::ApplyFunctionRewrites;

pub use checked::checked_operator;
pub use date_pattern::DatePattern;

/// Adds the functions, and the analyzer rule that makes overflow an error. `state` must already
/// have DataFusion's functions, some of which are replaced or removed.
pub fn register(state: &mut SessionState) -> Result<()> {
    let overflow = ApplyFunctionRewrites::new(vec![Arc::new(checked::CheckOverflow)]);
    state.add_analyzer_rule(Arc::new(overflow));
    Ok(())
}
