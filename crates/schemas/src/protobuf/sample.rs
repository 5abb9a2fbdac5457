//! Builds the [sample](crate::sample) of a message.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::well_known::WellKnown;
use crate::sample::{Size, TIMESTAMP, text};
use crate::value::Value;

pub fn of(message: &MessageDescriptor, size: &mut Size) -> Value {
    match (WellKnown::of(message), message.get_field(1)) {
        (Some(WellKnown::Timestamp), _) => return text(TIMESTAMP),
        (Some(WellKnown::Duration), _) => return text("1s"),
        (Some(WellKnown::Wrapper("value")), Some(content)) => return of_field(&content, size),
        (Some(WellKnown::Wrapper("values")), _) => return Value::Array(Vec::new()),
        (Some(_), _) => return Value::Object(Vec::new()),
        (None, _) => {}
    }
    let is_shown = |field: &FieldDescriptor| {
        // A message has only one member of each oneof.
        let first = field.containing_oneof().and_then(|it| it.fields().next());
        let is_first = first.is_none_or(|it| it.number() == field.number());
        is_first && (field.is_required() || size.allows_optional())
    };
    let fields: Vec<FieldDescriptor> = message.fields().filter(is_shown).collect();
    size.object(fields.iter().map(|it| (it.name(), it)), of_field)
}

fn of_field(field: &FieldDescriptor, size: &mut Size) -> Value {
    let single = match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            let key = match entry.map_entry_key_field().kind() {
                Kind::String => "key",
                Kind::Bool => "false",
                _ => "0",
            };
            return size.object([(key, &entry.map_entry_value_field())], of_field);
        }
        Kind::Message(message) => of(&message, size),
        Kind::Enum(it) => it.values().next().map_or(Value::Null, |it| text(it.name())),
        Kind::Bool => Value::Bool(false),
        Kind::String => text("text"),
        Kind::Bytes => Value::Bytes(Vec::new()),
        Kind::Float | Kind::Double => Value::Float(0.5),
        _ => Value::Int(0),
    };
    match field.is_list() {
        true => Value::Array(vec![single]),
        false => single,
    }
}
