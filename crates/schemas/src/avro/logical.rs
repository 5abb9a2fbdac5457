//! Parses the logical type in the properties of a type.

use super::types::{Kind, Logical, Members};
use crate::value::Value;

const MILLI: i64 = 1_000_000;
const MICRO: i64 = 1_000;

/// As the specification requires, an unknown or invalid logical type is ignored.
pub fn parse(kind: &Kind, properties: &Members) -> Option<Logical> {
    let Value::String(name) = property(properties, "logicalType")? else {
        return None;
    };
    Some(match (name.as_str(), kind) {
        ("decimal", Kind::Bytes | Kind::Fixed(_)) => decimal(kind, properties)?,
        ("big-decimal", Kind::Bytes) => Logical::BigDecimal,
        ("uuid", Kind::String | Kind::Fixed(16)) => Logical::Uuid,
        ("date", Kind::Int) => Logical::Date,
        ("time-millis", Kind::Int) => Logical::Time(MILLI),
        ("time-micros", Kind::Long) => Logical::Time(MICRO),
        ("timestamp-millis", Kind::Long) => Logical::Timestamp(MILLI),
        ("timestamp-micros", Kind::Long) => Logical::Timestamp(MICRO),
        ("timestamp-nanos", Kind::Long) => Logical::Timestamp(1),
        ("local-timestamp-millis", Kind::Long) => Logical::LocalTimestamp(MILLI),
        ("local-timestamp-micros", Kind::Long) => Logical::LocalTimestamp(MICRO),
        ("local-timestamp-nanos", Kind::Long) => Logical::LocalTimestamp(1),
        ("duration", Kind::Fixed(12)) => Logical::Duration,
        _ => return None,
    })
}

fn property<'a>(properties: &'a Members, name: &str) -> Option<&'a Value> {
    properties.iter().find(|it| it.0 == name).map(|it| &it.1)
}

fn decimal(kind: &Kind, properties: &Members) -> Option<Logical> {
    let number = |name| match property(properties, name) {
        Some(Value::Int(it @ 0..=0x7fff_ffff)) => Some(*it as usize),
        Some(Value::Int(_)) => None,
        _ => Some(0),
    };
    let (precision, scale) = (number("precision")?, number("scale")?);
    let fits = match kind {
        Kind::Fixed(size) => {
            precision as f64 <= std::f64::consts::LOG10_2 * (8.0 * *size as f64 - 1.0)
        }
        _ => true,
    };
    (fits && 0 < precision && scale <= precision).then_some(Logical::Decimal { precision, scale })
}
