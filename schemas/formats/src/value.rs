//! A decoded record, in any format.

use crate::error::Error;

/// A decoded record. Decoders return the most specific variant. Encoders also accept what
/// [`Value::from_json`] makes of the JSON form, so that a record survives a trip through JSON.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `null`.
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer. Its range covers signed and unsigned 64-bit types.
    Int(i128),
    /// A floating-point number. In JSON, the special ones are "NaN", "Infinity" and "-Infinity".
    Float(f64),
    /// A string, or the name of an enum's symbol.
    String(String),
    /// Binary data. In JSON, it is a Base64 string.
    Bytes(Vec<u8>),
    /// An array, or a repeated field.
    Array(Vec<Value>),
    /// A record, a message or a map, in the order of its fields.
    Object(Vec<(String, Value)>),
    /// A decimal number as text, such as `-12.50`. In JSON, it is a string.
    Decimal(String),
    /// Days since 1970-01-01. In JSON, it is a string such as "2026-01-31".
    Date(i32),
    /// Microseconds since midnight. In JSON, it is a string such as "23:59:59.5".
    Time(i64),
    /// Nanoseconds since the epoch. In JSON, it is an RFC 3339 string.
    Timestamp(i128),
    /// The same without a time zone. In JSON, it has no offset.
    LocalTimestamp(i128),
    /// A UUID. In JSON, it is a string with hyphens.
    Uuid([u8; 16]),
}

impl Value {
    /// Parses JSON, and keeps the order of members.
    pub fn from_json(_text: &[u8]) -> Result<Value, Error> {
        Err(Error::new("JSON values are not implemented"))
    }

    /// The value as compact JSON.
    pub fn to_json(&self) -> String {
        String::new()
    }
}
