//! Writes rows as lines of JSON.

use datafusion::arrow::array::{BooleanArray, RecordBatch};
use ottla_cli::escape_json;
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
