//! Splits a file into rows of cells, and finds its delimiter.

use std::io::{self, ErrorKind};

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

use super::{BadLine, Charset, Options, Source};
use crate::records::lines::Lines;

const CHUNK_BYTES: usize = 8 << 10;
/// Bounds the memory that an unclosed quote takes.
const MAX_ROW_BYTES: usize = 16 << 20;
/// As in Excel.
const MAX_COLUMNS: usize = 16_384;
/// Of two that fit equally well, the later one is rarer within a cell.
const DELIMITERS: [u8; 4] = *b"|,;\t";
/// The rows that decide on the delimiter.
const SAMPLE_ROWS: usize = 50;

const QUOTING: &str = "put the whole cell in quotes, and write each quote within it twice";

/// How a file was saved.
#[derive(Clone, Copy)]
pub struct Dialect {
    encoding: Option<Charset>,
    pub delimiter: u8,
    pub skip_lines: usize,
    last_line: usize,
}

impl Dialect {
    pub fn detect(source: &mut dyn Source, options: &Options) -> Result<Dialect, BadLine> {
        let mut dialect = Dialect {
            encoding: options.encoding,
            delimiter: b',',
            skip_lines: options.skip_lines,
            last_line: options.last_line.unwrap_or(usize::MAX),
        };
        let first = Rows::open(source, dialect)?.next_line()?;
        let declared = first.as_deref().and_then(declared_delimiter);
        dialect.skip_lines += usize::from(declared.is_some());
        if let Some(delimiter) = options.delimiter.or(declared) {
            dialect.delimiter = delimiter;
            return Ok(dialect);
        }
        let mut best = None;
        for delimiter in DELIMITERS {
            let candidate = Dialect {
                delimiter,
                ..dialect
            };
            let fit = Rows::open(source, candidate)?.fit();
            if fit.is_some() && fit >= best {
                best = fit;
                dialect = candidate;
            }
        }
        Ok(dialect)
    }
}

/// The delimiter in Excel's first line `sep=;`.
fn declared_delimiter(line: &str) -> Option<u8> {
    let line = line.trim_start_matches(['\u{feff}', '"']).to_lowercase();
    let (delimiter, rest) = line.strip_prefix("sep=")?.as_bytes().split_first()?;
    let is_padding = |it: &u8| it == delimiter || b"\" ,".contains(it);
    let is_usable = delimiter.is_ascii() && *delimiter != b'"';
    (is_usable && rest.iter().all(is_padding)).then_some(*delimiter)
}

pub struct Row {
    /// The line on which it starts.
    pub line: usize,
    pub cells: Vec<String>,
    /// The positions of the cells that are in quotes, in order.
    pub quoted: Vec<usize>,
}

pub struct Rows<'a> {
    source: &'a mut dyn Source,
    dialect: Dialect,
    lines: Lines,
    lines_read: usize,
    is_ended: bool,
    parser: Reader,
    /// The parser's output: the text of a row's cells, and where each of them ends.
    output: Vec<u8>,
    ends: Vec<usize>,
}

impl<'a> Rows<'a> {
    pub fn open(source: &'a mut dyn Source, dialect: Dialect) -> Result<Rows<'a>, BadLine> {
        source.rewind().map_err(|why| unreadable(1, &why))?;
        Ok(Rows {
            source,
            dialect,
            lines: Lines::with_encoding(dialect.encoding.map(|it| it.0)),
            lines_read: 0,
            is_ended: false,
            parser: ReaderBuilder::new().delimiter(dialect.delimiter).build(),
            output: Vec::new(),
            ends: Vec::new(),
        })
    }

    pub fn lines_read(&self) -> usize {
        self.lines_read
    }

    /// The next row that has any text.
    pub fn next_row(&mut self) -> Result<Option<Row>, BadLine> {
        while let Some(text) = self.next_line()? {
            // Concatenated files have a byte order mark in the middle, and DOS ends with Ctrl-Z.
            let text = text.trim_start_matches(['\u{feff}', '\x1a']);
            if text.is_empty() {
                continue;
            }
            let row = self.parse(text.to_owned())?;
            if row.cells.iter().any(|it| !it.trim().is_empty()) {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    /// Whether the delimiter splits the first row, and how many rows it splits alike. `None` if it
    /// splits neither the first row nor most of them.
    fn fit(mut self) -> Option<(bool, usize)> {
        let mut widths = Vec::new();
        // An error ends the sample. If this delimiter wins, the next pass reports that error.
        while widths.len() < SAMPLE_ROWS
            && let Ok(Some(row)) = self.next_row()
        {
            widths.push(row.cells.len());
        }
        let count = |width: &usize| widths.iter().filter(|it| *it == width).count();
        match widths.first()? {
            1 => {
                let alike = widths.iter().filter(|it| **it > 1).map(count).max()?;
                (alike * 2 >= widths.len()).then_some((false, alike))
            }
            first => Some((true, count(first))),
        }
    }

    /// The row that starts with this line.
    fn parse(&mut self, mut raw: String) -> Result<Row, BadLine> {
        let line = self.lines_read;
        let mut read = 0;
        let mut written = 0;
        let mut count = 0;
        loop {
            raw.push('\n');
            if raw.len() > MAX_ROW_BYTES {
                let why = "the row is longer than 16 MiB: look for a quote that is not closed";
                return Err((line, why.into()));
            }
            self.output.resize(raw.len(), 0);
            self.ends.resize(raw.len().min(MAX_COLUMNS) + 1, 0);
            let (result, input, output, ends) = self.parser.read_record(
                &raw.as_bytes()[read..],
                &mut self.output[written..],
                &mut self.ends[count..],
            );
            read += input;
            written += output;
            count += ends;
            if count > MAX_COLUMNS {
                return Err((line, format!("the row has more than {MAX_COLUMNS} cells")));
            }
            if result == ReadRecordResult::Record {
                break;
            }
            assert_eq!(read, raw.len(), "the buffers have space for the whole line");
            let unclosed = || (line, format!("a quote is not closed: {QUOTING}"));
            raw += &self.next_line()?.ok_or_else(unclosed)?;
        }
        let text = str::from_utf8(&self.output[..written]).expect("the parser removes only ASCII");
        let mut cells = Vec::new();
        let mut start = 0;
        for &end in &self.ends[..count] {
            cells.push(text[start..end].to_owned());
            start = end;
        }
        match quoted_cells(&raw, &cells) {
            Err(at) => Err((
                line,
                format!("cell {} has a stray quote: {QUOTING}", at + 1),
            )),
            Ok(quoted) => Ok(Row {
                line,
                cells,
                quoted,
            }),
        }
    }

    fn next_line(&mut self) -> Result<Option<String>, BadLine> {
        while self.lines_read < self.dialect.last_line {
            match self.lines.take().map_err(|it| (it.0, it.1.to_owned()))? {
                Some((number, bytes)) => {
                    self.lines_read = number;
                    if number > self.dialect.skip_lines {
                        return text(bytes).map(Some).map_err(|why| (number, why.into()));
                    }
                }
                None if self.is_ended => break,
                None => self.read_chunk()?,
            }
        }
        Ok(None)
    }

    fn read_chunk(&mut self) -> Result<(), BadLine> {
        let mut chunk = [0; CHUNK_BYTES];
        match self.source.read(&mut chunk) {
            Ok(size) => {
                self.lines.push(&chunk[..size]);
                self.is_ended = size == 0;
                Ok(())
            }
            Err(why) if why.kind() == ErrorKind::Interrupted => Ok(()),
            Err(why) => Err(unreadable(self.lines_read + 1, &why)),
        }
    }
}

fn unreadable(line: usize, why: &io::Error) -> BadLine {
    (line, format!("cannot read the file: {why}"))
}

fn text(line: &[u8]) -> Result<String, &'static str> {
    if line.starts_with(b"PK\x03\x04") || line.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err("this is a workbook, not CSV: save the sheet as CSV UTF-8");
    }
    if line.contains(&0) {
        return Err("the line has a NUL byte, so the file is not text: save it as CSV UTF-8");
    }
    // Legacy encodings cannot be told apart, and a wrong guess would garble the records for good.
    String::from_utf8(line.to_vec()).map_err(|_| {
        "invalid UTF-8: save the file as CSV UTF-8, or name its encoding; in Western Europe and \
         the Americas, Excel's plain CSV needs --encoding windows-1252"
    })
}

/// The positions of the quoted cells, or else that of the first cell that is not in `raw` as RFC 4180
/// writes it. The parser accepts any text, and would silently join all rows between two stray quotes.
fn quoted_cells(mut raw: &str, cells: &[String]) -> Result<Vec<usize>, usize> {
    let mut quoted = Vec::new();
    if !raw.contains('"') {
        return Ok(quoted);
    }
    for (at, cell) in cells.iter().enumerate() {
        let rest = match raw.starts_with('"') {
            true => {
                quoted.push(at);
                raw.strip_prefix(&format!("\"{}\"", cell.replace('"', "\"\"")))
            }
            false if cell.trim_start().starts_with('"') => None,
            false => raw.strip_prefix(cell),
        };
        // The delimiter or the line break follows.
        raw = rest.and_then(|it| it.get(1..)).ok_or(at)?;
    }
    Ok(quoted)
}
