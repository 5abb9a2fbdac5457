//! Validation of values, and its limits.

use super::{chain, check, json, parse, rows};
use crate::{Format, Schema, Value};

/// A schema, a valid value, an invalid value, and its error.
const KEYWORDS: &str = "
    {'type':['integer','null']} | 1.0 | 1.5 | (root): expected an integer or null, found the number 1.5
    {'title':'Order','properties':{'a':{'items':{'type':'string'}}}} | {'a':['']} | {'a':['',5]} | Order.a[1]: expected a string, found the integer 5
    {'enum':[{'a':1,'b':2},'x']} | {'b':2.0,'a':1} | 'y' | (root): expected one of 'x', {'a':1,'b':2}, found the string 'y'
    {'maximum':9007199254740992} | 9007199254740992 | 9007199254740993 | (root): expected at most 9007199254740992, found 9007199254740993
    {@4,'minimum':1,'exclusiveMinimum':true} | 1.5 | 1 | (root): expected more than 1, found 1
    {'maximum':5,'exclusiveMaximum':5} | 4 | 5 | (root): expected less than 5, found 5
    {'maximum':1} | 0.9999999999999999999 | 1.000000000000000001 | (root): expected at most 1, found 1000000000000000001e-18
    {'multipleOf':0.01} | 12345678901234567.89 | 12345678901234567.891 | (root): 12345678901234567891e-3 is not a multiple of 0.01
    {'type':'integer'} | 9007199254740993.0 | 1.000000000000000001 | (root): expected an integer, found the number 1000000000000000001e-18
    {'multipleOf':0.01} | 19.99 | 0.005 | (root): 0.005 is not a multiple of 0.01
    {'maxLength':1} | '😀' | 'ab' | (root): expected at most 1 characters, found 2
    {'pattern':'^a'} | 'ab' | 'ba' | (root): 'ba' does not match the pattern ^a
    {'items':[{}],'additionalItems':false} | [1] | [1,2] | [1]: no value is allowed here
    {@2020,'prefixItems':[{}],'items':{'const':2}} | [1,2] | [1,3] | [1]: expected 2, found the integer 3
    {'uniqueItems':true} | [1,true] | [1,1.0] | [1]: items must be unique, but this equals item 0
    {@2020,'contains':{'const':1},'minContains':2} | [1,1] | [1,2] | (root): expected at least 2 items that match `contains`, found 1
    {'required':['a']} | {'a':null} | {} | a: the required property is missing
    {'patternProperties':{'^x':{}},'additionalProperties':false} | {'x1':1} | {'y':1} | y: the schema does not allow this property
    {'propertyNames':{'maxLength':1}} | {'a':1} | {'ab':1} | ab: `propertyNames` does not allow this name
    {'dependencies':{'a':['b']}} | {'b':1} | {'a':1} | b: the property is missing, and 'a' requires it
    {'dependencies':{'a':{'required':['b']}}} | {} | {'a':1} | b: the required property is missing
    {'not':{'type':'null'}} | 1 | null | (root): `not` excludes null
    {'if':{'minimum':5},'then':{'const':7},'else':{'const':1}} | 1 | 6 | (root): expected 7, found the integer 6
    {'anyOf':[{'type':'null'},{'type':'string'}]} | null | 1 | (root): no alternative of `anyOf` allows the integer 1
    {'oneOf':[{'minimum':1},{'maximum':1}]} | 2 | 1 | (root): `oneOf` allows one match, but the value matches the alternatives 0 and 1
    {'oneOf':[{'properties':{'k':{'const':1}}},{'properties':{'k':{'const':2}},'required':['v']}]} | {'k':1} | {'k':2} | v: the required property is missing
    {'$ref':'#/x','x':{'minimum':1},'maximum':2} | 3 | 0 | (root): expected at least 1, found 0
    {@2020,'$ref':'#/x','x':{'minimum':1},'maximum':2} | 2 | 3 | (root): expected at most 2, found 3
    {@2020,'anyOf':[{'properties':{'a':{'const':1}}},{}],'unevaluatedProperties':false} | {'a':1} | {'a':2} | a: the schema does not allow this property
    {@2020,'$dynamicAnchor':'n','maxItems':1,'$ref':'t','$defs':{'t':{'$id':'t','$dynamicAnchor':'n','items':{'$dynamicRef':'#n'}}}} | [[1]] | [[1,2]] | [0]: expected at most 1 items, found 2";

#[test]
fn each_keyword_reports_the_path_and_the_reason() {
    for [text, valid, invalid, expected] in rows(KEYWORDS) {
        let schema = parse(text);
        assert_eq!(check(&schema, valid), "", "{text}");
        assert_eq!(check(&schema, invalid), json(expected), "{text}");
    }
}

#[test]
fn patterns_have_ecmascript_syntax() {
    let table = r"
        ^[\w-.]+@[a-z[]{2}$ | a-b.c@[x | a/b@xx
        ^\p{L}[\p{L}\s]*$ | Éa b | é1
        ^(?!x)(?=.*\d).{3}$ | a1b | x1b
        ^\u00e9\/\<{a}[^]$ | é/<{a}! | é/<{a}
        ^-?(?:\d+|(?=.{1,5}$)\d+\.\d\d)$ | 12.50 | 123.50
        ^P(?!.*W)(?=\d|T\d)(\d+D)?(T(?=\d)(\d+H)?)?$ | P1DT2H | P1DT
        ^(?=a)b|c | xc | b
        (?<![a-é])(?<=\d{2})\b-x+?$ | é12-xx | é1-xx
        ^(?<q>[*_])(?:.*)*\1$ | *é* | *é_
        ^[^\S]$ | \u00a0 | a";
    for [pattern, valid, invalid] in rows(table) {
        let schema = parse(&format!("{{'pattern':{pattern:?}}}"));
        assert_eq!(check(&schema, &format!("'{valid}'")), "", "{pattern}");
        let error = check(&schema, &format!("'{invalid}'"));
        assert!(error.contains("does not match"), "{pattern}: {error}");
    }
}

#[test]
fn short_lookbehind_checks_a_long_text() {
    let schema = parse("{'not':{'pattern':'(?<=é{2})b'}}");
    let text = "éb".repeat(2_000);
    assert_eq!(check(&schema, &format!("'{text}'")), "");
    let error = check(&schema, &format!("'{text}ééb'"));
    assert!(!error.is_empty() && !error.contains("cannot check"));
}

#[test]
fn large_class_counts_as_several_steps() {
    let members = (0x20000..0x28000).step_by(2).filter_map(char::from_u32);
    let class: String = members.collect();
    let schema = parse(&format!("{{'pattern':'(?:[{class}]|é)*(?=b)'}}"));
    let error = check(&schema, &format!("'{}'", "é".repeat(300)));
    assert!(error.contains("cannot check the pattern"), "{error}");
}

#[test]
fn work_of_a_pattern_is_bounded() {
    let text = format!("'{}!'", "a".repeat(2_000));
    assert!(check(&parse("{'pattern':'^(a+)+$'}"), &text).contains("does not match"));
    for pattern in [
        r"^(a+)+\1$",
        "a(?=b",
        "(?=a)(a{999}){999}",
        "((a{999}){999}){999}",
    ] {
        let schema = parse(&format!("{{'not':{{'pattern':{pattern:?}}}}}"));
        let error = check(&schema, &text);
        assert!(error.contains("cannot check the pattern"), "{error}");
    }
}

#[test]
fn exponential_and_deep_validation_stops_with_an_error() {
    let doubling = parse(&chain(60, "{'allOf':[NEXT,NEXT]}", "{}"));
    assert!(check(&doubling, "1").contains("too many steps"));
    for link in ["NEXT", "{'dependencies':{'a':NEXT}}", "{'anyOf':[NEXT]}"] {
        let error = check(&parse(&chain(600, link, "{}")), "{'a':1}");
        assert!(error.contains("too many subschemas"), "{error}");
    }
    let tree = parse(
        "{'properties':{'a':{'oneOf':[{'type':'null'},{'type':'object','allOf':[{'$ref':'#'}]}]}}}",
    );
    let deepest = "{'a':".repeat(100) + "null" + &"}".repeat(100);
    assert_eq!(check(&tree, &deepest), "");
}

#[test]
fn encoding_validates_the_json_form_and_keeps_the_order() {
    let schema = parse("{'additionalProperties':{'type':'string'}}");
    let members = vec![
        ("z".into(), Value::Date(0)),
        ("a".into(), Value::Bytes(vec![0])),
    ];
    let mut out = Vec::new();
    schema
        .encode(&Value::Object(members), None, &mut out)
        .unwrap();
    assert_eq!(out, json("{'z':'1970-01-01','a':'AA=='}").as_bytes());
    assert!(schema.decode(br#"{"a":1}"#, None).is_ok());
    assert!(schema.decode(b"{", None).is_err());
}

#[test]
fn record_keeps_the_digits_of_its_numbers() {
    let text = br#"{"total":12345678901234567.89,"rate":-1.000000000000000001e-7}"#;
    let (schema, mut out) = (parse("{}"), Vec::new());
    schema
        .encode(&schema.decode(text, None).unwrap(), None, &mut out)
        .unwrap();
    assert_eq!(out, text);
}

#[test]
fn stored_schema_that_does_not_compile_still_decodes() {
    let text = r#"{"$ref":"other.json"}"#;
    let stored = Schema::parse_stored(Format::Json, text, &[]).unwrap();
    assert!(stored.validate().is_err());
    assert_eq!(stored.decode(b"1", None), Ok(Value::Int(1)));
    assert!(check(&stored, "1").starts_with("the schema is invalid"));
    assert_eq!(
        parse("{}").incompatibilities(&stored)[0].kind,
        "SCHEMA_INVALID"
    );
}

#[test]
fn large_integers_are_compared_exactly() {
    let large = "9".repeat(38);
    assert_eq!(
        check(&parse("{'const':1e30}"), &format!("1{}", "0".repeat(30))),
        ""
    );
    let schema = parse(&format!("{{'multipleOf':{large}}}"));
    assert_eq!(check(&schema, &large), "");
    assert!(check(&schema, "9e40").contains("not a multiple"));
}

#[test]
fn anchored_repetition_is_cheap_however_large_it_compiles() {
    let schema = parse(r"{'items':{'pattern':'^[\\p{L} ]{1,255}$'}}");
    let names = vec![format!("'{}'", "a".repeat(250)); 10].join(",");
    assert_eq!(check(&schema, &format!("[{names}]")), "");
}

#[test]
fn named_groups_do_not_capture() {
    // The library would reject the repeated name.
    let schema = parse("{'pattern':'^(?<a>x)$|^(?<a>y)$'}");
    assert_eq!(check(&schema, "'y'"), "");
}
