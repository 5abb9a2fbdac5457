//! Prints a schema as `Schema.toString()` of Avro's Java library does.
//!
//! A named type is defined where it is first used. A chain of named types can therefore nest much
//! deeper than its source, so the printer uses a stack of its own.

use std::collections::BTreeSet;

use super::text;
use super::types::{Field, Id, Kind, Members, Name, Type};
use crate::value::Value;

/// What is left to print.
enum Task<'a> {
    Text(String),
    /// A type, and the namespace around it.
    Type(Id, &'a str),
}

pub struct Printer<'a> {
    pub types: &'a [Type],
    /// The named types below this index come from dependencies, and stay names.
    pub first_inlined: Id,
    /// Whether to sort properties and aliases, as Confluent's normalization does.
    pub normalize: bool,
}

impl<'a> Printer<'a> {
    pub fn print(&self, root: Id) -> String {
        let (mut out, mut defined) = (String::new(), BTreeSet::new());
        let mut stack = vec![Task::Type(root, "")];
        let names = self.types.iter().filter_map(|it| it.name.as_ref());
        let names: BTreeSet<_> = names.map(|it| (&*it.simple, &*it.namespace)).collect();
        while let Some(task) = stack.pop() {
            match task {
                Task::Text(text) => out.push_str(&text),
                Task::Type(id, namespace) => match &self.types[id].name {
                    Some(name) if id < self.first_inlined || !defined.insert(id) => {
                        // Without a dot, this would name the type in the enclosing namespace.
                        let is_shadowed = name.namespace.is_empty()
                            && !namespace.is_empty()
                            && names.contains(&(&*name.simple, namespace));
                        let dot = if is_shadowed { "." } else { "" };
                        out.push_str(&text::string(
                            &(dot.to_owned() + &relative(name, namespace)),
                        ));
                    }
                    _ => stack.extend(self.definition(id, namespace).into_iter().rev()),
                },
            }
        }
        out
    }

    fn definition(&self, id: Id, namespace: &'a str) -> Vec<Task<'a>> {
        let it = &self.types[id];
        let mut start = self.start(it, namespace);
        let mut tasks = Vec::new();
        match &it.kind {
            Kind::Union(branches) => {
                let branches = branches.iter().map(|it| vec![Task::Type(*it, namespace)]);
                return array(branches);
            }
            Kind::Array(items) => {
                start.push_str(",\"items\":");
                tasks.push(Task::Type(*items, namespace));
            }
            Kind::Map(values) => {
                start.push_str(",\"values\":");
                tasks.push(Task::Type(*values, namespace));
            }
            Kind::Record(record) => {
                start.push_str(",\"fields\":");
                let namespace = it.name.as_ref().map_or("", |it| &it.namespace);
                tasks = array(record.fields.iter().map(|it| self.field(it, namespace)));
            }
            Kind::Enum(symbols) => {
                member(&mut start, "symbols", &strings(&symbols.symbols));
                optional(&mut start, "default", symbols.default.as_deref());
            }
            Kind::Fixed(size) => member(&mut start, "size", &size.to_string()),
            kind if it.properties.is_empty() => return vec![Task::Text(text::string(kind.name()))],
            _ => {}
        }
        tasks.insert(0, Task::Text(start));
        tasks.push(Task::Text(self.end(it)));
        tasks
    }

    fn start(&self, it: &Type, namespace: &str) -> String {
        let keyword = match &it.kind {
            Kind::Record(record) if record.is_error => "error",
            kind => kind.name(),
        };
        let mut out = format!("{{\"type\":\"{keyword}\"");
        if let Some(name) = &it.name {
            optional(&mut out, "name", Some(&name.simple));
            let own = Some(&*name.namespace).filter(|it| *it != namespace);
            optional(&mut out, "namespace", own);
            let doc = it.doc.as_deref();
            let doc = doc.filter(|it| !(self.normalize && it.is_empty()));
            optional(&mut out, "doc", doc);
        }
        out
    }

    fn end(&self, it: &Type) -> String {
        let mut out = String::new();
        self.properties(&mut out, &it.properties, it.logical.is_some());
        if let Some(name) = &it.name {
            let mut aliases: Vec<_> = it.aliases.iter().collect();
            if self.normalize {
                aliases.sort_by_cached_key(|it| it.to_string());
            }
            let aliases = aliases.into_iter().map(|alias| {
                // Without its dot, an alias in the null namespace would move into the type's.
                match alias.namespace.is_empty() && !name.namespace.is_empty() {
                    true => format!(".{alias}"),
                    false => relative(alias, &name.namespace),
                }
            });
            aliases_member(&mut out, &aliases.collect::<Vec<_>>());
        }
        out + "}"
    }

    fn field(&self, field: &Field, namespace: &'a str) -> Vec<Task<'a>> {
        let start = format!("{{\"name\":{},\"type\":", text::string(&field.name));
        let mut end = String::new();
        optional(&mut end, "doc", field.doc.as_deref());
        if let Some(default) = &field.default {
            member(&mut end, "default", &self.default(default, field.id));
        }
        optional(&mut end, "order", field.order);
        let mut aliases = field.aliases.clone();
        if self.normalize {
            aliases.sort();
        }
        aliases_member(&mut end, &aliases);
        self.properties(&mut end, &field.properties, false);
        end.push('}');
        vec![
            Task::Text(start),
            Task::Type(field.id, namespace),
            Task::Text(end),
        ]
    }

    /// Normalization gives `0` and `0.0` one spelling in a floating-point field.
    fn default(&self, default: &Value, id: Id) -> String {
        let first = match &self.types[id].kind {
            Kind::Union(branches) => branches.first().copied().unwrap_or(id),
            _ => id,
        };
        match (default, &self.types[first].kind) {
            (Value::Int(number), Kind::Float | Kind::Double) if self.normalize => {
                text::write(&Value::Float(*number as f64))
            }
            _ => self.json(default),
        }
    }

    fn properties(&self, out: &mut String, properties: &Members, is_logical: bool) {
        let mut properties: Vec<_> = properties.iter().collect();
        if self.normalize {
            // The members that make up a logical type come first.
            let is_leading = |(name, value): &(String, Value)| match name.as_str() {
                "logicalType" | "precision" => is_logical,
                "scale" => is_logical && *value != Value::Int(0),
                _ => false,
            };
            properties.sort_by_key(|it| (!is_leading(it), &it.0));
        }
        for (name, value) in properties {
            member(out, name, &self.json(value));
        }
    }

    fn json(&self, value: &Value) -> String {
        match self.normalize {
            true => text::sorted(value),
            false => text::write(value),
        }
    }
}

/// The shortest way to write a name inside a namespace.
fn relative(name: &Name, namespace: &str) -> String {
    let keywords = ["record", "enum", "array", "map", "union", "fixed"];
    let is_keyword = keywords.contains(&&*name.simple) || Kind::primitive(&name.simple).is_some();
    match *name.namespace == *namespace && !is_keyword {
        true => name.simple.clone(),
        false => name.to_string(),
    }
}

fn array<'a>(items: impl Iterator<Item = Vec<Task<'a>>>) -> Vec<Task<'a>> {
    let mut tasks = vec![Task::Text("[".into())];
    for (index, item) in items.enumerate() {
        if index > 0 {
            tasks.push(Task::Text(",".into()));
        }
        tasks.extend(item);
    }
    tasks.push(Task::Text("]".into()));
    tasks
}

fn member(out: &mut String, name: &str, json: &str) {
    out.extend([",", &text::string(name), ":", json]);
}

fn optional(out: &mut String, name: &str, value: Option<&str>) {
    if let Some(value) = value {
        member(out, name, &text::string(value));
    }
}

fn aliases_member(out: &mut String, aliases: &[String]) {
    if !aliases.is_empty() {
        member(out, "aliases", &strings(aliases));
    }
}

fn strings(items: &[String]) -> String {
    let items: Vec<_> = items.iter().map(|it| text::string(it)).collect();
    format!("[{}]", items.join(","))
}
