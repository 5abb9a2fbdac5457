//! Describes the fields of a message by the JSON values that the encoder takes.

use prost_reflect::{FieldDescriptor, Kind};

use crate::field::Field;

pub fn describe(declared: FieldDescriptor) -> Field {
    let mut field = Field {
        name: declared.name().to_owned(),
        is_required: declared.is_required(),
        ..Field::default()
    };
    let mut kind = declared.kind();
    // In JSON, a wrapper such as `Int32Value` has the form of its content.
    if let Kind::Message(message) = &kind
        && message.parent_file().name() == "google/protobuf/wrappers.proto"
        && let Some(content) = message.get_field(1)
    {
        kind = content.kind();
    }
    match kind {
        _ if declared.is_list() => field.takes_nested = true,
        Kind::Message(_) => field.takes_nested = true,
        Kind::Bool => field.takes_boolean = true,
        Kind::String => field.takes_string = true,
        Kind::Bytes => {}
        _ => field.takes_number = true,
    }
    field
}
