//! What brokers and mirrors agree on about standby topics, besides the AppendStandby request.

use crate::ErrorCode;

/// The topic config that makes a topic a standby. Brokers only compare its value with the source
/// that a request names.
pub const SOURCE: &str = "standby.source";

/// The error of a write to a standby topic. No client retries it.
pub const READ_ONLY: ErrorCode = ErrorCode::PolicyViolation;

/// The error of AppendStandby for a partition that accepts Produce.
pub const WRITABLE: ErrorCode = ErrorCode::PolicyViolation;

/// The error of AppendStandby for the standby of another source.
pub const OTHER_SOURCE: ErrorCode = ErrorCode::InconsistentTopicId;

/// The error of AppendStandby for batches that do not start at the log end offset.
pub const NOT_AT_END: ErrorCode = ErrorCode::OffsetOutOfRange;

/// The error of AppendStandby while a transaction is open that started when the topic was writable.
pub const STILL_WRITTEN: ErrorCode = ErrorCode::ConcurrentTransactions;
