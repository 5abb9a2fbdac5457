//! Parsing, references and the canonical forms.

use super::{chain, check, json, parse, parse_with, rows};

#[test]
fn canonical_form_keeps_order_and_normalized_form_sorts() {
    let schema =
        parse("\u{feff}{ 'type': 'object',\r\n 'title': '\\u00e9', 'x': {'b': 1.0, 'a': 2} }");
    let canonical = json("{'type':'object','title':'é','x':{'b':1.0,'a':2}}");
    assert_eq!(schema.canonical(), canonical);
    assert_eq!(parse(&canonical).canonical(), canonical);
    let normalized = json("{'title':'é','type':'object','x':{'a':2,'b':1.0}}");
    assert_eq!(schema.normalized(), normalized);
    assert_eq!(schema.record_name().as_deref(), Some("é"));
}

#[test]
fn invalid_schema_is_reported_with_its_pointer() {
    let table = "
        { | invalid JSON: EOF
        5 | #: expected a schema
        {'properties':{'a/b':{'type':'int'}}} | #/properties/a~1b/type: expected object, array
        {'required':true} | #/required: expected an array
        {'anyOf':[{},{'minLength':-1}]} | #/anyOf/1/minLength: expected an integer of at least 0
        {'multipleOf':0} | #/multipleOf: expected a number above 0
        {'pattern':'('} | #/pattern: invalid regular expression
        {'items':{'$ref':'#/$defs/a'}} | #/items/$ref: '#/$defs/a' points to nothing
        {'$ref':'#'} | #: the schema refers to itself
        {'anyOf':[{'type':'null'},{'not':{'$ref':'#'}}]} | #: the schema refers to itself
        {'$ref':'file:///order.json'} | #/$ref: 'file:///order.json' is not among
        {'$id':'https://shop.invalid/a','items':{'$ref':'b'}} | #/items/$ref: 'b' is not among";
    for [schema, expected] in rows(table) {
        let error = parse_with(schema, &[]).unwrap_err().to_string();
        assert!(error.starts_with(&json(expected)), "{schema}: {error}");
    }
    let error = parse_with("{'$ref':'a'}", &[("a", "{'type':1}")]).unwrap_err();
    assert!(error.to_string().starts_with("a#/type: "), "{error}");
}

#[test]
fn references_resolve_by_name_id_pointer_and_anchor() {
    let table = "
        {'$ref':'a.json'} | a.json | {'type':'null'}
        {'$ref':'./my types/a.json#'} | my types/a.json | {'type':'null'}
        {'$id':'https://x.invalid/b/c','allOf':[{'$ref':'a'}]} | a | {'type':'null'}
        {'$id':'https://x.invalid/b/c','allOf':[{'$ref':'../a'}]} | https://x.invalid/a | {'type':'null'}
        {'$ref':'urn:a'} | other | {'$id':'urn:a','type':'null'}
        {'$ref':'a#/x/b%20~1'} | a | {'x':{'b /':{'$ref':'#/y'}},'y':{'type':'null'}}
        {'$ref':'a#b'} | a | {@2020,'$defs':{'x':{'$anchor':'b','type':'null'}}}
        {'$ref':'a#b'} | a | {@4,'definitions':{'x':{'id':'#b','type':'null'}}}";
    for [schema, name, dependency] in rows(table) {
        let parsed = parse_with(schema, &[(name, dependency)]).expect(schema);
        assert_eq!(check(&parsed, "null"), "", "{schema}");
        assert_ne!(check(&parsed, "1"), "", "{schema}");
    }
}

#[test]
fn deep_and_long_schemas_do_not_overflow_the_stack() {
    let nested = |levels| "{'not':".repeat(levels) + "true" + &"}".repeat(levels);
    assert_eq!(check(&parse(&nested(100)), "1"), "");
    let error = parse_with(&nested(101), &[]).unwrap_err().to_string();
    assert!(error.contains("limit of 100 levels"), "{error}");
    let error = parse_with(&chain(3_000, "NEXT", "{'$ref':'#'}"), &[]).unwrap_err();
    assert!(error.to_string().contains("refers to itself"), "{error}");
}

#[test]
fn size_limit_applies_to_the_canonical_form() {
    let text = format!("{{'examples':[{}1]}}", "1e15,".repeat(30_000));
    let error = parse_with(&text, &[]).unwrap_err().to_string();
    assert!(error.starts_with("in its canonical form"), "{error}");
}

#[test]
fn stored_numbers_keep_all_digits() {
    let schema = parse("{'minimum': -9999999999999999.99, 'enum': [1.50, '1.50', 1e-999]}");
    let (minimum, values) = (
        "'minimum':-9999999999999999.99",
        "'enum':[1.5,'1.50',1e-999]",
    );
    assert_eq!(schema.canonical(), json(&format!("{{{minimum},{values}}}")));
    assert_eq!(
        schema.normalized(),
        json(&format!("{{{values},{minimum}}}"))
    );
}

#[test]
fn total_length_of_ids_is_limited() {
    let (base, inner) = ("a".repeat(2000), ["{'$id':'b'}"; 5000].join(","));
    let parsed = parse_with(&format!("{{'$id':'{base}/','allOf':[{inner}]}}"), &[]);
    assert!(parsed.unwrap_err().to_string().contains("exceed 8 MiB"));
}

#[test]
fn stored_schemas_and_records_need_not_be_strict_json() {
    let schema = parse("{'type':'string','default':NaN,'type':'object'}");
    assert_eq!(
        schema.canonical(),
        json("{'type':'object','default':'NaN'}")
    );
    let record = schema.decode(br#"{"a":1,"a":NaN}"#, None).unwrap();
    assert_eq!(record.to_json(), json("{'a':'NaN'}"));
}
