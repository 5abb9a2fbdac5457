//! The error of a fetch.

use std::fmt;

/// A failed fetch or an invalid setting. The caller adds the name of the setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// What failed, and what to do. It contains no secret.
    pub message: String,
    /// Whether the same fetch may succeed later without a change of configuration.
    pub is_retriable: bool,
}

impl Error {
    pub(crate) fn fatal(message: impl Into<String>) -> Error {
        Error {
            message: message.into(),
            is_retriable: false,
        }
    }

    pub(crate) fn retriable(message: impl Into<String>) -> Error {
        Error {
            message: message.into(),
            is_retriable: true,
        }
    }

    pub(crate) fn context(mut self, context: fmt::Arguments<'_>) -> Error {
        self.message = format!("{context}: {}", self.message);
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
