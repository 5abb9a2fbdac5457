//! The errors that share requests report for a partition or a session.

use ottla_protocol::ErrorCode;
use ottla_shard::Answer;
use ottla_share::AcknowledgeError;

/// An error with an optional message for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl Failure {
    /// An error with a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Failure {
        let message = Some(message.into());
        Failure { code, message }
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Failure {
        let message = None;
        Failure { code, message }
    }
}

/// The error in a shard's answer to a query.
pub(super) fn shard_failure(answer: Answer) -> Failure {
    match answer {
        Answer::Refused(refused) => Failure {
            code: refused.error,
            message: refused.message,
        },
        _ => unreachable!("the shard responds to a query with its result or an error"),
    }
}

/// The error for acknowledgements in a share partition that is not loaded, and so has no locks.
pub(super) fn not_acquired() -> Failure {
    let message = "The records are not acquired: their locks have expired, or the leader has \
                   changed. They will be delivered again.";
    Failure::new(ErrorCode::InvalidRecordState, message)
}

/// The error for acknowledgements that a share partition has rejected.
pub(super) fn rejection(error: AcknowledgeError) -> Failure {
    let message = match error {
        AcknowledgeError::NotAcquired(offset) => format!(
            "Offset {offset} is not acquired. Its lock may have expired \
             (share.record.lock.duration.ms)."
        ),
        AcknowledgeError::OtherOwner(offset) => format!(
            "Another member has acquired offset {offset}. This member's lock may have expired \
             (share.record.lock.duration.ms)."
        ),
        AcknowledgeError::RenewalDisabled => {
            "The group does not allow renewing locks (share.renew.acknowledge.enable).".to_owned()
        }
        AcknowledgeError::NeverDelivered(offset) => {
            let message = format!("Offset {offset} is beyond the records in flight.");
            return Failure::new(ErrorCode::InvalidRequest, message);
        }
    };
    Failure::new(ErrorCode::InvalidRecordState, message)
}
