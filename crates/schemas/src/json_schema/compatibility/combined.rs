//! Takes `allOf`, `anyOf`, `oneOf`, `not` and `if` apart, until both sides are plain keywords.

use std::collections::{BTreeMap, BTreeSet};

use super::scalars::written_types;
use super::{Checker, Findings};
use crate::json_schema::graph::{ANYTHING, Graph, Id, Node, Rules, Types, list};
use crate::json_schema::validate::allows;
use crate::options::Policy;
use crate::path::Path;
use crate::value::Value;

impl Checker<'_> {
    /// Compares two nodes that are not references.
    pub(super) fn nodes(&mut self, reader: Id, writer: Id, types: Types, path: &Path<'_>) {
        let (readers, writers) = (self.reader, self.writer);
        match (&readers.nodes[reader], &writers.nodes[writer]) {
            (Node::One(_), Node::Any(_)) => self.report(
                "COMBINED_TYPE_CHANGED",
                path,
                "the writer has `anyOf`, and the reader's `oneOf` rejects a value that matches \
                 two alternatives",
            ),
            (_, Node::Any(branches) | Node::One(branches)) => {
                for branch in branches {
                    self.compare_as(reader, *branch, types, path);
                }
            }
            (Node::All(parts), _) => {
                for part in parts {
                    self.compare_as(*part, writer, types, path);
                }
            }
            (_, Node::All(parts)) => self.intersection(reader, writer, parts, types, path),
            (Node::Unevaluated { .. }, _) => self.unevaluated(reader, writer, types, path),
            (_, Node::Rules(rules)) => self.plain(reader, writer, rules, types, path),
            (Node::Any(branches) | Node::One(branches), _) => {
                self.alternatives(branches, writer, types, path);
            }
            (_, Node::Unevaluated { inner, .. }) => self.compare_as(reader, *inner, types, path),
            (Node::Not(ours), Node::Not(theirs)) => {
                if !self.is_read_by(*ours, *theirs, path) {
                    let reason = "the reader's `not` excludes more than the writer's";
                    self.report("NOT_TYPE_EXTENDED", path, reason);
                }
            }
            (Node::If(ours), Node::If(theirs))
                if self.reads(ours[0], theirs[0], path)
                    && self.is_read_by(ours[0], theirs[0], path) =>
            {
                self.compare_as(ours[1], theirs[1], types, path);
                self.compare_as(ours[2], theirs[2], types, path);
            }
            _ => self.plain(reader, writer, &Rules::default(), types, path),
        }
    }

    /// Compares a reader with a writer that has only these `rules`.
    fn plain(&mut self, reader: Id, writer: Id, rules: &Rules, types: Types, path: &Path<'_>) {
        let readers = self.reader;
        let node = &readers.nodes[reader];
        if let Some(values) = &rules.values {
            return self.values(reader, writer, values, types, path);
        }
        // The `type` of an enclosing schema takes precedence over a guess from the keywords.
        let written = match types {
            Types::ALL => written_types(rules),
            _ => rules.types.unwrap_or(Types::ALL).and(types),
        };
        match node {
            _ if written == Types::NONE => {}
            Node::Rules(ours) => self.rules(ours, rules, written, path),
            Node::Any(branches) | Node::One(branches) => {
                for single in written.split() {
                    self.alternatives(branches, writer, single, path);
                }
            }
            Node::If([_, then, otherwise]) => {
                let mut findings = self.attempt(*then, writer, types, path);
                findings.extend(self.attempt(*otherwise, writer, types, path));
                if !findings.is_empty() {
                    let reason = "the reader has an `if` that the writer does not have";
                    self.report("CONDITION_CHANGED", path, reason);
                }
            }
            Node::Not(inner) => match &readers.nodes[self.follow(readers, *inner)] {
                Node::Rules(it) if it.types.is_some_and(|it| it.and(written) == Types::NONE) => {}
                _ => {
                    let reason = "the reader has a `not` that the writer does not have";
                    self.report("NOT_TYPE_EXTENDED", path, reason);
                }
            },
            _ => self.report("TYPE_CHANGED", path, "the reader allows no value here"),
        }
    }

    /// A writer with `enum` or `const` has few values, so each one is validated.
    fn values(
        &mut self,
        reader: Id,
        writer: Id,
        values: &BTreeMap<String, Value>,
        types: Types,
        path: &Path<'_>,
    ) {
        let mut rejected = Vec::new();
        for (text, value) in values {
            if self.spend(1)
                && types.has(Types::of(value))
                && !self.has_value(reader, value)
                && allows(self.writer, writer, value, &mut self.steps) != Some(false)
            {
                rejected.push(text);
            }
        }
        if rejected.is_empty() {
            return;
        }
        let kind = match &self.reader.nodes[reader] {
            Node::Rules(rules) => match &rules.values {
                Some(ours) if ours.keys().all(|it| values.contains_key(it)) => {
                    "ENUM_ARRAY_NARROWED"
                }
                Some(_) => "ENUM_ARRAY_CHANGED",
                None => "TYPE_CHANGED",
            },
            _ => "SUM_TYPE_NARROWED",
        };
        let rejected = list(rejected.into_iter());
        let reason = format!("the writer allows {rejected}, and the reader does not");
        // A different constant usually means that the enclosing object is another alternative.
        let rank = (2 * path.depth()).saturating_sub(if values.len() == 1 { 2 } else { 0 });
        self.report_ranked(rank, kind, path, &reason);
    }

    fn has_value(&mut self, reader: Id, value: &Value) -> bool {
        let graph = self.reader;
        let ids = match &graph.nodes[reader] {
            Node::One(branches) => branches,
            _ => std::slice::from_ref(&reader),
        };
        ids.iter()
            .any(|it| allows(graph, *it, value, &mut self.steps) == Some(true))
    }

    /// One of the reader's alternatives must allow all of the writer's values.
    fn alternatives(&mut self, branches: &[Id], writer: Id, types: Types, path: &Path<'_>) {
        let Some(closest) = self.closest_branch(branches, writer, types, path) else {
            return;
        };
        if rank(&closest) > 2 * path.depth() {
            return self.extend(closest);
        }
        let reason =
            format!("the writer allows {types} that none of the reader's alternatives allows");
        self.report_ranked(2 * path.depth(), "SUM_TYPE_NARROWED", path, &reason);
    }

    /// The findings of the branch that came closest, or `None` if a branch is compatible.
    fn closest_branch(
        &mut self,
        branches: &[Id],
        writer: Id,
        types: Types,
        path: &Path<'_>,
    ) -> Option<Findings> {
        let start = branches.first().and_then(|it| self.next_branch.get(it));
        let start = start.copied().unwrap_or(0);
        let mut closest = None;
        for index in (0..branches.len()).map(|it| (start + it) % branches.len()) {
            let findings = self.attempt(branches[index], writer, types, path);
            if findings.is_empty() {
                self.next_branch.insert(branches[0], index + 1);
                return None;
            }
            keep_closest(&mut closest, findings);
        }
        Some(closest.unwrap_or_default())
    }

    /// The writer's values satisfy all `parts`, so it is enough that the reader allows one part.
    fn intersection(
        &mut self,
        reader: Id,
        writer: Id,
        parts: &[Id],
        mut types: Types,
        path: &Path<'_>,
    ) {
        let (readers, writers) = (self.reader, self.writer);
        for part in parts {
            if let Node::Rules(rules) = &writers.nodes[self.follow(writers, *part)] {
                types = types.and(rules.types.unwrap_or(Types::ALL));
            }
        }
        let mut closest = None;
        if let Node::Any(branches) | Node::One(branches) = &readers.nodes[reader] {
            let Some(findings) = self.closest_branch(branches, writer, types, path) else {
                return;
            };
            closest = Some(findings).filter(|it| rank(it) > 2 * path.depth());
        }
        for part in parts {
            let findings = self.attempt(reader, *part, types, path);
            if findings.is_empty() {
                return;
            }
            keep_closest(&mut closest, findings);
        }
        match closest {
            Some(findings) => self.extend(findings),
            None => self.compare_as(reader, ANYTHING, types, path),
        }
    }

    /// The reader must evaluate all that the writer evaluates, and allow the writer's remainder.
    fn unevaluated(&mut self, reader: Id, writer: Id, types: Types, path: &Path<'_>) {
        let parts = |graph: &Graph, id| match graph.nodes[id] {
            Node::Unevaluated {
                inner,
                properties,
                items,
            } => (inner, [properties, items].map(|it| it.unwrap_or(ANYTHING))),
            _ => (id, [ANYTHING; 2]),
        };
        let (ours, theirs) = (parts(self.reader, reader), parts(self.writer, writer));
        let our_names = self.evaluated(self.reader, ours.0);
        let their_names = self.evaluated(self.writer, theirs.0);
        for (index, keyword) in ["unevaluatedProperties", "unevaluatedItems"]
            .iter()
            .enumerate()
        {
            let is_exempt = index == 0 && self.policy == Policy::Lenient;
            if is_exempt || self.follow(self.reader, ours.1[index]) == ANYTHING {
                continue;
            }
            if !self.reads(ours.1[index], theirs.1[index], path) {
                let reason = format!("the reader's `{keyword}` allows less than the writer's");
                self.report("UNEVALUATED_NARROWED", path, &reason);
            }
            for name in their_names[index].difference(&our_names[index]) {
                let reason =
                    format!("only the writer declares this, and the reader has `{keyword}`");
                self.report("UNEVALUATED_NARROWED", &path.field(name), &reason);
            }
        }
        self.compare_as(ours.0, theirs.0, types, path);
    }

    /// The properties and the items that a node and its combined subschemas declare.
    fn evaluated(&mut self, graph: &Graph, id: Id) -> [BTreeSet<String>; 2] {
        let [mut properties, mut items] = [BTreeSet::new(), BTreeSet::new()];
        let (mut queue, mut visited) = (vec![id], BTreeSet::new());
        while let Some(id) = queue.pop() {
            if !self.spend(1) || !visited.insert(id) {
                continue;
            }
            queue.extend(graph.nodes[id].in_place());
            if let Node::Rules(rules) = &graph.nodes[id] {
                let patterns = rules.pattern_properties.iter();
                let names = patterns.map(|it| &graph.patterns[it.0].source);
                for name in names.chain(rules.properties.keys()) {
                    self.spend(1 + name.len() / 32);
                    properties.insert(name.clone());
                }
                properties.extend(rules.additional_properties.map(|_| "*".into()));
                self.spend(rules.prefix_items.len());
                items.extend((0..rules.prefix_items.len()).map(|it| it.to_string()));
                items.extend(rules.items.map(|_| "*".into()));
                items.extend(rules.contains.map(|_| "contains".into()));
            }
        }
        [properties, items]
    }
}

fn rank(findings: &Findings) -> usize {
    findings.iter().map(|it| it.rank).min().unwrap_or(0)
}

fn keep_closest(closest: &mut Option<Findings>, findings: Findings) {
    let score = |it: &Findings| (rank(it), usize::MAX - it.len());
    if closest
        .as_ref()
        .is_none_or(|it| score(&findings) > score(it))
    {
        *closest = Some(findings);
    }
}
