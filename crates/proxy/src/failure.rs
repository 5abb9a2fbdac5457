//! The error of a read. If records were missed, it has the cursor that continues without them.

use ottla_operations::records::{Gap, GapCause, ScanError};
use ottla_web::{ApiError, Response, complete};
use serde::Serialize;

use crate::errors::{self, LOG_TRUNCATED, RECORDS_DELETED, TOPIC_RECREATED};

#[derive(Serialize)]
pub struct Failure {
    #[serde(flatten)]
    pub error: ApiError,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

impl Failure {
    pub fn respond(self) -> Result<Response, ApiError> {
        if self.cursor.is_none() {
            return Err(self.error);
        }
        Ok(complete(
            self.error.status(),
            "application/json",
            self.to_json(),
        ))
    }

    /// An EventSource has its own event named `error`.
    pub fn event(&self) -> Vec<u8> {
        format!("event: failure\ndata: {}\n\n", self.to_json()).into_bytes()
    }

    fn to_json(&self) -> String {
        serde_json::to_string(self).expect("integers and strings are valid JSON")
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Failure {
        Failure {
            error,
            cursor: None,
        }
    }
}

impl From<ScanError> for Failure {
    fn from(error: ScanError) -> Failure {
        let Gap { cause, cursor } = match error {
            ScanError::Client(error) => return errors::kafka(error).into(),
            ScanError::Gap(gap) => gap,
        };
        let code = match cause {
            GapCause::Deleted(_) => RECORDS_DELETED,
            GapCause::Recreated(_) => TOPIC_RECREATED,
            GapCause::Truncated(_) => LOG_TRUNCATED,
        };
        let why = format!("{cause}. To continue without them, send the \"cursor\" of this error");
        Failure {
            error: ApiError::new(code, why),
            cursor: Some(cursor.to_string()),
        }
    }
}
