//! Bugs that users reported in other registries.

use super::{record, schema};

/// Redpanda 4970 and Karapace 411.
#[test]
fn primitive_in_an_object_is_reduced_to_its_name() {
    let long = schema("{'type': 'string'}");
    assert_eq!(long.canonical(), r#""string""#);
    assert_eq!(long.normalized(), r#""string""#);
    let nested = |it: &str| {
        let union =
            format!("[{it},{{'type':'array','items':{it}}},{{'type':'map','values':{it}}}]");
        record(
            "R",
            &format!("{{'name':'a','type':{it}}},{{'name':'b','type':{union}}}"),
        )
    };
    let expected = nested("'string'").replace('\'', "\"");
    assert_eq!(schema(&nested("{'type':'string'}")).canonical(), expected);
}

/// Karapace 89: a lookup must find the text that Confluent's registry stored.
#[test]
fn every_layout_has_the_text_that_confluent_stores() {
    let stored = "{'type':'record','name':'Key','namespace':'shop.keys','fields':[\
        {'name':'id','type':'string'},{'name':'country','type':'string'}]}";
    let fields = "[{'type': 'string', 'name': 'id'},\r\n {'type': 'string', 'name': 'country'}]";
    for text in [
        stored.into(),
        format!(
            "{{'fields': {fields}, 'name': 'Key', 'namespace': 'shop.keys', 'type': 'record'}}"
        ),
        format!("{{'name': 'shop.keys.Key', 'type': 'record', 'fields': {fields}}}\n"),
    ] {
        assert_eq!(schema(&text).canonical(), stored.replace('\'', "\""));
    }
}

/// Karapace 524.
#[test]
fn enum_without_a_default_cannot_read_an_unknown_symbol() {
    let with = |symbols: &str| {
        let kind = format!("{{'type':'enum','name':'State','symbols':{symbols}}}");
        schema(&record(
            "Order",
            &format!("{{'name':'state','type':{kind}}}"),
        ))
    };
    let (fewer, more) = (with("['A','C']"), with("['A','B','C']"));
    assert_eq!(
        fewer.incompatibilities(&more)[0].to_string(),
        "Order.state: the reader's enum State does not have the writer's symbols B: add them, or \
         give the enum a default (MISSING_ENUM_SYMBOLS)"
    );
    assert_eq!(more.incompatibilities(&fewer), []);
    assert_eq!(with("['A','C'],'default':'A'").incompatibilities(&more), []);
}
