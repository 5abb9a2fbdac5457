//! The errors of a [`Broker`](crate::Broker).

use std::fmt;

pub(crate) use ottla_client::ErrorKind;
use ottla_client::{Outcome, Recovery};
use ottla_protocol::{DecodeError, ErrorCode};
use ottla_runtime::node::Failure;
use ottla_runtime::settings::Misuse;

/// A failed operation, with a category and a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(ottla_client::Error);

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error(ottla_client::Error::new(kind, message))
    }

    /// An error of kind [`ErrorKind::Invalid`], for language bindings that validate arguments.
    pub fn invalid(message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Invalid, message)
    }

    /// An error code in a response. `what` describes the failed operation.
    pub(crate) fn kafka(what: &str, code: i16, message: Option<&str>) -> Error {
        Error(ottla_client::Error::kafka(what, code, message))
    }

    /// Whether the broker responded with this error code.
    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        self.0.is(code)
    }

    /// Its category.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind()
    }

    /// The Kafka error name, such as `TOPIC_ALREADY_EXISTS`, if the broker responded with one.
    pub fn code(&self) -> Option<&'static str> {
        self.0.code()
    }

    /// The topic and partition, if a poll of the [`client`](crate::client) has failed because of one.
    pub fn partition(&self) -> Option<(&str, i32)> {
        self.0.partition()
    }

    /// Whether to retry, abort the transaction or give up.
    pub fn recovery(&self) -> Recovery {
        self.0.recovery()
    }

    /// Whether a write of the [`client`](crate::client) may have taken effect.
    pub fn outcome(&self) -> Outcome {
        self.0.outcome()
    }
}

impl From<ottla_client::Error> for Error {
    fn from(error: ottla_client::Error) -> Error {
        Error(error)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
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
