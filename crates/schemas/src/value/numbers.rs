//! Recovers the digits that `serde_json` drops from a number that is not a 64-bit integer.

use std::ops::Range;

use super::Value;

/// Integers from about this size on may have been parsed as floats.
const LARGE: f64 = 9e18;

impl Value {
    /// Makes the integers of up to 128 bits exact. The value was parsed from `json`.
    pub(crate) fn restore_integers(&mut self, json: &[u8]) {
        let (mut literals, mut skipped) = (literals(json), 0);
        self.for_each_number(&mut |number| match *number {
            Value::Float(rounded) if rounded.abs() > LARGE => {
                let range = literals.nth(std::mem::take(&mut skipped));
                let exact = range.and_then(|it| str::from_utf8(&json[it]).ok()?.parse().ok());
                // The literal is another one if the parser has dropped a duplicate member.
                if let Some(exact) = exact.filter(|it: &i128| *it as f64 == rounded) {
                    *number = Value::Int(exact);
                }
            }
            _ => skipped += 1,
        });
    }

    /// Compact JSON in which every number has all the digits that it has in `json`, from which the
    /// value was parsed. `rearrange` may reorder the members, and sees placeholders for numbers.
    pub(crate) fn into_exact_json(mut self, json: &str, rearrange: fn(&mut Value)) -> String {
        let (mut written, mut texts) = (literals(json.as_bytes()), Vec::new());
        self.for_each_number(&mut |number| {
            let printed = number.to_json();
            let literal = written.next().map(|it| &json[it]);
            let longer = literal.filter(|it| digits(it) != digits(&printed));
            *number = Value::Int(texts.len() as i128);
            texts.push(longer.map_or(printed, String::from));
        });
        rearrange(&mut self);
        let (template, mut out, mut end) = (self.to_json(), String::new(), 0);
        for range in literals(template.as_bytes()) {
            let index: usize = template[range.clone()].parse().expect("it is an index");
            out.extend([&template[end..range.start], &texts[index]]);
            end = range.end;
        }
        out + &template[end..]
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

/// The positions of the numbers in valid JSON.
fn literals(json: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let mut in_string = false;
        while in_string || !matches!(json.get(at)?, b'-' | b'0'..=b'9') {
            let byte = *json.get(at)?;
            in_string ^= byte == b'"';
            at += 1 + usize::from(byte == b'\\');
        }
        let start = at;
        let is_part = |it: &&u8| it.is_ascii_digit() || b"+-.eE".contains(it);
        at += json[start..].iter().take_while(is_part).count();
        Some(start..at)
    })
}

/// The significant digits of a number.
fn digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or(number);
    mantissa.replace(['-', '.'], "").trim_matches('0').into()
}
