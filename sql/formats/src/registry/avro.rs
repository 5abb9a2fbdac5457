//! Converts between Avro schemas and types.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_schema_client::formats::BranchNames;
use ottla_schema_client::{Dependency, Format, Schema, Value};
use ottla_sql_dialect::SqlType;
use serde_json::json;

use super::logical::Logical;
use super::shape::{
    Expansion, Field, FieldDefault, Presence, Record, Shape, UNSIZED_DECIMAL, simple_name,
};
use crate::error::{Error, Result};

/// The name that ksqlDB gives its records. Avro's compatibility rules compare names, so a query
/// that moves here can keep its subject.
const RECORD_NAME: &str = "io.confluent.ksql.avro_schemas.KsqlDataSourceSchema";

pub fn shape(schema: &Schema, has_connect_types: bool) -> Result<Shape> {
    let text = schema.formatted("resolved").unwrap_or_default();
    let root = Value::from_json(text.as_bytes()).map_err(Error::new)?;
    let mut converter = Converter {
        text: text.into(),
        has_connect_types,
        ..Converter::default()
    };
    converter.collect(&root, "");
    Ok(converter.shape(&root, ""))
}

/// The value of a field's default. Registries accept defaults that do not match their type, and
/// those have none.
pub fn default(default: &FieldDefault) -> Option<Value> {
    let types = [Dependency {
        name: "types".to_owned(),
        text: default.schema.to_string(),
    }];
    let record = |fields: &str| {
        let text = format!(r#"{{"type":"record","name":"OttlaDefault","fields":[{fields}]}}"#);
        Schema::parse_stored(Format::Avro, &text, &types).ok()
    };
    // Avro's own resolution applies the logical types, which the JSON of a default ignores.
    let reader = record(&default.field)?;
    let value = record("")?.decode_named(&[], Some(&reader), BranchNames::Always);
    value.ok()?.get("value").cloned()
}

#[derive(Default)]
struct Converter<'a> {
    /// The schema, with its references inlined.
    text: Arc<str>,
    /// The named types, by their full names.
    definitions: HashMap<String, &'a Value>,
    expansion: Expansion,
    has_connect_types: bool,
}

impl<'a> Converter<'a> {
    fn collect(&mut self, of: &'a Value, namespace: &str) {
        let name = defined_name(of, namespace);
        let namespace = name.as_deref().map_or(namespace, namespace_of);
        let fields = items(of.get("fields"))
            .iter()
            .filter_map(|it| it.get("type"));
        let children = fields.chain(of.get("items")).chain(of.get("values"));
        for child in children.chain(items(Some(of))) {
            self.collect(child, namespace);
        }
        self.definitions.extend(name.map(|it| (it, of)));
    }

    /// The full name and the definition of a named type, or of a reference to one.
    fn resolve(&self, of: &'a Value, namespace: &str) -> Option<(String, &'a Value)> {
        if let Some(name) = defined_name(of, namespace) {
            return Some((name, of));
        }
        let name = kind(of)?;
        let mut candidates = [qualified(name, namespace), name.to_owned()].into_iter();
        candidates.find_map(|name| self.definitions.get(&name).map(|it| (name, *it)))
    }

    fn shape(&mut self, of: &'a Value, namespace: &str) -> Shape {
        if let Value::Array(branches) = of {
            return self.union(branches, namespace);
        }
        let (name, of) = self.resolve(of, namespace).unwrap_or((String::new(), of));
        let namespace = if name.is_empty() {
            namespace
        } else {
            namespace_of(&name)
        };
        if let Some(logical) = self.logical(of) {
            return Shape::Logical(logical);
        } else if let Some(shape) = scalar(of) {
            return shape;
        } else if kind(of) == Some("enum") {
            return Shape::Enum(name, Arc::default());
        } else if !self.expansion.enter(&name) {
            return Shape::Any;
        }
        let mut child =
            |it: Option<&'a Value>| it.map_or(Shape::Any, |it| self.shape(it, namespace));
        let shape = match kind(of) {
            Some("array") => Shape::Array(child(of.get("items")).into()),
            Some("map") => Shape::Map(child(of.get("values")).into()),
            Some("record" | "error") => {
                let fields = items(of.get("fields")).iter();
                Shape::Record(Record {
                    name: name.clone(),
                    aliases: aliases(of),
                    fields: fields.map(|it| self.field(it, namespace)).collect(),
                })
            }
            _ => Shape::Any,
        };
        self.expansion.leave();
        shape
    }

    /// Converters give Connect's own types a `logicalType` too, which Avro has applied already.
    fn logical(&self, of: &Value) -> Option<Logical> {
        let applies = self.has_connect_types && of.get("logicalType").is_none();
        Logical::named(string(of, "connect.name").filter(|_| applies)?)
    }

    fn field(&mut self, of: &'a Value, namespace: &str) -> Field {
        let of_type = of.get("type").unwrap_or(&Value::Null);
        let mut branches = items(Some(of_type)).iter().chain([of_type]);
        let is_nullable = branches.any(|it| kind(it) == Some("null"));
        let default = of.get("default").filter(|it| **it != Value::Null);
        let default = default.map(|default| {
            let of_type = self.referring(of_type, namespace).to_json();
            let default = default.to_json();
            FieldDefault {
                field: format!(r#"{{"name":"value","type":{of_type},"default":{default}}}"#),
                schema: self.text.clone(),
            }
        });
        let name = string(of, "name").unwrap_or_default();
        Field {
            aliases: aliases(of),
            presence: match (is_nullable, &default) {
                (true, _) => Presence::Optional,
                (false, Some(_)) => Presence::Defaulted,
                (false, None) => Presence::Required,
            },
            default,
            ..Field::new(name, self.shape(of_type, namespace))
        }
    }

    /// The same type with the full names of its named types, in place of their definitions.
    fn referring(&self, of: &'a Value, namespace: &str) -> Value {
        match (self.resolve(of, namespace), of) {
            (Some((name, _)), _) => Value::String(name),
            (None, Value::Array(branches)) => {
                let branches = branches.iter().map(|it| self.referring(it, namespace));
                Value::Array(branches.collect())
            }
            (None, Value::Object(members)) => {
                let members = members.iter().map(|(name, it)| match name.as_str() {
                    "items" | "values" => (name.clone(), self.referring(it, namespace)),
                    _ => (name.clone(), it.clone()),
                });
                Value::Object(members.collect())
            }
            (None, _) => of.clone(),
        }
    }

    fn union(&mut self, branches: &'a [Value], namespace: &str) -> Shape {
        let branches = branches.iter().filter(|it| kind(it) != Some("null"));
        let branches = branches.map(|it| {
            let primitive = || (kind(it).unwrap_or_default().to_owned(), it);
            let (name, definition) = self.resolve(it, namespace).unwrap_or_else(primitive);
            Field {
                aliases: aliases(definition),
                ..Field::new(&name, self.shape(it, namespace))
            }
        });
        let mut branches: Vec<_> = branches.collect();
        match branches.len() {
            0 => Shape::Any,
            1 => branches.remove(0).shape,
            _ => Shape::Union(branches),
        }
    }
}

fn aliases(of: &Value) -> Vec<String> {
    let names = items(of.get("aliases")).iter().filter_map(kind);
    names.map(String::from).collect()
}

fn scalar(of: &Value) -> Option<Shape> {
    let number = |name| match of.get(name) {
        Some(Value::Int(number)) => *number,
        _ => 0,
    };
    let logical = string(of, "logicalType").unwrap_or_default();
    if let Some(ticks) = ticks(kind(of)?, logical) {
        return Some(ticks);
    }
    Some(Shape::Scalar(match (kind(of)?, logical) {
        ("boolean", _) => SqlType::Boolean,
        ("int", "date") => SqlType::Date,
        ("int", _) => SqlType::Int,
        ("long", _) => SqlType::BigInt,
        ("float" | "double", _) => SqlType::Double,
        ("string", _) => SqlType::String,
        ("bytes" | "fixed", "decimal") if 0 < number("precision") => {
            return Some(Shape::decimal(number("precision"), number("scale")));
        }
        ("bytes", "big-decimal") => UNSIZED_DECIMAL,
        ("fixed", "uuid") if number("size") == 16 => SqlType::String,
        ("fixed", "duration") if number("size") == 12 => {
            let fields = ["months", "days", "milliseconds"];
            let fields = fields.map(|it| Field::new(it, Shape::Scalar(SqlType::BigInt)));
            return Some(Shape::Record(Record::anonymous(fields.into())));
        }
        ("bytes" | "fixed", _) => SqlType::Bytes,
        _ => return None,
    }))
}

fn ticks(kind: &str, logical: &str) -> Option<Shape> {
    let (name, unit) = logical.rsplit_once('-')?;
    let sql_type = match (kind, name, unit) {
        ("int", "time", "millis") | ("long", "time", "micros") => SqlType::Time,
        ("long", "timestamp" | "local-timestamp", _) => SqlType::Timestamp,
        _ => return None,
    };
    let unit_ns = match unit {
        "millis" => 1_000_000,
        "micros" => 1000,
        "nanos" => 1,
        _ => return None,
    };
    Some(Shape::Ticks {
        sql_type,
        unit_ns,
        is_local: name == "local-timestamp",
    })
}

fn string<'a>(of: &'a Value, member: &str) -> Option<&'a str> {
    match of.get(member)? {
        Value::String(text) => Some(text),
        _ => None,
    }
}

fn items(of: Option<&Value>) -> &[Value] {
    match of {
        Some(Value::Array(items)) => items,
        _ => &[],
    }
}

/// The word that names a type: a primitive one, "record" and so on, or a reference.
fn kind(of: &Value) -> Option<&str> {
    match of {
        Value::String(name) => Some(name),
        _ => string(of, "type"),
    }
}

fn defined_name(of: &Value, enclosing: &str) -> Option<String> {
    let is_named = matches!(kind(of)?, "record" | "error" | "enum" | "fixed");
    let name = string(of, "name").filter(|_| is_named)?;
    Some(qualified(
        name,
        string(of, "namespace").unwrap_or(enclosing),
    ))
}

fn qualified(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.trim_start_matches('.').to_owned(),
        false => format!("{namespace}.{name}"),
    }
}

fn namespace_of(name: &str) -> &str {
    name.rsplit_once('.').map_or("", |it| it.0)
}

/// A schema in which every field and element is nullable.
pub fn text(sql_type: &SqlType, full_name: Option<&str>) -> String {
    let name = full_name.unwrap_or(RECORD_NAME);
    schema(sql_type, name, &mut HashSet::new()).to_string()
}

fn schema(sql_type: &SqlType, name: &str, taken: &mut HashSet<String>) -> serde_json::Value {
    let mut name = name.to_owned();
    // The paths `A_B` and `A->B` would give two records the same name.
    while matches!(sql_type, SqlType::Struct(_)) && !taken.insert(name.clone()) {
        name.push('_');
    }
    let mut nullable = |of: &SqlType, name: &str| json!(["null", schema(of, name, taken)]);
    match sql_type {
        SqlType::Boolean => json!("boolean"),
        SqlType::Int => json!("int"),
        SqlType::BigInt => json!("long"),
        SqlType::Double => json!("double"),
        SqlType::String => json!("string"),
        SqlType::Bytes => json!("bytes"),
        SqlType::Decimal(precision, scale) => {
            json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
        }
        SqlType::Date => json!({"type": "int", "logicalType": "date"}),
        SqlType::Time => json!({"type": "int", "logicalType": "time-millis"}),
        SqlType::Timestamp => json!({"type": "long", "logicalType": "timestamp-millis"}),
        SqlType::Array(element) => json!({"type": "array", "items": nullable(element, &name)}),
        SqlType::Map(_, value) => json!({"type": "map", "values": nullable(value, &name)}),
        SqlType::Struct(fields) => {
            let fields = fields.iter().map(|(field, sql_type)| {
                let of = nullable(sql_type, &format!("{name}_{field}"));
                json!({"name": field, "type": of, "default": null})
            });
            let fields: Vec<_> = fields.collect();
            let namespace = namespace_of(&name);
            let name = simple_name(&name);
            json!({"type": "record", "name": name, "namespace": namespace, "fields": fields})
        }
    }
}
