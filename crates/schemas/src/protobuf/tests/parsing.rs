//! Imports, errors and limits.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

use super::{assert_fails, parse, parse_with, proto3, serialized};
use crate::limits::PROTOBUF_DEPTH;
use crate::protobuf::builtin::{GOOGLE_TYPES, well_known};
use crate::protobuf::wire::{DELIMITED, write_bytes, write_key};
use crate::{Error, Schema};

const DESCRIPTOR: &str = "google/protobuf/descriptor.proto";

fn edited(text: &str, edit: impl FnOnce(&mut FileDescriptorProto)) -> Result<Schema, Error> {
    let bytes = STANDARD.decode(serialized(&parse(text))).unwrap();
    let mut file = FileDescriptorProto::decode(&bytes[..]).unwrap();
    edit(&mut file);
    parse_with(&STANDARD.encode(file.encode_to_vec()), &[])
}

/// Redpanda issue 5771.
#[test]
fn built_in_files_need_no_reference() {
    let google = GOOGLE_TYPES
        .iter()
        .map(|it| format!("google/type/{}", it.0));
    let others = [
        "google/protobuf/api",
        "confluent/type/variant",
        "confluent/types/decimal",
    ];
    let names = google.chain(others.map(String::from));
    let imports: String = names.map(|it| format!("import '{it}.proto';")).collect();
    proto3(&format!(
        "{imports} message M {{ confluent.type.Decimal d = 1; }}"
    ));
}

#[test]
fn options_of_kafka_connect_imply_their_import() {
    let body = "message M { int32 n = 1 [(confluent.field_meta) = {
        params: [{ value: 'int16', key: 'connect.type' }] }]; }";
    let explicit = proto3(&format!("import 'confluent/meta.proto'; {body}"));
    assert_eq!(proto3(body).canonical(), explicit.canonical());
    let lib = format!("syntax = 'proto3'; {body}");
    let text = "import 'lib'; option (confluent.file_meta).doc = 'x';";
    parse_with(text, &[("lib", &lib)]).unwrap();
}

#[test]
fn built_in_files_can_be_registered_and_referenced() {
    for name in [DESCRIPTOR, "google/protobuf/struct.proto"] {
        let text = STANDARD.encode(well_known(name).unwrap().encode_to_vec());
        let registered = parse(&text);
        parse_with(
            &format!("import '{name}';"),
            &[(name, registered.canonical())],
        )
        .unwrap();
    }
    let newer = [(
        "google/type/date.proto",
        "package google.type; message Era {}",
    )];
    let text = "import 'google/type/date.proto'; message M { optional google.type.Era e = 1; }";
    parse_with(text, &newer).unwrap();
}

/// Karapace issue 704.
#[test]
fn imported_map_value_resolves_from_either_form() {
    let money = proto3("package lib; message Money { int64 cents = 1; }");
    let text = "syntax = 'proto3'; import 'default'; message M { map<string, lib.Money> m = 1; }";
    let from_text = parse_with(text, &[("default", money.canonical())]).unwrap();
    let from_descriptors = parse_with(&serialized(&from_text), &[("default", &serialized(&money))]);
    assert_eq!(from_descriptors.unwrap().canonical(), from_text.canonical());
}

#[test]
fn public_imports_are_transitive_and_take_polynomial_time() {
    let files = (0..30).map(|index| {
        let imports: String = (0..index)
            .map(|it| format!("import public 'f{it}';"))
            .collect();
        (
            format!("f{index}"),
            format!("{imports} message M{index} {{}}"),
        )
    });
    let files: Vec<_> = files.collect();
    let mut files: Vec<_> = files.iter().map(|it| (&*it.0, &*it.1)).collect();
    files.extend([("a", "import public 'f29';"), ("b", "import 'a';")]);
    parse_with("import 'a'; message M { optional M0 m = 1; }", &files).unwrap();
    assert_fails(
        parse_with("import 'b'; message M { optional M0 m = 1; }", &files),
        "M0",
    );
    let forwarding = parse_with("import public 'f3';", &files).unwrap();
    assert_eq!(forwarding.record_name().unwrap(), "M3");
}

#[test]
fn invalid_text_is_reported_with_its_position() {
    let files = [
        ("a", "import 'b';"),
        ("b", "import 'a';"),
        ("bad", "\nmessage {"),
    ];
    for (text, expected) in [
        (" // nothing\n", "the schema is empty"),
        ("nonsense", "neither a .proto file nor a Base64"),
        (
            "// é\nedition = '2023';",
            "line 2, column 1: Protobuf editions are not supported",
        ),
        (
            "message M {\n /* é */ int32 a = ; }",
            "line 2, column 20: expected",
        ),
        ("message M {\n", "line 1, column 12: expected"),
        (
            "message M {}\n/* x",
            "line 2, column 1: the comment has no closing",
        ),
        (
            "import 'a\n';",
            "line 1, column 8: the string has no closing",
        ),
        (
            "message M {\n  optional N n = 1; }",
            "line 2, column 12: name 'N' is not defined",
        ),
        (
            "message M { optional bool a = 1;\noptional bool b = 1; }",
            "line 2, column 19",
        ),
        (
            "\nimport 'Cargo.toml';",
            "line 2, column 1: import \"Cargo.toml\": not found",
        ),
        ("import '../a';", "line 1, column 8: invalid import path"),
        ("import 'file:///a';", "invalid import path"),
        ("AAAA", "(invalid tag value: 0)"),
        ("import 'a';", "the file imports itself"),
        ("import 'bad';", "import \"bad\": line 2, column 9"),
        (
            "\noption nope = 1;",
            "line 2, column 1: option field 'nope' is not defined",
        ),
    ] {
        assert_fails(parse_with(text, &files), expected);
    }
}

#[test]
fn invalid_declarations_are_reported_by_name() {
    for (text, expected) in [
        (
            "message M { reserved 1 to 5, 3; }",
            "M: the range 3 to 3 is invalid or overlaps",
        ),
        (
            "message M { reserved 'a'; optional bool a = 1; }",
            "M.a: the name is reserved",
        ),
        (
            "message M { option map_entry = true; }",
            "M: a map entry must have",
        ),
        (
            "syntax = 'proto3'; message M { extensions 1; }",
            "proto3 has no extension ranges",
        ),
        (
            "message M { extensions 1; } extend M { optional bool a = 1; optional bool b = 1; }",
            "a and b both extend M with the number 1",
        ),
        (
            "package google.protobuf; option java_package = 1;
             message FileOptions { optional int32 java_package = 1; }",
            "the message is built in",
        ),
    ] {
        assert_fails(parse_with(text, &[]), expected);
    }
}

#[test]
fn invalid_descriptors_are_rejected() {
    type Edit = fn(&mut FileDescriptorProto);
    let text = "message M { optional bytes a = 1; optional M b = 2; map<bool, bool> c = 3; }";
    let cases: [(Edit, &str); 8] = [
        (
            |it| it.syntax = Some("editions".into()),
            "editions are not supported",
        ),
        (
            |it| it.package = Some("a; message X {}".into()),
            "is invalid",
        ),
        (
            |it| it.public_dependency.push(-1),
            "no import with index -1",
        ),
        (
            |it| it.message_type[0].field[0].default_value = Some("\\777".into()),
            "escape",
        ),
        (
            |it| it.message_type[0].field[0].oneof_index = Some(3),
            "oneof",
        ),
        (
            |it| it.message_type[0].field[1].set_type(Type::Group),
            "M has a misplaced group",
        ),
        (
            |it| it.message_type[0].nested_type[0].field.clear(),
            "a map entry must have",
        ),
        (
            |it| {
                it.options
                    .get_or_insert_default()
                    .uninterpreted_option
                    .push(Default::default())
            },
            "uninterpreted options",
        ),
    ];
    for (edit, expected) in cases {
        assert_fails(edited(text, edit), expected);
    }
}

#[test]
fn mutated_descriptors_are_rejected_or_stable() {
    let text = "message M { extensions 9; optional bytes a = 1 [default = 'x']; map<bool, E> c = 3;
        oneof o { group G = 2 {} } enum E { Z = 0; } extend M { optional M e = 9; } }";
    let original = STANDARD.decode(serialized(&parse(text))).unwrap();
    for (index, flip) in (0..original.len()).flat_map(|it| [(it, 1), (it, 8)]) {
        let mut bytes = original.clone();
        bytes[index] ^= flip;
        if let Ok(schema) = parse_with(&STANDARD.encode(bytes), &[]) {
            assert_eq!(parse(schema.canonical()).canonical(), schema.canonical());
        }
    }
}

#[test]
fn nesting_and_names_are_bounded() {
    let nested = |levels| "message M {".repeat(levels) + &"}".repeat(levels);
    parse(&serialized(&parse(&nested(PROTOBUF_DEPTH))));
    let option = "import 'google/protobuf/descriptor.proto'; message R { optional R r = 1; }
        extend google.protobuf.FileOptions { optional R r = 5000; } option (r)";
    let ranges = Vec::from_iter((1..1002).map(|it| it.to_string())).join(",");
    let deep = format!("{{ {}{} }};", "r {".repeat(28), "}".repeat(28));
    for (text, expected) in [
        (nested(PROTOBUF_DEPTH + 1), "limit of 30 levels"),
        (
            "message M { ] /* } */ '}'".repeat(9999),
            "limit of 30 levels",
        ),
        (
            format!("{option} = {{ {}", "r <".repeat(9999)),
            "limit of 30 levels",
        ),
        (
            format!("{option}{} = {deep}", ".r".repeat(29)),
            "limit of 30 levels",
        ),
        (
            format!("{option}{} = {{}};", ".r".repeat(40)),
            "more than 30 parts",
        ),
        (
            format!("package {};", "p".repeat(9999)),
            "limit of 512 bytes",
        ),
        (
            format!("package {0}; message {0} {{}}", "p".repeat(300)),
            "limit of 512 bytes",
        ),
        (
            format!("message M {{ reserved {ranges}; }}"),
            "the limit is 1000 ranges",
        ),
        (
            format!("message M {{ extensions {ranges} [a = '{ranges}']; }}"),
            "too many options",
        ),
    ] {
        assert_fails(parse_with(&text, &[]), expected);
    }
    for (levels, expected) in [(98, "limit of 30 levels"), (120, "recursion limit")] {
        let result = edited("message M {}", |file| {
            for _ in 0..levels {
                file.message_type = vec![DescriptorProto {
                    name: Some("M".into()),
                    nested_type: std::mem::take(&mut file.message_type),
                    ..DescriptorProto::default()
                }];
            }
        });
        assert_fails(result, expected);
    }
}

#[test]
fn extensions_are_limited() {
    let fields: String = (1..=1001)
        .map(|it| format!("optional bool e{it} = {it};"))
        .collect();
    let text = format!("message M {{ extensions 1 to max; extend M {{ {fields} }} }}");
    assert_fails(parse_with(&text, &[]), "more than 1000 extensions");
}

#[test]
fn option_that_expands_beyond_the_size_limit_is_rejected() {
    let (name, values) = ("V".repeat(500), ["A"; 2000].join(","));
    let text = format!(
        "import 'google/protobuf/descriptor.proto';
        enum E {{ option allow_alias = true; {name} = 0; A = 0; }}
        message M {{ repeated E e = 1; }}
        extend google.protobuf.FileOptions {{ optional M o = 5000; }}
        option (o) = {{ e: [{values}] }};"
    );
    assert_fails(parse_with(&text, &[]), "exceeds the limit of 409600 bytes");
}

#[test]
fn file_that_resembles_descriptor_proto_keeps_its_content() {
    let file = |options: &str| {
        let head = "package google.protobuf; option java_package = 'a';";
        let body = format!("message FileDescriptorProto {{}} message FileOptions {{ {options} }}");
        parse_with(&format!("{head} {body}"), &[])
    };
    let own = file("optional string java_package = 1; optional bool mine = 77;").unwrap();
    assert!(own.canonical().contains("mine = 77"));
    assert_fails(file("optional Nope x = 77;"), "Nope");
    for changed in ["optional bool java_package = 1;", "extensions 1 to 9;"] {
        assert_fails(file(changed), "is built in");
    }
}

#[test]
fn deep_option_in_a_descriptor_is_rejected_before_it_is_linked() {
    let field = |number, value: Vec<u8>| {
        let mut out = Vec::new();
        write_key(number, DELIMITED, &mut out);
        write_bytes(&value, &mut out);
        out
    };
    for (levels, bytes, expected) in [
        (80, 0, "the nesting of an option exceeds"),
        (20, 100_000, "the options exceed 1 MiB"),
    ] {
        let value = (0..levels).fold(vec![0; bytes], |inner, _| field(1, inner));
        let message = [field(1, b"M".into()), field(7, field(5000, value))].concat();
        let text = STANDARD.encode(field(4, message));
        assert_fails(parse_with(&text, &[]), expected);
    }
}

#[test]
fn proto2_fields_with_one_json_name_get_advice() {
    let text = |it| format!("message M {{ optional bool a_b = 1; optional bool aB = 2 {it}; }}");
    let expected = "M.aB: the field has the same JSON name as a_b";
    assert_fails(parse_with(&text(""), &[]), expected);
    parse(&text("[json_name = 'other']"));
}
