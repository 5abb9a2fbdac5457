//! Conversions between bytes, strings and numbers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::parameter::Parameter::{self, Bytes, Syntax, Text};
use super::row::{NoValue, Row, Value, or_null};
use super::scalar::{Body, Function};

const ENCODING: Parameter = Syntax(|name| Encoding::new(name).map(drop));

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("to_bytes", &[Text, ENCODING], Body::Bytes(to_bytes)),
    Function::new("from_bytes", &[Bytes, ENCODING], Body::Text(from_bytes)),
    Function::new("encode", &[Text, ENCODING, ENCODING], Body::Text(encode)),
    Function::new("int_from_bytes", &[Bytes, Text], Body::Int(|row| ordered(row).map(i32::from_be_bytes))).optional(1),
    Function::new("bigint_from_bytes", &[Bytes, Text], Body::BigInt(|row| ordered(row).map(i64::from_be_bytes))).optional(1),
    Function::new("double_from_bytes", &[Bytes, Text], Body::Double(|row| ordered(row).map(f64::from_be_bytes))).optional(1),
];

enum Encoding {
    Hex,
    Utf8,
    Ascii,
    Base64,
}

impl Encoding {
    fn new(name: &str) -> Result<Encoding, String> {
        match name.to_ascii_lowercase().as_str() {
            "hex" => Ok(Encoding::Hex),
            "utf8" => Ok(Encoding::Utf8),
            "ascii" => Ok(Encoding::Ascii),
            "base64" => Ok(Encoding::Base64),
            _ => Err(format!(
                "'{name}' is not an encoding; use hex, utf8, ascii or base64"
            )),
        }
    }
}

fn to_bytes(row: &Row) -> Value<Vec<u8>> {
    let text = row.text(0)?;
    Ok(match Encoding::new(row.text(1)?)? {
        Encoding::Hex => {
            let digits = text.strip_prefix("0x").unwrap_or(text);
            hex::decode(digits).map_err(|error| format!("invalid hex: {error}"))?
        }
        Encoding::Utf8 => text.into(),
        Encoding::Ascii => text
            .chars()
            .map(|it| if it.is_ascii() { it as u8 } else { b'?' })
            .collect(),
        Encoding::Base64 => STANDARD
            .decode(text)
            .map_err(|error| format!("invalid base64: {error}"))?,
    })
}

fn to_text(bytes: &[u8], encoding: Encoding) -> String {
    match encoding {
        Encoding::Hex => hex::encode_upper(bytes),
        Encoding::Utf8 => String::from_utf8_lossy(bytes).into_owned(),
        Encoding::Ascii => {
            let decode = |it: &u8| {
                if it.is_ascii() {
                    char::from(*it)
                } else {
                    char::REPLACEMENT_CHARACTER
                }
            };
            bytes.iter().map(decode).collect()
        }
        Encoding::Base64 => STANDARD.encode(bytes),
    }
}

fn from_bytes(row: &Row) -> Value<String> {
    Ok(to_text(row.bytes(0)?, Encoding::new(row.text(1)?)?))
}

fn encode(row: &Row) -> Value<String> {
    Ok(match Encoding::new(row.text(2)?)? {
        Encoding::Hex => hex::encode(to_bytes(row)?),
        other => to_text(&to_bytes(row)?, other),
    })
}

/// The bytes in big-endian order. Another length, or an unknown order, gives null.
fn ordered<const N: usize>(row: &Row) -> Value<[u8; N]> {
    let mut bytes: [u8; N] = or_null(row.bytes(0)?.try_into().ok())?;
    match row.text_or(1, "BIG_ENDIAN")? {
        order if order.eq_ignore_ascii_case("BIG_ENDIAN") => {}
        order if order.eq_ignore_ascii_case("LITTLE_ENDIAN") => bytes.reverse(),
        _ => return Err(NoValue::Null),
    }
    Ok(bytes)
}
