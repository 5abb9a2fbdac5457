//! A field or an extension, as the encoder and the decoder see it.

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::conflicts::is_proto3;
use super::wire;

pub struct Field {
    descriptor: Descriptor,
    pub kind: Kind,
}

enum Descriptor {
    Field(FieldDescriptor),
    Extension(ExtensionDescriptor),
}

impl From<FieldDescriptor> for Field {
    fn from(field: FieldDescriptor) -> Field {
        Field {
            kind: field.kind(),
            descriptor: Descriptor::Field(field),
        }
    }
}

impl From<ExtensionDescriptor> for Field {
    fn from(extension: ExtensionDescriptor) -> Field {
        Field {
            kind: extension.kind(),
            descriptor: Descriptor::Extension(extension),
        }
    }
}

impl Field {
    pub fn by_number(message: &MessageDescriptor, number: u32) -> Option<Field> {
        let field = message.get_field(number).map(Field::from);
        field.or_else(|| message.get_extension(number).map(Field::from))
    }

    /// Accepts the name in the `.proto` file and the JSON name.
    pub fn by_name(message: &MessageDescriptor, name: &str) -> Option<Field> {
        let field = message.get_field_by_name(name);
        let field = field
            .or_else(|| message.get_field_by_json_name(name))
            .map(Field::from);
        field.or_else(|| message.get_extension_by_json_name(name).map(Field::from))
    }

    fn proto(&self) -> &FieldDescriptorProto {
        match &self.descriptor {
            Descriptor::Field(it) => it.field_descriptor_proto(),
            Descriptor::Extension(it) => it.field_descriptor_proto(),
        }
    }

    /// The name in a value. For an extension, that is its full name in square brackets.
    pub fn name(&self) -> &str {
        match &self.descriptor {
            Descriptor::Field(it) => it.name(),
            Descriptor::Extension(it) => it.json_name(),
        }
    }

    pub fn number(&self) -> u32 {
        match &self.descriptor {
            Descriptor::Field(it) => it.number(),
            Descriptor::Extension(it) => it.number(),
        }
    }

    pub fn oneof(&self) -> Option<i32> {
        self.proto().oneof_index
    }

    pub fn is_repeated(&self) -> bool {
        self.proto().label() == Label::Repeated
    }

    /// The key and the value, if this is a map.
    pub fn map_entry(&self) -> Option<(Field, Field)> {
        let entry = self.kind.as_message();
        let entry = entry.filter(|it| it.is_map_entry() && self.is_repeated())?;
        Some((
            entry.map_entry_key_field().into(),
            entry.map_entry_value_field().into(),
        ))
    }

    /// Whether an unset field differs from one with the default value.
    pub fn has_presence(&self) -> bool {
        match &self.descriptor {
            Descriptor::Field(it) => {
                let is_explicit = self.oneof().is_some() || self.kind.as_message().is_some();
                it.supports_presence() && (is_explicit || !is_proto3(&it.parent_file()))
            }
            Descriptor::Extension(it) => it.supports_presence(),
        }
    }

    /// The wire type of one element.
    pub fn wire_type(&self) -> u32 {
        match &self.kind {
            Kind::Message(_) if self.proto().r#type() == Type::Group => wire::GROUP,
            kind => kind.wire_type() as u32,
        }
    }

    /// The pool's own `is_packed` misses the option in files that it linked from text.
    pub fn is_packed(&self) -> bool {
        let file = match &self.descriptor {
            Descriptor::Field(it) => it.parent_file(),
            Descriptor::Extension(it) => it.parent_file(),
        };
        let option = self.proto().options.as_ref().and_then(|it| it.packed);
        self.is_packable() && option.unwrap_or(is_proto3(&file))
    }

    pub fn is_packable(&self) -> bool {
        !matches!(self.kind, Kind::String | Kind::Bytes | Kind::Message(_))
    }
}
