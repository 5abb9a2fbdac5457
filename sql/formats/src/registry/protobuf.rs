//! Converts between Protobuf messages and types.

use std::collections::BTreeSet;

use ottla_sql_dialect::SqlType;
use prost_reflect::{FieldDescriptor, Kind, MapKey, MessageDescriptor};

use super::shape::{Expansion, Shape, UNSIZED_DECIMAL};

const DECIMAL: &str = "confluent.type.Decimal";
const DATE: &str = "google.type.Date";
const TIME: &str = "google.type.TimeOfDay";
const TIMESTAMP: &str = "google.protobuf.Timestamp";

pub fn shape(descriptor: MessageDescriptor) -> Shape {
    message(&descriptor, &mut Expansion::default())
}

fn message(descriptor: &MessageDescriptor, expansion: &mut Expansion) -> Shape {
    let name = descriptor.full_name();
    match (name, name.strip_prefix("google.protobuf.")) {
        (DATE, _) => return Shape::Scalar(SqlType::Date),
        (TIME, _) => return Shape::Scalar(SqlType::Time),
        (TIMESTAMP, _) => return Shape::Scalar(SqlType::Timestamp),
        (_, Some("Duration" | "FieldMask")) => return Shape::Scalar(SqlType::String),
        (_, Some("Any" | "Struct" | "Value" | "ListValue")) => return Shape::Any,
        (_, Some(wrapper)) if wrapper.ends_with("Value") => {
            let value = descriptor.get_field_by_name("value");
            if let Some(value) = value.filter(|it| it.kind().as_message().is_none()) {
                return element(value.kind(), &value, expansion);
            }
        }
        _ => {}
    }
    if !expansion.enter(name) {
        return Shape::Any;
    }
    let fields = descriptor.fields().map(|field| {
        let shape = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                Shape::Map(element(entry.map_entry_value_field().kind(), &field, expansion).into())
            }
            kind if field.is_list() => Shape::Array(element(kind, &field, expansion).into()),
            kind => element(kind, &field, expansion),
        };
        (field.name().to_owned(), shape)
    });
    let fields = fields.collect();
    expansion.leave();
    Shape::Record(fields)
}

fn element(kind: Kind, field: &FieldDescriptor, expansion: &mut Expansion) -> Shape {
    Shape::Scalar(match kind {
        Kind::Bool => SqlType::Boolean,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => SqlType::Int,
        Kind::Uint32 | Kind::Fixed32 | Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
            SqlType::BigInt
        }
        Kind::Uint64 | Kind::Fixed64 => SqlType::Decimal(20, 0),
        Kind::Float | Kind::Double => SqlType::Double,
        Kind::String | Kind::Enum(_) => SqlType::String,
        Kind::Bytes => SqlType::Bytes,
        Kind::Message(it) if it.full_name() == DECIMAL => {
            match (parameter(field, "precision"), parameter(field, "scale")) {
                (Some(precision), scale) => return Shape::decimal(precision, scale.unwrap_or(0)),
                (None, Some(scale)) => return Shape::decimal(38, scale),
                (None, None) => UNSIZED_DECIMAL,
            }
        }
        Kind::Message(it) => return message(&it, expansion),
    })
}

/// A number in the option with which Confluent's converter describes a field.
fn parameter(field: &FieldDescriptor, name: &str) -> Option<i128> {
    let extension = field
        .parent_pool()
        .get_extension_by_name("confluent.field_meta")?;
    let options = field.options();
    let is_applicable =
        extension.containing_message().full_name() == "google.protobuf.FieldOptions";
    let meta = is_applicable.then(|| options.get_extension(&extension))?;
    let parameters = meta.as_message()?.get_field_by_name("params")?;
    let value = parameters.as_map()?.get(&MapKey::String(name.to_owned()))?;
    value.as_str()?.parse().ok()
}

/// A `.proto` file with one message. Its scalars are `optional`, so that null differs from zero.
pub fn text(columns: &[(String, SqlType)]) -> Result<String, String> {
    let mut imports = BTreeSet::new();
    let message = declaration("ConnectDefault1", columns, &mut imports)?;
    let imports: Vec<_> = imports
        .iter()
        .map(|it| format!("import \"{it}.proto\";\n"))
        .collect();
    Ok(format!(
        "syntax = \"proto3\";\n{}{message}",
        imports.concat()
    ))
}

fn declaration(
    name: &str,
    columns: &[(String, SqlType)],
    imports: &mut BTreeSet<&'static str>,
) -> Result<String, String> {
    let mut body = String::new();
    for (number, (column, sql_type)) in (1..).zip(columns) {
        if !column
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || it == '_')
        {
            return Err(format!("{column:?} is not a valid field name"));
        }
        let element = match sql_type {
            SqlType::Array(element) | SqlType::Map(_, element) => element,
            other => other,
        };
        let (mut options, nested) = (String::new(), format!("{name}_{number}"));
        let (of, import) = match element {
            SqlType::Boolean => ("bool", None),
            SqlType::Int => ("int32", None),
            SqlType::BigInt => ("int64", None),
            SqlType::Double => ("double", None),
            SqlType::String => ("string", None),
            SqlType::Bytes => ("bytes", None),
            SqlType::Date => (DATE, Some("google/type/date")),
            SqlType::Time => (TIME, Some("google/type/timeofday")),
            SqlType::Timestamp => (TIMESTAMP, Some("google/protobuf/timestamp")),
            SqlType::Decimal(precision, scale) => {
                imports.insert("confluent/meta");
                options = format!(
                    " [(confluent.field_meta) = {{ params: [{{ key: \"precision\", value: \
                     \"{precision}\" }}, {{ key: \"scale\", value: \"{scale}\" }}] }}]"
                );
                (DECIMAL, Some("confluent/type/decimal"))
            }
            SqlType::Struct(fields) => {
                body += &declaration(&nested, fields, imports)?;
                (nested.as_str(), None)
            }
            SqlType::Array(_) | SqlType::Map(..) => {
                return Err(format!("column {column} has the type {sql_type}"));
            }
        };
        imports.extend(import);
        let of = match sql_type {
            SqlType::Array(_) => format!("repeated {of}"),
            SqlType::Map(..) => format!("map<string, {of}>"),
            _ if import.is_some() || of == nested => of.to_owned(),
            _ => format!("optional {of}"),
        };
        body += &format!("{of} {column} = {number}{options};\n");
    }
    Ok(format!("message {name} {{\n{body}}}\n"))
}
