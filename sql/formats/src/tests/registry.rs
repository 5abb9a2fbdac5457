//! The formats `AVRO`, `PROTOBUF` and `JSON_SR`, with a registry in memory.

use ottla_sql_dialect::Relation;

use super::fixtures::*;
use crate::{Decoder, Encoder, Schemas};

const FORMATS: [&str; 3] = ["AVRO", "PROTOBUF", "JSON_SR"];

/// A registry with this schema, and the relation that it implies.
fn registered(format: &str, text: &str) -> (Schemas, Relation) {
    let schemas = Schemas::in_memory();
    schemas.add("t-value", format, text).unwrap();
    let mut relation = infer_relation(&schemas, "t", &[]).unwrap();
    relation.columns.remove(0);
    (schemas, relation)
}

/// Checks the row of a record, and that encoding the row gives the record again.
#[track_caller]
fn assert_round_trip(schemas: &Schemas, relation: &Relation, json: &str, row: &str) {
    let pairs = [(None, Some(framed(schemas, 1, json)))];
    let decoded = decode_pairs(relation, schemas, &pairs);
    assert_eq!(decoded.undecodable, []);
    assert_eq!(shown(&decoded.rows), [row]);
    assert_eq!(encode(relation, schemas, &decoded.rows), pairs);
}

#[test]
fn generated_schemas_preserve_all_types_and_values() {
    let rows = rows(ALL_TYPES, &[ALL_VALUES, r#"{"r":[],"k":{}}"#]);
    for format in FORMATS {
        let (schemas, relation) = (Schemas::in_memory(), stream(ALL_TYPES, format));
        let pairs = encode(&relation, &schemas, &rows);
        assert_eq!(
            shown(&decode_pairs(&relation, &schemas, &pairs).rows),
            shown(&rows),
            "{format}"
        );
        let found = create(&schemas, "", &format!("VALUE_FORMAT='{format}'"), &[]);
        assert_eq!(found.unwrap().columns, relation.columns);
        assert_eq!(
            encode(&relation, &schemas, &rows),
            pairs,
            "{format} registers only once"
        );
    }
}

#[test]
fn keys_have_subjects_of_their_own() {
    let rows = rows("j INT, k STRING, v INT", &[r#"{"j":1,"k":"a","v":2}"#]);
    for format in FORMATS {
        for (columns, inferred) in [
            ("j INT KEY, k STRING, v INT", 1),
            ("j INT KEY, k STRING KEY, v INT", 2),
        ] {
            let relation = declare("STREAM", columns, &format!("FORMAT='{format}'"));
            let schemas = Schemas::in_memory();
            let pairs = encode(&relation, &schemas, &rows);
            assert_eq!(
                shown(&decode_pairs(&relation, &schemas, &pairs).rows),
                [r#"[1,"a",2]"#]
            );
            let key = create(&schemas, "", &format!("FORMAT='{format}'"), &[]);
            let key: Vec<_> = key.unwrap().keys().cloned().collect();
            let expected = match (format, inferred) {
                ("PROTOBUF", 1) => "J INT",
                ("PROTOBUF", _) => "J INT, K STRING",
                (_, 1) => "ROWKEY INT",
                _ => "ROWKEY STRUCT<J INT, K STRING>",
            };
            assert_eq!(described(&key), expected);
        }
    }
}

#[test]
fn avro_unions_are_structs_and_recursion_is_json() {
    let (schemas, relation) = registered(
        "AVRO",
        r#"{"type":"record","name":"Node","namespace":"n","fields":[
        {"name":"id","type":{"type":"string","logicalType":"uuid"}},
        {"name":"color","type":{"type":"enum","name":"Color","symbols":["RED"]}},
        {"name":"again","type":["null","Color"]},
        {"name":"local","type":{"type":"long","logicalType":"local-timestamp-micros"}},
        {"name":"either","type":["null","int",{"type":"record","name":"P","fields":[{"name":"x","type":"float"}]}]},
        {"name":"next","type":["null","Node"]}]}"#,
    );
    assert_eq!(
        described(&relation.columns),
        "id STRING, color STRING, again STRING, local TIMESTAMP, either STRUCT<int INT, P STRUCT<x DOUBLE>>, next STRING"
    );
    let id = "123e4567-e89b-12d3-a456-426614174000";
    let node = |either: &str, next: &str| {
        format!(
            r#"{{"id":"{id}","color":"RED","again":null,"local":"1970-01-01T00:00:00.000001","either":{either},"next":{next}}}"#
        )
    };
    let row = |either: &str, next: &str| {
        format!(r#"["{id}","RED",null,"1970-01-01T00:00:00.000001",{either},{next}]"#)
    };
    assert_round_trip(
        &schemas,
        &relation,
        &node("5", "null"),
        &row(r#"{"int":5,"P":null}"#, "null"),
    );
    let inner = node("null", "null");
    let quoted = serde_json::Value::from(inner.as_str()).to_string();
    assert_round_trip(
        &schemas,
        &relation,
        &node(r#"{"x":0.5}"#, &inner),
        &row(r#"{"int":null,"P":{"x":0.5}}"#, &quoted),
    );
}

#[test]
fn protobuf_maps_its_unsigned_and_well_known_types() {
    let (schemas, relation) = registered(
        "PROTOBUF",
        r#"syntax = "proto3";
        import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto";
        message M {
            uint64 big = 1; uint32 small = 2; google.protobuf.Int32Value maybe = 3;
            oneof choice { string text = 4; bool flag = 5; }
            map<int32, string> names = 6; google.protobuf.Struct any = 7; M next = 8;
        }"#,
    );
    assert_eq!(
        described(&relation.columns),
        "big DECIMAL(20, 0), small BIGINT, maybe INT, text STRING, flag BOOLEAN, names MAP<STRING, STRING>, any STRING, next STRING"
    );
    assert_round_trip(
        &schemas,
        &relation,
        r#"{"big":18446744073709551615,"flag":false,"names":{"1":"a"},"any":{"k":[1]}}"#,
        r#"[18446744073709551615,0,null,null,false,{"1":"a"},"{\"k\":[1]}",null]"#,
    );
}

#[test]
fn json_schema_follows_references_and_nullable_alternatives() {
    let (schemas, relation) = registered(
        "JSON",
        r##"{"type":"object","$defs":{"point":{"properties":{"x":{"type":"number"}}}},
        "allOf":[{"properties":{"extra":{"type":"boolean"}}}],
        "properties":{"z":{"type":["integer","null"]},"at":{"anyOf":[{"$ref":"#/$defs/point"},{"type":"null"}]},
        "tags":{"type":"object","additionalProperties":{"type":"string"}},"mixed":{"type":["string","integer"]},"self":{"$ref":"#"}}}"##,
    );
    assert_eq!(
        described(&relation.columns),
        "z BIGINT, at STRUCT<x DOUBLE>, tags MAP<STRING, STRING>, mixed STRING, self STRING, extra BOOLEAN"
    );
    assert_round_trip(
        &schemas,
        &relation,
        r#"{"at":{"x":1.5},"mixed":3}"#,
        r#"[null,{"x":1.5},null,"3",null,null]"#,
    );
}

#[test]
fn a_schema_that_doubles_at_each_level_stays_small() {
    let mut text =
        r#"{"type":"record","name":"L0","fields":[{"name":"a","type":"int"}]}"#.to_owned();
    for level in 1..28 {
        let fields = format!(
            r#"{{"name":"a","type":{text}}},{{"name":"b","type":"L{}"}}"#,
            level - 1
        );
        text = format!(r#"{{"type":"record","name":"L{level}","fields":[{fields}]}}"#);
    }
    assert!(described(&registered("AVRO", &text).1.columns).len() < 1 << 20);
}

#[test]
fn an_encoder_keeps_the_subjects_schema_if_that_holds_its_columns() {
    let text = r#"{"type":"record","name":"Order","fields":[{"name":"orderId","type":"long"}]}"#;
    let schemas = registered("AVRO", text).0;
    let rows_of_ids = rows("orderid INT", &[r#"{"orderid":1}"#, "{}"]);
    let mut encoder = Encoder::new(&stream("orderid INT", "AVRO"), &schemas).unwrap();
    let encoded = encoder.encode(&rows_of_ids).unwrap();
    assert_eq!(
        Vec::from_iter(encoded.records(0).map(|it| it.value)),
        [Some(&[0, 0, 0, 0, 1, 2][..])]
    );
    assert_contains(&encoded.unencodable[0].reason, "orderId");
    let wider = "orderid INT, note STRING";
    let pairs = encode(&stream(wider, "AVRO"), &schemas, &rows(wider, &["{}"]));
    assert_eq!(pairs, [(None, Some(vec![0, 0, 0, 0, 2, 0, 0]))]);
}

#[test]
fn records_of_other_versions_have_nulls_for_missing_fields() {
    let version = |fields: &str| format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
    let schemas = registered(
        "AVRO",
        &version(r#"{"name":"a","type":"int"},{"name":"old","type":"int"}"#),
    )
    .0;
    let second = version(r#"{"name":"new","type":"string"},{"name":"a","type":["long","string"]}"#);
    schemas.add("t-value", "AVRO", &second).unwrap();
    let values = [
        framed(&schemas, 1, r#"{"a":1,"old":2}"#),
        framed(&schemas, 2, r#"{"new":"n","a":3}"#),
    ];
    let relation = infer_relation(&schemas, "t", &[record(None, Some(&values[0]))]).unwrap();
    assert_eq!(
        described(&relation.columns),
        "new STRING, a STRUCT<long BIGINT, string STRING>, old INT"
    );
    let decoded = decode_values(
        &relation,
        &schemas,
        &[&values[0], &values[1], &[0, 0, 0, 0, 9, 0], b"{}"],
    );
    let expected = [
        r#"[null,{"long":1,"string":null},2]"#,
        r#"["n",{"long":3,"string":null},null]"#,
    ];
    assert_eq!(shown(&decoded.rows), expected);
    assert_contains(&decoded.undecodable[0].reason, "schema 9 not found");
    assert_contains(&decoded.undecodable[1].reason, "not in the wire format");
    assert_eq!(
        shown(&decode_values(&stream("a BIGINT", "AVRO"), &schemas, &[&values[1]]).rows),
        ["[3]"]
    );
}

#[test]
fn a_missing_registry_is_an_error_and_not_a_bad_record() {
    let relation = stream("k STRING KEY, a INT", "AVRO");
    let mut decoder = Decoder::new(&relation, None, &Schemas::default()).unwrap();
    let (tombstone, framed) = (
        record(Some(b"k"), None),
        record(None, Some(&[0, 0, 0, 0, 1, 2])),
    );
    assert_contains(
        &decoder.decode([tombstone, framed]).unwrap_err().to_string(),
        "--registry",
    );
    assert_eq!(
        shown(&decoder.decode([tombstone]).unwrap().rows),
        [r#"["k",null]"#]
    );
}

#[test]
fn nested_avro_records_get_distinct_names() {
    let columns = "a_b STRUCT<x INT>, a STRUCT<b STRUCT<y INT>>";
    let (schemas, relation) = (Schemas::in_memory(), stream(columns, "AVRO"));
    let rows = rows(columns, &[r#"{"a_b":{"x":1},"a":{"b":{"y":2}}}"#]);
    let decoded = decode_pairs(&relation, &schemas, &encode(&relation, &schemas, &rows));
    assert_eq!(shown(&decoded.rows), shown(&rows));
}
