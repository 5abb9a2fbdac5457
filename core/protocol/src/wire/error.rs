//! Decoding and encoding errors.

use std::fmt;

/// The reason bytes from a peer or from disk could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// The input is truncated.
    Short {
        /// The byte position in the input.
        at: usize,
        /// The number of bytes required.
        wanted: usize,
        /// The number of bytes remaining.
        left: usize,
    },
    /// A non-nullable field is null.
    Null {
        /// The byte position in the input.
        at: usize,
    },
    /// A count is too large for the remaining bytes.
    Count {
        /// The byte position in the input.
        at: usize,
        /// The declared count.
        count: usize,
        /// The number of bytes remaining.
        left: usize,
    },
    /// The number of array elements or tagged fields exceeds the limit.
    Elements {
        /// The byte position in the input.
        at: usize,
        /// The declared count.
        count: usize,
        /// The maximum allowed count.
        most: usize,
    },
    /// A string is longer than Kafka allows.
    Length {
        /// The byte position in the input.
        at: usize,
        /// The declared length.
        length: usize,
    },
    /// A varint is unterminated or does not fit in 32 bits.
    Varint {
        /// The byte position in the input.
        at: usize,
    },
    /// A tagged field or a record has trailing bytes.
    Left {
        /// The byte position in the input.
        at: usize,
        /// The number of trailing bytes.
        left: usize,
    },
    /// An API key or a metadata record type is unknown.
    Key {
        /// The key.
        key: i32,
    },
    /// The version of a message or of a record frame is unknown.
    Version {
        /// The name of the message or frame.
        of: &'static str,
        /// The version.
        version: i32,
    },
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DecodeError::Short { at, wanted, left } => {
                write!(
                    f,
                    "truncated input at byte {at}: need {wanted} bytes, have {left}"
                )
            }
            DecodeError::Null { at } => write!(f, "non-nullable field is null at byte {at}"),
            DecodeError::Count { at, count, left } => {
                write!(
                    f,
                    "count {count} at byte {at} exceeds the {left} remaining bytes"
                )
            }
            DecodeError::Elements { at, count, most } => {
                write!(f, "count {count} at byte {at} exceeds the limit of {most}")
            }
            DecodeError::Length { at, length } => {
                write!(f, "string at byte {at} is too long: {length} bytes")
            }
            DecodeError::Varint { at } => write!(f, "invalid 32-bit varint at byte {at}"),
            DecodeError::Left { at, left } => {
                write!(f, "{left} unexpected trailing bytes at byte {at}")
            }
            DecodeError::Key { key } => write!(f, "unknown API key or record type {key}"),
            DecodeError::Version { of, version } => write!(f, "unsupported {of} version {version}"),
        }
    }
}

impl std::error::Error for DecodeError {}

/// The reason a value cannot be encoded in the requested version. This is a bug in the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EncodeError {
    /// The message has no such version.
    Version {
        /// The name of the message.
        of: &'static str,
        /// The version.
        version: i16,
    },
    /// A field that this version lacks has a non-default value, and omitting it would change the
    /// meaning of the message.
    Lost {
        /// The name of the field in the spec.
        field: &'static str,
        /// The version.
        version: i16,
    },
    /// A field is null but is not nullable in this version.
    Null {
        /// The name of the field in the spec.
        field: &'static str,
        /// The version.
        version: i16,
    },
    /// A string, array or frame is too long for its length prefix.
    Length {
        /// The length.
        length: usize,
    },
}

impl EncodeError {
    pub(crate) fn lost(field: &'static str, version: i16) -> EncodeError {
        EncodeError::Lost { field, version }
    }

    pub(crate) fn null(field: &'static str, version: i16) -> EncodeError {
        EncodeError::Null { field, version }
    }
}

impl fmt::Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EncodeError::Version { of, version } => write!(f, "unsupported {of} version {version}"),
            EncodeError::Lost { field, version } => {
                write!(
                    f,
                    "cannot encode a non-default {field} in version {version}"
                )
            }
            EncodeError::Null { field, version } => {
                write!(f, "{field} cannot be null in version {version}")
            }
            EncodeError::Length { length } => {
                write!(f, "length {length} does not fit in its prefix")
            }
        }
    }
}

impl std::error::Error for EncodeError {}
