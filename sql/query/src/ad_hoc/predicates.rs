//! Derives from a query's filters which records or keys it cannot need.
//!
//! Invariant: the result covers every row that passes the filters. DataFusion still applies them,
//! so an expression that is not understood only costs time.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use ottla_sql_dialect::{ROW_OFFSET, ROW_PARTITION, ROW_TIME};

/// The records of one partition that may pass a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) first_offset: i64,
    pub(super) last_offset: i64,
    /// There is no latest time, because an old record can follow any number of newer ones.
    pub(super) earliest_ms: i64,
}

const ALL: Bounds = Bounds {
    first_offset: i64::MIN,
    last_offset: i64::MAX,
    earliest_ms: i64::MIN,
};
const NONE: Bounds = Bounds {
    first_offset: i64::MAX,
    last_offset: i64::MIN,
    earliest_ms: i64::MAX,
};

impl Bounds {
    /// The bounds of the records that pass all filters.
    pub(super) fn of(filters: &[Expr], partition: i32) -> Bounds {
        let each = filters.iter().map(|it| bounds(it, partition));
        each.fold(ALL, Bounds::and)
    }

    fn and(self, other: Bounds) -> Bounds {
        let both = Bounds {
            first_offset: self.first_offset.max(other.first_offset),
            last_offset: self.last_offset.min(other.last_offset),
            earliest_ms: self.earliest_ms.max(other.earliest_ms),
        };
        if both.last_offset < both.first_offset {
            NONE
        } else {
            both
        }
    }

    fn or(self, other: Bounds) -> Bounds {
        Bounds {
            first_offset: self.first_offset.min(other.first_offset),
            last_offset: self.last_offset.max(other.last_offset),
            earliest_ms: self.earliest_ms.min(other.earliest_ms),
        }
    }
}

fn bounds(filter: &Expr, partition: i32) -> Bounds {
    let compare = |left, op, right| comparison(left, op, right, partition);
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => bounds(left, partition).and(bounds(right, partition)),
            Operator::Or => bounds(left, partition).or(bounds(right, partition)),
            _ => {
                compare(left, *op, right).and(op.swap().map_or(ALL, |op| compare(right, op, left)))
            }
        },
        Expr::Between(it) if !it.negated => {
            let low = compare(&it.expr, Operator::GtEq, &it.low);
            low.and(compare(&it.expr, Operator::LtEq, &it.high))
        }
        Expr::InList(it) if !it.negated => {
            let each = it
                .list
                .iter()
                .map(|item| compare(&it.expr, Operator::Eq, item));
            each.fold(NONE, Bounds::or)
        }
        _ => ALL,
    }
}

fn comparison(column: &Expr, op: Operator, literal: &Expr, partition: i32) -> Bounds {
    let value = match literal {
        Expr::Literal(ScalarValue::Int64(Some(it)), _) => *it,
        Expr::Literal(ScalarValue::Int32(Some(it)), _) => i64::from(*it),
        _ => return ALL,
    };
    let (low, high) = match op {
        Operator::Eq => (value, value),
        Operator::Gt => (value.saturating_add(1), i64::MAX),
        Operator::GtEq => (value, i64::MAX),
        Operator::Lt => (i64::MIN, value.saturating_sub(1)),
        Operator::LtEq => (i64::MIN, value),
        _ => return ALL,
    };
    let column = match column {
        Expr::Cast(it) if *it.field.data_type() == DataType::Int64 => &it.expr,
        other => other,
    };
    match column.try_as_col().map(|it| it.name.as_str()) {
        Some(ROW_PARTITION) if !(low..=high).contains(&i64::from(partition)) => NONE,
        Some(ROW_OFFSET) => Bounds {
            first_offset: low,
            last_offset: high,
            ..ALL
        },
        Some(ROW_TIME) => Bounds {
            earliest_ms: low,
            ..ALL
        },
        _ => ALL,
    }
}

/// The distinct, ascending values to which the filters restrict a column, if they do.
pub(super) fn values(filters: &[Expr], column: &Field) -> Option<ArrayRef> {
    // Equal values of other types can have different encodings, as 0.0 and -0.0 have.
    if column.data_type().is_floating() || column.data_type().is_nested() {
        return None;
    }
    let found = filters.iter().find_map(|it| listed(it, column))?;
    let found: BTreeSet<Sorted> = found.into_iter().map(Sorted).collect();
    ScalarValue::iter_to_array(found.into_iter().map(|it| it.0)).ok()
}

fn listed(filter: &Expr, column: &Field) -> Option<Vec<ScalarValue>> {
    let value = |left: &Expr, right: &Expr| {
        left.try_as_col().filter(|it| it.name == *column.name())?;
        let value = right.as_literal()?;
        (value.data_type() == *column.data_type()).then(|| value.clone())
    };
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::Eq => Some(vec![value(left, right).or_else(|| value(right, left))?]),
            Operator::And => listed(left, column).or_else(|| listed(right, column)),
            Operator::Or => Some([listed(left, column)?, listed(right, column)?].concat()),
            _ => None,
        },
        Expr::InList(it) if !it.negated => {
            it.list.iter().map(|item| value(&it.expr, item)).collect()
        }
        _ => None,
    }
}

/// Orders values of one type.
#[derive(PartialEq, Eq)]
struct Sorted(ScalarValue);

impl Ord for Sorted {
    fn cmp(&self, other: &Sorted) -> Ordering {
        self.0
            .partial_cmp(&other.0)
            .expect("the values have one type")
    }
}

impl PartialOrd for Sorted {
    fn partial_cmp(&self, other: &Sorted) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{AsArray, RecordBatch, StringArray};
    use datafusion::arrow::array::{Int32Array, Int64Array};
    use datafusion::common::DFSchema;
    use datafusion::prelude::{SessionContext, ident, lit};
    use std::sync::Arc;

    use super::*;

    fn random_filter(next: &mut impl FnMut(u64) -> u64, depth: u32) -> Expr {
        let column = ident([ROW_PARTITION, ROW_OFFSET, ROW_TIME][next(3) as usize]);
        let (a, b) = (lit(next(6) as i64 - 1), lit(next(6) as i64 - 1));
        match next(if depth == 0 { 9 } else { 16 }) {
            0 => column.eq(a),
            1 => column.not_eq(a),
            2 => column.lt(a),
            3 => column.gt_eq(a),
            4 => a.lt(column),
            5 => a.gt_eq(column),
            6 => column.between(a, b),
            7 => column.not_between(a, b),
            8 => column.in_list(vec![a, b], next(2) == 0),
            9 => !random_filter(next, depth - 1),
            10..13 => random_filter(next, depth - 1).and(random_filter(next, depth - 1)),
            _ => random_filter(next, depth - 1).or(random_filter(next, depth - 1)),
        }
    }

    #[test]
    fn bounds_cover_every_row_that_passes_a_random_filter() {
        let (partitions, offsets, times): (ArrayRef, ArrayRef, ArrayRef) = (
            Arc::new(Int32Array::from_iter_values((0..64).map(|it| it % 4))),
            Arc::new(Int64Array::from_iter_values((0..64).map(|it| it / 4 % 4))),
            Arc::new(Int64Array::from_iter_values((0..64).map(|it| it / 16))),
        );
        let columns = [
            (ROW_PARTITION, partitions),
            (ROW_OFFSET, offsets),
            (ROW_TIME, times),
        ];
        let rows = RecordBatch::try_from_iter(columns).unwrap();
        let (context, schema) = (
            SessionContext::new(),
            DFSchema::try_from(rows.schema()).unwrap(),
        );
        let mut seed = 7_u64;
        let mut next = |below: u64| {
            seed = seed.wrapping_mul(6364136223846793005).wrapping_add(1);
            (seed >> 33) % below
        };
        let mut excluded = 0;
        for _ in 0..400 {
            let filter = random_filter(&mut next, 3);
            let physical = context
                .create_physical_expr(filter.clone(), &schema)
                .unwrap();
            let passes = physical.evaluate(&rows).unwrap().into_array(64).unwrap();
            for row in 0..64_i64 {
                let it = Bounds::of(std::slice::from_ref(&filter), (row % 4) as i32);
                let is_read = (it.first_offset..=it.last_offset).contains(&(row / 4 % 4))
                    && it.earliest_ms <= row / 16;
                assert!(
                    is_read || !passes.as_boolean().value(row as usize),
                    "{filter}"
                );
                excluded += usize::from(!is_read);
            }
        }
        assert!(3000 < excluded, "{excluded}");
    }

    #[test]
    fn keys_are_listed_only_if_every_branch_names_one() {
        let field = Field::new("K", DataType::Utf8, true);
        let is = |value: &str| ident("K").eq(lit(value));
        let listed = values(
            &[is("b").or(ident("K").in_list(vec![lit("a"), lit("b")], false))],
            &field,
        );
        assert_eq!(
            listed.unwrap().as_string::<i32>(),
            &StringArray::from(vec!["a", "b"])
        );
        assert!(values(&[is("a").or(ident("V").eq(lit("a")))], &field).is_none());
        assert!(values(&[!is("a")], &field).is_none());
    }
}
