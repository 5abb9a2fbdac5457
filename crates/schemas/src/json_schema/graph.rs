//! A compiled schema, in which the differences between drafts are gone.
//!
//! Every node is one kind of constraint; a subschema with several kinds is a [`Node::All`].
//! Every cycle passes through a property or an item, so it consumes part of the value.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::number::Number;
use super::pattern::Pattern;
use crate::value::Value;

/// The index of a node.
pub type Id = usize;
/// The schema that allows every value.
pub const ANYTHING: Id = 0;
/// The schema that allows no value.
pub const NOTHING: Id = 1;

/// A schema and everything that it references.
#[derive(Debug, Default, PartialEq)]
pub struct Graph {
    /// The schema itself.
    pub root: Id,
    /// All subschemas, starting with [`ANYTHING`] and [`NOTHING`].
    pub nodes: Vec<Node>,
    /// For each node, the resource that contains it: a document, or a subschema with an `$id`.
    pub resources: Vec<usize>,
    /// The dynamic anchors, by name and resource. `$recursiveAnchor` has the empty name.
    pub dynamic_anchors: BTreeMap<String, BTreeMap<usize, Id>>,
    /// The distinct regular expressions, which [`Rules`] refer to by index.
    pub patterns: Vec<Pattern>,
}

/// One constraint.
#[derive(Debug, PartialEq)]
pub enum Node {
    /// `true` or `false`.
    Constant(bool),
    /// `$ref`. With the name of a dynamic anchor, it is `$dynamicRef` or `$recursiveRef`.
    Ref(Id, Option<String>),
    /// `allOf`.
    All(Vec<Id>),
    /// `anyOf`.
    Any(Vec<Id>),
    /// `oneOf`.
    One(Vec<Id>),
    /// `not`.
    Not(Id),
    /// `if`, `then` and `else`.
    If([Id; 3]),
    /// A schema with `unevaluatedProperties` or `unevaluatedItems`.
    Unevaluated {
        /// The schema's other keywords.
        inner: Id,
        /// Applies to the properties that `inner` does not mention.
        properties: Option<Id>,
        /// Applies to the items that `inner` does not mention.
        items: Option<Id>,
    },
    /// All other keywords.
    Rules(Box<Rules>),
}

impl Node {
    /// The nodes that apply to the same value as this one.
    pub fn in_place(&self) -> Vec<Id> {
        match self {
            Node::Constant(_) => Vec::new(),
            Node::Ref(id, _) | Node::Not(id) | Node::Unevaluated { inner: id, .. } => vec![*id],
            Node::All(ids) | Node::Any(ids) | Node::One(ids) => ids.clone(),
            Node::If(ids) => ids.to_vec(),
            Node::Rules(rules) => rules.dependent_schemas.values().copied().collect(),
        }
    }
}

/// The keywords that constrain one type of value. Fields are named after their keywords.
#[derive(Debug, Default, PartialEq)]
pub struct Rules {
    pub types: Option<Types>,
    /// `enum` and `const`, by their JSON text.
    pub values: Option<BTreeMap<String, Value>>,
    pub minimum: Option<Bound>,
    pub maximum: Option<Bound>,
    pub multiple_of: Option<Number>,
    pub length: Count,
    pub pattern: Option<usize>,
    pub item_count: Count,
    pub prefix_items: Vec<Id>,
    /// Applies to the items after `prefix_items`.
    pub items: Option<Id>,
    pub unique_items: bool,
    pub contains: Option<Contains>,
    pub property_count: Count,
    pub properties: BTreeMap<String, Id>,
    /// The properties that have a `default`.
    pub defaults: BTreeSet<String>,
    pub pattern_properties: Vec<(usize, Id)>,
    pub additional_properties: Option<Id>,
    pub property_names: Option<Id>,
    pub required: BTreeSet<String>,
    pub dependent_required: BTreeMap<String, BTreeSet<String>>,
    pub dependent_schemas: BTreeMap<String, Id>,
}

/// `contains`, with `minContains` and `maxContains`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Contains {
    pub schema: Id,
    pub count: Count,
    /// Whether `unevaluatedItems` skips the matching items, as it does since 2020-12.
    pub evaluates: bool,
}

/// Inclusive limits on a size.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Count {
    pub min: usize,
    pub max: Option<usize>,
}

/// A lower or an upper limit on a number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bound {
    pub limit: Number,
    pub exclusive: bool,
    /// The side of the limit on which valid numbers are.
    pub side: Ordering,
}

impl Bound {
    /// Whether the number is within the bound.
    pub fn allows(self, number: Number) -> bool {
        let order = number.compare(self.limit);
        order == self.side || (order.is_eq() && !self.exclusive)
    }

    /// Whether this bound allows all that `other` allows.
    pub fn covers(self, other: Bound) -> bool {
        self.allows(other.limit) || (other.exclusive && other.limit.compare(self.limit).is_eq())
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match (self.side, self.exclusive) {
            (Ordering::Greater, false) => "at least",
            (Ordering::Greater, true) => "more than",
            (_, false) => "at most",
            (_, true) => "less than",
        };
        write!(f, "{words} {}", self.limit)
    }
}

/// A set of JSON types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Types(u8);

impl Types {
    pub const OBJECT: Types = Types(1);
    pub const ARRAY: Types = Types(2);
    pub const STRING: Types = Types(4);
    pub const INTEGER: Types = Types(8);
    pub const FRACTION: Types = Types(16);
    pub const NUMBER: Types = Types(8 | 16);
    pub const BOOLEAN: Types = Types(32);
    pub const NULL: Types = Types(64);
    pub const ALL: Types = Types(127);
    pub const NONE: Types = Types(0);

    const NAMES: [(&str, &str, Types); 7] = [
        ("object", "an object", Types::OBJECT),
        ("array", "an array", Types::ARRAY),
        ("string", "a string", Types::STRING),
        ("number", "a number", Types::NUMBER),
        ("integer", "an integer", Types::INTEGER),
        ("boolean", "a boolean", Types::BOOLEAN),
        ("null", "null", Types::NULL),
    ];

    /// The type with this name in the `type` keyword.
    pub fn named(name: &str) -> Option<Types> {
        Types::NAMES.iter().find(|it| it.0 == name).map(|it| it.2)
    }

    /// The type of a JSON value.
    pub fn of(value: &Value) -> Types {
        match value {
            Value::Object(_) => Types::OBJECT,
            Value::Array(_) => Types::ARRAY,
            Value::Float(it) if it.fract() != 0.0 => Types::FRACTION,
            Value::Number(text) if text.contains("e-") => Types::FRACTION,
            Value::Int(_) | Value::Float(_) | Value::Number(_) => Types::INTEGER,
            Value::Bool(_) => Types::BOOLEAN,
            Value::Null => Types::NULL,
            _ => Types::STRING,
        }
    }

    /// The union.
    pub fn or(self, other: Types) -> Types {
        Types(self.0 | other.0)
    }

    /// The intersection.
    pub fn and(self, other: Types) -> Types {
        Types(self.0 & other.0)
    }

    /// Whether `other` is a subset.
    pub fn has(self, other: Types) -> bool {
        self.and(other) == other
    }

    /// The single types in the set. Integers are part of the numbers, if the set has all of those.
    pub fn split(self) -> impl Iterator<Item = Types> {
        let types = Types::NAMES.into_iter().map(|it| it.2);
        types.filter(move |it| self.has(*it) && (*it != Types::INTEGER || !self.has(Types::NUMBER)))
    }
}

impl fmt::Display for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Types::ALL {
            return f.write_str("any type");
        }
        let listed = Types::NAMES
            .iter()
            .filter(|it| self.split().any(|one| one == it.2));
        f.write_str(&listed.map(|it| it.1).collect::<Vec<_>>().join(" or "))
    }
}

/// The first few values of an `enum`, for a message.
pub fn list<'a>(texts: impl Iterator<Item = &'a String>) -> String {
    let shown = texts.take(11).enumerate().map(|(index, text)| match index {
        10 => "...".into(),
        _ => shorten(text),
    });
    shown.collect::<Vec<_>>().join(", ")
}

/// The start of a text, for a message.
pub fn shorten(text: &str) -> String {
    let mut short = String::new();
    for (index, it) in text.chars().enumerate() {
        match it {
            _ if index == 100 => return short + "...",
            _ if it.is_control() => short.extend(it.escape_debug()),
            _ => short.push(it),
        }
    }
    short
}
