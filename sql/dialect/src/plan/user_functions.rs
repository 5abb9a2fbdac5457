//! Plans user-defined functions, and adds them to the planner's state for one statement.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, DFSchemaRef, TableReference};
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::{
    EmptyRelation, Expr, ExprSchemable, LogicalPlan, Projection, Signature, Volatility, cast,
};
use datafusion::sql::sqlparser::ast;

use super::context::Context;
use crate::bind;
use crate::error::{Error, Result};
use crate::fields::spell_like;
use crate::limits::{MAX_FUNCTIONS, with_deep_stack};
use crate::session::physical_expr;
use crate::statement::{CreateFunction, FunctionBody};
use crate::types::{describe, is_assignable};
use crate::user_call::{Arguments, Body, UserCall};
use crate::user_function::{Function, Functions};

/// Returns a state that also has these functions.
pub(crate) fn with_functions(state: &SessionState, functions: &Functions) -> Result<SessionState> {
    let mut state = state.clone();
    if functions.definitions.is_empty() {
        return Ok(state);
    } else if functions.definitions.len() > MAX_FUNCTIONS {
        return Err(Error::new(format!(
            "the statement calls more than {MAX_FUNCTIONS} user-defined functions, including \
             those that they call; split it"
        )));
    }
    state.register_expr_planner(Arc::new(Arguments))?;
    for function in &functions.definitions {
        with_deep_stack(|| add(&mut state, functions, function, &[]))?;
    }
    Ok(state)
}

/// Checks a new function. `called` has those that its body calls.
pub(crate) fn check_function(
    state: &SessionState,
    function: &CreateFunction,
    called: &Functions,
) -> Result<()> {
    let state = with_functions(state, called)?;
    let planned = with_deep_stack(|| plan(&state, function, called));
    planned
        .map(drop)
        .map_err(|it| it.at(function.name.position))
}

/// Rejects the functions whose `now()` would stand still in a continuous query.
pub(super) fn check_no_clock(state: &SessionState, functions: &Functions) -> Result<()> {
    let reads_clock = |it: &Expr| {
        let names = ["now", "current_date", "current_time"];
        Ok(matches!(it, Expr::ScalarFunction(it) if names.contains(&it.name())))
    };
    for Function { name, .. } in &functions.definitions {
        let registered = state.udf(name)?;
        if let Some((body, _)) = UserCall::of(&registered).and_then(UserCall::sql_body)
            && with_deep_stack(|| body.exists(reads_clock))?
        {
            return Err(Error::new(format!(
                "the function {name} reads the clock, which is not supported in continuous \
                 queries; pass ROWTIME to it"
            )));
        }
    }
    Ok(())
}

/// Adds a function after those that it calls. Concurrent statements can leave a cycle or a missing
/// function in the catalog, although each of them checks for that.
fn add(
    state: &mut SessionState,
    functions: &Functions,
    function: &Function,
    callers: &[&str],
) -> Result<()> {
    let name = function.name.as_str();
    if state.scalar_functions().contains_key(name) {
        return Ok(());
    } else if callers.contains(&name) {
        let message = format!("the function {name} calls itself; replace it");
        return Err(Error::new(message));
    }
    let callers = [callers, &[name]].concat();
    for called in &functions.definitions {
        if function.calls.contains(&called.name) {
            add(state, functions, called, &callers)?;
        }
    }
    let planned = function.parse().and_then(|it| plan(state, &it, functions));
    // The position refers to another script.
    let planned =
        planned.map_err(|it| Error::new(format!("in the function {name}: {}", it.message)))?;
    state.register_udf(Arc::new(planned.into()))?;
    Ok(())
}

fn plan(
    state: &SessionState,
    function: &CreateFunction,
    functions: &Functions,
) -> Result<UserCall> {
    let name = &function.name.text;
    let fields = function.parameters.iter();
    let fields = fields.map(|(name, it)| Field::new(name, it.to_arrow(), true));
    let schema = Schema::new(fields.collect::<Vec<_>>());
    let qualifier = TableReference::bare(name.as_str());
    let schema = Arc::new(DFSchema::try_from_qualified_schema(qualifier, &schema)?);
    let mut digest = DefaultHasher::new();
    format!("{:?} {}", function.parameters, function.returns).hash(&mut digest);
    let (body, terms) = match &function.body {
        FunctionBody::Sql(body) => {
            let mut bound = (**body).clone();
            let terms = bind::function_body(state, function, &mut bound)?;
            let expr = expression(&Context::new(state), function, &bound, &schema)?;
            expr.to_string().hash(&mut digest);
            UserCall::digests(&expr)?.hash(&mut digest);
            let compiled = physical_expr(state, &expr, &schema)?;
            (Body::Sql(Box::new(expr), compiled), terms)
        }
        FunctionBody::Python(python) => {
            python.source.hash(&mut digest);
            python.is_per_row.hash(&mut digest);
            (Body::Python(functions.running.get(name).cloned()), 1)
        }
    };
    // The planner evaluates other functions on constants, and planning must not run Python.
    let volatility = match &body {
        Body::Sql(expr, _) if !expr.is_volatile() => Volatility::Immutable,
        _ => Volatility::Volatile,
    };
    let signature = match function.parameters.len() {
        0 => Signature::nullary(volatility),
        count => Signature::any(count, volatility),
    };
    Ok(UserCall {
        name: name.clone(),
        syntax: function.syntax(),
        parameters: function.parameters.iter().map(|it| it.1.clone()).collect(),
        schema,
        returns: function.returns.to_arrow(),
        signature,
        body,
        terms,
        digest: digest.finish(),
    })
}

/// Plans a bound body, and converts its result to the declared type.
fn expression(
    context: &Context,
    function: &CreateFunction,
    bound: &ast::Expr,
    schema: &DFSchemaRef,
) -> Result<Expr> {
    let body = context.expr(bound, schema)?;
    let is_not_scalar = |it: &Expr| Ok(matches!(it, Expr::AggregateFunction(_) | Expr::Unnest(_)));
    if body.expr.exists(is_not_scalar)? {
        return Err(body.error("a function's body cannot have an aggregate or EXPLODE"));
    }
    let input = Arc::new(LogicalPlan::EmptyRelation(EmptyRelation {
        produce_one_row: false,
        schema: Arc::clone(schema),
    }));
    let analyze = |expr: Expr| -> Result<Expr> {
        let projection = Projection::try_new(vec![expr.alias("$result")], Arc::clone(&input))?;
        let analyzed = context.analyze(LogicalPlan::Projection(projection))?;
        Ok(analyzed.expressions().remove(0).unalias_nested().data)
    };
    let wanted = function.returns.to_arrow();
    let expr = spell_like(analyze(body.expr.clone())?, &wanted, schema)?;
    let found = expr.get_type(schema)?;
    if found == wanted {
        return Ok(expr);
    } else if is_assignable(&found, &function.returns) {
        // The analyzer replaces Arrow's cast with the dialect's.
        return analyze(cast(expr, wanted));
    }
    Err(body.error(format!(
        "the function {} returns {}, but its body has the type {}; add a CAST",
        function.name,
        function.returns,
        describe(&found)
    )))
}
