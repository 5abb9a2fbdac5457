//! Builds the [sample](crate::sample) of a schema. It has the right types, but may violate rules
//! such as `pattern` and `not`.

use std::collections::{BTreeMap, BTreeSet};

use super::graph::{Graph, Id, Node, Rules, Types};
use crate::sample::{Size, text};
use crate::value::Value;

/// The most nodes that are read for one value.
const MAX_NODES: usize = 100;

pub fn of(graph: &Graph, id: Id, size: &mut Size) -> Value {
    let all = rules_of(graph, id, size.allows_optional());
    let mut constants = all.iter().flat_map(|it| it.values.iter().flatten());
    if let Some((_, value)) = constants.next() {
        return value.clone();
    }
    let named = all.iter().filter_map(|it| it.types).reduce(Types::and);
    let has_properties = all.iter().any(|it| !it.properties.is_empty());
    let types = named.unwrap_or(if has_properties {
        Types::OBJECT
    } else {
        Types::STRING
    });
    let takes = |wanted: Types| types.and(wanted) != Types::NONE;
    if takes(Types::OBJECT) {
        object(graph, &all, size)
    } else if takes(Types::ARRAY) {
        let item = all.iter().find_map(|it| it.items);
        match item {
            Some(id) if size.allows_optional() => {
                Value::Array(vec![size.part(|size| of(graph, id, size))])
            }
            _ => Value::Array(Vec::new()),
        }
    } else if takes(Types::STRING) {
        text("text")
    } else if takes(Types::NUMBER) {
        number(&all)
    } else if takes(Types::BOOLEAN) {
        Value::Bool(false)
    } else {
        Value::Null
    }
}

fn object(graph: &Graph, all: &[&Rules], size: &mut Size) -> Value {
    let required: BTreeSet<&String> = all.iter().flat_map(|it| &it.required).collect();
    let mut shown = BTreeMap::new();
    for (name, id) in all.iter().flat_map(|it| &it.properties) {
        if size.allows_optional() || required.contains(name) {
            shown.entry(name.as_str()).or_insert(*id);
        }
    }
    size.object(shown, |id, size| of(graph, id, size))
}

fn number(all: &[&Rules]) -> Value {
    let Some(minimum) = all.iter().find_map(|it| it.minimum) else {
        return Value::Int(0);
    };
    match Value::from_json(minimum.limit.to_string().as_bytes()) {
        Ok(Value::Int(limit)) => Value::Int(limit.saturating_add(minimum.exclusive.into())),
        other => other.unwrap_or(Value::Int(0)),
    }
}

/// The rules that apply to a value which takes one branch of each alternative.
fn rules_of(graph: &Graph, id: Id, avoids_null: bool) -> Vec<&Rules> {
    let is_null =
        |id: Id| matches!(&graph.nodes[id], Node::Rules(it) if it.types == Some(Types::NULL));
    let mut pending = vec![id];
    let mut found = Vec::new();
    for _ in 0..MAX_NODES {
        match pending.pop().map(|id| &graph.nodes[id]) {
            None => break,
            Some(Node::Rules(rules)) => found.push(&**rules),
            Some(Node::Any(branches) | Node::One(branches)) => {
                let preferred = branches.iter().find(|id| is_null(**id) != avoids_null);
                pending.extend(preferred.or(branches.first()));
            }
            Some(Node::Not(_) | Node::If(_)) => {}
            Some(node) => pending.extend(node.in_place()),
        }
    }
    found
}
