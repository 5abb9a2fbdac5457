//! The aggregates: their results, their states, and retraction.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Int64Array, StringArray};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::execution::FunctionRegistry;
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::{col, lit};

use super::{STATE, check};

const ROWS: &str = "FROM (VALUES (1, NULL, 'b'), (1, 3, 'a'), (2, NULL, NULL), (1, 7, 'b'),
    (1, 3, NULL), (1, NULL, 'c')) t(k, n, s) GROUP BY k ORDER BY k";

#[test]
fn aggregates_treat_nulls_and_order_as_documented() {
    let cases = "
        sum(n), sum(DISTINCT n), sum(n) FILTER (WHERE s > 'a'), sum(n * 0.5) => 13|10|7|6.5; NULL|NULL|NULL|NULL
        sum(CAST(n AS DECIMAL(3, 1))), count_distinct(n) => 13.0|2; NULL|0
        earliest_by_offset(n), earliest_by_offset(n, false), earliest_by_offset(n, 2) => 3|NULL|[3, 7]; NULL|NULL|[]
        latest_by_offset(s), latest_by_offset(n, false), latest_by_offset(s, 2, false) => c|NULL|[NULL, c]; NULL|NULL|[NULL]
        latest_by_offset(named_struct('n', n, 'a', [s])) => {n: NULL, a: [c]}; {n: NULL, a: [NULL]}
        collect_list(n), collect_set(s) => [NULL, 3, 7, 3, NULL]|[b, a, NULL, c]; [NULL]|[NULL]
        topk(n, 3), topkdistinct(n, 3), topk(s, 1) => [7, 3, 3]|[7, 3]|[c]; []|[]|[]
        histogram(s) => {a: 1, b: 2, c: 1}; {}
        round(stddev_sample(n), 2), round(correlation(n, -n), 2) => 2.31|-1.0; NULL|NULL
        topk(n, k) !! TOPK takes a value and a positive integer literal
        latest_by_offset(n, 0) !! positive integer literal
        sum(s) !! SUM takes one number, not (STRING)";
    check(cases, ROWS);
}

#[test]
fn sum_overflow_is_an_error() {
    let cases = "
        sum(n) !! SUM overflows BIGINT
        sum(DISTINCT n) !! SUM overflows BIGINT
        sum(n) FILTER (WHERE n > 1) => 9223372036854775807
        sum(CAST('60000000000000000000000000000000000000' AS DECIMAL(38, 0)) + n) !! SUM overflows DECIMAL";
    check(
        cases,
        "FROM (VALUES (0, 9223372036854775807), (0, 1)) t(k, n)",
    );
    check(
        cases,
        "FROM (VALUES (0, 9223372036854775807), (0, 1)) t(k, n) GROUP BY k",
    );
}

fn call(name: &str, values: &ArrayRef, count: Option<i64>) -> AggregateFunctionExpr {
    let schema = Arc::new(Schema::new(vec![Field::new(
        "v",
        values.data_type().clone(),
        true,
    )]));
    let arguments = [col("v", &schema).unwrap()]
        .into_iter()
        .chain(count.map(lit));
    let call = AggregateExprBuilder::new(STATE.udaf(name).unwrap(), arguments.collect());
    call.schema(schema).alias(name).build().unwrap()
}

fn inputs() -> (ArrayRef, ArrayRef) {
    let numbers = Int64Array::from(vec![Some(4), None, Some(9), Some(4), Some(1), None]);
    let strings = StringArray::from(vec![Some("a"), None, Some("b"), Some("a"), Some("c"), None]);
    (Arc::new(numbers), Arc::new(strings))
}

#[test]
fn restoring_a_state_after_every_row_changes_no_result() {
    let (numbers, strings) = inputs();
    let plain = [
        "sum",
        "earliest_by_offset",
        "latest_by_offset",
        "collect_list",
        "collect_set",
        "count_distinct",
    ];
    let counted = [
        "earliest_by_offset",
        "latest_by_offset",
        "topk",
        "topkdistinct",
    ];
    let calls = plain.map(|it| (it, &numbers, None)).into_iter();
    let calls = calls.chain(counted.map(|it| (it, &numbers, Some(3))));
    for (name, values, count) in calls.chain([("histogram", &strings, None)]) {
        let call = call(name, values, count);
        let mut restored = call.create_accumulator().unwrap();
        for row in 0..values.len() {
            restored.update_batch(&[values.slice(row, 1)]).unwrap();
            let state: Vec<_> = restored
                .state()
                .unwrap()
                .iter()
                .map(|it| it.to_array().unwrap())
                .collect();
            let fields = call.state_fields().unwrap();
            assert!(
                state
                    .iter()
                    .map(|it| it.data_type())
                    .eq(fields.iter().map(|it| it.data_type()))
            );
            restored = call.create_accumulator().unwrap();
            restored.merge_batch(&state).unwrap();
        }
        let mut direct = call.create_accumulator().unwrap();
        direct.update_batch(std::slice::from_ref(values)).unwrap();
        assert_eq!(
            restored.evaluate().unwrap(),
            direct.evaluate().unwrap(),
            "{name}"
        );
    }
}

#[test]
fn retracting_rows_leaves_the_result_of_the_others() {
    let (numbers, strings) = inputs();
    for (name, values) in [
        ("sum", &numbers),
        ("collect_list", &numbers),
        ("histogram", &strings),
    ] {
        let call = call(name, values, None);
        let mut sliding = call.create_sliding_accumulator().unwrap();
        sliding.update_batch(std::slice::from_ref(values)).unwrap();
        for row in 0..values.len() {
            sliding.retract_batch(&[values.slice(row, 1)]).unwrap();
            let mut others = call.create_accumulator().unwrap();
            others
                .update_batch(&[values.slice(row + 1, values.len() - row - 1)])
                .unwrap();
            assert_eq!(
                sliding.evaluate().unwrap(),
                others.evaluate().unwrap(),
                "{name}"
            );
        }
    }
}
