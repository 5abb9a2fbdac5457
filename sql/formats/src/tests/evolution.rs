//! Records whose schema is older or newer than the declaration.

use ottla_sql_dialect::ProtobufFields::{self, Guess, Name, Number};
use ottla_sql_dialect::Relation;

use super::fixtures::*;
use crate::{Decoder, Drift, Followed, Follower, Record, Schemas};

fn avro(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

fn proto(fields: &str) -> String {
    format!(r#"syntax = "proto3"; message M {{ {fields} }}"#)
}

/// A subject's versions, with the value of one record each.
struct Subject<'a> {
    format: &'a str,
    versions: Vec<(String, &'a str)>,
}

impl<'a> Subject<'a> {
    fn new(format: &'a str, versions: &[(&str, &'a str)]) -> Subject<'a> {
        let text = if format == "AVRO" { avro } else { proto };
        let versions = versions.iter().map(|it| (text(it.0), it.1)).collect();
        Subject { format, versions }
    }

    /// Declares a stream when the subject has `known` versions, and returns each record's row.
    fn rows(&self, known: usize, columns: &str) -> Vec<String> {
        self.rows_by(None, known, columns)
    }

    /// The same with a rule for Protobuf fields. An error of the decoder takes the place of a row.
    fn rows_by(&self, rule: Option<ProtobufFields>, known: usize, columns: &str) -> Vec<String> {
        let schemas = Schemas::in_memory();
        let add = |it: &(String, &str)| schemas.add("t-value", self.format, &it.0).unwrap();
        self.versions[..known].iter().for_each(add);
        let properties = format!("VALUE_FORMAT='{}'", self.format);
        let mut relation = create(&schemas, columns, &properties, &[]).unwrap();
        relation.value_schema.stated.fields = rule;
        self.versions[known..].iter().for_each(add);
        let values = (1..)
            .zip(&self.versions)
            .map(|(id, it)| framed(&schemas, id, it.1));
        let read = |value: Vec<u8>| {
            let mut decoder = Decoder::new(&relation, None, &schemas).unwrap();
            let decoded = decoder.decode([record(None, Some(&value))]);
            decoded.map_or_else(
                |it| it.to_string(),
                |_| read_value(&relation, &schemas, &value),
            )
        };
        values.map(read).collect()
    }
}

#[test]
fn renames_are_followed_in_both_directions_and_at_any_depth() {
    let item = |field: &str| {
        let items =
            format!(r#"{{"type":"record","name":"I","fields":[{{"type":"int",{field}}}]}}"#);
        format!(r#""type":{{"type":"array","items":{items}}}"#)
    };
    let fields = [
        format!(r#"{{"name":"a",{}}}"#, item(r#""name":"x""#)),
        format!(
            r#"{{"name":"b","aliases":["a"],{}}}"#,
            item(r#""name":"y","aliases":["x"]"#)
        ),
        format!(
            r#"{{"name":"c","aliases":["b"],{}}}"#,
            item(r#""name":"z","aliases":["y"]"#)
        ),
    ];
    let values = [
        r#"{"a":[{"x":1}]}"#,
        r#"{"b":[{"y":1}]}"#,
        r#"{"c":[{"z":1}]}"#,
    ];
    let names = [("a", "x"), ("b", "y"), ("c", "z")];
    let messages =
        names.map(|(a, x)| format!("message I {{ int32 {x} = 4; }} repeated I {a} = 2;"));
    for (format, texts) in [("AVRO", &fields), ("PROTOBUF", &messages)] {
        let versions: Vec<_> = texts.iter().map(String::as_str).zip(values).collect();
        let subject = Subject::new(format, &versions);
        for (version, (outer, inner)) in (1..).zip(names) {
            let expected = vec![format!(r#"[[{{"{inner}":1}}]]"#); 3];
            assert_eq!(subject.rows(version, ""), expected, "{format} {version}");
            // A declaration from before the first version knows no schema, like one of 0.2.0.
            for known in 0..=3 {
                let columns = format!("{outer} ARRAY<STRUCT<`{inner}` INT>>");
                assert_eq!(
                    subject.rows(known, &columns),
                    expected,
                    "{format} {columns} {known}"
                );
            }
        }
    }
}

#[test]
fn protobuf_numbers_beat_swapped_and_reused_names() {
    let subject = Subject::new(
        "PROTOBUF",
        &[
            ("int32 a = 1; int32 b = 2;", r#"{"a":1,"b":2}"#),
            ("oneof o { int32 b = 1; } int32 a = 2;", r#"{"b":1,"a":2}"#),
            ("int32 c = 1; int32 a = 3;", r#"{"c":1,"a":3}"#),
        ],
    );
    assert_eq!(
        subject.rows_by(Some(Number), 1, "a INT, b INT"),
        ["[1,2]", "[1,2]", "[1,null]"]
    );
    assert_eq!(
        subject.rows_by(Some(Number), 3, ""),
        ["[1,null]", "[1,null]", "[1,3]"]
    );
}

#[test]
fn avro_field_that_takes_a_former_name_is_another_field() {
    let total = r#"{"name":"total","type":"int"}"#;
    let aliased = r#"{"name":"amount","aliases":["total"],"type":"int"}"#;
    let sum = r#"{"name":"amount","type":"int"},{"name":"sum","aliases":["total"],"type":"int"}"#;
    for amount in [aliased, r#"{"name":"amount","type":"int"}"#] {
        let subject = Subject::new(
            "AVRO",
            &[
                (total, r#"{"total":1}"#),
                (aliased, r#"{"amount":2}"#),
                (&format!("{amount},{total}"), r#"{"amount":3,"total":30}"#),
                (sum, r#"{"amount":4,"sum":40}"#),
            ],
        );
        let both = ["[1,null]", "[2,null]", "[3,30]", "[4,40]"];
        assert_eq!(subject.rows(1, ""), ["[1]", "[2]", "[3]", "[4]"]);
        assert_eq!(subject.rows(1, "total INT, `total#2` INT"), both);
        assert_eq!(subject.rows(2, "amount INT, total INT"), both);
        assert_eq!(subject.rows(3, ""), both);
        assert_eq!(subject.rows(4, ""), both);
    }
}

#[test]
fn avro_alias_that_is_added_after_the_rename_is_followed() {
    let total = r#"{"name":"total","type":"int"}"#;
    let amount = r#"{"name":"amount","type":"int","default":0}"#;
    let aliased = r#"{"name":"amount","aliases":["total"],"type":"int","default":0}"#;
    let (both, reused) = (format!("{total},{amount}"), format!("{aliased},{total}"));
    for (second, as_total) in [
        ((amount, r#"{"amount":2}"#), "[2]"),
        ((&*both, r#"{"total":20,"amount":2}"#), "[20]"),
    ] {
        let versions = [
            (total, r#"{"total":1}"#),
            second,
            (aliased, r#"{"amount":3}"#),
            (&reused, r#"{"amount":4,"total":40}"#),
        ];
        let subject = Subject::new("AVRO", &versions[..3]);
        assert_eq!(subject.rows(1, ""), ["[1]", as_total, "[3]"]);
        assert_eq!(subject.rows(3, ""), ["[1]", "[2]", "[3]"]);
        let subject = Subject::new("AVRO", &versions);
        assert_eq!(subject.rows(1, ""), ["[1]", as_total, "[3]", "[4]"]);
        assert_eq!(subject.rows(3, ""), ["[1]", "[2]", "[3]", "[4]"]);
        let rows = ["[1,null]", "[2,null]", "[3,null]", "[4,40]"];
        assert_eq!(subject.rows(4, ""), rows);
    }
}

#[test]
fn avro_field_follows_each_of_its_aliases() {
    let sum = r#"{"name":"sum","aliases":["total","amount"],"type":"int"}"#;
    let subject = Subject::new(
        "AVRO",
        &[
            (r#"{"name":"total","type":"int"}"#, r#"{"total":1}"#),
            (r#"{"name":"amount","type":"int"}"#, r#"{"amount":2}"#),
            (sum, r#"{"sum":3}"#),
        ],
    );
    for known in 1..=3 {
        assert_eq!(subject.rows(known, ""), ["[1]", "[2]", "[3]"], "{known}");
    }
}

#[test]
fn generated_messages_that_were_renumbered_match_by_name() {
    let schemas = Schemas::in_memory();
    for fields in [
        "int32 ID = 1; int32 SUM = 2;",
        "int32 ID = 1; int32 FEE = 2; int32 SUM = 3;",
    ] {
        let text = proto(fields).replace(" M ", " ConnectDefault1 ");
        schemas.add("t-value", "PROTOBUF", &text).unwrap();
    }
    let relation = create(&schemas, "", "VALUE_FORMAT='PROTOBUF'", &[]).unwrap();
    let old = framed(&schemas, 1, r#"{"ID":1,"SUM":5}"#);
    assert_eq!(read_value(&relation, &schemas, &old), "[1,null,5]");
}

/// A message with its fields numbered by position, and a value in which each has its own name.
fn positional(message: &str, fields: &str) -> (String, String) {
    let numbered = (1..).zip(fields.split(' '));
    let numbered = numbered.map(|(number, it)| format!("string {it} = {number};"));
    let members = fields.split(' ').map(|it| format!(r#""{it}":"{it}""#));
    (
        format!(
            "message {message} {{ {} }}",
            Vec::from_iter(numbered).concat()
        ),
        format!("{{{}}}", Vec::from_iter(members).join(",")),
    )
}

#[test]
fn connector_messages_with_dropped_and_added_columns_match_by_name() {
    for (message, history) in [
        ("Value", &["a b c", "a c", "a d c", "a d e", "e a d"][..]),
        ("Key", &["a b", "a c b", "c b"]),
        ("orders", &["a b", "a c b", "b a c"]),
        ("Orders", &["a b c", "a c"]),
        ("Orders", &["a b c", "a d b c"]),
        ("Orders", &["a b c d", "a c d", "a e c d"]),
        ("Orders", &["a b", "a", "a c"]),
    ] {
        let texts: Vec<_> = history.iter().map(|it| positional(message, it)).collect();
        let file = |it: &str| format!(r#"syntax = "proto3"; package db.shop; {it}"#);
        let subject = Subject {
            format: "PROTOBUF",
            versions: texts.iter().map(|it| (file(&it.0), &*it.1)).collect(),
        };
        let row = |fields: &&str| {
            let cells = ["a", "b", "c", "d"].map(|it| fields.contains(it).then_some(it));
            serde_json::to_string(&cells).unwrap()
        };
        let expected: Vec<_> = history.iter().map(row).collect();
        for known in 0..=history.len() {
            let rows =
                |rule| subject.rows_by(rule, known, "a STRING, b STRING, c STRING, d STRING");
            assert_eq!(rows(Some(Name)), expected, "{message} {history:?} {known}");
            assert_eq!(rows(Some(Guess)), expected, "{message} {history:?} {known}");
            for (row, expected) in rows(None).iter().zip(&expected) {
                assert!(
                    row == expected || row.contains("PROTOBUF_FIELDS"),
                    "{history:?}: {row}"
                );
            }
        }
    }
}

#[test]
fn column_whose_name_and_number_disagree_needs_the_property() {
    for (message, second, by_name) in [
        ("Customers", "name phone country", r#"["name","country"]"#),
        ("CUSTOMERS", "name phone", r#"["name",null]"#),
    ] {
        let texts = ["name country", second].map(|it| positional(message, it));
        let file = |it: &str| format!(r#"syntax = "proto3"; {it}"#);
        let subject = Subject {
            format: "PROTOBUF",
            versions: texts.iter().map(|it| (file(&it.0), &*it.1)).collect(),
        };
        let read = |rule| subject.rows_by(rule, 1, "").remove(1);
        assert_contains(&read(None), "VALUE_PROTOBUF_FIELDS='NAME'");
        assert_eq!(read(Some(Name)), by_name);
        assert_eq!(read(Some(Number)), r#"["name","phone"]"#);
    }
}

#[test]
fn undeclared_debezium_topic_keeps_a_dropped_column_apart() {
    let schemas = Schemas::in_memory();
    let values = [(1, "a b c"), (2, "a c")].map(|(id, fields)| {
        let (row, value) = positional("Value", fields);
        let text = format!(r#"syntax = "proto3"; message Envelope {{ Value after = 1; {row} }}"#);
        schemas.add("t-value", "PROTOBUF", &text).unwrap();
        framed(&schemas, id, &format!(r#"{{"after":{value}}}"#))
    });
    let records = values.each_ref().map(|it| record(None, Some(it)));
    let relation = infer_relation(&schemas, "t", &records).unwrap();
    let rows = shown(&decode(&relation, &schemas, &records).rows);
    assert_eq!(rows, [r#"[{"a":"a","c":"c"}]"#; 2]);
}

#[test]
fn release_0_3_takes_a_new_name_at_a_number_for_a_rename_only_with_a_compatible_type() {
    let first = ("int32 a = 1; int32 b = 2;", r#"{"a":1,"b":2}"#);
    let read = |second| {
        Subject::new("PROTOBUF", &[first, second])
            .rows_by(Some(Guess), 1, "")
            .remove(1)
    };
    let reused = "int32 a = 1; int64 c = 2; int32 b = 3;";
    assert_eq!(read((reused, r#"{"a":1,"c":2,"b":3}"#)), "[1,2]");
    // A declaration without a schema prefers the names.
    let subject = Subject::new("PROTOBUF", &[first, (reused, r#"{"a":1,"c":2,"b":3}"#)]);
    assert_eq!(
        subject.rows_by(Some(Guess), 0, "c INT, b INT"),
        ["[null,2]", "[2,3]"]
    );
    let inserted = "int32 a = 1; string c = 2; int32 b = 3;";
    assert_eq!(read((inserted, r#"{"a":1,"c":"2","b":3}"#)), "[1,3]");
}

#[test]
fn protobuf_map_and_its_repeated_entries_are_not_one_element() {
    let subject = Subject::new(
        "PROTOBUF",
        &[
            ("map<string, string> m = 1;", r#"{"m":{"a":"x"}}"#),
            (
                "repeated E m = 1; message E { string key = 1; string value = 2; }",
                r#"{"m":[{"key":"a","value":"x"}]}"#,
            ),
        ],
    );
    assert_eq!(subject.rows(1, ""), [r#"[{"a":"x"}]"#; 2]);
    assert_contains(&subject.rows(2, "")[0], "expected ARRAY");
}

#[test]
fn avro_number_keeps_its_unit_when_it_gains_a_logical_type() {
    let logical = r#"{"name":"at","type":{"type":"long","logicalType":"timestamp-micros"}},
        {"name":"t","type":{"type":"long","logicalType":"time-micros"}}"#;
    let plain = r#"{"name":"at","type":"long"},{"name":"t","type":"long"}"#;
    let value = r#"{"at":1000001,"t":2000001}"#;
    let subject = Subject::new("AVRO", &[(plain, value), (logical, value)]);
    assert_eq!(subject.rows(1, ""), ["[1000001,2000001]"; 2]);
    assert_eq!(
        subject.rows(2, ""),
        [r#"["1970-01-01T00:00:01.000001","00:00:02.000001"]"#; 2]
    );
}

#[test]
fn protobuf_types_with_one_encoding_convert() {
    let subject = Subject::new(
        "PROTOBUF",
        &[
            (
                "enum E { A = 0; B = 1; } E e = 1; bool f = 2; string s = 3; string one = 4;",
                r#"{"e":"B","f":true,"s":"hi","one":"y"}"#,
            ),
            (
                "enum E { A = 0; C = 1; } E e = 1; int32 f = 2; bytes s = 3; repeated string one = 4;",
                r#"{"e":"C","f":1,"s":"aGk=","one":["x","y"]}"#,
            ),
            (
                "int32 e = 1; E f = 2; enum E { A = 0; B = 1; }",
                r#"{"e":1,"f":"B"}"#,
            ),
        ],
    );
    let first = r#"["B",true,"hi","y"]"#;
    assert_eq!(
        subject.rows(1, ""),
        [first, first, r#"["B",true,null,null]"#]
    );
    assert_eq!(subject.rows(2, "")[0], r#"["C",1,"aGk=",["y"]]"#);
    assert_eq!(subject.rows(0, "s STRING")[1], r#"["hi"]"#);
}

#[test]
fn avro_defaults_fill_the_fields_that_a_writer_lacks() {
    let added = r#"{"name":"cents","aliases":["a"],"type":"long"},{"name":"a","type":"int","default":7},
        {"name":"at","type":{"type":"long","logicalType":"timestamp-micros"},"default":1},
        {"name":"m","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2},"default":"\u0001"},
        {"name":"e","type":{"type":"enum","name":"n.E","symbols":["X","Y"]},"default":"Y"},
        {"name":"u","type":["string","int"],"default":"s"},{"name":"bad","type":"int","default":"x"}"#;
    let subject = Subject::new(
        "AVRO",
        &[
            (r#"{"name":"a","type":"int"}"#, r#"{"a":1}"#),
            (added, r#"{"cents":1,"bad":0}"#),
        ],
    );
    let start = r#"[1,7,"1970-01-01T00:00:00.000001",0.01,"Y",{"string":"s","int":null},"#;
    assert_eq!(
        subject.rows(2, ""),
        [format!("{start}null]"), format!("{start}0]")]
    );
    assert_eq!(subject.rows(0, "e STRING"), [r#"["Y"]"#; 2]);
}

#[test]
fn recorded_defaults_apply_after_their_version_is_deleted() {
    let schemas = Schemas::in_memory();
    let id = r#"{"name":"id","type":"int"}"#;
    schemas.add("t-value", "AVRO", &avro(id)).unwrap();
    let columns = "id INT, s STRING, y BYTES, m DECIMAL(4,2), p TIMESTAMP, r ARRAY<INT>, n INT";
    let mut relation = create(&schemas, columns, "VALUE_FORMAT='AVRO'", &[]).unwrap();
    let defaults = [
        r#""EUR""#,
        r#""AP8=""#,
        "0.10",
        r#""1970-01-01T00:00:00.000001""#,
        "[1]",
        "null",
    ];
    let names = relation.columns[1..].iter().map(|it| it.name.clone());
    relation.value_schema.defaults = names.zip(defaults.map(String::from)).collect();
    assert_eq!(
        read_value(&relation, &schemas, &framed(&schemas, 1, r#"{"id":1}"#)),
        format!("[1,{}]", defaults.join(","))
    );
}

#[test]
fn relation_without_recorded_defaults_keeps_those_of_its_declaration() {
    let id = r#"{"name":"id","type":"int"}"#;
    let [eur, usd] = ["EUR", "USD"]
        .map(|it| format!(r#"{id},{{"name":"cur","type":"string","default":"{it}"}}"#));
    let value = r#"{"id":1}"#;
    let subject = Subject::new("AVRO", &[(id, value), (&eur, value), (&usd, value)]);
    assert_eq!(subject.rows(2, "")[0], r#"[1,"EUR"]"#);
    assert_eq!(subject.rows(3, "")[0], r#"[1,"USD"]"#);
}

#[test]
fn avro_unions_find_their_branch_or_report_the_record() {
    let of = |name: &str| {
        format!(r#"{{"type":"record","name":{name},"fields":[{{"name":"x","type":"int"}}]}}"#)
    };
    let field = |types: String| format!(r#"{{"name":"u","type":{types}}}"#);
    let subject = Subject::new(
        "AVRO",
        &[
            (&field(of(r#""A""#)), r#"{"u":{"x":1}}"#),
            (&field(r#"["int","string"]"#.into()), r#"{"u":2}"#),
            (
                &field(format!(r#"["long",{}]"#, of(r#""A""#))),
                r#"{"u":3}"#,
            ),
            (
                &field(format!(r#"["long",{}]"#, of(r#""B","aliases":["A"]"#))),
                r#"{"u":{"x":4}}"#,
            ),
            (
                &field(format!(r#"["long",{}]"#, of(r#""C""#))),
                r#"{"u":{"x":5}}"#,
            ),
        ],
    );
    let rows = subject.rows(3, "");
    let expected = [
        r#"[{"long":null,"A":{"x":1}}]"#,
        r#"[{"long":2,"A":null}]"#,
        r#"[{"long":3,"A":null}]"#,
        r#"[{"long":null,"A":{"x":4}}]"#,
    ];
    assert_eq!(rows[..4], expected);
    assert_contains(&rows[4], "column u: it has no field for the branch C");
    assert_eq!(subject.rows(1, "")[3], r#"[{"x":4}]"#);
}

#[test]
fn avro_strings_bytes_cases_and_entries_keep_their_meaning() {
    let entries = r#"{"type":"array","items":{"type":"record","name":"E","fields":[
        {"name":"key","type":"int"},{"name":"value","type":"int"}]}}"#;
    let second = format!(
        r#"{{"name":"s","type":"bytes"}},{{"name":"t","type":"int"}},{{"name":"T","type":"int"}},
        {{"name":"m","type":{entries}}}"#
    );
    let subject = Subject::new(
        "AVRO",
        &[
            (r#"{"name":"s","type":"string"}"#, r#"{"s":"abcd"}"#),
            (
                &second,
                r#"{"s":"YWJjZA==","t":1,"T":2,"m":[{"key":3,"value":4}]}"#,
            ),
        ],
    );
    assert_eq!(subject.rows(1, ""), [r#"["abcd"]"#; 2]);
    assert_eq!(subject.rows(2, "s BYTES"), [r#"["YWJjZA=="]"#; 2]);
    assert_eq!(
        subject.rows(0, "t INT, m MAP<INT, INT>")[1],
        r#"[2,{"3":4}]"#
    );
}

#[test]
fn keys_and_undeclared_topics_follow_renames() {
    let schemas = Schemas::in_memory();
    let add = |subject, fields| schemas.add(subject, "AVRO", &avro(fields)).unwrap();
    let old = r#"{"name":"id","type":"int"}"#;
    let new = r#"{"name":"code","aliases":["id"],"type":"int"}"#;
    add("t-key", old);
    let keyed = create(
        &schemas,
        "v INT",
        "KEY_FORMAT='AVRO', VALUE_FORMAT='JSON'",
        &[],
    )
    .unwrap();
    add("t-key", new);
    let values = [
        framed(&schemas, 1, r#"{"id":1}"#),
        framed(&schemas, 2, r#"{"code":2}"#),
    ];
    let found = outcome(&keyed, &schemas, record(Some(&values[1]), None));
    assert_eq!(found, r#"[{"id":2},null]"#);
    add("t-value", old);
    add("t-value", new);
    let records = values.each_ref().map(|it| record(None, Some(it)));
    let relation = infer_relation(&schemas, "t", &records).unwrap();
    assert_eq!(described(&relation.columns), "code INT");
    assert_eq!(
        shown(&decode(&relation, &schemas, &records).rows),
        ["[1]", "[2]"]
    );
}

#[test]
fn protobuf_stream_has_the_message_of_its_records() {
    let schemas = Schemas::in_memory();
    let text = r#"syntax = "proto3"; package p; message Place { string city = 1; }
        message Order { int32 id = 1; Place to = 2; } message Refund { int32 id = 5; }"#;
    schemas.add("t-value", "PROTOBUF", text).unwrap();
    let [order, refund] =
        ["Order", "Refund"].map(|it| framed_message(&schemas, 1, Some(it), r#"{"id":7}"#));
    let create = |columns, more, values: &[&[u8]]| {
        create(
            &schemas,
            columns,
            &format!("VALUE_FORMAT='PROTOBUF'{more}"),
            values,
        )
    };
    let read = |relation: &Relation, value: &[u8]| read_value(relation, &schemas, value);
    assert_eq!(read(&create("", "", &[&refund]).unwrap(), &refund), "[7]");
    let orders = create("", "", &[]).unwrap();
    assert_eq!(read(&orders, &order), "[7,null]");
    assert_contains(
        &read(&orders, &refund),
        "type p.Refund, and the columns are those of p.Order",
    );
    let mixed = [&order[..], &refund];
    let error = create("", "", &mixed).unwrap_err().to_string();
    assert_contains(
        &error,
        "p.Order, p.Refund: select one with VALUE_SCHEMA_FULL_NAME",
    );
    let named = create("", ", VALUE_SCHEMA_FULL_NAME='Refund'", &mixed).unwrap();
    assert_eq!(read(&named, &refund), "[7]");
    assert_eq!(
        encode(&named, &schemas, &rows("id INT", &[r#"{"id":7}"#])),
        [(None, Some(refund.clone()))]
    );
    let both = create("id INT", "", &mixed).unwrap();
    assert_eq!(mixed.map(|it| read(&both, it)), ["[7]", "[7]"]);
    assert_contains(
        &read(&stream("city STRING", "PROTOBUF"), &order),
        "those of p.Place",
    );
}

#[test]
fn new_protobuf_versions_keep_and_never_reuse_numbers() {
    let schemas = Schemas::in_memory();
    let mut previous = None;
    let mut numbers = |columns: &str| {
        encode(&stream(columns, "PROTOBUF"), &schemas, &rows(columns, &[]));
        let latest = schemas
            .by_id(schemas.latest("t-value").unwrap().unwrap())
            .unwrap();
        if let Some(previous) = previous.replace(latest.clone()) {
            assert!(
                latest.incompatibilities(&previous).is_empty(),
                "{}",
                latest.canonical()
            );
        }
        let fields = latest
            .canonical()
            .lines()
            .filter_map(|it| it.strip_suffix(';')?.rsplit_once(" = "));
        let fields = fields
            .skip(1)
            .map(|(start, it)| format!("{}={it}", start.rsplit(' ').next().unwrap()));
        let mut fields: Vec<_> = fields.collect();
        fields.sort();
        fields.join(" ")
    };
    assert_eq!(
        numbers("a INT, s ARRAY<STRUCT<x INT, y INT>>, c INT"),
        "A=1 C=3 S=2 X=1 Y=2"
    );
    assert_eq!(
        numbers("b INT, s ARRAY<STRUCT<w INT, x INT>>, a INT"),
        "A=1 B=4 S=2 W=3 X=1"
    );
    assert_eq!(numbers("d INT, c INT"), "C=3 D=5");
}

#[test]
fn writing_keeps_the_producers_schema_after_a_rename() {
    let schemas = Schemas::in_memory();
    let add = |fields| schemas.add("t-value", "PROTOBUF", &proto(fields)).unwrap();
    add("int32 a = 1; int32 b = 2;");
    let declared = create(&schemas, "a INT", "VALUE_FORMAT='PROTOBUF'", &[]).unwrap();
    let row = rows("a INT", &[r#"{"a":5}"#]);
    let expected = [(None, Some(framed(&schemas, 1, r#"{"a":5}"#)))];
    add("int32 b = 1; int32 a = 2;");
    assert_eq!(encode(&declared, &schemas, &row), expected);
    add("int32 c = 1; reserved 3 to 5;");
    assert_eq!(encode(&declared, &schemas, &row), expected);
    encode(
        &stream("c INT, n INT", "PROTOBUF"),
        &schemas,
        &rows("c INT, n INT", &[]),
    );
    assert_contains(schemas.by_id(4).unwrap().canonical(), "int32 N = 6;");
}

#[test]
fn column_widens_only_after_the_records_that_fit_it() {
    let schemas = Schemas::default();
    let mut relation = stream("n BIGINT", "JSON");
    relation.value_schema.is_sampled = true;
    let values = ["1", "2", "9007199254740993", "1.5", "3"].map(|it| format!(r#"{{"n":{it}}}"#));
    let records = (0..).zip(&values).map(|(offset, value)| Record {
        offset,
        ..record(None, Some(value.as_bytes()))
    });
    let mut decoder = Decoder::new(&relation, None, &schemas).unwrap();
    let mut follower = Follower::new(&relation, &[0], &schemas, false);
    for start in 0..4 {
        let followed = follower.decode(&mut decoder, records.clone().skip(start));
        match followed.unwrap() {
            Followed::Fits(count, decoded) => {
                assert_eq!(start + count, 3);
                assert_eq!(decoded.rows.num_rows(), count);
            }
            Followed::Drifts(drift) => assert!(start == 3 && matches!(drift, Drift::Grown(_))),
        }
    }
}
