//! The checks that depend on `descriptor.proto`, with which the linker interprets options.

use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

use super::wire::{DELIMITED, GROUP, Record, read_record};
use crate::error::Error;
use crate::limits::{PROTOBUF_DEPTH, PROTOBUF_OPTION_BYTES};

/// The built-in message, if it is one of `FileOptions`, `FieldOptions` and so on.
pub fn standard_options(full_name: &str) -> Option<MessageDescriptor> {
    let name = full_name.strip_prefix("google.protobuf.")?;
    let is_options = name.ends_with("Options") && !name.contains('.');
    is_options.then(|| DescriptorPool::global().get_message_by_name(full_name))?
}

/// Whether a file's own options message can stand in for the built-in one. Serializers register
/// their release of `descriptor.proto`, and the linker panics if an option has another type.
pub fn can_replace(
    file: &FileDescriptorProto,
    own: &DescriptorProto,
    standard: &MessageDescriptor,
) -> bool {
    let is_release = (file.message_type.iter()).any(|it| it.name() == "FileDescriptorProto");
    is_release
        && standard.fields().all(|field| {
            let number = field.number() as i32;
            let mut ranges = own.extension_range.iter();
            let mut same = own.field.iter().filter(|it| it.number() == number);
            !ranges.any(|it| (it.start()..it.end()).contains(&number))
                && same.all(|it| is_same_field(own, it, &field))
        })
}

fn is_same_field(
    message: &DescriptorProto,
    own: &FieldDescriptorProto,
    standard: &FieldDescriptor,
) -> bool {
    let proto = standard.field_descriptor_proto();
    let has_type = match standard.kind() {
        // The linker reads none of these.
        Kind::Message(_) => true,
        Kind::Enum(kind) => {
            [kind.name(), proto.type_name()].contains(&own.type_name())
                && message.enum_type.iter().any(|it| it.name() == kind.name())
        }
        _ => own.r#type == proto.r#type && own.type_name().is_empty(),
    };
    has_type && (own.name(), own.label()) == (proto.name(), proto.label())
}

/// Bounds the custom options in a valid encoded `FileDescriptorProto`. The linker's time grows
/// with the product of an option's size and its depth.
pub fn check_options(file: &[u8]) -> Result<(), Error> {
    let root = DescriptorPool::global().get_message_by_name("google.protobuf.FileDescriptorProto");
    let mut pending = Vec::from_iter(root.map(|it| (it, file)));
    let mut total = 0;
    while let Some((descriptor, bytes)) = pending.pop() {
        for record in nested(bytes) {
            match descriptor.get_field(record.number).map(|it| it.kind()) {
                Some(Kind::Message(inner)) => pending.push((inner, record.bytes)),
                None => measure(record.bytes, 0, &mut total)?,
                _ => {}
            }
        }
    }
    Ok(())
}

/// The fields that could be messages. Without a schema, a string can look like one.
fn nested(mut message: &[u8]) -> impl Iterator<Item = Record<'_>> {
    let records = std::iter::from_fn(move || read_record(&mut message).ok());
    records.filter(|it| matches!(it.wire_type, DELIMITED | GROUP))
}

/// Adds the size of a value to `total`, and again the size of each value inside it.
fn measure(value: &[u8], depth: usize, total: &mut usize) -> Result<(), Error> {
    *total += value.len();
    let problem = if depth > PROTOBUF_DEPTH {
        format!("the nesting of an option exceeds the limit of {PROTOBUF_DEPTH} levels")
    } else if *total > PROTOBUF_OPTION_BYTES {
        let limit = PROTOBUF_OPTION_BYTES >> 20;
        format!("the options exceed {limit} MiB if each level of nesting is counted")
    } else {
        return nested(value).try_for_each(|it| measure(it.bytes, depth + 1, total));
    };
    Err(Error::new(format!("{problem}: flatten the values")))
}
