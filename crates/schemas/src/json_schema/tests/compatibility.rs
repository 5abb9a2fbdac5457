//! Compatibility decisions. A row has the writer, the reader, and the findings in both directions.

use super::{chain, parse, parse_with, rows};
use crate::Schema;

fn findings(writer: &Schema, reader: &Schema) -> String {
    let found = reader.incompatibilities(writer).into_iter();
    let found = found.map(|it| format!("{} {}", it.path, it.kind).replace("(root) ", ""));
    found.collect::<Vec<_>>().join(", ")
}

fn assert_table(table: &str) {
    let table = table.replace("@closed", "'additionalProperties':false");
    let table = table.replace("@str", "{'type':'string'}");
    let table = table.replace("@int", "{'type':'integer'}");
    let mut wrong = Vec::new();
    for [old, new, backward, forward] in rows(&table) {
        let (a, b) = (parse(old), parse(new));
        let actual = [findings(&a, &b), findings(&b, &a)];
        if actual != [backward, forward] {
            wrong.push(format!("{old} to {new}: {actual:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn content_model_decides_whether_properties_can_be_added() {
    assert_table("
        {'type':'object'} | {'type':'object','properties':{'a':@str}} | a PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL | -
        {'type':'object'} | {'type':'object','properties':{'a':{'title':'any'}}} | - | -
        {@closed} | {@closed,'properties':{'a':@str}} | - | a PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
        {@closed} | {@closed,'properties':{'a':false}} | - | -
        {@closed} | {'properties':{'a':@str},'required':['a']} | a REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL | a PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL, ADDITIONAL_PROPERTIES_REMOVED
        {'additionalProperties':@str} | {'additionalProperties':@str,'properties':{'a':@str}} | - | -
        {'patternProperties':{'^a':@str}} | {'patternProperties':{'^a':@str},'properties':{'a':@str}} | - | -
        {'additionalProperties':@str} | {'additionalProperties':@str,'properties':{'a':@int}} | a PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL | a PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
        {'type':'object'} | {'additionalProperties':@str} | ADDITIONAL_PROPERTIES_NARROWED | -
        {'additionalProperties':@int} | {'additionalProperties':@str} | * TYPE_CHANGED | * TYPE_CHANGED
        {@closed} | {@closed,'patternProperties':{'x':@str}} | - | x PATTERN_PROPERTY_REMOVED
        {@2020,'unevaluatedProperties':false} | {@2020,'unevaluatedProperties':false,'properties':{'a':@str}} | - | a PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL");
}

#[test]
fn objects_may_require_less() {
    assert_table("
        {'properties':{'a':@str}} | {'type':'object','properties':{'a':@str},'required':['a']} | a REQUIRED_ATTRIBUTE_ADDED | -
        {'properties':{'a':@str}} | {'properties':{'a':{'type':'string','default':''}},'required':['a']} | - | -
        {'type':'object'} | {'type':'object','minProperties':1,'maxProperties':2} | MIN_PROPERTIES_ADDED, MAX_PROPERTIES_ADDED | -
        {'dependencies':{'a':['b']}} | {'dependencies':{'a':['b','c']}} | a DEPENDENCY_ARRAY_EXTENDED | -
        {} | {'dependencies':{'a':{'required':['b']}}} | DEPENDENCY_SCHEMA_ADDED | -
        {'propertyNames':{'maxLength':2}} | {'propertyNames':{'maxLength':1}} | PROPERTY_NAMES_NARROWED | -");
}

#[test]
fn scalars_and_enums_may_widen() {
    assert_table(
        "
        @str | @int | TYPE_CHANGED | TYPE_CHANGED
        @int | {'type':'number'} | - | TYPE_NARROWED
        @str | {'type':['null','string']} | - | SUM_TYPE_NARROWED
        @str | {} | - | TYPE_CHANGED
        false | @str | - | TYPE_CHANGED
        @str | {@4,'type':'string','format':'date','description':'x'} | - | -
        {'maxLength':2,'minLength':1} | {'maxLength':3} | - | MIN_LENGTH_ADDED, MAX_LENGTH_DECREASED
        {'pattern':'a'} | {'pattern':'b'} | PATTERN_CHANGED | PATTERN_CHANGED
        {'pattern':'a'} | @str | - | PATTERN_ADDED
        {'minimum':1,'maximum':2} | {'minimum':0.5} | - | MINIMUM_INCREASED, MAXIMUM_ADDED
        {@4,'maximum':2,'exclusiveMaximum':true} | {'exclusiveMaximum':2} | - | -
        {'exclusiveMaximum':2} | {'maximum':2} | - | EXCLUSIVE_MAXIMUM_ADDED
        {'multipleOf':0.3} | {'multipleOf':0.1} | - | MULTIPLE_OF_EXPANDED
        {'enum':['a']} | {'enum':['b','a']} | - | ENUM_ARRAY_NARROWED
        {'enum':['a','b']} | {'enum':['a','c']} | ENUM_ARRAY_CHANGED | ENUM_ARRAY_CHANGED
        {'type':'string','enum':['a']} | @str | - | TYPE_CHANGED
        {'enum':[1,2]} | {'oneOf':[{'const':2},{'const':1}]} | - | -",
    );
}

#[test]
fn arrays_and_tuples_may_widen() {
    assert_table("
        {'items':@int} | {'items':{'type':'number'}} | - | [] TYPE_NARROWED
        {'type':'array'} | {'type':'array','uniqueItems':true,'maxItems':1} | MAX_ITEMS_ADDED, UNIQUE_ITEMS_ADDED | -
        {'items':[@str]} | {@2020,'prefixItems':[@str,@int]} | [1] ITEM_ADDED_TO_OPEN_CONTENT_MODEL | -
        {'items':[@str],'additionalItems':false} | {'items':[@str,@int],'additionalItems':false} | - | [1] ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL
        {'items':[@str]} | {'items':[@str],'additionalItems':false} | ADDITIONAL_ITEMS_REMOVED | -
        {'items':[@str]} | {'items':[@str],'additionalItems':@int} | ADDITIONAL_ITEMS_NARROWED | -
        {'contains':@int} | {'contains':{'type':'number'}} | - | CONTAINS_CHANGED");
}

#[test]
fn combined_schemas_are_compared_by_their_parts() {
    assert_table("
        @str | {'oneOf':[{'type':'null'},@str]} | - | TYPE_CHANGED
        {'oneOf':[@int,@str]} | {'oneOf':[@str,{'type':'null'},@int]} | - | SUM_TYPE_NARROWED
        {'oneOf':[@int,@str]} | {'anyOf':[@int,@str]} | - | COMBINED_TYPE_CHANGED
        {'type':['string','integer']} | {'anyOf':[@int,@str]} | - | -
        {'allOf':[@str,{'maxLength':1}]} | {'allOf':[@str]} | - | MAX_LENGTH_ADDED
        {'anyOf':[@int,{'properties':{'a':@int}}]} | {'anyOf':[@int,{'type':'object','properties':{'a':@str}}]} | a TYPE_CHANGED | a TYPE_CHANGED
        {'not':{'type':'number'}} | {'not':@int} | - | NOT_TYPE_EXTENDED
        {'if':@str,'then':{'maxLength':1}} | {'if':@str,'then':{'maxLength':2}} | - | MAX_LENGTH_DECREASED
        {'if':@str,'then':false} | {'if':@int,'then':false} | CONDITION_CHANGED | CONDITION_CHANGED
        {@2020,'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false} | {@2020,'allOf':[{'properties':{'a':{},'b':{}}}],'unevaluatedProperties':false} | - | b UNEVALUATED_NARROWED");
}

#[test]
fn references_are_compared_by_their_targets() {
    assert_table("
        {'items':@str} | {'items':{'$ref':'#/x'},'x':@str} | - | -
        {'properties':{'next':{'$ref':'#'},'v':@int}} | {'properties':{'next':{'$ref':'#'},'v':{'type':'number'}}} | - | v TYPE_NARROWED
        {'items':{'$ref':'#'}} | {'items':{'items':{'$ref':'#'}}} | - | -");
    let with = |text| parse_with("{'items':{'$ref':'a'}}", &[("a", text)]).unwrap();
    let (old, new) = (with("{'type':'null'}"), with("{'type':'string'}"));
    assert_eq!(findings(&old, &new), "[] TYPE_CHANGED");
}

#[test]
fn result_that_assumed_a_failed_cycle_is_not_reused() {
    // In `a`, the first alternative fails after `y` passed on the assumption that `x` would.
    let schema = |a: &str, kind: &str| {
        parse(&format!(
            "{{'properties':{{'a':{a},'b':{{'$ref':'#/y'}}}},'y':{{'items':{{'$ref':'#/x'}}}},
            'x':{{'properties':{{'m':{{'$ref':'#/y'}},'n':{{'type':'{kind}'}}}}}}}}"
        ))
    };
    let writer = schema("{'items':{'$ref':'#/x'}}", "null");
    let reader = schema("{'anyOf':[{'items':{'$ref':'#/x'}},{}]}", "string");
    assert_ne!(findings(&writer, &reader), "");
}

#[test]
fn rejection_names_the_field_and_the_reason() {
    let order = |kind| {
        let item = format!("{{'properties':{{'price':{{'type':'{kind}'}}}}}}");
        parse(&format!(
            "{{'title':'Order','properties':{{'lines':{{'items':{item}}}}}}}"
        ))
    };
    assert_eq!(
        order("integer").incompatibilities(&order("number"))[0].to_string(),
        "Order.lines[].price: the writer allows a number, and the reader requires an integer \
         (TYPE_NARROWED)"
    );
}

#[test]
fn shared_definitions_are_compared_once_and_depth_is_limited() {
    let compare = |count, link| {
        let schema = |last| parse(&chain(count, link, last));
        let (narrow, wide) = (schema("{'type':'integer'}"), schema("{'type':'number'}"));
        (findings(&narrow, &wide), findings(&wide, &narrow))
    };
    for link in [
        "{'properties':{'a':NEXT,'b':NEXT}}",
        "{'anyOf':[{'items':NEXT},{'items':NEXT}]}",
    ] {
        let (backward, forward) = compare(60, link);
        assert_eq!(backward, "");
        assert!(forward.ends_with("TYPE_NARROWED"), "{forward}");
        assert_eq!(compare(400, link).0, "SCHEMA_TOO_COMPLEX");
    }
}

#[test]
fn union_of_many_events_can_grow() {
    let events = |first| {
        let fields: String = (0..10)
            .map(|it| format!("'f{it}':{{'type':'null'}},"))
            .collect();
        let event = |it| format!("{{'properties':{{{fields}'kind':{{'const':{it}}}}}}}");
        let events: Vec<_> = (first..500).map(event).collect();
        parse(&format!("{{'oneOf':[{}]}}", events.join(",")))
    };
    let (old, new) = (events(1), events(0));
    assert_eq!(findings(&old, &new), "");
    assert_eq!(findings(&new, &old), "SUM_TYPE_NARROWED");
}

#[test]
fn deepest_comparison_and_validation_fit_the_stack_together() {
    let link = "{'properties':{'a':NEXT}}";
    let links = (0..600).map(|it| {
        format!(
            ",'x{it}':{{'anyOf':[{{'$ref':'#/$defs/x{}'}},false]}}",
            it + 1
        )
    });
    let tail = format!(
        "{{'$ref':'#/$defs/x0'}}{},'x600':{{}}",
        String::from_iter(links)
    );
    let (writer, reader) = (chain(298, link, "{'const':1}"), chain(298, link, &tail));
    assert!(findings(&parse(&writer), &parse(&reader)).ends_with("a SUM_TYPE_NARROWED"));
}

#[test]
fn declared_type_takes_precedence_over_the_keywords_of_a_branch() {
    let branches = "'oneOf':[{'required':['a']},{'required':['b']}]";
    let nullable = parse(&format!("{{'type':['object','null'],{branches}}}"));
    let object = parse(&format!("{{'type':'object',{branches}}}"));
    assert_eq!(object.incompatibilities(&nullable).len(), 1);
    assert_eq!(nullable.incompatibilities(&object), []);
}
