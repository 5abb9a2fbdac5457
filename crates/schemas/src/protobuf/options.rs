//! Prints options and constants. Options are in the order of their numbers, as in a descriptor.

use std::collections::HashMap;
use std::fmt::Write;

use prost_reflect::{DynamicMessage, FileDescriptor, Kind, Value};

use super::conflicts::declared;
use super::names::Names;
use super::wire::read_record;
use crate::limits::SCHEMA_BYTES;

/// One `name = value` for each option. Values that are messages have several lines.
pub fn assignments(options: &DynamicMessage, names: &Names, scope: &str) -> Vec<String> {
    let fields = options.fields();
    let fields = fields.map(|(it, value)| (it.name().to_owned(), it.kind(), value));
    let extensions = options.extensions().map(|(it, value)| {
        let name = names.qualified(scope, it.full_name());
        (format!("({name})"), it.kind(), value)
    });
    let mut all = fields.chain(extensions).flat_map(|(name, kind, value)| {
        let is_float = matches!(kind, Kind::Float | Kind::Double);
        // The parser accepts `inf` only in defaults and inside of braces.
        constants(value, &kind)
            .into_iter()
            .map(move |text| match &*text {
                "inf" | "-inf" if is_float => format!("{name} = {}", text.replace("inf", "1e999")),
                _ => format!("{name} = {text}"),
            })
    });
    bounded(&mut all)
}

/// Stops once the texts exceed the size of a schema, which is then rejected. One byte of a
/// descriptor can stand for a long name, at every level of an option's value.
fn bounded(texts: &mut dyn Iterator<Item = String>) -> Vec<String> {
    let (mut found, mut bytes) = (Vec::new(), 0);
    while bytes <= SCHEMA_BYTES
        && let Some(text) = texts.next()
    {
        bytes += text.len();
        found.push(text);
    }
    found
}

/// The options of extension ranges, by the path of their message and their index. The pool exposes
/// them only in the encoded file.
pub fn of_extension_ranges(file: &FileDescriptor) -> HashMap<Vec<i32>, DynamicMessage> {
    fn fields(mut message: &[u8], number: i32) -> impl Iterator<Item = (i32, &[u8])> {
        let records = std::iter::from_fn(move || read_record(&mut message).ok());
        (0..).zip(
            records
                .filter(move |it| it.number as i32 == number)
                .map(|it| it.bytes),
        )
    }
    let mut found = HashMap::new();
    // Only custom options apply to ranges, and those import this message.
    let name = "google.protobuf.ExtensionRangeOptions";
    let Some(descriptor) = file.parent_pool().get_message_by_name(name) else {
        return found;
    };
    let encoded = file.encode_to_vec();
    let mut pending = Vec::from_iter(fields(&encoded, 4).map(|(index, it)| (vec![4, index], it)));
    while let Some((path, message)) = pending.pop() {
        let nested = fields(message, 3);
        pending.extend(nested.map(|(index, it)| ([&path[..], &[3, index]].concat(), it)));
        for (index, range) in fields(message, 5) {
            for (_, options) in fields(range, 3) {
                let options = DynamicMessage::decode(descriptor.clone(), options);
                let options = options.expect("the linker has validated the options");
                found.insert([&path[..], &[index]].concat(), options);
            }
        }
    }
    found
}

/// The text of a singular value, or of each element of a list or a map.
pub fn constants(value: &Value, kind: &Kind) -> Vec<String> {
    let text = match value {
        Value::Bool(it) => it.to_string(),
        Value::I32(it) => it.to_string(),
        Value::I64(it) => it.to_string(),
        Value::U32(it) => it.to_string(),
        Value::U64(it) => it.to_string(),
        Value::F32(it) => format!("{it:?}").to_lowercase(),
        Value::F64(it) => format!("{it:?}").to_lowercase(),
        Value::String(it) => quote(it.as_bytes()),
        Value::Bytes(it) => quote(it),
        Value::EnumNumber(number) => {
            // Among aliases, the first one is the canonical name.
            let values = kind.as_enum().map(|it| &it.enum_descriptor_proto().value);
            let found = values.and_then(|it| it.iter().find(|it| it.number() == *number));
            found.map_or_else(|| number.to_string(), |it| declared(it.name()).into())
        }
        Value::Message(message) => aggregate(message),
        Value::List(items) => return bounded(&mut items.iter().flat_map(|it| constants(it, kind))),
        Value::Map(map) => {
            let field = kind.as_message().map(|it| it.map_entry_value_field());
            let kind = field.map_or(Kind::Bytes, |it| it.kind());
            let mut entries: Vec<_> = map.iter().collect();
            entries.sort_by_key(|it| it.0);
            let mut entries = entries.into_iter().map(|(key, value)| {
                let key = member("key", &key.clone().into(), &kind);
                block("{", &[key, member("value", value, &kind)], "}")
            });
            return bounded(&mut entries);
        }
    };
    vec![text]
}

fn aggregate(message: &DynamicMessage) -> String {
    let fields = message.fields().map(|(field, value)| {
        let kind = field.kind();
        let group = kind.as_message().filter(|_| field.is_group());
        member(group.map_or(field.name(), |it| it.name()), value, &kind)
    });
    let extensions = message.extensions();
    let extensions = extensions.map(|(it, value)| member(it.json_name(), value, &it.kind()));
    block("{", &bounded(&mut fields.chain(extensions)), "}")
}

fn member(name: &str, value: &Value, kind: &Kind) -> String {
    let items = constants(value, kind);
    match value {
        Value::List(_) | Value::Map(_) => format!("{name}: {}", block("[", &items, "]")),
        _ => format!("{name}: {}", items.concat()),
    }
}

/// The items between brackets, one per line.
pub fn block(open: &str, items: &[String], close: &str) -> String {
    if items.is_empty() {
        return format!("{open}{close}");
    }
    let body = items.join(",\n").replace('\n', "\n  ");
    format!("{open}\n  {body}\n{close}")
}

/// A string literal. Control characters and invalid UTF-8 become octal escapes.
pub fn quote(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    let octal = |bytes: &[u8], out: &mut String| {
        for byte in bytes {
            let _ = write!(out, "\\{byte:03o}");
        }
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' | '\n' | '\r' | '\t' => out.extend(character.escape_default()),
                _ if character.is_control() => octal(character.to_string().as_bytes(), &mut out),
                _ => out.push(character),
            }
        }
        octal(chunk.invalid(), &mut out);
    }
    out.push('"');
    out
}
