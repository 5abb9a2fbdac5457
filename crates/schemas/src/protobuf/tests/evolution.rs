//! Compatibility decisions.

use super::{parse, parse_with, proto3};
use crate::Schema;

fn reasons(reader: &Schema, writer: &Schema) -> String {
    let found = reader.incompatibilities(writer).into_iter();
    Vec::from_iter(found.map(|it| format!("{} {}", it.kind, it.path))).join(", ")
}

#[test]
fn fields_are_compared_by_number() {
    let both = "oneof o { bool a = 1; bool b = 2; }";
    for (writer, reader, expected) in [
        ("bool a = 1;", "string b = 2;", ""),
        ("int32 a = 1;", "uint64 renamed = 1;", ""),
        ("int32 a = 1;", "E a = 1;", ""),
        ("string a = 1;", "repeated bytes a = 1;", ""),
        ("fixed32 a = 1;", "optional sfixed32 a = 1;", ""),
        ("optional bool a = 1; bool b = 2;", "bool b = 2;", ""),
        (
            "int32 a = 1;",
            "sint32 b = 1;",
            "FIELD_SCALAR_KIND_CHANGED M.b",
        ),
        (
            "float a = 1;",
            "double a = 1;",
            "FIELD_SCALAR_KIND_CHANGED M.a",
        ),
        ("bytes a = 1;", "N a = 1;", "FIELD_KIND_CHANGED M.a"),
        ("M a = 1;", "N a = 1;", "FIELD_NAMED_TYPE_CHANGED M.a"),
        ("M a = 1;", "repeated M a = 1;", ""),
        (
            "repeated int32 a = 1;",
            "optional int32 a = 1;",
            "FIELD_NUMERIC_LABEL_CHANGED M.a",
        ),
        ("map<int32, N> a = 1;", "map<int64, N> b = 1;", ""),
        ("map<bool, N> a = 1;", "", ""),
        (
            "map<bool, N> a = 1;",
            "map<bool, M> a = 1;",
            "FIELD_NAMED_TYPE_CHANGED M.a.value",
        ),
        (
            "map<bool, N> a = 1;",
            "repeated N a = 1;",
            "FIELD_KIND_CHANGED M.a",
        ),
        ("message A {} message B {}", "message B {} message A {}", ""),
        ("message A {}", "", "MESSAGE_REMOVED M.A"),
        ("enum F { F0 = 0; }", "", ""),
        ("bool a = 1;", both, ""),
        (both, "bool a = 1; bool b = 2;", ""),
        (both, "oneof renamed { bool a = 1; bool b = 2; }", ""),
        (both, "", ""),
        (both, "oneof o { bool a = 1; }", "ONEOF_FIELD_REMOVED M.b"),
        (
            "bool a = 1; optional bool b = 2;",
            both,
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF M.o",
        ),
        (
            "oneof o { bool a = 1; } bool b = 2;",
            both,
            "FIELD_MOVED_TO_EXISTING_ONEOF M.o",
        ),
    ] {
        let file = |it| {
            proto3(&format!(
                "message M {{ {it} }} message N {{}} enum E {{ Z = 0; }}"
            ))
        };
        assert_eq!(
            reasons(&file(reader), &file(writer)),
            expected,
            "{writer} -> {reader}"
        );
    }
}

#[test]
fn required_fields_packages_and_groups_cannot_change() {
    let (empty, required) = ("message M {}", "message M { required bool a = 1; }");
    for (writer, reader, expected) in [
        (empty, required, "REQUIRED_FIELD_ADDED M.a"),
        (required, empty, "REQUIRED_FIELD_REMOVED M.a"),
        ("package a; message M {}", empty, "PACKAGE_CHANGED package"),
        (empty, "message N {}", "MESSAGE_REMOVED M"),
        (
            "message M { optional group G = 1 {} }",
            "message M { optional G g = 1; message G {} }",
            "FIELD_KIND_CHANGED M.g",
        ),
    ] {
        assert_eq!(reasons(&parse(reader), &parse(writer)), expected);
    }
}

#[test]
fn imported_messages_are_compared() {
    let version = |kind| {
        let lib = format!("package lib; message C {{ optional C c = 1; optional {kind} id = 2; }}");
        parse_with(
            "import 'lib'; message M { optional lib.C c = 1; }",
            &[("lib", &lib)],
        )
        .unwrap()
    };
    let found = version("string").incompatibilities(&version("int64"));
    let expected = "C.id: field 2 is optional string for the reader and optional int64 for the \
                    writer (FIELD_SCALAR_KIND_CHANGED)";
    assert_eq!(
        Vec::from_iter(found.iter().map(ToString::to_string)),
        [expected]
    );
}
