//! Numbers as JSON Schema compares them: 1.0 is an integer, and 0.3 is a multiple of 0.1.

use std::cmp::Ordering;
use std::fmt;

use crate::value::Value;

/// A finite number. Integers are exact.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    /// An integer that fits 128 bits.
    Int(i128),
    /// Any other number.
    Float(f64),
}

impl Number {
    /// The number in a value that [`super::documents::comparable`] returned.
    pub fn of(value: &Value) -> Option<Number> {
        match value {
            Value::Int(it) => Some(Number::Int(*it)),
            Value::Float(it) => Some(Number::Float(*it)),
            _ => None,
        }
    }

    /// Orders two numbers by value.
    pub fn compare(self, other: Number) -> Ordering {
        match (self, other) {
            (Number::Int(a), Number::Int(b)) => a.cmp(&b),
            _ => self.float().total_cmp(&other.float()),
        }
    }

    /// Whether dividing by the positive `divisor` gives an integer, in decimal arithmetic.
    pub fn is_multiple_of(self, divisor: Number) -> bool {
        let ((digits, exponent), (by, by_exponent)) = (self.decimal(), divisor.decimal());
        // A remainder has up to 127 bits, so ten times as much could overflow.
        let twice = |it: u128| it * 2 % by;
        let tenfold = |it| (twice(it) + twice(twice(twice(it)))) % by;
        let remainder = (by_exponent..exponent).fold(digits % by, |rest, _| tenfold(rest));
        digits == 0 || (exponent >= by_exponent && remainder == 0)
    }

    fn float(self) -> f64 {
        match self {
            Number::Int(it) => it as f64,
            Number::Float(it) => it,
        }
    }

    /// The digits without sign and trailing zeros, and the power of ten that scales them.
    fn decimal(self) -> (u128, i32) {
        let text = match self {
            Number::Int(it) => format!("{:e}", it.unsigned_abs()),
            Number::Float(it) => format!("{:e}", it.abs()),
        };
        let (mantissa, exponent) = text.split_once('e').expect("the number is finite");
        let digits = mantissa.replace('.', "");
        let exponent: i32 = exponent.parse().expect("an exponent is an integer");
        let scale = exponent + 1 - digits.len() as i32;
        (digits.parse().expect("at most 39 digits"), scale)
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Number::Int(it) => write!(f, "{it}"),
            Number::Float(it) => write!(f, "{it:?}"),
        }
    }
}
