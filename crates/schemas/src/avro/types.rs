//! A parsed Avro schema, as a graph of types.
//!
//! Types refer to each other by index. A recursive type or a long chain of named types therefore
//! needs no recursion to be dropped, and a named type exists once, however often it is used.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::value::Value;

/// The index of a type in its schema.
pub type Id = usize;

/// The members of a JSON object, in order.
pub type Members = Vec<(String, Value)>;

/// The name of a record, an enum or a fixed type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub simple: String,
    /// Empty for the null namespace. The types that inherit a namespace share its memory.
    pub namespace: Arc<str>,
}

impl Name {
    /// Splits a full name, or puts a simple name into the enclosing namespace.
    pub fn new(text: &str, enclosing: &Arc<str>) -> Name {
        let (namespace, simple) = match text.rsplit_once('.') {
            Some((namespace, simple)) => (namespace.into(), simple),
            None => (enclosing.clone(), text),
        };
        let simple = simple.into();
        Name { simple, namespace }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.namespace {
            "" => f.write_str(&self.simple),
            namespace => write!(f, "{namespace}.{}", self.simple),
        }
    }
}

/// One type, with everything that its definition says.
#[derive(Debug, Default)]
pub struct Type {
    pub kind: Kind,
    pub logical: Option<Logical>,
    pub name: Option<Name>,
    pub aliases: Vec<Name>,
    pub doc: Option<String>,
    /// The members that Avro does not reserve, including those of a logical type.
    pub properties: Members,
}

/// The binary encoding of a type.
#[derive(Debug, Default)]
pub enum Kind {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Record(Record),
    Enum(Enum),
    Fixed(usize),
}

#[derive(Debug)]
pub struct Record {
    pub fields: Vec<Field>,
    /// The position of each field, by its name.
    pub positions: BTreeMap<String, usize>,
    /// Whether the definition says `error` instead of `record`.
    pub is_error: bool,
}

#[derive(Debug)]
pub struct Field {
    pub name: String,
    pub id: Id,
    /// The JSON of the definition. It may be invalid for the field's type.
    pub default: Option<Value>,
    pub aliases: Vec<String>,
    pub doc: Option<String>,
    /// `None` for the default, which is ascending.
    pub order: Option<&'static str>,
    pub properties: Members,
}

#[derive(Debug)]
pub struct Enum {
    pub symbols: Vec<String>,
    /// The position of each symbol.
    pub positions: BTreeMap<String, usize>,
    /// The symbol that a reader uses for those that it does not have.
    pub default: Option<String>,
}

/// A valid logical type. The numbers of times and timestamps are the nanoseconds in one unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logical {
    Decimal { precision: usize, scale: usize },
    BigDecimal,
    Uuid,
    Date,
    Time(i64),
    Timestamp(i64),
    LocalTimestamp(i64),
    Duration,
}

impl Kind {
    /// The primitive type with this name.
    pub fn primitive(name: &str) -> Option<Kind> {
        Some(match name {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "int" => Kind::Int,
            "long" => Kind::Long,
            "float" => Kind::Float,
            "double" => Kind::Double,
            "bytes" => Kind::Bytes,
            "string" => Kind::String,
            _ => return None,
        })
    }

    pub fn name(&self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Float => "float",
            Kind::Double => "double",
            Kind::Bytes => "bytes",
            Kind::String => "string",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record(_) => "record",
            Kind::Enum(_) => "enum",
            Kind::Fixed(_) => "fixed",
        }
    }

    pub fn is_like(&self, other: &Kind) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }

    /// Whether a reader of this kind reads a different kind by promotion.
    pub fn promotes(&self, writer: &Kind) -> bool {
        matches!(
            (self, writer),
            (Kind::Long, Kind::Int)
                | (Kind::Float, Kind::Int | Kind::Long)
                | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
                | (Kind::Bytes, Kind::String)
                | (Kind::String, Kind::Bytes)
        )
    }
}

impl Type {
    pub fn of(kind: Kind) -> Type {
        Type {
            kind,
            ..Type::default()
        }
    }

    /// The name that identifies the type among the branches of a union.
    pub fn label(&self) -> String {
        match &self.name {
            Some(name) => name.to_string(),
            None => self.kind.name().into(),
        }
    }

    /// The start of the paths in messages about a schema with this root.
    pub fn root_label(&self) -> &str {
        self.name.as_ref().map_or(self.kind.name(), |it| &it.simple)
    }

    /// Whether a reader of this type accepts the writer's name. Namespaces matter only in aliases.
    pub fn accepts_name(&self, writer: &Type) -> bool {
        match (&self.name, &writer.name) {
            (Some(own), Some(name)) => own.simple == name.simple || self.aliases.contains(name),
            _ => true,
        }
    }

    /// How well this branch of a reader's union matches the writer's type, with 0 as the best.
    pub fn distance(&self, writer: &Type) -> Option<u8> {
        if !self.kind.is_like(&writer.kind) {
            self.kind.promotes(&writer.kind).then_some(2)
        } else if self.name == writer.name {
            Some(0)
        } else {
            self.accepts_name(writer).then_some(1)
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{} {name}", self.kind.name()),
            None => f.write_str(self.kind.name()),
        }
    }
}

impl Record {
    /// The positions of the writer's fields that a reader's field names: first by its own name,
    /// then by its aliases.
    pub fn sources<'a>(&'a self, reader: &'a Field) -> impl Iterator<Item = usize> + 'a {
        let names = std::iter::once(&reader.name).chain(&reader.aliases);
        names.filter_map(|name| self.positions.get(name).copied())
    }
}
