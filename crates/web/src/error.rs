//! The errors of a JSON API, in the form that Confluent's clients expect.

use hyper::StatusCode;
use hyper::header::{self, HeaderValue};
use serde::Serialize;

use crate::body::{Response, complete};
use crate::limits;
use crate::throttle::Throttled;

/// A request that failed. Its body is `{"error_code","message"}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ApiError {
    /// The HTTP status, or the status and two more digits.
    #[serde(rename = "error_code")]
    pub code: u32,
    /// What failed, and what to do.
    pub message: String,
}

impl ApiError {
    /// An error whose HTTP status is the first three digits of `code`.
    pub fn new(code: u32, message: impl Into<String>) -> ApiError {
        let message = message.into();
        ApiError { code, message }
    }

    /// The HTTP status.
    pub fn status(&self) -> StatusCode {
        let digits = if self.code < 1000 { 1 } else { 100 };
        let status = u16::try_from(self.code / digits).ok();
        let status = status.and_then(|it| StatusCode::from_u16(it).ok());
        status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    pub(crate) fn response(&self, content_type: &'static str) -> Response {
        let body = serde_json::to_vec(self).expect("an integer and a string are valid JSON");
        let mut response = complete(self.status(), content_type, body);
        let headers = response.headers_mut();
        if self.status() == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"Ottla\", charset=\"UTF-8\"");
            headers.insert(header::WWW_AUTHENTICATE, challenge);
        } else if self.code == THROTTLED {
            headers.insert(header::RETRY_AFTER, limits::LOGIN_WINDOW.as_secs().into());
        }
        response
    }
}

const THROTTLED: u32 = 42901;

impl From<Throttled> for ApiError {
    fn from(throttled: Throttled) -> ApiError {
        ApiError::new(THROTTLED, throttled.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_is_the_start_of_the_code() {
        for (code, status) in [
            (404, 404),
            (40401, 404),
            (50003, 500),
            (7, 500),
            (1000, 500),
        ] {
            assert_eq!(ApiError::new(code, "").status().as_u16(), status, "{code}");
        }
    }
}
