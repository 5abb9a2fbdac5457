//! Reads the JSON that other libraries have stored, which is not always valid. Python writes `NaN`
//! for a missing number, and JavaScript writes half a surrogate pair for a truncated emoji.
//!
//! Invariant: a repair keeps every position, so that errors and numbers refer to the original text.

use std::collections::BTreeMap;

use serde::de::DeserializeSeed;

use super::json::{Reader, invalid, without_mark};
use super::{Value, numbers};
use crate::error::Error;

const ESCAPE_BYTES: usize = r"\uFFFD".len();

impl Value {
    /// Like [`Value::from_json`], for a record or a schema that is already stored. It accepts
    /// `NaN`, `Infinity` and numbers of any size. The last of two members with the same name
    /// applies, and an unpaired surrogate becomes U+FFFD.
    pub fn from_stored_json(text: &[u8]) -> Result<Value, Error> {
        Value::read_stored(text, true).map_err(invalid)
    }

    /// Without `is_exact`, a number other than an integer becomes the nearest float.
    pub(crate) fn read_stored(text: &[u8], is_exact: bool) -> serde_json::Result<Value> {
        let text = without_mark(text);
        let mut value = parse(text).or_else(|_| parse(&repaired(text)))?;
        value.restore_numbers(text, is_exact);
        value.merge_members();
        Ok(value)
    }

    /// An object in which a repeated name has its first position and its last value.
    pub(crate) fn merged(members: Vec<(String, Value)>) -> Value {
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

    fn merge_members(&mut self) {
        match self {
            Value::Array(items) => items.iter_mut().for_each(Value::merge_members),
            Value::Object(members) => {
                for (_, value) in &mut *members {
                    value.merge_members();
                }
                *self = Value::merged(std::mem::take(members));
            }
            _ => {}
        }
    }
}

fn parse(text: &[u8]) -> serde_json::Result<Value> {
    let mut input = serde_json::Deserializer::from_slice(text);
    let value = Reader::STORED.deserialize(&mut input)?;
    input.end().map(|()| value)
}

/// Replaces what `serde_json` rejects. A number that is not finite becomes a placeholder.
fn repaired(text: &[u8]) -> Vec<u8> {
    let mut repaired = text.to_vec();
    for range in numbers::literals(text) {
        if is_unbounded(&text[range.clone()]) {
            let literal = &mut repaired[range];
            literal.fill(b' ');
            literal[..3].copy_from_slice(b"0.0");
        }
    }
    let mut at = 0;
    while at < text.len() {
        at += match (code_unit(text, at), code_unit(text, at + ESCAPE_BYTES)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => 2 * ESCAPE_BYTES,
            (Some(0xd800..0xe000), _) => {
                repaired[at..at + ESCAPE_BYTES].copy_from_slice(br"\uFFFD");
                ESCAPE_BYTES
            }
            _ => 1 + usize::from(text[at] == b'\\'),
        };
    }
    repaired
}

/// Whether a literal is a special float, or a number beyond the range of floats.
fn is_unbounded(literal: &[u8]) -> bool {
    let text = str::from_utf8(literal).unwrap_or_default();
    let is_number = || serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    matches!(text, "NaN" | "Infinity" | "-Infinity")
        || (text.parse().is_ok_and(f64::is_infinite) && is_number())
}

/// The value of a `\u` escape at this position.
fn code_unit(text: &[u8], at: usize) -> Option<u16> {
    let digits = text.get(at..at + ESCAPE_BYTES)?.strip_prefix(br"\u")?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Python's `json` module reads all of these.
    #[test]
    fn stored_json_may_have_what_new_json_may_not() {
        let huge = "9".repeat(400);
        for (stored, expected) in [
            (
                "[NaN,1,-Infinity,Infinity]",
                r#"["NaN",1,"-Infinity","Infinity"]"#,
            ),
            (
                r#"{"NaN":"NaN 1","a":NaN,"b":0.5}"#,
                r#"{"NaN":"NaN 1","a":"NaN","b":0.5}"#,
            ),
            ("[-1e400,0.25]", "[-1e400,0.25]"),
            (&huge, &huge),
            (r#"{"\udc00":"a\ud83d"}"#, "{\"\u{fffd}\":\"a\u{fffd}\"}"),
            (r#""\ud83d\ud83d\ude00\\ud83d""#, "\"\u{fffd}😀\\\\ud83d\""),
            (
                r#"[{"a":1,"b":1e-400,"a":0.1000000000000000001},2.5]"#,
                r#"[{"a":0.1000000000000000001,"b":1e-400},2.5]"#,
            ),
        ] {
            assert!(Value::from_json(stored.as_bytes()).is_err(), "{stored}");
            let value = Value::from_stored_json(stored.as_bytes());
            assert_eq!(value.unwrap().to_json(), expected);
        }
        let infinite = Value::from_stored_json(b"Infinity");
        assert_eq!(infinite, Ok(Value::Float(f64::INFINITY)));
    }

    #[test]
    fn other_mistakes_stay_errors() {
        for text in [
            "nan", "-NaN", "NaN1", "1NaN", "Inf", "01e999", "[NaN", r#""\ud8"#, "\\",
        ] {
            assert!(Value::from_stored_json(text.as_bytes()).is_err(), "{text}");
        }
        let error = Value::from_stored_json(b"[NaN,\n Infinity, x]").unwrap_err();
        assert!(error.to_string().ends_with("line 2 column 12"), "{error}");
    }
}
