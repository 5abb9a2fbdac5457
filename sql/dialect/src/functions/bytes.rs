//! Functions on bytes, and conversions between bytes, strings and numbers.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_PAD_INDIFFERENT};
use datafusion::functions::string;
use md5::{Digest, Md5};

use super::parameter::Parameter::{self, Bytes, Integer, Syntax, Text};
use super::row::{NoValue, Row, Value, check_length, or_null};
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
    Function::new("md5", &[Text], Body::Text(|row| Ok(md5(row.text(0)?.as_bytes())))).for_bytes(&MD5),
    Function::new("uuid", &[Bytes], Body::Rewrite(|_, _| string::uuid().call(Vec::new()))).optional(1).for_bytes(&UUID),
];

static MD5: Function = Function::new("md5", &[Bytes], Body::Text(|row| Ok(md5(row.bytes(0)?))));
static UUID: Function = Function::new("uuid", &[Bytes], Body::Text(uuid));
pub(super) static SUBSTRING: Function = Function::new(
    "substring",
    &[Bytes, Integer, Integer],
    Body::Bytes(substring),
)
.optional(1);
pub(super) static LPAD: Function = Function::new(
    "lpad",
    &[Bytes, Integer, Bytes],
    Body::Bytes(|row| pad(row, true)),
);
pub(super) static RPAD: Function = Function::new(
    "rpad",
    &[Bytes, Integer, Bytes],
    Body::Bytes(|row| pad(row, false)),
);
pub(super) static SPLIT: Function = Function::new("split", &[Bytes, Bytes], Body::ByteLists(split));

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
        Encoding::Base64 => STANDARD_PAD_INDIFFERENT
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

fn md5(bytes: &[u8]) -> String {
    hex::encode(Md5::digest(bytes))
}

/// Another length than 16 gives null.
fn uuid(row: &Row) -> Value<String> {
    let bytes: [u8; 16] = or_null(row.bytes(0)?.try_into().ok())?;
    let parts = [0..4, 4..6, 6..8, 8..10, 10..16];
    Ok(parts.map(|it| hex::encode(&bytes[it])).join("-"))
}

fn substring(row: &Row) -> Value<Vec<u8>> {
    let bytes = row.bytes(0)?;
    let position = row.integer(1)?;
    let length = row.integer_or(2, i64::MAX)?.max(0) as usize;
    let start = match position {
        0.. => (position as usize).saturating_sub(1),
        _ => bytes.len().saturating_sub(position.unsigned_abs() as usize),
    };
    Ok(bytes.iter().skip(start).take(length).copied().collect())
}

fn pad(row: &Row, left: bool) -> Value<Vec<u8>> {
    let bytes = row.bytes(0)?;
    let padding = row.bytes(2)?;
    if padding.is_empty() {
        return Err(NoValue::Null);
    }
    let length = check_length(or_null(u128::try_from(row.integer(1)?).ok())?)?;
    let bytes = &bytes[..length.min(bytes.len())];
    let padding = padding.iter().cycle().take(length - bytes.len());
    Ok(match left {
        true => padding.chain(bytes).copied().collect(),
        false => bytes.iter().chain(padding).copied().collect(),
    })
}

fn split(row: &Row) -> Value<Vec<Vec<u8>>> {
    let mut rest = row.bytes(0)?;
    let delimiter = row.bytes(1)?;
    if delimiter.is_empty() {
        return Ok(rest.chunks(1).map(Vec::from).collect());
    }
    let mut parts = Vec::new();
    while let Some(end) = rest.windows(delimiter.len()).position(|it| it == delimiter) {
        parts.push(rest[..end].to_vec());
        rest = &rest[end + delimiter.len()..];
    }
    parts.push(rest.to_vec());
    Ok(parts)
}
