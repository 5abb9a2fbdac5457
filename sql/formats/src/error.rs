//! Failures that concern all records of a topic. A single bad record is not an [`Error`].

use std::fmt;

/// The result of this crate's calls.
pub type Result<T> = std::result::Result<T, Error>;

/// A definition that no record can satisfy, or a failed request to the Schema Registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    message: String,
    is_retriable: bool,
}

impl Error {
    pub(crate) fn new(message: impl fmt::Display) -> Error {
        Error {
            message: message.to_string(),
            is_retriable: false,
        }
    }

    /// Whether the Schema Registry is unavailable, so that the same call may succeed later.
    pub fn is_retriable(&self) -> bool {
        self.is_retriable
    }
}

impl From<ottla_schema_client::Error> for Error {
    fn from(error: ottla_schema_client::Error) -> Error {
        Error {
            is_retriable: error.is_retriable(),
            message: error.message,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
