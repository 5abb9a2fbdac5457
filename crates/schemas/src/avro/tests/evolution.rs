//! The reasons of compatibility checks, and resolution where it differs from Java's.

use super::{assert_contains, encoded, json, record, schema};

fn reasons(reader: &str, writer: &str) -> Vec<String> {
    let found = schema(reader).incompatibilities(&schema(writer));
    found
        .iter()
        .map(|it| format!("{} {}", it.path, it.kind))
        .collect()
}

#[test]
fn reasons_name_fields_inside_unions_arrays_and_maps() {
    let order = |address: &str, tags: &str, symbols: &str| {
        let address = record("Address", address);
        let fields = format!(
            "{{'name':'to','type':['null',{address}]}},
             {{'name':'tags','type':{{'type':'array','items':{{'type':'map','values':{tags}}}}}}},
             {{'name':'state','type':{{'type':'enum','name':'State','symbols':[{symbols}]}}}}"
        );
        record("shop.Order", &fields)
    };
    let old = order("", "['int','string']", "'NEW','PAID'");
    let new = order("{'name':'zip','type':'int'}", "['long']", "'NEW'");
    let expected = [
        "Order.to.zip READER_FIELD_MISSING_DEFAULT_VALUE",
        "Order.tags[].* MISSING_UNION_BRANCH",
        "Order.state MISSING_ENUM_SYMBOLS",
    ];
    assert_eq!(reasons(&new, &old), expected);
}

#[test]
fn new_field_needs_a_valid_default() {
    let writer = record("R", "");
    let reader = record("R", "{'name':'a','type':'string','default':null}");
    assert_eq!(
        reasons(&reader, &writer),
        ["R.a READER_FIELD_MISSING_DEFAULT_VALUE"]
    );
    assert!(reasons(&reader, &reader).is_empty());
    let error = schema(&writer)
        .decode(&[], Some(&schema(&reader)))
        .unwrap_err();
    assert_contains(
        error,
        "R.a: expected a string, found null (in the schema's default",
    );
}

#[test]
fn one_compatible_branch_with_the_name_is_enough() {
    let (strict, loose) = (
        record("a.R", "{'name':'x','type':'int'}"),
        record("b.R", ""),
    );
    assert!(reasons(&format!("[{strict},{loose}]"), &record("c.R", "")).is_empty());
    assert_eq!(reasons(&format!("[{strict}]"), &record("c.R", "")).len(), 1);
}

#[test]
fn resolution_keeps_the_writers_unit_and_scale() {
    let logical =
        |kind: &str, rest: &str| schema(&format!("{{'type':'{kind}','logicalType':{rest}}}"));
    let decimal = |scale| logical("bytes", &format!("'decimal','precision':9,'scale':{scale}"));
    for (writer, reader, value) in [
        (
            logical("long", "'timestamp-millis'"),
            logical("long", "'timestamp-micros'"),
            "'2026-01-31T12:00:00Z'",
        ),
        (
            logical("int", "'time-millis'"),
            logical("long", "'time-micros'"),
            "'12:00:00'",
        ),
        (decimal(2), decimal(4), "'12.50'"),
    ] {
        let bytes = encoded(&writer, &json(value)).unwrap();
        assert_eq!(
            writer.decode(&bytes, Some(&reader)).unwrap().to_json(),
            json(value).to_json()
        );
    }
}

#[test]
fn alias_takes_the_field_from_its_namesake() {
    let writer = record("R", "{'name':'a','type':'int'}");
    for (default, expected) in [(",'default':0", "{'a':0,'b':1}"), ("", "{'a':1,'b':1}")] {
        let fields = format!(
            "{{'name':'a','type':'int'{default}}},{{'name':'b','type':'int','aliases':['a']}}"
        );
        let reader = record("R", &fields);
        assert!(reasons(&reader, &writer).is_empty());
        let value = schema(&writer).decode(&[2], Some(&schema(&reader)));
        assert_eq!(value, Ok(json(expected)));
    }
}

/// Java throws an exception in both cases.
#[test]
fn alias_is_ambiguous_only_if_it_names_another_field() {
    let reader = |alias| {
        record(
            "R",
            &format!("{{'name':'a','type':'int','aliases':['{alias}']}}"),
        )
    };
    let writer = record("R", "{'name':'a','type':'int'},{'name':'b','type':'int'}");
    assert!(reasons(&reader("a"), &writer).is_empty());
    assert_eq!(
        reasons(&reader("b"), &writer),
        ["R.a AMBIGUOUS_FIELD_ALIAS"]
    );
}

#[test]
fn example_of_the_manual_has_the_documented_reason() {
    let order = |fields| {
        schema(&record(
            "Order",
            &format!(
                "{{'name':'to','type':['null',{}]}}",
                record("Address", fields)
            ),
        ))
    };
    let found = order("{'name':'zip','type':'string'}").incompatibilities(&order(""));
    assert_eq!(
        found[0].to_string(),
        "Order.to.zip: the writer does not have this field, and the reader's field has no \
         default: add one (READER_FIELD_MISSING_DEFAULT_VALUE)"
    );
}

/// A field before and after a change, and the reasons against it, backward and forward.
#[rustfmt::skip]
const CHANGES: &[(&str, &str, &str, &str)] = &[
    ("", "{'name':'a','type':'int','default':0}", "", ""),
    ("", "{'name':'a','type':'int'}", "R.a READER_FIELD_MISSING_DEFAULT_VALUE", ""),
    ("{'name':'a','type':'int'}", "{'name':'b','type':'int','aliases':['a']}", "", "R.a READER_FIELD_MISSING_DEFAULT_VALUE"),
    ("{'name':'a','type':'int','default':0}", "{'name':'b','type':'int','aliases':['a']}", "", ""),
    ("{'name':'a','type':{'type':'fixed','name':'F','size':1}}", "{'name':'a','type':{'type':'fixed','name':'G','size':1,'aliases':['F']}}", "", "R.a NAME_MISMATCH"),
    ("{'name':'a','type':{'type':'fixed','name':'F','size':1}}", "{'name':'a','type':{'type':'fixed','name':'n.F','size':1}}", "", ""),
    ("{'name':'a','type':{'type':'fixed','name':'F','size':1}}", "{'name':'a','type':{'type':'fixed','name':'F','size':2}}", "R.a FIXED_SIZE_MISMATCH", "R.a FIXED_SIZE_MISMATCH"),
    ("{'name':'a','type':'long'}", "{'name':'a','type':'float'}", "", "R.a TYPE_MISMATCH"),
    ("{'name':'a','type':'string'}", "{'name':'a','type':'bytes'}", "", ""),
    ("{'name':'a','type':'string'}", "{'name':'a','type':'int'}", "R.a TYPE_MISMATCH", "R.a TYPE_MISMATCH"),
    ("{'name':'a','type':'int'}", "{'name':'a','type':['null','int']}", "", "R.a TYPE_MISMATCH"),
    ("{'name':'a','type':['null','int']}", "{'name':'a','type':['null','int','string']}", "", "R.a MISSING_UNION_BRANCH"),
];

#[test]
fn changes_have_the_documented_verdicts() {
    for (old, new, backward, forward) in CHANGES {
        let (old, new) = (record("R", old), record("R", new));
        assert_eq!(reasons(&new, &old).concat(), *backward, "{new}");
        assert_eq!(reasons(&old, &new).concat(), *forward, "{new}");
    }
}
