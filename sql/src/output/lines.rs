//! Writes rows as lines of CSV or JSON.

use std::borrow::Cow;

use datafusion::arrow::array::{Array, BooleanArray, RecordBatch};
use datafusion::arrow::datatypes::Schema;
use ottla_cli::{escape, escape_json};
use ottla_sql_formats::display;

/// The member or column that marks a tombstone. No unquoted name can be equal to it.
pub(super) const DELETED: &str = "$deleted";

/// One object per row. Control characters are always escaped, which keeps the values.
pub(super) fn json(rows: &RecordBatch, deleted: Option<&BooleanArray>) -> String {
    let mut text = String::new();
    for row in 0..rows.num_rows() {
        text += &escape_json(&display::json_object(rows, row));
        if deleted.is_some_and(|it| it.value(row)) {
            text.pop();
            text += &format!(",\"{DELETED}\":true}}");
        }
        text.push('\n');
    }
    text
}

pub(super) fn csv_header(schema: &Schema, is_terminal: bool) -> String {
    let names = schema
        .fields()
        .iter()
        .map(|it| csv_field(it.name(), is_terminal));
    names.collect::<Vec<_>>().join(",") + "\n"
}

/// RFC 4180 with line feeds. A null is an empty field, and an empty string has quotes.
pub(super) fn csv(rows: &RecordBatch, is_terminal: bool) -> String {
    let nulls: Vec<_> = rows.columns().iter().map(|it| it.logical_nulls()).collect();
    let mut text = String::new();
    for row in 0..rows.num_rows() {
        for (index, (column, nulls)) in rows.columns().iter().zip(&nulls).enumerate() {
            if 0 < index {
                text.push(',');
            }
            if nulls.as_ref().is_none_or(|it| it.is_valid(row)) {
                text += &csv_field(&display::text(column, row), is_terminal);
            }
        }
        text.push('\n');
    }
    text
}

fn csv_field(value: &str, is_terminal: bool) -> Cow<'_, str> {
    let value = if is_terminal {
        escape(value)
    } else {
        value.into()
    };
    match value.is_empty() || value.contains([',', '"', '\n', '\r']) {
        true => format!("\"{}\"", value.replace('"', "\"\"")).into(),
        false => value,
    }
}
