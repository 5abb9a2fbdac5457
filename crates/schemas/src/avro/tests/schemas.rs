//! References, normalization and the errors of invalid schemas.

use super::{assert_contains, record, rejection, schema};
use crate::avro::Avro;
use crate::{Dependency, Format, Schema};

fn dependency(name: &str, text: &str) -> Dependency {
    let (name, text) = (name.into(), text.replace('\'', "\""));
    Dependency { name, text }
}

#[test]
fn referenced_types_stay_names_until_resolved() {
    let country = "{'type':'enum','name':'Country','namespace':'geo','symbols':['DE']}";
    let address = record("shop.Address", "{'name':'country','type':'geo.Country'}");
    let country = dependency("geo.Country", country);
    let dependencies = [
        country.clone(),
        dependency("shop.Address", &address),
        country,
    ];
    let fields = "{'name':'to','type':'shop.Address'},{'name':'from','type':'Address'}";
    let text = record("shop.Order", fields).replace('\'', "\"");
    let order = Avro::parse(&text, &dependencies).unwrap();
    let expected = |to: &str| {
        let start =
            "{'type':'record','name':'Order','namespace':'shop','fields':[{'name':'to','type':";
        format!("{start}{to}}},{{'name':'from','type':'Address'}}]}}").replace('\'', "\"")
    };
    assert_eq!(order.canonical(), expected("'Address'"));
    let address = "{'name':'country','type':{'type':'enum','name':'Country','namespace':'geo','symbols':['DE']}}";
    assert_eq!(order.resolved(false), expected(&record("Address", address)));
    assert_eq!(order.record_name().unwrap(), "shop.Order");
    let union = Avro::parse(r#"["shop.Address", "geo.Country"]"#, &dependencies).unwrap();
    assert_eq!(union.canonical(), r#"["shop.Address","geo.Country"]"#);
    assert_eq!(union.record_name(), None);
    let error = Avro::parse(&text, &dependencies[1..2]).unwrap_err();
    assert_contains(
        error,
        r#"schema "shop.Address": Address.country: unknown type "geo.Country""#,
    );
}

#[test]
fn normalization_sorts_properties_and_aliases() {
    let text = "{'type':'record','name':'R','doc':'','z':{'b':1,'a':2},'a':1,'aliases':['Y','X'],'fields':[
        {'name':'b','type':'double','default':0,'aliases':['d','c']},
        {'name':'a','type':{'type':'bytes','scale':2,'a':0,'precision':4,'logicalType':'decimal'}}]}";
    let expected = "{'type':'record','name':'R','fields':[\
        {'name':'b','type':'double','default':0.0,'aliases':['c','d']},\
        {'name':'a','type':{'type':'bytes','logicalType':'decimal','precision':4,'scale':2,'a':0}}],\
        'a':1,'z':{'a':2,'b':1},'aliases':['X','Y']}";
    assert_eq!(schema(text).normalized(), expected.replace('\'', "\""));
}

#[test]
fn stored_schema_with_defects_is_usable() {
    for (text, is_serious, expected) in [
        (
            record("db-1.2024.Value", ""),
            false,
            "not a valid namespace",
        ),
        (
            record("shop.Order$.Line", ""),
            false,
            "not a valid namespace",
        ),
        (record(".shop.Line", ""), false, "not a valid namespace"),
        (
            "{'type':'record','name':'R','aliases':['a-b'],'fields':[]}".into(),
            false,
            "not a valid alias",
        ),
        (
            record("R", "{'name':'a','type':'string','default':null}"),
            false,
            "R.a: expected a string",
        ),
        (
            record("R", "{'name':'a-b','type':'int'}"),
            true,
            "not a valid field name",
        ),
        (record("Order$Line", ""), true, "not a valid name"),
        (
            "{'type':'enum','name':'E','symbols':['2 days']}".into(),
            true,
            "not a valid symbol",
        ),
    ] {
        let parse = |text: &str| Schema::parse_stored(Format::Avro, text, &[]).unwrap();
        let stored = parse(&text.replace('\'', "\""));
        assert_eq!(parse(stored.canonical()).canonical(), stored.canonical());
        assert_eq!(stored.validate().is_err(), is_serious, "{text}");
        assert_contains(stored.validate_strictly().unwrap_err(), expected);
    }
}

#[test]
fn properties_of_every_type_are_part_of_the_text() {
    for text in [
        "{'type':'string','avro.java.string':'String'}",
        "{'type':'long','connect.name':'io.debezium.time.MicroTimestamp'}",
        "{'type':'map','values':'int','b':1,'a':2}",
    ] {
        assert_eq!(schema(text).canonical(), text.replace('\'', "\""));
    }
}

#[test]
fn invalid_logical_type_is_ignored() {
    for text in [
        "{'type':'long','logicalType':'date'}",
        "{'type':'int','logicalType':'timestamp-millis'}",
        "{'type':'bytes','logicalType':'uuid'}",
        "{'type':'bytes','logicalType':'decimal'}",
        "{'type':'bytes','logicalType':'decimal','precision':2,'scale':3}",
        "{'type':'bytes','logicalType':'decimal','precision':2,'scale':-1}",
        "{'type':'fixed','name':'F','size':11,'logicalType':'duration'}",
    ] {
        let parsed = schema(text);
        assert_eq!(parsed.types[parsed.root].logical, None, "{text}");
    }
}

#[test]
fn errors_name_the_field_and_the_problem() {
    for (field, expected) in [
        ("'type':'strng'", "Order.a: unknown type \"strng\""),
        ("'doc':''", "Order.a: the field needs \"type\""),
        (
            "'type':{'type':'array','items':null}",
            "Order.a[]: expected a type's name in quotes",
        ),
        (
            "'type':['int','int']",
            "Order.a: the union has two branches of type \"int\"",
        ),
        (
            "'type':{'type':'enum','name':'E','symbols':['a\\n']}",
            "Order.a: \"a\\n\" is not a valid symbol",
        ),
        (
            "'type':{'type':'enum','name':'E','symbols':['X','X']}",
            "Order.a: the enum has \"X\" twice",
        ),
        (
            "'type':{'type':'fixed','name':'Order','size':1}",
            "Order has two different definitions",
        ),
        ("'type':'int',", "not valid JSON: trailing comma at line 1"),
    ] {
        let text = record("Order", &format!("{{'name':'a',{field}}}"));
        assert_contains(rejection(&text), expected);
    }
}

#[test]
fn shadowed_name_in_the_null_namespace_keeps_its_dot() {
    for (name, printed) in [(".X", ".X"), ("a.X", "X")] {
        let fields = format!(
            "{{'name':'p','type':{{'type':'fixed','name':'X','namespace':'','size':1}}}},
             {{'name':'q','type':{{'type':'fixed','name':'X','size':2}}}},
             {{'name':'r','type':'{name}'}}"
        );
        let parsed = schema(&record("a.R", &fields));
        assert_contains(parsed.canonical(), &format!(r#""r","type":"{printed}""#));
    }
}

#[test]
fn large_integer_in_a_property_is_exact() {
    let text = r#"{"type":"int","x":18446744073709551617}"#;
    assert_eq!(schema(text).canonical(), text);
}
