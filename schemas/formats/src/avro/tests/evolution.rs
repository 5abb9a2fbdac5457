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
