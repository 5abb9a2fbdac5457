//! Maps the failures of Kafka and of the registry to the REST Proxy's error codes.

use std::fmt::Display;

use ottla_client::{Error, ErrorCode, ErrorKind, Outcome, Recovery};
use ottla_schema_client as registry;
use ottla_web::ApiError;
use serde::Deserialize;

use crate::limits;

pub const BAD_REQUEST: u32 = 40002;
pub const UNAUTHENTICATED: u32 = 40101;
pub const FORBIDDEN: u32 = 40301;
pub const TOPIC_NOT_FOUND: u32 = 40401;
pub const PARTITION_NOT_FOUND: u32 = 40402;
pub const RECORDS_DELETED: u32 = 41001;
pub const TOPIC_RECREATED: u32 = 41002;
pub const LOG_TRUNCATED: u32 = 41003;
pub const KEY_SCHEMA_MISSING: u32 = 42201;
pub const VALUE_SCHEMA_MISSING: u32 = 42202;
pub const DATA_MISMATCH: u32 = 42203;
pub const BAD_SCHEMA: u32 = 42205;
pub const FAILED: u32 = 50002;
pub const RETRIABLE: u32 = 50003;

/// An error whose message is cut to [`limits::MESSAGE_CHARS`].
pub fn error(code: u32, message: impl Display) -> ApiError {
    let mut message = message.to_string();
    if let Some((end, _)) = message.char_indices().nth(limits::MESSAGE_CHARS) {
        message = format!("{}..", &message[..end]);
    }
    ApiError::new(code, message)
}

/// Puts the place of an error before its message.
pub fn within(place: impl Display, cause: ApiError) -> ApiError {
    error(cause.code, format_args!("{place}: {}", cause.message))
}

pub fn kafka(cause: Error) -> ApiError {
    use ErrorCode::*;
    let is_any = |codes: &[ErrorCode]| codes.iter().any(|it| cause.is(*it));
    let code = match cause.kind() {
        ErrorKind::Authentication => UNAUTHENTICATED,
        ErrorKind::Invalid => BAD_REQUEST,
        _ if cause.is_denial() => FORBIDDEN,
        _ if is_any(&[UnknownTopicOrPartition, UnknownTopicId]) => TOPIC_NOT_FOUND,
        _ if is_any(&[MessageTooLarge, RecordListTooLarge]) => 413,
        _ if is_any(&[InvalidTopicException, InvalidRecord, InvalidTimestamp]) => BAD_REQUEST,
        _ if cause.recovery() == Recovery::Retry => RETRIABLE,
        _ => FAILED,
    };
    match cause.outcome() {
        Outcome::NotWritten => error(code, cause),
        Outcome::Unknown => error(code, format!("the record may have been written: {cause}")),
    }
}

pub fn schema(cause: registry::Error) -> ApiError {
    let code = match cause.kind {
        registry::ErrorKind::Denied if cause.status == Some(401) => UNAUTHENTICATED,
        registry::ErrorKind::Denied => FORBIDDEN,
        registry::ErrorKind::Data => DATA_MISMATCH,
        registry::ErrorKind::Incompatible => 40901,
        _ if cause.is_retriable() => RETRIABLE,
        _ => BAD_SCHEMA,
    };
    error(code, cause)
}

/// Parses a body or a record. Malformed JSON is 400, and the wrong shape is 422.
pub fn parse<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, ApiError> {
    serde_json::from_slice(json).map_err(|why| match why.is_data() {
        true => error(422, why),
        false => error(400, format!("invalid JSON: {why}")),
    })
}

/// Reads an optional integer. Like the REST Proxy, it also accepts one in a string.
pub fn integer<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Option<i32>, D::Error> {
    let number = match serde_json::Value::deserialize(input)? {
        serde_json::Value::Null => return Ok(None),
        serde_json::Value::String(text) => text.parse().ok(),
        other => other.as_i64().and_then(|it| it.try_into().ok()),
    };
    number
        .map(Some)
        .ok_or_else(|| serde::de::Error::custom("expected a 32-bit integer"))
}

pub fn too_many_records() -> ApiError {
    let most = limits::PRODUCED_RECORDS;
    error(413, format!("a request can have {most} records"))
}
