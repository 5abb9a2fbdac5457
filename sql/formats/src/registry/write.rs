//! Encodes values with a schema from the registry.

use chrono::{Datelike, NaiveDate};
use ottla_schema_client::{Format, SchemaId, Value};

use super::shape::{Presence, Shape};
use crate::error::{Converted, Invalid};
use crate::json::{Style, write_plain};
use crate::schemas::Shared;
use crate::view::{Cell, Member};

/// The schema with which the keys or the values of a topic are written.
pub struct Writer {
    /// `None` for `PROTOBUF_NOSR`.
    pub id: Option<i32>,
    pub schema: Shared,
    /// The Protobuf message.
    pub message: Option<String>,
    pub shape: Shape,
    /// Whether a null becomes the default of an Avro field that cannot be null.
    pub uses_defaults: bool,
}

impl Writer {
    /// Appends a value, in Confluent's wire format if the schema has an id.
    pub fn write(&self, cell: Cell<'_>, out: &mut Vec<u8>) -> Converted {
        let value = self.value(cell, &self.shape)?;
        let Some(id) = self.id else {
            let start = out.len();
            self.schema
                .encode(&value, None, out)
                .map_err(Invalid::new)?;
            let index = out.remove(start);
            assert_eq!(index, 0, "one zero selects the first message");
            return Ok(());
        };
        out.extend(SchemaId::Id(id).to_bytes());
        let encoded = self.schema.encode(&value, self.message.as_deref(), out);
        encoded.map_err(|it| Invalid::new(format_args!("with schema {id}: {it}")))
    }

    fn value(&self, cell: Cell<'_>, shape: &Shape) -> Converted<Value> {
        let inner = match shape {
            Shape::Array(inner) | Shape::Map(inner) => inner,
            _ => &Shape::Any,
        };
        Ok(match (cell, self.schema.format()) {
            (Cell::Null, _) => Value::Null,
            (Cell::Boolean(it), _) => Value::Bool(it),
            (Cell::Int(it), _) | (Cell::Date(it), Format::Json) => Value::Int(it.into()),
            (Cell::BigInt(it), _) => Value::Int(it.into()),
            (Cell::Double(it), _) => Value::Float(it),
            (cell @ Cell::Decimal(..), Format::Json) => Value::Number(text(cell)),
            (cell @ Cell::Decimal(..), _) => Value::Decimal(text(cell)),
            (Cell::String(it), _) if matches!(shape, Shape::Any | Shape::Record(_)) => {
                // Reading leaves a plain string without its quotes.
                Value::from_json(it.as_bytes()).unwrap_or_else(|_| Value::String(it.into()))
            }
            (Cell::String(it), _) => Value::String(it.into()),
            (Cell::Bytes(it), _) => Value::Bytes(it.into()),
            (Cell::Time(us) | Cell::Timestamp(us), Format::Json) => {
                Value::Int(us.div_euclid(1000).into())
            }
            (Cell::Date(days), Format::Protobuf) => date_message(days)?,
            (Cell::Date(days), _) => Value::Date(days),
            (Cell::Time(us), Format::Protobuf) => time_message(us),
            (Cell::Time(us), _) => Value::Time(us),
            (Cell::Timestamp(us), _) => match shape {
                Shape::Ticks { is_local: true, .. } => Value::LocalTimestamp(i128::from(us) * 1000),
                _ => Value::Timestamp(i128::from(us) * 1000),
            },
            (Cell::Array(elements, rows), _) => {
                let items = rows.map(|row| self.value(elements.get(row), inner));
                Value::Array(items.collect::<Converted<_>>()?)
            }
            (Cell::Map([keys, values], rows), _) => {
                let entry = |row| Ok((text(keys.get(row)), self.value(values.get(row), inner)?));
                Value::Object(rows.map(entry).collect::<Converted<_>>()?)
            }
            (Cell::Struct(members, row), _) => self.record(members, row, shape)?,
            (Cell::Other(..), _) => unreachable!("the encoder has checked the types of the rows"),
        })
    }

    fn record(&self, members: &[Member<'_>], row: usize, shape: &Shape) -> Converted<Value> {
        let mut fields = Vec::with_capacity(members.len());
        for member in members {
            let field = shape.field(member.name);
            let (name, of) = field.map_or((member.name, &Shape::Any), |it| (&it.name, &it.shape));
            let has_default = field.is_some_and(|it| it.presence == Presence::Defaulted);
            match self.value(member.view.get(row), of) {
                // JSON Schema's optional properties rarely allow null, and absent ones read as null.
                Ok(Value::Null) if self.schema.format() == Format::Json => {}
                Ok(Value::Null) if self.uses_defaults && has_default => {}
                Ok(value) => fields.push((name.to_owned(), value)),
                Err(invalid) => return Err(invalid.in_field(member.name)),
            }
        }
        if !matches!(shape, Shape::Union(_)) {
            return Ok(Value::Object(fields));
        }
        fields.retain(|it| it.1 != Value::Null);
        match (fields.pop(), fields.is_empty()) {
            (None, _) => Ok(Value::Null),
            (Some((name, value)), true) => Ok(Value::Named(name, value.into())),
            _ => Err(Invalid::new(
                "a union has only one branch: set the other fields to null",
            )),
        }
    }
}

fn text(cell: Cell<'_>) -> String {
    let mut out = Vec::new();
    write_plain(cell, Style::Record, &mut out);
    String::from_utf8_lossy(&out).into_owned()
}

fn message<const N: usize>(fields: [(&str, i64); N]) -> Value {
    let fields = fields.map(|(name, it)| (name.to_owned(), Value::Int(it.into())));
    Value::Object(fields.into())
}

fn date_message(days: i32) -> Converted<Value> {
    let date = NaiveDate::from_epoch_days(days).filter(|it| (1..=9999).contains(&it.year()));
    let date =
        date.ok_or_else(|| Invalid::new("Protobuf has dates only in the years 1 to 9999"))?;
    let (year, month, day) = (date.year().into(), date.month().into(), date.day().into());
    Ok(message([("year", year), ("month", month), ("day", day)]))
}

fn time_message(us: i64) -> Value {
    let seconds = us / 1_000_000;
    message([
        ("hours", seconds / 3600),
        ("minutes", seconds / 60 % 60),
        ("seconds", seconds % 60),
        ("nanos", us % 1_000_000 * 1000),
    ])
}
