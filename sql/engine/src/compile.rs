//! Builds the operators of a plan, and describes the state that they keep.

use std::collections::BTreeSet;

use datafusion::common::{Column, DFSchema, JoinType};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{self as logical, Expr, ExprSchemable};
use ottla_sql_dialect::{JoinKind, Kind, Role, StreamingPlan};

use crate::aggregate::Aggregate;
use crate::codec::signatures;
use crate::error::{Error, Result};
use crate::evaluation::Evaluation;
use crate::expressions::Expressions;
use crate::input::Source;
use crate::join::{Join, Side};
use crate::merge::key_columns;
use crate::operators::{Last, Operators};
use crate::options::Limits;
use crate::shape::{Shape, columns};
use crate::stateless::{Explode, Filter, Select};
use crate::store::FIRST_SLAB;
use crate::upserts::Upserts;

/// Each join takes two of the prefixes of state keys.
const MAX_JOINS: usize = 32;

pub(crate) struct Compiled {
    pub(crate) sources: Vec<Source>,
    pub(crate) operators: Operators,
    /// The encoding of the state. It is stored, so it must not change between releases.
    pub(crate) layout: String,
    /// The meaning of the state.
    pub(crate) fingerprint: String,
}

struct Compiler<'a> {
    state: &'a SessionState,
    plan: &'a StreamingPlan,
    shape: Shape<'a>,
    limits: &'a Limits,
    layout: Vec<String>,
    fingerprint: Vec<String>,
}

pub(crate) fn compile(
    state: &SessionState,
    plan: &StreamingPlan,
    limits: &Limits,
) -> Result<Compiled> {
    let shape = Shape::of(&plan.plan)?;
    if MAX_JOINS < shape.joins.len() {
        return Err(Error::Unsupported(format!(
            "a query can have at most {MAX_JOINS} joins"
        )));
    }
    let (layout, fingerprint) = Default::default();
    let mut compiler = Compiler {
        state,
        plan,
        shape,
        limits,
        layout,
        fingerprint,
    };
    let (sources, source_of_scan) = compiler.sources();
    let joins = source_of_scan[1..].iter().enumerate();
    let joins = joins.map(|(index, source)| compiler.join(index, *source));
    let operators = Operators {
        joins: joins.collect::<Result<_>>()?,
        filter: compiler.filter(compiler.shape.filter)?,
        last: compiler.last()?,
        schema: plan.output.schema(),
        keeps_null_values: plan.sources.len() == 1 && !plan.output.topic.is_empty(),
    };
    let layout = compiler.layout.join(";") + Evaluation::of(state).layout_suffix();
    let fingerprint = format!("{}\n{layout}", compiler.fingerprint.join("\n"));
    Ok(Compiled {
        sources,
        operators,
        layout,
        fingerprint,
    })
}

impl Compiler<'_> {
    /// The distinct relations, and the index among them of each scan's relation.
    fn sources(&mut self) -> (Vec<Source>, Vec<usize>) {
        let (mut sources, mut indexes) = (Vec::<Source>::new(), Vec::new());
        let (read, mut start) = (self.read_after(0), 0);
        for scan in &self.plan.sources {
            let relation = &scan.relation;
            let index = sources.iter().position(|it| it.relation == *relation);
            let index = index.unwrap_or_else(|| {
                sources.push(Source {
                    relation: relation.clone(),
                    needed: Vec::new(),
                });
                sources.len() - 1
            });
            let (source, end) = (
                &mut sources[index],
                start + relation.schema().fields().len(),
            );
            let mut needed: BTreeSet<usize> = read.range(start..end).map(|it| it - start).collect();
            needed.extend(&source.needed);
            let time = relation.event_time.as_ref().map(|it| &it.column);
            needed.extend(
                relation
                    .columns
                    .iter()
                    .position(|it| Some(&it.name) == time),
            );
            let mut keys = Vec::new();
            if relation.kind == Kind::Table {
                needed.extend(key_columns(source));
                keys.extend(relation.columns.iter().filter(|it| it.role == Role::Key));
            }
            source.needed = needed.into_iter().collect();
            let (kind, topic, time) = (relation.kind, &relation.topic, &relation.event_time);
            self.fingerprint
                .push(format!("{kind:?} {index} {topic} {time:?} {keys:?}"));
            indexes.push(index);
            start = end;
        }
        (sources, indexes)
    }

    /// The indexes of the output's window bounds in the input of the `SELECT` list.
    fn bounds(&self) -> Vec<usize> {
        let start = match self.shape.aggregate {
            _ if self.plan.output.window.is_none() => return Vec::new(),
            Some(aggregate) => aggregate.group_expr.len() - 2,
            None => self.plan.sources[0].relation.columns.len(),
        };
        vec![start, start + 1]
    }

    /// The input columns that the operators after a number of joins read.
    fn read_after(&self, joins: usize) -> BTreeSet<usize> {
        let mut read = self.shape.columns_after(joins);
        if self.shape.aggregate.is_none() {
            read.extend(self.bounds());
        }
        read
    }

    fn join(&mut self, index: usize, source: usize) -> Result<Join> {
        let node = self.shape.joins[index];
        let kind = self.plan.sources[index + 1]
            .join
            .expect("a later source has a join");
        let is_outer = match node.join_type {
            JoinType::Inner => [false, false],
            JoinType::Left => [true, false],
            JoinType::Right if kind != JoinKind::StreamTable => [false, true],
            JoinType::Full if kind != JoinKind::StreamTable => [true, true],
            other => {
                return Err(Error::Unsupported(format!(
                    "this {other} JOIN is not supported"
                )));
            }
        };
        let (left, right): (Vec<Expr>, Vec<Expr>) = node.on.iter().cloned().unzip();
        let (read, width) = (
            self.read_after(index + 1),
            node.left.schema().fields().len(),
        );
        let side = |keys: &[Expr], input: &DFSchema, start: usize, is_outer| -> Result<Side> {
            let width = input.fields().len();
            let kept = read.range(start..start + width).map(|it| it - start);
            let kept = kept
                .map(|it| (it, input.field(it).data_type().clone()))
                .collect();
            Ok(Side {
                keys: Expressions::new(self.state, keys, input)?,
                kept,
                width,
                is_outer,
            })
        };
        let sides = [
            side(&left, node.left.schema(), 0, is_outer[0])?,
            side(&right, node.right.schema(), width, is_outer[1])?,
        ];
        let (name, stored) = match kind {
            JoinKind::StreamTable => ("lookup", 1..2),
            JoinKind::StreamStream(_) => ("interval", 0..2),
            JoinKind::TableTable => ("tables", 0..2),
        };
        for (side, (keys, input)) in
            stored.map(|it| (&sides[it], [(&left, &node.left), (&right, &node.right)][it]))
        {
            let row = signatures(side.kept.iter().map(|it| &it.1))?;
            self.layout
                .push(format!("{name}{}{row}", signatures(&side.keys.types)?));
            let kept = side.kept.iter().map(|it| column(input.schema(), it.0));
            self.describe(
                &keys.iter().cloned().chain(kept).collect::<Vec<_>>(),
                input.schema(),
            )?;
        }
        self.fingerprint
            .push(format!("{kind:?} {}", node.join_type));
        let prefix = FIRST_SLAB + 2 + 2 * index as u8;
        Ok(Join::new(kind, source, sides, prefix))
    }

    fn filter(&self, node: Option<&logical::Filter>) -> Result<Option<Filter>> {
        let compile =
            |it: &logical::Filter| Expressions::new(self.state, [&it.predicate], it.input.schema());
        Ok(node.map(compile).transpose()?.map(Filter))
    }

    fn select(&self, is_table: bool) -> Result<Select> {
        let (node, output) = (self.shape.select, &self.plan.output);
        let input = node.input.schema();
        let bounds: Vec<Expr> = self
            .bounds()
            .into_iter()
            .map(|it| column(input, it))
            .collect();
        let roles = output.columns.iter().map(|it| it.role == Role::Key);
        let is_key: Vec<bool> = roles
            .chain(bounds.iter().map(|_| true))
            .map(|it| it && is_table)
            .collect();
        let part = |wanted: bool| {
            let exprs = node.expr.iter().chain(&bounds).zip(&is_key);
            Expressions::new(
                self.state,
                exprs.filter(|it| *it.1 == wanted).map(|it| it.0),
                input,
            )
        };
        Ok(Select {
            keys: part(true)?,
            values: part(false)?,
            is_key,
        })
    }

    fn last(&mut self) -> Result<Last> {
        let is_table = self.plan.sources[0].relation.kind == Kind::Table;
        if let Some(node) = self.shape.aggregate {
            let rest = (self.filter(self.shape.having)?, self.select(true)?);
            let aggregate = Aggregate::new(self.state, self.plan, node, rest, self.limits)?;
            self.layout.push(aggregate.signature()?);
            self.describe(&node.group_expr, self.shape.input)?;
            self.describe(&node.aggr_expr, self.shape.input)?;
            let window = self.plan.window.map(|it| (it.shape, it.grace_ms));
            self.fingerprint
                .push(format!("{window:?} {:?}", self.plan.emit));
            return Ok(Last::Aggregate(Box::new(aggregate)));
        }
        if is_table {
            let has_filter = self.shape.filter.is_some();
            self.layout.extend(has_filter.then(|| "shown".to_owned()));
            return Ok(Last::Table(
                self.select(true)?,
                Upserts::new(has_filter, self.limits),
            ));
        }
        let mut explode = None;
        if !self.shape.exploded.is_empty() {
            let mut read = self.shape.selected_columns();
            read.extend(self.bounds());
            explode = Some(Explode {
                arrays: Expressions::new(self.state, self.shape.exploded, self.shape.input)?,
                is_read: (0..self.shape.input.fields().len())
                    .map(|it| read.contains(&it))
                    .collect(),
            });
        }
        Ok(Last::Stream(explode, self.select(false)?))
    }

    /// Adds expressions, with their types and those of their columns, to the fingerprint.
    fn describe(&mut self, exprs: &[Expr], input: &DFSchema) -> Result<()> {
        for expr in exprs {
            let read = columns([expr], input).into_iter();
            let types: Vec<_> = read
                .map(|it| input.field(it).data_type().to_string())
                .collect();
            let (result, expr) = (expr.get_type(input)?, expr.clone().unalias_nested().data);
            self.fingerprint.push(format!("{expr} {types:?} {result}"));
        }
        Ok(())
    }
}

fn column(schema: &DFSchema, index: usize) -> Expr {
    Expr::Column(Column::from(schema.qualified_field(index)))
}
