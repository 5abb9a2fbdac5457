//! Checks a file before it is linked.
//!
//! The linker trusts its input to come from `protoc`. These checks reject what would make it panic
//! or use unbounded memory, and what `protoc` and the clients' runtimes would reject later.

use std::cell::{Cell, RefCell};
use std::collections::HashSet;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, UninterpretedOption,
};

use super::descriptor::{can_replace, standard_options};
use super::scan::is_word;
use super::source::Source;
use crate::defects::Defects;
use crate::error::Error;
use crate::limits::{PROTOBUF_DEPTH, PROTOBUF_NAME_BYTES, PROTOBUF_RANGES};

/// Each kind of element has its own type of options.
macro_rules! options {
    ($element:expr) => {
        $element
            .options
            .as_ref()
            .map_or(&[][..], |it| &it.uninterpreted_option[..])
    };
}

/// Facts about a text that linking erases.
#[derive(Default)]
pub struct Findings {
    /// The full names of the map entry messages that the text declares itself.
    pub declared_entries: HashSet<String>,
    /// Whether the text has an option such as `(confluent.field_meta)`.
    pub uses_meta: bool,
    /// The number of extensions that the file declares.
    pub extensions: usize,
    pub defects: Defects,
}

pub fn validate(source: &Source) -> Result<Findings, Error> {
    let mut validator = Validator {
        source,
        uses_meta: Cell::new(false),
        defects: RefCell::default(),
        declared_entries: HashSet::new(),
        extensions: source.file.extension.len(),
    };
    let file = &source.file;
    let mut package = Element::default();
    if !file.package().is_empty() {
        for part in file.package().split('.') {
            package = validator.enter(&package, [2, 0], part, &[])?;
            package.path.clear();
        }
    }
    validator.options(&package, options!(file))?;
    for (index, message) in (0..).zip(&file.message_type) {
        validator.message(&package, [4, index], message)?;
    }
    for (index, enumeration) in (0..).zip(&file.enum_type) {
        validator.enumeration(&package, [5, index], enumeration)?;
    }
    for (index, service) in (0..).zip(&file.service) {
        let parent = validator.enter(&package, [6, index], service.name(), options!(service))?;
        for (index, method) in (0..).zip(&service.method) {
            validator.enter(&parent, [2, index], method.name(), options!(method))?;
        }
    }
    for (index, extension) in (0..).zip(&file.extension) {
        validator.field(&package, [7, index], extension)?;
    }
    Ok(Findings {
        declared_entries: validator.declared_entries,
        uses_meta: validator.uses_meta.get(),
        extensions: validator.extensions,
        defects: validator.defects.into_inner(),
    })
}

#[derive(Default)]
struct Element {
    full_name: String,
    /// Field numbers of `descriptor.proto` and indexes, as in `SourceCodeInfo`.
    path: Vec<i32>,
}

struct Validator<'a> {
    source: &'a Source,
    uses_meta: Cell<bool>,
    defects: RefCell<Defects>,
    declared_entries: HashSet<String>,
    extensions: usize,
}

impl Validator<'_> {
    fn error(&self, element: &Element, message: impl std::fmt::Display) -> Error {
        let message = format!("{}: {message}", element.full_name);
        self.source.error(&element.path, message)
    }

    fn enter(
        &self,
        parent: &Element,
        step: [i32; 2],
        name: &str,
        options: &[UninterpretedOption],
    ) -> Result<Element, Error> {
        let path = [&parent.path[..], &step].concat();
        let dot = if parent.full_name.is_empty() { "" } else { "." };
        let full_name = format!("{}{dot}{name}", parent.full_name);
        let error = |problem: &str| {
            let shown = &full_name[..full_name.floor_char_boundary(100)];
            (self.source).error(&path, format!("the name {shown:?} {problem}"))
        };
        if full_name.len() > PROTOBUF_NAME_BYTES {
            let limit = format!("exceeds the limit of {PROTOBUF_NAME_BYTES} bytes: shorten it");
            return Err(error(&limit));
        }
        let is_start = name.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_');
        if !is_start || !name.chars().all(is_word) {
            let invalid = || error("is invalid: use letters, digits and underscores");
            // Kafka Connect derives a package from the name of a server, such as `shop-db.2024`.
            let is_package = path == [2, 0];
            let is_readable = (is_start
                || is_package && !dot.is_empty() && name.starts_with(is_word))
                && name.chars().all(|it| is_word(it) || it == '-');
            let defects = &mut *self.defects.borrow_mut();
            match is_readable {
                true if is_package => defects.minor.get_or_insert_with(invalid),
                true => defects.serious.get_or_insert_with(invalid),
                false => return Err(invalid()),
            };
        }
        let element = Element { full_name, path };
        self.options(&element, options).map(|()| element)
    }

    /// An uninterpreted option contains text, which has not been scanned if it is in a descriptor.
    fn options(&self, element: &Element, options: &[UninterpretedOption]) -> Result<(), Error> {
        if self.source.encoded.is_some() && !options.is_empty() {
            let message = "the descriptor has uninterpreted options: generate it with protoc";
            return Err(self.source.error(&element.path, message));
        }
        for part in options.iter().filter_map(|it| it.name.first()) {
            let name = part.name_part.trim_start_matches('.');
            if name.starts_with("confluent.") && name.ends_with("_meta") {
                self.uses_meta.set(true);
            }
        }
        // The parts of an option's name nest its value, like the brackets that the scan counts.
        if options.iter().any(|it| it.name.len() > PROTOBUF_DEPTH) {
            let message = format!("an option's name has more than {PROTOBUF_DEPTH} parts");
            return Err(self.source.error(&element.path, message));
        }
        Ok(())
    }

    fn message(
        &mut self,
        parent: &Element,
        step: [i32; 2],
        message: &DescriptorProto,
    ) -> Result<(), Error> {
        let this = self.enter(parent, step, message.name(), options!(message))?;
        if this.path.len() / 2 > PROTOBUF_DEPTH {
            let limit = format!("the nesting exceeds the limit of {PROTOBUF_DEPTH} levels");
            return Err(self.error(&this, format!("{limit}: flatten the schema")));
        }
        if standard_options(&this.full_name)
            .is_some_and(|it| !can_replace(&self.source.file, message, &it))
        {
            let advice = "the message is built in: import \"google/protobuf/descriptor.proto\"";
            return Err(self.error(&this, advice));
        }
        self.extensions += message.extension.len();
        self.map_entry(&this, message)?;
        self.message_ranges(&this, message)?;
        let reserved: HashSet<_> = message.reserved_name.iter().map(String::as_str).collect();
        for (index, field) in (0..).zip(&message.field) {
            let element = self.field(&this, [2, index], field)?;
            if reserved.contains(field.name()) {
                return Err(self.error(&element, "the name is reserved: rename the field"));
            }
        }
        for (index, nested) in (0..).zip(&message.nested_type) {
            self.message(&this, [3, index], nested)?;
        }
        for (index, enumeration) in (0..).zip(&message.enum_type) {
            self.enumeration(&this, [4, index], enumeration)?;
        }
        for (index, extension) in (0..).zip(&message.extension) {
            self.field(&this, [6, index], extension)?;
        }
        for (index, oneof) in (0..).zip(&message.oneof_decl) {
            self.enter(&this, [8, index], oneof.name(), options!(oneof))?;
        }
        Ok(())
    }

    fn map_entry(&mut self, this: &Element, message: &DescriptorProto) -> Result<(), Error> {
        let declared = options!(message).iter().any(|it| {
            it.identifier_value() == "true" && it.name.iter().all(|it| it.name_part == "map_entry")
        });
        if declared {
            self.declared_entries.insert(this.full_name.clone());
        } else if !message.options.as_ref().is_some_and(|it| it.map_entry()) {
            return Ok(());
        }
        let plain = |it: &FieldDescriptorProto, number| {
            it.number() == number && it.label() == Label::Optional && it.oneof_index.is_none()
        };
        if let [key, value] = &message.field[..]
            && plain(key, 1)
            && plain(value, 2)
            && key.type_name().is_empty()
            && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
        {
            return Ok(());
        }
        let advice = "a map entry must have an integer, bool or string key = 1 and a value = 2";
        Err(self.error(this, advice))
    }

    fn message_ranges(&self, this: &Element, message: &DescriptorProto) -> Result<(), Error> {
        if self.source.file.syntax() == "proto3" && !message.extension_range.is_empty() {
            return Err(self.error(this, "proto3 has no extension ranges: use proto2"));
        }
        for range in &message.extension_range {
            self.options(this, options!(range))?;
        }
        let reserved = message
            .reserved_range
            .iter()
            .map(|it| (it.start(), it.end()));
        let extensions = message
            .extension_range
            .iter()
            .map(|it| (it.start(), it.end()));
        let ranges = reserved.chain(extensions);
        let ranges = ranges.map(|(start, end)| (start.into(), i64::from(end) - 1));
        self.ranges(this, ranges.collect(), 1)
    }

    /// The ranges are inclusive.
    fn ranges(&self, this: &Element, mut ranges: Vec<(i64, i64)>, min: i64) -> Result<(), Error> {
        if ranges.len() > PROTOBUF_RANGES {
            let limit = format!("the limit is {PROTOBUF_RANGES} ranges: merge adjacent ones");
            return Err(self.error(this, limit));
        }
        ranges.sort_unstable();
        let mut free = min;
        for (start, end) in ranges {
            if start < free || end < start {
                let problem = format!("the range {start} to {end} is invalid or overlaps another");
                return Err(self.error(this, problem));
            }
            free = end + 1;
        }
        Ok(())
    }

    fn field(
        &self,
        parent: &Element,
        step: [i32; 2],
        field: &FieldDescriptorProto,
    ) -> Result<Element, Error> {
        let this = self.enter(parent, step, field.name(), options!(field))?;
        if field.r#type() == Type::Bytes && !is_escaped_bytes(field.default_value()) {
            return Err(self.error(&this, "the default value has an invalid escape sequence"));
        }
        if field.type_name().len().max(field.extendee().len()) > PROTOBUF_NAME_BYTES + 1 {
            let limit = format!("the type's name exceeds the limit of {PROTOBUF_NAME_BYTES} bytes");
            return Err(self.error(&this, limit));
        }
        Ok(this)
    }

    fn enumeration(
        &self,
        parent: &Element,
        step: [i32; 2],
        enumeration: &EnumDescriptorProto,
    ) -> Result<(), Error> {
        let this = self.enter(parent, step, enumeration.name(), options!(enumeration))?;
        let ranges = enumeration.reserved_range.iter();
        let ranges = ranges.map(|it| (it.start().into(), it.end().into()));
        self.ranges(&this, ranges.collect(), i64::MIN)?;
        let reserved: HashSet<_> = enumeration
            .reserved_name
            .iter()
            .map(String::as_str)
            .collect();
        let mut names = HashSet::new();
        for (index, value) in (0..).zip(&enumeration.value) {
            let element = self.enter(&this, [2, index], value.name(), options!(value))?;
            if reserved.contains(value.name()) {
                return Err(self.error(&element, "the name is reserved: rename the value"));
            } else if !names.insert(value.name()) {
                return Err(self.error(&element, "the enum has this name twice: rename one"));
            }
        }
        Ok(())
    }
}

fn is_escaped_bytes(text: &str) -> bool {
    let overflows = |it: &str| matches!(it.as_bytes(), [b'4'..=b'7', b'0'..=b'7', b'0'..=b'7', ..]);
    text.is_ascii() && !text.replace("\\\\", "_").split('\\').skip(1).any(overflows)
}
