//! The reason that a test has failed.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use ottla_sql_dialect::Position;

/// The result of a statement, or of a whole test.
pub(super) type Outcome<T = ()> = Result<T, Box<Failure>>;

#[derive(Debug, Default)]
pub(super) struct Failure {
    pub(super) message: String,
    pub(super) file: Option<PathBuf>,
    pub(super) position: Option<Position>,
    /// False for an error of a statement or a query, which a test may expect.
    pub(super) is_assertion: bool,
    /// The names of the cells in `rows`.
    pub(super) columns: Vec<String>,
    /// The rows that differ, each with a word such as "expected".
    pub(super) rows: Vec<(&'static str, Row)>,
}

/// The values of some columns, as JSON.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) cells: Vec<String>,
    pub(super) is_tombstone: bool,
}

impl Failure {
    pub(super) fn error(message: impl Display) -> Box<Failure> {
        Box::new(Failure {
            message: message.to_string(),
            ..Failure::default()
        })
    }

    pub(super) fn assertion(message: impl Display) -> Box<Failure> {
        let mut failure = Failure::error(message);
        failure.is_assertion = true;
        failure
    }

    /// Sets the place, unless the failure has a more precise one.
    pub(super) fn at(mut self: Box<Self>, file: &Path, position: Position) -> Box<Failure> {
        self.file.get_or_insert_with(|| file.to_owned());
        self.position.get_or_insert(position);
        self
    }
}

impl From<ottla_sql_dialect::Error> for Box<Failure> {
    fn from(error: ottla_sql_dialect::Error) -> Box<Failure> {
        let mut failure = Failure::error(error.message);
        failure.position = error.position;
        failure
    }
}

impl From<ottla_sql_engine::Error> for Box<Failure> {
    fn from(error: ottla_sql_engine::Error) -> Box<Failure> {
        Failure::error(error)
    }
}

impl From<ottla_sql_formats::Error> for Box<Failure> {
    fn from(error: ottla_sql_formats::Error) -> Box<Failure> {
        Failure::error(error)
    }
}
