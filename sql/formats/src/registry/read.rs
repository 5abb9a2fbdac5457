//! Decodes Avro and Protobuf with the schema that each record names.

use chrono::NaiveDate;
use ottla_schema_client::formats::BranchNames;
use ottla_schema_client::{SchemaId, Value};

use super::shape::simple_name;
use crate::builder::{Builder, Fields, Values};
use crate::error::{Converted, Error, Failure, Invalid, excerpt};
use crate::layout::find_name;
use crate::scalar::{DAY_US, Scalar};
use crate::schemas::{Schemas, Shared};

/// Decodes the keys or the values of a topic.
pub struct Reader {
    schemas: Schemas,
    /// The previous record's schema, which spares most records the lock of the shared cache.
    last: Option<(SchemaId, Shared)>,
}

impl Reader {
    pub fn new(schemas: &Schemas) -> Reader {
        let schemas = schemas.clone();
        Reader {
            schemas,
            last: None,
        }
    }

    /// Appends row number `row` to the columns that the payload has.
    pub fn read(
        &mut self,
        (id, payload): (SchemaId, &[u8]),
        columns: &mut Fields,
        row: usize,
        is_wrapped: bool,
    ) -> Result<(), Failure> {
        let schema = match &mut self.last {
            Some((last, schema)) if *last == id => schema,
            stale => match self.schemas.by_id(id) {
                Ok(schema) => &mut stale.insert((id, schema)).1,
                Err(error) if error.concerns_record() => return Err(Invalid::new(error).into()),
                Err(error) => return Err(Error::from(error).into()),
            },
        };
        let value = schema.decode_named(payload, None, BranchNames::Always);
        let value = value.map_err(|it| Invalid::new(format_args!("with schema {id}: {it}")))?;
        match unnamed(&value) {
            _ if !is_wrapped => drop(columns.fill(0, row, |it| push(&value, it))?),
            Value::Null => {}
            Value::Object(members) => object(members, columns, row)?,
            other => {
                let found = other.describe();
                return Err(Invalid::new(format!("expected a record, found {found}")).into());
            }
        }
        Ok(())
    }
}

fn unnamed(value: &Value) -> &Value {
    match value {
        Value::Named(_, inner) => inner,
        other => other,
    }
}

fn object(members: &[(String, Value)], fields: &mut Fields, row: usize) -> Converted {
    for (position, (name, value)) in members.iter().enumerate() {
        let field = match fields.predict(position) {
            Some((label, field)) if label == name.as_bytes() => field,
            _ => fields.find(position, name, name.as_bytes()),
        };
        if let Some(field) = field {
            fields.fill(field, row, |it| push(value, it))?;
        }
    }
    Ok(())
}

fn push(value: &Value, builder: &mut Builder) -> Converted {
    let row = builder.len();
    match (&mut builder.values, unnamed(value)) {
        (_, Value::Null) => {
            builder.push_null();
            return Ok(());
        }
        (Values::Struct(fields), inner) => match (branch(fields, value), inner) {
            (Some(field), _) => drop(fields.fill(field, row, |it| push(inner, it))?),
            (None, Value::Object(members)) => object(members, fields, row)?,
            (None, _) => return Err(builder.expected(inner.describe())),
        },
        (Values::Array(elements), Value::Array(items)) => {
            for (index, item) in (1..).zip(items) {
                push(item, elements).map_err(|it| it.at(index))?;
            }
        }
        (Values::Map(entries), Value::Object(members)) => {
            for (key, value) in members {
                entries[0].push(Scalar::String(key))?;
                let at_key = |it: Invalid| it.at(format_args!("'{}'", excerpt(key)));
                push(value, &mut entries[1]).map_err(at_key)?;
            }
        }
        (Values::String(data), inner) => match inner.to_text() {
            Some(text) => data.extend_from_slice(text.as_bytes()),
            None => data.extend_from_slice(inner.to_json().as_bytes()),
        },
        (_, inner) => return push_scalar(inner, builder),
    }
    builder.end_value()
}

/// The field for this value, if the struct stands for an Avro union.
fn branch(fields: &Fields, value: &Value) -> Option<usize> {
    // A record from before its field became a union has no name for its branch.
    let names: &[&str] = match value {
        Value::Named(name, _) => &[name, simple_name(name)],
        Value::Bool(_) => &["boolean"],
        Value::Int(_) => &["long", "int"],
        Value::Float(_) => &["double", "float"],
        Value::String(_) => &["string"],
        Value::Bytes(_) => &["bytes"],
        _ => &[],
    };
    let find = |name: &&str| find_name(fields.names.iter().map(String::as_str), name);
    names.iter().find_map(find)
}

fn push_scalar(value: &Value, builder: &mut Builder) -> Converted {
    let text;
    let scalar = match value {
        Value::Bool(it) => Some(Scalar::Boolean(*it)),
        Value::Int(it) => Some(match i64::try_from(*it) {
            Ok(narrow) => Scalar::Integer(narrow),
            Err(_) => {
                text = it.to_string();
                Scalar::Number(&text)
            }
        }),
        Value::Float(it) => Some(Scalar::Double(*it)),
        Value::Number(it) | Value::Decimal(it) => Some(Scalar::Number(it)),
        Value::String(it) => Some(Scalar::String(it)),
        Value::Bytes(it) => Some(Scalar::Bytes(it)),
        Value::Uuid(it) => Some(Scalar::Bytes(it)),
        Value::Date(it) => Some(Scalar::Date(*it)),
        Value::Time(it) => Some(Scalar::Time(*it)),
        Value::Timestamp(ns) | Value::LocalTimestamp(ns) => {
            let us = i64::try_from(ns.div_euclid(1000));
            let too_large = |_| Invalid::new("the timestamp is out of range");
            Some(Scalar::Timestamp(us.map_err(too_large)?))
        }
        _ => match decimal_message(value) {
            Some(decimal) => {
                text = decimal?;
                Some(Scalar::Number(&text))
            }
            None => date_message(value).or_else(|| time_message(value)),
        },
    };
    let scalar = scalar.ok_or_else(|| builder.expected(value.describe()))?;
    builder.push(scalar)
}

fn member<T: TryFrom<i128>>(message: &Value, name: &str) -> Option<T> {
    match message.get(name)? {
        Value::Int(number) => T::try_from(*number).ok(),
        _ => None,
    }
}

/// The text of a `confluent.type.Decimal`.
fn decimal_message(message: &Value) -> Option<Converted<String>> {
    let (Value::Bytes(bytes), scale) = (message.get("value")?, member::<i64>(message, "scale")?)
    else {
        return None;
    };
    let sign = -i128::from(bytes.first().is_some_and(|it| 0x80 <= *it));
    let mut bytes = bytes.iter();
    let unscaled = bytes.try_fold(sign, |it, byte| {
        Some(it.checked_mul(256)? | i128::from(*byte))
    });
    let text = unscaled.map(|it| format!("{it}e{}", -scale));
    Some(text.ok_or_else(|| Invalid::new("the decimal has more than 38 digits")))
}

/// A `google.type.Date`.
fn date_message(message: &Value) -> Option<Scalar<'static>> {
    let (month, day) = (member(message, "month")?, member(message, "day")?);
    let date = NaiveDate::from_ymd_opt(member(message, "year")?, month, day)?;
    Some(Scalar::Date(date.to_epoch_days()))
}

/// A `google.type.TimeOfDay`.
fn time_message(message: &Value) -> Option<Scalar<'static>> {
    let part = |name| member::<u32>(message, name).map(i64::from);
    let seconds = part("hours")? * 3600 + part("minutes")? * 60 + part("seconds")?;
    let us = seconds.checked_mul(1_000_000)? + part("nanos")? / 1000;
    (us < DAY_US).then_some(Scalar::Time(us))
}
