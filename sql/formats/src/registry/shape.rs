//! The structure of a schema's values, in terms that all schema languages share.

use std::sync::Arc;

use ottla_sql_dialect::SqlType;

use super::logical::Logical;
use crate::error::{Converted, Invalid};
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
    /// An Avro time or timestamp, which is a count of some unit.
    Ticks {
        sql_type: SqlType,
        unit_ns: u32,
        is_local: bool,
    },
    /// A type that Kafka Connect or Debezium defines.
    Logical(Logical),
    /// An enum's full name and, in Protobuf, the numbers and names of its values.
    Enum(String, Arc<[(i32, String)]>),
    Array(Box<Shape>),
    Map(Box<Shape>),
    Record(Record),
    /// An Avro union with at least two branches other than null, by their full names.
    Union(Vec<Field>),
    /// A recursive or untyped value, which a column has as JSON text.
    Any,
}

/// An Avro record, a Protobuf message or a JSON object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The full name. A JSON object has none.
    pub name: String,
    pub aliases: Vec<String>,
    pub fields: Vec<Field>,
}

/// A field of a record, or a branch of a union.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    pub name: String,
    pub shape: Shape,
    /// The former names in Avro.
    pub aliases: Vec<String>,
    /// The number in Protobuf.
    pub number: Option<u32>,
    /// The default in Avro, unless it is null.
    pub default: Option<FieldDefault>,
    pub presence: Presence,
}

/// The texts from which `avro::default` computes the default of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldDefault {
    /// The field's definition, which refers to named types by their full names.
    pub field: String,
    /// The schema that defines those types.
    pub schema: Arc<str>,
}

/// The result of writing a field without a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The field is null or absent.
    Optional,
    /// The field cannot be null, and has its default.
    Defaulted,
    /// It is an error.
    Required,
}

impl Field {
    pub fn new(name: &str, shape: Shape) -> Field {
        Field {
            name: name.to_owned(),
            shape,
            aliases: Vec::new(),
            number: None,
            default: None,
            presence: Presence::Optional,
        }
    }

    /// The name and the aliases.
    pub fn names(&self) -> impl Iterator<Item = &str> + Clone {
        let names = std::iter::once(&self.name).chain(&self.aliases);
        names.map(String::as_str)
    }
}

impl Record {
    pub fn anonymous(fields: Vec<Field>) -> Record {
        Record {
            fields,
            ..Record::default()
        }
    }

    /// Whether Kafka Connect, ksqlDB or this program has generated it from columns. The first two,
    /// and release 0.2.0, renumber the fields in each version, so only names identify them.
    pub fn is_generated(&self) -> bool {
        let name = simple_name(&self.name);
        name.starts_with("ConnectDefault") || name.starts_with("KsqlDataSourceSchema")
    }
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
            Shape::Scalar(sql_type) | Shape::Ticks { sql_type, .. } => sql_type.clone(),
            Shape::Logical(logical) => logical.sql_type(),
            Shape::Array(element) => SqlType::Array(element.sql_type().into()),
            Shape::Map(value) => SqlType::Map(SqlType::String.into(), value.sql_type().into()),
            Shape::Record(_) | Shape::Union(_) if !self.fields().is_empty() => {
                let names = self.names().map(String::from);
                let types = self.fields().iter().map(|it| it.shape.sql_type());
                SqlType::Struct(names.zip(types).collect())
            }
            Shape::Enum(..) | Shape::Record(_) | Shape::Union(_) | Shape::Any => SqlType::String,
        }
    }

    /// Whether it is one of Protobuf's types that are one integer.
    pub fn is_varint(&self) -> bool {
        use SqlType::{BigInt, Boolean, Decimal, Int};
        matches!(
            self,
            Shape::Enum(..) | Shape::Scalar(Boolean | Int | BigInt | Decimal(20, 0))
        )
    }

    /// The fields of a record, or the branches of a union.
    pub fn fields(&self) -> &[Field] {
        match self {
            Shape::Record(Record { fields, .. }) | Shape::Union(fields) => fields,
            _ => &[],
        }
    }

    /// The names of the fields in SQL. A branch has its simple name, unless another one has too.
    fn names(&self) -> impl Iterator<Item = &str> + Clone {
        let fields = self.fields();
        let is_union = matches!(self, Shape::Union(_));
        fields.iter().map(move |Field { name, .. }| {
            let twins = fields
                .iter()
                .filter(|it| simple_name(&it.name) == simple_name(name));
            match is_union && twins.count() == 1 {
                true => simple_name(name),
                false => name.as_str(),
            }
        })
    }

    /// The field or branch for a column's name.
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.fields().get(find_name(self.names(), name)?)
    }

    /// Checks that each column has a field, whose type loses nothing of it.
    pub fn check_holds(&self, sql_type: &SqlType) -> Converted {
        let holds = match (self, sql_type) {
            (Shape::Record(_) | Shape::Union(_), SqlType::Struct(columns)) => {
                return columns.iter().try_for_each(|(name, it)| {
                    let missing = || Invalid::new("the schema has no such field");
                    let field = self.field(name).ok_or_else(missing);
                    let checked = field.and_then(|field| field.shape.check_holds(it));
                    checked.map_err(|it| it.in_field(name))
                });
            }
            (Shape::Array(inner), SqlType::Array(it))
            | (Shape::Map(inner), SqlType::Map(_, it)) => return inner.check_holds(it),
            (Shape::Scalar(SqlType::BigInt), SqlType::Int) => true,
            (Shape::Scalar(SqlType::Decimal(precision, scale)), SqlType::Decimal(p, s)) => {
                s <= scale
                    && i16::from(*p) - i16::from(*s) <= i16::from(*precision) - i16::from(*scale)
            }
            _ => !is_nested(sql_type) && self.sql_type() == *sql_type,
        };
        match holds {
            true => Ok(()),
            false => Err(Invalid::new(format!(
                "the schema has the type {} instead of {sql_type}",
                self.sql_type()
            ))),
        }
    }

    /// A required field that has no column, so that no row could be written.
    pub fn unfilled(&self, sql_type: &SqlType) -> Option<&str> {
        match (self, sql_type) {
            (Shape::Array(inner), SqlType::Array(it))
            | (Shape::Map(inner), SqlType::Map(_, it)) => inner.unfilled(it),
            (Shape::Record(record), SqlType::Struct(columns)) => {
                record.fields.iter().find_map(|field| {
                    let names = columns.iter().map(|it| it.0.as_str());
                    match find_name(names, &field.name) {
                        Some(column) => field.shape.unfilled(&columns[column].1),
                        None => (field.presence == Presence::Required).then_some(&*field.name),
                    }
                })
            }
            _ => None,
        }
    }

    /// Whether a field's name has another Protobuf number than in `earlier`.
    pub fn renumbers(&self, earlier: &Shape) -> bool {
        match (self, earlier) {
            (Shape::Array(own), Shape::Array(it)) | (Shape::Map(own), Shape::Map(it)) => {
                own.renumbers(it)
            }
            (Shape::Record(record), _) if !record.is_generated() => {
                record.fields.iter().any(|own| {
                    let earlier = earlier.fields().iter().find(|it| it.name == own.name);
                    earlier
                        .is_some_and(|it| it.number != own.number || own.shape.renumbers(&it.shape))
                })
            }
            _ => false,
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
