//! The crate's error type. Messages never contain passwords or keys.

use std::fmt;

/// An error that names the setting, the file, the cause and the fix.
#[derive(Clone, PartialEq, Eq)]
pub struct Error(String);

impl Error {
    /// An error whose cause already names its object.
    pub(crate) fn plain(cause: String) -> Error {
        Error(cause)
    }

    pub(crate) fn new(object: impl fmt::Display, cause: impl fmt::Display) -> Error {
        Error(format!("{object}: {cause}"))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

// rustls prints the errors of custom verifiers with `Debug`.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}
