//! Checks that a plan has the shape that `StreamingPlan` documents.

use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};

use crate::{Result, StreamingPlan, physical_expr};

/// Panics on a wrong shape. An expression that does not compile, such as an invalid constant, is an
/// error, as it is in the engine.
pub(super) fn check(state: &SessionState, plan: &StreamingPlan) -> Result<()> {
    let LogicalPlan::Projection(root) = &plan.plan else {
        panic!("the root is no projection: {}", plan.plan);
    };
    assert_eq!(root.expr.len(), plan.output.columns.len());
    for (expr, column) in root.expr.iter().zip(&plan.output.columns) {
        let compiled = physical_expr(state, expr, root.input.schema())?;
        let found = compiled.data_type(root.input.schema().as_arrow())?;
        assert_eq!(found, column.sql_type.to_arrow(), "the type of {expr}");
    }
    assert_eq!(plan.bounds.len(), 2 * plan.output.window.iter().count());
    for bound in &plan.bounds {
        physical_expr(state, bound, root.input.schema())?;
    }
    let mut node = &*root.input;
    if let LogicalPlan::Filter(having) = node
        && let LogicalPlan::Aggregate(_) = &*having.input
    {
        physical_expr(state, &having.predicate, having.input.schema())?;
        node = &having.input;
    }
    if let LogicalPlan::Aggregate(aggregate) = node {
        let names = aggregate.schema.fields().iter().map(|it| it.name());
        let names: Vec<_> = names.take(aggregate.group_expr.len()).collect();
        if plan.window.is_some() {
            assert_eq!(names[names.len() - 2..], ["WINDOWSTART", "WINDOWEND"]);
        }
        for expr in &aggregate.aggr_expr {
            assert!(matches!(expr.clone().unalias(), Expr::AggregateFunction(_)));
        }
        node = &aggregate.input;
    }
    while let LogicalPlan::Unnest(unnest) = node {
        let LogicalPlan::Projection(arrays) = &*unnest.input else {
            panic!("an Unnest has no projection: {node}");
        };
        node = &arrays.input;
    }
    if let LogicalPlan::Filter(filter) = node {
        physical_expr(state, &filter.predicate, filter.input.schema())?;
        node = &filter.input;
    }
    for index in (1..plan.sources.len()).rev() {
        let LogicalPlan::Join(join) = node else {
            panic!("expected a join: {node}");
        };
        assert!(join.filter.is_none() && !join.on.is_empty() && plan.sources[index].join.is_some());
        for (left, right) in &join.on {
            let left_type = left.get_type(join.left.schema())?;
            assert_eq!(left_type, right.get_type(join.right.schema())?);
        }
        check_source(&join.right, plan, index);
        node = &join.left;
    }
    check_source(node, plan, 0);
    Ok(())
}

fn check_source(node: &LogicalPlan, plan: &StreamingPlan, index: usize) {
    let LogicalPlan::SubqueryAlias(alias) = node else {
        panic!("expected an alias: {node}");
    };
    assert_eq!(alias.alias.table(), plan.sources[index].alias);
    assert!(matches!(&*alias.input, LogicalPlan::TableScan(_)));
    let schema = plan.sources[index].relation.schema();
    assert_eq!(alias.schema.fields(), schema.fields());
}
