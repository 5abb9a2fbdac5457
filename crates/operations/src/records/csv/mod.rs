//! Turns the rows of a CSV file into records whose values are JSON objects.
//!
//! [`Table::read`] checks the whole file and finds the type of each column. [`Table::records`] then
//! reads it again. Both hold one row at a time.
//!
//! Invariant: a cell becomes a number only if that keeps its meaning, or a schema requires it. In
//! doubt, a cell stays text, and a row is an error.

mod cells;
mod header;
mod rows;
#[cfg(test)]
mod tests;

use std::io::{Read, Seek};
use std::str::FromStr;

use encoding_rs::Encoding;
use ottla_machine::quoted;
use ottla_schema_client::formats::Field;

use self::cells::{Number, Survey, decimal_mark, write_cell};
use self::header::{Header, find};
use self::rows::{Dialect, Row, Rows};
use super::json::write_string;
use super::record::Draft;
use crate::units::count;

/// The labels that spreadsheets and people give a row of sums.
const TOTALS: [&str; 7] = [
    "total",
    "totals",
    "grand total",
    "sum",
    "summe",
    "gesamt",
    "ergebnis",
];

/// A file that can be read more than once.
pub trait Source: Read + Seek {}

impl<T: Read + Seek> Source for T {}

/// The number of a line, and what is wrong there.
pub type BadLine = (usize, String);

/// A character encoding, by one of its names on the web.
#[derive(Clone, Copy, Debug)]
pub struct Charset(&'static Encoding);

impl FromStr for Charset {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Charset, Self::Err> {
        let found = Encoding::for_label_no_replacement(name.as_bytes());
        found.map(Charset).ok_or(
            "expected an encoding such as windows-1252, windows-1251, macintosh, shift_jis or gbk",
        )
    }
}

/// What the user has specified about a file.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// An ASCII character other than a quote or a line break. By default, the file shows it.
    pub delimiter: Option<u8>,
    /// The encoding of a file without a byte order mark. The default is UTF-8 or UTF-16.
    pub encoding: Option<Charset>,
    /// `.` or `,`. By default, the file shows it.
    pub decimal_mark: Option<char>,
    /// The number of lines before the table.
    pub skip_lines: usize,
    /// The last line of the table, if a footer follows it.
    pub last_line: Option<usize>,
    /// The names of the columns, if the table has no header. An empty name leaves its column out.
    pub columns: Vec<String>,
    /// The column with the keys.
    pub key_column: Option<String>,
    /// The columns whose cells stay strings.
    pub text_columns: Vec<String>,
    /// Whether a row may have fewer cells than the header.
    pub pad_rows: bool,
}

/// A file whose rows are all well-formed.
pub struct Table {
    source: Box<dyn Source>,
    layout: Layout,
    warnings: Vec<String>,
}

/// How to read the rows and convert their cells.
struct Layout {
    dialect: Dialect,
    header: Header,
    /// The position of each cell that is part of the value, and the field that it fills.
    fields: Vec<(usize, Field)>,
    key: Option<usize>,
    /// `None` if the file does not show it.
    decimal_mark: Option<char>,
}

impl Table {
    /// Reads the whole file. `schema` has the fields of the values' schema, if there is one.
    pub fn read(
        mut source: Box<dyn Source>,
        options: &Options,
        schema: &[Field],
    ) -> Result<Table, BadLine> {
        let mut dialect = Dialect::detect(&mut *source, options)?;
        let mut rows = Rows::open(&mut *source, dialect)?;
        let header = Header::read(&mut rows, options)?;
        dialect.skip_lines = dialect.skip_lines.max(rows.lines_read());
        let key = options.key_column.as_ref();
        let key = key.map(|name| header.position(name)).transpose()?;
        let mut text_columns = Vec::new();
        for name in &options.text_columns {
            text_columns.push(header.position(name)?);
        }

        let mut warnings = Vec::new();
        let surveys = survey(&header, &mut rows, options, &mut warnings)?;
        let (shown_mark, is_settled) = decimal_mark(&surveys, dialect.delimiter);
        let decimal_mark = options.decimal_mark.or(shown_mark);
        let guessed_mark = shown_mark.filter(|_| !is_settled && options.decimal_mark.is_none());

        let mut fields = Vec::new();
        let declared_names: Vec<String> = schema.iter().map(|it| it.name.clone()).collect();
        for (at, name) in header.names.iter().enumerate() {
            let declared = find(&declared_names, name).map(|it| &schema[it]);
            let is_only_key = key == Some(at) && declared.is_none() && !schema.is_empty();
            if name.is_empty() || is_only_key {
                continue;
            }
            let mut field = declared.cloned().unwrap_or_else(|| Field {
                name: name.clone(),
                is_untyped: true,
                takes_null: schema.is_empty(),
                ..Field::default()
            });
            if text_columns.contains(&at) {
                field.takes_string = true;
            } else if field.is_untyped {
                let reason = surveys[at].infer(decimal_mark, &mut field);
                let name = quoted(name);
                warnings.extend(reason.map(|why| format!("column {name} stays text, {why}")));
            }
            if field.takes_number && !field.takes_string {
                let doubt = guessed_mark.and_then(|mark| surveys[at].doubt(mark));
                warnings.extend(doubt.map(|why| format!("column {} {why}", quoted(name))));
            }
            fields.push((at, field));
        }
        let layout = Layout {
            dialect,
            header,
            fields,
            key,
            decimal_mark,
        };
        Ok(Table {
            source,
            layout,
            warnings,
        })
    }

    /// The skipped rows, and the columns that the user may have expected to be read otherwise.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Reads the file from its start. Each record comes with the first line of its row.
    pub fn records(
        &mut self,
    ) -> Result<impl Iterator<Item = Result<(usize, Draft), BadLine>>, BadLine> {
        let layout = &self.layout;
        let mut rows = Rows::open(&mut *self.source, layout.dialect)?;
        let rows =
            std::iter::from_fn(move || layout.header.next_row(&mut rows, &mut 0).transpose());
        Ok(rows.map(move |row| {
            let row = row?;
            let draft = layout.draft(&row).map_err(|why| (row.line, why))?;
            Ok((row.line, draft))
        }))
    }
}

/// Checks all rows, and describes each column.
fn survey(
    header: &Header,
    rows: &mut Rows<'_>,
    options: &Options,
    warnings: &mut Vec<String>,
) -> Result<Vec<Survey>, BadLine> {
    let mut surveys = vec![Survey::default(); header.names.len()];
    let mut last = None;
    let mut repeats = 0;
    while let Some(row) = header.next_row(rows, &mut repeats)? {
        for (survey, cell) in surveys.iter_mut().zip(&row.cells) {
            survey.add(row.line, cell);
        }
        last = Some(row);
    }
    if repeats > 0 {
        let skipped = count(repeats, "row");
        warnings.push(format!("skipped {skipped} equal to the header"));
    }
    match last {
        Some(row) if options.last_line.is_none() && has_totals(&row) => {
            let why = format!(
                "the last row looks like totals: --last-line {} leaves it out, and --last-line {} \
                 sends it",
                row.line - 1,
                rows.lines_read()
            );
            Err((row.line, why))
        }
        _ => Ok(surveys),
    }
}

/// Whether a row has only a label such as `Total`, and numbers.
fn has_totals(row: &Row) -> bool {
    let mut cells = row
        .cells
        .iter()
        .map(|it| it.trim())
        .filter(|it| !it.is_empty());
    let label = cells.next().unwrap_or_default().to_lowercase();
    TOTALS.contains(&label.trim_end_matches(':')) && cells.all(|it| Number::parse(it).is_some())
}

impl Layout {
    fn draft(&self, row: &Row) -> Result<Draft, String> {
        let mut value = vec![b'{'];
        for (at, field) in &self.fields {
            let cell = &row.cells[*at];
            if cells::is_omitted(cell, field) {
                continue;
            }
            if value.len() > 1 {
                value.push(b',');
            }
            write_string(&field.name, &mut value);
            value.push(b':');
            write_cell(cell, field, self.decimal_mark, &mut value)?;
        }
        value.push(b'}');
        let key = self.key.map(|at| &row.cells[at]);
        Ok(Draft {
            key: key.filter(|it| !it.is_empty()).map(|it| it.clone().into()),
            value: Some(value),
            ..Draft::default()
        })
    }
}
