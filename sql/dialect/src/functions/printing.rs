//! Prints values as ksqlDB does, for casts to `STRING` and for JSON.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::Result;

use super::elements::Elements;
use crate::types::SqlType;

/// Whether Arrow prints the values of a type in another way, or not at all.
pub(super) fn differs_from_arrow(data_type: &DataType) -> bool {
    use DataType::{Float64, List, Map, Struct, Timestamp};
    matches!(
        data_type,
        Float64 | Timestamp(..) | List(_) | Map(..) | Struct(_)
    )
}

/// Prints each value that is not null.
pub(super) fn print(array: &ArrayRef, options: &CastOptions) -> Result<StringArray> {
    Ok(match array.data_type() {
        DataType::Float64 => {
            let doubles = array.as_primitive::<Float64Type>();
            doubles.iter().map(|it| it.map(double)).collect()
        }
        DataType::Timestamp(..) => {
            let times = cast_with_options(array, &SqlType::Timestamp.to_arrow(), options)?;
            let texts = cast_with_options(&times, &DataType::Utf8, options)?;
            let with_fraction = |text: &str| match text.contains('.') {
                true => text.to_owned(),
                false => format!("{text}.000"),
            };
            let texts = texts.as_string::<i32>().iter();
            texts.map(|it| it.map(with_fraction)).collect()
        }
        DataType::List(_) | DataType::Map(..) => collections(array, options)?,
        DataType::Struct(_) => structs(array, options)?,
        _ => {
            let texts = cast_with_options(array, &DataType::Utf8, options)?;
            texts.as_string::<i32>().clone()
        }
    })
}

/// The format of Java's `Double.toString`.
fn double(number: f64) -> String {
    if number.is_infinite() {
        let sign = if number < 0.0 { "-" } else { "" };
        return format!("{sign}Infinity");
    }
    if number == 0.0 || number.is_nan() || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    match text.contains('.') {
        true => text,
        false => text.replace('E', ".0E"),
    }
}

fn print_all(columns: &[ArrayRef], options: &CastOptions) -> Result<Vec<StringArray>> {
    columns.iter().map(|it| print(it, options)).collect()
}

/// Gives `[1, null]` and `{a=1, b=null}`.
fn collections(array: &ArrayRef, options: &CastOptions) -> Result<StringArray> {
    let elements = Elements::of(array)?;
    let columns = print_all(&elements.columns, options)?;
    let element = |position: usize| {
        let parts = columns.iter().map(|it| match it.is_valid(position) {
            true => it.value(position),
            false => "null",
        });
        parts.collect::<Vec<_>>().join("=")
    };
    let row = |row: usize| {
        let inner = elements.range(row).map(element).collect::<Vec<_>>();
        match columns.len() {
            1 => format!("[{}]", inner.join(", ")),
            _ => format!("{{{}}}", inner.join(", ")),
        }
    };
    let rows = 0..array.len();
    Ok(rows.map(|it| array.is_valid(it).then(|| row(it))).collect())
}

/// Gives `Struct{A=1,B=x}`, without the fields that are null.
fn structs(array: &ArrayRef, options: &CastOptions) -> Result<StringArray> {
    let structs = array.as_struct();
    let columns = print_all(structs.columns(), options)?;
    let row = |row: usize| {
        let fields = structs.fields().iter().zip(&columns);
        let present = fields.filter(|(_, values)| values.is_valid(row));
        let texts = present.map(|(it, values)| format!("{}={}", it.name(), values.value(row)));
        format!("Struct{{{}}}", texts.collect::<Vec<_>>().join(","))
    };
    let rows = 0..array.len();
    Ok(rows.map(|it| array.is_valid(it).then(|| row(it))).collect())
}
