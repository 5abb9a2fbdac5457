//! The format `JSON`, and the coercions that all formats share.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, Float32Array, NullArray, StringViewArray, TimestampNanosecondArray, UInt64Array,
};

use super::fixtures::*;
use crate::{Decoder, Schemas, display};

fn read(columns: &str, value: &str) -> String {
    let record = record(None, Some(value.as_bytes()));
    outcome(&stream(columns, "JSON"), &Schemas::default(), record)
}

fn coerce(sql_type: &str, json: &str) -> String {
    read(&format!("v {sql_type}"), &format!(r#"{{"v": {json} }}"#))
}

#[test]
fn all_types_survive_a_round_trip_byte_for_byte() {
    let rows = rows(ALL_TYPES, &[ALL_VALUES]);
    let expected = concat!(
        r#"[true,-2147483648,9223372036854775807,0.1,-0.05,"é\"\n😀","AP8=","2022-01-08","#,
        r#""01:02:03.004","2023-11-14T22:13:20.123",[1,2],{"a":1.5},{"X":"","Z":[{"N":999.9}]}]"#
    );
    assert_eq!(shown(&rows), [expected]);
    let pairs = encode(&stream(ALL_TYPES, "JSON"), &Schemas::default(), &rows);
    assert_eq!(pairs, [(None, Some(ALL_VALUES.into()))]);
}

#[test]
fn values_are_coerced_without_loss() {
    for (sql_type, json, expected) in [
        ("INT", r#""49""#, "49"),
        ("INT", "1.0", "1"),
        ("INT", "12e2", "1200"),
        ("BIGINT", "-9223372036854775808", "-9223372036854775808"),
        ("BOOLEAN", r#""TRUE""#, "true"),
        ("DOUBLE", "3", "3.0"),
        ("DOUBLE", r#""-Infinity""#, r#""-Infinity""#),
        (
            "DECIMAL(38,18)",
            "12345678901234567890.123456789012345678",
            "12345678901234567890.123456789012345678",
        ),
        ("DECIMAL(4,2)", r#""1.5""#, "1.50"),
        (
            "DECIMAL(4,2)",
            "1.50000000000000000000000000000000000000000000",
            "1.50",
        ),
        ("DECIMAL(4,2)", "-125E-2", "-1.25"),
        ("DECIMAL(4,2)", "0e999999", "0.00"),
        ("STRING", "1.50", r#""1.50""#),
        ("STRING", "false", r#""false""#),
        (
            "STRING",
            r#"{ "a b" : [1, "x y"] }"#,
            r#""{\"a b\":[1,\"x y\"]}""#,
        ),
        (
            "STRING",
            r#""\ud83d\ude00\u00e9\/\ud800\t""#,
            "\"😀é/\u{fffd}\\t\"",
        ),
        ("BYTES", r#""AP8""#, r#""AP8=""#),
        ("DATE", r#""2024-02-29""#, r#""2024-02-29""#),
        ("TIME", r#""23:59:59.000001""#, r#""23:59:59.000001""#),
        ("TIMESTAMP", "-1", r#""1969-12-31T23:59:59.999""#),
        ("TIMESTAMP", "1.5", r#""1970-01-01T00:00:00.001500""#),
        ("TIMESTAMP", r#""1000""#, r#""1970-01-01T00:00:01.000""#),
        (
            "TIMESTAMP",
            r#""2024-01-01T02:00:00+02:00""#,
            r#""2024-01-01T00:00:00.000""#,
        ),
        ("ARRAY<INT>", "[ null, 1 ]", "[null,1]"),
        (
            "STRUCT<a INT, b INT>",
            r#"{"b": 1, "c": 2}"#,
            r#"{"A":null,"B":1}"#,
        ),
    ] {
        assert_eq!(
            coerce(sql_type, json),
            format!("[{expected}]"),
            "{json} as {sql_type}"
        );
    }
}

#[test]
fn reasons_name_the_column_and_the_value() {
    for (sql_type, json, expected) in [
        (
            "INT",
            "2147483648",
            "column V: the number 2147483648 is out of range for INT",
        ),
        ("BIGINT", "9223372036854775808", "out of range for BIGINT"),
        ("BIGINT", "1e400", "out of range"),
        ("INT", "1.5", "more decimal places than INT"),
        ("INT", r#""abc""#, r#"found the string "abc""#),
        ("INT", r#""""#, r#"found the string """#),
        ("INT", "true", "found the boolean true"),
        ("INT", "[1]", "found an array"),
        ("DOUBLE", "1e999", "out of range for DOUBLE"),
        ("DECIMAL(4,2)", "100", "out of range"),
        ("DECIMAL(4,2)", "0.001", "more decimal places"),
        ("BYTES", r#""a b""#, "not Base64"),
        ("TIME", "86400000", "out of range"),
        ("TIMESTAMP", "9223372036854775807", "out of range"),
        ("TIMESTAMP", r#""yesterday""#, "expected TIMESTAMP"),
        (
            "ARRAY<STRUCT<m MAP<STRING, INT>>>",
            r#"[{}, {"m": {"k": "x"}}]"#,
            "column V[2]->M['k']: expected INT",
        ),
        ("INT", "01", "invalid JSON at byte 7"),
    ] {
        assert_contains(&coerce(sql_type, json), expected);
    }
    assert_contains(&read("v INT", "[1]"), "expected an object, found [1]");
    assert_contains(&read("v INT", ""), "found the end");
    assert_contains(&read("v INT", "{} {}"), "expected the end");
    assert_contains(&read("v INT", "\0\0\0\0\x01{}"), "starts with a schema id");
}

#[test]
fn deep_nesting_is_undecodable_even_in_a_skipped_field() {
    let deep = "[".repeat(1_000_000);
    for columns in ["v STRING", "other INT"] {
        assert_contains(
            &read(columns, &format!(r#"{{"v":{deep}"#)),
            "limit of 100 levels",
        );
    }
}

#[test]
fn names_match_exactly_or_else_in_any_case() {
    assert_eq!(read("id INT", r#"{"Id": 1, "iD": 2}"#), "[1]");
    assert_eq!(read("`id` INT, `ID` INT", r#"{"ID": 2, "id": 1}"#), "[1,2]");
    assert_eq!(
        read("größe INT, id INT", r#"{"größe": 1, "\u0069d": 2}"#),
        "[1,2]"
    );
}

#[test]
fn exact_name_beats_another_case_in_any_order() {
    let values = [
        r#"{"t":1,"s":{"u":[1],"U":[2]}}"#,
        r#"{"t":"no number","T":2}"#,
        r#"{"t":1,"T":3,"T":4}"#,
        r#"{"T":null,"t":1}"#,
        r#"{"t":5}"#,
        "{}",
    ];
    let columns = "t INT, s STRUCT<u ARRAY<INT>>";
    let expected = [
        r#"[1,{"U":[2]}]"#,
        "[2,null]",
        "[3,null]",
        "[null,null]",
        "[5,null]",
        "[null,null]",
    ];
    assert_eq!(shown(&rows(columns, &values)), expected);
    assert_eq!(values.map(|it| read(columns, it)), expected);
    assert_contains(&read(columns, r#"{"t":1,"T":"x"}"#), "expected INT");
}

#[test]
fn digits_are_never_read_as_another_date_or_number() {
    for (sql_type, json, expected) in [
        ("DATE", r#""20260131""#, "2026-01-31"),
        ("DATE", r#""20484""#, "2026-01-31"),
        ("DATE", r#""2026-01-31T23:30:00-05:00""#, "2026-01-31"),
        ("DATE", r#""20260132""#, "out of range"),
        ("DATE", "20260131", "out of range"),
        (
            "TIMESTAMP",
            r#""20260131120000""#,
            "2026-01-31T12:00:00.000",
        ),
        ("TIMESTAMP", r#""20260131""#, "could be milliseconds"),
        ("TIMESTAMP", "1769860800000000", "out of range"),
        ("TIMESTAMP", "253402300799999", "9999-12-31T23:59:59.999"),
        ("TIME", r#""120000""#, "could be milliseconds"),
        ("TIME", r#""+5""#, "00:00:00.005"),
        ("DOUBLE", "1e-400", "out of range"),
        ("DOUBLE", "-0", "[-0.0]"),
    ] {
        assert_contains(&coerce(sql_type, json), expected);
    }
    let delimited = stream("a DATE, t TIME", "DELIMITED");
    let found = read_value(&delimited, &Schemas::default(), b"20260131,120000");
    assert_eq!(found, r#"["2026-01-31","00:02:00.000"]"#);
}

#[test]
fn members_may_change_their_order_between_records() {
    let values = [
        r#"{"a":1,"b":2}"#,
        r#"{"b":3,"a":4}"#,
        r#"{"bb":5}"#,
        "null",
        r#"{"b" :6,"x":7,"a":8}"#,
    ];
    let expected = ["[1,2]", "[4,3]", "[null,null]", "[null,null]", "[8,6]"];
    assert_eq!(shown(&rows("a INT, b INT", &values)), expected);
}

#[test]
fn unneeded_columns_are_null_and_not_converted() {
    let relation = stream("k INT KEY, a INT, b STRUCT<c INT>, d INT", "JSON");
    let mut decoder = Decoder::new(&relation, Some(&[3]), &Schemas::default()).unwrap();
    let record = record(Some(b"short"), Some(br#"{"a":"x","b":[1],"d":4}"#));
    for count in [2, 5, 1, 0] {
        let decoded = decoder.decode(vec![record; count]).unwrap();
        assert_eq!(shown(&decoded.rows), vec!["[null,null,null,4]"; count]);
    }
}

#[test]
fn display_covers_types_that_relations_lack() {
    let arrays: [(ArrayRef, &str); 5] = [
        (
            Arc::new(UInt64Array::from(vec![u64::MAX])),
            "18446744073709551615",
        ),
        (Arc::new(Float32Array::from(vec![1.5])), "1.5"),
        (Arc::new(StringViewArray::from(vec!["a"])), r#""a""#),
        (
            Arc::new(TimestampNanosecondArray::from(vec![1_000_000])),
            r#""1970-01-01T00:00:00.001""#,
        ),
        (Arc::new(NullArray::new(1)), "null"),
    ];
    for (array, expected) in arrays {
        assert_eq!(display::json(&array, 0), expected);
    }
    let rows = rows("s STRING, n INT", &[r#"{"s":"a\"b"}"#]);
    assert_eq!(
        [0, 1].map(|it| display::text(rows.column(it), 0)),
        ["a\"b", "NULL"]
    );
    assert_eq!(
        display::json_object(&rows.project(&[0, 1]).unwrap(), 0),
        r#"{"S":"a\"b","N":null}"#
    );
}
