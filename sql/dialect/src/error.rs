//! The error of parsing, planning and changing the catalog, with its position in the script.

use std::fmt;

use datafusion::error::DataFusionError;
use datafusion::sql::sqlparser::tokenizer::Span;

/// The result of this crate's functions.
pub type Result<T> = std::result::Result<T, Error>;

/// A place in a script. Both numbers start at 1, and columns count characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The line.
    pub line: u64,
    /// The column.
    pub column: u64,
}

/// A rejected statement. It prints as `line 1, column 8: message`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The problem and its remedy, without the position.
    pub message: String,
    /// The start of the offending text, if it is known.
    pub position: Option<Position>,
}

impl Position {
    /// Returns `None` for generated syntax, which has an empty span.
    pub(crate) fn of(span: Span) -> Option<Position> {
        let (line, column) = (span.start.line, span.start.column);
        (line > 0).then_some(Position { line, column })
    }

    /// Moves past a character.
    pub(crate) fn advance(&mut self, character: char) {
        self.column += 1;
        if character == '\n' {
            self.line += 1;
            self.column = 1;
        }
    }
}

impl Error {
    /// An error without a position.
    pub fn new(message: impl Into<String>) -> Error {
        Error {
            message: message.into(),
            position: None,
        }
    }

    /// Sets the position, unless the error already has a more precise one.
    pub fn at(mut self, position: Option<Position>) -> Error {
        self.position = self.position.or(position);
        self
    }

    pub(crate) fn spanning(span: Span, message: impl Into<String>) -> Error {
        Error::new(message).at(Position::of(span))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Position { line, column }) = self.position {
            write!(f, "line {line}, column {column}: ")?;
        }
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// Keeps the root cause, without DataFusion's prefixes and its request for a bug report.
impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Error {
        let diagnostic = error.diagnostic();
        let position = diagnostic.and_then(|it| it.span).map(|it| Position {
            line: it.start.line,
            column: it.start.column,
        });
        let message = match (error.find_root(), diagnostic) {
            (_, Some(it)) if it.message.contains("GROUP BY") => it.message.clone(),
            (DataFusionError::NotImplemented(what), _) => format!("not supported: {what}"),
            (DataFusionError::Internal(what), _) => what.clone(),
            (DataFusionError::Plan(what), _) => with_sql_types(own_reason(what)),
            (root, _) => root.message().into_owned(),
        };
        Error { message, position }
    }
}

/// Removes the text that DataFusion puts around a function's reason to reject its arguments.
fn own_reason(message: &str) -> &str {
    let wrapped = message.split_once("coercion failed with: Error during planning: ");
    let reason = wrapped.and_then(|it| it.1.split_once(". No function matches"));
    reason.map_or(message, |it| it.0)
}

/// Replaces Arrow's names of types, and removes the list of a function's signatures.
fn with_sql_types(message: &str) -> String {
    let message = message
        .split("\n\tCandidate functions")
        .next()
        .unwrap_or(message);
    let pieces = message.split_inclusive(|it: char| !it.is_alphanumeric());
    let pieces = pieces.flat_map(|piece| {
        let word = piece.trim_end_matches(|it: char| !it.is_alphanumeric());
        let name = match word {
            "Utf8" => "STRING",
            "Int32" => "INT",
            "Int64" => "BIGINT",
            "Float64" => "DOUBLE",
            "Decimal128" => "DECIMAL",
            "Date32" => "DATE",
            other => other,
        };
        [name, &piece[word.len()..]]
    });
    pieces.collect()
}
