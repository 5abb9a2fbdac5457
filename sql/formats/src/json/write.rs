//! Writes values as JSON, and scalars as plain text.

use std::io::Write;

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, NaiveDateTime};
use datafusion::arrow::array::Array;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::util::display::array_value_to_string;
use ottla_sql_dialect::SqlType;

use crate::scalar::DAY_US;
use crate::view::{Cell, Member, View};

const INFALLIBLE: &str = "writing to a vector cannot fail";

/// How dates, times and timestamps are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// As in ksqlDB's records: numbers of days or milliseconds.
    Record,
    /// As ISO 8601 strings.
    Display,
}

/// Appends a value as JSON.
#[inline(always)]
pub fn write(cell: Cell<'_>, style: Style, out: &mut Vec<u8>) {
    match cell {
        Cell::Null => out.extend_from_slice(b"null"),
        Cell::Int(it) => write_integer(it, out),
        Cell::BigInt(it) => write_integer(it, out),
        Cell::String(it) => write_string(it, out),
        Cell::Struct(members, row) => write_object(members, row, style, out),
        other => write_uncommon(other, style, out),
    }
}

fn write_object(members: &[Member<'_>], row: usize, style: Style, out: &mut Vec<u8>) {
    out.push(b'{');
    for member in members {
        out.extend_from_slice(&member.label);
        write(member.view.get(row), style, out);
        out.push(b',');
    }
    close(b'}', out);
}

/// Replaces the comma after the last item, if there is an item.
#[inline]
fn close(bracket: u8, out: &mut Vec<u8>) {
    match out.last_mut() {
        Some(last @ b',') => *last = bracket,
        _ => out.push(bracket),
    }
}

fn write_uncommon(cell: Cell<'_>, style: Style, out: &mut Vec<u8>) {
    let is_quoted = match cell {
        Cell::Array(elements, rows) => {
            out.push(b'[');
            for row in rows {
                write(elements.get(row), style, out);
                out.push(b',');
            }
            return close(b']', out);
        }
        Cell::Map([keys, values], rows) => {
            out.push(b'{');
            for row in rows {
                write_key(keys.get(row), style, out);
                out.push(b':');
                write(values.get(row), style, out);
                out.push(b',');
            }
            return close(b'}', out);
        }
        Cell::Other(array, row) => return with_other(array, row, &mut |it| write(it, style, out)),
        Cell::Double(it) => !it.is_finite(),
        Cell::Bytes(_) => true,
        Cell::Date(_) | Cell::Time(_) | Cell::Timestamp(_) => style == Style::Display,
        _ => false,
    };
    out.extend(is_quoted.then_some(b'"'));
    write_plain(cell, style, out);
    out.extend(is_quoted.then_some(b'"'));
}

fn write_key(cell: Cell<'_>, style: Style, out: &mut Vec<u8>) {
    if let Cell::String(key) = cell {
        return write_string(key, out);
    }
    let mut text = Vec::new();
    write_plain(cell, style, &mut text);
    write_string(&String::from_utf8_lossy(&text), out);
}

/// Appends a scalar without quotes or escapes, or a nested value as JSON.
pub fn write_plain(cell: Cell<'_>, style: Style, out: &mut Vec<u8>) {
    match cell {
        Cell::Null => out.extend_from_slice(b"NULL"),
        Cell::Boolean(it) => out.extend_from_slice(if it { b"true" } else { b"false" }),
        Cell::Int(it) => write_integer(it, out),
        Cell::BigInt(it) => write_integer(it, out),
        Cell::Double(f64::INFINITY) => out.extend_from_slice(b"Infinity"),
        Cell::Double(f64::NEG_INFINITY) => out.extend_from_slice(b"-Infinity"),
        Cell::Double(it) if it.is_nan() => out.extend_from_slice(b"NaN"),
        Cell::Double(it) => serde_json::to_writer(out, &it).expect(INFALLIBLE),
        Cell::Decimal(unscaled, scale) => write_decimal(unscaled, scale, out),
        Cell::String(it) => out.extend_from_slice(it.as_bytes()),
        Cell::Bytes(it) => write!(out, "{}", Base64Display::new(it, &STANDARD)).expect(INFALLIBLE),
        Cell::Date(days) => match calendar(DAY_US.saturating_mul(days.into()), style) {
            Some(it) => write!(out, "{}", it.date()).expect(INFALLIBLE),
            None => write_integer(days, out),
        },
        Cell::Time(us) | Cell::Timestamp(us) => match calendar(us, style) {
            Some(time) => {
                let date = if let Cell::Time(_) = cell {
                    ""
                } else {
                    "%Y-%m-%dT"
                };
                let fraction = if us % 1000 == 0 { "%.3f" } else { "%.6f" };
                let [date, clock, fraction] =
                    [date, "%H:%M:%S", fraction].map(|it| time.format(it));
                write!(out, "{date}{clock}{fraction}").expect(INFALLIBLE);
            }
            None => write_integer(us.div_euclid(1000), out),
        },
        Cell::Other(array, row) => with_other(array, row, &mut |it| write_plain(it, style, out)),
        Cell::Array(..) | Cell::Map(..) | Cell::Struct(..) => write(cell, style, out),
    }
}

/// The date and time to display, unless it is beyond the calendar's 262,000 years.
#[inline]
fn calendar(us: i64, style: Style) -> Option<NaiveDateTime> {
    match style {
        Style::Record => None,
        Style::Display => Some(DateTime::from_timestamp_micros(us)?.naive_utc()),
    }
}

#[inline]
fn write_integer(number: impl itoa::Integer, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

fn write_decimal(unscaled: i128, scale: i8, out: &mut Vec<u8>) {
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(unscaled.unsigned_abs()).as_bytes();
    let places = usize::from(scale.unsigned_abs());
    out.extend((unscaled < 0).then_some(b'-'));
    if scale <= 0 {
        out.extend_from_slice(digits);
        return out.resize(out.len() + if unscaled == 0 { 0 } else { places }, b'0');
    }
    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(places));
    out.extend_from_slice(if whole.is_empty() { b"0" } else { whole });
    out.push(b'.');
    out.resize(out.len() + places - fraction.len(), b'0');
    out.extend_from_slice(fraction);
}

/// Appends a JSON string.
#[inline]
pub fn write_string(text: &str, out: &mut Vec<u8>) {
    // Without an early exit, the compiler checks many bytes at a time.
    let is_special = |byte: u8| (byte < b' ') | (byte == b'"') | (byte == b'\\');
    if text.bytes().fold(false, |any, byte| any | is_special(byte)) {
        return serde_json::to_writer(out, text).expect(INFALLIBLE);
    }
    out.reserve(text.len() + 2);
    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

/// Converts a value to the nearest SQL type, or else to Arrow's text for it.
fn with_other(array: &dyn Array, row: usize, write: &mut dyn FnMut(Cell<'_>)) {
    let nearest = match array.data_type() {
        DataType::Null => return write(Cell::Null),
        DataType::UInt64 => Some(DataType::Decimal128(20, 0)),
        other => SqlType::from_arrow(other).map(|it| it.to_arrow()),
    };
    match nearest.and_then(|it| cast(&array.slice(row, 1), &it).ok()) {
        Some(value) if value.is_valid(0) => write(View::new(&value).get(0)),
        _ => {
            let text = array_value_to_string(array, row);
            write(Cell::String(
                &text.unwrap_or_else(|error| error.to_string()),
            ));
        }
    }
}
