//! A value that a format has read, and its coercion to the type of a column.

use std::fmt;

use chrono::Utc;
use datafusion::arrow::compute::kernels::cast_utils::{Parser, string_to_datetime};
use datafusion::arrow::datatypes::{Date32Type, Time64MicrosecondType};

use crate::error::excerpt;

pub const DAY_US: i64 = 86_400_000_000;

/// A value that is not null, and contains no other.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scalar<'a> {
    Boolean(bool),
    Integer(i64),
    Double(f64),
    /// The text of a number, so that no digit is lost.
    Number(&'a str),
    String(&'a str),
    Bytes(&'a [u8]),
    /// Days since the epoch.
    Date(i32),
    /// Microseconds since midnight.
    Time(i64),
    /// Microseconds since the epoch.
    Timestamp(i64),
}

/// Why a scalar is not a value of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misfit {
    Type,
    Range,
    Fraction,
}

impl Scalar<'_> {
    pub fn boolean(self) -> Result<bool, Misfit> {
        match self {
            Scalar::Boolean(it) => Ok(it),
            Scalar::String(it) if it.eq_ignore_ascii_case("true") => Ok(true),
            Scalar::String(it) if it.eq_ignore_ascii_case("false") => Ok(false),
            _ => Err(Misfit::Type),
        }
    }

    #[inline]
    pub fn integer<T: TryFrom<i128>>(self) -> Result<T, Misfit> {
        let wide = match self {
            Scalar::Integer(it) => it.into(),
            Scalar::Date(days) => days.into(),
            Scalar::Time(us) | Scalar::Timestamp(us) => us.div_euclid(1000).into(),
            _ => self.scaled(0)?,
        };
        T::try_from(wide).map_err(|_| Misfit::Range)
    }

    #[inline]
    pub fn double(self) -> Result<f64, Misfit> {
        match self {
            Scalar::Double(it) => Ok(it),
            Scalar::Integer(it) => Ok(it as f64),
            Scalar::String("NaN") => Ok(f64::NAN),
            Scalar::String("Infinity") => Ok(f64::INFINITY),
            Scalar::String("-Infinity") => Ok(f64::NEG_INFINITY),
            Scalar::Number(text) | Scalar::String(text) => match text.trim_ascii().parse::<f64>() {
                Ok(number) if number.is_finite() => Ok(number),
                Ok(_) => Err(Misfit::Range),
                Err(_) => Err(Misfit::Type),
            },
            _ => Err(Misfit::Type),
        }
    }

    /// The unscaled value of a decimal. It is never rounded.
    pub fn decimal(self, precision: u8, scale: i8) -> Result<i128, Misfit> {
        let unscaled = self.scaled(scale.into())?;
        match 10_u128.checked_pow(precision.into()) {
            Some(limit) if limit <= unscaled.unsigned_abs() => Err(Misfit::Range),
            _ => Ok(unscaled),
        }
    }

    pub fn date(self) -> Result<i32, Misfit> {
        match self {
            Scalar::Time(_) | Scalar::Timestamp(_) => Err(Misfit::Type),
            Scalar::String(text) if !is_numeric(text) => {
                Date32Type::parse(text).ok_or(Misfit::Type)
            }
            _ => self.integer(),
        }
    }

    pub fn time(self) -> Result<i64, Misfit> {
        let us = match self {
            Scalar::Time(us) => us,
            Scalar::String(text) if !is_numeric(text) => {
                Time64MicrosecondType::parse(text).ok_or(Misfit::Type)?
            }
            _ => self.microseconds()?,
        };
        (0..DAY_US).contains(&us).then_some(us).ok_or(Misfit::Range)
    }

    #[inline]
    pub fn timestamp(self) -> Result<i64, Misfit> {
        match self {
            Scalar::Timestamp(us) => Ok(us),
            Scalar::Date(days) => DAY_US.checked_mul(days.into()).ok_or(Misfit::Range),
            Scalar::String(text) if !is_numeric(text) => match string_to_datetime(&Utc, text) {
                Ok(time) => Ok(time.timestamp_micros()),
                Err(_) => Err(Misfit::Type),
            },
            _ => self.microseconds(),
        }
    }

    /// A number of milliseconds, in microseconds.
    #[inline]
    fn microseconds(self) -> Result<i64, Misfit> {
        if let Scalar::Integer(ms) = self {
            return ms.checked_mul(1000).ok_or(Misfit::Range);
        }
        let us = match self.scaled(3) {
            Err(Misfit::Fraction) => (self.double()? * 1000.0).floor() as i128,
            exact => exact?,
        };
        i64::try_from(us).map_err(|_| Misfit::Range)
    }

    /// The number times ten to the power of `scale`, if that is an integer.
    fn scaled(self, scale: i64) -> Result<i128, Misfit> {
        match self {
            Scalar::Integer(it) if 0 <= scale => shifted(it.into(), scale),
            Scalar::Integer(it) => parse_scaled(itoa::Buffer::new().format(it), scale),
            Scalar::Double(it) => parse_scaled(&format!("{it:e}"), scale),
            Scalar::Number(text) | Scalar::String(text) => parse_scaled(text.trim_ascii(), scale),
            _ => Err(Misfit::Type),
        }
    }
}

/// Whether a string in a column of dates or times is a number, and not in ISO 8601.
fn is_numeric(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    digits.bytes().all(|it| it.is_ascii_digit() || it == b'.')
}

fn shifted(number: i128, digits: i64) -> Result<i128, Misfit> {
    match (number, digits) {
        (0, _) => Ok(0),
        (_, ..0) => Err(Misfit::Fraction),
        (_, 39..) => Err(Misfit::Range),
        _ => (number.checked_mul(10_i128.pow(digits as u32))).ok_or(Misfit::Range),
    }
}

fn parse_scaled(text: &str, scale: i64) -> Result<i128, Misfit> {
    let (digits, exponent) = match text.split_once(['e', 'E']) {
        Some((digits, it)) => (digits, it.parse::<i32>().map_err(|_| Misfit::Type)?),
        None => (text, 0),
    };
    let unsigned = digits.strip_prefix(['-', '+']).unwrap_or(digits);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let all = whole.bytes().chain(fraction.bytes());
    if whole.len() + fraction.len() == 0 || !all.clone().all(|it| it.is_ascii_digit()) {
        return Err(Misfit::Type);
    }
    // Trailing zeros must neither overflow the number nor count as a fraction.
    let zeros = all.clone().rev().take_while(|it| *it == b'0').count();
    let shift = scale + i64::from(exponent) + zeros as i64 - fraction.len() as i64;
    let mut number = 0_i128;
    for digit in all.take(whole.len() + fraction.len() - zeros) {
        let next = number.checked_mul(10);
        let next = next.and_then(|it| it.checked_add((digit - b'0').into()));
        number = next.ok_or(if shift < 0 {
            Misfit::Fraction
        } else {
            Misfit::Range
        })?;
    }
    shifted(
        if digits.starts_with('-') {
            -number
        } else {
            number
        },
        shift,
    )
}

impl fmt::Display for Scalar<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scalar::Boolean(it) => write!(f, "the boolean {it}"),
            Scalar::Integer(it) => write!(f, "the number {it}"),
            Scalar::Double(it) => write!(f, "the number {it:?}"),
            Scalar::Number(it) => write!(f, "the number {}", excerpt(it)),
            Scalar::String(it) => write!(f, "the string {:?}", excerpt(it)),
            Scalar::Bytes(_) => f.write_str("binary data"),
            Scalar::Date(_) => f.write_str("a date"),
            Scalar::Time(_) => f.write_str("a time of day"),
            Scalar::Timestamp(_) => f.write_str("a timestamp"),
        }
    }
}
