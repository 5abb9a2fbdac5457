//! Converts between decimal text and the unscaled integers of Avro and of Confluent's Protobuf
//! type, which are big-endian two's complement. Nothing is rounded.

use crate::error::Error;
use crate::value::Value;

/// The digits of a decimal. The conversions take quadratic time.
const DIGITS: usize = 1_000;
/// The size of an integer with that many digits.
const BYTES: usize = 416;
/// The digits that a 64-bit float is sure to preserve.
const FLOAT_DIGITS: usize = 15;

/// The number `digits` * 10^-`scale`.
pub struct Decimal {
    is_negative: bool,
    /// ASCII digits without leading zeros, so none for zero.
    digits: String,
    pub scale: i64,
}

fn too_long() -> Error {
    Error::new(format!(
        "the decimal has more than {DIGITS} digits, which is the limit"
    ))
}

impl Decimal {
    pub fn from_value(value: &Value) -> Result<Decimal, Error> {
        let parsed = match value {
            Value::Decimal(text) | Value::Number(text) | Value::String(text) => {
                Decimal::parse(text)
            }
            Value::Int(number) => Decimal::parse(&number.to_string()),
            Value::Float(number) => Decimal::parse(&format!("{number:e}")),
            _ => None,
        };
        let found = || value.describe();
        match parsed {
            None => Err(Error::new(format!(
                "expected a decimal such as \"-12.50\", found {}",
                found()
            ))),
            Some(it) if matches!(value, Value::Float(_)) && it.written_digits() > FLOAT_DIGITS => {
                Err(Error::new(format!(
                    "{} may have been rounded: write the decimal as a string",
                    found()
                )))
            }
            Some(it) if it.digits.len() > DIGITS || it.scale.unsigned_abs() > DIGITS as u64 => {
                Err(too_long())
            }
            Some(it) => Ok(it),
        }
    }

    /// The number of digits in the unscaled integer.
    pub fn precision(&self) -> usize {
        self.digits.len().max(1)
    }

    /// The unscaled integer without trailing zeros, if it fits, and its power of ten.
    pub fn reduced(&self) -> Option<(i128, i64)> {
        let digits = self.digits.trim_end_matches('0');
        let magnitude: i128 = format!("0{digits}").parse().ok()?;
        let exponent = (self.digits.len() - digits.len()) as i64 - self.scale;
        Some((
            if self.is_negative {
                -magnitude
            } else {
                magnitude
            },
            exponent,
        ))
    }

    /// The digits with the zeros before the point, which may stand for digits that a float lost.
    fn written_digits(&self) -> usize {
        self.digits.len() + usize::try_from(-self.scale).unwrap_or(0)
    }

    fn parse(text: &str) -> Option<Decimal> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (number, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits = [integer, fraction].concat();
        let exponent: i32 = exponent.parse().ok()?;
        (!digits.is_empty() && digits.bytes().all(|it| it.is_ascii_digit())).then(|| Decimal {
            is_negative: text.starts_with('-'),
            digits: digits.trim_start_matches('0').into(),
            scale: fraction.len() as i64 - i64::from(exponent),
        })
    }

    pub fn from_bytes(bytes: &[u8], scale: i64) -> Result<Decimal, Error> {
        let is_negative = bytes.first().is_some_and(|it| *it >= 0x80);
        let mut magnitude = bytes.to_vec();
        if is_negative {
            negate(&mut magnitude);
        }
        let mut rest = without_zeros(&mut magnitude);
        if rest.len() > BYTES || scale.unsigned_abs() > DIGITS as u64 {
            return Err(too_long());
        }
        // Each division yields 16 digits, the lowest first.
        let mut groups = Vec::new();
        while !rest.is_empty() {
            let mut remainder = 0_u64;
            for byte in rest.iter_mut() {
                let part = remainder << 8 | u64::from(*byte);
                (*byte, remainder) = ((part / 10_u64.pow(16)) as u8, part % 10_u64.pow(16));
            }
            groups.push(format!("{remainder:016}"));
            rest = without_zeros(rest);
        }
        groups.reverse();
        Ok(Decimal {
            is_negative,
            digits: groups.concat().trim_start_matches('0').into(),
            scale,
        })
    }

    /// The same number with the scale of a schema.
    pub fn fitted(mut self, precision: usize, scale: usize) -> Result<Decimal, Error> {
        let (original, shift) = (self.text(), scale as i64 - self.scale);
        let zeros = self.digits.len() - self.digits.trim_end_matches('0').len();
        let length = self.digits.len() as i64 + shift;
        if self.digits.is_empty() {
            // Zero fits every scale.
        } else if shift < -(zeros as i64) {
            return Err(Error::new(format!(
                "{original} has more than the schema's {scale} digits after the point: round it"
            )));
        } else if length > precision as i64 {
            return Err(Error::new(format!(
                "{original} has more than the schema's {} digits before the point",
                precision - scale
            )));
        } else if length > DIGITS as i64 {
            return Err(too_long());
        } else {
            self.digits = format!("{:0<1$.1$}", self.digits, length as usize);
        }
        self.scale = scale as i64;
        Ok(self)
    }

    /// The unscaled integer in as few bytes as possible.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![0_u8; self.digits.len() / 2 + 2];
        for digit in self.digits.bytes() {
            let mut carry = u16::from(digit - b'0');
            for byte in bytes.iter_mut().rev() {
                let part = u16::from(*byte) * 10 + carry;
                (*byte, carry) = (part as u8, part >> 8);
            }
        }
        if self.is_negative {
            negate(&mut bytes);
        }
        let is_redundant = |it: &&[u8]| matches!(it, [0, 0..=0x7f] | [0xff, 0x80..=0xff]);
        let redundant = bytes.windows(2).take_while(is_redundant).count();
        bytes.split_off(redundant)
    }

    pub fn text(&self) -> String {
        let has_sign = self.is_negative && !self.digits.is_empty();
        let sign = if has_sign { "-" } else { "" };
        let scale = usize::try_from(self.scale).unwrap_or(0);
        let digits = format!("{:0>1$}", self.digits, scale + 1);
        let (integer, fraction) = digits.split_at(digits.len() - scale);
        match self.scale {
            0 => format!("{sign}{integer}"),
            1.. => format!("{sign}{integer}.{fraction}"),
            _ => format!("{sign}{integer}E+{}", -self.scale),
        }
    }
}

fn without_zeros(bytes: &mut [u8]) -> &mut [u8] {
    let zeros = bytes.iter().take_while(|it| **it == 0).count();
    &mut bytes[zeros..]
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}
