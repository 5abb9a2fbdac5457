//! The errors of statements.

use std::fmt::{self, Display};

use datafusion::arrow::error::ArrowError;
use datafusion::error::DataFusionError;
use ottla_client::Recovery;

/// The result of a statement or a part of one.
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// A failure, with a message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The cause.
    pub kind: ErrorKind,
    /// What failed, and what to do.
    pub message: String,
}

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The statement or a setting is wrong.
    Invalid,
    /// The caller's login failed, or lacks a permission.
    Denied,
    /// The cluster, the registry or memory is unavailable, so a retry may succeed.
    Unavailable,
    /// The cluster has rejected a request, or a client has failed. New clients may succeed.
    Rejected,
    /// Any other cause, such as an exceeded limit or deleted input.
    Failed,
}

impl Error {
    /// An error of any kind.
    pub fn new(kind: ErrorKind, message: impl Display) -> Error {
        let message = message.to_string();
        Error { kind, message }
    }

    /// An error of the kind [`ErrorKind::Invalid`].
    pub fn invalid(message: impl Display) -> Error {
        Error::new(ErrorKind::Invalid, message)
    }

    /// An error of the kind [`ErrorKind::Failed`].
    pub fn failed(message: impl Display) -> Error {
        Error::new(ErrorKind::Failed, message)
    }

    /// Puts the failed operation before the message.
    pub fn within(self, what: impl Display) -> Error {
        Error::new(self.kind, format!("{what}: {}", self.message))
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl From<ottla_client::Error> for Error {
    fn from(error: ottla_client::Error) -> Error {
        let kind = match (error.kind(), error.recovery()) {
            _ if error.is_denial() => ErrorKind::Denied,
            (ottla_client::ErrorKind::Invalid, _) => ErrorKind::Invalid,
            (_, Recovery::Retry) => ErrorKind::Unavailable,
            _ => ErrorKind::Rejected,
        };
        Error::new(kind, error.message())
    }
}

impl From<ottla_sql_formats::Error> for Error {
    fn from(error: ottla_sql_formats::Error) -> Error {
        match error.is_retriable() {
            true => Error::new(ErrorKind::Unavailable, error),
            false if error.is_invalid() => Error::invalid(error),
            false => Error::failed(error),
        }
    }
}

impl From<ottla_sql_dialect::Error> for Error {
    fn from(error: ottla_sql_dialect::Error) -> Error {
        Error::invalid(error)
    }
}

impl From<ottla_sql_engine::Error> for Error {
    fn from(error: ottla_sql_engine::Error) -> Error {
        match error {
            ottla_sql_engine::Error::Unsupported(_) => Error::invalid(error),
            _ => Error::failed(error),
        }
    }
}

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Error {
        match error.find_root() {
            DataFusionError::External(inner) if let Some(own) = inner.downcast_ref::<Error>() => {
                own.clone()
            }
            // An operator that cannot spill replaces the pool's message.
            DataFusionError::ResourcesExhausted(why) if !why.contains("--max-") => Error::failed(
                "the query needs more memory than it may use: add a LIMIT or a filter, or raise \
                 --max-query-memory and --max-total-memory",
            ),
            DataFusionError::ArrowError(inner, _) => Error::failed(inner),
            root => Error::failed(root.message()),
        }
    }
}

impl From<ArrowError> for Error {
    fn from(error: ArrowError) -> Error {
        DataFusionError::from(error).into()
    }
}

impl From<Error> for DataFusionError {
    fn from(error: Error) -> DataFusionError {
        DataFusionError::External(Box::new(error))
    }
}
