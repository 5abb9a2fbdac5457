//! Numbers as JSON Schema compares them: 1.0 is an integer, and 0.3 is a multiple of 0.1.

use std::cmp::Ordering;
use std::fmt;

use crate::decimal::Decimal;
use crate::value::Value;

/// The largest power of ten in a [`Number::Decimal`]. A division takes a step for each.
const EXPONENT: u64 = 400;

/// One spelling for all equal [`Value::Number`]s: an integer, or `DIGITSeEXPONENT`. A number with
/// more than 38 digits becomes the nearest float.
pub fn reduced(number: &Value) -> Value {
    let exact = Decimal::from_value(number).ok().and_then(|it| it.reduced());
    let Some((digits, exponent)) = exact.filter(|it| it.1.unsigned_abs() <= EXPONENT) else {
        return Value::Float(number.to_float().expect("a JSON number is a float"));
    };
    let power = u32::try_from(exponent)
        .ok()
        .and_then(|it| 10_i128.checked_pow(it));
    match power.and_then(|it| it.checked_mul(digits)) {
        Some(integer) => Value::Int(integer),
        None => Value::Number(format!("{digits}e{exponent}")),
    }
}

/// A finite number. It is exact if it has up to 38 digits.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    /// An integer that fits 128 bits.
    Int(i128),
    /// Digits that a float would round, and the power of ten that scales them.
    Decimal(i128, i32),
    /// Any other number.
    Float(f64),
}

impl Number {
    /// The number in a value that [`super::documents::comparable`] returned.
    pub fn of(value: &Value) -> Option<Number> {
        match value {
            Value::Int(it) => Some(Number::Int(*it)),
            Value::Float(it) => Some(Number::Float(*it)),
            Value::Number(text) => {
                let (digits, exponent) = text.split_once('e')?;
                Some(Number::Decimal(
                    digits.parse().ok()?,
                    exponent.parse().ok()?,
                ))
            }
            _ => None,
        }
    }

    /// Orders two numbers by value.
    pub fn compare(self, other: Number) -> Ordering {
        match (self, other) {
            (Number::Int(a), Number::Int(b)) => a.cmp(&b),
            (Number::Float(a), Number::Float(b)) => a.total_cmp(&b),
            _ => self.float().total_cmp(&other.float()).then_with(|| {
                // The numbers round to the same float, so they have the same sign.
                let order = self.magnitude().cmp(&other.magnitude());
                if self.float().is_sign_negative() {
                    order.reverse()
                } else {
                    order
                }
            }),
        }
    }

    /// A key that orders absolute values: the position of the first digit, and the digits.
    fn magnitude(self) -> Option<(i32, String)> {
        let (digits, exponent) = self.decimal();
        let text = digits.to_string();
        (digits != 0).then(|| (exponent + text.len() as i32, text))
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
            Number::Decimal(..) => self.to_string().parse().expect("it is a number"),
            Number::Float(it) => it,
        }
    }

    /// The digits without sign and trailing zeros, and the power of ten that scales them.
    fn decimal(self) -> (u128, i32) {
        let text = match self {
            Number::Int(it) => format!("{:e}", it.unsigned_abs()),
            Number::Decimal(digits, exponent) => return (digits.unsigned_abs(), exponent),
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
            Number::Decimal(digits, exponent) => write!(f, "{digits}e{exponent}"),
            Number::Float(it) => write!(f, "{it:?}"),
        }
    }
}
