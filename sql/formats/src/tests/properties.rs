//! Schema ids, full names, nulls in Protobuf, `PROTOBUF_NOSR`, and unwrapped inferred values.

use super::fixtures::*;
use crate::{Encoder, Schemas};

const VIEW: &str = r#"{"type":"record","name":"View","fields":[{"name":"page","type":"string"},
    {"name":"ts","type":"long","default":9}]}"#;

/// Schema 1 is `VIEW`, and schema 2 an `int`. The topic's subject has neither.
fn other_subjects() -> Schemas {
    let schemas = Schemas::in_memory();
    schemas.add("views", "AVRO", VIEW).unwrap();
    schemas.add("numbers", "AVRO", r#""int""#).unwrap();
    schemas
}

#[test]
fn schema_id_supplies_the_columns_and_writes_the_records() {
    let schemas = other_subjects();
    let properties = "FORMAT='AVRO', KEY_SCHEMA_ID=2, VALUE_SCHEMA_ID=1";
    let relation = create(&schemas, "", properties, &[]).unwrap();
    assert_eq!(
        described(&relation.columns),
        "ROWKEY INT, page STRING, ts BIGINT"
    );
    schemas
        .add("t-value", "AVRO", &VIEW.replace('9', "8"))
        .unwrap();
    let rows = rows("k INT, page STRING, ts BIGINT", &[r#"{"k":1,"page":"a"}"#]);
    let expected = (
        framed(&schemas, 2, "1"),
        framed(&schemas, 1, r#"{"page":"a","ts":9}"#),
    );
    assert_eq!(
        encode(&relation, &schemas, &rows),
        [(Some(expected.0), Some(expected.1))]
    );
    assert_eq!(schemas.latest("t-key"), Ok(Some(2)));
}

#[test]
fn declarations_that_contradict_their_schema_are_invalid() {
    let schemas = other_subjects();
    for (columns, properties, expected) in [
        (
            "a INT",
            "VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1",
            "supplies the value columns",
        ),
        (
            "",
            "VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=9",
            "schema 9 not found",
        ),
        (
            "",
            "VALUE_FORMAT='JSON', VALUE_SCHEMA_ID=1",
            "VALUE_SCHEMA_ID needs the format",
        ),
        (
            "",
            "VALUE_FORMAT='PROTOBUF', VALUE_SCHEMA_ID=1",
            "schema 1 has the format AVRO",
        ),
        (
            "",
            "FORMAT='AVRO', VALUE_SCHEMA_ID=2, WRAP_SINGLE_VALUE=true",
            "is not a record",
        ),
    ] {
        let error = create(&schemas, columns, properties, &[]).unwrap_err();
        assert!(error.is_invalid(), "{error}");
        assert_contains(&error.to_string(), expected);
    }
}

#[test]
fn output_must_fit_the_schema_with_its_id() {
    let schemas = other_subjects();
    let register = |columns| {
        let output = declare("STREAM", columns, "VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1");
        Encoder::new(&output, &schemas).unwrap().register()
    };
    for (columns, expected) in [
        (
            "page INT",
            "column PAGE: the schema has the type STRING instead of INT",
        ),
        (
            "page STRING, more INT",
            "column MORE: the schema has no such field",
        ),
        ("ts INT", "the required field page has no column"),
    ] {
        assert_contains(&register(columns).unwrap_err().to_string(), expected);
    }
    assert_eq!(schemas.latest("t-value"), Ok(None));
    register("page STRING").unwrap();
    assert_eq!(schemas.latest("t-value"), Ok(Some(1)));
}

#[test]
fn unwrapped_inferred_record_is_one_column() {
    let schemas = other_subjects();
    let properties = "VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1, WRAP_SINGLE_VALUE=false";
    let relation = create(&schemas, "", properties, &[]).unwrap();
    assert_eq!(
        described(&relation.columns),
        "ROWVAL STRUCT<page STRING, ts BIGINT>"
    );
    let json = r#"{"page":"a","ts":1}"#;
    assert_eq!(
        read_value(&relation, &schemas, &framed(&schemas, 1, json)),
        format!("[{json}]")
    );
}

#[test]
fn generated_schemas_get_the_full_name() {
    let rows = rows(ALL_TYPES, &[ALL_VALUES]);
    for format in ["AVRO", "PROTOBUF", "JSON_SR"] {
        let schemas = Schemas::in_memory();
        encode(&stream(ALL_TYPES, format), &schemas, &rows);
        // This package would hide that of the decimals.
        let properties =
            format!("VALUE_FORMAT='{format}', VALUE_SCHEMA_FULL_NAME='io.confluent.All'");
        let relation = declare("STREAM", ALL_TYPES, &properties);
        let pairs = encode(&relation, &schemas, &rows);
        assert_eq!(
            shown(&decode_pairs(&relation, &schemas, &pairs).rows),
            shown(&rows)
        );
        assert_eq!(
            schemas.by_id(2).unwrap().record_name().unwrap(),
            "io.confluent.All"
        );
        assert_eq!(
            create(&schemas, "", &properties, &[]).unwrap().columns,
            relation.columns
        );
    }
}

#[test]
fn protobuf_without_a_registry_has_each_representation_of_nulls() {
    let (schemas, columns) = (Schemas::default(), "a INT, s STRING, n INT");
    let few = rows(columns, &[r#"{"a":0,"s":"x"}"#]);
    let all = rows(ALL_TYPES, &[ALL_VALUES]);
    let nulls = |it| format!(", VALUE_PROTOBUF_NULLABLE_REPRESENTATION='{it}'");
    for (more, bytes, row) in [
        (String::new(), &b"\x12\x01x"[..], r#"[0,"x",0]"#),
        (nulls("OPTIONAL"), b"\x08\x00\x12\x01x", r#"[0,"x",null]"#),
        (
            nulls("WRAPPER"),
            b"\x0a\x00\x12\x03\x0a\x01x",
            r#"[0,"x",null]"#,
        ),
    ] {
        let properties = format!("VALUE_FORMAT='PROTOBUF_NOSR'{more}");
        let relation = declare("STREAM", columns, &properties);
        assert_eq!(
            encode(&relation, &schemas, &few),
            [(None, Some(bytes.to_vec()))]
        );
        assert_eq!(read_value(&relation, &schemas, bytes), row);
        assert_contains(
            &read_value(&relation, &schemas, b"\0\0\0\0\x01\0"),
            "schema id",
        );
        let relation = declare("STREAM", ALL_TYPES, &properties);
        let pairs = encode(&relation, &schemas, &all);
        assert_eq!(
            shown(&decode_pairs(&relation, &schemas, &pairs).rows),
            shown(&all)
        );
    }
}

#[test]
fn registered_key_can_have_wrappers() {
    let schemas = Schemas::in_memory();
    let properties = "FORMAT='PROTOBUF', KEY_PROTOBUF_NULLABLE_REPRESENTATION='WRAPPER'";
    let relation = declare("STREAM", "k INT KEY, v INT", properties);
    Encoder::new(&relation, &schemas)
        .unwrap()
        .register()
        .unwrap();
    assert_contains(
        schemas.by_id(1).unwrap().canonical(),
        "google.protobuf.Int32Value K = 1;",
    );
    assert_contains(
        schemas.by_id(2).unwrap().canonical(),
        "optional int32 V = 1;",
    );
}
