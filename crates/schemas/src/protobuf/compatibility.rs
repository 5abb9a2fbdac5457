//! Decides whether one file can read the data of another, as Confluent's registry does.
//!
//! Messages are matched by name and fields by number. Enums, services, extensions and options are
//! not compared.

use std::collections::{HashSet, VecDeque};

use prost_reflect::{
    Cardinality, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor,
};

use super::conflicts::is_proto3;
use super::layout::real_oneof;
use crate::error::Incompatibility;
use crate::limits::INCOMPATIBILITIES;

pub fn incompatibilities(reader: &FileDescriptor, writer: &FileDescriptor) -> Vec<Incompatibility> {
    let mut check = Check::default();
    let packages = (reader.package_name(), writer.package_name());
    if packages.0 != packages.1 {
        let reason = format!(
            "the reader's package is {:?} and the writer's is {:?}",
            packages.0, packages.1
        );
        check.report("PACKAGE_CHANGED", "package", reason);
    }
    check.match_messages(reader, writer.messages());
    // A queue instead of recursion: a chain of message types can be as long as the schema.
    while check.found.len() < INCOMPATIBILITIES
        && let Some((reader, writer)) = check.pending.pop_front()
    {
        check.fields(&reader, &writer);
        check.oneofs(&reader, &writer);
        check.match_messages(&reader.parent_file(), writer.child_messages());
    }
    check.found
}

#[derive(Default)]
struct Check {
    found: Vec<Incompatibility>,
    pending: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    seen: HashSet<(String, String)>,
}

impl Check {
    fn report(&mut self, kind: &'static str, path: impl Into<String>, reason: String) {
        let path = path.into();
        self.found.push(Incompatibility { kind, path, reason });
    }

    fn enqueue(&mut self, reader: MessageDescriptor, writer: MessageDescriptor) {
        if self
            .seen
            .insert((reader.full_name().into(), writer.full_name().into()))
        {
            self.pending.push_back((reader, writer));
        }
    }

    fn match_messages(
        &mut self,
        reader: &FileDescriptor,
        written: impl Iterator<Item = MessageDescriptor>,
    ) {
        for writer in written.filter(|it| !it.is_map_entry()) {
            let name = format!("{}.{}", reader.package_name(), local_name(&writer));
            let found = reader
                .parent_pool()
                .get_message_by_name(name.trim_start_matches('.'));
            match found.filter(|it| it.parent_file() == *reader) {
                Some(found) => self.enqueue(found, writer),
                None => {
                    let reason = "the writer has this message and the reader does not".into();
                    self.report("MESSAGE_REMOVED", local_name(&writer), reason);
                }
            }
        }
    }

    fn fields(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for written in writer.fields() {
            let number = written.number();
            match reader.get_field(number) {
                Some(read) => self.field(&read, &written, &path(&read)),
                None if written.is_required() => {
                    let reason = format!(
                        "the writer requires field {number} and the reader does not have it"
                    );
                    self.report("REQUIRED_FIELD_REMOVED", path(&written), reason);
                }
                None => {}
            }
        }
        for read in reader.fields().filter(FieldDescriptor::is_required) {
            let number = read.number();
            if writer.get_field(number).is_none() {
                let reason =
                    format!("the reader requires field {number} and the writer does not have it");
                self.report("REQUIRED_FIELD_ADDED", path(&read), reason);
            }
        }
    }

    fn field(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor, path: &str) {
        let kind = match (reader.kind(), writer.kind()) {
            _ if reader.is_map() != writer.is_map() || reader.is_group() != writer.is_group() => {
                "FIELD_KIND_CHANGED"
            }
            (Kind::Message(read), Kind::Message(written)) if reader.is_map() => {
                for (read, written) in read.fields().zip(written.fields()) {
                    self.field(&read, &written, &format!("{path}.{}", read.name()));
                }
                return;
            }
            (Kind::Message(read), Kind::Message(written)) => {
                if local_name(&read) == local_name(&written) {
                    return self.enqueue(read, written);
                }
                "FIELD_NAMED_TYPE_CHANGED"
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            (read, written) if family(&read) != family(&written) => "FIELD_SCALAR_KIND_CHANGED",
            (Kind::String | Kind::Bytes, _) => return,
            _ => match (label(reader), label(writer)) {
                (Some(read), Some(written)) if read != written => "FIELD_NUMERIC_LABEL_CHANGED",
                _ => return,
            },
        };
        let (number, read, written) = (reader.number(), describe(reader), describe(writer));
        let reason =
            format!("field {number} is {read} for the reader and {written} for the writer");
        self.report(kind, path, reason);
    }

    fn oneofs(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let names: HashSet<_> = reader.oneofs().map(|it| it.name().to_owned()).collect();
        for oneof in writer.oneofs().filter(|it| !it.is_synthetic()) {
            let removed = oneof
                .fields()
                .filter(|it| reader.get_field(it.number()).is_none());
            let removed: Vec<_> = removed.collect();
            if removed.len() == oneof.fields().len() && !names.contains(oneof.name()) {
                continue;
            }
            for field in removed {
                let reason = format!(
                    "the writer has field {} in the oneof {} and the reader does not have it",
                    field.number(),
                    oneof.name()
                );
                self.report("ONEOF_FIELD_REMOVED", path(&field), reason);
            }
        }
        for oneof in reader.oneofs() {
            self.merged_fields(&oneof, writer);
        }
    }

    /// Finds fields that the writer can set together, but of which the reader retains only one.
    fn merged_fields(&mut self, oneof: &OneofDescriptor, writer: &MessageDescriptor) {
        let (mut origins, mut independent, mut examples) = (HashSet::new(), 0, Vec::new());
        for field in oneof
            .fields()
            .filter_map(|it| writer.get_field(it.number()))
        {
            let origin = real_oneof(&field);
            independent += usize::from(origin.is_none());
            if origins.insert(
                origin
                    .as_ref()
                    .map_or(field.name(), |it| it.name())
                    .to_owned(),
            ) {
                examples.push(field.name().to_owned());
            }
        }
        if let [first, second, ..] = &examples[..] {
            let kind = match independent {
                0 | 1 => "FIELD_MOVED_TO_EXISTING_ONEOF",
                _ => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
            };
            let path = format!("{}.{}", local_name(oneof.parent_message()), oneof.name());
            let reason = format!(
                "the writer can set both {first} and {second}, and the reader's oneof holds \
                 only one"
            );
            self.report(kind, path, reason);
        }
    }
}

/// The message's name without its package.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

fn path(field: &FieldDescriptor) -> String {
    format!("{}.{}", local_name(field.parent_message()), field.name())
}

/// One representative of the scalar types that have the same encoding.
fn family(kind: &Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other.clone(),
    }
}

/// The label as it is written in the text.
fn label(field: &FieldDescriptor) -> Option<&'static str> {
    let proto2 = !is_proto3(&field.parent_file());
    match field.cardinality() {
        Cardinality::Repeated => Some("repeated"),
        Cardinality::Required => Some("required"),
        _ if real_oneof(field).is_some() || field.parent_message().is_map_entry() => None,
        _ => (proto2 || field.field_descriptor_proto().proto3_optional()).then_some("optional"),
    }
}

fn describe(field: &FieldDescriptor) -> String {
    let group = if field.is_group() { "group " } else { "" };
    match (field.kind(), label(field)) {
        (Kind::Message(entry), _) if field.is_map() => {
            let (key, value) = (entry.map_entry_key_field(), entry.map_entry_value_field());
            format!("map<{:?}, {:?}>", key.kind(), value.kind())
        }
        (kind, Some(label)) => format!("{label} {group}{kind:?}"),
        (kind, None) => format!("{group}{kind:?}"),
    }
}
