//! Converts between JSON schemas and types.
//!
//! Kafka Connect's annotations mark the types that JSON lacks, as they do in ksqlDB's schemas.

use ottla_schema_client::{Dependency, Schema, Value};
use ottla_sql_dialect::SqlType;

use super::shape::{Expansion, Field, Record, Shape, UNSIZED_DECIMAL};
use crate::error::{Error, Result};

const CONNECT: &str = "org.apache.kafka.connect.data.";

pub fn shape(schema: &Schema, dependencies: &[Dependency]) -> Result<Shape> {
    let texts = dependencies
        .iter()
        .map(|it| (it.name.as_str(), it.text.as_str()));
    let mut documents = Vec::new();
    for (name, text) in [("", schema.canonical())].into_iter().chain(texts) {
        let document = Value::from_stored_json(text.as_bytes()).map_err(Error::new)?;
        documents.push((name, document));
    }
    let mut converter = Converter {
        documents: &documents,
        expansion: Expansion::default(),
    };
    Ok(converter.reference("#", ""))
}

struct Converter<'a> {
    /// The schema, with the empty name, and those that it references.
    documents: &'a [(&'a str, Value)],
    expansion: Expansion,
}

impl Converter<'_> {
    /// Follows a `$ref` in `document`.
    fn reference(&mut self, target: &str, document: &str) -> Shape {
        let (name, pointer) = target.split_once('#').unwrap_or((target, ""));
        let name = if name.is_empty() { document } else { name };
        let root = self.documents.iter().find(|it| it.0 == name);
        let mut steps = pointer.split('/').skip(1);
        let step = |of, step: &str| Value::get(of, &step.replace("~1", "/").replace("~0", "~"));
        let found = root.and_then(|it| steps.try_fold(&it.1, step));
        match found.filter(|_| pointer.is_empty() || pointer.starts_with('/')) {
            Some(of) => self.nested(of, name, &format!("{name}#{pointer}")),
            None => Shape::Any,
        }
    }

    fn nested(&mut self, of: &Value, document: &str, name: &str) -> Shape {
        if !self.expansion.enter(name) {
            return Shape::Any;
        }
        let shape = self.shape(of, document);
        self.expansion.leave();
        shape
    }

    fn shape(&mut self, of: &Value, document: &str) -> Shape {
        if let Some(Value::String(target)) = of.get("$ref") {
            return self.reference(target, document);
        }
        let mut child =
            |it: Option<&Value>| it.map_or(Shape::Any, |it| self.nested(it, document, ""));
        let own = match (kind(of), of.get("properties")) {
            (Some("object") | None, Some(Value::Object(fields))) if !fields.is_empty() => {
                let fields = fields
                    .iter()
                    .map(|it| Field::new(&it.0, child(Some(&it.1))));
                Shape::Record(Record::anonymous(fields.collect()))
            }
            (Some("object"), _) => match of.get("additionalProperties") {
                values @ Some(Value::Object(_)) => Shape::Map(child(values).into()),
                _ => Shape::Any,
            },
            (Some("array"), _) => Shape::Array(child(of.get("items")).into()),
            (Some(kind), _) => return scalar(kind, of),
            (None, _) => Shape::Any,
        };
        let alternatives = items(of.get("oneOf").or(of.get("anyOf"))).iter();
        let alternatives = alternatives.filter(|it| kind(it) != Some("null"));
        let alternatives: Vec<_> = alternatives.map(|it| child(Some(it))).collect();
        let only =
            (alternatives.first()).filter(|first| alternatives.iter().all(|it| it == *first));
        let parts = items(of.get("allOf")).iter().map(|it| child(Some(it)));
        parts.chain(only.cloned()).fold(own, intersect)
    }
}

/// The shape of the values that match two schemas.
fn intersect(first: Shape, second: Shape) -> Shape {
    match (first, second) {
        (Shape::Record(mut record), Shape::Record(Record { mut fields, .. })) => {
            fields.retain(|new| record.fields.iter().all(|it| it.name != new.name));
            record.fields.append(&mut fields);
            Shape::Record(record)
        }
        (Shape::Any, only) | (only, _) => only,
    }
}

fn items(of: Option<&Value>) -> &[Value] {
    match of {
        Some(Value::Array(items)) => items,
        _ => &[],
    }
}

fn string(of: Option<&Value>) -> Option<&str> {
    match of? {
        Value::String(text) => Some(text),
        _ => None,
    }
}

/// The schema's only type besides null.
fn kind(of: &Value) -> Option<&str> {
    let names = items(of.get("type"))
        .iter()
        .filter_map(|it| string(Some(it)));
    match names.filter(|it| *it != "null").collect::<Vec<_>>()[..] {
        [] => string(of.get("type")),
        [only] => Some(only),
        ["integer", "number"] | ["number", "integer"] => Some("number"),
        _ => Some("mixed"),
    }
}

fn scalar(kind: &str, of: &Value) -> Shape {
    let logical = string(of.get("title")).and_then(|it| it.strip_prefix(CONNECT));
    let parameter = |name| {
        string(of.get("connect.parameters")?.get(name))?
            .parse()
            .ok()
    };
    Shape::Scalar(match (kind, logical, string(of.get("connect.type"))) {
        ("boolean", ..) => SqlType::Boolean,
        ("integer", Some("Date"), _) => SqlType::Date,
        ("integer", Some("Time"), _) => SqlType::Time,
        ("integer", Some("Timestamp"), _) => SqlType::Timestamp,
        ("integer", _, Some("int8" | "int16" | "int32")) => SqlType::Int,
        ("integer", ..) => SqlType::BigInt,
        ("number", Some("Decimal"), _) => {
            let precision = parameter("connect.decimal.precision").unwrap_or(38);
            match parameter("scale") {
                Some(scale) => return Shape::decimal(precision, scale),
                None => UNSIZED_DECIMAL,
            }
        }
        ("number", ..) => SqlType::Double,
        ("string", _, Some("bytes")) => SqlType::Bytes,
        ("string", ..) => SqlType::String,
        _ => return Shape::Any,
    })
}

/// A schema for a type. Only an object gets the title, which marks the type of a date or a decimal.
pub fn titled(sql_type: &SqlType, title: Option<&str>) -> String {
    let text = text(sql_type);
    match (title, sql_type) {
        (Some(title), SqlType::Struct(_)) => {
            let title = serde_json::Value::from(title);
            format!(r#"{{"title":{title},{}"#, &text[1..])
        }
        _ => text,
    }
}

/// A schema in which every field and element is nullable. It is text, because `serde_json` would
/// sort the properties, whose order is that of the columns.
fn text(sql_type: &SqlType) -> String {
    let nullable = |it: &SqlType| format!(r#"{{"oneOf":[{{"type":"null"}},{}]}}"#, text(it));
    let simple = |kind, connect| format!(r#"{{"type":"{kind}","connect.type":"{connect}"}}"#);
    let temporal = |title, connect| {
        format!(r#"{{"type":"integer","title":"{CONNECT}{title}","connect.type":"{connect}"}}"#)
    };
    match sql_type {
        SqlType::Boolean => r#"{"type":"boolean"}"#.into(),
        SqlType::String => r#"{"type":"string"}"#.into(),
        SqlType::Int => simple("integer", "int32"),
        SqlType::BigInt => simple("integer", "int64"),
        SqlType::Double => simple("number", "float64"),
        SqlType::Bytes => simple("string", "bytes"),
        SqlType::Date => temporal("Date", "int32"),
        SqlType::Time => temporal("Time", "int32"),
        SqlType::Timestamp => temporal("Timestamp", "int64"),
        SqlType::Decimal(precision, scale) => {
            let parameters =
                format!(r#""scale":"{scale}","connect.decimal.precision":"{precision}""#);
            let members =
                format!(r#""connect.type":"bytes","connect.parameters":{{{parameters}}}"#);
            format!(r#"{{"type":"number","title":"{CONNECT}Decimal",{members}}}"#)
        }
        SqlType::Array(element) => format!(r#"{{"type":"array","items":{}}}"#, nullable(element)),
        SqlType::Map(_, value) => {
            let values = nullable(value);
            format!(r#"{{"type":"object","connect.type":"map","additionalProperties":{values}}}"#)
        }
        SqlType::Struct(fields) => {
            let name = |it: &String| serde_json::Value::from(it.as_str());
            let fields = fields
                .iter()
                .map(|it| format!("{}:{}", name(&it.0), nullable(&it.1)));
            let fields = fields.collect::<Vec<_>>().join(",");
            // Only a closed object may gain a property under the default compatibility level.
            format!(r#"{{"type":"object","properties":{{{fields}}},"additionalProperties":false}}"#)
        }
    }
}
