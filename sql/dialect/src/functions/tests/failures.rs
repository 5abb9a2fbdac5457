//! The cost of `TRY`, the errors that it must not catch, and casts of random text.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch, StringArray};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{DFSchema, DataFusionError, Result};
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::expr::HigherOrderFunction;
use datafusion::logical_expr::{ColumnarValue, Expr, Volatility, col, create_udf, lambda};

use super::STATE;
use crate::functions::casts::convert;
use crate::functions::null_on_error;
use crate::types::SqlType;

const ROWS: usize = 256;

/// Evaluates a function that fails unless all its values are multiples of 8, with `TRY` and as
/// `ON_ERROR='null'` does. Returns each result with the number of values that the function got.
fn evaluate(error: fn() -> DataFusionError) -> [(Result<ArrayRef>, usize); 2] {
    let received = Arc::new(AtomicUsize::new(0));
    let counter = received.clone();
    let body = move |arguments: &[ColumnarValue]| {
        let values = arguments[0].to_array(1)?;
        counter.fetch_add(values.len(), Relaxed);
        let mut numbers = values.as_primitive::<Int64Type>().values().iter();
        match numbers.all(|it| it % 8 == 0) {
            true => Ok(arguments[0].clone()),
            false => Err(error()),
        }
    };
    let types = vec![DataType::Int64];
    let picky = create_udf(
        "picky",
        types,
        DataType::Int64,
        Volatility::Immutable,
        Arc::new(body),
    );
    let call = picky.call(vec![col("n")]);
    let function = STATE.higher_order_function("try").unwrap();
    let tried = HigherOrderFunction::new(function, vec![lambda(["unused"], call.clone())]);

    let numbers: ArrayRef = Arc::new(Int64Array::from_iter_values(0..ROWS as i64));
    let batch = RecordBatch::try_from_iter([("n", numbers)]).unwrap();
    let schema = DFSchema::try_from(batch.schema()).unwrap();
    let compile = |expr| STATE.create_physical_expr(expr, &schema).unwrap();
    let compiled = [
        compile(Expr::HigherOrderFunction(tried)),
        null_on_error(compile(call)).unwrap(),
    ];
    compiled.map(|expr| {
        let result = expr.evaluate(&batch).and_then(|it| it.into_array(ROWS));
        (result, received.swap(0, Relaxed))
    })
}

#[test]
fn mostly_failing_rows_cost_a_logarithmic_factor() {
    let expected = (0..ROWS as i64).map(|it| (it % 8 == 0).then_some(it));
    let expected = Int64Array::from_iter(expected);
    for (result, received) in evaluate(|| DataFusionError::Execution("odd".into())) {
        assert_eq!(result.unwrap().as_primitive::<Int64Type>(), &expected);
        assert!(received <= ROWS * (1 + ROWS.ilog2() as usize), "{received}");
    }
}

#[test]
fn errors_of_io_and_memory_are_neither_caught_nor_repeated() {
    fn io() -> DataFusionError {
        DataFusionError::IoError(std::io::Error::other("the process died"))
    }
    let errors: [fn() -> DataFusionError; 5] = [
        io,
        || io().context("in a call"),
        || DataFusionError::External(Box::new(Arc::new(io()))),
        || ArrowError::from(io()).into(),
        || DataFusionError::ResourcesExhausted("no memory".into()),
    ];
    for (result, received) in errors.into_iter().flat_map(evaluate) {
        assert!(result.is_err());
        assert_eq!(received, ROWS);
    }
}

#[test]
fn casts_of_mutated_text_never_panic_and_agree_with_try_cast() {
    let mut seed = 75u64;
    let mut below = move |limit: usize| {
        seed = seed.wrapping_mul(6364136223846793005).wrapping_add(1);
        (seed >> 33) as usize % limit
    };
    let samples = ["2026-01-31T12:00:00.5+01:00", "12:00:00", "true", "yes"];
    let alphabet: Vec<char> = "09-:TZ+ é😀".chars().collect();
    let types = [
        SqlType::Boolean,
        SqlType::Date,
        SqlType::Time,
        SqlType::Timestamp,
    ];
    let mut accepted = 0;
    for _ in 0..1000 {
        let mut text: Vec<char> = samples[below(samples.len())].chars().collect();
        text.truncate(below(text.len() + 1));
        for _ in 0..below(3) {
            text.insert(below(text.len() + 1), alphabet[below(alphabet.len())]);
        }
        let text: ArrayRef = Arc::new(StringArray::from(vec![String::from_iter(text)]));
        for to in types.iter().map(SqlType::to_arrow) {
            let tried = convert(&text, &to, true).unwrap();
            match convert(&text, &to, false) {
                Ok(value) => assert_eq!(&value, &tried, "{text:?}"),
                Err(_) => assert!(tried.is_null(0), "{text:?}"),
            }
            accepted += usize::from(to != DataType::Boolean && tried.is_valid(0));
        }
    }
    assert!(accepted > 50, "{accepted}");
}
