//! Tests of the Avro format, through its interface.

mod evolution;
mod java;
mod json_encoding;
mod limits;
mod reports;
mod schemas;
mod values;

use super::Avro;
use crate::error::Error;
use crate::options::{BranchNames, BytesText};
use crate::value::Value;
use crate::{Format, Schema};

impl Avro {
    fn decode(&self, payload: &[u8], reader: Option<&Avro>) -> Result<Value, Error> {
        self.read(payload, reader.unwrap_or(self), BranchNames::Never, false)
    }
}

/// Parses a schema that has single quotes in place of double ones.
fn schema(text: &str) -> Avro {
    Avro::parse(&text.replace('\'', "\""), &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn rejection(text: &str) -> String {
    let parsed = Schema::parse(Format::Avro, &text.replace('\'', "\""), &[]);
    parsed.map(drop).unwrap_err().to_string()
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

fn json(text: &str) -> Value {
    Value::from_json(text.replace('\'', "\"").as_bytes()).unwrap()
}

fn unhex(text: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

fn encoded(schema: &Avro, value: &Value) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    let result = schema.encode(value, BytesText::Readable, &mut out);
    assert!(result.is_ok() || out.is_empty());
    result.map(|_| out).map_err(|it| it.to_string())
}

#[track_caller]
fn assert_contains(text: impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "{text:?} does not contain {part:?}");
}
