//! A request that failed, with the status and the message for the user.

use hyper::StatusCode;
use ottla_client::{Error, ErrorKind};
use ottla_operations::records::ScanError;
use ottla_web::Throttled;

/// Why a request failed.
#[derive(Clone, Debug)]
pub struct Problem {
    pub status: StatusCode,
    pub message: String,
}

impl Problem {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Problem {
        let message = message.into();
        Problem { status, message }
    }

    /// The user's input is invalid.
    pub fn invalid(message: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(message: impl Into<String>) -> Problem {
        Problem::new(StatusCode::NOT_FOUND, message)
    }

    pub fn forbidden(message: impl Into<String>) -> Problem {
        Problem::new(StatusCode::FORBIDDEN, message)
    }

    pub fn unavailable(message: impl Into<String>) -> Problem {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }
}

impl From<Throttled> for Problem {
    fn from(throttled: Throttled) -> Problem {
        Problem::new(StatusCode::TOO_MANY_REQUESTS, throttled.to_string())
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        let status = match error.kind() {
            _ if error.is_denial() => StatusCode::FORBIDDEN,
            ErrorKind::Authentication => StatusCode::FORBIDDEN,
            ErrorKind::Invalid | ErrorKind::Kafka => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Problem::new(status, error.to_string())
    }
}

impl From<ScanError> for Problem {
    fn from(error: ScanError) -> Problem {
        match error {
            ScanError::Client(error) => error.into(),
            ScanError::Gap(gap) => Problem::new(
                StatusCode::GONE,
                format!(
                    "Cannot continue, because {}. Search again for the records that exist.",
                    gap.cause
                ),
            ),
        }
    }
}

impl From<ottla_schema_client::Error> for Problem {
    fn from(error: ottla_schema_client::Error) -> Problem {
        use ottla_schema_client::ErrorKind::{Denied, Network, NotFound, Server};
        let status = match error.kind {
            Denied => StatusCode::FORBIDDEN,
            NotFound => StatusCode::NOT_FOUND,
            Network | Server => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        Problem::new(status, error.message)
    }
}
