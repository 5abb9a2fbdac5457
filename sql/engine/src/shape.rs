//! Takes apart the one shape of plan that `StreamingPlan` documents.

use std::collections::BTreeSet;

use datafusion::common::DFSchema;
use datafusion::logical_expr::{Aggregate, Expr, Filter, Join, LogicalPlan, Projection};

use crate::error::{Error, Result};

/// The nodes of a plan.
pub(crate) struct Shape<'a> {
    pub(crate) select: &'a Projection,
    pub(crate) having: Option<&'a Filter>,
    pub(crate) aggregate: Option<&'a Aggregate>,
    /// The arrays of `EXPLODE`, over the input.
    pub(crate) exploded: &'a [Expr],
    pub(crate) filter: Option<&'a Filter>,
    /// From the bottom up.
    pub(crate) joins: Vec<&'a Join>,
    /// The columns of all sources, in the order of `FROM`.
    pub(crate) input: &'a DFSchema,
}

fn unsupported(node: &LogicalPlan) -> Error {
    Error::Unsupported(format!(
        "a continuous query cannot run this operator: {}",
        node.display()
    ))
}

impl<'a> Shape<'a> {
    pub(crate) fn of(plan: &'a LogicalPlan) -> Result<Shape<'a>> {
        let LogicalPlan::Projection(select) = plan else {
            return Err(unsupported(plan));
        };
        let mut node = select.input.as_ref();
        let take_filter = |node: &mut &'a LogicalPlan| {
            let LogicalPlan::Filter(filter) = *node else {
                return None;
            };
            *node = &filter.input;
            Some(filter)
        };
        let (mut having, mut aggregate, mut exploded) = (None, None, &[][..]);
        let mut filter = take_filter(&mut node);
        if let LogicalPlan::Aggregate(found) = node {
            node = &found.input;
            (having, aggregate, filter) = (filter, Some(found), take_filter(&mut node));
        } else if let (LogicalPlan::Unnest(unnest), None) = (node, filter) {
            let LogicalPlan::Projection(arrays) = unnest.input.as_ref() else {
                return Err(unsupported(node));
            };
            node = &arrays.input;
            exploded = &arrays.expr[node.schema().fields().len()..];
            filter = take_filter(&mut node);
        }
        let (input, mut joins) = (node.schema(), Vec::new());
        while let LogicalPlan::Join(join) = node {
            if join.filter.is_some() {
                return Err(unsupported(node));
            }
            expect_source(&join.right)?;
            joins.insert(0, join);
            node = &join.left;
        }
        expect_source(node)?;
        Ok(Shape {
            select,
            having,
            aggregate,
            exploded,
            filter,
            joins,
            input,
        })
    }

    /// The input columns that the `SELECT` list reads directly.
    pub(crate) fn selected_columns(&self) -> BTreeSet<usize> {
        match self.aggregate {
            Some(_) => BTreeSet::new(),
            None => columns(&self.select.expr, self.select.input.schema()),
        }
    }

    /// The input columns that the operators after a number of joins read.
    pub(crate) fn columns_after(&self, joins: usize) -> BTreeSet<usize> {
        let keys = self.joins[joins..].iter().flat_map(|it| &it.on);
        let grouped = self
            .aggregate
            .iter()
            .flat_map(|it| it.group_expr.iter().chain(&it.aggr_expr));
        let exprs = keys
            .flat_map(|(left, right)| [left, right])
            .chain(grouped)
            .chain(self.exploded);
        let mut read = columns(exprs.chain(self.filter.map(|it| &it.predicate)), self.input);
        read.extend(self.selected_columns());
        read
    }
}

fn expect_source(node: &LogicalPlan) -> Result<()> {
    match node {
        LogicalPlan::SubqueryAlias(alias) => expect_source(&alias.input),
        LogicalPlan::TableScan(_) => Ok(()),
        other => Err(unsupported(other)),
    }
}

/// The indexes of the columns that some expressions read.
pub(crate) fn columns<'a>(
    exprs: impl IntoIterator<Item = &'a Expr>,
    input: &DFSchema,
) -> BTreeSet<usize> {
    let read = exprs.into_iter().flat_map(Expr::column_refs);
    read.filter_map(|it| input.maybe_index_of_column(it))
        .collect()
}
