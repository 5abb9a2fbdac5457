//! A decoded record, in any format.

mod json;
mod numbers;
mod stored;
mod text;

use crate::error::Error;
use crate::limits;

/// A decoded record. Decoders return the most specific variant. Encoders also accept what
/// [`Value::from_json`] makes of the JSON form, so that a record survives a trip through JSON.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `null`.
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer. Its range covers signed and unsigned 64-bit types, and 38 digits in JSON.
    Int(i128),
    /// A floating-point number. In JSON, the special ones are "NaN", "Infinity" and "-Infinity".
    Float(f64),
    /// The text of a JSON number that neither of those holds exactly, such as
    /// `12345678901234567.89`.
    Number(String),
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
    /// An Avro value with the name of its type, which selects the branch of a union that has that
    /// name. An enum takes a named integer by its name. In JSON, it is an object with one member.
    Named(String, Box<Value>),
}

impl Value {
    /// The member of an object with this name.
    pub fn get(&self, name: &str) -> Option<&Value> {
        match self {
            Value::Object(members) => members.iter().find(|it| it.0 == name).map(|it| &it.1),
            _ => None,
        }
    }

    /// The variant's name for error messages, such as "an integer".
    pub fn kind(&self) -> &'static str {
        match self {
            Value::Null => "null",
            Value::Bool(_) => "a boolean",
            Value::Int(_) => "an integer",
            Value::Float(_) | Value::Number(_) => "a number",
            Value::String(_) => "a string",
            Value::Bytes(_) => "binary data",
            Value::Array(_) => "an array",
            Value::Object(_) => "an object",
            Value::Decimal(_) => "a decimal",
            Value::Date(_) => "a date",
            Value::Time(_) => "a time",
            Value::Timestamp(_) => "a timestamp",
            Value::LocalTimestamp(_) => "a local timestamp",
            Value::Uuid(_) => "a UUID",
            Value::Named(..) => "a named value",
        }
    }

    /// A short description for error messages, such as `the string "abc"`.
    pub fn describe(&self) -> String {
        let noun = self.kind().split_once(' ').map_or("", |it| it.1);
        match self {
            Value::Null | Value::Bytes(_) | Value::Array(_) | Value::Object(_) => {
                self.kind().into()
            }
            Value::String(text) | Value::Decimal(text) => match text.char_indices().nth(60) {
                Some((end, _)) => format!("the {noun} {:?}...", &text[..end]),
                None => format!("the {noun} {text:?}"),
            },
            Value::Number(text) if text.len() > 60 => {
                format!("the {noun} {}...", &text[..text.floor_char_boundary(60)])
            }
            Value::Named(_, value) => value.describe(),
            _ => format!("the {noun} {}", self.to_json()),
        }
    }

    /// Returns an error if arrays and objects are nested deeper than [`limits::VALUE_DEPTH`].
    pub fn check_depth(&self) -> Result<(), Error> {
        match self.fits(limits::VALUE_DEPTH) {
            true => Ok(()),
            false => Err(Error::new(too_deep())),
        }
    }

    pub(crate) fn fits(&self, levels: usize) -> bool {
        match self {
            Value::Array(items) => levels > 0 && items.iter().all(|it| it.fits(levels - 1)),
            Value::Object(members) => levels > 0 && members.iter().all(|it| it.1.fits(levels - 1)),
            Value::Named(..) => self.unnamed().fits(levels),
            _ => true,
        }
    }

    /// The value inside any [`Value::Named`].
    pub(crate) fn unnamed(&self) -> &Value {
        let mut value = self;
        while let Value::Named(_, inner) = value {
            value = inner;
        }
        value
    }
}

fn too_deep() -> String {
    let limit = limits::VALUE_DEPTH;
    format!("the value is nested deeper than the limit of {limit} levels")
}
