//! Why a call to the registry or a conversion has failed.

use std::fmt;

/// The result of this crate's calls.
pub type Result<T> = std::result::Result<T, Error>;

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// A setting or an argument is invalid, or the server's certificate is not trusted.
    Settings,
    /// No server responded in time.
    Network,
    /// The registry rejected the credentials, or they do not permit the call.
    Denied,
    /// The subject, version or schema does not exist.
    NotFound,
    /// The schema violates the subject's compatibility level.
    Incompatible,
    /// The registry rejected the request for another reason.
    Rejected,
    /// The registry failed, or its response is not valid.
    Server,
    /// A schema cannot be parsed, or its references exceed a limit.
    Schema,
    /// A value does not match its schema, or a record is not in the wire format.
    Data,
}

impl ErrorKind {
    /// The kind's name in the Python and Node packages.
    pub fn name(self) -> &'static str {
        match self {
            ErrorKind::Settings => "settings",
            ErrorKind::Network => "network",
            ErrorKind::Denied => "denied",
            ErrorKind::NotFound => "not-found",
            ErrorKind::Incompatible => "incompatible",
            ErrorKind::Rejected => "rejected",
            ErrorKind::Server => "server",
            ErrorKind::Schema => "schema",
            ErrorKind::Data => "data",
        }
    }
}

/// A failed call. It contains no credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The cause.
    pub kind: ErrorKind,
    /// The registry's `error_code`, such as 40401.
    pub code: Option<i32>,
    /// The HTTP status, if a server responded with an error.
    pub status: Option<u16>,
    /// What failed, and what to do.
    pub message: String,
}

impl Error {
    /// An error that does not come from a response.
    pub fn new(kind: ErrorKind, message: impl fmt::Display) -> Error {
        Error {
            kind,
            code: None,
            status: None,
            message: message.to_string(),
        }
    }

    /// Whether the same call may succeed later without a change by the caller.
    pub fn is_retriable(&self) -> bool {
        self.kind == ErrorKind::Network || matches!(self.status, Some(408 | 429 | 500..))
    }

    /// Whether a deserializer's error concerns only this record, or the records with its schema
    /// id. After any other error, skipping the record would lose data that is intact.
    pub fn concerns_record(&self) -> bool {
        matches!(
            self.kind,
            ErrorKind::Data | ErrorKind::NotFound | ErrorKind::Schema
        )
    }

    pub(crate) fn context(mut self, context: impl fmt::Display) -> Error {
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
