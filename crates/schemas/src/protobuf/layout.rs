//! Orders the declarations in a file or a message for printing.
//!
//! A map field or a group declares a nested message at its own position, and the wire format's
//! message indexes count it. So these fields must keep their order relative to nested messages.

use std::collections::{HashMap, HashSet, VecDeque};

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::{
    ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor,
};

pub enum Item {
    Field(FieldDescriptor),
    Oneof(OneofDescriptor),
    Extension(ExtensionDescriptor),
    Message(MessageDescriptor),
}

pub struct Layout {
    pub items: Vec<Item>,
    /// The names of the fields and extensions that are printed as a map or a group.
    pub declaring: HashSet<String>,
}

/// The messages and extensions of a file or a message, and the latter's fields.
pub struct Scope<'a> {
    pub message: Option<&'a MessageDescriptor>,
    pub messages: Vec<MessageDescriptor>,
    pub extensions: Vec<ExtensionDescriptor>,
}

/// An item, and the indexes of the nested messages that it declares.
type Entry = (Item, Vec<usize>);

impl Scope<'_> {
    pub fn layout(self, declared_entries: &HashSet<String>, normalize: bool) -> Layout {
        let mut owners = self.owners(declared_entries, normalize);
        let members = self.members(normalize);
        let mut extensions = self.extensions;
        if normalize {
            extensions.sort_by_cached_key(|it| {
                (it.containing_message().full_name().to_owned(), it.number())
            });
            // No record has a map entry as its type, so adjacent entries can swap their indexes.
            let is_map = |it: &Option<Owner>| it.as_ref().is_some_and(|it| it.is_map);
            for run in owners.chunk_by_mut(|a, b| is_map(a) && is_map(b)) {
                run.sort_by_key(|it| it.as_ref().map(|it| it.number));
            }
        }
        let owned = owners.iter().enumerate();
        let owned = owned.filter_map(|(index, it)| Some((it.as_ref()?.name.clone(), index)));
        let owned: HashMap<String, usize> = owned.collect();
        let extensions = extensions.into_iter().map(Item::Extension).collect();
        let mut queues = [queue(members, &owned), queue(extensions, &owned)];

        // Fields come before nested messages unless a map or a group has to wait for one.
        let last_owned = owners.iter().rposition(Option::is_some);
        let mut items = Vec::new();
        for (index, message) in self.messages.into_iter().enumerate() {
            if let Some(owner) = &owners[index] {
                let queue = &mut queues[usize::from(owner.is_extension)];
                let found = queue.iter().position(|it| it.1.contains(&index));
                items.extend(queue.drain(..found.map_or(0, |it| it + 1)).map(|it| it.0));
            } else {
                if last_owned < Some(index) {
                    items.extend(queues[0].drain(..).map(|it| it.0));
                }
                items.push(Item::Message(message));
            }
        }
        items.extend(queues.into_iter().flatten().map(|it| it.0));
        Layout {
            items,
            declaring: owned.into_keys().collect(),
        }
    }

    /// For each nested message, the map field or group that declares it.
    fn owners(&self, declared_entries: &HashSet<String>, normalize: bool) -> Vec<Option<Owner>> {
        let mut candidates = HashMap::new();
        let mut add = |field: &FieldDescriptorProto, kind: Kind, is_map, is_group, is_extension| {
            let Kind::Message(message) = kind else { return };
            if is_map && is_standard_entry(field.name(), &message)
                || is_group && message.name().to_ascii_lowercase() == field.name()
            {
                let owner = Owner {
                    name: field.name().into(),
                    number: field.number(),
                    is_map,
                    is_extension,
                };
                candidates.insert(message.full_name().to_owned(), owner);
            }
        };
        for it in self.message.iter().flat_map(|it| it.fields()) {
            add(
                it.field_descriptor_proto(),
                it.kind(),
                it.is_map(),
                it.is_group(),
                false,
            );
        }
        for it in &self.extensions {
            add(
                it.field_descriptor_proto(),
                it.kind(),
                false,
                it.is_group(),
                true,
            );
        }
        // Confluent's Java client counts only the messages that are declared in the text, and its
        // serializer declares map entries. Keep those that affect another message's index.
        let last = self.messages.iter().rposition(|it| !it.is_map_entry());
        let owners = self.messages.iter().enumerate().map(|(index, it)| {
            let keep =
                !normalize && Some(index) < last && declared_entries.contains(it.full_name());
            candidates.remove(it.full_name()).filter(|_| !keep)
        });
        owners.collect()
    }

    /// The fields, and then the oneofs.
    fn members(&self, normalize: bool) -> Vec<Item> {
        let mut fields: Vec<_> = self.message.iter().flat_map(|it| it.fields()).collect();
        if !normalize {
            fields.sort_by_key(|it| it.path().last().copied());
        }
        let (mut members, mut seen) = (Vec::new(), HashSet::new());
        for field in &fields {
            match real_oneof(field) {
                None => members.push(Item::Field(field.clone())),
                Some(it) if seen.insert(it.name().to_owned()) => members.push(Item::Oneof(it)),
                Some(_) => {}
            }
        }
        if !fields
            .iter()
            .any(|it| it.is_group() && real_oneof(it).is_some())
        {
            members.sort_by_key(|it| matches!(it, Item::Oneof(_)));
        }
        members
    }
}

struct Owner {
    name: String,
    number: i32,
    is_map: bool,
    is_extension: bool,
}

/// The field's oneof, unless that only represents proto3's `optional`.
pub fn real_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|it| !it.is_synthetic())
}

/// `foo_bar` becomes `fooBar`, the default JSON name of a field.
pub fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut out = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut characters = word.chars();
        out.extend(characters.next().map(|it| it.to_ascii_uppercase()));
        out.push_str(characters.as_str());
    }
    out
}

/// Whether `map<K, V> field` declares exactly this message.
fn is_standard_entry(field: &str, entry: &MessageDescriptor) -> bool {
    let proto = entry.descriptor_proto();
    entry.name() == camel_case(&format!("_{field}_Entry"))
        && proto.field.iter().map(|it| it.name()).eq(["key", "value"])
        && proto.nested_type.is_empty()
        && proto.enum_type.is_empty()
        && proto.extension.is_empty()
        && !entry.map_entry_value_field().is_group()
}

/// Reorders the items that declare messages among themselves, into the order of those messages.
fn queue(items: Vec<Item>, owned: &HashMap<String, usize>) -> VecDeque<Entry> {
    let index = |name: &str| owned.get(name).copied();
    let entries = items.into_iter().map(|item| {
        let indexes = match &item {
            Item::Field(it) => Vec::from_iter(index(it.name())),
            Item::Extension(it) => Vec::from_iter(index(it.name())),
            Item::Oneof(it) => it.fields().filter_map(|it| index(it.name())).collect(),
            Item::Message(_) => Vec::new(),
        };
        (item, indexes)
    });
    let entries: Vec<Entry> = entries.collect();
    let declares: Vec<_> = entries.iter().map(|it| !it.1.is_empty()).collect();
    let (mut declaring, plain): (Vec<_>, Vec<_>) =
        entries.into_iter().partition(|it| !it.1.is_empty());
    declaring.sort_by_key(|it| it.1[0]);
    let mut sources = [plain.into_iter(), declaring.into_iter()];
    let slots = declares.into_iter();
    slots
        .filter_map(|it| sources[usize::from(it)].next())
        .collect()
}
