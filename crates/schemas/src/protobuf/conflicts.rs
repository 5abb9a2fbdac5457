//! Gets names past the linker that conflict under its rules, and not under Confluent's.
//!
//! | Conflict | In the pool |
//! |---|---|
//! | proto3 fields that differ only in case and underscores | The file is proto2, with a mark. |
//! | Fields with one JSON name | One of them has its own name as its JSON name. |
//! | An enum value and another name in the enum's scope | The value has a suffix. |

use std::collections::{HashMap, HashSet};

use prost::Message;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use prost_reflect::{
    DescriptorPool, DynamicMessage, EnumDescriptor, EnumValueDescriptor, FileDescriptor, Syntax,
    Value,
};

use super::layout::camel_case;
use crate::defects::Defects;
use crate::error::Error;

/// Separates the name of an enum value from its suffix, which is the name of its enum.
const SUFFIX: char = '\0';

/// Whether the file declares proto3. Use this instead of the pool's syntax.
pub fn is_proto3(file: &FileDescriptor) -> bool {
    file.syntax() == Syntax::Proto3 || file.file_descriptor_proto().source_code_info.is_some()
}

/// The name of an enum value as the file declares it.
pub fn declared(name: &str) -> &str {
    name.split(SUFFIX).next().unwrap_or(name)
}

/// The enum's value with this declared name.
pub fn value_by_name(descriptor: &EnumDescriptor, name: &str) -> Option<EnumValueDescriptor> {
    let suffixed = || descriptor.get_value_by_name(&with_suffix(name, descriptor.name()));
    descriptor.get_value_by_name(name).or_else(suffixed)
}

fn with_suffix(value: &str, enumeration: &str) -> String {
    format!("{value}{SUFFIX}{enumeration}")
}

/// Resolves the conflicts of the files in one pool.
#[derive(Debug, Default)]
pub struct Conflicts {
    /// The full names so far.
    names: HashSet<String>,
    /// The enum values that have a suffix, with it.
    renamed: HashSet<String>,
}

impl Conflicts {
    /// Changes a file before it is linked. A descriptor's encoded form keeps its names.
    pub fn resolve(
        &mut self,
        file: &mut FileDescriptorProto,
        is_text: bool,
        defects: &mut Defects,
    ) {
        if file.syntax() == "proto3" && file.message_type.iter().any(has_similar_fields) {
            // No other file in the pool has positions, and no descriptor is returned with them.
            (file.syntax, file.source_code_info) = (None, Some(Default::default()));
        }
        if is_text {
            let package = file.package().to_owned();
            self.scope(
                &package,
                &mut file.message_type,
                &mut file.enum_type,
                defects,
            );
            file.message_type
                .iter_mut()
                .for_each(|it| self.defaults(it));
        }
    }

    /// Removes the suffixes from an encoded `FileDescriptorProto`.
    pub fn restore(&self, file: Vec<u8>) -> Vec<u8> {
        if self.renamed.is_empty() {
            return file;
        }
        let descriptor =
            DescriptorPool::global().get_message_by_name("google.protobuf.FileDescriptorProto");
        // Unlike the generated type, a dynamic message retains custom options.
        let file = DynamicMessage::decode(descriptor.expect("it is built in"), &file[..]);
        let mut file = file.expect("the descriptor is well-formed");
        file.fields_mut().for_each(|it| self.strip(it.1));
        file.encode_to_vec()
    }

    fn strip(&self, value: &mut Value) {
        match value {
            Value::String(name) if self.renamed.contains(name) => *name = declared(name).into(),
            Value::List(items) => items.iter_mut().for_each(|it| self.strip(it)),
            Value::Message(message) => message.fields_mut().for_each(|it| self.strip(it.1)),
            _ => {}
        }
    }

    fn scope(
        &mut self,
        scope: &str,
        messages: &mut [DescriptorProto],
        enums: &mut [EnumDescriptorProto],
        defects: &mut Defects,
    ) {
        let full = |name: &str| format!("{scope}.{name}").trim_start_matches('.').to_owned();
        self.names.extend(messages.iter().map(|it| full(it.name())));
        self.names.extend(enums.iter().map(|it| full(it.name())));
        for enumeration in enums {
            let owner = enumeration.name().to_owned();
            for value in &mut enumeration.value {
                let name = full(value.name());
                if !self.names.insert(name.clone()) {
                    defects.minor.get_or_insert_with(|| {
                        Error::new(format!(
                            "{name} is defined twice, because the values of an enum are in its \
                         enclosing scope: rename the value of {owner}"
                        ))
                    });
                    value.name = Some(with_suffix(value.name(), &owner));
                    self.renamed.insert(value.name().into());
                }
            }
        }
        for message in messages {
            let name = full(message.name());
            self.names.extend(
                message
                    .field
                    .iter()
                    .map(|it| format!("{name}.{}", it.name())),
            );
            separate_json_names(&name, message, defects);
            self.scope(
                &name,
                &mut message.nested_type,
                &mut message.enum_type,
                defects,
            );
        }
    }

    fn defaults(&self, message: &mut DescriptorProto) {
        for field in message
            .field
            .iter_mut()
            .filter(|it| it.default_value.is_some())
        {
            let owner = field.type_name().rsplit('.').next().unwrap_or_default();
            let renamed = self.renamed.get(&with_suffix(field.default_value(), owner));
            field.default_value = renamed.cloned().or(field.default_value.take());
        }
        message
            .nested_type
            .iter_mut()
            .for_each(|it| self.defaults(it));
    }
}

fn has_similar_fields(message: &DescriptorProto) -> bool {
    let mut seen = HashSet::new();
    let mut names = message
        .field
        .iter()
        .map(|it| it.name().replace('_', "").to_ascii_lowercase());
    names.any(|it| !seen.insert(it)) || message.nested_type.iter().any(has_similar_fields)
}

/// A field whose name is its JSON name keeps that, as does the first of the others.
fn separate_json_names(scope: &str, message: &mut DescriptorProto, defects: &mut Defects) {
    let mut fields = Vec::from_iter(message.field.iter_mut().map(|it| {
        (
            it.json_name
                .clone()
                .unwrap_or_else(|| camel_case(it.name())),
            it,
        )
    }));
    fields.sort_by_key(|(json_name, it)| json_name != it.name());
    let mut owners = HashMap::new();
    for (json_name, field) in fields {
        let owner = owners
            .entry(json_name)
            .or_insert_with(|| field.name().to_owned());
        if owner != field.name() {
            defects.serious.get_or_insert_with(|| Error::new(format!(
                "{scope}.{owner}: the field has the same JSON name as {}: rename one of them, or \
                 give it another json_name option",
                field.name()
            )));
            field.json_name.clone_from(&field.name);
        }
    }
}
