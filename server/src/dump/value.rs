//! A decoded record as a tree of named fields, and its text and JSON forms.
//!
//! | Value | Text | JSON |
//! |---|---|---|
//! | record | `TopicRecord name="orders"` | `{"type": "TopicRecord", "name": "orders"}` |
//! | nested struct | `{host="a" port=1}` | like a record |
//! | coordinator record | `OffsetCommit key={..} value={..}` | `{"type": "OffsetCommit", "values": [key, value]}` |
//! | bytes | `0x01ff` | `[1, 255]` |

use std::borrow::Cow;
use std::fmt;

use ottla_protocol::Uuid;
use serde_json::{Map, Value as Json, json};

/// A record or one of its fields.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Null, a boolean, a number or a string.
    Scalar(Json),
    Uuid(Uuid),
    Bytes(Vec<u8>),
    List(Vec<Value>),
    /// A type name and its fields, in schema order.
    Struct(&'static str, Vec<(&'static str, Value)>),
    /// A coordinator record: its type name, key and value.
    Pair(&'static str, Box<[Value; 2]>),
}

impl Value {
    /// The JSON form.
    pub fn to_json(&self) -> Json {
        match self {
            Value::Scalar(scalar) => scalar.clone(),
            Value::Uuid(id) => id.to_string().into(),
            Value::Bytes(bytes) => bytes.as_slice().into(),
            Value::List(items) => items.iter().map(Value::to_json).collect(),
            Value::Struct(name, fields) => {
                let mut object = Map::from_iter([("type".to_owned(), Json::from(*name))]);
                for (name, value) in fields {
                    object.insert((*name).to_owned(), value.to_json());
                }
                object.into()
            }
            Value::Pair(name, pair) => {
                json!({"type": name, "values": pair.each_ref().map(Value::to_json)})
            }
        }
    }

    /// The text form of an entire record, which starts with its type name.
    pub fn to_line(&self) -> String {
        match self {
            Value::Struct(name, fields) if fields.is_empty() => (*name).to_owned(),
            Value::Struct(name, fields) => format!("{name} {}", assignments(fields)),
            value => value.to_string(),
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Scalar(scalar) => write!(f, "{scalar}"),
            Value::Uuid(id) => write!(f, "{id}"),
            Value::Bytes(bytes) => write!(f, "0x{}", hex::encode(bytes)),
            Value::List(items) => {
                let items: Vec<String> = items.iter().map(Value::to_string).collect();
                write!(f, "[{}]", items.join(", "))
            }
            Value::Struct(_, fields) => write!(f, "{{{}}}", assignments(fields)),
            Value::Pair(name, pair) => write!(f, "{name} key={} value={}", pair[0], pair[1]),
        }
    }
}

fn assignments(fields: &[(&str, Value)]) -> String {
    let fields = fields.iter().map(|(name, value)| format!("{name}={value}"));
    fields.collect::<Vec<_>>().join(" ")
}

/// Converts a record or a field to a [`Value`]. The generated `schemas.rs` covers all records.
pub trait ToValue {
    fn to_value(&self) -> Value;
}

macro_rules! scalars {
    ($($scalar:ty)*) => {$(
        impl ToValue for $scalar {
            fn to_value(&self) -> Value {
                Value::Scalar(json!(self))
            }
        }
    )*};
}

scalars! { bool i8 i16 i32 i64 u16 u32 f64 str }

impl ToValue for Uuid {
    fn to_value(&self) -> Value {
        Value::Uuid(*self)
    }
}

impl ToValue for &[u8] {
    fn to_value(&self) -> Value {
        Value::Bytes(self.to_vec())
    }
}

impl ToValue for Cow<'_, [u8]> {
    fn to_value(&self) -> Value {
        Value::Bytes(self.to_vec())
    }
}

impl ToValue for Cow<'_, str> {
    fn to_value(&self) -> Value {
        str::to_value(self)
    }
}

impl<T: ToValue> ToValue for Option<T> {
    fn to_value(&self) -> Value {
        self.as_ref().map_or(Value::Scalar(Json::Null), T::to_value)
    }
}

impl<T: ToValue> ToValue for Vec<T> {
    fn to_value(&self) -> Value {
        Value::List(self.iter().map(T::to_value).collect())
    }
}

impl<A: ToValue, B: ToValue> ToValue for (A, B) {
    fn to_value(&self) -> Value {
        Value::List(vec![self.0.to_value(), self.1.to_value()])
    }
}

/// Implements [`ToValue`] for a struct of `ottla_protocol::messages`.
macro_rules! structure {
    ($module:ident::$name:ident $(<$a:lifetime>)?: $($field:ident)*) => {
        impl$(<$a>)? ToValue for ottla_protocol::messages::$module::$name$(<$a>)? {
            fn to_value(&self) -> Value {
                let fields = vec![$((stringify!($field), self.$field.to_value())),*];
                Value::Struct(stringify!($name), fields)
            }
        }
    };
}

/// Implements [`ToValue`] for `MetadataRecord`, given its variants.
macro_rules! metadata_record {
    ($($variant:ident)*) => {
        impl ToValue for ottla_protocol::messages::MetadataRecord<'_> {
            fn to_value(&self) -> Value {
                match self {
                    $(Self::$variant(record) => record.to_value(),)*
                }
            }
        }
    };
}

/// Implements [`ToValue`] for the record type of a coordinator, given its variants.
macro_rules! coordinator_record {
    ($name:ident: $($variant:ident)*) => {
        impl ToValue for ottla_protocol::messages::coordinator_record::$name<'_> {
            fn to_value(&self) -> Value {
                let (name, pair) = match self {
                    $(Self::$variant(key, value) => {
                        (stringify!($variant), [key.to_value(), value.to_value()])
                    })*
                    Self::Unknown(key, value) => ("Unknown", [key.to_value(), value.to_value()]),
                };
                Value::Pair(name, Box::new(pair))
            }
        }
    };
}

pub(super) use {coordinator_record, metadata_record, structure};

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::OffsetCommitKey;
    use ottla_protocol::messages::coordinator_record::GroupRecord;

    use super::*;

    #[test]
    fn tombstone_has_a_key_and_a_null_value() {
        let key = OffsetCommitKey {
            group: "a \"b\"\n".into(),
            topic: "t".into(),
            partition: 3,
        };
        let value = GroupRecord::OffsetCommit(key, None).to_value();
        let line = r#"OffsetCommit key={group="a \"b\"\n" topic="t" partition=3} value=null"#;
        assert_eq!(value.to_line(), line);
        let key =
            json!({"type": "OffsetCommitKey", "group": "a \"b\"\n", "topic": "t", "partition": 3});
        assert_eq!(
            value.to_json(),
            json!({"type": "OffsetCommit", "values": [key, null]})
        );
    }

    #[test]
    fn unknown_record_keeps_its_bytes() {
        let value = GroupRecord::Unknown(&[0, 99], Some(&[255])).to_value();
        assert_eq!(value.to_line(), "Unknown key=0x0063 value=0xff");
        assert_eq!(
            value.to_json(),
            json!({"type": "Unknown", "values": [[0, 99], [255]]})
        );
    }
}
