//! The columns of topics without a schema.

use ottla_sql_dialect::Format;

use super::fixtures::*;
use crate::{Decoder, Schemas};

fn columns(samples: &[(Option<&[u8]>, &[u8])]) -> String {
    let records: Vec<_> = samples.iter().map(|it| record(it.0, Some(it.1))).collect();
    let relation = infer_relation(&Schemas::in_memory(), "t", &records).unwrap();
    let decoded = decode(&relation, &Schemas::default(), &records);
    assert!(decoded.undecodable.len() * 2 <= samples.len());
    described(&relation.columns)
}

fn json_columns(values: &[&str]) -> String {
    columns(&Vec::from_iter(
        values.iter().map(|it| (None, it.as_bytes())),
    ))
}

#[test]
fn json_fields_get_the_narrowest_type_of_all_samples() {
    let found = json_columns(&[
        r#"{"n":1,"real":1,"mixed":1,"unknown":null,"list":[],"nested":{"a":true},"empty":{}}"#,
        r#"{"real":1.5,"mixed":[1],"list":[{"x":1},{"y":"s"}],"nested":{"b":1},"id":18446744073709551615}"#,
        "not JSON",
    ]);
    assert_eq!(
        found,
        "n BIGINT, real DOUBLE, mixed STRING, unknown STRING, list ARRAY<STRUCT<x BIGINT, y STRING>>, \
         nested STRUCT<a BOOLEAN, b BIGINT>, empty STRING, id DECIMAL(38, 0)"
    );
}

#[test]
fn an_object_with_many_names_is_a_map() {
    let values: Vec<_> = (0..101)
        .map(|it| format!(r#"{{"m":{{"k{it}":{it}}}}}"#))
        .collect();
    assert_eq!(
        json_columns(&Vec::from_iter(values.iter().map(String::as_str))),
        "m MAP<STRING, BIGINT>"
    );
}

#[test]
fn other_keys_and_values_are_one_column() {
    assert_eq!(
        columns(&[(Some(b"user"), b"a line\n")]),
        "ROWKEY STRING, ROWVAL STRING"
    );
    assert_eq!(
        columns(&[(Some(&7_i64.to_be_bytes()), &[0xff])]),
        "ROWKEY BIGINT, ROWVAL BYTES"
    );
    assert_eq!(
        columns(&[(Some(br#"{"id":1}"#), &7_i32.to_be_bytes())]),
        "ROWKEY STRUCT<id BIGINT>, ROWVAL INT"
    );
    let empty = infer_relation(&Schemas::default(), "t", &[]).unwrap();
    assert_eq!(described(&empty.columns), "ROWKEY STRING, ROWVAL STRING");
    assert_eq!(empty.value_format, Format::Kafka);
}

#[test]
fn fields_never_duplicate_a_column() {
    assert_eq!(
        columns(&[(Some(b"k"), br#"{"ROWKEY":1,"ROWTIME":2,"a":3}"#)]),
        "ROWKEY BIGINT, a BIGINT"
    );
}

#[test]
fn guessed_numbers_keep_all_their_digits() {
    for (numbers, sql_type) in [
        (["9007199254740992", "0.5"], "DOUBLE"),
        (["0.10000000000000001", "1e300"], "DOUBLE"),
        (["9007199254740993", "-0"], "BIGINT"),
        (["9007199254740993", "0.5"], "DECIMAL(38, 1)"),
        (["12345678901234567.89", "1"], "DECIMAL(38, 2)"),
        (["9007199254740993", "1e300"], "STRING"),
        (["1e999", "1"], "STRING"),
    ] {
        let values = numbers.map(|it| format!(r#"{{"n":{it}}}"#));
        let found = json_columns(&[&values[0], &values[1]]);
        assert_eq!(found, format!("n {sql_type}"), "{numbers:?}");
    }
}

#[test]
fn records_beyond_the_sample_are_never_changed_or_trimmed_silently() {
    let schemas = Schemas::default();
    let sample = record(None, Some(br#"{"n":1,"d":0.5,"s":[{"a":1}]}"#));
    let relation = infer_relation(&schemas, "t", &[sample]).unwrap();
    let values = [
        r#"{"n":0.5}"#,
        r#"{"n":"007"}"#,
        r#"{"d":9007199254740993}"#,
        "{",
    ];
    let decoded = decode_values(&relation, &schemas, &values.map(str::as_bytes));
    let flags: Vec<_> = decoded
        .undecodable
        .iter()
        .map(|it| it.is_misguessed)
        .collect();
    assert_eq!(flags, [true, true, true, false]);
    let wider = record(Some(b"k"), Some(br#"{"new":1,"s":[{"b":1}]}"#));
    for (needed, expected) in [
        (None, "ROWKEY new s->b"),
        (Some(&[2][..]), "s->b"),
        (Some(&[0]), ""),
    ] {
        let mut decoder = Decoder::new(&relation, needed, &schemas).unwrap();
        decoder.decode([wider, wider]).unwrap();
        assert_eq!(decoder.unknown_fields().join(" "), expected);
    }
}
