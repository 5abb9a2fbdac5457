//! Generates a `.proto` file for columns.
//!
//! Invariant: a field keeps the number that it has in the subject, and a new field gets a number
//! that no version has used. Consumers with generated classes know fields only by their numbers.

use std::collections::BTreeSet;

use ottla_sql_dialect::{Format, ProtobufNulls, SqlType};
use prost_reflect::{FieldDescriptor, MessageDescriptor};

use super::protobuf::{DATE, DECIMAL, TIME, TIMESTAMP};
use crate::layout::{Layout, find_column};

/// The name that ksqlDB gives its messages.
const MESSAGE_NAME: &str = "ConnectDefault1";
/// A longer reserved range is not copied to the next version. It stays unused.
const MAX_COPIED_RANGE: usize = 1000;

type Columns = [(String, SqlType)];

struct Generator {
    /// `None` if a null is written as zero.
    nulls: Option<ProtobufNulls>,
    /// A dot if the file has a package, which could hide an imported one.
    root: &'static str,
    imports: BTreeSet<&'static str>,
}

/// A file with one message, or why there can be none. `earlier` has that message in the subject's
/// versions, newest first.
pub fn text(layout: &Layout, earlier: &[MessageDescriptor]) -> Result<String, String> {
    let stated = &layout.schema.stated;
    let full_name = stated.full_name.as_deref().unwrap_or(MESSAGE_NAME);
    let (package, name, root) = match full_name.rsplit_once('.') {
        Some((package, name)) => (format!("package {package};\n"), name, "."),
        None => (String::new(), full_name, ""),
    };
    // Without a registry, only the statement can tell that an absent field is null and not zero.
    let default = (layout.format == Format::Protobuf).then_some(ProtobufNulls::Optional);
    let mut generator = Generator {
        nulls: stated.nulls.or(default),
        root,
        imports: BTreeSet::new(),
    };
    let message = generator.message(name, &layout.columns, earlier)?;
    let imports = generator.imports.iter();
    let imports: Vec<_> = imports
        .map(|it| format!("import \"{it}.proto\";\n"))
        .collect();
    let imports = imports.concat();
    Ok(format!("syntax = \"proto3\";\n{package}{imports}{message}"))
}

impl Generator {
    fn message(
        &mut self,
        name: &str,
        columns: &Columns,
        earlier: &[MessageDescriptor],
    ) -> Result<String, String> {
        let mut body = String::new();
        let mut unused = used_numbers(earlier);
        let mut nested_names = Vec::new();
        for ((field, number), (column, sql_type)) in numbered(columns, earlier).zip(columns) {
            if !field
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || it == '_')
            {
                return Err(format!("{field:?} is not a valid field name"));
            }
            unused.remove(&number);
            let element = match sql_type {
                SqlType::Array(element) | SqlType::Map(_, element) => element,
                other => other,
            };
            let of = match element {
                SqlType::Array(_) | SqlType::Map(..) => {
                    return Err(format!("column {column} has the type {sql_type}"));
                }
                SqlType::Struct(fields) => {
                    let inner = nested_messages(earlier, number);
                    let kept = inner.first().filter(|it| it.parent_message().is_some());
                    let kept = kept.map(|it| it.name().to_owned());
                    let kept = kept.filter(|it| !nested_names.contains(it));
                    let nested = kept.unwrap_or_else(|| format!("{name}_{number}"));
                    body += &self.message(&nested, fields, &inner)?;
                    nested_names.push(nested.clone());
                    nested
                }
                scalar => self.scalar(scalar),
            };
            let is_optional = self.nulls == Some(ProtobufNulls::Optional);
            let of = match sql_type {
                SqlType::Array(_) => format!("repeated {of}"),
                SqlType::Map(..) => format!("map<string, {of}>"),
                _ if is_optional && primitive(element).is_some() => format!("optional {of}"),
                _ => of,
            };
            body += &format!("{of} {field} = {number}{};\n", self.options(element));
        }
        for number in unused {
            body += &format!("reserved {number};\n");
        }
        if let Some(latest) = earlier.first() {
            body += &placeholders(latest, &nested_names);
        }
        Ok(format!("message {name} {{\n{body}}}\n"))
    }

    fn scalar(&mut self, sql_type: &SqlType) -> String {
        let (name, import) = match (primitive(sql_type), sql_type) {
            (Some((_, wrapper)), _) if self.nulls == Some(ProtobufNulls::Wrapper) => {
                (wrapper, "google/protobuf/wrappers")
            }
            (Some((name, _)), _) => return name.to_owned(),
            (None, SqlType::Date) => (DATE, "google/type/date"),
            (None, SqlType::Time) => (TIME, "google/type/timeofday"),
            (None, SqlType::Timestamp) => (TIMESTAMP, "google/protobuf/timestamp"),
            (None, SqlType::Decimal(..)) => (DECIMAL, "confluent/type/decimal"),
            (None, _) => unreachable!("the caller has handled the nested types"),
        };
        self.imports.insert(import);
        format!("{}{name}", self.root)
    }

    fn options(&mut self, sql_type: &SqlType) -> String {
        let SqlType::Decimal(precision, scale) = sql_type else {
            return String::new();
        };
        self.imports.insert("confluent/meta");
        format!(
            " [({}confluent.field_meta) = {{ params: [{{ key: \"precision\", value: \
             \"{precision}\" }}, {{ key: \"scale\", value: \"{scale}\" }}] }}]",
            self.root
        )
    }
}

/// The Protobuf type and its wrapper.
fn primitive(sql_type: &SqlType) -> Option<(&'static str, &'static str)> {
    Some(match sql_type {
        SqlType::Boolean => ("bool", "google.protobuf.BoolValue"),
        SqlType::Int => ("int32", "google.protobuf.Int32Value"),
        SqlType::BigInt => ("int64", "google.protobuf.Int64Value"),
        SqlType::Double => ("double", "google.protobuf.DoubleValue"),
        SqlType::String => ("string", "google.protobuf.StringValue"),
        SqlType::Bytes => ("bytes", "google.protobuf.BytesValue"),
        _ => return None,
    })
}

/// The name and the number of each column's field.
fn numbered(columns: &Columns, earlier: &[MessageDescriptor]) -> std::vec::IntoIter<(String, u32)> {
    let mut kept: Vec<Option<FieldDescriptor>> = vec![None; columns.len()];
    // The newest version that has a number decides its meaning.
    let mut decided = BTreeSet::new();
    for message in earlier {
        let fields: Vec<_> = message.fields().collect();
        for (slot, (column, _)) in kept.iter_mut().zip(columns) {
            let found = find_column(fields.iter().map(|it| it.name()), columns, column);
            if let (None, Some(position)) = (&slot, found)
                && decided.insert(fields[position].number())
            {
                *slot = Some(fields[position].clone());
            }
        }
        decided.extend(fields.iter().map(FieldDescriptor::number));
    }
    let reserved: Vec<_> = earlier.iter().flat_map(|it| it.reserved_ranges()).collect();
    let mut last = decided.last().copied().unwrap_or(0);
    let mut fields = Vec::new();
    for (kept, (column, _)) in kept.into_iter().zip(columns) {
        if let Some(field) = kept {
            fields.push((field.name().to_owned(), field.number()));
            continue;
        }
        last += 1;
        while let Some(range) = reserved.iter().find(|it| it.contains(&last)) {
            last = range.end;
        }
        fields.push((column.clone(), last));
    }
    fields.into_iter()
}

fn used_numbers(earlier: &[MessageDescriptor]) -> BTreeSet<u32> {
    let fields = earlier.iter().flat_map(|it| it.fields());
    let ranges = earlier.iter().flat_map(|it| it.reserved_ranges());
    let reserved = ranges.filter(|it| it.len() <= MAX_COPIED_RANGE).flatten();
    fields.map(|it| it.number()).chain(reserved).collect()
}

/// The messages that the field with this number has had as its type, or as its map's values.
fn nested_messages(earlier: &[MessageDescriptor], number: u32) -> Vec<MessageDescriptor> {
    let message = |field: FieldDescriptor| field.kind().as_message().cloned();
    let types = earlier
        .iter()
        .filter_map(|it| message(it.get_field(number)?));
    let types = types.filter_map(|it| match it.is_map_entry() {
        true => message(it.map_entry_value_field()),
        false => Some(it),
    });
    types.collect()
}

/// The nested messages of removed columns. A registry rejects a version that lacks a message.
fn placeholders(message: &MessageDescriptor, declared: &[String]) -> String {
    let mut text = String::new();
    for child in message.child_messages() {
        if !child.is_map_entry() && !declared.iter().any(|it| it == child.name()) {
            text += &format!(
                "message {} {{\n{}}}\n",
                child.name(),
                placeholders(&child, &[])
            );
        }
    }
    text
}
