//! Builds the operators of a plan, and describes the state that they keep.

use std::collections::BTreeSet;

use datafusion::common::{Column, DFSchema, JoinType};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{self as logical, Expr};
use ottla_sql_dialect::{JoinKind, Kind, Role, StreamingPlan};

use crate::aggregate::Aggregate;
use crate::audit::{Place, places};
use crate::codec::signatures;
use crate::error::{Error, Result};
use crate::evaluation::Evaluation;
use crate::expressions::Expressions;
use crate::fingerprint::Fingerprint;
use crate::input::Source;
use crate::join::{Join, MAX_JOINS, Side};
use crate::merge::{Rules, key_columns};
use crate::operators::{Last, Operators};
use crate::options::Options;
use crate::shape::{Shape, arrays, columns};
use crate::stateless::{Explode, Filter, Select};
use crate::upserts::{SHOWN_LAYOUT, Upserts};

pub(crate) struct Compiled {
    pub(crate) sources: Vec<Source>,
    /// For each source.
    pub(crate) rules: Vec<Rules>,
    pub(crate) operators: Operators,
    pub(crate) key_places: Vec<Option<Place>>,
    /// The encoding of the state. It is stored, so it must not change between releases.
    pub(crate) layout: String,
    /// The meaning of the state.
    pub(crate) fingerprint: Fingerprint,
}

struct Compiler<'a> {
    state: &'a SessionState,
    plan: &'a StreamingPlan,
    shape: Shape<'a>,
    options: &'a Options,
    layout: Vec<String>,
    fingerprint: Fingerprint,
}

pub(crate) fn compile(
    state: &SessionState,
    plan: &StreamingPlan,
    options: &Options,
) -> Result<Compiled> {
    let shape = Shape::of(plan)?;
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
        options,
        layout,
        fingerprint,
    };
    let (sources, source_of_scan) = compiler.sources();
    let joins = source_of_scan[1..].iter().enumerate();
    let joins = joins.map(|(index, source)| compiler.join(index, *source));
    let operators = Operators {
        joins: joins.collect::<Result<_>>()?,
        filter: compiler.filter(compiler.shape.filter)?,
        explodes: compiler.explodes()?,
        last: compiler.last()?,
        schema: plan.output.schema(),
        keeps_null_values: !plan.output.topic.is_empty(),
    };
    let rules = |it: &Source| Rules::new(plan, &compiler.shape, it.relation.kind, options);
    let rules = sources.iter().map(rules).collect();
    Ok(Compiled {
        key_places: places(plan, &compiler.shape, &sources),
        sources,
        rules,
        operators,
        layout: Evaluation::of(state).mark_layout(compiler.layout.join(";")),
        fingerprint: compiler.fingerprint,
    })
}

impl Compiler<'_> {
    /// The distinct relations, and the index among them of each scan's relation.
    fn sources(&mut self) -> (Vec<Source>, Vec<usize>) {
        let (mut sources, mut indexes) = (Vec::<Source>::new(), Vec::new());
        let (read, mut start) = (self.shape.columns_after(0), 0);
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
            if Rules::new(self.plan, &self.shape, relation.kind, self.options).needs_time {
                // With `ROWTIME`, the decoder rejects a record without a valid time.
                needed.insert(end - start - 4);
            }
            if relation.kind == Kind::Table {
                needed.extend(key_columns(source));
            }
            source.needed = needed.into_iter().collect();
            indexes.push(index);
            start = end;
        }
        self.fingerprint.add_sources(self.plan, &indexes);
        (sources, indexes)
    }

    fn join(&mut self, index: usize, source: usize) -> Result<Join> {
        let node = self.shape.joins[index];
        let kind = self.plan.sources[index + 1]
            .join
            .expect("a later source has a join");
        let keeps_right = matches!(kind, JoinKind::StreamStream(_) | JoinKind::TableTable);
        let is_outer = match node.join_type {
            JoinType::Inner => [false, false],
            JoinType::Left => [true, false],
            JoinType::Right if keeps_right => [false, true],
            JoinType::Full if keeps_right => [true, true],
            other => {
                return Err(Error::Unsupported(format!(
                    "this {other} JOIN is not supported"
                )));
            }
        };
        let (left, right): (Vec<Expr>, Vec<Expr>) = node.on.iter().cloned().unzip();
        let (read, width) = (
            self.shape.columns_after(index + 1),
            node.left.schema().fields().len(),
        );
        let side = |keys: &[Expr], input: &DFSchema, start: usize, is_outer| -> Result<Side> {
            let width = input.fields().len();
            let kept = read.range(start..start + width).map(|it| it - start);
            let labels = kept.clone().map(|it| column(input, it).to_string());
            let kept = kept
                .map(|it| (it, input.field(it).data_type().clone()))
                .collect();
            Ok(Side {
                keys: Expressions::new(self.state, keys, input)?,
                kept,
                labels: labels.collect(),
                width,
                is_outer,
                has_foreign_key: kind == JoinKind::ForeignKey && start == 0,
            })
        };
        let sides = [
            side(&left, node.left.schema(), 0, is_outer[0])?,
            side(&right, node.right.schema(), width, is_outer[1])?,
        ];
        self.describe_join(index, kind, &sides)?;
        Ok(Join::new(
            kind,
            source,
            sides,
            (index, self.shape.joins.len()),
        ))
    }

    /// Adds a join to the layout and the fingerprint.
    fn describe_join(&mut self, index: usize, kind: JoinKind, sides: &[Side; 2]) -> Result<()> {
        let node = self.shape.joins[index];
        let join = format!("the join with {}", self.plan.sources[index + 1].alias);
        (self.fingerprint).add_join(join.clone(), kind, node.join_type);
        let (name, stored) = match kind {
            JoinKind::StreamTable => ("lookup", 1..2),
            JoinKind::StreamStream(_) => ("interval", 0..2),
            JoinKind::TableTable => ("tables", 0..2),
            JoinKind::ForeignKey => ("foreign key", 0..2),
        };
        for at in stored {
            let side = &sides[at];
            let row = signatures(side.kept.iter().map(|it| &it.1))?;
            let key = signatures(&side.keys.types)?;
            self.layout.push(format!("{name}{key}{row}"));

            let input = [&node.left, &node.right][at].schema();
            let keys = node.on.iter().map(|it| [&it.0, &it.1][at].clone());
            let subject = format!("the values that {join} compares");
            (self.fingerprint).add_keys(subject, &keys.collect::<Vec<_>>(), input)?;
            let kept = side.kept.iter().map(|it| column(input, it.0));
            let subject = format!(
                "the columns that {join} stores for the select list, WHERE and the other clauses"
            );
            (self.fingerprint).add_columns(subject, &kept.collect::<Vec<_>>(), input)?;
        }
        Ok(())
    }

    fn explodes(&self) -> Result<Vec<Explode>> {
        let mut explodes = Vec::new();
        for (level, node) in self.shape.explodes.iter().enumerate() {
            let input = node.input.schema();
            let read = columns(self.shape.exprs_after(level + 1), input);
            let is_read = (0..input.fields().len()).map(|it| read.contains(&it));
            explodes.push(Explode {
                arrays: Expressions::new(self.state, arrays(node), input)?,
                is_read: is_read.collect(),
            });
        }
        Ok(explodes)
    }

    fn filter(&self, node: Option<&logical::Filter>) -> Result<Option<Filter>> {
        let compile =
            |it: &logical::Filter| Expressions::new(self.state, [&it.predicate], it.input.schema());
        Ok(node.map(compile).transpose()?.map(Filter))
    }

    fn select(&self, is_table: bool) -> Result<Select> {
        let (node, output) = (self.shape.select, &self.plan.output);
        let input = node.input.schema();
        let bounds = self.shape.bounds;
        let roles = output.columns.iter().map(|it| it.role == Role::Key);
        let is_key: Vec<bool> = roles
            .chain(bounds.iter().map(|_| true))
            .map(|it| it && is_table)
            .collect();
        let part = |wanted: bool| {
            let exprs = node.expr.iter().chain(bounds).zip(&is_key);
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
        (self.fingerprint).add_grouping(self.plan, self.shape.aggregate.is_some());
        if let Some(node) = self.shape.aggregate {
            let rest = (self.filter(self.shape.having)?, self.select(true)?);
            let aggregate = Aggregate::new(self.state, self.plan, node, rest, self.options)?;
            self.describe_aggregate(node, aggregate.signature()?)?;
            return Ok(Last::Aggregate(Box::new(aggregate)));
        }
        if is_table {
            let has_filter = self.shape.filter.is_some();
            self.layout
                .extend(has_filter.then(|| SHOWN_LAYOUT.to_owned()));
            return Ok(Last::Table(
                self.select(true)?,
                Box::new(Upserts::new(has_filter, self.options)),
            ));
        }
        Ok(Last::Stream(self.select(false)?))
    }

    /// Adds the aggregate to the layout and the fingerprint.
    fn describe_aggregate(&mut self, node: &logical::Aggregate, signature: String) -> Result<()> {
        let input = node.input.schema();
        let fingerprint = &mut self.fingerprint;
        let exploded = self.shape.explodes.iter().flat_map(|it| arrays(it));
        let exploded: Vec<Expr> = exploded.cloned().collect();
        fingerprint.add_keys("the arrays of its EXPLODE".into(), &exploded, input)?;
        let keys = &node.group_expr[..node.group_expr.len() - self.shape.bounds.len()];
        fingerprint.add_keys("its GROUP BY".into(), keys, input)?;
        fingerprint.add_aggregates(&node.aggr_expr, &signature, input)?;
        self.layout.push(signature);
        Ok(())
    }
}

fn column(schema: &DFSchema, index: usize) -> Expr {
    Expr::Column(Column::from(schema.qualified_field(index)))
}
