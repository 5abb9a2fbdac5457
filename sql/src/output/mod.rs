//! Writes the results of a script to standard output or to a file.
//!
//! Invariant: no control character from a record reaches a terminal.

mod csv;
mod file;
mod lines;
mod table;

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use datafusion::arrow::array::{ArrayRef, BooleanArray, RecordBatch};
use datafusion::arrow::datatypes::SchemaRef;
use ottla_cli::{Context, Error, Output, Result};
use ottla_operations::units::count;
use ottla_sql_query::Event;

use self::csv::Csv;
use self::file::OutputFile;
use self::table::Table;
use crate::args::Script;

/// A table prints its first rows once it has this many, or after a moment.
const ALIGNED_ROWS: usize = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Table,
    Json,
    Csv,
    Parquet,
}

/// A result whose rows are arriving.
struct Open {
    schema: SchemaRef,
    is_push: bool,
    table: Table,
    rows: usize,
    started: Instant,
}

pub(crate) struct Results<'a> {
    out: &'a Output,
    format: Format,
    is_raw: bool,
    file: Option<OutputFile>,
    open: Option<Open>,
    /// The results that have started, and the rows of all.
    results: usize,
    rows: usize,
}

fn format_of(path: &Path) -> Result<Format> {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    match extension.to_str() {
        Some("csv") => Ok(Format::Csv),
        Some("json" | "jsonl" | "ndjson") => Ok(Format::Json),
        Some("parquet") => Ok(Format::Parquet),
        _ => Err(
            Error::usage(format!("cannot tell the format of {}", path.display()))
                .hint("End the name with .csv, .jsonl or .parquet."),
        ),
    }
}

impl<'a> Results<'a> {
    pub(crate) fn new(cx: &'a Context, args: &Script) -> Result<Results<'a>> {
        let format = match &args.output {
            Some(path) => format_of(path)?,
            None if args.csv || args.raw_csv => Format::Csv,
            None if cx.out.is_json() => Format::Json,
            None => Format::Table,
        };
        if args.raw_csv && format != Format::Csv {
            return Err(Error::usage(
                "--raw-csv needs an --output that ends with .csv",
            ));
        }
        Ok(Results {
            out: &cx.out,
            format,
            is_raw: args.raw_csv,
            file: args.output.as_deref().map(OutputFile::create).transpose()?,
            open: None,
            results: 0,
            rows: 0,
        })
    }

    /// Whether a result has started and not finished.
    pub(crate) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Whether the rows go to a file, from which no pipe can pass them to the terminal.
    fn is_redirected(&self) -> bool {
        self.file.is_some() || std::fs::metadata("/dev/stdout").is_ok_and(|it| it.is_file())
    }

    /// Whether an event displays nothing.
    pub(crate) fn is_silent(&self, event: &Event) -> bool {
        matches!(event, Event::Rows { .. }) && self.is_redirected()
    }

    /// Whether a progress bar would overwrite no rows.
    pub(crate) fn allows_progress_bar(&self) -> bool {
        self.rows == 0 || self.out.is_terminal() || self.is_redirected()
    }

    pub(crate) fn start(&mut self, schema: SchemaRef, is_push: bool) -> Result {
        self.results += 1;
        match self.format {
            Format::Csv | Format::Parquet if 1 < self.results && self.file.is_some() => {
                return Err(
                    Error::usage("a CSV or Parquet file can hold only one result")
                        .hint("Run each query with its own --output."),
                );
            }
            Format::Csv | Format::Table if 1 < self.results => self.print("\n")?,
            _ => {}
        }
        if is_push && (self.out.is_terminal() || self.file.is_some()) {
            self.out.note("Waiting for rows. Ctrl-C stops.");
        }
        self.open = Some(Open {
            table: Table::new(&schema),
            schema,
            is_push,
            rows: 0,
            started: Instant::now(),
        });
        Ok(())
    }

    pub(crate) fn write(&mut self, rows: &RecordBatch, deleted: Option<&BooleanArray>) -> Result {
        let open = self.open.as_mut().expect("columns precede their rows");
        let is_first = open.rows == 0;
        open.rows += rows.num_rows();
        self.rows += rows.num_rows();
        let csv = Csv {
            is_raw: self.is_raw,
            is_terminal: self.file.is_none() && self.out.is_terminal(),
        };
        let text = match (self.format, &mut self.file) {
            (Format::Table, _) => {
                open.table.add_rows(rows, deleted);
                match open.is_push || ALIGNED_ROWS < open.table.waiting_lines() {
                    true => open.table.take(),
                    false => return Ok(()),
                }
            }
            (Format::Json, _) => lines::json(rows, deleted),
            (Format::Parquet, Some(file)) => return file.write_parquet(&marked(rows, deleted)?),
            (Format::Csv | Format::Parquet, _) => {
                let rows = marked(rows, deleted)?;
                let header = is_first.then(|| csv.header(rows.schema_ref()));
                header.unwrap_or_default() + &csv.rows(&rows)
            }
        };
        self.print(&text)
    }

    fn print(&mut self, text: &str) -> Result {
        match &mut self.file {
            Some(file) => file.write_text(text),
            None => self
                .out
                .write(text.as_bytes())
                .and_then(|()| self.out.flush()),
        }
    }

    /// Prints the rows that wait for their alignment.
    pub(crate) fn flush(&mut self) -> Result {
        match self
            .open
            .as_mut()
            .filter(|it| 0 < it.rows && self.format == Format::Table)
        {
            Some(open) => {
                let text = open.table.take();
                self.print(&text)
            }
            None => Ok(()),
        }
    }

    /// Prints a message. It joins the rows on standard output only if they are a table.
    pub(crate) fn message(&mut self, text: &str) -> Result {
        self.flush()?;
        for line in text.lines() {
            match self.format == Format::Table && !self.is_open() {
                true => self.out.line(line)?,
                false => self.out.note(line),
            }
        }
        Ok(())
    }

    /// Ends the open result, if there is one.
    pub(crate) fn finish(&mut self) -> Result {
        let Some(open) = &self.open else {
            return Ok(());
        };
        // The columns are a result too.
        if open.rows == 0 {
            self.write(&RecordBatch::new_empty(open.schema.clone()), None)?;
        }
        let Some(mut open) = self.open.take().filter(|_| self.format == Format::Table) else {
            return Ok(());
        };
        self.print(&open.table.take())?;
        if self.out.is_terminal() {
            let seconds = open.started.elapsed().as_secs_f64();
            self.out
                .note(format!("({} in {seconds:.2} s)", count(open.rows, "row")));
        }
        Ok(())
    }

    /// Completes the file, if there is one.
    pub(crate) fn close(self) -> Result {
        match self.file {
            Some(_) if self.results == 0 => Err(Error::usage(
                "--output wrote no file, because no statement returns rows",
            )),
            Some(file) => {
                let (path, rows) = (file.publish()?, count(self.rows, "row"));
                self.out
                    .note(format!("Wrote {rows} to {}.", path.display()));
                Ok(())
            }
            None => Ok(()),
        }
    }
}

/// Adds the column that marks tombstones, if the result is a changing table.
fn marked(rows: &RecordBatch, deleted: Option<&BooleanArray>) -> Result<RecordBatch> {
    let Some(deleted) = deleted else {
        return Ok(rows.clone());
    };
    let names = rows
        .schema_ref()
        .fields()
        .iter()
        .map(|it| it.name().as_str());
    let mark: ArrayRef = Arc::new(deleted.clone());
    let columns = names
        .zip(rows.columns().iter().cloned())
        .chain([(lines::DELETED, mark)]);
    let columns = columns.map(|(name, it)| (name, it, true));
    RecordBatch::try_from_iter_with_nullable(columns).map_err(Error::failed)
}
