//! The JSON of a schema and its dependencies, and the resolution of `$ref` within it.
//!
//! A URI is only a name here. It resolves to one of the given documents, or it is an error.

use std::collections::BTreeMap;
use std::ptr;

use percent_encoding::percent_decode_str;

use super::graph::shorten;
use super::number::reduced;
use crate::error::Error;
use crate::value::Value;

/// The length of a resolved `$id`. Nested ones would otherwise multiply a schema's size.
const URI_BYTES: usize = 2_048;
/// The length of all of them, in a schema and its dependencies.
const TOTAL_URI_BYTES: usize = 8 << 20;
/// The keywords whose values are data, so that an `$id` in them means nothing.
const DATA: [&str; 4] = ["const", "default", "enum", "examples"];
/// The keywords whose members are names, not keywords.
const MAPS: [&str; 6] = [
    "$defs",
    "definitions",
    "dependencies",
    "dependentSchemas",
    "patternProperties",
    "properties",
];

/// A version of the JSON Schema specification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    fn named(uri: &str) -> Option<Draft> {
        let path = uri.split_once("://json-schema.org/")?.1;
        Some(match path.trim_end_matches('#') {
            "draft-04/schema" => Draft::V4,
            "draft-06/schema" => Draft::V6,
            "draft-07/schema" | "schema" => Draft::V7,
            "draft/2019-09/schema" => Draft::V2019,
            "draft/2020-12/schema" => Draft::V2020,
            _ => return None,
        })
    }
}

/// A subschema, and the index of the resource that contains it.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    pub value: &'a Value,
    pub resource: usize,
}

/// A document, or a subschema with its own `$id`.
struct Resource<'a> {
    uri: String,
    root: &'a Value,
    draft: Draft,
}

/// An index of all that a `$ref` can name.
#[derive(Default)]
pub struct Documents<'a> {
    sources: &'a [(&'a str, Value)],
    resources: Vec<Resource<'a>>,
    uri_bytes: usize,
    by_uri: BTreeMap<String, usize>,
    by_root: BTreeMap<*const Value, usize>,
    anchors: BTreeMap<(usize, &'a str), &'a Value>,
    /// The subschemas with a dynamic anchor, by its name. `$recursiveAnchor` has the empty name.
    pub dynamic_anchors: BTreeMap<&'a str, Vec<Place<'a>>>,
}

impl<'a> Documents<'a> {
    /// Indexes [`comparable`] documents with their names. The first one is the schema itself.
    pub fn index(sources: &'a [(&'a str, Value)]) -> Result<Documents<'a>, Error> {
        let mut this = Documents {
            sources,
            ..Documents::default()
        };
        for (name, root) in sources {
            let (base, inherited) = match this.resources.first() {
                Some(first) => (first.uri.as_str(), first.draft),
                None => ("", Draft::V7),
            };
            let name = name.trim_end_matches('#');
            let aliases = [join("", name), join(base, name)];
            let draft = declared_draft(root).unwrap_or(inherited);
            let own = identifier(root, draft).map_or("", |it| split(it).0);
            let resource = this.add(join(&aliases[0], own), root, draft)?;
            for alias in aliases {
                this.by_uri.entry(alias).or_insert(resource);
            }
            this.walk(root, resource)?;
        }
        Ok(this)
    }

    /// The schema itself.
    pub fn root(&self) -> Place<'a> {
        self.place(&self.sources[0].1, 0)
    }

    /// The place of a value that is nested in a subschema of `resource`.
    pub fn place(&self, value: &'a Value, resource: usize) -> Place<'a> {
        let own = self.by_root.get(&ptr::from_ref(value));
        Place {
            value,
            resource: own.copied().unwrap_or(resource),
        }
    }

    /// The draft that applies to a subschema.
    pub fn draft(&self, place: Place<'_>) -> Draft {
        self.resources[place.resource].draft
    }

    /// Finds the target of a reference in `resource`. The error says what is missing.
    pub fn resolve(&self, resource: usize, reference: &str) -> Result<Place<'a>, String> {
        let (uri, fragment) = split(reference);
        let find = |base| self.by_uri.get(&join(base, uri)).copied();
        let found = match uri {
            "" => Some(resource),
            _ => find(&self.resources[resource].uri).or_else(|| find("")),
        };
        let Some(resource) = found else {
            return match Draft::named(uri) {
                Some(_) => Ok(self.place(&Value::Bool(true), resource)),
                None => Err(format!(
                    "{:?} is not among the schema's references, and files and URLs are never \
                     opened: register that schema, and add a reference with this name",
                    shorten(uri)
                )),
            };
        };
        let found = self.fragment(resource, &percent_decode_str(fragment).decode_utf8_lossy());
        found.ok_or_else(|| format!("{:?} points to nothing", shorten(reference)))
    }

    /// An error about a value in one of the documents, with its JSON pointer.
    pub fn error(&self, at: &Value, message: &str) -> Error {
        let mut sources = self.sources.iter();
        let found = sources.find_map(|(name, root)| Some((*name, pointer(root, at)?)));
        let (name, pointer) = found.unwrap_or_default();
        Error::new(format!("{}#{pointer}: {message}", shorten(name)))
    }

    fn fragment(&self, resource: usize, fragment: &str) -> Option<Place<'a>> {
        if !fragment.is_empty() && !fragment.starts_with('/') {
            let value = *self.anchors.get(&(resource, fragment))?;
            return Some(Place { value, resource });
        }
        let mut place = self.place(self.resources[resource].root, resource);
        for step in fragment.split('/').skip(1) {
            let next = match place.value {
                Value::Array(items) => items.get(step.parse::<usize>().ok()?),
                object => member(object, &step.replace("~1", "/").replace("~0", "~")),
            };
            place = self.place(next?, place.resource);
        }
        Some(place)
    }

    fn add(&mut self, uri: String, root: &'a Value, draft: Draft) -> Result<usize, Error> {
        if uri.len() > URI_BYTES {
            let message = format!("the URI is longer than the limit of {URI_BYTES} bytes");
            return Err(self.error(root, &message));
        }
        self.uri_bytes += uri.len();
        if self.uri_bytes > TOTAL_URI_BYTES {
            let limit = TOTAL_URI_BYTES >> 20;
            let message = format!("all `$id`s together exceed {limit} MiB: remove or shorten some");
            return Err(self.error(root, &message));
        }
        let index = self.resources.len();
        self.by_uri.entry(uri.clone()).or_insert(index);
        self.by_root.insert(root, index);
        self.resources.push(Resource { uri, root, draft });
        Ok(index)
    }

    fn walk(&mut self, value: &'a Value, mut resource: usize) -> Result<(), Error> {
        let members = match value {
            Value::Array(items) => return items.iter().try_for_each(|it| self.walk(it, resource)),
            Value::Object(members) => members,
            _ => return Ok(()),
        };
        let parent = &self.resources[resource];
        let (uri, old_anchor) = split(identifier(value, parent.draft).unwrap_or(""));
        if !uri.is_empty() && !ptr::eq(parent.root, value) {
            let draft = declared_draft(value).unwrap_or(parent.draft);
            resource = self.add(join(&parent.uri, uri), value, draft)?;
        }
        let dynamic = text(value, "$dynamicAnchor");
        let names = [Some(old_anchor), text(value, "$anchor"), dynamic];
        for name in names.into_iter().flatten().filter(|it| !it.is_empty()) {
            self.anchors.entry((resource, name)).or_insert(value);
        }
        if let Some(name) = dynamic_anchor(value) {
            let places = self.dynamic_anchors.entry(name).or_default();
            places.push(Place { value, resource });
        }
        for (keyword, child) in members {
            match child {
                _ if DATA.contains(&keyword.as_str()) => {}
                Value::Object(named) if MAPS.contains(&keyword.as_str()) => {
                    named.iter().try_for_each(|it| self.walk(&it.1, resource))?;
                }
                _ => self.walk(child, resource)?,
            }
        }
        Ok(())
    }
}

/// Sorts the members of all objects by name.
pub fn sort(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(sort),
        Value::Object(members) => {
            members.sort_unstable_by(|a, b| a.0.cmp(&b.0));
            members.iter_mut().for_each(|it| sort(&mut it.1));
        }
        _ => {}
    }
}

/// Sorts members and turns 1.0 into 1, so that equal values have the same JSON text.
pub fn comparable(mut value: Value) -> Value {
    fn integers(value: &mut Value) {
        match value {
            Value::Float(it) if it.fract() == 0.0 && it.abs() < 1e20 => {
                *value = Value::Int(*it as i128);
            }
            // 1e30 equals the integer with those digits, although the nearest float does not.
            Value::Float(it) if it.fract() == 0.0 && it.abs() < 2e38 => {
                *value = it.to_string().parse().map_or(Value::Float(*it), Value::Int);
            }
            Value::Number(_) => {
                *value = reduced(value);
                if matches!(value, Value::Float(_)) {
                    integers(value);
                }
            }
            Value::Array(items) => items.iter_mut().for_each(integers),
            Value::Object(members) => members.iter_mut().for_each(|it| integers(&mut it.1)),
            _ => {}
        }
    }
    sort(&mut value);
    integers(&mut value);
    value
}

/// The member of a sorted object.
pub fn member<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Object(members) = object else {
        return None;
    };
    let index = members.binary_search_by(|it| it.0.as_str().cmp(name));
    index.ok().map(|it| &members[it].1)
}

/// The name of a subschema's dynamic anchor. `$recursiveAnchor` has the empty name.
pub fn dynamic_anchor(schema: &Value) -> Option<&str> {
    let recursive = member(schema, "$recursiveAnchor") == Some(&Value::Bool(true));
    text(schema, "$dynamicAnchor").or(recursive.then_some(""))
}

/// The parts of a reference before and after the `#`.
pub fn split(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}

fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    match member(object, name)? {
        Value::String(text) => Some(text),
        _ => None,
    }
}

fn declared_draft(schema: &Value) -> Option<Draft> {
    Draft::named(text(schema, "$schema")?)
}

fn identifier(schema: &Value, draft: Draft) -> Option<&str> {
    // Older drafts ignore the siblings of `$ref`, but generators put both at the top of a document.
    let ignored = member(schema, "$ref").is_some() && member(schema, "$schema").is_none();
    match draft {
        Draft::V4 | Draft::V6 | Draft::V7 if ignored => None,
        Draft::V4 => text(schema, "id"),
        _ => text(schema, "$id"),
    }
}

/// Resolves a URI against a base as in RFC 3986. Both may be any text, as references' names are.
fn join(base: &str, uri: &str) -> String {
    let scheme = |it: &str| it.find([':', '/']).filter(|at| it[*at..].starts_with(':'));
    if uri.is_empty() {
        return base.into();
    } else if scheme(uri).is_some() {
        return uri.into();
    }
    let after_scheme = scheme(base).map_or(0, |it| it + 1);
    if uri.starts_with("//") {
        return format!("{}{uri}", &base[..after_scheme]);
    }
    let (origin, path) = match base[after_scheme..].strip_prefix("//") {
        Some(rest) => base.split_at(after_scheme + 2 + rest.find('/').unwrap_or(rest.len())),
        None => base.split_at(after_scheme),
    };
    let mut segments: Vec<&str> = path.split('/').collect();
    if uri.starts_with('/') {
        segments.clear();
    } else if !(path.is_empty() && origin.contains("//")) {
        segments.pop();
    }
    for segment in uri.split('/') {
        match segment {
            "." => {}
            ".." => drop(segments.pop_if(|it| !it.is_empty())),
            _ => segments.push(segment),
        }
    }
    format!("{origin}{}", segments.join("/"))
}

fn pointer(root: &Value, target: &Value) -> Option<String> {
    let (step, rest) = match root {
        _ if ptr::eq(root, target) => return Some(String::new()),
        Value::Array(items) => (items.iter().enumerate())
            .find_map(|(index, it)| pointer(it, target).map(|rest| (index.to_string(), rest)))?,
        Value::Object(members) => (members.iter())
            .find_map(|(name, it)| pointer(it, target).map(|rest| (shorten(name), rest)))?,
        _ => return None,
    };
    let step = step.replace('~', "~0").replace('/', "~1");
    Some(format!("/{step}{rest}"))
}
