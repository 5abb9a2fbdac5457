//! Builds the [sample](crate::sample) of a type.

use super::types::{Id, Kind, Logical, Type};
use crate::sample::{Size, TIMESTAMP, text};
use crate::value::Value;

/// The longest fixed type whose sample has the right length.
const MAX_FIXED_BYTES: usize = 256;

pub fn of(types: &[Type], id: Id, size: &mut Size) -> Value {
    if let Some(logical) = types[id].logical {
        return of_logical(logical);
    }
    let inner = |id: Id, size: &mut Size| of(types, id, size);
    match &types[id].kind {
        Kind::Null => Value::Null,
        Kind::Boolean => Value::Bool(false),
        Kind::Int | Kind::Long => Value::Int(0),
        Kind::Float | Kind::Double => Value::Float(0.5),
        Kind::Bytes => Value::Bytes(Vec::new()),
        Kind::Fixed(length) => Value::Bytes(vec![0; MAX_FIXED_BYTES.min(*length)]),
        Kind::String => text("text"),
        Kind::Enum(it) => it.symbols.first().map_or(Value::Null, |it| text(it)),
        Kind::Array(_) if !size.allows_optional() => Value::Array(Vec::new()),
        Kind::Array(item) => Value::Array(vec![size.part(|size| inner(*item, size))]),
        Kind::Map(_) if !size.allows_optional() => Value::Object(Vec::new()),
        Kind::Map(value) => size.object([("key", *value)], inner),
        Kind::Record(it) => size.object(it.fields.iter().map(|it| (&*it.name, it.id)), inner),
        Kind::Union(branches) => {
            // Null would not show the field's type, but it ends a recursion.
            let prefers_null = !size.allows_optional();
            let is_preferred = |id: &&Id| matches!(types[**id].kind, Kind::Null) == prefers_null;
            let branch = branches.iter().find(is_preferred).or(branches.first());
            branch.map_or(Value::Null, |id| inner(*id, size))
        }
    }
}

fn of_logical(logical: Logical) -> Value {
    match logical {
        Logical::Decimal { .. } | Logical::BigDecimal => Value::Int(0),
        Logical::Uuid => Value::Uuid([0; 16]),
        Logical::Date => text("2026-01-31"),
        Logical::Time(_) => text("09:00:00"),
        Logical::Timestamp(_) => text(TIMESTAMP),
        Logical::LocalTimestamp(_) => text("2026-01-31T09:00:00"),
        Logical::Duration => {
            let units = ["months", "days", "milliseconds"];
            Value::Object(units.map(|it| (it.to_owned(), Value::Int(0))).into())
        }
    }
}
