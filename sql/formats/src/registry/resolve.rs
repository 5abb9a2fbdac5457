//! Plans how the values of one writer's schema fill the columns, by the rules of Avro or Protobuf.
//!
//! The records are decoded with their own schema, and not with a reader's, because the columns need
//! not match any one version, and because neither format lets an old reader follow a rename.

use std::collections::BTreeMap;

use ottla_schema_client::Value;
use ottla_sql_dialect::{ProtobufFields, SqlType};

use super::identity::Versions;
use super::plan::{Plan, RecordPlan, Symbols};
use super::shape::{Field, Record, Shape, simple_name};
use super::{avro, value};
use crate::builder::Builder;
use crate::display;
use crate::layout::find_name;

/// The JSON of each recorded default, by the dotted path of its field.
pub type Defaults = BTreeMap<String, String>;

const NULL: &str = "null";

/// The shapes that a value has in other schemas than the writer's.
#[derive(Clone, Default)]
pub struct Known<'a> {
    /// In the schema of the declaration.
    pub declared: Option<&'a Shape>,
    /// In the subject's versions, newest first.
    pub others: Vec<&'a Shape>,
}

pub struct Resolver {
    is_protobuf: bool,
    /// Whether the subject's versions might have changed a plan.
    pub needs_history: bool,
    /// Whether the declaration's schema is known. Otherwise, a column stands for any field with its
    /// name.
    pub has_origin: bool,
    /// The identity of Protobuf fields, if it is known.
    pub fields: Option<ProtobufFields>,
    /// A Protobuf message and a column whose field depends on that.
    pub ambiguous: Option<(String, String)>,
    /// They take precedence over the defaults in the schemas.
    pub defaults: Defaults,
    /// The dotted path of the current struct, with a final dot.
    pub prefix: String,
}

type Columns = [(String, SqlType)];

impl<'a> Known<'a> {
    fn all(&self) -> impl Iterator<Item = &'a Shape> {
        self.declared.into_iter().chain(self.others.iter().copied())
    }

    fn map(&self, step: impl Fn(&'a Shape) -> Option<&'a Shape>) -> Known<'a> {
        Known {
            declared: self.declared.and_then(&step),
            others: self.others.iter().copied().filter_map(&step).collect(),
        }
    }

    fn elements(&self) -> Known<'a> {
        self.map(|it| match it {
            Shape::Array(inner) | Shape::Map(inner) => Some(inner),
            single => Some(single),
        })
    }

    /// Replaces each union with its branch for a writer's type.
    fn narrowed(&self, writer: &Field) -> Known<'a> {
        self.map(|it| match it {
            Shape::Union(branches) => branch_for(branches, writer).map(|it| &it.shape),
            other => Some(other),
        })
    }
}

impl Resolver {
    pub fn new(is_protobuf: bool) -> Resolver {
        Resolver {
            is_protobuf,
            needs_history: false,
            has_origin: false,
            fields: None,
            ambiguous: None,
            defaults: Defaults::new(),
            prefix: String::new(),
        }
    }

    /// The plan for the columns of a wrapped key or value.
    pub fn columns(&mut self, columns: &Columns, writer: &Shape, known: &Known<'_>) -> Plan {
        match writer {
            Shape::Record(record) => self.record(columns, record, &known.narrowed(&label(writer))),
            Shape::Union(branches) => {
                let plan = |it: &Field| (it.name.clone(), self.columns(columns, &it.shape, known));
                Plan::Union(branches.iter().map(plan).collect())
            }
            _ => Plan::Coerce,
        }
    }

    /// The plan for one column, or for a field or an element in one.
    pub fn value(&mut self, column: &SqlType, writer: &Shape, known: &Known<'_>) -> Plan {
        let fields = match column {
            SqlType::Struct(fields) if self.is_union(fields, writer, known) => Some(fields),
            _ => None,
        };
        let mut plan = |branch: &Field| match fields {
            Some(fields) => self.branch(fields, branch, known),
            None => self.single(column, &branch.shape, &known.narrowed(branch)),
        };
        match writer {
            Shape::Any => Plan::Coerce,
            Shape::Union(branches) => Plan::Union(
                branches
                    .iter()
                    .map(|it| (it.name.clone(), plan(it)))
                    .collect(),
            ),
            _ => plan(&label(writer)),
        }
    }

    /// Whether a struct has a field for each branch of an Avro union, and is not a record.
    fn is_union(&mut self, fields: &Columns, writer: &Shape, known: &Known<'_>) -> bool {
        let names_a_field = |shape: &Shape| fields.iter().any(|it| shape.field(&it.0).is_some());
        let mut shapes = known
            .declared
            .into_iter()
            .chain([writer])
            .chain(known.all());
        let defining = shapes.find(|it| names_a_field(it));
        self.needs_history |= defining.is_none();
        match defining {
            Some(shape) => matches!(shape, Shape::Union(_)),
            None => !self.is_protobuf && field_for(fields, &label(writer)).is_some(),
        }
    }

    fn branch(&mut self, fields: &Columns, writer: &Field, known: &Known<'_>) -> Plan {
        let mut renamed = known.all().filter_map(|it| match it {
            Shape::Union(branches) => branch_for(branches, writer),
            _ => None,
        });
        let field = renamed.find_map(|it| named_field(fields, it));
        let is_left_out = matches!(known.declared, Some(Shape::Union(all)) if field.is_none()
            && branch_for(all, writer).is_some());
        match field.or_else(|| field_for(fields, writer)) {
            _ if is_left_out => Plan::Branch(None),
            Some(field) => {
                let (name, column) = &fields[field];
                let known = known.narrowed(writer);
                let plan = self.within(name, |it| it.single(column, &writer.shape, &known));
                Plan::Branch(Some((field, plan.into())))
            }
            None => {
                self.needs_history = true;
                Plan::Reject(format!("it has no field for the branch {}", writer.name))
            }
        }
    }

    /// The plan for a value that is not a union, into a column that does not stand for one.
    fn single(&mut self, column: &SqlType, writer: &Shape, known: &Known<'_>) -> Plan {
        match (column, writer) {
            (_, Shape::Any) => Plan::Coerce,
            (_, Shape::Logical(logical)) => Plan::Logical(*logical),
            (SqlType::Struct(fields), Shape::Record(record)) => self.record(fields, record, known),
            (SqlType::Array(column), Shape::Array(writer))
            | (SqlType::Map(_, column), Shape::Map(writer)) => {
                Plan::Elements(self.value(column, writer, &known.elements()).into())
            }
            // A map is encoded as its repeated entries, so neither is one element of the other.
            (SqlType::Map(..), Shape::Array(_)) | (SqlType::Array(_), Shape::Map(_)) => {
                Plan::Coerce
            }
            (SqlType::Array(column), _) if self.is_protobuf => {
                Plan::Single(self.value(column, writer, &known.elements()).into())
            }
            (_, Shape::Array(writer)) if self.is_protobuf => {
                self.needs_history = true;
                match known.all().any(|it| !matches!(it, Shape::Array(_))) {
                    true => Plan::Last(self.value(column, writer, &known.elements()).into()),
                    false => Plan::Coerce,
                }
            }
            _ => self.scalar(column, writer, known),
        }
    }

    fn scalar(&mut self, column: &SqlType, writer: &Shape, known: &Known<'_>) -> Plan {
        use SqlType::{BigInt, Bytes, Int, String};
        // Avro resolves the underlying types, so the number keeps its unit.
        if let Some(declared) = known.declared
            && let (Shape::Ticks { unit_ns, .. }, Shape::Scalar(Int | BigInt))
            | (Shape::Scalar(Int | BigInt), Shape::Ticks { unit_ns, .. }) = (writer, declared)
            && declared.sql_type() == *column
        {
            return Plan::Ticks(*unit_ns);
        }
        let wanted = match writer {
            Shape::Scalar(own) if own == column => return Plan::Coerce,
            // Only the declaration tells which name of an enum's value its queries use.
            Shape::Enum(..) if *column == String => known.declared,
            Shape::Scalar(Int) if *column == BigInt => return Plan::Coerce,
            Shape::Scalar(_) | Shape::Enum(..) => {
                let wanted = known.all().find(|it| it.sql_type() == *column);
                let may_change = self.is_protobuf || matches!(column, String | Bytes);
                self.needs_history |= may_change && wanted.is_none();
                wanted
            }
            _ => None,
        };
        match (writer, wanted) {
            (Shape::Scalar(String | Bytes), Some(Shape::Scalar(String | Bytes))) => Plan::Utf8,
            (_, Some(wanted)) if self.is_protobuf && writer.is_varint() && wanted.is_varint() => {
                match (writer, wanted) {
                    _ if writer == wanted => Plan::Coerce,
                    (_, Shape::Scalar(_)) if *column == String => Plan::Coerce,
                    _ => Plan::Varint {
                        written: match writer {
                            Shape::Enum(_, symbols) => symbols.clone(),
                            _ => Symbols::default(),
                        },
                        wanted: wanted.clone(),
                    },
                }
            }
            _ => Plan::Coerce,
        }
    }

    fn record(&mut self, columns: &Columns, writer: &Record, known: &Known<'_>) -> Plan {
        // Protobuf's encoding has no names of messages.
        let is_protobuf = self.is_protobuf;
        let same = |it| same_record(it, writer, is_protobuf);
        let others = known.others.iter().copied().filter_map(same).collect();
        let declared = known.declared.and_then(same);
        let mut versions = Versions::new(writer, declared, others, self.fields);
        if !is_protobuf && self.has_origin {
            versions.trace_lineages();
            self.needs_history |= declared.is_none() || versions.has_other_names();
        }
        if let Some(column) = versions.ambiguous(columns) {
            self.ambiguous = Some((writer.name.clone(), column.to_owned()));
        }
        self.needs_history |= versions.has_conflict();
        let members = writer.fields.iter().map(|it| (it.name.clone(), Vec::new()));
        let mut plan = RecordPlan {
            members: members.collect(),
            numbers: versions.numbers(),
            defaults: Vec::new(),
        };
        for (index, source) in versions.sources(columns).into_iter().enumerate() {
            let (name, column) = &columns[index];
            let own = versions.own(columns, name);
            let Some(source) = source else {
                self.needs_history |= own.is_none_or(|it| it.number.is_none());
                let fields = versions.defining(columns, name);
                if let Some((value, steps)) = self.default(name, column, &fields) {
                    plan.defaults.push((index, value, steps));
                }
                continue;
            };
            let field = &writer.fields[source];
            let others = versions.counterparts(field).into_iter();
            let known = Known {
                declared: own.map(|it| &it.shape),
                others: others.map(|it| &it.shape).collect(),
            };
            let steps = self.within(name, |it| it.value(column, &field.shape, &known));
            plan.members[source].1.push((index, steps));
        }
        // One of two columns for an Avro field may stand for a later field with its alias as name.
        let fills_several = plan.members.iter().any(|(_, targets)| 1 < targets.len());
        self.needs_history |= !is_protobuf && self.has_origin && fills_several;
        // A column that goes by name may have taken the wrong one of two fields with that name.
        let is_undeclared = |(name, _): &(String, SqlType)| versions.own(columns, name).is_none();
        self.needs_history |= known.declared.is_some()
            && plan.members.iter().any(|(_, targets)| targets.len() != 1)
            && columns.iter().any(is_undeclared);
        Plan::Record(plan)
    }

    /// The value of a column that the writer lacks. `fields` are the versions of its field.
    fn default(&mut self, name: &str, of: &SqlType, fields: &[&Field]) -> Option<(Value, Plan)> {
        let mut known = Known::default();
        let field = match self.defaults.get(&format!("{}{name}", self.prefix)) {
            None => fields.first()?,
            Some(json) => {
                let Some(field) = fields.iter().find(|it| has_default(it, json)) else {
                    return Some((parse_default(json, of)?, Plan::Coerce));
                };
                known.others.extend(fields.iter().map(|it| &it.shape));
                field
            }
        };
        let value = avro::default(field.default.as_ref()?)?;
        let steps = self.within(name, |it| it.value(of, &field.shape, &known));
        Some((value, steps))
    }

    fn within(&mut self, name: &str, plan: impl FnOnce(&mut Resolver) -> Plan) -> Plan {
        let length = self.prefix.len();
        self.prefix.extend([name, "."]);
        let plan = plan(self);
        self.prefix.truncate(length);
        plan
    }
}

/// The fields of a writer's record that fill none of the columns.
pub fn unread_fields(columns: &Columns, writer: &Shape, known: &[Shape]) -> Vec<String> {
    let is_protobuf = writer.fields().iter().any(|it| it.number.is_some());
    let known = Known {
        declared: known.first(),
        others: known.iter().collect(),
    };
    let Plan::Record(plan) = Resolver::new(is_protobuf).columns(columns, writer, &known) else {
        return Vec::new();
    };
    let unread = plan.members.into_iter().filter(|it| it.1.is_empty());
    unread.map(|it| it.0).collect()
}

/// The record in `shape`, if it is a version of the writer's.
pub fn same_record<'a>(
    shape: &'a Shape,
    writer: &Record,
    ignores_names: bool,
) -> Option<&'a Record> {
    let Shape::Record(record) = shape else {
        return None;
    };
    let names = |it: &Record| -> Vec<String> {
        let names = it.aliases.iter().chain([&it.name]);
        names.map(|it| simple_name(it).to_owned()).collect()
    };
    let written = names(writer);
    (ignores_names || names(record).iter().any(|it| written.contains(it))).then_some(record)
}

/// A type as the branch that it would be in an Avro union.
fn label(shape: &Shape) -> Field {
    let name = match shape {
        Shape::Record(Record { name, .. }) | Shape::Enum(name, _) => name,
        Shape::Array(_) => "array",
        Shape::Map(_) => "map",
        Shape::Scalar(SqlType::Boolean) => "boolean",
        Shape::Scalar(SqlType::Int | SqlType::Date) => "int",
        Shape::Ticks {
            sql_type: SqlType::Time,
            unit_ns: 1_000_000,
            ..
        } => "int",
        Shape::Scalar(SqlType::BigInt) | Shape::Ticks { .. } => "long",
        Shape::Scalar(SqlType::Double) => "double",
        Shape::Scalar(SqlType::String) => "string",
        _ => "bytes",
    };
    let mut field = Field::new(name, shape.clone());
    if let Shape::Record(record) = shape {
        field.aliases.clone_from(&record.aliases);
    }
    field
}

/// The other branches that can hold a value of an Avro type, the best one first.
fn promotions(name: &str) -> &'static [&'static str] {
    match name {
        "int" => &["long", "double", "float"],
        "long" => &["int", "double", "float"],
        "float" => &["double"],
        "double" => &["float"],
        "string" => &["bytes"],
        "bytes" => &["string"],
        _ => &[],
    }
}

fn branch_for<'a>(branches: &'a [Field], writer: &Field) -> Option<&'a Field> {
    let named = |name: &str| branches.iter().find(|it| it.name == name);
    let is_written = |name: &str| {
        writer
            .names()
            .any(|it| simple_name(it) == simple_name(name))
    };
    named(&writer.name)
        .or_else(|| branches.iter().find(|it| it.names().any(is_written)))
        .or_else(|| promotions(&writer.name).iter().find_map(|it| named(it)))
}

/// The field that has a name or an alias of a branch.
fn named_field(fields: &Columns, branch: &Field) -> Option<usize> {
    let mut names = branch.names().flat_map(|it| [it, simple_name(it)]);
    names.find_map(|name| find_name(fields.iter().map(|it| it.0.as_str()), name))
}

fn field_for(fields: &Columns, branch: &Field) -> Option<usize> {
    let find = |name: &&str| find_name(fields.iter().map(|it| it.0.as_str()), name);
    named_field(fields, branch).or_else(|| promotions(&branch.name).iter().find_map(find))
}

/// The JSON of a field's default in a column of this type.
pub fn default_json(
    resolver: &mut Resolver,
    field: &Field,
    of: &SqlType,
    known: &Known<'_>,
) -> String {
    let default = field.default.as_ref().and_then(avro::default);
    let json = default.and_then(|it| shown(&it, &resolver.value(of, &field.shape, known), of));
    json.unwrap_or_else(|| NULL.to_owned())
}

fn shown(value: &Value, plan: &Plan, of: &SqlType) -> Option<String> {
    let mut builder = Builder::new(of);
    value::push(value, plan, &mut builder).ok()?;
    Some(display::json(&builder.finish().ok()?, 0))
}

/// Whether a field has a recorded default. Its type then tells how to convert that to a column's.
fn has_default(field: &Field, recorded: &str) -> bool {
    let of = field.shape.sql_type();
    default_json(&mut Resolver::new(false), field, &of, &Known::default()) == recorded
}

/// A recorded default that no version has, unless it is null or does not fit the column.
fn parse_default(recorded: &str, column: &SqlType) -> Option<Value> {
    let value = Value::from_json(recorded.as_bytes()).ok()?;
    let json = shown(&value, &Plan::Coerce, column)?;
    (json != NULL).then_some(value)
}
