//! Prints the values of any Arrow type for users.
//!
//! In JSON, a decimal is a number with all its digits, binary data is a Base64 string, and dates,
//! times and timestamps are ISO 8601 strings.

use datafusion::arrow::array::{Array, RecordBatch};
use datafusion::arrow::util::display::array_value_to_string;

/// A value for a table's cell: `NULL`, a string without quotes, or JSON if the value is nested.
pub fn text(array: &dyn Array, row: usize) -> String {
    array_value_to_string(array, row).unwrap_or_else(|error| error.to_string())
}

/// A value as JSON.
pub fn json(array: &dyn Array, row: usize) -> String {
    serde_json::Value::from(text(array, row)).to_string()
}

/// A row as a JSON array.
pub fn json_array(rows: &RecordBatch, row: usize) -> String {
    let values: Vec<_> = rows.columns().iter().map(|it| json(it, row)).collect();
    format!("[{}]", values.join(","))
}

/// A row as a JSON object, with the names of the columns.
pub fn json_object(rows: &RecordBatch, row: usize) -> String {
    let members = rows.schema_ref().fields().iter().zip(rows.columns());
    let members = members.map(|(field, it)| {
        let name = serde_json::Value::from(field.name().as_str());
        format!("{name}:{}", json(it, row))
    });
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}
