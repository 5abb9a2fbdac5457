//! Schemas that Confluent's registry stores although `protoc` or the linker rejects them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;

use super::{assert_fails, parse, parse_with, proto3, serialized};
use crate::{Format, Schema, Value};

#[track_caller]
fn stored(text: &str) -> Schema {
    let parsed = Schema::parse_stored(Format::Protobuf, text, &[]);
    parsed.unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn descriptor(schema: &Schema) -> FileDescriptorProto {
    FileDescriptorProto::decode(&STANDARD.decode(serialized(schema)).unwrap()[..]).unwrap()
}

/// The encoded record, and its JSON after decoding.
#[track_caller]
fn round_trip(schema: &Schema, json: &str) -> (Vec<u8>, String) {
    let (value, mut out) = (Value::from_json(json.as_bytes()).unwrap(), Vec::new());
    schema.encode(&value, None, &mut out).unwrap();
    let decoded = schema.decode(&out, None).unwrap().to_json();
    (out, decoded)
}

#[test]
fn defect_stays_in_the_text_and_does_not_affect_records() {
    let rule = "import 'google/protobuf/descriptor.proto';
        message Text { int32 min = 1; int32 max = 2; } message Rule { Text text = 1; }
        extend google.protobuf.FieldOptions { Rule rule = 50001; }";
    let many = Vec::from_iter((0..30).map(|it| format!("(o{it}) = {it}"))).join(", ");
    let many = format!("[{many}]");
    for (options, rest, is_serious, printed) in [
        (
            "[(rule) = { text: [{ min: 1 }, { max: 9 }] }]",
            rule,
            false,
            "max : 9",
        ),
        (
            "[(a.b).c = 'x\\n', deprecated = true]",
            "",
            false,
            r#"(a.b).c = "x\n""#,
        ),
        (&many, "", false, "(o29) = 29"),
        (
            "",
            "option (a) = { b: \"é\\\"\" c: -1.5 }; enum E { option (a) = -1; Z = 0 [(a) = Z]; }",
            false,
            "Z = 0 [(a) = Z]",
        ),
        (
            "",
            "package shop-db.2024; message A { .shop-db.2024.Row a = 1; }",
            false,
            "package shop-db.2024;",
        ),
        (
            "",
            "enum Size { UNKNOWN = 0; } enum Color { UNKNOWN = 0; }",
            false,
            "Color {\n  UNKNOWN = 0;",
        ),
        ("", "import 'audit.proto';", true, "import \"audit.proto\";"),
        ("[future = true]", "", true, "[future = true]"),
        ("", "message A { int32 a-b = 1; }", true, "int32 a-b = 1;"),
        (
            "",
            "message A { int32 a_b = 1; int32 aB = 2; }",
            true,
            "json_name = \"a_b\"",
        ),
    ] {
        let text =
            format!("syntax = 'proto3'; message Row {{ string name = 1 {options}; }} {rest}");
        let schema = stored(&text);
        assert!(
            schema.canonical().contains(printed),
            "{}",
            schema.canonical()
        );
        assert_eq!(stored(schema.canonical()).canonical(), schema.canonical());
        assert_eq!(
            stored(&schema.normalized()).normalized(),
            schema.normalized()
        );
        assert_eq!(schema.validate().is_err(), is_serious, "{text}");
        assert!(schema.validate_strictly().is_err(), "{text}");
        assert_eq!(round_trip(&schema, r#"{"name":"Ada"}"#).0, b"\0\x0a\x03Ada");
        assert!(
            !descriptor(&schema)
                .dependency
                .contains(&"audit.proto".into())
        );
    }
}

#[test]
fn type_from_a_missing_import_is_reported_as_that_import() {
    let text = "import 'a.proto'; message M { optional A a = 1; }";
    assert_fails(
        Schema::parse_stored(Format::Protobuf, text, &[]),
        "add a reference",
    );
}

#[test]
fn import_with_defects_needs_no_exception() {
    let import =
        "import 'missing'; option (a) = 1; option b = 2; message A { optional bool x-y = 1; }";
    let text = "import 'a'; message M { optional A a = 1; }";
    parse_with(text, &[("a", import)])
        .unwrap()
        .validate_strictly()
        .unwrap();
}

#[test]
fn enums_that_share_a_name_keep_it() {
    let schema = parse(
        "message M { optional Size size = 1; optional Color color = 2 [default = NONE]; }
         enum Size { NONE = 0; } enum Color { RED = 0; NONE = 1; }",
    );
    let json = r#"{"size":"NONE","color":"NONE"}"#;
    assert_eq!(
        round_trip(&schema, json),
        (vec![0, 8, 0, 16, 1], json.into())
    );
    assert!(schema.canonical().contains("[default = NONE]"));
    let file = descriptor(&schema);
    assert_eq!(file.enum_type[1].value[1].name(), "NONE");
    assert_eq!(file.message_type[0].field[1].default_value(), "NONE");
}

#[test]
fn resolvable_options_survive_beside_opaque_ones() {
    let text = |more| {
        format!(
            "package io.confluent.shop; message M {{ int32 a = 1 [(confluent.field_meta) = {{ doc: 'd' }} {more}]; }}"
        )
    };
    let plain = proto3(&text(""));
    plain.validate_strictly().unwrap();
    assert_eq!(
        serialized(&proto3(&text(", (unknown) = 1"))),
        serialized(&plain)
    );
    assert_eq!(parse(&serialized(&plain)).canonical(), plain.canonical());
}

#[test]
fn similar_field_names_keep_the_rules_of_proto3() {
    let schema = proto3(
        "message M { int32 id = 1; int32 _id = 2; optional int32 i_d = 3; repeated E e = 4; }
         enum E { A = 0; }",
    );
    schema.validate_strictly().unwrap();
    let (bytes, json) = round_trip(&schema, r#"{"id":0,"_id":5,"i_d":0,"e":[7]}"#);
    assert_eq!(bytes, [0, 16, 5, 24, 0, 34, 1, 7]);
    assert_eq!(json, r#"{"id":0,"_id":5,"i_d":0,"e":[7]}"#);
    assert_eq!(descriptor(&schema).syntax(), "proto3");
    assert_eq!(parse(&serialized(&schema)).canonical(), schema.canonical());
    assert!(schema.canonical().contains("\n  int32 _id = 2;"));
}

#[test]
fn confluent_decimal_is_written_from_a_number() {
    let schema = proto3(
        "import 'confluent/type/decimal.proto'; message M { confluent.type.Decimal d = 1; }",
    );
    let (_, json) = round_trip(&schema, r#"{"d":"123.45"}"#);
    assert_eq!(json, r#"{"d":{"value":"MDk=","precision":5,"scale":2}}"#);
}

#[test]
fn hyphen_in_a_name_differs_from_a_minus_sign() {
    let schema = stored(
        "package to-do; message M { optional double a = 1 [default = 5.e-3]; } \
         enum E { A = 0; reserved -9 to-1; }",
    );
    assert_eq!(descriptor(&schema).package(), "to-do");
    assert!(schema.canonical().contains("0.005"));
}
