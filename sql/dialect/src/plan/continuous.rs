//! Builds the nodes of a continuous query below its final projection. It does not use DataFusion's
//! planner for whole queries, so that the shape of `StreamingPlan` holds for every statement.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ScalarValue, UnnestOptions};
use datafusion::logical_expr::utils::find_aggregate_exprs;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, Filter, LogicalPlan, Projection, Unnest, lit,
};
use datafusion::sql::sqlparser::ast::{self, GroupByExpr, SelectItem, SetExpr, Spanned};

use super::context::{Context, Located};
use super::input::{Input, Key};
use crate::bind::{self, Mode};
use crate::clauses::WindowShape;
use crate::error::{Error, Result};
use crate::relation::{Kind, Relation, WINDOW_END, WINDOW_START, WindowKey};
use crate::statement::Select;
use crate::streaming_plan::Source;
use crate::syntax::BOUNDS;
use crate::types::describe;

/// The start of the names of the columns that replace the calls of `EXPLODE`.
const ELEMENT: &str = "$element";

/// A query before its output is chosen.
pub(super) struct Body {
    /// The input of the final projection.
    pub(super) plan: LogicalPlan,
    pub(super) sources: Vec<Source>,
    pub(super) items: Vec<Item>,
    pub(super) kind: Kind,
    pub(super) window: Option<WindowKey>,
    /// The start and the end of the window, if there is one.
    pub(super) bounds: Vec<Expr>,
    /// The columns of the key, each with the position of its item if the query selects it.
    pub(super) keys: Vec<(Key, Option<usize>)>,
    pub(super) limit: Option<u64>,
}

/// A column of the select list.
pub(super) struct Item {
    pub(super) name: String,
    pub(super) value: Located,
    /// True for `WINDOWSTART` or `WINDOWEND` under its own name.
    pub(super) is_bound: bool,
}

pub(super) fn body(
    context: &Context,
    select: &Select,
    relations: &[&Relation],
    mode: Mode,
    names_positions: bool,
) -> Result<Body> {
    check_clauses(&select.query, mode)?;
    let bound = bind::select(context.state, select, relations, mode, names_positions)?;
    let (query, from) = check_clauses(&bound.query, mode)?;
    let mut input = Input::scan(&from.relation, relations)?;
    for (join, number) in from.joins.iter().zip(1..) {
        let within = select.within.iter().find(|(it, ..)| *it == number);
        let right = Input::scan(&join.relation, relations)?;
        input = input.join(context, right, join, within.map(|it| it.1))?;
    }
    let schema = Arc::clone(input.plan.schema());
    if let Some(condition) = &query.selection {
        let condition = scalar(context.expr(condition, &schema)?, "WHERE")?;
        input.plan = filter(input.plan, condition)?;
    }
    let bounds = Schema::new(Vec::from(
        BOUNDS.map(|it| Field::new(it, DataType::Int64, true)),
    ));
    let schema = schema.join(&DFSchema::try_from(bounds)?)?;
    let mut body = Body {
        plan: input.plan,
        sources: input.sources,
        items: items(context, query, &schema)?,
        kind: input.kind,
        window: input.window,
        bounds: input.bounds,
        keys: input.keys.into_iter().map(|it| (it, None)).collect(),
        limit: limit(&bound.query)?,
    };
    let mut group_by = body.group_keys(context, query, &schema)?;
    let having = query.having.as_ref().map(|it| context.expr(it, &schema));
    let mut having = having.transpose()?;
    let mut values = body.items.iter().map(|it| &it.value).chain(&having);
    if group_by.is_empty() && !values.any(|it| has_aggregate(&it.expr)) {
        if having.is_some() || select.window.is_some() {
            return Err(Error::new("WINDOW and HAVING need GROUP BY"));
        }
        body.partition_by(context, &bound.partition_by, &schema)?;
        body.choose_keys(mode);
        body.explode(Vec::new())?;
    } else if let Some(key) = bound.partition_by.first() {
        let message = "PARTITION BY cannot be combined with GROUP BY, which already sets the key";
        return Err(Error::spanning(key.span(), message));
    } else {
        let keys = group_by.iter().map(|it| (Key::new(it.expr.clone()), None));
        body.keys = keys.collect();
        body.choose_keys(mode);
        body.explode(group_by.iter_mut().chain(&mut having).collect())?;
        body.set_window(select)?;
        body.aggregate(group_by.into_iter().map(|it| it.expr).collect(), having)?;
    }
    Ok(body)
}

/// Returns the only `SELECT` and its only item of `FROM`.
fn check_clauses(query: &ast::Query, mode: Mode) -> Result<(&ast::Select, &ast::TableWithJoins)> {
    let reject = |clause: &str, span| {
        let message = format!("{clause} is not supported in continuous queries");
        Err(Error::spanning(span, message))
    };
    let select = match &*query.body {
        SetExpr::Select(select) => select,
        SetExpr::SetOperation { op, .. } => return reject(&op.to_string(), query.span()),
        _ => return reject("a subquery", query.span()),
    };
    let is_distinct = !matches!(select.distinct, None | Some(ast::Distinct::All));
    let has_over = select.qualify.is_some() || !select.named_window.is_empty();
    if let Some(order_by) = &query.order_by {
        reject("ORDER BY", order_by.span())
    } else if query.with.is_some() {
        reject("WITH", query.span())
    } else if is_distinct {
        reject("SELECT DISTINCT", select.span())
    } else if has_over {
        reject("OVER", select.span())
    } else if let (Some(limit), Mode::Persistent) = (&query.limit_clause, mode) {
        let message = "LIMIT is not supported in persistent queries";
        Err(Error::spanning(limit.span(), message))
    } else {
        match &select.from[..] {
            [from] => Ok((select, from)),
            [] => reject("SELECT without FROM", select.span()),
            [_, second, ..] => reject("a join with a comma", second.span()),
        }
    }
}

fn limit(query: &ast::Query) -> Result<Option<u64>> {
    let Some(ast::LimitClause::LimitOffset { limit, offset, .. }) = &query.limit_clause else {
        return Ok(None);
    };
    if let Some(offset) = offset {
        let message = "OFFSET is not supported in continuous queries";
        return Err(Error::spanning(offset.span(), message));
    }
    let count = limit.as_ref().map(|it| {
        let count = it.to_string().parse();
        count.map_err(|_| Error::spanning(it.span(), "LIMIT needs an integer"))
    });
    count.transpose()
}

fn items(context: &Context, query: &ast::Select, schema: &DFSchema) -> Result<Vec<Item>> {
    let items = query.projection.iter().map(|item| {
        let SelectItem::ExprWithAlias { expr, alias } = item else {
            unreachable!("the binder gives every item an alias");
        };
        let (name, value) = (alias.value.clone(), context.expr(expr, schema)?);
        let is_own_name =
            matches!(&value.expr, Expr::Column(it) if it.name.trim_start_matches('$') == name);
        let is_bound = is_own_name && [WINDOW_START, WINDOW_END].contains(&name.as_str());
        Ok(Item {
            name,
            value,
            is_bound,
        })
    });
    items.collect()
}

fn contains(expr: &Expr, test: impl Fn(&Expr) -> bool) -> bool {
    matches!(expr.exists(|it| Ok(test(it))), Ok(true))
}

fn has_aggregate(expr: &Expr) -> bool {
    contains(expr, |it| matches!(it, Expr::AggregateFunction(_)))
}

fn has_explode(expr: &Expr) -> bool {
    contains(expr, |it| matches!(it, Expr::Unnest(_)))
}

fn has_bound(expr: &Expr) -> bool {
    contains(
        expr,
        |it| matches!(it, Expr::Column(it) if BOUNDS.contains(&&*it.name)),
    )
}

/// Checks that an expression has one value for each input row.
fn scalar(value: Located, clause: &str) -> Result<Located> {
    if has_explode(&value.expr) {
        return Err(value.error(format!("EXPLODE is not supported in {clause}")));
    }
    ungrouped(value, clause)
}

/// Checks that an expression does not depend on groups.
fn ungrouped(value: Located, clause: &str) -> Result<Located> {
    let found = if has_aggregate(&value.expr) {
        "an aggregate function"
    } else if has_bound(&value.expr) {
        "WINDOWSTART or WINDOWEND"
    } else if contains(&value.expr, |it| matches!(it, Expr::GroupingSet(_))) {
        "ROLLUP, CUBE or GROUPING SETS"
    } else {
        return Ok(value);
    };
    Err(value.error(format!("{found} is not supported in {clause}")))
}

fn filter(input: LogicalPlan, condition: Located) -> Result<LogicalPlan> {
    let found = condition.expr.get_type(input.schema())?;
    if !matches!(found, DataType::Boolean | DataType::Null) {
        let found = describe(&found);
        return Err(condition.error(format!("the condition must be a BOOLEAN, not {found}")));
    }
    let filter = Filter::try_new(condition.expr, Arc::new(input))?;
    Ok(LogicalPlan::Filter(filter))
}

impl Body {
    fn group_keys(
        &self,
        context: &Context,
        query: &ast::Select,
        schema: &DFSchema,
    ) -> Result<Vec<Located>> {
        let GroupByExpr::Expressions(expressions, _) = &query.group_by else {
            return Err(Error::new(
                "GROUP BY ALL is not supported in continuous queries",
            ));
        };
        let mut keys: Vec<Located> = Vec::new();
        for expression in expressions {
            let mut key = context.expr(expression, schema)?;
            // In ksqlDB, `SELECT COUNT(*) ... GROUP BY 1` groups by a constant.
            if let (ast::Expr::Value(_), Expr::Literal(ScalarValue::Int64(Some(number)), _)) =
                (expression, &key.expr)
            {
                let item = usize::try_from(number - 1)
                    .ok()
                    .and_then(|it| self.items.get(it));
                let item = item
                    .map(|it| &it.value.expr)
                    .filter(|it| !has_aggregate(it));
                let constant = i32::try_from(*number).map_or(lit(*number), lit);
                key.expr = item.cloned().unwrap_or(constant);
            }
            let is_bound = matches!(&key.expr, Expr::Column(it) if BOUNDS.contains(&&*it.name));
            if !is_bound && keys.iter().all(|it| it.expr != key.expr) {
                keys.push(ungrouped(key, "GROUP BY")?);
            }
        }
        Ok(keys)
    }

    fn partition_by(
        &mut self,
        context: &Context,
        keys: &[ast::Expr],
        schema: &DFSchema,
    ) -> Result<()> {
        let Some(first) = keys.first() else {
            return Ok(());
        };
        if self.kind == Kind::Table {
            let message = "PARTITION BY is not supported on a table; use GROUP BY";
            return Err(Error::spanning(first.span(), message));
        }
        self.keys.clear();
        self.window = None;
        self.bounds.clear();
        for key in keys {
            let key = context.expr(key, schema)?;
            let is_null = key.expr == lit(ScalarValue::Null);
            if has_aggregate(&key.expr) || (is_null && keys.len() > 1) {
                let message = "PARTITION BY takes expressions without aggregates, or only NULL";
                return Err(key.error(message));
            } else if self.keys.iter().any(|(it, _)| it.equal.contains(&key.expr)) {
                return Err(key.error("PARTITION BY has this expression twice"));
            } else if !is_null {
                self.keys.push((Key::new(key.expr), None));
            }
        }
        Ok(())
    }

    fn set_window(&mut self, select: &Select) -> Result<()> {
        self.window = match select.window {
            Some((_, span)) if self.kind == Kind::Table => {
                let message = "WINDOW is not supported on a table; read a stream";
                return Err(Error::spanning(span, message));
            }
            Some((window, _)) => Some(match window.shape {
                WindowShape::Tumbling { size_ms } | WindowShape::Hopping { size_ms, .. } => {
                    WindowKey::Fixed { size_ms }
                }
                WindowShape::Session { .. } => WindowKey::Session,
            }),
            None => None,
        };
        self.kind = Kind::Table;
        Ok(())
    }

    /// Finds the item of each key. A persistent query's key has its value even if the item is the
    /// null side of an outer join.
    fn choose_keys(&mut self, mode: Mode) {
        let mut taken = Vec::new();
        for (key, chosen) in &mut self.keys {
            let candidates = match mode {
                Mode::Persistent => &key.accepted,
                _ => &key.equal,
            };
            *chosen = candidates.iter().find_map(|candidate| {
                let mut free = (0..self.items.len()).filter(|it| !taken.contains(it));
                free.find(|it| self.items[*it].value.expr == *candidate)
            });
            taken.extend(*chosen);
            let value = chosen.map(|it| &mut self.items[it].value.expr);
            if let Some(value) = value.filter(|it| !key.equal.contains(it)) {
                *value = key.equal[0].clone();
            }
        }
    }

    /// Replaces each `EXPLODE` in the select list and in `others` with the column of its elements.
    fn explode<'a>(&'a mut self, others: Vec<&'a mut Located>) -> Result<()> {
        let items = self.items.iter_mut().map(|it| &mut it.value);
        let mut values: Vec<&mut Located> = items.chain(others).collect();
        let mut known = 0;
        while let Some(first) = values.iter().find(|it| has_explode(&it.expr)) {
            if self.kind == Kind::Table {
                return Err(first.error("EXPLODE is not supported on a table; read a stream"));
            }
            let mut arrays = Vec::new();
            for value in &mut values {
                replace_innermost_explodes(value, known, &mut arrays)?;
            }
            let count = arrays.len();
            self.plan = unnest(self.plan.clone(), known, arrays)?;
            known += count;
        }
        Ok(())
    }

    fn aggregate(&mut self, keys: Vec<Expr>, having: Option<Located>) -> Result<()> {
        let values = self.items.iter().map(|it| &it.value).chain(&having);
        let aggregates = find_aggregate_exprs(values.map(|it| &it.expr));
        let named_keys = keys.iter().enumerate().map(|(index, key)| match key {
            Expr::Column(_) => key.clone(),
            _ => key.clone().alias(format!("$key{index}")),
        });
        let bounds = self.window.iter().flat_map(|_| [WINDOW_START, WINDOW_END]);
        let bounds = bounds.map(|name| lit(ScalarValue::Int64(None)).alias(name));
        let group = named_keys.chain(bounds).collect();
        let bounds = self.window.iter().flat_map(|_| BOUNDS);
        let bounds = bounds.map(|name| Expr::Column(Column::new_unqualified(name)));
        let computed: Vec<Expr> = keys
            .into_iter()
            .chain(bounds)
            .chain(aggregates.clone())
            .collect();
        for value in self.items.iter().map(|it| &it.value).chain(&having) {
            check_aggregates(value)?;
        }
        let named = aggregates.into_iter().enumerate();
        let named = named.map(|(index, it)| it.alias(format!("$aggregate{index}")));
        let node = Aggregate::try_new(Arc::new(self.plan.clone()), group, named.collect())?;
        self.plan = LogicalPlan::Aggregate(node);
        let outputs = computed.into_iter().zip(self.plan.schema().columns());
        let outputs: Vec<(Expr, Column)> = outputs.collect();
        let bounds = self.window.iter().flat_map(|_| [WINDOW_START, WINDOW_END]);
        self.bounds = bounds
            .map(|it| Column::new_unqualified(it).into())
            .collect();
        for item in &mut self.items {
            rebase(&mut item.value, &outputs)?;
        }
        if let Some(mut condition) = having {
            rebase(&mut condition, &outputs)?;
            self.plan = filter(self.plan.clone(), condition)?;
        }
        Ok(())
    }
}

fn element(number: usize) -> Column {
    Column::new_unqualified(format!("{ELEMENT}{number}"))
}

/// Replaces the calls of `EXPLODE` that contain no other, and adds their distinct arguments to
/// `arrays`. Earlier levels have `known` arrays.
fn replace_innermost_explodes(
    value: &mut Located,
    known: usize,
    arrays: &mut Vec<Located>,
) -> Result<()> {
    let position = value.position;
    let replaced = value.expr.clone().transform_down(|expr| match expr {
        Expr::Unnest(unnest) if !has_explode(&unnest.expr) => {
            let expr = *unnest.expr;
            let index = arrays.iter().position(|it| it.expr == expr);
            let index = index.unwrap_or_else(|| {
                arrays.push(Located { expr, position });
                arrays.len() - 1
            });
            Ok(Transformed::yes(element(known + index).into()))
        }
        other => Ok(Transformed::no(other)),
    })?;
    value.expr = replaced.data;
    Ok(())
}

/// Adds one level of `EXPLODE`, whose arrays are zipped.
fn unnest(input: LogicalPlan, known: usize, arrays: Vec<Located>) -> Result<LogicalPlan> {
    let mut columns: Vec<Expr> = input.schema().iter().map(Expr::from).collect();
    let elements: Vec<Column> = (known..known + arrays.len()).map(element).collect();
    for (array, element) in arrays.into_iter().zip(&elements) {
        let array = ungrouped(array, "EXPLODE")?;
        if !matches!(array.expr.get_type(input.schema())?, DataType::List(_)) {
            return Err(array.error("EXPLODE needs an ARRAY"));
        }
        columns.push(array.expr.alias(&element.name));
    }
    let projection = LogicalPlan::Projection(Projection::try_new(columns, Arc::new(input))?);
    let options = UnnestOptions::new().with_preserve_nulls(false);
    let node = Unnest::try_new(Arc::new(projection), elements, options)?;
    Ok(LogicalPlan::Unnest(node))
}

fn check_aggregates(value: &Located) -> Result<()> {
    for aggregate in find_aggregate_exprs([&value.expr]) {
        if has_bound(&aggregate) {
            let message = "WINDOWSTART and WINDOWEND are not supported in an aggregate's arguments";
            return Err(value.error(message));
        }
        if matches!(&aggregate, Expr::AggregateFunction(it) if !it.params.order_by.is_empty()) {
            let message = "ORDER BY in an aggregate is not supported in continuous queries";
            return Err(value.error(message));
        }
    }
    Ok(())
}

/// Rewrites an expression over the input into one over the aggregate's `outputs`.
fn rebase(value: &mut Located, outputs: &[(Expr, Column)]) -> Result<()> {
    let is_only_a_literal = matches!(value.expr, Expr::Literal(..));
    let mut ungrouped = None;
    let rebased = value.expr.clone().transform_down(|expr| {
        let output = outputs.iter().find(|(it, _)| *it == expr);
        match (&expr, output) {
            // Some functions need a literal argument, even if it is also a key.
            (Expr::Literal(..), _) if !is_only_a_literal => {}
            (_, Some((_, column))) => {
                let column = Expr::Column(column.clone());
                return Ok(Transformed::new(column, true, TreeNodeRecursion::Jump));
            }
            (Expr::Column(column), None) => ungrouped = Some(column.name.clone()),
            _ => {}
        }
        Ok(Transformed::no(expr))
    })?;
    if ungrouped.as_ref().is_some_and(|it| it.starts_with(ELEMENT)) {
        return Err(value.error("this EXPLODE must be in GROUP BY, or in an aggregate"));
    } else if let Some(name) = ungrouped {
        return Err(value.error(format!(
            "the column {name} must be in GROUP BY, or in an aggregate such as \
             LATEST_BY_OFFSET({name})"
        )));
    }
    value.expr = rebased.data;
    Ok(())
}
