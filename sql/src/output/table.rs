//! Aligns rows that arrive in parts.
//!
//! The first rows wait, so that they set the widths. A later, wider cell widens its column from
//! there on.

use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::datatypes::Schema;
use ottla_cli::escape;
use ottla_sql_formats::display;
use unicode_width::UnicodeWidthStr;

/// A longer cell does not widen its column, so that one long value cannot blow up every row.
const MAX_COLUMN_WIDTH: usize = 100;

pub(super) struct Table {
    /// The width of each column, and whether it is right-aligned.
    layout: Vec<(usize, bool)>,
    /// The header, until it is printed, and the rows that are not printed.
    waiting: Vec<Vec<String>>,
}

impl Table {
    pub(super) fn new(schema: &Schema) -> Table {
        let fields = schema.fields().iter();
        let mut table = Table {
            layout: fields
                .clone()
                .map(|it| (0, it.data_type().is_numeric()))
                .collect(),
            waiting: Vec::new(),
        };
        table.add(fields.map(|it| it.name().clone()));
        table
    }

    fn add(&mut self, cells: impl Iterator<Item = String>) {
        let cells: Vec<String> = cells.map(|it| escape(&it).into_owned()).collect();
        for (cell, (width, _)) in cells.iter().zip(&mut self.layout) {
            let own = Some(cell.width()).filter(|it| *it <= MAX_COLUMN_WIDTH);
            *width = own.unwrap_or(0).max(*width);
        }
        self.waiting.push(cells);
    }

    pub(super) fn add_rows(&mut self, rows: &RecordBatch, deleted: Option<&BooleanArray>) {
        for row in 0..rows.num_rows() {
            let is_deleted = deleted.is_some_and(|it| it.value(row));
            self.add(
                rows.columns()
                    .iter()
                    .map(|it| match is_deleted && it.is_null(row) {
                        true => "<TOMBSTONE>".to_owned(),
                        false => display::text(it, row),
                    }),
            );
            // A row of only keys has no other way to show its deletion.
            if is_deleted && rows.columns().iter().all(|it| it.is_valid(row)) {
                self.waiting
                    .last_mut()
                    .into_iter()
                    .for_each(|it| it.push("<TOMBSTONE>".into()));
            }
        }
    }

    pub(super) fn waiting_lines(&self) -> usize {
        self.waiting.len()
    }

    /// The lines that have not been taken.
    pub(super) fn take(&mut self) -> String {
        let mut text = String::new();
        for cells in self.waiting.drain(..) {
            for (index, cell) in cells.iter().enumerate() {
                let (width, is_numeric) = self.layout.get(index).copied().unwrap_or_default();
                let padding = " ".repeat(width.saturating_sub(cell.width()));
                let is_last = index + 1 == cells.len();
                text.extend(match (is_numeric, is_last) {
                    (true, _) => [&padding, cell.as_str()],
                    (false, false) => [cell.as_str(), &padding],
                    (false, true) => [cell.as_str(), ""],
                });
                text += if is_last { "\n" } else { "  " };
            }
        }
        text
    }
}
