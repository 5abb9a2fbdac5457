//! Plans an ad-hoc query with DataFusion's own planner.

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, cast};
use datafusion::sql::planner::SqlToRel;
use datafusion::sql::sqlparser::ast::{self, Spanned};

use super::context::Context;
use crate::bind::{self, Mode};
use crate::error::{Error, Result};
use crate::relation::Relation;
use crate::statement::Select;
use crate::types::SqlType;

pub(super) fn plan(
    state: &SessionState,
    select: &Select,
    sources: &[(Relation, Arc<dyn TableProvider>)],
) -> Result<LogicalPlan> {
    if let Some((_, _, span)) = select.within.first() {
        let message = "WITHIN is not supported in ad-hoc queries; compare the two ROWTIMEs in ON, \
                       or add EMIT CHANGES";
        return Err(Error::spanning(*span, message));
    }
    if let Some(key) = select.partition_by.first() {
        let message = "PARTITION BY is not supported in ad-hoc queries; remove it";
        return Err(Error::spanning(key.span(), message));
    }
    let relations: Vec<&Relation> = sources.iter().map(|(relation, _)| relation).collect();
    let query = bind::select(state, select, &relations, Mode::AdHoc, false)?.query;
    let mut context = Context::new(state);
    for (relation, provider) in sources {
        let source = provider_as_source(Arc::clone(provider));
        context.tables.insert(relation.name.clone(), source);
    }
    let statement = ast::Statement::Query(Box::new(query));
    let plan = SqlToRel::new(&context).sql_statement_to_plan(statement)?;
    with_sql_types(context.analyze(plan)?)
}

/// Casts the result to the dialect's types. Values without one, such as intervals, become strings.
fn with_sql_types(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut has_cast = false;
    let columns = plan.schema().iter().map(|(table, field)| {
        let column = Expr::from((table, field));
        let sql_type = SqlType::from_arrow(field.data_type()).unwrap_or(SqlType::String);
        if sql_type.to_arrow() == *field.data_type() {
            return column;
        }
        has_cast = true;
        cast(column, sql_type.to_arrow()).alias(field.name())
    });
    let columns = columns.collect();
    if !has_cast {
        return Ok(plan);
    }
    let projection = Projection::try_new(columns, Arc::new(plan))?;
    Ok(LogicalPlan::Projection(projection))
}
