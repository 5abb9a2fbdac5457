//! Values in Avro's own JSON encoding. `java.rs` has those that Java's encoder writes.

use super::{assert_contains, json, record, schema};
use crate::BytesText;

const MONEY: &str = "{'type':'bytes','logicalType':'decimal','precision':9,'scale':2}";
const WIDE: &str = "{'type':'bytes','logicalType':'decimal','precision':18,'scale':2}";

fn encoded(kind: &str, value: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    let schema = schema(&record("R", &format!("{{'name':'a','type':{kind}}}")));
    let result = schema.encode(
        &json(&format!("{{'a':{value}}}")),
        BytesText::Latin1,
        &mut out,
    );
    result.map(|_| out).map_err(|it| it.to_string())
}

#[test]
fn strings_are_bytes_whatever_the_logical_type() {
    assert_eq!(encoded("'bytes'", "'paid'").unwrap(), b"\x08paid");
    assert_eq!(encoded(MONEY, "'09'").unwrap(), b"\x0409");
    assert_eq!(encoded(MONEY, "123.45").unwrap(), b"\x0409");
    assert_eq!(encoded(WIDE, "'1.25'").unwrap(), b"\x081.25");
    assert_eq!(encoded(WIDE, "'12345'").unwrap(), b"\x0a12345");
    let uuid = "{'type':'fixed','name':'U','size':16,'logicalType':'uuid'}";
    for text in [
        "'0123456789012345'",
        "'30313233-3435-3637-3839-303132333435'",
    ] {
        assert_eq!(encoded(uuid, text).unwrap(), b"0123456789012345");
    }
}

#[test]
fn values_with_another_possible_meaning_are_rejected() {
    let big = "{'type':'bytes','logicalType':'big-decimal'}";
    let strings = "['null','bytes',{'type':'map','values':['null','string']}]";
    for (kind, value, message) in [
        ("'bytes'", "'€'", "characters up to"),
        (MONEY, "'123.45'", "a number without quotes"),
        (MONEY, "'123456'", "a number without quotes"),
        (WIDE, "'123.45'", "a number without quotes"),
        (WIDE, "'-12.5'", "a number without quotes"),
        (big, "'123.45'", "a number without quotes"),
        (strings, "'cGFpZA=='", "name the branch"),
        (strings, "{'bytes':'€'}", "characters up to"),
        (strings, "{'bytes':'a','b':'c'}", "no other member"),
        (strings, "{'null':null}", "as null"),
    ] {
        assert_contains(encoded(kind, value).unwrap_err(), message);
    }
}
