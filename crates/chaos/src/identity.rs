//! Finds the id in a record, and decodes its content.

use std::fmt;

use bytes::Bytes;
use ottla::schemas::{Deserializer, Part, SchemaId};
use serde_json::Value;

/// The content of a record.
#[derive(Clone, Debug, Default)]
pub struct Payload {
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
}

impl Payload {
    fn header(&self, name: &str) -> Option<&[u8]> {
        self.headers.iter().rfind(|it| it.0 == name)?.1.as_deref()
    }

    /// The key or the value, as JSON if it names a schema. Fails only without the registry.
    fn decoded(&self, part: Part, schemas: Option<&Deserializer>) -> Result<Option<Bytes>, String> {
        let bytes = match part {
            Part::Key => &self.key,
            Part::Value => &self.value,
        };
        let (Some(encoded), Some(schemas)) = (bytes, schemas) else {
            return Ok(bytes.clone());
        };
        let decoded = decode(schemas, encoded, self.header(part.header()))?;
        Ok(decoded.map(Bytes::from).or_else(|| bytes.clone()))
    }

    /// An object with `key` and `value`. Each is JSON if it can be parsed, and else a string.
    pub fn to_json(&self, schemas: Option<&Deserializer>) -> Result<Value, String> {
        let parse = |bytes: Bytes| {
            serde_json::from_slice(&bytes).unwrap_or_else(|_| Value::from(id_of_bytes(&bytes)))
        };
        let key = self.decoded(Part::Key, schemas)?.map(parse);
        let value = self.decoded(Part::Value, schemas)?.map(parse);
        Ok(serde_json::json!({"key": key, "value": value}))
    }
}

/// Where a record has its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A nested field of the key or the value. An empty path selects all of it.
    Field(Part, Vec<String>),
    Header(String),
}

impl Place {
    pub fn parse(text: &str) -> Result<Place, String> {
        let mut steps = text.split('.').map(String::from);
        let first = steps.next().unwrap_or_default();
        let path: Vec<String> = steps.collect();
        let is_complete = path.iter().all(|step| !step.is_empty());
        match first.as_str() {
            "value" if is_complete => Ok(Place::Field(Part::Value, path)),
            "key" if is_complete => Ok(Place::Field(Part::Key, path)),
            "header" if is_complete && !path.is_empty() => Ok(Place::Header(path.join("."))),
            _ => Err(format!(
                "expected value.FIELD, key.FIELD, header.NAME, value or key, not {text:?}"
            )),
        }
    }

    /// Returns the record's id, if it has one. Fails only if the registry is unavailable.
    pub fn find(
        &self,
        record: &Payload,
        schemas: Option<&Deserializer>,
    ) -> Result<Option<String>, String> {
        let (part, path) = match self {
            Place::Header(name) => return Ok(record.header(name).map(id_of_bytes)),
            Place::Field(part, path) => (*part, path),
        };
        let Some(bytes) = record.decoded(part, schemas)? else {
            return Ok(None);
        };
        if path.is_empty() {
            return Ok(Some(id_of_bytes(&bytes)));
        }
        let json = serde_json::from_slice(&bytes).unwrap_or_default();
        Ok(id_at(&json, path))
    }

    /// The ids of the records that a value wraps, as objects or as JSON in a string. Retries and
    /// dead letters often have such an envelope.
    pub fn find_wrapped(&self, value: &Value) -> Vec<String> {
        let Place::Field(Part::Value, path) = self else {
            return Vec::new();
        };
        match value {
            Value::Object(fields) if !path.is_empty() => {
                let inner = fields.values().flat_map(|it| self.find_wrapped(it));
                id_at(value, path).into_iter().chain(inner).collect()
            }
            Value::String(text) if text.starts_with('{') => {
                self.find_wrapped(&serde_json::from_str(text).unwrap_or_default())
            }
            _ => Vec::new(),
        }
    }
}

fn id_at(json: &Value, path: &[String]) -> Option<String> {
    let field = path.iter().try_fold(json, |it, step| it.get(step))?;
    (!field.is_null()).then(|| id_of_json(field))
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, path) = match self {
            Place::Header(name) => return write!(f, "header.{name}"),
            Place::Field(Part::Key, path) => ("key", path),
            Place::Field(Part::Value, path) => ("value", path),
        };
        write!(f, "{first}")?;
        path.iter().try_for_each(|step| write!(f, ".{step}"))
    }
}

/// The JSON form of bytes that name a schema and match it.
fn decode(
    schemas: &Deserializer,
    bytes: &[u8],
    header: Option<&[u8]>,
) -> Result<Option<String>, String> {
    if SchemaId::of(bytes, header).is_none() {
        return Ok(None);
    }
    match schemas.decode(bytes, header) {
        Ok(decoded) => Ok(Some(decoded.value.to_json())),
        Err(why) if why.is_retriable() => Err(why.to_string()),
        Err(_) => Ok(None),
    }
}

/// The id that is an entire key, value, header or line.
pub fn id_of_bytes(bytes: &[u8]) -> String {
    // Java's LongSerializer. Text does not start with a NUL.
    if let Ok(long @ [0, ..]) = <[u8; 8]>::try_from(bytes) {
        return i64::from_be_bytes(long).to_string();
    }
    match serde_json::from_slice(bytes) {
        Ok(json) => id_of_json(&json),
        Err(_) => String::from_utf8_lossy(bytes).into_owned(),
    }
}

/// `7`, `"7"` and `7.0` are the same id, because services convert between them.
fn id_of_json(json: &Value) -> String {
    match json {
        Value::String(text) => text.clone(),
        Value::Number(number) if number.is_f64() => number.as_f64().unwrap_or_default().to_string(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(place: &str, value: &'static str) -> Option<String> {
        let record = Payload {
            key: Some(Bytes::from_static(b"\0\0\0\0\0\0\x01\x00")),
            value: Some(value.into()),
            headers: vec![("a.b".into(), Some("A-1".into()))],
        };
        Place::parse(place).unwrap().find(&record, None).unwrap()
    }

    #[test]
    fn numbers_and_strings_give_the_same_id() {
        for value in [
            r#"{"id":1184400007}"#,
            r#"{"id":"1184400007"}"#,
            r#"{"id":1.184400007E9}"#,
        ] {
            assert_eq!(find("value.id", value).unwrap(), "1184400007");
        }
    }

    #[test]
    fn every_place_is_found() {
        assert_eq!(find("value.a.b", r#"{"a":{"b":"x"}}"#).unwrap(), "x");
        assert_eq!(find("value", "plain text").unwrap(), "plain text");
        assert_eq!(find("key", "").unwrap(), "256");
        assert_eq!(find("header.a.b", "").unwrap(), "A-1");
        for value in ["not JSON", "[1]", r#"{"id":null}"#] {
            assert_eq!(find("value.id", value), None);
        }
    }

    #[test]
    fn id_is_found_inside_an_envelope() {
        let place = Place::parse("value.id").unwrap();
        let envelope = serde_json::json!({"a": {"id": 1}, "b": "{\"id\": 2}", "c": "{3"});
        assert_eq!(place.find_wrapped(&envelope), ["1", "2"]);
    }

    #[test]
    fn invalid_places_are_rejected() {
        for text in ["", "id", "value.", "header", "key..a"] {
            assert!(Place::parse(text).is_err(), "{text}");
        }
    }
}
