//! Prints a linked file as `.proto` text, in a layout close to that of Confluent's registry.
//!
//! The text depends only on what a descriptor holds, so both input forms print the same. A schema's
//! identity is this text: any change to the output gives registered schemas new ids.

use std::collections::{HashMap, HashSet};

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor,
    OneofDescriptor, ServiceDescriptor, Value,
};

use super::conflicts::{declared, is_proto3};
use super::layout::{Item, Scope, camel_case};
use super::link::{Linked, Visibility};
use super::names::Names;
use super::options::{assignments, block, constants, of_extension_ranges, quote};
use crate::limits::SCHEMA_BYTES;

const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;

/// With `normalize`, type names are absolute, and declarations other than messages are sorted.
pub fn print(linked: &Linked, normalize: bool) -> String {
    let mut printer = Printer {
        linked,
        names: Names::new(&linked.file),
        range_options: of_extension_ranges(&linked.file),
        normalize,
        out: String::new(),
        depth: 0,
        section: "",
    };
    printer.file();
    printer.out
}

struct Printer<'a> {
    linked: &'a Linked,
    names: Names,
    range_options: HashMap<Vec<i32>, DynamicMessage>,
    normalize: bool,
    out: String,
    depth: usize,
    /// The kind of the previous declaration in this block. A blank line separates different kinds.
    section: &'static str,
}

/// A field or an extension.
struct Declaration<'a> {
    proto: &'a FieldDescriptorProto,
    path: &'a [i32],
    kind: Kind,
    options: DynamicMessage,
    default: Option<Value>,
}

impl Printer<'_> {
    /// The caller rejects such a text, so the rest would only take time and memory.
    fn is_too_long(&self) -> bool {
        !self.normalize && self.out.len() > SCHEMA_BYTES
    }

    /// The options of the element at `path`.
    fn assignments(&self, options: &DynamicMessage, path: &[i32], scope: &str) -> Vec<String> {
        if self.is_too_long() {
            return Vec::new();
        }
        [assignments(options, &self.names, scope), self.opaque(path)].concat()
    }

    /// The options that are not interpreted, in the order of their names. The values of a repeated
    /// option keep their order.
    fn opaque(&self, path: &[i32]) -> Vec<String> {
        let mut found = self.linked.opaque.get(path).cloned().unwrap_or_default();
        found.sort_by(|a, b| a.split(' ').next().cmp(&b.split(' ').next()));
        found
    }

    fn line(&mut self, section: &'static str, text: &str) {
        if self.is_too_long() {
            return;
        }
        if !self.section.is_empty() && self.section != section {
            self.out.push('\n');
        }
        self.section = section;
        for line in text.split('\n') {
            self.out.extend(std::iter::repeat_n("  ", self.depth));
            self.out.push_str(line);
            self.out.push('\n');
        }
    }

    fn block(&mut self, section: &'static str, head: &str, body: impl FnOnce(&mut Self)) {
        self.line(section, &format!("{head} {{"));
        let start = self.out.len();
        (self.depth, self.section) = (self.depth + 1, "");
        body(self);
        (self.depth, self.section) = (self.depth - 1, section);
        if self.out.len() == start {
            self.out.insert(start - 1, '}');
        } else {
            self.line(section, "}");
        }
    }

    fn sorted<T, K: Ord>(&self, items: impl Iterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<T> {
        let mut items: Vec<T> = items.collect();
        if self.normalize {
            items.sort_by_cached_key(key);
        }
        items
    }

    fn is_proto3(&self) -> bool {
        is_proto3(&self.linked.file)
    }

    fn file(&mut self) {
        let linked = self.linked;
        let (file, package) = (&linked.file, linked.file.package_name());
        let version = if self.is_proto3() { 3 } else { 2 };
        self.line("header", &format!("syntax = \"proto{version}\";"));
        if !package.is_empty() {
            self.line("header", &format!("package {package};"));
        }
        // Confluent's Java client sends the public imports last.
        let mut imports = self.sorted(linked.imports.iter(), |it| it.0.clone());
        imports.sort_by_key(|it| it.1);
        for (name, visibility) in imports {
            let modifier = match visibility {
                Visibility::Private => "",
                Visibility::Public => "public ",
                Visibility::Weak => "weak ",
            };
            self.line(
                "import",
                &format!("import {modifier}{};", quote(name.as_bytes())),
            );
        }
        self.options(&file.options(), &[], package);
        let scope = Scope {
            message: None,
            messages: file.messages().collect(),
            extensions: file.extensions().collect(),
        };
        self.declarations(scope, package);
        for enumeration in self.sorted(file.enums(), |it| it.name().to_owned()) {
            self.enumeration(&enumeration);
        }
        for service in self.sorted(file.services(), |it| it.name().to_owned()) {
            let head = format!("service {}", service.name());
            self.block("service", &head, |it| it.service(&service));
        }
    }

    fn options(&mut self, options: &DynamicMessage, path: &[i32], scope: &str) {
        for assignment in self.assignments(options, path, scope) {
            self.line("option", &format!("option {assignment};"));
        }
    }

    fn type_name(&self, kind: &Kind, scope: &str) -> String {
        let (name, package) = match kind {
            Kind::Message(it) => (it.full_name(), it.package_name()),
            Kind::Enum(it) => (it.full_name(), it.package_name()),
            scalar => return format!("{scalar:?}"),
        };
        if self.normalize {
            return format!(".{name}");
        }
        self.names.shortest(scope, name, package)
    }

    fn message_body(&mut self, message: &MessageDescriptor) {
        let proto = message.descriptor_proto();
        let ranges = proto
            .reserved_range
            .iter()
            .map(|it| (it.start(), it.end() - 1));
        self.reserved(ranges.collect(), &proto.reserved_name, MAX_FIELD_NUMBER);
        self.options(&message.options(), message.path(), message.full_name());
        self.extension_ranges(message);
        let scope = Scope {
            message: Some(message),
            messages: message.child_messages().collect(),
            extensions: message.child_extensions().collect(),
        };
        self.declarations(scope, message.full_name());
        for enumeration in self.sorted(message.child_enums(), |it| it.name().to_owned()) {
            self.enumeration(&enumeration);
        }
    }

    fn reserved(&mut self, ranges: Vec<(i32, i32)>, names: &[String], max: i32) {
        let ranges = self.sorted(ranges.into_iter(), |it| *it).into_iter();
        let names = self.sorted(names.iter(), |it| *it).into_iter();
        for items in [
            Vec::from_iter(ranges.map(|(first, last)| range(first, last, max))),
            Vec::from_iter(names.map(|it| quote(it.as_bytes()))),
        ] {
            if !items.is_empty() {
                self.line("reserved", &format!("reserved {};", items.join(", ")));
            }
        }
    }

    fn extension_ranges(&mut self, message: &MessageDescriptor) {
        let ranges = message.descriptor_proto().extension_range.iter();
        for (index, it) in self.sorted((0..).zip(ranges), |it| it.1.start()) {
            let options = self.range_options.get(&[message.path(), &[index]].concat());
            let path = [message.path(), &[5, index]].concat();
            let options = options.map(|it| self.assignments(it, &path, message.full_name()));
            let range = range(it.start(), it.end() - 1, MAX_FIELD_NUMBER);
            let options = brackets(&options.unwrap_or_else(|| self.opaque(&path)));
            self.line("extensions", &format!("extensions {range}{options};"));
        }
    }

    fn declarations(&mut self, declarations: Scope<'_>, scope: &str) {
        let layout = declarations.layout(&self.linked.declared_entries, self.normalize);
        let extends = |item: &Item| match item {
            Item::Extension(it) => Some(it.containing_message()),
            _ => None,
        };
        let same_block = |a: &Item, b: &Item| extends(a).is_some() && extends(a) == extends(b);
        for items in layout.items.chunk_by(same_block) {
            match &items[0] {
                Item::Field(field) => self.field(field, &layout.declaring, false),
                Item::Oneof(oneof) => self.oneof(oneof, &layout.declaring),
                Item::Message(message) => {
                    let head = format!("message {}", message.name());
                    self.block("type", &head, |it| it.message_body(message));
                }
                Item::Extension(first) => {
                    let name = self.type_name(&Kind::Message(first.containing_message()), scope);
                    self.block("extend", &format!("extend {name}"), |it| {
                        for item in items {
                            if let Item::Extension(extension) = item {
                                it.extension(extension, &layout.declaring, scope);
                            }
                        }
                    });
                }
            }
        }
    }

    fn oneof(&mut self, oneof: &OneofDescriptor, declaring: &HashSet<String>) {
        let mut fields: Vec<_> = oneof.fields().collect();
        if !fields.iter().any(FieldDescriptor::is_group) {
            fields = self.sorted(fields.into_iter(), FieldDescriptor::number);
        }
        self.block("oneof", &format!("oneof {}", oneof.name()), |it| {
            it.options(&oneof.options(), oneof.path(), oneof.full_name());
            for field in &fields {
                it.field(field, declaring, true);
            }
        });
    }

    fn field(&mut self, field: &FieldDescriptor, declaring: &HashSet<String>, in_oneof: bool) {
        let proto = field.field_descriptor_proto();
        let declaration = Declaration {
            proto,
            path: field.path(),
            kind: field.kind(),
            options: field.options(),
            default: proto.default_value.is_some().then(|| field.default_value()),
        };
        self.declaration(
            &declaration,
            declaring,
            in_oneof,
            field.parent_message().full_name(),
        );
    }

    fn extension(&mut self, field: &ExtensionDescriptor, declaring: &HashSet<String>, scope: &str) {
        let proto = field.field_descriptor_proto();
        let declaration = Declaration {
            proto,
            path: field.path(),
            kind: field.kind(),
            options: field.options(),
            default: proto.default_value.is_some().then(|| field.default_value()),
        };
        self.declaration(&declaration, declaring, false, scope);
    }

    fn declaration(
        &mut self,
        field: &Declaration<'_>,
        declaring: &HashSet<String>,
        in_oneof: bool,
        scope: &str,
    ) {
        let (proto, name) = (field.proto, field.proto.name());
        let label = match proto.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if in_oneof || self.is_proto3() && !proto.proto3_optional() => "",
            Label::Optional => "optional ",
        };
        let mut options = Vec::new();
        if let Some(default) = &field.default {
            options.push(format!(
                "default = {}",
                constants(default, &field.kind).concat()
            ));
        }
        if proto.json_name() != camel_case(name) {
            options.push(format!(
                "json_name = {}",
                quote(proto.json_name().as_bytes())
            ));
        }
        options.extend(self.assignments(&field.options, field.path, scope));
        let tail = format!("= {}{}", proto.number(), brackets(&options));
        match field.kind.as_message().filter(|_| declaring.contains(name)) {
            Some(entry) if entry.is_map_entry() => {
                let key = entry.map_entry_key_field().kind();
                let value = entry.map_entry_value_field().kind();
                let value = self.type_name(&value, entry.full_name());
                self.line("field", &format!("map<{key:?}, {value}> {name} {tail};"));
            }
            Some(group) => {
                let head = format!("{label}group {} {tail}", group.name());
                self.block("field", &head, |it| it.message_body(group));
            }
            None => {
                let kind = self.type_name(&field.kind, scope);
                self.line("field", &format!("{label}{kind} {name} {tail};"));
            }
        }
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) {
        let (proto, scope) = (enumeration.enum_descriptor_proto(), enumeration.full_name());
        let values = proto.value.iter();
        let values = values.filter_map(|it| enumeration.get_value_by_name(it.name()));
        // The first value is the default, so it stays in front.
        let values = self.sorted(values.enumerate(), |(index, it)| (*index > 0, it.number()));
        self.block("type", &format!("enum {}", enumeration.name()), |it| {
            let ranges = proto.reserved_range.iter().map(|it| (it.start(), it.end()));
            it.reserved(ranges.collect(), &proto.reserved_name, i32::MAX);
            it.options(&enumeration.options(), enumeration.path(), scope);
            for (_, value) in values {
                let options = brackets(&it.assignments(&value.options(), value.path(), scope));
                it.line(
                    "value",
                    &format!("{} = {}{options};", declared(value.name()), value.number()),
                );
            }
        });
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        let scope = service.full_name();
        self.options(&service.options(), service.path(), scope);
        for method in self.sorted(service.methods(), |it| it.name().to_owned()) {
            let side = |message, stream| {
                let name = self.type_name(&Kind::Message(message), scope);
                format!("({}{name})", if stream { "stream " } else { "" })
            };
            let input = side(method.input(), method.is_client_streaming());
            let output = side(method.output(), method.is_server_streaming());
            let head = format!("rpc {} {input} returns {output}", method.name());
            let options = method.options();
            if self.assignments(&options, method.path(), scope).is_empty() {
                self.line("rpc", &format!("{head};"));
            } else {
                self.block("rpc", &head, |it| {
                    it.options(&options, method.path(), scope)
                });
            }
        }
    }
}

fn range(first: i32, last: i32, max: i32) -> String {
    if first == last {
        first.to_string()
    } else if last >= max {
        format!("{first} to max")
    } else {
        format!("{first} to {last}")
    }
}

fn brackets(options: &[String]) -> String {
    match options {
        [] => String::new(),
        [option] => format!(" [{option}]"),
        _ => block(" [", options, "]"),
    }
}
