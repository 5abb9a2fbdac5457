//! Describes the properties of an object by the types that any part of its schema names.

use std::collections::{BTreeMap, BTreeSet};

use super::graph::{Graph, Id, Node, Rules, Types};
use crate::field::Field;

pub fn of(graph: &Graph) -> Vec<Field> {
    let mut properties = BTreeMap::<&String, Vec<Id>>::new();
    let mut required = BTreeSet::new();
    for rules in rules_of(graph, vec![graph.root]) {
        required.extend(&rules.required);
        for (name, id) in &rules.properties {
            properties.entry(name).or_default().push(*id);
        }
    }
    let fields = properties.into_iter().map(|(name, ids)| {
        let types = named_types(graph, ids);
        let takes = |wanted: Types| types.and(wanted) != Types::NONE;
        Field {
            name: name.clone(),
            is_required: required.contains(name),
            is_untyped: types == Types::NONE,
            takes_null: takes(Types::NULL),
            takes_string: takes(Types::STRING),
            takes_number: takes(Types::NUMBER),
            is_timestamp: false,
            takes_boolean: takes(Types::BOOLEAN),
            takes_nested: takes(Types::OBJECT.or(Types::ARRAY)),
        }
    });
    fields.collect()
}

fn named_types(graph: &Graph, ids: Vec<Id>) -> Types {
    let mut types = Types::NONE;
    for rules in rules_of(graph, ids) {
        types = types.or(rules.types.unwrap_or(Types::NONE));
        for value in rules.values.iter().flat_map(BTreeMap::values) {
            types = types.or(Types::of(value));
        }
    }
    types
}

/// The rules that apply to the same value as these nodes, except under `not`.
fn rules_of(graph: &Graph, mut pending: Vec<Id>) -> Vec<&Rules> {
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    while let Some(id) = pending.pop() {
        if !seen.insert(id) {
            continue;
        }
        match &graph.nodes[id] {
            Node::Rules(rules) => found.push(&**rules),
            Node::Not(_) => {}
            node => pending.extend(node.in_place()),
        }
    }
    found
}
