//! The canonical and normalized texts.

use super::{parse, proto3, serialized};
use crate::Schema;

const PROTO2: &str = include_str!("proto2.proto");
const PROTO3: &str = include_str!("proto3.proto");

/// The path and name of each message that a record can have.
fn indexes(schema: &Schema) -> Vec<(Vec<u8>, String)> {
    let paths = (0..8).flat_map(|a| (0..8).map(move |b| vec![4, 2 * a, 2 * b]));
    let paths = paths.chain((0..8).map(|it| vec![2, 2 * it]));
    let named = paths.filter_map(|it| Some((it.clone(), schema.split_message(&it).ok()?.0)));
    named.collect()
}

#[track_caller]
fn assert_stable(schema: &Schema) {
    let canonical = schema.canonical();
    assert_eq!(parse(canonical).canonical(), canonical);
    assert_eq!(parse(&serialized(schema)).canonical(), canonical);
    let normalized = parse(&schema.normalized());
    assert_eq!(normalized.normalized(), schema.normalized());
    assert_eq!(indexes(&normalized), indexes(schema), "{canonical}");
}

#[test]
fn canonical_text_is_a_fixed_point_in_both_forms() {
    for text in [PROTO2, PROTO3] {
        let text = text.replace("\r\n", "\n");
        assert_eq!(parse(&text).canonical(), text);
        assert_stable(&parse(&text));
    }
}

#[test]
fn canonical_text_ignores_layout_and_spelling() {
    let schema = parse(
        "\u{feff}// Orders: /* {\r\nsyntax='proto3';/* a/*.proto */package a.b;\r\nenum E{Z=0;}\r\n\
         message M{oneof o{.a.b.E e=0x2;}b.M m_m=1[json_name='mM'];}",
    );
    let expected = "syntax = \"proto3\";\npackage a.b;\n\nmessage M {\n  M m_m = 1;\n\n  \
                    oneof o {\n    E e = 2;\n  }\n}\nenum E {\n  Z = 0;\n}\n";
    assert_eq!(schema.canonical(), expected);
}

#[test]
fn shadowed_names_and_keywords_are_qualified() {
    for (body, expected) in [
        (
            "package p; message A {} message B { message A {} .p.A a = 1; }",
            " p.A a",
        ),
        ("message A {} message B { message A {} .A a = 1; }", " .A a"),
        (
            "package p; message string {} message B { .p.string a = 1; }",
            " p.string a",
        ),
        (
            "package x.google; import 'google/type/date.proto'; \
             message B { .google.type.Date a = 1; }",
            " .google.type.Date a",
        ),
    ] {
        let schema = proto3(body);
        assert!(
            schema.canonical().contains(expected),
            "{}",
            schema.canonical()
        );
        assert_stable(&schema);
    }
}

#[test]
fn normalization_sorts_everything_but_messages() {
    let one = proto3(
        "import 'google/type/date.proto'; import 'google/type/color.proto';
         message Z { reserved 9, 7; map<string, E> b = 2; map<int32, D> a = 1; bool c = 3; }
         message A {} enum E { E0 = 0; E2 = 2; E1 = 1; } enum D { D0 = 0; }",
    );
    let other = proto3(
        "import 'google/type/color.proto'; import 'google/type/date.proto';
         enum D { D0 = 0; } enum E { E0 = 0; E1 = 1; E2 = 2; }
         message Z { bool c = 3; map<int32, D> a = 1; map<string, E> b = 2; reserved 7, 9; }
         message A {}",
    );
    assert_ne!(one.canonical(), other.canonical());
    assert_eq!(one.normalized(), other.normalized());
    assert!(one.normalized().contains("map<int32, .D> a = 1;"));
    assert_eq!(parse(&one.normalized()).record_name().unwrap(), "Z");
}

#[test]
fn every_order_of_declarations_keeps_the_message_indexes() {
    let mut parts = [
        "map<string, bool> z = 9;",
        "map<string, bool> y = 8;",
        "message N {}",
        "optional group G = 7 {}",
        "optional bool b = 6;",
        "oneof o { group H = 5 {} bool c = 4; group F = 3 {} }",
        "extend M { optional group X = 100 {} }",
    ];
    let mut random = 1usize;
    for _ in 0..20 {
        for index in 1..parts.len() {
            random = random * 75 % 65537;
            parts.swap(index, random % (index + 1));
        }
        // Parsing fails if the canonical text has another order than the input.
        assert_stable(&parse(&format!(
            "message M {{ extensions 100; {} }}",
            parts.concat()
        )));
    }
}

#[test]
fn declared_map_entries_remain_only_where_java_counts_them() {
    let entry = "message TagsEntry { option map_entry = true; string key = 1; bool value = 2; }";
    let java = |nested: String| {
        proto3(&format!(
            "message M {{ repeated .M.TagsEntry tags = 1; {nested} }}"
        ))
    };
    let last = java(format!("message N {{}} {entry}"));
    let written = proto3("message M { message N {} map<string, bool> tags = 1; }");
    assert_eq!(last.canonical(), written.canonical());

    let first = java(format!("{entry} message N {{}}"));
    let written = proto3("message M { map<string, bool> tags = 1; message N {} }");
    assert!(first.canonical().contains("option map_entry = true;"));
    assert_eq!(parse(first.canonical()).canonical(), first.canonical());
    assert_eq!(first.normalized(), written.normalized());
    assert_eq!(indexes(&first), indexes(&written));
}
