//! Lets the parser read names that only Confluent's parser accepts, such as `shop-db.2024`.
//!
//! Kafka Connect derives a package from the name of a server. The linker accepts any name, so the
//! text is escaped before parsing, and the parsed file gets the original names back.

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
};

use super::opaque::for_each_list;
use super::scan::{is_word, token_length};

/// Stands for a hyphen.
const HYPHEN: &str = "O0hyphen0O";
/// Precedes a part of a name that starts with a digit.
const DIGIT: &str = "O0digit0O";

/// The text with identifiers in place of such names, or `None` if it has none. It has been scanned.
pub fn escape(text: &str) -> Option<String> {
    if text.contains(HYPHEN) || text.contains(DIGIT) {
        return None;
    }
    let is_digit = |it: char| it.is_ascii_digit();
    let (mut out, mut rest, mut in_name) = (String::new(), text, false);
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest).ok()?);
        // In `5.e-3`, the `e` continues a number.
        let before_point = out.strip_suffix('.').filter(|_| !in_name);
        let is_number =
            token.starts_with(is_digit) || before_point.is_some_and(|it| it.ends_with(is_digit));
        match token {
            "-" if in_name => out.push_str(HYPHEN),
            _ if in_name && is_number && out.ends_with('.') => out.extend([DIGIT, token]),
            _ => out.push_str(token),
        }
        in_name = match token {
            // An enum may reserve `-9 to-1`.
            "to" if after.trim_start_matches('-').starts_with(is_digit) => in_name,
            "-" | "." => in_name,
            _ => token.starts_with(is_word) && (in_name || !is_number),
        };
        rest = after;
    }
    (out.len() != text.len()).then_some(out)
}

/// Undoes [`escape`] in one name.
pub fn original(name: &str) -> String {
    name.replace(HYPHEN, "-").replace(DIGIT, "")
}

/// Undoes [`escape`] in a parsed file.
pub fn restore(file: &mut FileDescriptorProto) {
    name(&mut file.package);
    file.message_type.iter_mut().for_each(message);
    file.enum_type.iter_mut().for_each(enumeration);
    file.extension.iter_mut().for_each(field);
    for service in &mut file.service {
        name(&mut service.name);
        for it in &mut service.method {
            [&mut it.name, &mut it.input_type, &mut it.output_type]
                .into_iter()
                .for_each(name);
        }
    }
    for_each_list(file, &mut |_, options| {
        for option in options {
            [&mut option.identifier_value, &mut option.aggregate_value]
                .into_iter()
                .for_each(name);
            for part in &mut option.name {
                part.name_part = original(&part.name_part);
            }
        }
    });
}

fn name(name: &mut Option<String>) {
    *name = name.as_deref().map(original);
}

fn message(it: &mut DescriptorProto) {
    name(&mut it.name);
    it.field.iter_mut().chain(&mut it.extension).for_each(field);
    it.oneof_decl.iter_mut().for_each(|it| name(&mut it.name));
    it.nested_type.iter_mut().for_each(message);
    it.enum_type.iter_mut().for_each(enumeration);
}

fn field(it: &mut FieldDescriptorProto) {
    let names = [
        &mut it.name,
        &mut it.type_name,
        &mut it.extendee,
        &mut it.default_value,
    ];
    names.into_iter().for_each(name);
}

fn enumeration(it: &mut EnumDescriptorProto) {
    name(&mut it.name);
    it.value.iter_mut().for_each(|it| name(&mut it.name));
}
