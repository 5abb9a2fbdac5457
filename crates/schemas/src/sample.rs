//! Sample values, with which a form shows what a schema expects.
//!
//! A schema can be recursive, or use a type so often that one value has billions of parts. A sample
//! therefore has a limited size, and beyond it takes the smallest value that a type allows.

use crate::value::Value;

/// From this depth on, collections are empty and optional parts are left out.
const FULL_DEPTH: usize = 4;
const MAX_DEPTH: usize = 32;
const MAX_PARTS: usize = 1000;

pub const TIMESTAMP: &str = "2026-01-31T09:00:00Z";

#[derive(Default)]
pub struct Size {
    depth: usize,
    parts: usize,
}

impl Size {
    /// Whether the sample should include a part that the schema does not require.
    pub fn allows_optional(&self) -> bool {
        self.depth < FULL_DEPTH && self.parts < MAX_PARTS / 2
    }

    /// Builds one part. Beyond the limits it is null, even if the schema requires more.
    pub fn part(&mut self, build: impl FnOnce(&mut Size) -> Value) -> Value {
        self.parts += 1;
        if MAX_DEPTH <= self.depth || MAX_PARTS < self.parts {
            return Value::Null;
        }
        self.depth += 1;
        let value = build(self);
        self.depth -= 1;
        value
    }

    /// An object with a part for each member, until the sample is full.
    pub fn object<'a, T>(
        &mut self,
        members: impl IntoIterator<Item = (&'a str, T)>,
        build: impl Fn(T, &mut Size) -> Value,
    ) -> Value {
        let mut built = Vec::new();
        for (name, member) in members {
            if MAX_PARTS <= self.parts {
                break;
            }
            built.push((name.to_owned(), self.part(|size| build(member, size))));
        }
        Value::Object(built)
    }
}

pub fn text(text: &str) -> Value {
    Value::String(text.to_owned())
}

#[cfg(test)]
mod tests {
    use crate::{Format, Schema, Value};

    /// Checks that the schema accepts its sample as JSON.
    fn sample(format: Format, text: &str) -> String {
        let schema = Schema::parse(format, text, &[]).unwrap();
        let json = schema.sample().unwrap().to_json();
        let value = Value::from_json(json.as_bytes()).unwrap();
        schema.encode(&value, None, &mut Vec::new()).expect(&json);
        json
    }

    #[test]
    fn avro_sample_is_valid() {
        let json = sample(
            Format::Avro,
            r#"{"type": "record", "name": "A", "fields": [
                {"name": "note", "type": ["null", "string"]},
                {"name": "state", "type": {"type": "enum", "name": "S", "symbols": ["NEW"]}},
                {"name": "hash", "type": {"type": "fixed", "name": "H", "size": 2}},
                {"name": "day", "type": {"type": "int", "logicalType": "date"}},
                {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
                {"name": "local", "type": {"type": "long", "logicalType": "local-timestamp-millis"}},
                {"name": "time", "type": {"type": "int", "logicalType": "time-millis"}},
                {"name": "id", "type": {"type": "string", "logicalType": "uuid"}},
                {"name": "sum", "type": {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}},
                {"name": "span", "type": {"type": "fixed", "name": "D", "size": 12, "logicalType": "duration"}},
                {"name": "tags", "type": {"type": "map", "values": {"type": "array", "items": "double"}}},
                {"name": "next", "type": ["A", "null"]}]}"#,
        );
        assert!(
            json.starts_with(r#"{"note":"text","state":"NEW","#),
            "{json}"
        );
    }

    #[test]
    fn protobuf_sample_is_valid() {
        let json = sample(
            Format::Protobuf,
            r#"syntax = "proto3";
            import "google/protobuf/any.proto";
            import "google/protobuf/duration.proto";
            import "google/protobuf/struct.proto";
            import "google/protobuf/timestamp.proto";
            import "google/protobuf/wrappers.proto";
            message A {
                enum S { NEW = 0; }
                S state = 1;
                oneof payer { string card = 2; int64 account = 3; }
                repeated A parts = 4;
                map<int32, bytes> files = 5;
                google.protobuf.Timestamp at = 6;
                google.protobuf.Duration span = 7;
                google.protobuf.BoolValue is_paid = 8;
                google.protobuf.Any detail = 9;
                google.protobuf.Struct extra = 10;
                google.protobuf.ListValue list = 11;
            }"#,
        );
        let start = r#"{"state":"NEW","card":"text","parts":[{"#;
        assert!(json.starts_with(start), "{json}");
    }

    #[test]
    fn json_sample_is_valid() {
        let json = sample(
            Format::Json,
            r##"{"type": "object", "required": ["count"], "properties": {
                "count": {"type": "integer", "minimum": 3},
                "lines": {"type": "array", "items": {"type": ["null", "string"]}},
                "next": {"$ref": "#"},
                "payer": {"oneOf": [{"type": "null"}, {"enum": ["card"]}]}}}"##,
        );
        assert!(
            json.starts_with(r#"{"count":3,"lines":["text"],"#),
            "{json}"
        );
        assert!(json.ends_with(r#""payer":"card"}"#), "{json}");
    }

    #[test]
    fn sample_of_a_record_that_requires_itself_is_bounded() {
        let text = r#"{"type": "record", "name": "A", "fields": [
            {"name": "left", "type": "A"}, {"name": "right", "type": "A"}]}"#;
        let schema = Schema::parse(Format::Avro, text, &[]).unwrap();
        assert!(schema.sample().unwrap().to_json().len() < 20_000);
    }
}
