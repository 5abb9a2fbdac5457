//! Avro, Protobuf and JSON schemas, and their records.

use ottla_schemas::{Dependency, Format, Schema, Value};

/// The first byte chooses the format. Then `0xff`, which UTF-8 lacks, separates a schema, another
/// schema and a record. The other schema is both a dependency and a second version.
pub(crate) fn schema(bytes: &[u8]) {
    let Some((first, rest)) = bytes.split_first() else {
        return;
    };
    let format = [Format::Avro, Format::Protobuf, Format::Json][usize::from(first % 3)];
    let mut parts = rest.splitn(3, |it| *it == 0xff);
    let [text, other, payload] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let other = String::from_utf8_lossy(other);
    let version = Schema::parse(format, &other, &[]).ok();
    let dependencies = Vec::from_iter(version.is_some().then(|| Dependency {
        name: "other".into(),
        text: other.into_owned(),
    }));
    let parse = |text: &str| Schema::parse(format, text, &dependencies);
    let text = String::from_utf8_lossy(text);
    let Ok(schema) = parse(&text) else {
        // A stored schema may have defects. Two versions usually define the same names, so one
        // cannot depend on the other.
        let stored = Schema::parse_stored(format, &text, &dependencies);
        if let Ok(schema) = stored.or_else(|_| Schema::parse_stored(format, &text, &[])) {
            exercise(&schema, version.as_ref(), payload);
        }
        return;
    };
    let again = parse(schema.canonical()).expect("the canonical form is valid");
    assert_eq!(again.canonical(), schema.canonical());
    let normalized = schema.normalized();
    let again = parse(&normalized).expect("the normalized form is valid");
    assert_eq!(again.normalized(), normalized);
    exercise(&schema, version.as_ref(), payload);
}

/// Compares the versions, and uses the payload both as a record and as the JSON form of one.
fn exercise(schema: &Schema, version: Option<&Schema>, payload: &[u8]) {
    if let Some(version) = version {
        schema.incompatibilities(version);
        version.incompatibilities(schema);
    }
    let _ = (schema.formatted("resolved"), schema.formatted("serialized"));
    let _ = schema.decode(payload, version);
    if let Ok(value) = Value::from_json(payload) {
        assert_eq!(Value::from_stored_json(payload), Ok(value));
    } else if let Ok(value) = Value::from_stored_json(payload) {
        Value::from_stored_json(value.to_json().as_bytes()).expect("a stored value prints as JSON");
    }
    let values = [schema.decode_lossless(payload), Value::from_json(payload)];
    for value in values.into_iter().flatten() {
        let mut record = Vec::new();
        if schema.encode(&value, None, &mut record).is_ok() {
            schema
                .decode(&record, None)
                .expect("an encoded record decodes");
        }
    }
}
