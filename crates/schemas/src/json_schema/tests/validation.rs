//! Validation of values, and its limits.

use super::{chain, check, json, parse, rows};
use crate::Value;

/// A schema, a valid value, an invalid value, and its error.
const KEYWORDS: &str = "
    {'type':['integer','null']} | 1.0 | 1.5 | (root): expected an integer or null, found the number 1.5
    {'title':'Order','properties':{'a':{'items':{'type':'string'}}}} | {'a':['']} | {'a':['',5]} | Order.a[1]: expected a string, found the integer 5
    {'enum':[{'a':1,'b':2},'x']} | {'b':2.0,'a':1} | 'y' | (root): expected one of 'x', {'a':1,'b':2}, found the string 'y'
    {'maximum':9007199254740992} | 9007199254740992 | 9007199254740993 | (root): expected at most 9007199254740992, found 9007199254740993
    {@4,'minimum':1,'exclusiveMinimum':true} | 1.5 | 1 | (root): expected more than 1, found 1
    {'maximum':5,'exclusiveMaximum':5} | 4 | 5 | (root): expected less than 5, found 5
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
        ^[^\S]$ | \u00a0 | a";
    for [pattern, valid, invalid] in rows(table) {
        let schema = parse(&format!("{{'pattern':{pattern:?}}}"));
        assert_eq!(check(&schema, &format!("'{valid}'")), "", "{pattern}");
        let error = check(&schema, &format!("'{invalid}'"));
        assert!(error.contains("does not match"), "{pattern}: {error}");
    }
}

#[test]
fn pattern_never_backtracks() {
    let text = format!("'{}!'", "a".repeat(2_000));
    assert!(check(&parse("{'pattern':'^(a+)+$'}"), &text).contains("does not match"));
    for pattern in [r"(a)\1", "a(?=b)", "^(?=a)b|c", "((a{999}){999}){999}"] {
        let schema = parse(&format!("{{'not':{{'pattern':{pattern:?}}}}}"));
        let error = check(&schema, "'a'");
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
