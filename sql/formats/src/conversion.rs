//! A table outlives the records of its topic, so a field's new type needs the values of old rows
//! without their records. This module converts a stored value as a decoder would have read it.
//!
//! It never rounds. A number's spelling is not stored, so `1.50` becomes the string `1.5`, which
//! the sink corrects while the record exists.

use datafusion::arrow::array::{Array, ArrayRef};
use ottla_sql_dialect::SqlType;

use crate::builder::{Builder, Fields, Values};
use crate::error::{Converted, Error, Invalid, Result};
use crate::json::{self, Style};
use crate::layout::{find_name, is_nested};
use crate::scalar::Scalar;
use crate::view::{Cell, View};

/// The relation between strings and bytes in a format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BytesAs {
    /// As in JSON.
    Base64,
    /// As in the binary formats.
    Utf8,
}

/// Converts values to a type. Those that it cannot hold become null, and the second result is the
/// reason for the first of them.
pub fn convert(
    values: &dyn Array,
    to: &SqlType,
    bytes: BytesAs,
) -> Result<(ArrayRef, Option<String>)> {
    let view = View::new(values);
    let mut builder = Builder::new(to);
    let mut failure = None;
    for row in 0..values.len() {
        if let Err(why) = push(view.get(row), &mut builder, bytes) {
            failure.get_or_insert_with(|| why.to_string());
            builder.truncate(row);
            builder.push_null();
        }
    }
    Ok((builder.finish().map_err(Error::new)?, failure))
}

/// The inverse of [`crate::display::json`]. The result has one value.
pub fn parse_json(text: &str, to: &SqlType) -> Result<ArrayRef> {
    let (mut fields, _) = read_json(text, to).map_err(Error::new)?;
    let builder = fields.needed().next().expect("there is one field");
    builder.finish().map_err(Error::new)
}

/// Also returns whether the text has a member that the type lacks.
fn read_json(text: &str, to: &SqlType) -> Converted<(Fields, bool)> {
    let mut fields = Fields::new(&[("value".to_owned(), to.clone())], |_| true);
    fields.mark_sampled(false);
    json::read(text.as_bytes(), &mut fields, 0, false, &mut String::new())?;
    let has_skipped = fields.take_skipped();
    Ok((fields, has_skipped))
}

fn push(cell: Cell<'_>, builder: &mut Builder, bytes: BytesAs) -> Converted {
    let row = builder.len();
    let is_container = is_nested(builder.sql_type());
    match (cell, &mut builder.values) {
        (Cell::Null, _) => {
            builder.push_null();
            return Ok(());
        }
        (Cell::String(text), _) if is_container => return push_json(text, builder, bytes),
        (Cell::Array(items, rows), Values::Array(elements)) => {
            for item in rows {
                push(items.get(item), elements, bytes)?;
            }
        }
        (cell @ (Cell::Struct(..) | Cell::Map(..)), Values::Map(entries)) => {
            for (key, value) in members(cell) {
                entries[0].push(Scalar::String(&key))?;
                push(value, &mut entries[1], bytes)?;
            }
        }
        (cell @ (Cell::Struct(..) | Cell::Map(..)), Values::Struct(fields)) => {
            for (name, value) in members(cell) {
                let field = find_name(fields.names.iter().map(String::as_str), &name);
                let missing = || Invalid::new(format!("the new type has no field {name}"));
                fields.fill(field.ok_or_else(missing)?, row, |it| push(value, it, bytes))?;
            }
        }
        (cell @ (Cell::Struct(..) | Cell::Map(..) | Cell::Array(..)), Values::String(text)) => {
            write_json(cell, text);
        }
        (Cell::Struct(..) | Cell::Map(..), _) => return Err(builder.expected("an object")),
        (Cell::Array(..), _) => return Err(builder.expected("an array")),
        (scalar, _) => return push_scalar(scalar, builder, bytes),
    }
    builder.end_value()
}

/// A string has any object or array as JSON.
fn push_json(text: &str, builder: &mut Builder, bytes: BytesAs) -> Converted {
    let (mut fields, has_skipped) = read_json(text, builder.sql_type())?;
    if has_skipped {
        return Err(Invalid::new("a value has a field that the new type lacks"));
    }
    let parsed = fields.needed().next().expect("there is one field");
    let parsed = parsed.finish().map_err(Invalid::new)?;
    push(View::new(&parsed).get(0), builder, bytes)
}

fn push_scalar(cell: Cell<'_>, builder: &mut Builder, bytes: BytesAs) -> Converted {
    let text;
    let is_raw = bytes == BytesAs::Utf8;
    let scalar = match (cell.clone(), &builder.values) {
        (Cell::String(it), Values::Bytes(_)) if is_raw => Scalar::Bytes(it.as_bytes()),
        (Cell::Bytes(it), Values::String(_)) if is_raw => {
            Scalar::String(str::from_utf8(it).map_err(Invalid::new)?)
        }
        (Cell::String(it), _) => Scalar::String(it),
        (_, Values::String(_)) | (Cell::Other(..), _) => {
            text = plain(cell);
            Scalar::String(&text)
        }
        (Cell::Boolean(it), _) => Scalar::Boolean(it),
        (Cell::Int(it), _) => Scalar::Integer(it.into()),
        (Cell::BigInt(it), _) => Scalar::Integer(it),
        (Cell::Double(it), _) => Scalar::Double(it),
        (Cell::Bytes(it), _) => Scalar::Bytes(it),
        (Cell::Date(it), _) => Scalar::Date(it),
        (Cell::Time(it), _) if !cell.clone().has_microseconds() => Scalar::Time(it),
        (Cell::Timestamp(it), _) if !cell.clone().has_microseconds() => Scalar::Timestamp(it),
        (Cell::Decimal(..), _) => {
            text = plain(cell);
            text.parse().map_or(Scalar::Number(&text), Scalar::Integer)
        }
        // A number would drop the microseconds, and rejects this text.
        _ => {
            text = plain(cell);
            Scalar::String(&text)
        }
    };
    if matches!(builder.values, Values::Double(_)) && !scalar.fits_double() {
        let why = format!("{scalar} has more digits than DOUBLE keeps");
        return Err(Invalid::new(why));
    }
    builder.push(scalar)
}

/// A struct cannot tell a null from a missing field, and most objects omit their nulls.
fn members(cell: Cell<'_>) -> Vec<(String, Cell<'_>)> {
    match cell {
        Cell::Struct(fields, row) => {
            let all = fields.iter().map(|it| (it.name, it.view.get(row)));
            all.filter(|(_, value)| !matches!(value, Cell::Null))
                .map(|(name, value)| (name.to_owned(), value))
                .collect()
        }
        Cell::Map([keys, values], rows) => rows
            .map(|row| (plain(keys.get(row)), values.get(row)))
            .collect(),
        _ => unreachable!("the caller has an object"),
    }
}

/// A number has the same text in each type, so the result does not depend on earlier conversions.
fn plain(cell: Cell<'_>) -> String {
    let is_number = matches!(cell, Cell::Double(_) | Cell::Decimal(..));
    let mut out = Vec::new();
    json::write_plain(cell, Style::Display, &mut out);
    let text = String::from_utf8(out).expect("the writer appends only text");
    if is_number && text.contains('.') && !text.contains('e') {
        return text.trim_end_matches('0').trim_end_matches('.').to_owned();
    }
    text
}

fn write_json(cell: Cell<'_>, out: &mut Vec<u8>) {
    match cell {
        Cell::Array(items, rows) => {
            out.push(b'[');
            for (index, row) in rows.enumerate() {
                out.extend((0 < index).then_some(b','));
                write_json(items.get(row), out);
            }
            out.push(b']');
        }
        Cell::Struct(..) | Cell::Map(..) => {
            out.push(b'{');
            for (index, (name, value)) in members(cell).into_iter().enumerate() {
                out.extend((0 < index).then_some(b','));
                json::write_string(&name, out);
                out.push(b':');
                write_json(value, out);
            }
            out.push(b'}');
        }
        Cell::Double(it) if it.is_finite() => out.extend(plain(cell).bytes()),
        Cell::Decimal(..) => out.extend(plain(cell).bytes()),
        other => json::write(other, Style::Display, out),
    }
}

#[cfg(test)]
mod tests {
    use SqlType::{BigInt, Bytes, Date, Decimal, Double, Timestamp};

    use super::*;
    use crate::display;

    fn converted(json: &str, from: &SqlType, to: &SqlType) -> std::result::Result<String, String> {
        let (values, failure) =
            convert(&parse_json(json, from).unwrap(), to, BytesAs::Base64).unwrap();
        assert_eq!(values.data_type(), &to.to_arrow());
        assert!(failure.is_none() || values.is_null(0));
        failure.map_or_else(|| Ok(display::json(&values, 0)), Err)
    }

    fn object(names: &[&str], of: SqlType) -> SqlType {
        SqlType::Struct(Vec::from_iter(
            names.iter().map(|it| (it.to_string(), of.clone())),
        ))
    }

    fn map(of: SqlType) -> SqlType {
        SqlType::Map(SqlType::String.into(), of.into())
    }

    #[test]
    fn stored_value_becomes_what_a_decoder_reads_from_its_record() {
        let text = SqlType::String;
        let array = |of: SqlType| SqlType::Array(of.into());
        for (json, from, to) in [
            ("10", BigInt, Double),
            ("null", BigInt, Double),
            ("9007199254740993", BigInt, Decimal(38, 2)),
            ("10.5", Double, Decimal(12, 2)),
            ("-0.05", Decimal(38, 9), text.clone()),
            ("100", Decimal(38, 9), Double),
            ("100", Double, text.clone()),
            ("1700000000000", BigInt, Timestamp),
            (r#""2026-01-31""#, Date, Timestamp),
            (r#""2026-01-31T12:00:00Z""#, text.clone(), Timestamp),
            (r#""AP8=""#, text.clone(), Bytes),
            ("[1,null,3]", array(BigInt), array(Double)),
            (r#"{"a":1}"#, object(&["a", "b"], BigInt), map(Double)),
            (r#"{"a":1}"#, map(BigInt), object(&["a", "b"], Double)),
            (
                r#"{"a":[1]}"#,
                object(&["a", "b"], array(Double)),
                text.clone(),
            ),
            (r#"{"a":1}"#, text.clone(), map(BigInt)),
        ] {
            let decoded = display::json(&parse_json(json, &to).unwrap(), 0);
            assert_eq!(converted(json, &from, &to), Ok(decoded), "{json} as {to}");
        }
    }

    #[test]
    fn conversion_that_would_change_a_value_fails() {
        let narrow = object(&["a"], BigInt);
        for (json, from, to) in [
            ("9007199254740993", BigInt, Double),
            ("0.12345678901234567891", Decimal(38, 20), Double),
            ("10.5", Double, BigInt),
            ("0.125", Double, Decimal(12, 2)),
            (r#""n/a""#, SqlType::String, BigInt),
            (r#""2026-01-31T12:00:00.000001""#, Timestamp, BigInt),
            (r#""2026-01-31T12:00:00""#, Timestamp, Date),
            (r#"{"a":1,"b":2}"#, map(BigInt), narrow.clone()),
            (r#"{"a":1,"b":2}"#, SqlType::String, narrow),
        ] {
            assert!(converted(json, &from, &to).is_err(), "{json} as {to}");
        }
    }
}
