//! Builds the graph of types from the JSON of a schema and of its dependencies.
//!
//! The rules are those of Avro's Java library: a name may be used before its definition, and a type
//! may be defined twice if the definitions are equal. Defaults are not checked here, because
//! Confluent's registry accepts invalid ones, and topics have records that use such schemas.
//! Recursion follows the nesting of the JSON, which the JSON parser limits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::logical;
use super::names::{check_name, check_namespace, is_valid};
use super::text::{self, quoted};
use super::types::{Enum, Field, Id, Kind, Members, Name, Record, Type};
use crate::defects::Defects;
use crate::error::Error;
use crate::path::Path;
use crate::value::Value;

/// The members of a type's definition that are not custom properties.
const RESERVED: [&str; 10] = [
    "aliases",
    "doc",
    "fields",
    "items",
    "name",
    "namespace",
    "size",
    "symbols",
    "type",
    "values",
];
const RESERVED_IN_FIELDS: [&str; 6] = ["aliases", "default", "doc", "name", "order", "type"];
/// The names that may be in use before their definitions. Each holds an error with a path.
const FORWARD_REFERENCES: usize = 5_000;

#[derive(Default)]
pub struct Parser {
    pub types: Vec<Type>,
    pub has_forward_references: bool,
    /// The defects of the last schema.
    pub defects: Defects,
    names: BTreeMap<Name, Id>,
    /// The names that were used and are not defined yet, with the error if they never are.
    undefined: BTreeMap<Id, Error>,
    /// The named types whose definitions have started and not ended.
    open: BTreeSet<Id>,
}

impl Parser {
    /// Adds the types of one schema, and returns its root.
    pub fn add(&mut self, schema: &str) -> Result<Id, Error> {
        let json = text::read(schema)?;
        self.defects = Defects::default();
        let name = match &json {
            Value::Object(members) => string(members, "name"),
            _ => None,
        };
        let root = name.and_then(|it| it.rsplit('.').next());
        let root = root.filter(|it| is_valid(it));
        let root = root.unwrap_or_default().to_owned();
        let id = self.any(json, &"".into(), &Path::root(&root))?;
        match self.undefined.pop_first() {
            Some((_, error)) => Err(error),
            None => Ok(id),
        }
    }

    fn push(&mut self, new: Type) -> Id {
        self.types.push(new);
        self.types.len() - 1
    }

    fn any(&mut self, json: Value, namespace: &Arc<str>, path: &Path) -> Result<Id, Error> {
        match json {
            Value::String(name) => self.named(&name, namespace, path),
            Value::Array(branches) => self.union(branches, namespace, path),
            Value::Object(members) => self.definition(members, namespace, path),
            _ => Err(path.expected("a type's name in quotes, a definition or a union", &json)),
        }
    }

    fn named(&mut self, text: &str, namespace: &Arc<str>, path: &Path) -> Result<Id, Error> {
        if let Some(kind) = Kind::primitive(text) {
            return Ok(self.push(Type::of(kind)));
        }
        let name = Name::new(text, namespace);
        let known = self.names.get(&name);
        if let Some(id) = known.or_else(|| self.names.get(&Name::new(text, &"".into()))) {
            return Ok(*id);
        }
        if self.undefined.len() == FORWARD_REFERENCES {
            return Err(path.error(format_args!(
                "more than {FORWARD_REFERENCES} names are used before their definitions: define \
                 each type at its first use"
            )));
        }
        let error = path.error(format_args!(
            "unknown type {}: define it, add a reference to it, or use null, boolean, int, long, \
             float, double, bytes or string",
            quoted(&name.to_string())
        ));
        let id = self.reserve(name);
        self.undefined.insert(id, error);
        self.has_forward_references = true;
        Ok(id)
    }

    fn reserve(&mut self, name: Name) -> Id {
        let id = self.push(Type::default());
        self.types[id].name = Some(name.clone());
        self.names.insert(name, id);
        id
    }

    fn union(&mut self, items: Vec<Value>, namespace: &Arc<str>, path: &Path) -> Result<Id, Error> {
        let (mut ids, mut seen) = (Vec::new(), BTreeSet::new());
        for item in items {
            let id = self.any(item, namespace, path)?;
            let branch = &self.types[id];
            if matches!(branch.kind, Kind::Union(_)) {
                return Err(path.error("a union cannot contain a union: merge their branches"));
            }
            let identity = branch.name.as_ref().map(|_| id).ok_or(branch.kind.name());
            if !seen.insert(identity) {
                let label = quoted(&branch.label());
                return Err(path.error(format_args!(
                    "the union has two branches of type {label}: remove one"
                )));
            }
            ids.push(id);
        }
        Ok(self.push(Type::of(Kind::Union(ids))))
    }

    fn definition(
        &mut self,
        mut members: Members,
        namespace: &Arc<str>,
        path: &Path,
    ) -> Result<Id, Error> {
        let here = |error| path.error(error);
        let keyword = required_string(&members, "type", "the definition").map_err(here)?;
        let kind = match keyword.as_str() {
            "record" | "error" | "enum" | "fixed" => {
                return self.named_definition(&keyword, members, namespace, path);
            }
            "array" => {
                let items = take(&mut members, "items", "the array").map_err(here)?;
                Kind::Array(self.any(items, namespace, &path.items())?)
            }
            "map" => {
                let values = take(&mut members, "values", "the map").map_err(here)?;
                Kind::Map(self.any(values, namespace, &path.field("*"))?)
            }
            other => match Kind::primitive(other) {
                Some(kind) => kind,
                None => return self.named(other, namespace, path),
            },
        };
        Ok(self.push(with_properties(kind, members)))
    }

    fn named_definition(
        &mut self,
        keyword: &str,
        mut members: Members,
        enclosing: &Arc<str>,
        path: &Path,
    ) -> Result<Id, Error> {
        let here = |error| path.error(error);
        let (name, aliases) = names(keyword, &members, enclosing, path, &mut self.defects)?;
        let known = self.names.get(&name).copied();
        let id = known.unwrap_or_else(|| self.reserve(name.clone()));
        let is_first = known.is_none() || self.undefined.remove(&id).is_some();
        if !self.open.insert(id) {
            return Err(here(redefined(&name)));
        }
        let kind = match keyword {
            "enum" => enumeration(&mut members, path, &mut self.defects)?,
            "fixed" => fixed(&mut members).map_err(here)?,
            _ => {
                let fields = take(&mut members, "fields", "the record").map_err(here)?;
                self.record(keyword == "error", fields, &name.namespace, path)?
            }
        };
        self.open.remove(&id);
        let doc = string(&members, "doc").map(String::from);
        let new = Type {
            name: Some(name.clone()),
            aliases,
            doc,
            ..with_properties(kind, members)
        };
        if is_first {
            self.types[id] = new;
        } else if !self.are_equal(&self.types[id], &new) {
            return Err(here(redefined(&name)));
        }
        Ok(id)
    }

    fn record(
        &mut self,
        is_error: bool,
        definitions: Value,
        namespace: &Arc<str>,
        path: &Path,
    ) -> Result<Kind, Error> {
        let Value::Array(definitions) = definitions else {
            return Err(path.expected("an array in \"fields\"", &definitions));
        };
        let here = |error| path.error(error);
        let (mut fields, mut positions) = (Vec::new(), BTreeMap::new());
        for (position, definition) in definitions.into_iter().enumerate() {
            let Value::Object(mut members) = definition else {
                return Err(path.expected("an object for each field", &definition));
            };
            let name = required_string(&members, "name", "each field").map_err(here)?;
            check_name(&name, "field name", path, &mut self.defects)?;
            let path = path.field(&name);
            if positions.insert(name.clone(), position).is_some() {
                return Err(path.error("the record has two fields with this name: rename one"));
            }
            let json = take(&mut members, "type", "the field").map_err(|it| path.error(it))?;
            let id = self.any(json, namespace, &path)?;
            fields.push(
                self.field(&name, id, members)
                    .map_err(|it| path.error(it))?,
            );
        }
        Ok(Kind::Record(Record {
            fields,
            positions,
            is_error,
        }))
    }

    fn field(&self, name: &str, id: Id, mut members: Members) -> Result<Field, Error> {
        let default = match (remove(&mut members, "default"), &self.types[id].kind) {
            (Some(Value::String(text)), Kind::Float | Kind::Double) => {
                let number = text.trim().parse();
                Some(number.map_or(Value::String(text), Value::Float))
            }
            (default, _) => default,
        };
        let order = match remove(&mut members, "order") {
            None => None,
            Some(Value::String(it)) if it.eq_ignore_ascii_case("ascending") => None,
            Some(Value::String(it)) if it.eq_ignore_ascii_case("descending") => Some("descending"),
            Some(Value::String(it)) if it.eq_ignore_ascii_case("ignore") => Some("ignore"),
            Some(_) => {
                let message = "\"order\" must be \"ascending\", \"descending\" or \"ignore\"";
                return Err(Error::new(message));
            }
        };
        let (aliases, doc) = (strings(&members, "aliases")?, string(&members, "doc"));
        let doc = doc.map(String::from);
        members.retain(|it| !RESERVED_IN_FIELDS.contains(&it.0.as_str()));
        Ok(Field {
            name: name.into(),
            id,
            default,
            aliases: distinct(aliases),
            doc,
            order,
            properties: members,
        })
    }

    /// Compares two definitions, apart from their docs and aliases.
    fn are_equal(&self, a: &Type, b: &Type) -> bool {
        let same = |a: &Id, b: &Id| {
            let (first, second) = (&self.types[*a], &self.types[*b]);
            a == b
                || (first.name.is_none() && second.name.is_none() && self.are_equal(first, second))
        };
        let same_field = |(a, b): (&Field, &Field)| {
            let defaults = [a, b].map(|it| it.default.as_ref().map(text::sorted));
            (&a.name, a.order, &defaults[0]) == (&b.name, b.order, &defaults[1])
                && same_properties(&a.properties, &b.properties)
                && same(&a.id, &b.id)
        };
        same_properties(&a.properties, &b.properties)
            && match (&a.kind, &b.kind) {
                (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => same(a, b),
                (Kind::Union(a), Kind::Union(b)) => {
                    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b))
                }
                (Kind::Record(a), Kind::Record(b)) => {
                    a.fields.len() == b.fields.len()
                        && a.fields.iter().zip(&b.fields).all(same_field)
                }
                (Kind::Enum(a), Kind::Enum(b)) => a.symbols == b.symbols,
                (Kind::Fixed(a), Kind::Fixed(b)) => a == b,
                (a, b) => a.is_like(b),
            }
    }
}

fn same_properties(a: &Members, b: &Members) -> bool {
    let sorted = |members: &Members| text::sorted(&Value::Object(members.clone()));
    a.len() == b.len() && sorted(a) == sorted(b)
}

fn redefined(name: &Name) -> Error {
    Error::new(format!(
        "{name} has two different definitions: rename one, or use the name alone the second time"
    ))
}

/// The name and the aliases of a named type.
fn names(
    keyword: &str,
    members: &Members,
    enclosing: &Arc<str>,
    path: &Path,
    defects: &mut Defects,
) -> Result<(Name, Vec<Name>), Error> {
    let here = |error| path.error(error);
    let text = required_string(members, "name", &format!("the {keyword}")).map_err(here)?;
    let namespace = string(members, "namespace").map_or_else(|| enclosing.clone(), Arc::from);
    let name = Name::new(&text, &namespace);
    check_name(&name.simple, "name", path, defects)?;
    if !Arc::ptr_eq(&name.namespace, enclosing) {
        check_namespace(&name.namespace, path, defects)?;
    }
    if name.namespace.is_empty() && Kind::primitive(&name.simple).is_some() {
        return Err(path.error(format_args!(
            "{name} is the name of a primitive type: rename the {keyword}"
        )));
    }
    let aliases = strings(members, "aliases").map_err(here)?.into_iter();
    let aliases = distinct(aliases.map(|it| Name::new(&it, &name.namespace)).collect());
    for alias in &aliases {
        check_name(&alias.simple, "alias", path, defects)?;
    }
    Ok((name, aliases))
}

fn enumeration(members: &mut Members, path: &Path, defects: &mut Defects) -> Result<Kind, Error> {
    let here = |error| path.error(error);
    let default = string(members, "default").map(String::from);
    remove(members, "default");
    let symbols = strings(members, "symbols").map_err(here)?;
    take(members, "symbols", "the enum").map_err(here)?;
    let mut positions = BTreeMap::new();
    for (position, symbol) in symbols.iter().enumerate() {
        check_name(symbol, "symbol", path, defects)?;
        if positions.insert(symbol.clone(), position).is_some() {
            let symbol = quoted(symbol);
            return Err(path.error(format_args!("the enum has {symbol} twice: remove one")));
        }
    }
    if let Some(default) = default.as_ref().filter(|it| !positions.contains_key(*it)) {
        let default = quoted(default);
        return Err(path.error(format_args!(
            "the enum's default, {default}, is not one of its symbols: add it or change it"
        )));
    }
    Ok(Kind::Enum(Enum {
        symbols,
        positions,
        default,
    }))
}

fn fixed(members: &mut Members) -> Result<Kind, Error> {
    match take(members, "size", "the fixed type")? {
        Value::Int(size @ 0..=0x7fff_ffff) => Ok(Kind::Fixed(size as usize)),
        _ => Err(Error::new(
            "\"size\" must be an integer from 0 to 2147483647",
        )),
    }
}

fn with_properties(kind: Kind, mut properties: Members) -> Type {
    properties.retain(|it| !RESERVED.contains(&it.0.as_str()));
    Type {
        logical: logical::parse(&kind, &properties),
        properties,
        ..Type::of(kind)
    }
}

fn remove(members: &mut Members, name: &str) -> Option<Value> {
    let position = members.iter().position(|it| it.0 == name)?;
    Some(members.remove(position).1)
}

fn take(members: &mut Members, name: &str, owner: &str) -> Result<Value, Error> {
    remove(members, name).ok_or_else(|| Error::new(format!("{owner} needs {name:?}")))
}

fn string<'a>(members: &'a Members, name: &str) -> Option<&'a str> {
    match members.iter().find(|it| it.0 == name) {
        Some((_, Value::String(text))) => Some(text),
        _ => None,
    }
}

fn required_string(members: &Members, name: &str, owner: &str) -> Result<String, Error> {
    let text = string(members, name).map(String::from);
    text.ok_or_else(|| {
        Error::new(format!(
            "{owner} needs {name:?}, with a string as its value"
        ))
    })
}

/// An array of strings, which is empty if the member is missing.
fn strings(members: &Members, name: &str) -> Result<Vec<String>, Error> {
    let invalid = || Error::new(format!("{name:?} must be an array of strings"));
    let text = |item: &Value| match item {
        Value::String(text) => Ok(text.clone()),
        _ => Err(invalid()),
    };
    match members.iter().find(|it| it.0 == name) {
        None => Ok(Vec::new()),
        Some((_, Value::Array(items))) => items.iter().map(text).collect(),
        Some(_) => Err(invalid()),
    }
}

fn distinct<T: Clone + Ord>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|it| seen.insert(it.clone()));
    items
}
