//! Analyzer rules that give values a [`Form`] wherever a plan compares, sorts or groups them.
//!
//! The operators follow IEEE 754: with NaN, only `<>` is true. They remain DataFusion's own, so that
//! it can optimize them and join on them. The operand that should be the lesser gets a NaN above all
//! numbers, and the other one a NaN below them. Everywhere else, NaN is one value above all numbers.

use std::mem::take;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, JoinConstraint, NullEquality, Result};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{
    Distinct, Expr, ExprSchemable, LogicalPlan, Operator, Projection, SortExpr,
};
use datafusion::optimizer::AnalyzerRule;

use super::canonical::{Form, has_forms};

/// The scalar functions that compare their arguments, or the elements of those.
const COMPARING: [&str; 15] = [
    "array_distinct",
    "array_except",
    "array_has",
    "array_has_all",
    "array_has_any",
    "array_max",
    "array_min",
    "array_position",
    "array_positions",
    "array_remove_all",
    "array_remove_n",
    "array_union",
    "greatest",
    "intersection",
    "least",
];

/// The aggregates that compare their arguments, even without `DISTINCT`.
const COMPARING_AGGREGATES: [&str; 10] = [
    "approx_distinct",
    "attr",
    "collect_set",
    "count_distinct",
    "max",
    "median",
    "min",
    "topk",
    "topk_rows",
    "topkdistinct",
];

/// Rewrites the operands of operators and functions.
#[derive(Debug)]
pub(super) struct CompareValues;

impl FunctionRewrite for CompareValues {
    fn name(&self) -> &str {
        "compare_values"
    }

    fn rewrite(
        &self,
        mut expr: Expr,
        schema: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        if let Some(outer) = outer_operand(&mut expr)
            && outer.get_type(schema)? == DataType::Float64
        {
            let is_changed = set_form(outer, Form::LowNan, schema)?;
            return Ok(Transformed::new_transformed(expr, is_changed));
        }
        let mut is_changed = false;
        if let Some((subquery, form)) = subquery(&mut expr) {
            is_changed = set_columns(subquery, form)?;
        }
        for (operand, form) in operands(&mut expr) {
            is_changed |= set_form(operand, form, schema)?;
        }
        Ok(Transformed::new_transformed(expr, is_changed))
    }
}

/// The side of an equality that refers to an outer query. DataFusion can plan a correlated aggregate
/// only if the other side is a bare column, which is correct: the low NaN differs from all others.
fn outer_operand(expr: &mut Expr) -> Option<&mut Expr> {
    match expr {
        Expr::BinaryExpr(it) if it.op == Operator::Eq => {
            let sides = [&mut *it.left, &mut *it.right];
            sides.into_iter().find(|it| it.contains_outer())
        }
        _ => None,
    }
}

/// The forms of an operator's left and right operands.
fn sides(operator: Operator) -> Option<(Form, Form)> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match operator {
        Eq | NotEq | Lt | LtEq => Some((Form::Canonical, Form::LowNan)),
        Gt | GtEq => Some((Form::LowNan, Form::Canonical)),
        IsDistinctFrom | IsNotDistinctFrom => Some((Form::Canonical, Form::Canonical)),
        _ => None,
    }
}

/// The subquery with whose rows `expr` compares a value.
fn subquery(expr: &mut Expr) -> Option<(&mut Arc<LogicalPlan>, Form)> {
    match expr {
        Expr::InSubquery(it) => Some((&mut it.subquery.subquery, Form::LowNan)),
        Expr::SetComparison(it) => Some((&mut it.subquery.subquery, sides(it.op)?.1)),
        _ => None,
    }
}

/// The operands that `expr` compares.
fn operands(expr: &mut Expr) -> Vec<(&mut Expr, Form)> {
    use Form::{Canonical, Key, LowNan};
    let mut found: Vec<(&mut Expr, Form)> = Vec::new();
    match expr {
        Expr::BinaryExpr(it) => {
            // No NaN equals a number, and this keeps the lookup of a key recognizable.
            let is_equality = matches!(it.op, Operator::Eq | Operator::NotEq);
            let is_plain = is_equality && (is_number(&it.left) || is_number(&it.right));
            if !is_plain && let Some((left, right)) = sides(it.op) {
                found.extend([(&mut *it.left, left), (&mut *it.right, right)]);
            }
        }
        Expr::Between(it) => {
            found.extend([(&mut *it.expr, Canonical), (&mut *it.low, Canonical)]);
            found.push((&mut it.high, LowNan));
        }
        Expr::InList(it) if !it.list.iter().all(is_number) => {
            found.push((&mut it.expr, Canonical));
            found.extend(it.list.iter_mut().map(|it| (it, LowNan)));
        }
        Expr::Case(case) if case.expr.is_some() => {
            found.extend(case.expr.as_deref_mut().map(|it| (it, Canonical)));
            let tests = case.when_then_expr.iter_mut();
            found.extend(tests.map(|it| (&mut *it.0, LowNan)));
        }
        Expr::InSubquery(it) => found.push((&mut it.expr, Canonical)),
        Expr::SetComparison(it) => {
            if let Some((left, _)) = sides(it.op) {
                found.push((&mut it.expr, left));
            }
        }
        Expr::ScalarFunction(call) => {
            if call.name() == "nullif" {
                found.extend(call.args.iter_mut().zip([Canonical, LowNan]));
            } else if COMPARING.contains(&call.name()) {
                found.extend(call.args.iter_mut().map(|it| (it, Canonical)));
            }
        }
        Expr::AggregateFunction(call) => {
            let params = &mut call.params;
            if params.distinct || COMPARING_AGGREGATES.contains(&call.func.name()) {
                found.extend(params.args.iter_mut().map(|it| (it, Key)));
            }
            found.extend(sort_keys(&mut params.order_by));
        }
        Expr::WindowFunction(call) => {
            let compares = COMPARING_AGGREGATES.contains(&call.fun.name());
            let params = &mut call.params;
            if params.distinct || compares {
                found.extend(params.args.iter_mut().map(|it| (it, Canonical)));
            }
            found.extend(params.partition_by.iter_mut().map(|it| (it, Canonical)));
            found.extend(sort_keys(&mut params.order_by));
        }
        _ => {}
    }
    found
}

fn sort_keys(keys: &mut [SortExpr]) -> impl Iterator<Item = (&mut Expr, Form)> {
    keys.iter_mut().map(|it| (&mut it.expr, Form::Canonical))
}

/// Whether `expr` is a numeric literal. The dialect has none for NaN.
fn is_number(expr: &Expr) -> bool {
    match expr {
        Expr::Cast(cast) => is_number(&cast.expr),
        Expr::Literal(value, _) => value.data_type().is_numeric(),
        _ => false,
    }
}

/// Returns whether the expression has changed.
fn set_form(expr: &mut Expr, form: Form, schema: &DFSchema) -> Result<bool> {
    let data_type = expr.get_type(schema)?;
    if !has_forms(&data_type) || Form::is_applied(expr) {
        return Ok(false);
    }
    let form = match (form, data_type == DataType::Float64) {
        // Within an array, map or struct, NaN equals itself.
        (Form::LowNan, false) | (Form::Key, true) => Form::Canonical,
        _ => form,
    };
    *expr = form.apply(take(expr));
    Ok(true)
}

/// The same for an expression whose name other nodes refer to.
fn set_named_form(expr: Expr, form: Form, schema: &DFSchema) -> Result<Transformed<Expr>> {
    if let Expr::GroupingSet(_) = expr {
        return expr.map_children(|it| set_named_form(it, form, schema));
    }
    let mut value = expr.clone().unalias();
    if !set_form(&mut value, form, schema)? {
        return Ok(Transformed::no(expr));
    }
    let (relation, name) = expr.qualified_name();
    Ok(Transformed::yes(value.alias_qualified(relation, name)))
}

/// Puts a projection above a plan, if one of its columns needs that. Returns whether it did.
fn set_columns(plan: &mut Arc<LogicalPlan>, form: Form) -> Result<bool> {
    let is_done = |it: &Projection| it.expr.iter().any(Form::is_applied);
    if matches!(&**plan, LogicalPlan::Projection(it) if is_done(it)) {
        return Ok(false);
    }
    let mut is_changed = false;
    let mut columns = Vec::new();
    for column in plan.schema().iter() {
        let column = set_named_form(Expr::from(column), form, plan.schema())?;
        is_changed |= column.transformed;
        columns.push(column.data);
    }
    if is_changed {
        let projection = Projection::try_new(columns, plan.clone())?;
        *plan = Arc::new(LogicalPlan::Projection(projection));
    }
    Ok(is_changed)
}

/// Rewrites the keys of groups, joins and sorts.
#[derive(Debug)]
pub(super) struct CompareKeys;

impl AnalyzerRule for CompareKeys {
    fn name(&self) -> &str {
        "compare_keys"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewritten = plan.transform_up_with_subqueries(|mut node| {
            set_keys(&mut node)?;
            Ok(Transformed::yes(node))
        })?;
        Ok(rewritten.data)
    }
}

fn set_keys(node: &mut LogicalPlan) -> Result<()> {
    match node {
        LogicalPlan::Aggregate(aggregate) => {
            for key in &mut aggregate.group_expr {
                *key = set_named_form(take(key), Form::Key, aggregate.input.schema())?.data;
            }
        }
        LogicalPlan::Join(join) if join.join_constraint == JoinConstraint::On => {
            // `INTERSECT` and `EXCEPT` are such joins. The engine normalizes a `DOUBLE` key itself.
            let compares_rows = join.null_equality == NullEquality::NullEqualsNull;
            for (left, right) in &mut join.on {
                if compares_rows || left.get_type(join.left.schema())?.is_nested() {
                    set_form(left, Form::Key, join.left.schema())?;
                    set_form(right, Form::Key, join.right.schema())?;
                }
            }
        }
        LogicalPlan::Sort(sort) => {
            for (key, form) in sort_keys(&mut sort.expr) {
                set_form(key, form, sort.input.schema())?;
            }
        }
        LogicalPlan::Distinct(Distinct::All(input)) => {
            set_columns(input, Form::Canonical)?;
        }
        LogicalPlan::Distinct(Distinct::On(distinct)) => {
            let order = distinct.sort_expr.iter_mut().flatten();
            let keys = order.map(|it| &mut it.expr).chain(&mut distinct.on_expr);
            for key in keys {
                set_form(key, Form::Canonical, distinct.input.schema())?;
            }
        }
        _ => {}
    }
    Ok(())
}
