//! Partitioning and compaction compare the bytes of keys, so a JSON key must not depend on how a
//! client spells it. This module writes it as the REST Proxy does, which uses Jackson's defaults.
//!
//! Unlike Jackson, it keeps the digits of a number that a double would round.

use std::io::{self, Write};

use ottla_schema_client::Value;
use serde::Serialize;
use serde_json::Serializer;
use serde_json::ser::{CharEscape, CompactFormatter, Formatter};

pub fn encode(json: &str) -> Result<Vec<u8>, String> {
    let value = Value::from_json(json.as_bytes()).map_err(|why| why.to_string())?;
    let mut serializer = Serializer::with_formatter(Vec::new(), Jackson);
    value
        .serialize(&mut serializer)
        .expect("every value has a JSON form");
    Ok(serializer.into_inner())
}

struct Jackson;

impl Formatter for Jackson {
    /// Java's `Double.toString`.
    fn write_f64<W: ?Sized + Write>(&mut self, out: &mut W, number: f64) -> io::Result<()> {
        if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
            return write!(out, "{number:?}");
        }
        let text = format!("{number:E}");
        match text.contains('.') {
            true => out.write_all(text.as_bytes()),
            false => out.write_all(text.replace('E', ".0E").as_bytes()),
        }
    }

    fn write_string_fragment<W: ?Sized + Write>(
        &mut self,
        out: &mut W,
        text: &str,
    ) -> io::Result<()> {
        for character in text.chars() {
            match character.encode_utf16(&mut [0; 2]) {
                [high, low] => write!(out, "\\u{high:04X}\\u{low:04X}")?,
                _ => write!(out, "{character}")?,
            }
        }
        Ok(())
    }

    fn write_char_escape<W: ?Sized + Write>(
        &mut self,
        out: &mut W,
        escape: CharEscape,
    ) -> io::Result<()> {
        match escape {
            CharEscape::AsciiControl(byte) => write!(out, "\\u{byte:04X}"),
            other => CompactFormatter.write_char_escape(out, other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected texts are those of `ObjectMapper.writeValueAsBytes` in Jackson 2.20.
    #[test]
    fn keys_are_spelled_as_by_jackson() {
        for (sent, stored) in [
            (
                r#"{ "z": [1, null], "a": " " }"#,
                r#"{"z":[1,null],"a":" "}"#,
            ),
            (r#""\u00e9\/\u000a\u001f😀""#, r#""é/\n\u001F\uD83D\uDE00""#),
            (
                "[1.10, 1e2, 0.001, 0.0001, 1e7, -12345678.5, 0.0]",
                "[1.1,100.0,0.001,1.0E-4,1.0E7,-1.23456785E7,0.0]",
            ),
            ("18446744073709551617", "18446744073709551617"),
        ] {
            assert_eq!(String::from_utf8(encode(sent).unwrap()).unwrap(), stored);
        }
    }
}
