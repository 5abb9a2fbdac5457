//! Plans the `FROM` of a continuous query, and tracks the key of its rows through the joins.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{
    Column, DFSchema, JoinConstraint, JoinType, NullEquality, TableReference,
};
use datafusion::functions::core::expr_fn::{coalesce, get_field};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, Join, LogicalPlan, LogicalPlanBuilder, LogicalTableSource,
    Operator,
};
use datafusion::sql::sqlparser::ast::{self, JoinOperator, Spanned, TableFactor};

use super::context::{Context, Located};
use crate::clauses::Within;
use crate::error::{Error, Result};
use crate::relation::{Kind, Relation, Role, WINDOW_END, WINDOW_START, WindowKey};
use crate::streaming_plan::{JoinKind, Source};
use crate::syntax;
use crate::types::describe;

/// The rows of `FROM`.
pub(super) struct Input {
    pub(super) plan: LogicalPlan,
    pub(super) sources: Vec<Source>,
    pub(super) kind: Kind,
    pub(super) keys: Vec<Key>,
    pub(super) window: Option<WindowKey>,
    /// The start and the end of a row's window, if there is one.
    pub(super) bounds: Vec<Expr>,
}

/// An equality of `ON`: an expression of the left input, and one of the right.
type Pair = (Expr, Expr);

/// A column of the rows' key.
pub(super) struct Key {
    /// The expressions that have the key's value in every row. There is at least one.
    pub(super) equal: Vec<Expr>,
    /// The expressions that stand for the key in a select list, the preferred one first. They
    /// include the side of an outer join that may be null.
    pub(super) accepted: Vec<Expr>,
    /// The spelling for errors.
    pub(super) label: String,
}

impl Key {
    pub(super) fn new(expr: Expr) -> Key {
        Key {
            label: label(&expr),
            equal: vec![expr.clone()],
            accepted: vec![expr],
        }
    }
}

fn label(expr: &Expr) -> String {
    match expr {
        Expr::Column(column) => column.flat_name(),
        other => other.human_display().to_string(),
    }
}

impl Input {
    /// `factor` is bound, so it has the exact name of a relation, and an alias.
    pub(super) fn scan(factor: &TableFactor, relations: &[&Relation]) -> Result<Input> {
        let unsupported = || Error::spanning(factor.span(), "FROM needs a stream or table");
        let TableFactor::Table {
            name,
            alias: Some(alias),
            ..
        } = factor
        else {
            return Err(unsupported());
        };
        let name = syntax::source_name(name).text;
        let relation = relations.iter().find(|it| it.name == name);
        let relation = *relation.ok_or_else(unsupported)?;
        if !alias.columns.is_empty() {
            let message = "an alias with columns is not supported in continuous queries";
            return Err(Error::spanning(factor.span(), message));
        }
        let qualifier = TableReference::bare(alias.name.value.as_str());
        let table = Arc::new(LogicalTableSource::new(relation.schema()));
        let scan = LogicalPlanBuilder::scan(TableReference::bare(name), table, None)?;
        let column = |name: &str| Expr::Column(Column::new(Some(qualifier.clone()), name));
        let event_time = relation.event_time.as_ref().map(|it| &it.column);
        let needed = relation.columns.iter().map(|it| {
            (relation.kind == Kind::Table && it.role == Role::Key) || event_time == Some(&it.name)
        });
        let bounds = relation
            .window
            .map(|_| [WINDOW_START, WINDOW_END].map(column));
        Ok(Input {
            bounds: bounds.map(Vec::from).unwrap_or_default(),
            keys: relation
                .keys()
                .map(|it| Key::new(column(&it.name)))
                .collect(),
            plan: scan.alias(qualifier.clone())?.build()?,
            sources: vec![Source {
                alias: alias.name.value.clone(),
                relation: relation.clone(),
                needed: needed.collect(),
                join: None,
            }],
            kind: relation.kind,
            window: relation.window,
        })
    }

    pub(super) fn join(
        mut self,
        context: &Context,
        mut right: Input,
        join: &ast::Join,
        within: Option<Within>,
    ) -> Result<Input> {
        let fail = |message: String| Error::spanning(join.relation.span(), message);
        let join_type = match join.join_operator {
            JoinOperator::Left(_) | JoinOperator::LeftOuter(_) => JoinType::Left,
            JoinOperator::Right(_) | JoinOperator::RightOuter(_) => JoinType::Right,
            JoinOperator::FullOuter(_) => JoinType::Full,
            _ => JoinType::Inner,
        };
        let Some(condition) = syntax::join_condition(&join.join_operator) else {
            let message = "CROSS JOIN is not supported in continuous queries; use JOIN ... ON";
            return Err(fail(message.to_owned()));
        };
        let mut kind = self.join_kind(&right, join_type, within).map_err(fail)?;
        let (left_schema, right_schema) = (self.plan.schema(), right.plan.schema());
        let condition = context.expr(condition, &left_schema.join(right_schema)?)?;
        let mut on = equalities(&condition, left_schema, right_schema)?;
        if right.kind == Kind::Table {
            let ordered = right.order_by_key(&on);
            on = ordered.ok_or_else(|| condition.error(self.describe_wrong_key(&right, &on)))?;
        }
        // A windowed table has several rows for each row of a table without windows.
        let is_one_to_one = self.is_key(&on) && self.window.is_some() == right.window.is_some();
        if kind == JoinKind::TableTable && !is_one_to_one {
            kind = JoinKind::ForeignKey;
        }
        on.extend(self.match_windows(&right, kind, join_type).map_err(fail)?);
        if kind != JoinKind::ForeignKey {
            let compared = &on[..on.len() - self.bounds.len()];
            let keys = compared
                .iter()
                .map(|it| self.key_of(context, it, join_type));
            self.keys = keys.collect::<Result<_>>()?;
        } else if !matches!(join_type, JoinType::Inner | JoinType::Left) {
            return Err(condition.error(format!(
                "a RIGHT or FULL join on a foreign key is not supported; use JOIN or LEFT JOIN, or \
                 join on the primary key, {}",
                self.key_labels()
            )));
        }
        self.plan = LogicalPlan::Join(Join::try_new(
            Arc::new(self.plan),
            Arc::new(right.plan),
            on,
            None,
            join_type,
            JoinConstraint::On,
            NullEquality::NullEqualsNothing,
            false,
        )?);
        right.sources[0].join = Some(kind);
        self.sources.append(&mut right.sources);
        Ok(self)
    }

    fn join_kind(
        &self,
        right: &Input,
        join_type: JoinType,
        within: Option<Within>,
    ) -> std::result::Result<JoinKind, String> {
        let name = &right.sources[0].relation.name;
        match (self.kind, right.kind, within) {
            (Kind::Stream, Kind::Stream, Some(within)) => Ok(JoinKind::StreamStream(within)),
            (Kind::Stream, Kind::Stream, None) => Err(format!(
                "a join of two streams needs WITHIN, as in JOIN {name} WITHIN 1 HOUR ON ...; to \
                 look rows up in {name}, declare it with CREATE TABLE"
            )),
            (Kind::Table, Kind::Stream, _) => Err(format!(
                "a join of a table with a stream is not supported; put the stream {name} first"
            )),
            (_, Kind::Table, Some(_)) => Err(format!(
                "WITHIN applies only to two streams, and {name} is a table; remove it"
            )),
            (Kind::Stream, Kind::Table, None) => match join_type {
                JoinType::Inner | JoinType::Left => Ok(JoinKind::StreamTable),
                _ => Err(format!(
                    "a RIGHT or FULL join of a stream with the table {name} is not supported; \
                     use JOIN or LEFT JOIN"
                )),
            },
            (Kind::Table, Kind::Table, None) => Ok(JoinKind::TableTable),
        }
    }

    /// As in ksqlDB, rows with windowed keys match only within the same window. They may also join
    /// rows without a window: a stream then loses its own, and a table keeps it.
    fn match_windows(
        &mut self,
        right: &Input,
        kind: JoinKind,
        join_type: JoinType,
    ) -> std::result::Result<Vec<Pair>, String> {
        if right.window.is_none() && kind == JoinKind::ForeignKey {
            return Ok(Vec::new());
        }
        if right.window.is_none() || (self.window.is_none() && right.kind == Kind::Stream) {
            self.window = None;
            self.bounds.clear();
            return Ok(Vec::new());
        }
        if self.window != right.window || self.kind != right.kind {
            let (name, kind) = (&right.sources[0].relation.name, right.kind);
            return Err(format!(
                "{name} has windowed keys, so the rows before it must be a {kind} with windows of \
                 the same type and size"
            ));
        }
        let pairs = self.bounds.iter().cloned().zip(right.bounds.clone());
        let pairs: Vec<Pair> = pairs.collect();
        let bounds = pairs.iter().cloned().map(|(left, right)| match join_type {
            JoinType::Right => right,
            JoinType::Full => coalesce(vec![left, right]),
            _ => left,
        });
        self.bounds = bounds.collect();
        Ok(pairs)
    }

    /// Puts the pairs in the order of this table's key. Returns `None` unless their right sides are
    /// exactly that key.
    fn order_by_key(&self, on: &[Pair]) -> Option<Vec<Pair>> {
        let mut ordered = Vec::new();
        for key in &self.keys {
            self.find_pairs(&key.equal[0], on, &mut ordered)?;
        }
        (ordered.len() == on.len()).then_some(ordered)
    }

    /// Finds the pair for a part of the key, or those for all its fields. The keys of change data
    /// capture are structs.
    fn find_pairs(&self, part: &Expr, on: &[Pair], found: &mut Vec<Pair>) -> Option<()> {
        if let Some(pair) = on.iter().find(|it| it.1 == *part) {
            found.push(pair.clone());
            return Some(());
        }
        let DataType::Struct(fields) = part.get_type(self.plan.schema()).ok()? else {
            return None;
        };
        fields.iter().try_for_each(|field| {
            self.find_pairs(&get_field(part.clone(), field.name().as_str()), on, found)
        })
    }

    /// Whether the left sides of the pairs are exactly the key.
    fn is_key(&self, on: &[Pair]) -> bool {
        let is_compared = |key: &Key| on.iter().any(|it| key.equal.contains(&it.0));
        self.keys.len() == on.len() && self.keys.iter().all(is_compared)
    }

    fn key_labels(&self) -> String {
        let labels: Vec<&str> = self.keys.iter().map(|it| it.label.as_str()).collect();
        labels.join(" and ")
    }

    fn describe_wrong_key(&self, table: &Input, on: &[Pair]) -> String {
        let mut message = format!(
            "a join with a table must compare exactly its primary key, {}",
            table.key_labels()
        );
        if self.kind == Kind::Table && self.is_key(on) {
            let name = &table.sources[0].relation.name;
            message += &format!("; for a foreign-key join, put {name} first");
        }
        message
    }

    /// As in ksqlDB, the compared value becomes the key of the joined rows.
    fn key_of(&self, context: &Context, on: &Pair, join_type: JoinType) -> Result<Key> {
        let (left, right) = on.clone();
        let coalesce = context.state.scalar_functions().get("coalesce");
        let coalesce = coalesce.ok_or_else(|| Error::new("the function COALESCE is missing"))?;
        let either = [
            coalesce.call(vec![left.clone(), right.clone()]),
            coalesce.call(vec![right.clone(), left.clone()]),
        ];
        let previous = self.keys.iter().find(|it| it.equal.contains(&left));
        let (mut equal, mut accepted) = match previous {
            Some(key) => (key.equal.clone(), key.accepted.clone()),
            None => (vec![left.clone()], vec![left.clone()]),
        };
        accepted.push(right.clone());
        let mut label = format!("{} or {}", label(&left), label(&right));
        match join_type {
            JoinType::Inner => equal.push(right),
            JoinType::Left => {}
            JoinType::Right => equal = vec![right],
            _ => {
                (equal, accepted) = (Vec::new(), Vec::new());
                label = format!("ROWKEY, which is COALESCE({})", label.replace(" or ", ", "));
            }
        }
        equal.extend(either.clone());
        accepted.extend(either);
        Ok(Key {
            equal,
            accepted,
            label,
        })
    }
}

/// Splits `ON` into pairs of an expression of the left input and one of the right.
fn equalities(on: &Located, left: &DFSchema, right: &DFSchema) -> Result<Vec<Pair>> {
    let is_over = |expr: &Expr, side: &DFSchema| {
        let columns = expr.column_refs();
        !columns.is_empty() && columns.iter().all(|it| side.has_column(it))
    };
    let unsupported = || {
        on.error(
            "in a continuous query, ON supports only equalities between its two sides; move other \
             conditions to WHERE",
        )
    };
    let pairs = split_conjunction(&on.expr).into_iter().map(|part| {
        let Expr::BinaryExpr(BinaryExpr {
            left: one,
            op: Operator::Eq,
            right: other,
        }) = part
        else {
            return Err(unsupported());
        };
        let mut orders = [(one, other), (other, one)].into_iter();
        let pair = orders.find(|(one, other)| is_over(one, left) && is_over(other, right));
        let (one, other) = pair.ok_or_else(unsupported)?;
        let (one_type, other_type) = (one.get_type(left)?, other.get_type(right)?);
        let (one_name, other_name) = (describe(&one_type), describe(&other_type));
        if one_name != other_name && !(one_type.is_numeric() && other_type.is_numeric()) {
            let message = format!("ON compares {one_name} with {other_name}; add a CAST");
            return Err(on.error(message));
        }
        Ok(((**one).clone(), (**other).clone()))
    });
    pairs.collect()
}
