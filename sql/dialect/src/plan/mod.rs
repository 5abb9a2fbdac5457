//! Plans statements over the relations that the caller has resolved. `state` always comes from
//! [`crate::session_state`], and `sources` has one entry for each of [`Select::sources`].

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::catalog::TableProvider;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;

use crate::catalog::{Catalog, Query};
use crate::error::{Error, Result};
use crate::relation::Relation;
use crate::statement::{Insert, Persist, Select};
use crate::streaming_plan::StreamingPlan;

/// Plans an ad-hoc query or a lookup, for `SessionState::create_physical_plan`. Each provider has
/// its relation's [`Relation::schema`]. For a table it returns only the current rows.
pub fn plan_ad_hoc(
    _state: &SessionState,
    _select: &Select,
    _sources: &[(Relation, Arc<dyn TableProvider>)],
) -> Result<LogicalPlan> {
    Err(Error::new("planning is not supported yet"))
}

/// Plans a `SELECT` with `EMIT`.
pub fn plan_push(
    _state: &SessionState,
    _select: &Select,
    _sources: &[Relation],
) -> Result<StreamingPlan> {
    Err(Error::new("planning is not supported yet"))
}

/// Plans a new persistent query. The catalog supplies the target of `INSERT INTO`. Pass the
/// result's `output` to [`Catalog::persist`].
pub fn plan_persistent(
    _state: &SessionState,
    _statement: &Persist,
    _sources: &[Relation],
    _catalog: &Catalog,
) -> Result<StreamingPlan> {
    Err(Error::new("planning is not supported yet"))
}

/// Plans a query of the catalog again, as a worker does before it runs the query.
pub fn plan_stored(_state: &SessionState, _query: &Query) -> Result<StreamingPlan> {
    Err(Error::new("planning is not supported yet"))
}

/// Evaluates the rows of `INSERT INTO ... VALUES`, in the layout of [`Relation::schema`]. Omitted
/// columns are null. `ROWTIME` is `now_ms`, unless the statement sets it.
pub fn insert_rows(
    _state: &SessionState,
    _statement: &Insert,
    _target: &Relation,
    _now_ms: i64,
) -> Result<RecordBatch> {
    Err(Error::new("INSERT is not supported yet"))
}
