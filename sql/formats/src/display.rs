//! Prints the values of any Arrow type for users.
//!
//! In JSON, a decimal is a number with all its digits, binary data is a Base64 string, and dates,
//! times and timestamps are ISO 8601 strings.

use datafusion::arrow::array::{Array, RecordBatch};

use crate::json::{Style, write, write_plain, write_string};
use crate::view::View;

/// A value for a table's cell: `NULL`, a string without quotes, or JSON if the value is nested.
pub fn text(array: &dyn Array, row: usize) -> String {
    string(|out| write_plain(View::new(array).get(row), Style::Display, out))
}

/// A value as JSON.
pub fn json(array: &dyn Array, row: usize) -> String {
    string(|out| write(View::new(array).get(row), Style::Display, out))
}

/// A row as a JSON array.
pub fn json_array(rows: &RecordBatch, row: usize) -> String {
    json_row(rows, row, *b"[]", |_, _| {})
}

/// A row as a JSON object, with the names of the columns.
pub fn json_object(rows: &RecordBatch, row: usize) -> String {
    json_row(rows, row, *b"{}", |name, out| {
        write_string(name, out);
        out.push(b':');
    })
}

fn json_row(
    rows: &RecordBatch,
    row: usize,
    [opening, closing]: [u8; 2],
    label: fn(&str, &mut Vec<u8>),
) -> String {
    string(|out| {
        out.push(opening);
        for (index, column) in rows.columns().iter().enumerate() {
            out.extend((0 < index).then_some(b','));
            label(rows.schema_ref().field(index).name(), out);
            write(View::new(column).get(row), Style::Display, out);
        }
        out.push(closing);
    })
}

fn string(write: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::new();
    write(&mut out);
    String::from_utf8(out).expect("the writers append only text")
}
