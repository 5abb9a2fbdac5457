//! Files as spreadsheets and people save them.

use std::io::Cursor;

use ottla_schema_client::{Format, Schema, Value};

use super::*;

/// The records as `KEY=VALUE` or `VALUE`, and then the warnings.
fn load(file: &[u8], options: &Options, schema: &[Field]) -> Result<Vec<String>, BadLine> {
    let mut table = Table::read(Box::new(Cursor::new(file.to_vec())), options, schema)?;
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let mut lines = Vec::new();
    for record in table.records()? {
        let draft = record?.1;
        let key = draft.key.map(|it| text(it) + "=");
        lines.push(key.unwrap_or_default() + &text(draft.value.unwrap()));
    }
    lines.extend_from_slice(table.warnings());
    Ok(lines)
}

fn plain(file: impl AsRef<[u8]>) -> Result<Vec<String>, BadLine> {
    load(file.as_ref(), &Options::default(), &[])
}

#[test]
fn every_dialect_gives_the_same_records() {
    let expected = [
        r#"{"name":"Zoë \"Z\"\n\nK","total":12.50}"#,
        r#"{"name":null,"total":3}"#,
    ];
    let name = "\"Zoë \"\"Z\"\"\n\nK\"";
    for text in [
        format!("name,total\n{name},12.50\n,3"),
        format!("\u{feff}name;total\n{name};12,50\n;3\n;\n\n"),
        format!("name\ttotal\t\n{name}\t12.50\t\n\t3\n"),
        format!("sep=:\nname:total\n{name}:12.50\n:3\n\x1a"),
        format!("\n,\"name\",total \n,{name},12.50,,\n\u{feff},, 3\n"),
    ] {
        for end in ["\n", "\r\n", "\r"] {
            let text = text.replace('\n', end);
            let marked = format!("\u{feff}{text}");
            let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert_eq!(plain(&text).unwrap(), expected, "{text:?}");
            assert_eq!(plain(wide).unwrap(), expected, "{text:?}");
        }
    }
    assert_eq!(plain("a, b\nx, y").unwrap(), [r#"{"a":"x","b":"y"}"#]);
    assert_eq!(plain("a,b\nx;y;z,1").unwrap(), [r#"{"a":"x;y;z","b":1}"#]);
}

#[test]
fn column_has_one_type_and_identifiers_stay_text() {
    for (cells, expected) in [
        ("7 -0.5 .5 1.5E-05", "7 -0.5 0.5 1.5E-05"),
        ("0.30000000000000004", "0.30000000000000004"),
        ("TRUE false", "true false"),
        ("10115 01067", r#""10115" "01067""#),
        ("1 4111111111111111", r#""1" "4111111111111111""#),
        ("+4930123", r#""+4930123""#),
        ("12E3", r#""12E3""#),
        ("1e+999 NaN 1. -", r#""1e+999" "NaN" "1." "-""#),
    ] {
        let found = plain(format!("a\n{}", cells.replace(' ', "\n"))).unwrap();
        let expected = expected.split(' ').map(|it| format!("{{\"a\":{it}}}"));
        assert_eq!(found, Vec::from_iter(expected));
    }
    let mixed = plain("a\n1\n2\nn/a").unwrap();
    assert_eq!(mixed[0], r#"{"a":"1"}"#);
    assert!(mixed[3].contains("\"n/a\" in line 4"), "{mixed:?}");
}

#[test]
fn mark_that_may_separate_thousands_is_not_guessed() {
    for file in ["a;b\n1.234;x", "a;b\n1,234;x", "a,b\n\"1,234\",x"] {
        let found = plain(file).unwrap();
        assert!(found[0].starts_with(r#"{"a":"1"#) && found[1].contains("--decimal-mark"));
    }
    let found = plain("a;b;c\n1,234;0,5;1.234").unwrap();
    assert_eq!(found[0], r#"{"a":1.234,"b":0.5,"c":"1.234"}"#);
    let found = plain("price,qty\n\"12,50\",1.234").unwrap();
    assert_eq!(found[0], r#"{"price":"12,50","qty":"1.234"}"#);
    assert!(found[2].starts_with("column \"qty\" stays text"));
    let found = plain("amount\tsizes\n1,234\t1,2\n12,500\t3").unwrap();
    assert!(found[2].starts_with("column \"amount\" has \"1,234\" in line 2"));
    assert_eq!(plain("a,b\n1.234,x").unwrap(), [r#"{"a":1.234,"b":"x"}"#]);
}

#[test]
fn repeated_header_is_skipped_with_a_warning() {
    let found = plain("a,b\nx,y\n\u{feff}a,b\na,b").unwrap();
    let warning = "skipped 2 rows equal to the header";
    assert_eq!(found, [r#"{"a":"x","b":"y"}"#, warning]);
}

#[test]
fn spaced_file_loses_only_the_space_after_a_delimiter() {
    let found = plain("a, b, c\n\"  x  \",\" y \",  z ").unwrap();
    assert_eq!(found, [r#"{"a":"  x  ","b":" y ","c":" z "}"#]);
}

#[test]
fn date_serial_is_not_a_timestamp() {
    let avro = r#"{"type":"record","name":"A","fields":[{"name":"at",
        "type":["null",{"type":"long","logicalType":"timestamp-millis"}]}]}"#;
    let schema = Schema::parse(Format::Avro, avro, &[]).unwrap();
    let fields = schema.fields(None).unwrap();
    let options = Options::default();
    let found = load(b"at\n0\n1767225600000", &options, &fields).unwrap();
    assert_eq!(found, [r#"{"at":0}"#, r#"{"at":1767225600000}"#]);
    let (line, why) = load(b"at\n45000", &options, &fields).unwrap_err();
    assert!(line == 2 && why.contains("count of days"), "{why}");
}

#[test]
fn malformed_file_is_rejected_with_its_line() {
    for (file, line, expected) in [
        (&b"a,b\n\"x\r\ny\",1\n2"[..], 4, "--pad-rows"),
        (b"a,b\n1,2,3", 2, "3 cells, but the table has 2 columns"),
        (b"a,b\n1,\"x\n2,y\n", 2, "not closed"),
        (b"a,b\n1,\"x\n2,\"y\"\n", 2, "cell 2 has a stray quote"),
        (b"a,b\n1, \"x\"", 2, "stray quote"),
        (b"a,b,a\n1,2,3", 1, "\"a\" occurs twice"),
        (b",a\n0,x", 2, "column 1 has a value, but no name"),
        (b"ann,12\nbob,7", 1, "no header"),
        (b"Orders\na;b\n1;2", 2, "--skip-lines"),
        (b"a\nb\nZo\xeb", 3, "--encoding windows-1252"),
        (b"a,b\nx,1\nTotal:,1", 3, "--last-line 2 leaves it out"),
        (b"PK\x03\x04\x14\0", 1, "workbook"),
        (b"\n", 1, "no header"),
        (&b"a,".repeat(20_000), 1, "more than 16384 cells"),
    ] {
        let found = plain(file).unwrap_err();
        assert!(found.0 == line && found.1.contains(expected), "{found:?}");
    }
}

#[test]
fn options_override_what_the_file_shows() {
    let options = Options {
        delimiter: Some(b':'),
        encoding: "cp1252".parse().ok(),
        decimal_mark: Some(','),
        skip_lines: 2,
        last_line: Some(4),
        columns: ["Id", "", "total", "note"].map(String::from).into(),
        key_column: Some("id".into()),
        text_columns: vec!["Id".into()],
        pad_rows: true,
    };
    let found = load(
        b"Title\na:a\n7:x:1,234:\x80\xeb\n:x\nTotal::1\n",
        &options,
        &[],
    );
    let expected = [
        r#"7={"Id":"7","total":1.234,"note":"€ë"}"#,
        r#"{"Id":null,"total":null,"note":null}"#,
    ];
    assert_eq!(found.unwrap(), expected);
}

#[test]
fn schema_decides_the_types() {
    let avro = r#"{"type":"record","name":"A","fields":[{"name":"order_id","type":"long"},
        {"name":"zip","type":"string"},{"name":"total","type":["null","double"]},
        {"name":"paid","type":"boolean"},{"name":"tags","type":{"type":"array","items":"int"}},
        {"name":"note","type":"string","default":""}]}"#;
    let protobuf = r#"syntax = "proto3"; import "google/protobuf/wrappers.proto";
        message A { int64 order_id = 1; string zip = 2; double total = 3;
        google.protobuf.BoolValue paid = 4; repeated int32 tags = 5; string note = 6; }"#;
    let json = r##"{"$ref":"#/$defs/a","$defs":{"a":{"additionalProperties":false,"properties":{
        "order_id":{"type":"integer"},"zip":{"enum":["10115"]},"paid":{},"tags":{"type":"array"},
        "total":{"oneOf":[{"type":"null"},{"type":"number"}]},"note":{"type":"string"}}}}}"##;
    let file = b"shop;Order ID;zip;total;paid;tags;note\ns;09007199254740993;10115;1,5;TRUE;[1];";
    let value = r#"{"order_id":9007199254740993,"zip":"10115","total":1.5,"paid":true,"tags":[1]}"#;
    let options = Options {
        key_column: Some("shop".into()),
        ..Options::default()
    };
    for (format, text) in [
        (Format::Avro, avro),
        (Format::Protobuf, protobuf),
        (Format::Json, json),
    ] {
        let schema = Schema::parse(format, text, &[]).unwrap();
        let fields = schema.fields(None).unwrap();
        assert_eq!(
            load(file, &options, &fields).unwrap(),
            [format!("s={value}")]
        );
        let value = Value::from_json(value.as_bytes()).unwrap();
        schema.encode(&value, None, &mut Vec::new()).unwrap();
        let ambiguous = load(b"shop;total\ns;1.234", &options, &fields).unwrap_err();
        assert!(ambiguous.1.contains("--decimal-mark"), "{ambiguous:?}");
    }
}

#[test]
fn every_short_file_gives_valid_json_or_an_error() {
    let alphabet = ["a", "1", ",", "\"", "\n", "ä"];
    let options = Options {
        delimiter: Some(b','),
        columns: vec!["x".into(), "y".into()],
        pad_rows: true,
        ..Options::default()
    };
    for index in 0..alphabet.len().pow(4) {
        let letter = |place| alphabet[index / alphabet.len().pow(place) % alphabet.len()];
        let file: String = (0..4).map(letter).collect();
        let records = load(file.as_bytes(), &options, &[]).unwrap_or_default();
        for json in records.iter().filter(|it| it.starts_with('{')) {
            assert!(Value::from_json(json.as_bytes()).is_ok(), "{file:?}");
        }
    }
}
