//! The errors that stop a query. A row that fails is a `BadRow` instead.

use std::fmt;

use datafusion::arrow::error::ArrowError;
use datafusion::error::DataFusionError;

/// The result of a call that can stop a query.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The reason why a query cannot start or continue. Retrying helps only after `Store`. After an
/// error, the caller must discard the dataflow with its uncommitted output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// Continuous queries do not support a part of the statement.
    Unsupported(String),
    /// The query exceeded one of its `Limits`. The message names the setting.
    Limit(String),
    /// The stored state is corrupt, or belongs to another query or a later release.
    State(String),
    /// DataFusion failed, and no single row is the cause.
    Failed(String),
    /// The `Store` failed. The state topic still has the state.
    Store(String),
}

impl Error {
    pub(crate) fn corrupt() -> Error {
        Error::State("an entry is corrupt".into())
    }
}

impl From<ottla_sql_dialect::Error> for Error {
    fn from(error: ottla_sql_dialect::Error) -> Error {
        Error::Failed(error.to_string())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Unsupported(text)
            | Error::Limit(text)
            | Error::Failed(text)
            | Error::Store(text) => f.write_str(text),
            Error::State(text) => write!(
                f,
                "cannot use the query's stored state: {text}; replace the query WITH (RESET=true)"
            ),
        }
    }
}

impl std::error::Error for Error {}

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Error {
        Error::Failed(match error.find_root() {
            DataFusionError::ArrowError(error, _) => error.to_string(),
            error => error.message().into_owned(),
        })
    }
}

impl From<ArrowError> for Error {
    fn from(error: ArrowError) -> Error {
        Error::Failed(error.to_string())
    }
}
