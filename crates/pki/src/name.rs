//! Formats distinguished names exactly as Java's `X500Principal.getName()` does (RFC 2253).
//!
//! ACLs contain these strings, so any difference from Java changes who is authorized.

use std::fmt::Write;

use crate::asn1::{Malformed, SEQUENCE, SET, Value};

const COMMON_NAME: &str = "2.5.4.3";

/// Java prints every other attribute, including the e-mail address, as `OID=#hex`.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

pub fn rfc2253(name: Value<'_>) -> Result<String, Malformed> {
    let mut out = String::new();
    for rdn in name.members(SEQUENCE)?.into_iter().rev() {
        let attributes = rdn.members(SET)?;
        if attributes.is_empty() {
            return Err(Malformed);
        }
        for (index, attribute) in attributes.into_iter().enumerate() {
            if !out.is_empty() {
                out.push(if index == 0 { ',' } else { '+' });
            }
            let [oid, value] = attribute.fields()?;
            let oid = oid.oid()?;
            let keyword = KEYWORDS.iter().find(|it| it.0 == oid).map(|it| it.1);
            out.push_str(keyword.unwrap_or(&oid));
            out.push('=');
            match keyword.and_then(|_| string(value)) {
                Some(text) => escape(&text?, &mut out),
                None => {
                    out.push('#');
                    for byte in value.encoded {
                        let _ = write!(out, "{byte:02x}");
                    }
                }
            }
        }
    }
    Ok(out)
}

/// The most specific common name.
pub fn common_name(name: Value<'_>) -> Result<Option<String>, Malformed> {
    for rdn in name.members(SEQUENCE)?.into_iter().rev() {
        for attribute in rdn.members(SET)? {
            let [oid, value] = attribute.fields()?;
            if oid.oid()? == COMMON_NAME {
                return string(value).transpose();
            }
        }
    }
    Ok(None)
}

/// Decodes the string types that Java prints as text. Java replaces invalid sequences, which gives
/// different names the same principal; here they are an error.
fn string(value: Value<'_>) -> Option<Result<String, Malformed>> {
    let bytes = value.content;
    let text = match value.tag {
        // UTF8String, PrintableString, IA5String and GeneralString
        0x0c | 0x13 | 0x16 | 0x1b => String::from_utf8(bytes.to_vec()).ok(),
        // TeletexString
        0x14 => Some(bytes.iter().copied().map(char::from).collect()),
        // BMPString
        0x1e => {
            let (pairs, odd) = bytes.as_chunks();
            let units: Vec<u16> = pairs.iter().copied().map(u16::from_be_bytes).collect();
            String::from_utf16(&units).ok().filter(|_| odd.is_empty())
        }
        _ => return None,
    };
    Some(text.ok_or(Malformed))
}

fn escape(text: &str, out: &mut String) {
    let blank = [' ', '\r'];
    let start = text.len() - text.trim_start_matches(blank).len();
    let end = text.trim_end_matches(blank).len();
    for (at, character) in text.char_indices() {
        if character == '\0' {
            out.push_str("\\00");
            continue;
        }
        if !(start..end).contains(&at) || ",=+<>#;\"\\".contains(character) {
            out.push('\\');
        }
        out.push(character);
    }
}
