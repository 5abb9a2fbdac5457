//! The errors of a [`Broker`](crate::Broker).

use std::fmt;

use ottla_protocol::{DecodeError, ErrorCode};

use ottla_runtime::node::Failure;
use ottla_runtime::settings::Misuse;

/// The category of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An argument or a setting is invalid.
    Invalid,
    /// The broker is stopped, paused or closed.
    Stopped,
    /// The broker responded with a Kafka error. See [`Error::code`].
    Kafka,
    /// A request or a wait timed out.
    TimedOut,
    /// A disk or a thread failed, or Ottla has a bug.
    Broken,
}

impl ErrorKind {
    /// Its name, for languages without this type.
    pub fn name(self) -> &'static str {
        match self {
            ErrorKind::Invalid => "invalid",
            ErrorKind::Stopped => "stopped",
            ErrorKind::Kafka => "kafka",
            ErrorKind::TimedOut => "timed-out",
            ErrorKind::Broken => "broken",
        }
    }
}

/// A failed operation, with a category and a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    kind: ErrorKind,
    code: Option<ErrorCode>,
    message: String,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error {
            kind,
            code: None,
            message: message.into(),
        }
    }

    /// An error of kind [`ErrorKind::Invalid`], for language bindings that validate arguments.
    pub fn invalid(message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Invalid, message)
    }

    /// An error code in a response. `what` describes the failed operation.
    pub(crate) fn kafka(what: &str, code: i16, message: Option<&str>) -> Error {
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        let why = message.filter(|why| !why.is_empty());
        let why = why.map_or(String::new(), |why| format!(": {why}"));
        Error {
            kind: ErrorKind::Kafka,
            code: Some(code),
            message: format!("{what}: {code}{why}"),
        }
    }

    /// Whether the broker responded with this error code.
    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        self.code == Some(code)
    }

    /// Its category.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The Kafka error name, such as `TOPIC_ALREADY_EXISTS`, if the broker responded with one.
    pub fn code(&self) -> Option<&'static str> {
        self.code.map(ErrorCode::name)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl From<Misuse> for Error {
    fn from(misuse: Misuse) -> Error {
        Error::invalid(misuse.0)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        match failure {
            Failure::Misuse(message) => Error::invalid(message),
            Failure::Broken(message) => Error::new(ErrorKind::Broken, message),
        }
    }
}

/// The error if another thread has stopped the broker meanwhile.
pub(crate) fn stopped_error() -> Error {
    Error::new(ErrorKind::Stopped, "the broker has stopped")
}

/// The error for a response that cannot be decoded, which is a bug in the broker.
pub(crate) fn malformed(error: DecodeError) -> Error {
    let why = format!("cannot decode the broker's response: {error}; please report this bug");
    Error::new(ErrorKind::Broken, why)
}
