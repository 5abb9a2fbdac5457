//! Validates a value against a [`Graph`], within a number of steps and a depth of recursion.
//!
//! The first pass builds no messages, because branches of a valid value fail too. A second pass
//! explains an invalid value.

use std::collections::BTreeMap;
use std::fmt::Arguments;

use super::documents::member;
use super::graph::{Contains, Count, Graph, Id, NOTHING, Node, Rules, Types, list, shorten};
use super::number::Number;
use crate::error::Error;
use crate::path::Path;
use crate::value::Value;

/// The steps for any value. A step applies one subschema, or reads about one byte.
const STEPS: usize = 2_000_000;
/// The additional steps for each byte of the value.
const STEPS_PER_BYTE: usize = 200;
/// The subschemas that are being applied at one time. They must fit a 2 MB stack.
const DEPTH: usize = 500;

/// Validates a [`super::documents::comparable`] value whose JSON has this many `bytes`.
pub fn validate(graph: &Graph, value: &Value, bytes: usize, name: &str) -> Result<(), Error> {
    let steps = STEPS.saturating_add(bytes.saturating_mul(STEPS_PER_BYTE));
    let path = Path::root(name);
    let run = |explain| Validator::new(graph, steps, explain).child(graph.root, value, &path);
    match run(false) {
        Ok(()) => Ok(()),
        Err(Stop::Undecided(error)) => Err(error),
        Err(Stop::Invalid(..)) => match run(true) {
            Err(Stop::Invalid(_, Some(error))) => Err(error),
            _ => Err(path.error("the value does not match the schema")),
        },
    }
}

/// Whether a subschema allows a value, or `None` if that cannot be decided. Reduces `steps`.
pub fn allows(graph: &Graph, id: Id, value: &Value, steps: &mut usize) -> Option<bool> {
    let mut validator = Validator::new(graph, *steps, false);
    let result = passed(validator.child(id, value, &Path::root("")));
    *steps = validator.steps;
    result.ok()
}

enum Stop {
    /// The value is invalid. Of several branches, the one with the highest rank came closest.
    Invalid(usize, Option<Error>),
    /// Validation cannot finish. No `not` or `anyOf` may turn this into success.
    Undecided(Error),
}

type Outcome = Result<(), Stop>;

fn passed(outcome: Outcome) -> Result<bool, Stop> {
    match outcome {
        Ok(()) => Ok(true),
        Err(Stop::Invalid(..)) => Ok(false),
        Err(undecided) => Err(undecided),
    }
}

/// The indexes of the members or items that were evaluated, if an `unevaluated*` needs them.
type Seen = Option<Vec<usize>>;

fn mark(seen: &mut Seen, index: usize) {
    if let Some(seen) = seen {
        seen.push(index);
    }
}

struct Validator<'a> {
    graph: &'a Graph,
    steps: usize,
    explain: bool,
    /// The nodes that are being applied, outermost first.
    stack: Vec<Id>,
}

impl<'a> Validator<'a> {
    fn new(graph: &'a Graph, steps: usize, explain: bool) -> Validator<'a> {
        Validator {
            graph,
            steps,
            explain,
            stack: Vec::new(),
        }
    }

    fn child(&mut self, id: Id, value: &Value, path: &Path<'_>) -> Outcome {
        self.apply(id, value, path, &mut None)
    }

    fn apply(&mut self, id: Id, value: &Value, path: &Path<'_>, seen: &mut Seen) -> Outcome {
        // A message costs as much as its path is long.
        self.spend(1 + usize::from(self.explain) * path.depth(), path)?;
        let before = seen.as_ref().map_or(0, Vec::len);
        self.stack.push(id);
        let graph = self.graph;
        let outcome = match &graph.nodes[id] {
            Node::Constant(true) => Ok(()),
            Node::Constant(false) => self.fail(path, format_args!("no value is allowed here")),
            Node::Ref(target, None) => self.apply(*target, value, path, seen),
            Node::Rules(rules) => self.rules(rules, value, path, seen),
            Node::Any(ids) => self.union(ids, false, value, path, seen),
            Node::One(ids) => self.union(ids, true, value, path, seen),
            other => self.logic(other, value, path, seen),
        };
        self.stack.pop();
        if let (Err(_), Some(seen)) = (&outcome, seen) {
            seen.truncate(before);
        }
        outcome
    }

    fn logic(&mut self, node: &Node, value: &Value, path: &Path<'_>, seen: &mut Seen) -> Outcome {
        match node {
            Node::Ref(target, Some(name)) => {
                self.spend(self.stack.len() + name.len(), path)?;
                let anchors = &self.graph.dynamic_anchors[name];
                let mut scopes = self.stack.iter().map(|it| self.graph.resources[*it]);
                let outermost = scopes.find_map(|it| anchors.get(&it));
                self.apply(*outermost.unwrap_or(target), value, path, seen)?;
            }
            Node::All(ids) => {
                for id in ids {
                    self.apply(*id, value, path, seen)?;
                }
            }
            Node::Not(id) if passed(self.child(*id, value, path))? => {
                let found = value.describe();
                self.fail(path, format_args!("`not` excludes {found}"))?;
            }
            Node::If([condition, then, otherwise]) => {
                let met = passed(self.apply(*condition, value, path, seen))?;
                self.apply(*if met { then } else { otherwise }, value, path, seen)?;
            }
            Node::Unevaluated {
                inner,
                properties,
                items,
            } => {
                let mut own = Some(Vec::new());
                self.apply(*inner, value, path, &mut own)?;
                self.unevaluated(*properties, *items, value, path, &mut own)?;
                if let Some(seen) = seen {
                    seen.extend(own.into_iter().flatten());
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn unevaluated(
        &mut self,
        properties: Option<Id>,
        items: Option<Id>,
        value: &Value,
        path: &Path<'_>,
        seen: &mut Seen,
    ) -> Outcome {
        let (id, count) = match (value, properties, items) {
            (Value::Object(members), Some(id), _) => (id, members.len()),
            (Value::Array(values), _, Some(id)) => (id, values.len()),
            _ => return Ok(()),
        };
        self.spend(count, path)?;
        let mut evaluated = vec![false; count];
        for index in seen.replace((0..count).collect()).into_iter().flatten() {
            evaluated[index] = true;
        }
        for index in (0..count).filter(|it| !evaluated[*it]) {
            match value {
                Value::Object(members) => self.property(id, &members[index], path)?,
                Value::Array(values) => self.child(id, &values[index], &path.index(index))?,
                _ => {}
            }
        }
        Ok(())
    }

    fn union(
        &mut self,
        ids: &[Id],
        exactly_one: bool,
        value: &Value,
        path: &Path<'_>,
        seen: &mut Seen,
    ) -> Outcome {
        let mut matched = None;
        let mut closest = (0, None);
        for (index, id) in ids.iter().enumerate() {
            match (self.apply(*id, value, path, seen), matched) {
                (Ok(()), _) if !exactly_one && seen.is_none() => return Ok(()),
                (Ok(()), Some(first)) if exactly_one => {
                    let text = "`oneOf` allows one match, but the value matches the alternatives";
                    return self.fail(path, format_args!("{text} {first} and {index}"));
                }
                (Ok(()), _) => matched = Some(index),
                (Err(Stop::Invalid(rank, error)), _) if rank > closest.0 => closest = (rank, error),
                (Err(Stop::Invalid(..)), _) => {}
                (undecided, _) => return undecided,
            }
        }
        match matched {
            Some(_) => Ok(()),
            None if closest.0 > 4 * path.depth() + 1 => Err(Stop::Invalid(closest.0, closest.1)),
            None => {
                let keyword = if exactly_one { "oneOf" } else { "anyOf" };
                let found = value.describe();
                let message = format_args!("no alternative of `{keyword}` allows {found}");
                self.fail_ranked(4 * path.depth(), path, message)
            }
        }
    }

    fn rules(&mut self, rules: &Rules, value: &Value, path: &Path<'_>, seen: &mut Seen) -> Outcome {
        self.kind(rules, value, path)?;
        match value {
            Value::String(text) => self.string(rules, text, path),
            Value::Array(items) => self.array(rules, items, path, seen),
            Value::Object(members) => {
                self.members(rules, members, path, seen)?;
                self.presence(rules, value, path)?;
                for (name, id) in &rules.dependent_schemas {
                    self.spend(1, path)?;
                    if member(value, name).is_some() {
                        self.apply(*id, value, path, seen)?;
                    }
                }
                Ok(())
            }
            _ => Number::of(value).map_or(Ok(()), |it| self.number(rules, it, path)),
        }
    }

    fn kind(&mut self, rules: &Rules, value: &Value, path: &Path<'_>) -> Outcome {
        let rank = 4 * path.depth();
        if let Some(types) = rules.types.filter(|it| !it.has(Types::of(value))) {
            let error = (self.explain).then(|| path.expected(&types.to_string(), value));
            return Err(Stop::Invalid(rank, error));
        }
        let Some(values) = &rules.values else {
            return Ok(());
        };
        let text = value.to_json();
        self.spend(text.len(), path)?;
        if values.contains_key(&text) {
            return Ok(());
        }
        // A wrong constant usually means that the enclosing object is another alternative.
        let (rank, words) = match values.len() {
            1 => (rank.saturating_sub(3), ""),
            _ => (rank + 2, "one of "),
        };
        let expected = || format!("{words}{}", list(values.keys()));
        let error = self.explain.then(|| path.expected(&expected(), value));
        Err(Stop::Invalid(rank, error))
    }

    fn number(&mut self, rules: &Rules, number: Number, path: &Path<'_>) -> Outcome {
        let mut bounds = [rules.minimum, rules.maximum].into_iter().flatten();
        if let Some(bound) = bounds.find(|it| !it.allows(number)) {
            return self.fail(path, format_args!("expected {bound}, found {number}"));
        }
        if let Some(by) = rules.multiple_of {
            self.spend(20, path)?;
            if !number.is_multiple_of(by) {
                return self.fail(path, format_args!("{number} is not a multiple of {by}"));
            }
        }
        Ok(())
    }

    fn string(&mut self, rules: &Rules, text: &str, path: &Path<'_>) -> Outcome {
        if rules.length != Count::default() {
            self.spend(text.len() / 16, path)?;
            self.count(rules.length, text.chars().count(), "characters", path)?;
        }
        match rules.pattern {
            Some(index) if !self.matches(index, text, path)? => {
                let (text, pattern) = (shorten(text), shorten(&self.graph.patterns[index].source));
                self.fail(
                    path,
                    format_args!("\"{text}\" does not match the pattern {pattern}"),
                )
            }
            _ => Ok(()),
        }
    }

    fn array(
        &mut self,
        rules: &Rules,
        items: &[Value],
        path: &Path<'_>,
        seen: &mut Seen,
    ) -> Outcome {
        self.count(rules.item_count, items.len(), "items", path)?;
        for (index, item) in items.iter().enumerate() {
            let Some(id) = rules.prefix_items.get(index).copied().or(rules.items) else {
                break;
            };
            self.child(id, item, &path.index(index))?;
            mark(seen, index);
        }
        if let Some(contains) = rules.contains {
            self.contains(contains, items, path, seen)?;
        }
        match rules.unique_items {
            true => self.unique(items, path),
            false => Ok(()),
        }
    }

    fn contains(
        &mut self,
        rule: Contains,
        items: &[Value],
        path: &Path<'_>,
        seen: &mut Seen,
    ) -> Outcome {
        let mut count = 0;
        for (index, item) in items.iter().enumerate() {
            if passed(self.child(rule.schema, item, &path.index(index)))? {
                count += 1;
                if rule.evaluates {
                    mark(seen, index);
                }
            }
        }
        self.count(rule.count, count, "items that match `contains`", path)
    }

    fn unique(&mut self, items: &[Value], path: &Path<'_>) -> Outcome {
        let mut indexes = BTreeMap::new();
        for (index, item) in items.iter().enumerate() {
            let text = item.to_json();
            self.spend(text.len(), path)?;
            if let Some(first) = indexes.insert(text, index) {
                let message = format_args!("items must be unique, but this equals item {first}");
                return self.fail(&path.index(index), message);
            }
        }
        Ok(())
    }

    fn members(
        &mut self,
        rules: &Rules,
        members: &[(String, Value)],
        path: &Path<'_>,
        seen: &mut Seen,
    ) -> Outcome {
        for (index, entry) in members.iter().enumerate() {
            self.spend(1 + entry.0.len() / 64, path)?;
            if let Some(id) = rules.property_names {
                self.name(id, &entry.0, path)?;
            }
            let mut ids = Vec::new();
            for (pattern, id) in &rules.pattern_properties {
                if self.matches(*pattern, &entry.0, path)? {
                    ids.push(*id);
                }
            }
            let additional = rules.additional_properties.filter(|_| ids.is_empty());
            let named = rules.properties.get(&entry.0).copied().or(additional);
            for id in named.into_iter().chain(ids) {
                self.property(id, entry, path)?;
                mark(seen, index);
            }
        }
        self.count(rules.property_count, members.len(), "properties", path)
    }

    fn name(&mut self, id: Id, name: &str, path: &Path<'_>) -> Outcome {
        let path = path.field(name);
        match passed(self.child(id, &Value::String(name.into()), &path))? {
            true => Ok(()),
            false => self.fail(
                &path,
                format_args!("`propertyNames` does not allow this name"),
            ),
        }
    }

    fn property(&mut self, id: Id, (name, value): &(String, Value), path: &Path<'_>) -> Outcome {
        if id != NOTHING {
            return self.child(id, value, &path.field(name));
        }
        let message = format_args!("the schema does not allow this property");
        self.fail_ranked(4 * path.depth() + 2, &path.field(name), message)
    }

    fn presence(&mut self, rules: &Rules, object: &Value, path: &Path<'_>) -> Outcome {
        let rank = 4 * path.depth() + 3;
        let missing = |name: &&String| member(object, name).is_none();
        self.spend(rules.required.len(), path)?;
        if let Some(name) = rules.required.iter().find(missing) {
            let message = format_args!("the required property is missing");
            return self.fail_ranked(rank, &path.field(name), message);
        }
        for (cause, names) in &rules.dependent_required {
            self.spend(1 + names.len(), path)?;
            if let Some(name) = names.iter().find(missing).filter(|_| !missing(&cause)) {
                let cause = shorten(cause);
                let message = format_args!("the property is missing, and \"{cause}\" requires it");
                return self.fail_ranked(rank, &path.field(name), message);
            }
        }
        Ok(())
    }

    fn count(&self, limits: Count, count: usize, unit: &str, path: &Path<'_>) -> Outcome {
        let (words, limit) = match limits.max {
            _ if count < limits.min => ("at least", limits.min),
            Some(max) if count > max => ("at most", max),
            _ => return Ok(()),
        };
        self.fail(
            path,
            format_args!("expected {words} {limit} {unit}, found {count}"),
        )
    }

    fn matches(&mut self, index: usize, text: &str, path: &Path<'_>) -> Result<bool, Stop> {
        let pattern = &self.graph.patterns[index];
        self.spend(pattern.cost(text), path)?;
        pattern.matches(text, &mut self.steps).map_err(|why| {
            Stop::Undecided(path.error(format_args!(
                "cannot check the pattern {}, because {why}: simplify the pattern",
                shorten(&pattern.source)
            )))
        })
    }

    fn spend(&mut self, steps: usize, path: &Path<'_>) -> Outcome {
        self.steps = self.steps.saturating_sub(steps);
        let excess = match self.steps {
            0 => "takes too many steps",
            _ if self.stack.len() >= DEPTH => "nests too many subschemas",
            _ => return Ok(()),
        };
        let message = format_args!("validating the value {excess}: simplify the schema");
        Err(Stop::Undecided(path.error(message)))
    }

    fn fail(&self, path: &Path<'_>, message: Arguments<'_>) -> Outcome {
        self.fail_ranked(4 * path.depth() + 2, path, message)
    }

    fn fail_ranked(&self, rank: usize, path: &Path<'_>, message: Arguments<'_>) -> Outcome {
        Err(Stop::Invalid(
            rank,
            self.explain.then(|| path.error(message)),
        ))
    }
}
