//! Estimates the work of planning an expression, in terms. DataFusion copies or revisits the
//! operands of some expressions, so that their cost grows exponentially when they are nested.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, visit_expressions};

use crate::syntax;

const COPY_ARGUMENTS: [&str; 4] = ["coalesce", "ifnull", "nvl", "nvl2"];

/// The place of a term within its expression.
#[derive(Clone, Copy)]
pub(super) struct Place {
    /// How often the enclosing expressions copy the term.
    pub(super) copies: usize,
    /// The number of calls that enclose the term.
    depth: usize,
}

impl Place {
    pub(super) const ROOT: Place = Place {
        copies: 1,
        depth: 0,
    };

    /// DataFusion derives the type of each call from scratch, with the names of all its arguments,
    /// so the cost is quadratic in the depth.
    pub(super) fn cost(self) -> usize {
        self.copies.saturating_mul(1 + self.depth * self.depth / 32)
    }

    /// The place of the operands of `expr`.
    pub(super) fn inside(self, expr: &Expr) -> Place {
        let (copies, calls) = match expr {
            Expr::Function(function) => {
                let has_lambda = contains(expr, |it| matches!(it, Expr::Lambda(_)));
                let copies = has_lambda || COPY_ARGUMENTS.contains(&&*function.name.to_string());
                // The lambda of `REDUCE` is planned twice.
                let passes = 1 + usize::from(function.name.to_string() == "reduce");
                (passes + usize::from(copies), 1)
            }
            Expr::BinaryOp {
                op: BinaryOperator::And | BinaryOperator::Or,
                ..
            } => (1, 0),
            // Checked arithmetic, casts and fields become calls.
            Expr::BinaryOp { left, right, .. } => {
                let is_nested = casts(expr) && (contains(left, casts) || contains(right, casts));
                (1 + usize::from(is_nested), 1)
            }
            Expr::UnaryOp { .. } | Expr::Map(_) | Expr::Dictionary(_) => (1, 1),
            Expr::Case { conditions, .. } => {
                let is_case = |it: &Expr| matches!(it, Expr::Case { .. });
                let is_nested = conditions.iter().any(|it| contains(&it.condition, is_case));
                (1 + usize::from(is_nested), 0)
            }
            Expr::Between { .. } | Expr::Lambda(_) => (2, 0),
            Expr::InList { list, .. } if list.len() <= 3 => (list.len().max(1), 0),
            Expr::AnyOp { .. } | Expr::AllOp { .. } => (6, 1),
            Expr::Cube(columns) => (1 << columns.len().min(20), 0),
            _ => (1, 0),
        };
        Place {
            copies: self.copies.saturating_mul(copies),
            depth: self.depth + calls,
        }
    }
}

/// A division of decimals also casts. A compiled cast asks its operand for its type twice.
fn casts(expr: &Expr) -> bool {
    let divides = matches!(expr, Expr::BinaryOp { op, .. } if *op == BinaryOperator::Divide);
    divides || syntax::operands(expr, syntax::CAST).is_some()
}

fn contains(expr: &Expr, test: impl Fn(&Expr) -> bool) -> bool {
    let visit = |it: &Expr| match test(it) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    };
    visit_expressions(expr, visit).is_break()
}
