//! Schemas, values and bytes that are huge, deep or malformed.

use super::{assert_contains, encoded, json, record, rejection, schema, unhex};
use crate::value::Value;

/// A union of records, in which each has `uses` fields with the type of the one before.
fn chain(length: usize, uses: usize, first: &str, default: &str) -> Vec<String> {
    let link = |n: usize| {
        let field = |at| format!("{{'name':'f{at}','type':'R{}'{default}}}", n - 1);
        record(
            &format!("R{n}"),
            &(0..uses).map(field).collect::<Vec<_>>().join(","),
        )
    };
    [record("R0", first)]
        .into_iter()
        .chain((1..length).map(link))
        .collect()
}

/// A record with one field, whose type is the last of a chain. The chain is a dependency.
fn ending(chain: &[String], default: &str) -> crate::avro::Avro {
    let text = format!("[{}]", chain.join(",")).replace('\'', "\"");
    let name = "chain".into();
    let root = record(
        "Root",
        &format!("{{'name':'a','type':'R{}'{default}}}", chain.len() - 1),
    );
    crate::avro::Avro::parse(
        &root.replace('\'', "\""),
        &[crate::Dependency { name, text }],
    )
    .unwrap()
}

#[test]
fn long_chain_of_named_types_needs_no_deep_stack() {
    let old = chain(3_000, 1, "", "");
    let new = chain(3_000, 1, "{'name':'x','type':'int'}", "");
    let (writer, reader) = (ending(&old, ""), ending(&new, ""));
    let found = reader.incompatibilities(&writer);
    assert!(found[0].path.ends_with(".f0.x") && found[0].path.len() < 100);
    assert_contains(writer.resolved(false), "\"R0\"");
    assert_contains(writer.decode(&[], None).unwrap_err(), "limit of 100 levels");
    let forward: Vec<_> = old.into_iter().rev().collect();
    assert_contains(
        rejection(&format!("[{}]", forward.join(","))),
        "limit of 100 levels",
    );
}

#[test]
fn deepest_schema_and_value_fit_the_stack() {
    let nested = |depth| "{'type':'array','items':".repeat(depth) + "'int'" + &"}".repeat(depth);
    assert_contains(rejection(&nested(101)), "limit of 100 levels");
    assert_eq!(
        schema(&nested(100)).normalized(),
        nested(100).replace('\'', "\"")
    );
    let list = || schema(&record("L", "{'name':'next','type':['null','L']}"));
    let bytes = |depth: usize| [vec![2; depth - 1], vec![0]].concat();
    let value = list().decode(&bytes(100), Some(&list())).unwrap();
    assert_eq!(encoded(&list(), &value).unwrap(), bytes(100));
    assert_contains(
        list().decode(&bytes(101), None).unwrap_err(),
        "limit of 100 levels",
    );
}

#[test]
fn values_that_take_no_input_are_bounded() {
    let nulls = schema("{'type':'array','items':'null'}");
    assert_contains(
        nulls
            .decode(&unhex("feffffffffffffffff0100"), None)
            .unwrap_err(),
        "32 MiB",
    );
    let doubling = ending(&chain(60, 2, "", ",'default':{}"), ",'default':{}");
    assert_contains(doubling.decode(&[], None).unwrap_err(), "32 MiB");
    assert_contains(encoded(&doubling, &json("{}")).unwrap_err(), "32 MiB");
    let found = doubling.incompatibilities(&schema(&record("Root", "")));
    assert_eq!(found[0].kind, "SCHEMA_TOO_COMPLEX");
    let endless = schema(&record("R", "{'name':'a','type':'R','default':{}}"));
    assert_contains(
        encoded(&endless, &json("{}")).unwrap_err(),
        "limit of 100 levels",
    );
    let huge = "{'name':'a','type':{'type':'fixed','name':'F','size':2000000000},'default':''}";
    assert_contains(
        encoded(&schema(&record("R", huge)), &json("{}")).unwrap_err(),
        "32 MiB",
    );
}

#[test]
fn nested_unions_of_similar_records_take_polynomial_time() {
    let fields = |next: &str, last: &str| {
        format!("{{'name':'next','type':{next}}},{{'name':'last','type':'{last}'}}")
    };
    let second = record("B", &fields("['null','A','B']", "string"));
    let both = schema(&record(
        "A",
        &fields(&format!("['null','A',{second}]"), "int"),
    ));
    let value = |end: &str| {
        let inner = "{'next':".repeat(60) + end + &",'last':'x'}".repeat(60);
        json(&format!("{{'next':{inner},'last':1}}"))
    };
    let bytes = encoded(&both, &value("null")).unwrap();
    assert_eq!(both.decode(&bytes, None).unwrap(), value("null"));
    assert_contains(
        encoded(&both, &value("true")).unwrap_err(),
        "found the boolean true",
    );
}

#[test]
fn names_and_forward_references_are_bounded() {
    schema(&record(&"R".repeat(1_000), ""));
    assert_contains(
        rejection(&record(&"R".repeat(1_001), "")),
        "longer than 1000 bytes",
    );
    let names: Vec<_> = (0..=5_000).map(|it| format!("'T{it}'")).collect();
    assert_contains(
        rejection(&format!("[{}]", names.join(","))),
        "more than 5000 names",
    );
}

#[test]
fn malformed_bytes_are_errors() {
    for (kind, hex, expected) in [
        (
            "'string'",
            "feffffffffffffff7f",
            "R.a: the data ends inside this value",
        ),
        ("'string'", "01", "a length is -1"),
        ("'string'", "02ff", "not valid UTF-8"),
        ("'long'", "ffffffffffffffffff02", "more than 64 bits"),
        ("'int'", "8080808010", "2147483648 is not an int"),
        ("'int'", "000001", "R: 2 bytes follow the value"),
        ("'boolean'", "02", "2 is not a boolean"),
        ("['null']", "02", "no union branch number 1"),
        (
            "{'type':'enum','name':'E','symbols':['A']}",
            "01",
            "no symbol number -1",
        ),
        (
            "{'type':'array','items':'int'}",
            "ffffffffffffffffff010002",
            "R.a[1]: the data ends",
        ),
        (
            "{'type':'bytes','logicalType':'big-decimal'}",
            "0e0201feffffff0f",
            "1000 digits",
        ),
    ] {
        let schema = schema(&record("R", &format!("{{'name':'a','type':{kind}}}")));
        assert_contains(schema.decode(&unhex(hex), None).unwrap_err(), expected);
    }
    let map = schema("{'type':'map','values':'int'}");
    let repeated = map.decode(&unhex("01060261020202610400"), None).unwrap();
    assert_eq!(repeated, Value::Object(vec![("a".into(), Value::Int(2))]));
}
