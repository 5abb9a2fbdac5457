//! Converts between the variants that JSON lacks and their text.
//!
//! Each `to_*` method accepts its own variant or that variant's JSON form. Dates cover every year,
//! with ISO 8601's sign outside 0000 to 9999, because databases store "infinity" as such a date.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use time::{Date, Month};

use super::Value;
use crate::error::Error;

const SECOND_NS: i128 = 1_000_000_000;
const DAY_NS: i128 = 86_400 * SECOND_NS;
/// The calendar repeats every 400 years, which extends the range of the `time` crate.
const CYCLE_DAYS: i128 = 146_097;
const EPOCH_JULIAN_DAY: i32 = 2_440_588;

impl Value {
    /// The text of a value that is a string in JSON.
    pub fn to_text(&self) -> Option<Cow<'_, str>> {
        Some(match self {
            Value::String(text) | Value::Decimal(text) => text.into(),
            Value::Float(it) if it.is_nan() => "NaN".into(),
            Value::Float(f64::INFINITY) => "Infinity".into(),
            Value::Float(f64::NEG_INFINITY) => "-Infinity".into(),
            Value::Bytes(bytes) => STANDARD.encode(bytes).into(),
            Value::Date(days) => date_text((*days).into()).into(),
            Value::Time(us) => time_text(i128::from(*us) * 1000).into(),
            Value::Timestamp(ns) => (timestamp_text(*ns) + "Z").into(),
            Value::LocalTimestamp(ns) => timestamp_text(*ns).into(),
            Value::Uuid(bytes) => {
                let mut text = format!("{:032x}", u128::from_be_bytes(*bytes));
                for position in [8, 13, 18, 23] {
                    text.insert(position, '-');
                }
                text.into()
            }
            _ => return None,
        })
    }

    /// A number of any kind, or one of the strings "NaN", "Infinity" and "-Infinity".
    pub fn to_float(&self) -> Result<f64, Error> {
        let number = match self {
            Value::Float(it) => Some(*it),
            Value::Int(it) => Some(*it as f64),
            Value::Decimal(text) | Value::Number(text) => text.parse().ok(),
            Value::String(text) if matches!(&**text, "NaN" | "Infinity" | "-Infinity") => {
                text.parse().ok()
            }
            _ => None,
        };
        self.or_expected(number, "a number")
    }

    /// The nearest `double`, or with `is_narrow` the nearest `float`, and whether it is another
    /// number. An integer or a decimal must fit a `double`, because its digits are meant exactly.
    pub(crate) fn to_binary_float(&self, is_narrow: bool) -> Result<(f64, bool), Error> {
        let wide = self.to_float()?;
        let is_rounded = self.is_rounded_by(wide);
        if is_rounded && matches!(self, Value::Int(_) | Value::Decimal(_)) {
            return Err(Error::new(format!(
                "a floating-point field would round {}: to allow that, pass a floating-point number",
                self.describe()
            )));
        } else if !is_narrow || !wide.is_finite() {
            return Ok((wide, is_rounded));
        }
        let narrow = wide as f32;
        if narrow.is_infinite() {
            return Err(Error::new(format!("{wide:e} is out of range for a float")));
        }
        let is_exact =
            f64::from(narrow) == wide || Value::from_narrow(narrow) == Value::Float(wide);
        Ok((narrow.into(), is_rounded || !is_exact))
    }

    /// Binary data, or Base64 in the standard or URL-safe alphabet with optional padding.
    pub fn to_bytes(&self) -> Result<Cow<'_, [u8]>, Error> {
        let bytes = match self {
            Value::Bytes(bytes) => Some(bytes.into()),
            Value::String(text) => {
                let text = text.trim_end_matches('=');
                let decoded = STANDARD_NO_PAD.decode(text);
                let decoded = decoded.or_else(|_| URL_SAFE_NO_PAD.decode(text));
                decoded.ok().map(Cow::Owned)
            }
            _ => None,
        };
        self.or_expected(bytes, "binary data or a Base64 string")
    }

    /// A date, as days since 1970-01-01.
    pub fn to_date(&self) -> Result<i32, Error> {
        let days = match self {
            Value::Date(days) => Some(*days),
            Value::String(text) => parse_date(text).and_then(|it| it.try_into().ok()),
            _ => None,
        };
        self.or_expected(days, "a date such as \"2026-01-31\"")
    }

    /// A time of day, as microseconds since midnight. Finer digits are dropped.
    pub fn to_time(&self) -> Result<i64, Error> {
        let us = match self {
            Value::Time(us) => (0..86_400_000_000).contains(us).then_some(*us),
            Value::String(text) => parse_time(text).map(|ns| (ns / 1000) as i64),
            _ => None,
        };
        self.or_expected(us, "a time of day such as \"23:59:59.5\"")
    }

    /// A time of day, as nanoseconds since midnight.
    pub(crate) fn to_time_ns(&self) -> Result<i128, Error> {
        let exact = match self {
            Value::String(text) => parse_time(text),
            _ => None,
        };
        exact.map_or_else(|| Ok(i128::from(self.to_time()?) * 1000), Ok)
    }

    /// A timestamp with an offset, as nanoseconds since the epoch.
    pub fn to_timestamp(&self) -> Result<i128, Error> {
        let ns = match self {
            Value::Timestamp(ns) => Some(*ns),
            Value::String(text) => parse_timestamp(text),
            _ => None,
        };
        let what = "a timestamp with a time zone, such as \"2026-01-31T12:00:00Z\"";
        self.or_expected(ns, what)
    }

    /// A timestamp without an offset, as nanoseconds since 1970-01-01T00:00:00.
    pub fn to_local_timestamp(&self) -> Result<i128, Error> {
        let ns = match self {
            Value::LocalTimestamp(ns) => Some(*ns),
            Value::String(text) => parse_local_timestamp(text),
            _ => None,
        };
        let what = "a timestamp without a time zone, such as \"2026-01-31T12:00:00\"";
        self.or_expected(ns, what)
    }

    /// A UUID, in big-endian order.
    pub fn to_uuid(&self) -> Result<[u8; 16], Error> {
        let bytes = match self {
            Value::Uuid(bytes) => Some(*bytes),
            Value::String(text) => parse_uuid(text),
            _ => None,
        };
        let what = "a UUID such as \"123e4567-e89b-12d3-a456-426614174000\"";
        self.or_expected(bytes, what)
    }

    fn or_expected<T>(&self, converted: Option<T>, what: &str) -> Result<T, Error> {
        converted.ok_or_else(|| Error::new(format!("expected {what}, found {}", self.describe())))
    }
}

fn date_text(days: i128) -> String {
    let day = EPOCH_JULIAN_DAY + days.rem_euclid(CYCLE_DAYS) as i32;
    let date = Date::from_julian_day(day).expect("the years 1970 to 2369 are in range");
    let year = i128::from(date.year()) + days.div_euclid(CYCLE_DAYS) * 400;
    let (month, day) = (u8::from(date.month()), date.day());
    match year {
        0..=9999 => format!("{year:04}-{month:02}-{day:02}"),
        _ => format!("{year:+05}-{month:02}-{day:02}"),
    }
}

fn time_text(ns: i128) -> String {
    let sign = if ns < 0 { "-" } else { "" };
    let (seconds, fraction) = (ns.abs() / SECOND_NS, ns.abs() % SECOND_NS);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    let text = format!("{sign}{hour:02}:{minute:02}:{second:02}.{fraction:09}");
    text.trim_end_matches('0').trim_end_matches('.').into()
}

fn timestamp_text(ns: i128) -> String {
    let (days, time) = (ns.div_euclid(DAY_NS), ns.rem_euclid(DAY_NS));
    format!("{}T{}", date_text(days), time_text(time))
}

/// Parses a number that has between `min` and `max` digits and no sign.
fn digits(text: &str, min: usize, max: usize) -> Option<i128> {
    let valid = (min..=max).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_digit());
    text.parse().ok().filter(|_| valid)
}

fn two_digits_below(text: &str, limit: i128) -> Option<i128> {
    digits(text, 2, 2).filter(|it| *it < limit)
}

fn parse_date(text: &str) -> Option<i128> {
    let mut parts = text.rsplitn(3, '-');
    let day = digits(parts.next()?, 2, 2)? as u8;
    let month = Month::try_from(digits(parts.next()?, 2, 2)? as u8).ok()?;
    let year = parts.next()?;
    let year = match year.split_at_checked(1)? {
        ("-", rest) => -digits(rest, 4, 18)?,
        ("+", rest) => digits(rest, 4, 18)?,
        _ => digits(year, 4, 4)?,
    };
    let date = Date::from_calendar_date(year.rem_euclid(400) as i32, month, day).ok()?;
    Some(i128::from(date.to_julian_day() - EPOCH_JULIAN_DAY) + year.div_euclid(400) * CYCLE_DAYS)
}

/// Parses `HH:MM`, `HH:MM:SS` or `HH:MM:SS.fraction` into nanoseconds.
fn parse_time(text: &str) -> Option<i128> {
    let mut parts = text.splitn(3, ':');
    let hour = two_digits_below(parts.next()?, 24)?;
    let minute = two_digits_below(parts.next()?, 60)?;
    let rest = parts.next().unwrap_or("00");
    let (second, fraction) = rest.split_once('.').unwrap_or((rest, "0"));
    let ns = digits(fraction, 1, 9)? * 10_i128.pow(9 - fraction.len() as u32);
    Some((hour * 3600 + minute * 60 + two_digits_below(second, 60)?) * SECOND_NS + ns)
}

fn parse_local_timestamp(text: &str) -> Option<i128> {
    let (date, time) = text.split_once(['T', 't', ' '])?;
    Some(parse_date(date)? * DAY_NS + parse_time(time)?)
}

fn parse_timestamp(text: &str) -> Option<i128> {
    if let Some(local) = text.strip_suffix(['Z', 'z']) {
        return parse_local_timestamp(local);
    }
    let (local, offset) = text.split_at(text.rfind(['+', '-'])?);
    let (hour, minute) = match offset[1..].split_at_checked(2)? {
        (hour, "") => (hour, "00"),
        (hour, rest) => (hour, rest.strip_prefix(':').unwrap_or(rest)),
    };
    let minutes = two_digits_below(hour, 24)? * 60 + two_digits_below(minute, 60)?;
    let sign = if offset.starts_with('-') { -1 } else { 1 };
    Some(parse_local_timestamp(local)? - sign * minutes * 60 * SECOND_NS)
}

/// Also accepts the spellings of Python and .NET: no hyphens, braces, or a URN.
fn parse_uuid(text: &str) -> Option<[u8; 16]> {
    let braced = text.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
    let text = braced.or(text.strip_prefix("urn:uuid:")).unwrap_or(text);
    let valid = |(position, byte): (usize, u8)| match (text.len(), position) {
        (36, 8 | 13 | 18 | 23) => byte == b'-',
        _ => byte.is_ascii_hexdigit(),
    };
    if !matches!(text.len(), 32 | 36) || !text.bytes().enumerate().all(valid) {
        return None;
    }
    let number = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
    Some(number.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Converts `text` to the variant of `like`.
    fn convert(text: &str, like: &Value) -> Result<Value, Error> {
        let text = Value::String(text.into());
        match like {
            Value::Float(_) => text.to_float().map(Value::Float),
            Value::Bytes(_) => text.to_bytes().map(|it| Value::Bytes(it.into())),
            Value::Date(_) => text.to_date().map(Value::Date),
            Value::Time(_) => text.to_time().map(Value::Time),
            Value::Timestamp(_) => text.to_timestamp().map(Value::Timestamp),
            Value::LocalTimestamp(_) => text.to_local_timestamp().map(Value::LocalTimestamp),
            _ => text.to_uuid().map(Value::Uuid),
        }
    }

    #[test]
    fn logical_values_survive_a_trip_through_text() {
        let latest = Value::Timestamp(i128::from(i64::MAX) * 1_000_000);
        let uuid = Value::Uuid([0x0a; 16]);
        for (value, text) in [
            (Value::Float(f64::NEG_INFINITY), "-Infinity"),
            (Value::Bytes(vec![0xfb, 0xff]), "+/8="),
            (Value::Date(19_782), "2024-02-29"),
            (Value::Date(-719_529), "-0001-12-31"),
            (Value::Date(i32::MAX), "+5881580-07-11"),
            (Value::Date(i32::MIN), "-5877641-06-23"),
            (Value::Time(0), "00:00:00"),
            (Value::Time(86_399_500_000), "23:59:59.5"),
            (Value::Timestamp(-1), "1969-12-31T23:59:59.999999999Z"),
            (latest, "+292278994-08-17T07:12:55.807Z"),
            (Value::LocalTimestamp(DAY_NS), "1970-01-02T00:00:00"),
            (uuid, "0a0a0a0a-0a0a-0a0a-0a0a-0a0a0a0a0a0a"),
        ] {
            assert_eq!(value.to_text().unwrap(), text);
            assert_eq!(convert(text, &value), Ok(value));
        }
        assert!(Value::Timestamp(i128::MIN).to_text().is_some());
        assert!(Value::Time(i64::MIN).to_text().is_some());
    }

    #[test]
    fn common_spellings_are_accepted() {
        for (text, value) in [
            ("1970-01-01 01:30:00+01:30", Value::Timestamp(0)),
            ("1969-12-31t19:00-0500", Value::Timestamp(0)),
            ("1970-01-01 02:00:00.000+02", Value::Timestamp(0)),
            ("00:01", Value::Time(60_000_000)),
            ("-_8", Value::Bytes(vec![0xfb, 0xff])),
        ] {
            assert_eq!(convert(text, &value), Ok(value), "{text}");
        }
    }

    #[test]
    fn malformed_text_is_rejected() {
        for (like, texts) in [
            (Value::Float(0.0), ["1.5", "nan", ""]),
            (Value::Bytes(vec![]), ["a", "a b=", "é"]),
            (Value::Date(0), ["2026-02-29", "é-01-01", "+9999999-01-01"]),
            (Value::Time(0), ["24:00:00", "12:00:00.", "+1:00:00"]),
            (Value::Timestamp(0), ["2026-01-31T12:00:00", "-aé", "Z"]),
            (Value::LocalTimestamp(0), ["2026-01-31T12:00Z", "T", ""]),
            (Value::Uuid([0; 16]), ["", "0a0a", &"-".repeat(36)]),
        ] {
            for text in texts {
                let error = convert(text, &like).unwrap_err().to_string();
                assert!(error.ends_with(&format!("found the string {text:?}")));
            }
        }
    }
}
