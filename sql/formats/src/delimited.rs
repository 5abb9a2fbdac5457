//! The format `DELIMITED`: one line of CSV as in RFC 4180. An empty field without quotes is null.

use crate::builder::{Builder, Fields, Values};
use crate::error::{Converted, Invalid};
use crate::json::{Style, write_plain};
use crate::scalar::Scalar;
use crate::view::{Cell, Member};

/// Appends row number `row` to the columns. `scratch` is a reusable buffer.
pub fn read(
    bytes: &[u8],
    delimiter: char,
    columns: &mut Fields,
    row: usize,
    scratch: &mut String,
) -> Converted {
    let line = str::from_utf8(bytes).map_err(Invalid::new)?;
    let line = line
        .strip_suffix('\n')
        .map_or(line, |it| it.trim_end_matches('\r'));
    let (expected, mut found, mut rest) = (columns.names.len(), 0, Some(line));
    while let Some(text) = rest {
        let field;
        (field, rest) = next_field(text, delimiter, scratch)?;
        if let Some(field) = field.filter(|_| found < expected) {
            columns.fill(found, row, |it| push(field, it))?;
        }
        found += 1;
    }
    match found == expected {
        true => Ok(()),
        false => Err(Invalid::new(format!(
            "expected {expected} fields, found {found}"
        ))),
    }
}

fn push(field: &str, builder: &mut Builder) -> Converted {
    let is_number = || !field.starts_with('0') && field.parse::<u32>().is_ok();
    match builder.values {
        // This format writes a time as its milliseconds, so these digits are not ambiguous.
        Values::Time(_) if is_number() => builder.push(Scalar::Number(field)),
        _ => builder.push(Scalar::String(field)),
    }
}

/// The first field, and the text after its delimiter.
fn next_field<'a: 's, 's>(
    text: &'a str,
    delimiter: char,
    scratch: &'s mut String,
) -> Converted<(Option<&'s str>, Option<&'a str>)> {
    let Some(mut rest) = text.strip_prefix('"') else {
        let split = text.split_once(delimiter);
        let (field, rest) = split.map_or((text, None), |it| (it.0, Some(it.1)));
        return Ok((Some(field).filter(|it| !it.is_empty()), rest));
    };
    scratch.clear();
    loop {
        let unclosed = || Invalid::new("a field has no closing quote");
        let (content, after) = rest.split_once('"').ok_or_else(unclosed)?;
        scratch.push_str(content);
        match (after.strip_prefix('"'), after.strip_prefix(delimiter)) {
            (Some(after), _) => rest = after,
            (_, None) if !after.is_empty() => {
                return Err(Invalid::new("a field continues after its closing quote"));
            }
            (_, next) => return Ok((Some(scratch), next)),
        }
        scratch.push('"');
    }
}

pub fn write(columns: &[Member<'_>], row: usize, delimiter: char, out: &mut Vec<u8>) {
    let mut buffer = [0; 4];
    let delimiter = delimiter.encode_utf8(&mut buffer).as_bytes();
    for (index, column) in columns.iter().enumerate() {
        if 0 < index {
            out.extend_from_slice(delimiter);
        }
        let start = out.len();
        match column.view.get(row) {
            Cell::Null => continue,
            cell => write_plain(cell, Style::Record, out),
        }
        let is_special = |it: &u8| matches!(it, b'"' | b'\n' | b'\r') || *it == delimiter[0];
        if start == out.len() || out[start..].iter().any(is_special) {
            let field = out.split_off(start);
            out.push(b'"');
            for byte in field {
                out.extend((byte == b'"').then_some(b'"'));
                out.push(byte);
            }
            out.push(b'"');
        }
    }
}
