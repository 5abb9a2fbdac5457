//! The JSON form of a [`Value`], which `docs/schema-formats.md` describes.

use std::fmt;

use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use super::{Value, too_deep};
use crate::error::Error;
use crate::limits;

impl Value {
    /// Parses JSON, and keeps the order of members. No number is rounded. Duplicate members and
    /// nesting beyond [`limits::VALUE_DEPTH`] are errors.
    pub fn from_json(text: &[u8]) -> Result<Value, Error> {
        let text = without_mark(text);
        let mut value = serde_json::from_slice::<Value>(text).map_err(invalid)?;
        value.restore_numbers(text, true);
        Ok(value)
    }

    /// The value as compact JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("every value has a JSON form")
    }
}

pub(super) fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

pub(super) fn invalid(error: serde_json::Error) -> Error {
    Error::new(format!("invalid JSON: {error}"))
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Value::Null => serializer.serialize_unit(),
            Value::Bool(it) => serializer.serialize_bool(*it),
            // Many serializers do not support 128 bits.
            Value::Int(it) => match (i64::try_from(*it), u64::try_from(*it)) {
                (Ok(signed), _) => serializer.serialize_i64(signed),
                (_, Ok(unsigned)) => serializer.serialize_u64(unsigned),
                _ => serializer.serialize_i128(*it),
            },
            Value::Float(it) if it.is_finite() => serializer.serialize_f64(*it),
            Value::Number(text) => match serde_json::from_str::<&RawValue>(text) {
                Ok(number) => number.serialize(serializer),
                Err(_) => serializer.serialize_str(text),
            },
            Value::Named(name, value) => serializer.collect_map([(name, value)]),
            Value::Array(items) => serializer.collect_seq(items),
            Value::Object(members) => serializer.collect_map(members.iter().map(|(k, v)| (k, v))),
            _ => serializer.serialize_str(&self.to_text().expect("the other variants are text")),
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
        Reader::NEW.deserialize(deserializer)
    }
}

/// Reads a value with at most `levels` of arrays and objects.
#[derive(Clone, Copy)]
pub(super) struct Reader {
    levels: usize,
    keeps_duplicates: bool,
}

impl Reader {
    const NEW: Reader = Reader {
        levels: limits::VALUE_DEPTH,
        keeps_duplicates: false,
    };
    pub(super) const STORED: Reader = Reader {
        keeps_duplicates: true,
        ..Reader::NEW
    };

    fn inner<E: de::Error>(self) -> Result<Reader, E> {
        let levels = self.levels.checked_sub(1);
        let levels = levels.ok_or_else(|| E::custom(too_deep()))?;
        Ok(Reader { levels, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for Reader {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reader {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::Int(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(Value::Int(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(Value::Float(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::String(value.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let inner = self.inner::<A::Error>()?;
        let mut items = Vec::new();
        while let Some(item) = access.next_element_seed(inner)? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let inner = self.inner::<A::Error>()?;
        let mut members = Vec::new();
        while let Some(name) = access.next_key::<String>()? {
            members.push((name, access.next_value_seed(inner)?));
        }
        if self.keeps_duplicates {
            return Ok(Value::Object(members));
        }
        match duplicate(&members) {
            Some(name) => Err(de::Error::custom(format_args!(
                "the member {name:?} occurs twice in the object that ends"
            ))),
            None => Ok(Value::Object(members)),
        }
    }
}

fn duplicate(members: &[(String, Value)]) -> Option<&str> {
    let mut names: Vec<&str> = members.iter().map(|it| it.0.as_str()).collect();
    names.sort_unstable();
    names.windows(2).find(|it| it[0] == it[1]).map(|it| it[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_member_order_and_numbers() {
        let text = r#"{"z":[1,-2,1.0,0.1,18446744073709551615],"a":{"é\n":null},"m":true}"#;
        assert_eq!(Value::from_json(text.as_bytes()).unwrap().to_json(), text);
        assert_eq!(Value::from_json(b"\xef\xbb\xbf 1\r\n"), Ok(Value::Int(1)));
        assert_eq!(Value::Float(f64::NAN).to_json(), r#""NaN""#);
        assert_eq!(Value::Int(i128::MIN).to_json(), i128::MIN.to_string());
    }

    #[test]
    fn integers_of_38_digits_are_exact() {
        let large = "9".repeat(38);
        let text = format!(r#"{{"1\"2":[true,-1.5,1e+30,{large}],"b":-9223372036854775809}}"#);
        assert_eq!(Value::from_json(text.as_bytes()).unwrap().to_json(), text);
    }

    #[test]
    fn numbers_that_a_float_would_round_keep_their_text() {
        let text =
            r#"[12345678901234567.89,0.1,-1.000000000000000001E+2,1e-400,0.30000000000000004]"#;
        let Value::Array(items) = Value::from_json(text.as_bytes()).unwrap() else {
            panic!("it is an array");
        };
        let exact = items.iter().map(|it| matches!(it, Value::Number(_)));
        assert!(exact.eq([true, false, true, true, false]));
        assert_eq!(Value::Array(items).to_json(), text);
    }

    #[test]
    fn invalid_json_is_reported_with_its_position() {
        for (text, expected) in [
            ("{\n \"a\": x}", "expected value at line 2 column 7"),
            ("1 2", "trailing characters at line 1 column 3"),
            ("", "EOF while parsing a value"),
            (r#"{"a":1,"b":2,"a":3}"#, "\"a\" occurs twice"),
            (&"[".repeat(100_000), "limit of 100 levels at line 1"),
        ] {
            let error = Value::from_json(text.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn depth_limit_is_the_same_for_text_and_values() {
        let nested = |levels| "[".repeat(levels) + &"]".repeat(levels);
        let deepest = Value::from_json(nested(100).as_bytes()).unwrap();
        assert_eq!(deepest.check_depth(), Ok(()));
        assert!(Value::from_json(nested(101).as_bytes()).is_err());
        assert!(Value::Array(vec![deepest]).check_depth().is_err());
    }
}
