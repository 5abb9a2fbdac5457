//! The structure of a schema's values, in terms that all schema languages share.

use ottla_sql_dialect::SqlType;

use crate::layout::{find_name, is_nested};

/// The nesting and the number of the types in a shape. A short schema can describe an exponential
/// number of them by reusing named types. Beyond these limits, values are JSON text.
const MAX_DEPTH: usize = 32;
const MAX_TYPES: usize = 10_000;

/// The type of a decimal whose schema has no precision.
pub const UNSIZED_DECIMAL: SqlType = SqlType::Decimal(38, 9);

/// The values that a schema, or a part of it, allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    Scalar(SqlType),
    /// An Avro timestamp without a time zone.
    LocalTimestamp,
    Array(Box<Shape>),
    Map(Box<Shape>),
    Record(Vec<(String, Shape)>),
    /// An Avro union with at least two branches other than null, by their full names.
    Union(Vec<(String, Shape)>),
    /// A recursive or untyped value, which a column has as JSON text.
    Any,
}

impl Shape {
    /// A decimal, or its text if SQL has too few digits for it.
    pub fn decimal(precision: i128, scale: i128) -> Shape {
        Shape::Scalar(match (precision, scale) {
            (1..=38, 0..) if scale <= precision => SqlType::Decimal(precision as u8, scale as i8),
            _ => SqlType::String,
        })
    }

    pub fn sql_type(&self) -> SqlType {
        match self {
            Shape::Scalar(sql_type) => sql_type.clone(),
            Shape::LocalTimestamp => SqlType::Timestamp,
            Shape::Array(element) => SqlType::Array(element.sql_type().into()),
            Shape::Map(value) => SqlType::Map(SqlType::String.into(), value.sql_type().into()),
            Shape::Record(fields) | Shape::Union(fields) if !fields.is_empty() => {
                let names = self.names().map(String::from);
                SqlType::Struct(names.zip(fields.iter().map(|it| it.1.sql_type())).collect())
            }
            Shape::Record(_) | Shape::Union(_) | Shape::Any => SqlType::String,
        }
    }

    /// The names of the fields in SQL. A branch has its simple name, unless another one has too.
    fn names(&self) -> impl Iterator<Item = &str> + Clone {
        let (fields, is_union) = match self {
            Shape::Record(fields) => (&fields[..], false),
            Shape::Union(branches) => (&branches[..], true),
            _ => (&[][..], false),
        };
        fields.iter().map(move |(name, _)| {
            let twins = fields
                .iter()
                .filter(|it| simple_name(&it.0) == simple_name(name));
            match is_union && twins.count() == 1 {
                true => simple_name(name),
                false => name.as_str(),
            }
        })
    }

    /// The field or branch for a column's name.
    pub fn field(&self, name: &str) -> Option<&(String, Shape)> {
        let (Shape::Record(fields) | Shape::Union(fields)) = self else {
            return None;
        };
        fields.get(find_name(self.names(), name)?)
    }

    /// Whether each column has a field, whose type loses nothing of it.
    pub fn can_hold(&self, sql_type: &SqlType) -> bool {
        match (self, sql_type) {
            (Shape::Record(_) | Shape::Union(_), SqlType::Struct(columns)) => columns
                .iter()
                .all(|(name, it)| self.field(name).is_some_and(|field| field.1.can_hold(it))),
            (Shape::Array(element), SqlType::Array(it)) => element.can_hold(it),
            (Shape::Map(value), SqlType::Map(_, it)) => value.can_hold(it),
            (Shape::Scalar(SqlType::BigInt), SqlType::Int) => true,
            (Shape::Scalar(SqlType::Decimal(precision, scale)), SqlType::Decimal(p, s)) => {
                s <= scale
                    && i16::from(*p) - i16::from(*s) <= i16::from(*precision) - i16::from(*scale)
            }
            _ => !is_nested(sql_type) && self.sql_type() == *sql_type,
        }
    }
}

/// An Avro name without its namespace.
pub fn simple_name(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Ends the conversion of a schema at recursion and at the limits.
#[derive(Default)]
pub struct Expansion {
    /// The types that are being converted. An anonymous one has the empty name.
    enclosing: Vec<String>,
    types: usize,
}

impl Expansion {
    /// Whether the caller may convert this type, and must then call `leave`.
    pub fn enter(&mut self, name: &str) -> bool {
        self.types += 1;
        let is_recursive = !name.is_empty() && self.enclosing.iter().any(|it| it == name);
        let is_allowed =
            !is_recursive && self.enclosing.len() < MAX_DEPTH && self.types < MAX_TYPES;
        self.enclosing.extend(is_allowed.then(|| name.to_owned()));
        is_allowed
    }

    pub fn leave(&mut self) {
        self.enclosing.pop();
    }
}
