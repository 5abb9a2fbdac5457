//! Sets aside the options that the linker cannot interpret.
//!
//! Confluent's registry never resolves custom options, so it stores undeclared ones, and normalizes
//! others into a form that `protoc` rejects. Such an option stays in the text and has no effect.

use std::collections::HashMap;

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
};

use super::options::quote;

/// The number of `uninterpreted_option` in every kind of options.
const UNINTERPRETED: i32 = 999;

/// The `name = value` of each option that was set aside, by the path of its element.
pub type Opaque = HashMap<Vec<i32>, Vec<String>>;

type Visit<'a> = dyn FnMut(&[i32], &mut Vec<UninterpretedOption>) + 'a;

/// Each kind of element has its own type of options.
macro_rules! visit {
    ($visit:expr, $path:expr, $element:expr) => {
        if let Some(options) = &mut $element.options {
            $visit($path, &mut options.uninterpreted_option);
        }
    };
}

/// Visits the options of each element of a parsed text, with the element's path.
pub fn for_each_list(file: &mut FileDescriptorProto, visit: &mut Visit<'_>) {
    visit!(visit, &[], file);
    messages(&mut file.message_type, &[4], visit);
    enums(&mut file.enum_type, &[5], visit);
    fields(&mut file.extension, &[7], visit);
    for (path, service) in numbered(&mut file.service, &[6]) {
        visit!(visit, &path, service);
        for (path, method) in numbered(&mut service.method, &child(&path, 2)) {
            visit!(visit, &path, method);
        }
    }
}

fn child(path: &[i32], step: i32) -> Vec<i32> {
    [path, &[step]].concat()
}

fn numbered<'a, T>(
    items: &'a mut [T],
    path: &[i32],
) -> impl Iterator<Item = (Vec<i32>, &'a mut T)> {
    (0..).map(|index| child(path, index)).zip(items)
}

fn messages(all: &mut [DescriptorProto], path: &[i32], visit: &mut Visit<'_>) {
    for (path, message) in numbered(all, path) {
        visit!(visit, &path, message);
        fields(&mut message.field, &child(&path, 2), visit);
        messages(&mut message.nested_type, &child(&path, 3), visit);
        enums(&mut message.enum_type, &child(&path, 4), visit);
        fields(&mut message.extension, &child(&path, 6), visit);
        for (path, range) in numbered(&mut message.extension_range, &child(&path, 5)) {
            visit!(visit, &path, range);
        }
        for (path, oneof) in numbered(&mut message.oneof_decl, &child(&path, 8)) {
            visit!(visit, &path, oneof);
        }
    }
}

fn fields(all: &mut [FieldDescriptorProto], path: &[i32], visit: &mut Visit<'_>) {
    for (path, field) in numbered(all, path) {
        visit!(visit, &path, field);
    }
}

fn enums(all: &mut [EnumDescriptorProto], path: &[i32], visit: &mut Visit<'_>) {
    for (path, enumeration) in numbered(all, path) {
        visit!(visit, &path, enumeration);
        for (path, value) in numbered(&mut enumeration.value, &child(&path, 2)) {
            visit!(visit, &path, value);
        }
    }
}

/// The first part of the name of the option at the path of a linker's error, as it is written.
pub fn name_at(file: &mut FileDescriptorProto, path: &[i32]) -> Option<String> {
    let [element @ .., _, UNINTERPRETED, index] = path else {
        return None;
    };
    let mut found = None;
    for_each_list(file, &mut |path, options| {
        if path == element {
            found = options.get(*index as usize).and_then(|it| parts(it).next());
        }
    });
    found
}

/// Gives the custom options with this first part an absolute name.
pub fn make_absolute(file: &mut FileDescriptorProto, name: &str) {
    for_each_list(file, &mut |_, options| {
        for option in options {
            if parts(option).next().is_some_and(|it| it == name) {
                option.name[0].name_part.insert(0, '.');
            }
        }
    });
}

/// Moves the options whose first part is selected from the file to `opaque`.
pub fn set_aside(
    file: &mut FileDescriptorProto,
    select: &dyn Fn(&str) -> bool,
    opaque: &mut Opaque,
) {
    for_each_list(file, &mut |path, options| {
        let is_selected =
            |it: &mut UninterpretedOption| parts(it).next().is_some_and(|it| select(&it));
        for option in options.extract_if(.., is_selected) {
            let name = Vec::from_iter(parts(&option)).join(".");
            let text = format!("{name} = {}", value(&option));
            opaque.entry(path.into()).or_default().push(text);
        }
    });
}

fn parts(option: &UninterpretedOption) -> impl Iterator<Item = String> {
    option.name.iter().map(|it| match it.is_extension {
        true => format!("({})", it.name_part),
        false => it.name_part.clone(),
    })
}

fn value(option: &UninterpretedOption) -> String {
    let forms = [
        option.identifier_value.clone(),
        option.positive_int_value.map(|it| it.to_string()),
        option.negative_int_value.map(|it| it.to_string()),
        option
            .double_value
            .map(|it| format!("{it:?}").replace("inf", "1e999")),
        option.string_value.as_deref().map(quote),
        option
            .aggregate_value
            .as_ref()
            .map(|it| format!("{{ {it} }}")),
    ];
    forms.into_iter().flatten().next().unwrap_or_default()
}
