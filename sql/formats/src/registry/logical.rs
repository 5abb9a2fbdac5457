//! The logical types of Kafka Connect and Debezium. A schema marks them only with a name, and their
//! values are plain numbers, strings and bytes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, FixedOffset};
use ottla_schema_client::Value;
use ottla_sql_dialect::SqlType;

use crate::error::{Converted, Invalid};

/// The first type of a decimal without a precision. PostgreSQL's division gives up to 20 places.
pub const VARIABLE_DECIMAL: SqlType = SqlType::Decimal(38, 20);
/// Debezium sends at least this number, in any unit, for PostgreSQL's `infinity`.
const INFINITY: i128 = 9_223_372_036_825_200_000;
/// PostgreSQL's limits are below these.
const MAX_DECIMAL_BYTES: usize = 64 << 10;
const MAX_SCALE: u128 = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logical {
    /// Days since the epoch.
    Date,
    /// It becomes a string, because databases allow 24:00:00 and beyond.
    Time {
        unit_ns: u32,
    },
    Timestamp {
        unit_ns: u32,
    },
    /// A string in ISO 8601.
    ZonedTimestamp,
    /// The bytes of the unscaled value.
    Decimal {
        precision: i128,
        scale: i128,
    },
    /// A record with the fields `scale` and `value`.
    VariableDecimal,
}

impl Logical {
    /// `Decimal` has parameters, so it is not among these.
    pub fn named(name: &str) -> Option<Logical> {
        let debezium = name.strip_prefix("io.debezium.time.");
        Some(
            match debezium.or(name.strip_prefix("org.apache.kafka.connect.data.")) {
                Some("Date") => Logical::Date,
                Some("Time") => Logical::Time { unit_ns: 1_000_000 },
                Some("MicroTime") => Logical::Time { unit_ns: 1000 },
                Some("NanoTime") => Logical::Time { unit_ns: 1 },
                Some("Timestamp") => Logical::Timestamp { unit_ns: 1_000_000 },
                Some("MicroTimestamp") => Logical::Timestamp { unit_ns: 1000 },
                Some("NanoTimestamp") => Logical::Timestamp { unit_ns: 1 },
                Some("ZonedTimestamp") => Logical::ZonedTimestamp,
                _ if name == "io.debezium.data.VariableScaleDecimal" => Logical::VariableDecimal,
                _ => return None,
            },
        )
    }

    pub fn sql_type(self) -> SqlType {
        match self {
            Logical::Date => SqlType::Date,
            Logical::Timestamp { .. } | Logical::ZonedTimestamp => SqlType::Timestamp,
            Logical::Decimal {
                precision: precision @ 1..=38,
                scale,
            } if (0..=precision).contains(&scale) => SqlType::Decimal(precision as u8, scale as i8),
            Logical::Time { .. } | Logical::Decimal { .. } => SqlType::String,
            Logical::VariableDecimal => VARIABLE_DECIMAL,
        }
    }

    /// The meaning of a value from Avro or JSON that is not null.
    pub fn convert(self, value: &Value) -> Converted<Value> {
        let converted = match (self, value) {
            (Logical::Date, Value::Int(days)) => i32::try_from(*days).ok().map(Value::Date),
            (Logical::Time { unit_ns }, Value::Int(count)) => {
                count.checked_mul(unit_ns.into()).map(time)
            }
            (Logical::Timestamp { .. }, Value::Int(count))
                if !(1 - INFINITY..INFINITY).contains(count) =>
            {
                Some(infinity(count.signum()))
            }
            (Logical::Timestamp { unit_ns }, Value::Int(count)) => {
                Some(Value::Timestamp(count * i128::from(unit_ns)))
            }
            (Logical::ZonedTimestamp, Value::String(text)) => zoned(text),
            // JSON has a number with `decimal.format=NUMERIC`.
            (Logical::Decimal { .. }, Value::Int(_) | Value::Number(_) | Value::Float(_)) => {
                Some(value.clone())
            }
            (Logical::Decimal { scale, .. }, bytes) => decimal(bytes, scale),
            (Logical::VariableDecimal, record) => {
                match (record.get("value"), record.get("scale")) {
                    (Some(bytes), Some(Value::Int(scale))) => decimal(bytes, *scale),
                    _ => None,
                }
            }
            _ => None,
        };
        converted.ok_or_else(|| {
            Invalid::new(format!(
                "expected {}, found {}",
                self.sql_type(),
                value.describe()
            ))
        })
    }
}

fn time(ns: i128) -> Value {
    let sign = if ns < 0 { "-" } else { "" };
    let seconds = ns.unsigned_abs() / 1_000_000_000;
    let fraction = format!(".{:09}", ns.unsigned_abs() % 1_000_000_000);
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    Value::String(format!(
        "{sign}{:02}:{:02}:{:02}{fraction}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    ))
}

/// The most extreme timestamp, which DuckDB also shows as `infinity`.
fn infinity(sign: i128) -> Value {
    Value::Timestamp(sign * i128::from(i64::MAX) * 1000)
}

fn zoned(text: &str) -> Option<Value> {
    match text {
        "infinity" => Some(infinity(1)),
        "-infinity" => Some(infinity(-1)),
        _ => {
            let time: DateTime<FixedOffset> = text.parse().ok()?;
            Some(Value::Timestamp(i128::from(time.timestamp_micros()) * 1000))
        }
    }
}

/// `unscaled` is a two's complement of any length. JSON has it in Base64.
fn decimal(unscaled: &Value, scale: i128) -> Option<Value> {
    let bytes = match unscaled {
        Value::Bytes(bytes) => bytes.clone(),
        Value::String(text) => STANDARD.decode(text).ok()?,
        _ => return None,
    };
    if MAX_DECIMAL_BYTES < bytes.len() || MAX_SCALE < scale.unsigned_abs() {
        return None;
    }
    let is_negative = 0x80 <= *bytes.first()?;
    let digits = magnitude(&bytes, is_negative) + &"0".repeat((-scale).max(0) as usize);
    let places = scale.max(0) as usize;
    let digits = format!("{digits:0>width$}", width = places + 1);
    let (whole, fraction) = digits.split_at(digits.len() - places);
    let sign = if is_negative { "-" } else { "" };
    let point = if places == 0 { "" } else { "." };
    Some(Value::Decimal(format!("{sign}{whole}{point}{fraction}")))
}

/// The decimal digits of the absolute value of a two's complement.
fn magnitude(bytes: &[u8], is_negative: bool) -> String {
    const BASE: u64 = 10_u64.pow(15);
    // Digits of that base, the lowest first.
    let mut limbs = vec![0];
    let mut multiply_and_add = |factor: u64, mut carry: u64| {
        for limb in &mut limbs {
            let product = *limb * factor + carry;
            *limb = product % BASE;
            carry = product / BASE;
        }
        limbs.extend((0 < carry).then_some(carry));
    };
    for byte in bytes {
        multiply_and_add(256, u64::from(if is_negative { !byte } else { *byte }));
    }
    multiply_and_add(1, is_negative.into());
    let highest = limbs.pop().expect("there is a limb").to_string();
    limbs
        .iter()
        .rev()
        .fold(highest, |text, limb| text + &format!("{limb:015}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_of_any_length_keep_all_digits() {
        let text = |bytes: &[u8], scale| {
            decimal(&Value::Bytes(bytes.to_vec()), scale)
                .unwrap()
                .to_text()
                .unwrap()
                .into_owned()
        };
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..500 {
            let number = random.i128(..) >> random.u32(..128);
            assert_eq!(text(&number.to_be_bytes(), 0), number.to_string());
        }
        assert_eq!(text(&[0xfb], 3), "-0.005");
        assert_eq!(text(&[12], -2), "1200");
        let power = [&[1][..], &[0; 16]].concat();
        assert_eq!(text(&power, 2), "3402823669209384634633746074317682114.56");
    }

    #[test]
    fn times_and_timestamps_cover_the_range_of_databases() {
        let convert = |name, value| {
            Logical::named(&format!("io.debezium.time.{name}"))
                .unwrap()
                .convert(&value)
        };
        let string = |text: &str| Value::String(text.into());
        assert_eq!(
            convert("MicroTime", Value::Int(86_400_000_000)),
            Ok(string("24:00:00"))
        );
        assert_eq!(
            convert("Time", Value::Int(-10_500)),
            Ok(string("-00:00:10.5"))
        );
        assert_eq!(convert("Timestamp", Value::Int(INFINITY)), Ok(infinity(1)));
        assert_eq!(
            convert("MicroTimestamp", Value::Int(-9_223_372_036_832_400_000)),
            Ok(infinity(-1))
        );
        let one_second = Value::Timestamp(1_000_000_000);
        assert_eq!(
            convert("ZonedTimestamp", string("1970-01-01T01:00:01+01:00")),
            Ok(one_second)
        );
        assert!(convert("ZonedTimestamp", string("+12345-01-01T00:00:00Z")).is_ok());
        assert!(convert("Date", string("today")).is_err());
    }
}
