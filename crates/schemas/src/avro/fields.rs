//! Describes the fields of a record by the JSON values that the encoder takes.

use super::types::{Id, Kind, Logical, Type};
use crate::field::Field;

pub fn of(types: &[Type], root: Id) -> Vec<Field> {
    let Kind::Record(record) = &types[root].kind else {
        return Vec::new();
    };
    let mut fields = Vec::new();
    for declared in &record.fields {
        let mut field = Field {
            name: declared.name.clone(),
            is_required: declared.default.is_none(),
            ..Field::default()
        };
        let branches = match &types[declared.id].kind {
            Kind::Union(branches) => branches,
            _ => std::slice::from_ref(&declared.id),
        };
        for branch in branches {
            allow(&types[*branch], &mut field);
        }
        fields.push(field);
    }
    fields
}

fn allow(of: &Type, field: &mut Field) {
    match (&of.kind, of.logical) {
        // A spreadsheet counts its days from 1900, so a number must not pass as a date.
        (_, Some(Logical::Date | Logical::Uuid)) => {}
        (_, Some(Logical::Timestamp(_) | Logical::LocalTimestamp(_))) => {
            field.takes_number = true;
            field.is_timestamp = true;
        }
        (_, Some(Logical::Decimal { .. } | Logical::BigDecimal)) => field.takes_number = true,
        (_, Some(Logical::Duration)) => field.takes_nested = true,
        (Kind::Null, _) => field.takes_null = true,
        (Kind::Boolean, _) => field.takes_boolean = true,
        (Kind::Int | Kind::Long | Kind::Float | Kind::Double, _) => field.takes_number = true,
        (Kind::String, _) => field.takes_string = true,
        (Kind::Array(_) | Kind::Map(_) | Kind::Record(_), _) => field.takes_nested = true,
        (Kind::Bytes | Kind::Fixed(_) | Kind::Enum(_) | Kind::Union(_), _) => {}
    }
}
