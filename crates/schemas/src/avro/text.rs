//! Reads and writes the JSON of a schema as Avro's Java library does, and shortens text for errors.

use crate::error::Error;
use crate::value::Value;

/// The items of a list that a message shows.
const LISTED: usize = 12;
/// The characters of a string that a message shows.
const QUOTED: usize = 80;

/// Parses stored JSON that may have comments.
pub fn read(text: &str) -> Result<Value, Error> {
    Value::read_stored(&without_comments(text), false).map_err(|error| match error.is_data() {
        true => Error::new(format!("in the Avro schema, {error}")),
        false => Error::new(format!("the Avro schema is not valid JSON: {error}")),
    })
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
