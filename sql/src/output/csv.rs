//! Writes rows as CSV: RFC 4180 with line feeds. A null is an empty field, and an empty string has
//! quotes.
//!
//! A spreadsheet interprets every field, even one in quotes: it runs `=1+1`, and turns `00123` into
//! a number. So such text gets an apostrophe, and removing one leading apostrophe restores it.

use std::borrow::Cow;

use datafusion::arrow::array::{Array, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Schema};
use ottla_cli::escape;
use ottla_sql_formats::display;

/// The first characters of formulas, with their full-width forms.
const FORMULA: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
/// The characters besides digits in numbers, amounts, dates and times.
const PUNCTUATION: &str = ".,:/-+%()'$€£¥ \u{a0}";
const MONTHS: &str = "january february march april may june july august september october \
                      november december";

#[derive(Clone, Copy)]
pub(super) struct Csv {
    /// Text stays as it is.
    pub(super) is_raw: bool,
    pub(super) is_terminal: bool,
}

impl Csv {
    pub(super) fn header(self, schema: &Schema) -> String {
        let names = schema.fields().iter();
        let names = names.map(|it| self.field(it.name(), &DataType::Utf8));
        names.collect::<Vec<_>>().join(",") + "\n"
    }

    pub(super) fn rows(self, rows: &RecordBatch) -> String {
        let nulls: Vec<_> = rows.columns().iter().map(|it| it.logical_nulls()).collect();
        let mut text = String::new();
        for row in 0..rows.num_rows() {
            let start = text.len();
            for (index, (column, nulls)) in rows.columns().iter().zip(&nulls).enumerate() {
                if 0 < index {
                    text.push(',');
                }
                if nulls.as_ref().is_none_or(|it| it.is_valid(row)) {
                    text += &self.field(&display::text(column, row), column.data_type());
                }
            }
            // Readers skip a blank line.
            if text.len() == start {
                text += "\"\"";
            }
            text.push('\n');
        }
        text
    }

    fn field<'a>(self, value: &'a str, data_type: &DataType) -> Cow<'a, str> {
        let mut field = match self.is_terminal {
            true => escape(value),
            false => value.into(),
        };
        if !self.is_raw && is_misread(value, data_type) {
            field.to_mut().insert(0, '\'');
        }
        // In many locales, a spreadsheet also splits a line at these.
        let has_separator = !self.is_raw && field.contains([';', '\t']);
        match field.is_empty() || has_separator || field.contains([',', '"', '\n', '\r']) {
            true => format!("\"{}\"", field.replace('"', "\"\"")).into(),
            false => field,
        }
    }
}

/// Whether a spreadsheet would read a value as one of another type.
fn is_misread(value: &str, data_type: &DataType) -> bool {
    if data_type.is_numeric() {
        return value == "-Infinity";
    } else if data_type.is_temporal() || *data_type == DataType::Boolean {
        return value.starts_with(FORMULA);
    }
    let text = value.trim_matches(|it: char| it.is_whitespace() || it.is_control());
    let is_error = text.starts_with('#') && (text.ends_with(['!', '?']) || text == "#N/A");
    value.starts_with(['\'', '\t', '\r', '\n'])
        || text.starts_with(FORMULA)
        || is_error
        || ["true", "false"]
            .iter()
            .any(|it| text.eq_ignore_ascii_case(it))
        || is_number_or_time(text)
}

/// Whether text such as `007`, `1e5`, `50%`, `3/4` or `MAR1` has only the parts of such a value.
fn is_number_or_time(text: &str) -> bool {
    let is_month = |word: &str| {
        let mut starts = MONTHS.split(' ').filter_map(|it| it.get(..word.len()));
        3 <= word.len() && starts.any(|it| it.eq_ignore_ascii_case(word))
    };
    let is_part = |word: &str| match word {
        "e" | "E" => text.starts_with(|it: char| !it.is_alphabetic()),
        "T" => text.contains(':'),
        "am" | "AM" | "pm" | "PM" => true,
        _ => is_month(word),
    };
    let words = text.split(|it: char| it.is_ascii_digit() || PUNCTUATION.contains(it));
    let mut words = words.filter(|it| !it.is_empty());
    text.contains(|it: char| it.is_ascii_digit()) && words.all(is_part)
}
