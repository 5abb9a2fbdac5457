//! The data model of the message specs.

mod parse;

use std::fmt;

/// A range of versions, both ends included; empty when `first > last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The first version.
    pub first: i16,
    /// The last version, or `i16::MAX` if the range is open.
    pub last: i16,
}

impl Versions {
    /// No version.
    pub const NONE: Versions = Versions { first: 0, last: -1 };

    /// Parses `3+`, `3-7`, `3` or `none`.
    pub fn parse(text: &str) -> Option<Versions> {
        if text == "none" {
            return Some(Versions::NONE);
        }
        if let Some(first) = text.strip_suffix('+') {
            return Some(Versions {
                first: first.parse().ok()?,
                last: i16::MAX,
            });
        }
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(Versions {
            first: first.parse().ok()?,
            last: last.parse().ok()?,
        })
    }

    /// Whether the range is empty.
    pub fn is_empty(&self) -> bool {
        self.first > self.last
    }

    /// Whether the range contains `version`.
    pub fn contains(&self, version: i16) -> bool {
        (self.first..=self.last).contains(&version)
    }

    /// The intersection of two ranges.
    pub fn and(&self, other: Versions) -> Versions {
        let both = Versions {
            first: self.first.max(other.first),
            last: self.last.min(other.last),
        };
        if both.is_empty() {
            Versions::NONE
        } else {
            both
        }
    }
}

/// The kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A request to a broker or controller.
    Request,
    /// A response.
    Response,
    /// A request or response header.
    Header,
    /// A record of the cluster metadata.
    Metadata,
    /// Any other stored or embedded data.
    Data,
}

/// The type of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    /// A byte, 0 or 1.
    Bool,
    /// 8 bits.
    Int8,
    /// 16 bits.
    Int16,
    /// 32 bits.
    Int32,
    /// 64 bits.
    Int64,
    /// 16 bits, unsigned.
    Uint16,
    /// 32 bits, unsigned.
    Uint32,
    /// IEEE 754.
    Float64,
    /// Sixteen bytes.
    Uuid,
    /// UTF-8.
    String,
    /// Any bytes.
    Bytes,
    /// Record batches.
    Records,
    /// The struct with this name.
    Struct(String),
    /// An array.
    Array(Box<Type>),
}

impl Type {
    /// Parses a type as written in a spec.
    pub fn parse(text: &str) -> Option<Type> {
        if let Some(element) = text.strip_prefix("[]") {
            return Some(Type::Array(Box::new(Type::parse(element)?)));
        }
        Some(match text {
            "bool" => Type::Bool,
            "int8" => Type::Int8,
            "int16" => Type::Int16,
            "int32" => Type::Int32,
            "int64" => Type::Int64,
            "uint16" => Type::Uint16,
            "uint32" => Type::Uint32,
            "float64" => Type::Float64,
            "uuid" => Type::Uuid,
            "string" => Type::String,
            "bytes" => Type::Bytes,
            "records" => Type::Records,
            name if name.starts_with(|c: char| c.is_ascii_uppercase()) => {
                Type::Struct(name.to_owned())
            }
            _ => return None,
        })
    }

    /// The name of the struct, for a struct or an array of structs.
    pub fn structure(&self) -> Option<&str> {
        match self {
            Type::Struct(name) => Some(name),
            Type::Array(element) => element.structure(),
            _ => None,
        }
    }
}

/// A field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// Kafka's name.
    pub name: String,
    /// The field's type.
    pub kind: Type,
    /// The versions that have it.
    pub versions: Versions,
    /// The versions in which it may be null.
    pub nullable: Versions,
    /// The tag, for a tagged field.
    pub tag: Option<u32>,
    /// Whether encoding may drop the field silently in versions that lack it.
    pub ignorable: bool,
    /// Whether the field keeps its non-compact encoding in flexible versions.
    pub rigid: bool,
    /// Whether the field is an array that is decoded in place.
    pub view: bool,
    /// The default value, unless it is zero, empty or false.
    pub default: Option<String>,
}

impl Field {
    /// Whether the default is null.
    pub fn defaults_to_null(&self) -> bool {
        self.default.as_deref() == Some("null") || self.kind == Type::Records
    }
}

/// A struct inside a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Struct {
    /// Kafka's name.
    pub name: String,
    /// Its fields, in order.
    pub fields: Vec<Field>,
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The kind of message.
    pub kind: Kind,
    /// Kafka's name.
    pub name: String,
    /// The API key, or the type of the record.
    pub key: Option<i16>,
    /// The listeners that accept this request.
    pub listeners: Vec<String>,
    /// The stable versions. Empty if the message has only an unstable version.
    pub versions: Versions,
    /// The unstable version after the stable ones, if any.
    pub unstable: Option<i16>,
    /// The flexible versions.
    pub flexible: Versions,
    /// Its fields, in order.
    pub fields: Vec<Field>,
    /// The nested structs, each after its first user.
    pub structs: Vec<Struct>,
}

/// An error in a spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadSpec {
    /// The line number from 1, or 0 if the error concerns the entire spec.
    pub line: usize,
    /// The error message.
    pub what: String,
}

impl fmt::Display for BadSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.what)
    }
}

impl std::error::Error for BadSpec {}

impl Message {
    /// The name of the spec file: the API's name, or else the message's.
    pub fn file(&self) -> &str {
        let ending = match self.kind {
            Kind::Request => "Request",
            Kind::Response => "Response",
            Kind::Header | Kind::Metadata | Kind::Data => "",
        };
        self.name.strip_suffix(ending).unwrap_or(&self.name)
    }

    /// All versions for which code is generated.
    pub fn coded(&self) -> Versions {
        Versions {
            first: self.versions.first,
            last: self.unstable.unwrap_or(self.versions.last),
        }
    }

    /// The smallest range that covers all versions in which the named struct occurs.
    pub fn reach(&self, name: &str) -> Versions {
        let whole = (self.coded(), &self.fields);
        let inside = self
            .structs
            .iter()
            .filter(|s| s.name != name)
            .map(|s| (s.name.as_str(), &s.fields));
        let holds = |fields: &[Field]| {
            fields
                .iter()
                .any(|field| field.kind.structure() == Some(name))
        };
        let owners = inside
            .filter(|(_, fields)| holds(fields))
            .map(|(owner, fields)| (self.reach(owner), fields));
        let uses = owners.chain([whole]).flat_map(|(within, fields)| {
            let uses = fields
                .iter()
                .filter(|field| field.kind.structure() == Some(name));
            uses.map(move |field| field.versions.and(within))
                .filter(|versions| !versions.is_empty())
        });
        uses.reduce(|a, b| Versions {
            first: a.first.min(b.first),
            last: a.last.max(b.last),
        })
        .unwrap_or(Versions::NONE)
    }

    /// The struct with this name.
    pub fn structure(&self, name: &str) -> Option<&Struct> {
        self.structs.iter().find(|known| known.name == name)
    }
}
