//! Prints options and constants. Options are in the order of their numbers, as in a descriptor.

use std::collections::HashMap;
use std::fmt::Write;

use prost_reflect::{DynamicMessage, FileDescriptor, Kind, Value};

use super::names::Names;
use super::wire::read_record;

/// One `name = value` for each option. Values that are messages have several lines.
pub fn assignments(options: &DynamicMessage, names: &Names, scope: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut add = |name: &str, kind: Kind, value| {
        for text in constants(value, &kind) {
            // The parser accepts `inf` only in defaults and inside of braces.
            let text = match (&kind, &*text) {
                (Kind::Float | Kind::Double, "inf" | "-inf") => text.replace("inf", "1e999"),
                _ => text,
            };
            found.push(format!("{name} = {text}"));
        }
    };
    for (field, value) in options.fields() {
        add(field.name(), field.kind(), value);
    }
    for (extension, value) in options.extensions() {
        let name = names.qualified(scope, extension.full_name());
        add(&format!("({name})"), extension.kind(), value);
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
            found.map_or_else(|| number.to_string(), |it| it.name().into())
        }
        Value::Message(message) => aggregate(message),
        Value::List(items) => return items.iter().flat_map(|it| constants(it, kind)).collect(),
        Value::Map(map) => {
            let field = kind.as_message().map(|it| it.map_entry_value_field());
            let kind = field.map_or(Kind::Bytes, |it| it.kind());
            let mut entries: Vec<_> = map.iter().collect();
            entries.sort_by_key(|it| it.0);
            let entries = entries.into_iter().map(|(key, value)| {
                let key = member("key", &key.clone().into(), &kind);
                block("{", &[key, member("value", value, &kind)], "}")
            });
            return entries.collect();
        }
    };
    vec![text]
}

fn aggregate(message: &DynamicMessage) -> String {
    let mut members = Vec::new();
    for (field, value) in message.fields() {
        let kind = field.kind();
        let group = kind.as_message().filter(|_| field.is_group());
        let name = group.map_or(field.name(), |it| it.name());
        members.push(member(name, value, &kind));
    }
    for (extension, value) in message.extensions() {
        members.push(member(extension.json_name(), value, &extension.kind()));
    }
    block("{", &members, "}")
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
