//! The one configuration of DataFusion that planning and execution share.

use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::execution::SessionState;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;

use crate::error::{Error, Result};

/// Builds a state with the dialect's functions and rules, and without file formats, table
/// functions or catalogs. Build it once per process: a clone is cheaper. `runtime` has the memory
/// pool of ad-hoc queries; `Arc::default()` has no limit.
pub fn session_state(_runtime: Arc<RuntimeEnv>) -> Result<SessionState> {
    Err(Error::new("planning is not supported yet"))
}

/// Compiles an expression of a [`crate::StreamingPlan`] over the schema of its node's input. It
/// simplifies the expression first, because some functions, such as `COALESCE`, require that.
pub fn physical_expr(
    _state: &SessionState,
    _expr: &Expr,
    _input: &DFSchema,
) -> Result<Arc<dyn PhysicalExpr>> {
    Err(Error::new("planning is not supported yet"))
}
