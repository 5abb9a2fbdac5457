//! The numeric functions that DataFusion lacks, or computes differently.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, ArrowNativeTypeOp, AsArray, PrimitiveArray};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, Float64Type, Int64Type,
};
use datafusion::common::{Result, exec_datafusion_err, plan_err};

use super::casts::convert;
use super::elements::{Elements, element_types};
use super::parameter::Parameter::{self, Any, Double, Integer, Number, Syntax};
use super::parameter::type_name;
use super::row::{Row, Value, check_length};
use super::scalar::{Batch, Body, Function};

const UNIT: Parameter = Syntax(|unit| earth_radius(unit).map(drop));

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("round", &[Number, Integer], Body::Batch(rounded_type, round)).optional(1),
    Function::new("sign", &[Double], Body::Int(|row| Ok(row.double(0)?.partial_cmp(&0.0).map_or(0, |it| it as i32)))),
    Function::new("sqrt", &[Double], Body::Double(|row| Ok(row.double(0)?.sqrt()))),
    Function::new("power", &[Double, Double], Body::Double(|row| Ok(row.double(0)?.powf(row.double(1)?)))),
    Function::new("log", &[Double, Double], Body::Double(logarithm)).optional(1),
    Function::new("geo_distance", &[Double, Double, Double, Double, UNIT], Body::Double(distance)).optional(1),
    Function::new("generate_series", &[Integer; 3], Body::BigInts(series)).optional(1),
];

/// `TRUNC` with places, for a number that is not a decimal.
pub(super) static TRUNCATE: Function = Function::new(
    "trunc",
    &[Double, Integer],
    Body::Double(|row| cut_digits(row, truncate_digits)),
);
/// The sum of an array's elements, for `SUM_LIST`.
pub(super) static ARRAY_TOTAL: Function =
    Function::new("sum_list", &[Any], Body::Batch(total_type, totals));

fn logarithm(row: &Row) -> Value<f64> {
    if !row.has(1) {
        return Ok(row.double(0)?.log10());
    }
    let base = row.double(0)?;
    let value = row.double(1)?;
    Ok(if base <= 0.0 || base == 1.0 {
        f64::NAN
    } else if value == 0.0 {
        f64::NEG_INFINITY
    } else {
        value.ln() / base.ln()
    })
}

fn total_type(types: &[DataType]) -> Result<DataType> {
    match element_types(&types[0])[..] {
        [DataType::Decimal128(_, scale)] => {
            Ok(DataType::Decimal128(DECIMAL128_MAX_PRECISION, *scale))
        }
        [it] if it.is_integer() => Ok(DataType::Int64),
        [it] if it.is_floating() => Ok(DataType::Float64),
        _ => plan_err!(
            "SUM_LIST takes an ARRAY of numbers, not {}",
            type_name(&types[0])
        ),
    }
}

fn totals(arguments: &[ArrayRef], result: &DataType) -> Result<ArrayRef> {
    let elements = Elements::of(&arguments[0])?;
    match result {
        DataType::Int64 => add_elements::<Int64Type>(&elements, result),
        DataType::Float64 => add_elements::<Float64Type>(&elements, result),
        _ => add_elements::<Decimal128Type>(&elements, result),
    }
}

fn add_elements<T: ArrowPrimitiveType>(elements: &Elements, result: &DataType) -> Result<ArrayRef> {
    let numbers = convert(&elements.columns[0], result, false)?;
    let mut numbers = numbers.as_primitive::<T>().iter();
    let overflow = |_| exec_datafusion_err!("SUM_LIST overflows {}", type_name(result));
    let mut totals = Vec::with_capacity(elements.rows());
    for row in 0..elements.rows() {
        let mut total = None;
        for number in numbers.by_ref().take(elements.range(row).len()).flatten() {
            let sum = number.add_checked(total.unwrap_or(T::Native::ZERO));
            total = Some(sum.map_err(overflow)?);
        }
        totals.push(total);
    }
    let totals = PrimitiveArray::<T>::from_iter(totals);
    Ok(Arc::new(totals.with_data_type(result.clone())))
}

fn rounded_type(types: &[DataType]) -> Result<DataType> {
    Ok(match *types {
        [DataType::Float64] => DataType::Int64,
        [DataType::Decimal128(precision, scale @ 1..)] => {
            DataType::Decimal128(precision - scale as u8 + 1, 0)
        }
        [DataType::Decimal128(precision, scale), _] => {
            DataType::Decimal128(DECIMAL128_MAX_PRECISION.min(precision + 1), scale)
        }
        _ => types[0].clone(),
    })
}

/// A tie rounds toward positive infinity, whereas DataFusion rounds it away from zero.
fn round(arguments: &[ArrayRef], result: &DataType) -> Result<ArrayRef> {
    let strict = CastOptions {
        safe: false,
        ..CastOptions::default()
    };
    let mut arguments = arguments.to_vec();
    if arguments[0].data_type().is_integer() {
        arguments[0] = cast_with_options(&arguments[0], &DataType::Decimal128(20, 0), &strict)?;
    }
    let batch = Batch {
        name: "round",
        arguments: &arguments,
        rows: arguments[0].len(),
    };
    let rounded = match *arguments[0].data_type() {
        DataType::Decimal128(_, scale) => {
            let widest = DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale);
            let rounded = batch.primitives::<Decimal128Type>(&widest, &|row| {
                let dropped = i64::from(scale).saturating_sub(row.integer_or(1, 0)?);
                Ok(round_digits(row.primitive::<Decimal128Type>(0)?, dropped))
            })?;
            let decimals = rounded.as_primitive::<Decimal128Type>();
            decimals.validate_decimal_precision(DECIMAL128_MAX_PRECISION)?;
            rounded
        }
        _ => batch.primitives::<Float64Type>(&DataType::Float64, &round_double)?,
    };
    Ok(cast_with_options(&rounded, result, &strict)?)
}

/// Rounds a number of at most 38 digits so that its last `dropped` digits are zero.
fn round_digits(number: i128, dropped: i64) -> i128 {
    match 10i128.checked_pow(dropped.clamp(0, 39) as u32) {
        Some(unit) => (number + unit / 2).div_euclid(unit) * unit,
        None => 0,
    }
}

fn truncate_digits(number: i128, dropped: i64) -> i128 {
    let unit = 10i128.checked_pow(dropped.clamp(0, 39) as u32);
    unit.map_or(0, |unit| number / unit * unit)
}

fn round_double(row: &Row) -> Value<f64> {
    let (number, places) = (row.double(0)?, row.integer_or(1, 0)?);
    if places == 0 {
        let floor = number.floor();
        return Ok(if number - floor < 0.5 {
            floor
        } else {
            floor + 1.0
        });
    }
    cut_digits(row, round_digits)
}

/// This works on the printed digits: 1.005 is slightly less in binary, but must round to 1.01.
fn cut_digits(row: &Row, cut: fn(i128, i64) -> i128) -> Value<f64> {
    let number = row.double(0)?;
    let places = row.integer(1)?;
    let printed = format!("{number:e}");
    let rounded = printed.split_once('e').and_then(|(mantissa, exponent)| {
        let fraction = mantissa.split_once('.').map_or(0, |it| it.1.len() as i64);
        let scale = fraction - exponent.parse::<i64>().ok()?;
        let digits = cut(
            mantissa.replace('.', "").parse().ok()?,
            scale.saturating_sub(places),
        );
        format!("{digits}e{}", -scale).parse().ok()
    });
    // Infinity and NaN have no digits.
    Ok(rounded.unwrap_or(number))
}

fn earth_radius(unit: &str) -> Result<f64, String> {
    match unit.to_ascii_lowercase().as_str() {
        "km" | "kilometer" | "kilometers" | "kilometre" | "kilometres" => Ok(6371.0),
        "mi" | "mile" | "miles" => Ok(3959.0),
        _ => Err(format!(
            "'{unit}' is not a unit of distance; use 'KM' or 'miles'"
        )),
    }
}

/// The haversine formula.
fn distance(row: &Row) -> Value<f64> {
    let angle = |argument, limit: f64| -> Value<f64> {
        match row.double(argument)? {
            degrees if degrees.abs() <= limit => Ok(degrees.to_radians()),
            degrees => {
                Err(format!("the coordinate {degrees} is not within ±{limit} degrees").into())
            }
        }
    };
    let (from, to) = (
        (angle(0, 90.0)?, angle(1, 180.0)?),
        (angle(2, 90.0)?, angle(3, 180.0)?),
    );
    let haversine = |angle: f64| (angle / 2.0).sin().powi(2);
    let central = haversine(to.0 - from.0) + from.0.cos() * to.0.cos() * haversine(to.1 - from.1);
    let radius = earth_radius(row.text_or(4, "km").unwrap_or("km"))?;
    Ok(2.0 * central.min(1.0).sqrt().asin() * radius)
}

fn series(row: &Row) -> Value<Vec<i64>> {
    let (start, end) = (i128::from(row.integer(0)?), i128::from(row.integer(1)?));
    let step = i128::from(row.integer_or(2, if end < start { -1 } else { 1 })?);
    if step == 0 {
        return Err("the step must not be zero".to_owned().into());
    }
    let count = ((end - start) * step.signum()).div_euclid(step.abs()) + 1;
    let count = check_length(count.max(0) as u128)?;
    Ok((0..count as i128)
        .map(|index| (start + index * step) as i64)
        .collect())
}
