//! Keeps numbers exact: recovers the digits that `serde_json` drops from a number that is not a
//! 64-bit integer, and converts a 32-bit float.

use std::ops::Range;

use super::Value;

/// Integers from about this size on may have been parsed as floats.
const LARGE: f64 = 9e18;

impl Value {
    /// Makes the integers of up to 128 bits exact, and with `all` every other number too. The value
    /// was parsed from `json`.
    pub(crate) fn restore_numbers(&mut self, json: &[u8], all: bool) {
        let (mut literals, mut skipped) = (literals(json), 0);
        self.for_each_number(&mut |number| {
            let Value::Float(rounded) = *number else {
                skipped += 1;
                return;
            };
            let range = literals.nth(std::mem::take(&mut skipped));
            let Some(literal) = range.and_then(|it| str::from_utf8(&json[it]).ok()) else {
                return;
            };
            // The parser has seen a placeholder if the number is not finite.
            let rounded = literal.parse().unwrap_or(rounded);
            let is_large = |_: &i128| rounded.abs() > LARGE;
            let is_special = literal.ends_with(char::is_alphabetic);
            *number = match literal.parse().ok().filter(is_large) {
                Some(exact) => Value::Int(exact),
                None if all && !is_special && !survives(literal, rounded) => {
                    Value::Number(literal.into())
                }
                None => Value::Float(rounded),
            };
        });
    }

    /// A stored 32-bit float. A fraction gets its shortest form, 0.1 rather than
    /// 0.10000000149011612. An integer keeps its digits: 4294967296 rather than 4294967300.
    pub(crate) fn from_narrow(narrow: f32) -> Value {
        if narrow.fract() == 0.0 {
            return Value::Float(narrow.into());
        }
        let shortest = format!("{narrow:e}").parse().ok();
        let shortest = shortest.filter(|it: &f64| *it as f32 == narrow);
        Value::Float(shortest.unwrap_or(narrow.into()))
    }

    /// Whether the value is a number that `float` only approximates. An integer or a text survives
    /// if it is the shortest form in which the float prints, or if the float is that integer.
    pub(crate) fn is_rounded_by(&self, float: f64) -> bool {
        match self {
            Value::Int(it) => float as i128 != *it && !survives(&it.to_string(), float),
            Value::Float(it) => !it.is_nan() && *it != float,
            Value::Number(text) | Value::Decimal(text) => {
                text.contains(|it: char| it.is_ascii_digit()) && !survives(text, float)
            }
            _ => false,
        }
    }

    fn for_each_number(&mut self, visit: &mut dyn FnMut(&mut Value)) {
        match self {
            Value::Int(_) | Value::Float(_) => visit(self),
            Value::Array(items) => items.iter_mut().for_each(|it| it.for_each_number(visit)),
            Value::Object(members) => {
                for (_, value) in members {
                    value.for_each_number(visit);
                }
            }
            _ => {}
        }
    }
}

/// The positions of the numbers in JSON, including `NaN` and `Infinity`.
pub(super) fn literals(json: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let mut in_string = false;
        while in_string || !matches!(json.get(at)?, b'-' | b'0'..=b'9' | b'N' | b'I') {
            let byte = *json.get(at)?;
            in_string ^= byte == b'"';
            at += 1 + usize::from(byte == b'\\');
        }
        let start = at;
        let is_part = |it: &&u8| it.is_ascii_alphanumeric() || b"+-.".contains(it);
        at += json[start..].iter().take_while(is_part).count();
        Some(start..at)
    })
}

/// Whether the float that is nearest to a number prints with the same digits.
fn survives(number: &str, float: f64) -> bool {
    (number.len() <= 15 && float.is_normal())
        || digits(number) == digits(&format!("{float:e}"))
        // If two shortest forms are equally near, JSON writers may choose the other one.
        || digits(number) == digits(&Value::Float(float).to_json())
}

/// The significant digits of a number.
fn digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or(number);
    mantissa
        .replace(['+', '-', '.'], "")
        .trim_matches('0')
        .into()
}
