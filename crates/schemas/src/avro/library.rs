//! Has `apache-avro` parse each definition of a schema: its names, symbols and logical type.
//!
//! The library gets one definition at a time, without nested types or defaults, and `parse` links
//! the definitions. Given a complete schema, the library drops the properties of primitive types
//! and reorders the others, so different schemas would get the same id. It also rejects schemas
//! that Java accepts, such as those with forward references. `tests/library.rs` shows each case.
//!
//! Its name validators are process-wide settings, which an application that embeds Ottla may set
//! itself, so this module leaves them alone.

use apache_avro::Schema;
use apache_avro::schema::{DecimalSchema, UuidSchema};
use serde_json::json;

use super::text::quoted;
use super::types::{Enum, Kind, Logical, Members};
use crate::error::Error;
use crate::value::Value;

/// The length of a name or a namespace. Messages and paths repeat them.
const NAME_BYTES: usize = 1_000;
const MILLI: i64 = 1_000_000;
const MICRO: i64 = 1_000;

/// Checks the simple name of a type, a field or a symbol.
pub fn check_name(name: &str, what: &str) -> Result<(), Error> {
    check_length(name, what)?;
    if !name.contains('.') && apache_avro::schema::Name::new(ascii(name)).is_ok() {
        return Ok(());
    }
    Err(Error::new(format!(
        "{} is not a valid {what}: use letters, digits and underscores, and no digit first",
        quoted(name)
    )))
}

/// Checks a namespace. Avro's Java library did not check them before 1.12, so registries hold many
/// with hyphens or leading digits, which Kafka Connect derives from the names of servers.
pub fn check_namespace(namespace: &str) -> Result<(), Error> {
    check_length(namespace, "namespace")?;
    let allowed = |it: char| it.is_alphanumeric() || matches!(it, '_' | '-');
    let mut parts = namespace.split('.');
    if namespace.is_empty() || parts.all(|it| !it.is_empty() && it.chars().all(allowed)) {
        return Ok(());
    }
    Err(Error::new(format!(
        "{} is not a valid namespace: use names separated by dots",
        quoted(namespace)
    )))
}

fn check_length(name: &str, what: &str) -> Result<(), Error> {
    if name.len() <= NAME_BYTES {
        return Ok(());
    }
    Err(Error::new(format!(
        "the {what} {} is longer than {NAME_BYTES} bytes: shorten it",
        quoted(name)
    )))
}

/// Java allows any letter or digit in a name, and the library only those of ASCII.
fn ascii(name: &str) -> String {
    let mut text = String::with_capacity(name.len());
    for it in name.chars() {
        match it {
            _ if it.is_ascii() || !it.is_alphanumeric() => text.push(it),
            _ if it.is_alphabetic() => text.push_str(&format!("_u{:04x}_", u32::from(it))),
            _ => text.push_str(&format!("0_u{:04x}_", u32::from(it))),
        }
    }
    text
}

/// Parses the symbols of an enum and its default.
pub fn enumeration(symbols: Vec<String>, default: Option<String>) -> Result<Enum, Error> {
    symbols.iter().try_for_each(|it| check_name(it, "symbol"))?;
    let names: Vec<_> = symbols.iter().map(|it| ascii(it)).collect();
    let mut definition = json!({"type": "enum", "name": "E", "symbols": names});
    if let Some(default) = &default {
        definition["default"] = ascii(default).into();
    }
    Schema::parse(definition).map_err(|it| Error::new(it.to_string()))?;
    Ok(Enum {
        positions: symbols.iter().cloned().zip(0..).collect(),
        symbols,
        default,
    })
}

/// Parses a logical type. As the specification requires, an unknown or invalid one is ignored.
pub fn logical_type(kind: &Kind, properties: &Members) -> Option<Logical> {
    let property = |name| properties.iter().find(|it| it.0 == name).map(|it| &it.1);
    let Value::String(logical) = property("logicalType")? else {
        return None;
    };
    let mut definition = match kind {
        Kind::Int | Kind::Long | Kind::Bytes | Kind::String => json!({"type": kind.name()}),
        Kind::Fixed(size) => json!({"type": "fixed", "name": "F", "size": size}),
        _ => return None,
    };
    definition["logicalType"] = logical.as_str().into();
    for name in ["precision", "scale"] {
        if let Some(Value::Int(number)) = property(name) {
            definition[name] = i32::try_from(*number).unwrap_or(-1).into();
        }
    }
    Some(match Schema::parse(definition).ok()? {
        Schema::Decimal(decimal) => checked_decimal(kind, &decimal)?,
        Schema::BigDecimal => Logical::BigDecimal,
        Schema::Uuid(UuidSchema::String | UuidSchema::Fixed(_)) => Logical::Uuid,
        Schema::Date => Logical::Date,
        Schema::TimeMillis => Logical::Time(MILLI),
        Schema::TimeMicros => Logical::Time(MICRO),
        Schema::TimestampMillis => Logical::Timestamp(MILLI),
        Schema::TimestampMicros => Logical::Timestamp(MICRO),
        Schema::TimestampNanos => Logical::Timestamp(1),
        Schema::LocalTimestampMillis => Logical::LocalTimestamp(MILLI),
        Schema::LocalTimestampMicros => Logical::LocalTimestamp(MICRO),
        Schema::LocalTimestampNanos => Logical::LocalTimestamp(1),
        Schema::Duration(_) => Logical::Duration,
        _ => return None,
    })
}

/// The library does not check that a fixed type is large enough for the precision.
fn checked_decimal(kind: &Kind, decimal: &DecimalSchema) -> Option<Logical> {
    let (precision, scale) = (decimal.precision.get(), decimal.scale);
    let fits = match kind {
        Kind::Fixed(size) => {
            precision as f64 <= std::f64::consts::LOG10_2 * (8.0 * *size as f64 - 1.0)
        }
        _ => true,
    };
    fits.then_some(Logical::Decimal { precision, scale })
}
