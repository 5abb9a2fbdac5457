//! Reads and writes the JSON of a schema as Avro's Java library does, and shortens text for errors.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::error::Error;
use crate::limits::SCHEMA_DEPTH;
use crate::value::Value;

/// The items of a list that a message shows.
const LISTED: usize = 12;
/// The characters of a string that a message shows.
const QUOTED: usize = 80;

/// Parses JSON. Unlike [`Value::from_json`], it accepts comments and duplicate members.
pub fn read(text: &str) -> Result<Value, Error> {
    let text = without_comments(text.strip_prefix('\u{feff}').unwrap_or(text));
    let mut reader = serde_json::Deserializer::from_slice(&text);
    let value = Lenient(SCHEMA_DEPTH).deserialize(&mut reader);
    let value = value.and_then(|it| reader.end().map(|()| it));
    let mut value = value.map_err(|error| match error.is_data() {
        true => Error::new(error.to_string()),
        false => Error::new(format!("the Avro schema is not valid JSON: {error}")),
    })?;
    value.restore_numbers(&text, false);
    Ok(value)
}

/// Replaces comments with spaces, so that errors keep their lines and columns.
fn without_comments(text: &str) -> Vec<u8> {
    let (mut bytes, mut at, mut in_string) = (text.as_bytes().to_vec(), 0, false);
    while at < bytes.len() {
        let comment = match (bytes[at], bytes.get(at + 1)) {
            (b'/', Some(b'/')) if !in_string => text[at..].find('\n').unwrap_or(text.len() - at),
            (b'/', Some(b'*')) if !in_string => match text[at + 2..].find("*/") {
                Some(length) => length + 4,
                None => break,
            },
            (byte, _) => {
                in_string ^= byte == b'"';
                at += 1 + usize::from(byte == b'\\');
                continue;
            }
        };
        let blanked = bytes[at..at + comment].iter_mut();
        blanked.filter(|it| **it != b'\n').for_each(|it| *it = b' ');
        at += comment;
    }
    bytes
}

/// Reads a value with at most this many levels. The last of two equal members wins.
#[derive(Clone, Copy)]
struct Lenient(usize);

impl Lenient {
    fn inner<E: de::Error>(self) -> Result<Lenient, E> {
        self.0.checked_sub(1).map(Lenient).ok_or_else(|| {
            E::custom(format_args!(
                "the schema is nested deeper than the limit of {SCHEMA_DEPTH} levels"
            ))
        })
    }
}

impl<'de> DeserializeSeed<'de> for Lenient {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Lenient {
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
        let (inner, mut items) = (self.inner::<A::Error>()?, Vec::new());
        while let Some(item) = access.next_element_seed(inner)? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let (inner, mut members) = (self.inner::<A::Error>()?, Vec::new());
        while let Some(name) = access.next_key::<String>()? {
            members.push((name, access.next_value_seed(inner)?));
        }
        Ok(object(members))
    }
}

/// An object in which a repeated name has its first position and its last value.
pub fn object(members: Vec<(String, Value)>) -> Value {
    let mut positions = BTreeMap::new();
    let mut targets = Vec::with_capacity(members.len());
    for (name, _) in &members {
        let next = positions.len();
        targets.push(*positions.entry(name.as_str()).or_insert(next));
    }
    if positions.len() == members.len() {
        return Value::Object(members);
    }
    let mut distinct = Vec::new();
    for (member, target) in members.into_iter().zip(targets) {
        match distinct.get_mut(target) {
            Some(earlier) => *earlier = member,
            None => distinct.push(member),
        }
    }
    Value::Object(distinct)
}

/// Compact JSON, with the members in their order.
pub fn write(value: &Value) -> String {
    json(value, false)
}

/// Compact JSON, with the members sorted by name.
pub fn sorted(value: &Value) -> String {
    json(value, true)
}

fn json(value: &Value, sort: bool) -> String {
    match value {
        Value::String(text) => string(text),
        Value::Float(number) if number.is_finite() => float(*number),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(|it| json(it, sort)).collect();
            format!("[{}]", items.join(","))
        }
        Value::Object(members) => {
            let mut members: Vec<_> = members.iter().collect();
            if sort {
                members.sort_by_key(|it| &it.0);
            }
            let member = |it: &(String, Value)| string(&it.0) + ":" + &json(&it.1, sort);
            let members: Vec<_> = members.into_iter().map(member).collect();
            format!("{{{}}}", members.join(","))
        }
        _ => value.to_json(),
    }
}

/// A JSON string. Java writes the hexadecimal digits of an escape in upper case.
pub fn string(text: &str) -> String {
    let mut out = String::from('"');
    for it in text.chars() {
        match it {
            '"' | '\\' => out.extend(['\\', it]),
            '\x08' => out.push_str("\\b"),
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\x0c' => out.push_str("\\f"),
            '\r' => out.push_str("\\r"),
            '\0'..' ' => out.push_str(&format!("\\u{:04X}", u32::from(it))),
            _ => out.push(it),
        }
    }
    out + "\""
}

/// A finite number as Java's `Double.toString` prints it.
fn float(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    match text.contains('.') {
        true => text,
        false => text.replace('E', ".0E"),
    }
}

/// The start of a string, in quotes and with control characters escaped.
pub fn quoted(text: &str) -> String {
    match text.char_indices().nth(QUOTED) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}

/// The first items of a list, separated by commas.
pub fn listed<T: AsRef<str>>(mut items: impl ExactSizeIterator<Item = T>) -> String {
    let shown: Vec<_> = items.by_ref().take(LISTED).collect();
    let shown: Vec<_> = shown.iter().map(AsRef::as_ref).collect();
    match items.len() {
        _ if shown.is_empty() => "none".into(),
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
