//! The names of a table's columns, and the rows that fit them.

use std::collections::BTreeSet;

use ottla_machine::quoted;

use super::cells::Number;
use super::rows::{Row, Rows};
use super::{BadLine, Options};
use crate::units::count;

/// The most names that a message lists.
const LISTED: usize = 20;

const RENAME: &str = "rename it in the file, or replace the header with --skip-lines 1 --columns";
const MISREAD: &str = "--skip-lines and --last-line leave out a title and a footer, and --delimiter sets the delimiter";

pub struct Header {
    /// A column with an empty name is left out.
    pub names: Vec<String>,
    /// The line of the header, unless the user has named the columns.
    line: Option<usize>,
    /// Whether a space follows each delimiter, as people type it.
    is_spaced: bool,
    pads_rows: bool,
}

impl Header {
    pub fn read(rows: &mut Rows<'_>, options: &Options) -> Result<Header, BadLine> {
        let mut header = Header {
            names: options.columns.clone(),
            line: None,
            is_spaced: false,
            pads_rows: options.pad_rows,
        };
        if options.columns.is_empty() {
            let missing = || (1, "the file has no header and no rows".to_owned());
            let Row { line, cells, .. } = rows.next_row()?.ok_or_else(missing)?;
            header.is_spaced = cells.len() > 1 && cells[1..].iter().all(|it| it.starts_with(' '));
            header.line = Some(line);
            header.names = cells;
        }
        for name in &mut header.names {
            *name = name.trim().to_owned();
        }
        header.check_names().map_err(|why| header.fault(why))?;
        Ok(header)
    }

    fn fault(&self, why: String) -> BadLine {
        (self.line.unwrap_or(1), why)
    }

    fn check_names(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for name in self.names.iter().filter(|it| !it.is_empty()) {
            let is_year = name
                .parse::<u16>()
                .is_ok_and(|it| (1900..2100).contains(&it));
            if self.line.is_some() && Number::parse(name).is_some() && !is_year {
                return Err(format!(
                    "the first row has the number {name}, so it is no header: name the columns \
                     with --columns A,B,.., and add --skip-lines 1 if it is one"
                ));
            }
            if !seen.insert(name) {
                return Err(format!("column {} occurs twice: {RENAME}", quoted(name)));
            }
        }
        Ok(())
    }

    /// The position of a column that the user has named.
    pub fn position(&self, name: &str) -> Result<usize, BadLine> {
        find(&self.names, name).ok_or_else(|| {
            let names = Vec::from_iter(self.names.iter().take(LISTED).map(|it| quoted(it)));
            let names = names.join(", ");
            let name = quoted(name);
            self.fault(format!(
                "there is no column {name}: the columns are {names}"
            ))
        })
    }

    /// The next row, with one cell for each column. `repeats` counts the skipped headers.
    pub fn next_row(
        &self,
        rows: &mut Rows<'_>,
        repeats: &mut usize,
    ) -> Result<Option<Row>, BadLine> {
        while let Some(mut row) = rows.next_row()? {
            if self.is_repeated_by(&row) {
                *repeats += 1;
                continue;
            }
            self.check_width(&row.cells)
                .map_err(|why| (row.line, why))?;
            row.cells.resize(self.names.len(), String::new());
            if self.is_spaced {
                for (at, cell) in row.cells.iter_mut().enumerate().skip(1) {
                    if cell.starts_with(' ') && row.quoted.binary_search(&at).is_err() {
                        cell.remove(0);
                    }
                }
            }
            return Ok(Some(row));
        }
        Ok(None)
    }

    /// Concatenated files repeat their header. With one column, that may be a value.
    fn is_repeated_by(&self, row: &Row) -> bool {
        self.names.len() > 1 && row.cells.iter().map(|it| it.trim()).eq(&self.names)
    }

    fn check_width(&self, cells: &[String]) -> Result<(), String> {
        let named = self.names.iter().rposition(|it| !it.is_empty());
        let width = named.map_or(0, |last| last + 1);
        let mismatch = |remedy: &str| {
            let cells = count(cells.len(), "cell");
            let columns = count(width, "column");
            Err(format!(
                "the row has {cells}, but the table has {columns}: {remedy}; {MISREAD}"
            ))
        };
        if cells.len() < width && !self.pads_rows {
            return mismatch("--pad-rows treats missing cells as empty");
        }
        for (at, cell) in cells.iter().enumerate() {
            match (self.names.get(at), self.line) {
                _ if cell.trim().is_empty() => {}
                (None, _) => return mismatch("put a cell that contains the delimiter in quotes"),
                (Some(name), Some(line)) if name.is_empty() => {
                    return Err(format!(
                        "column {} has a value, but no name in line {line}: name it in the file, \
                         or replace the header with --columns; {MISREAD}",
                        at + 1
                    ));
                }
                (Some(_), _) => {}
            }
        }
        Ok(())
    }
}

/// The position of a name, or else of the only one that differs as `order_id` and `Order ID` do.
pub fn find(names: &[String], wanted: &str) -> Option<usize> {
    let plain = |name: &str| name.to_lowercase().replace([' ', '_', '-'], "");
    if let Some(exact) = names.iter().position(|it| it == wanted) {
        return Some(exact);
    }
    let wanted = plain(wanted);
    let mut similar = (0..names.len()).filter(|at| plain(&names[*at]) == wanted);
    let first = similar.next()?;
    similar.next().is_none().then_some(first)
}
