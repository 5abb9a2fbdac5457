//! Decides whether a reader's schema allows every value of a writer's schema.
//!
//! The general problem is intractable, so the check compares structure and reports what it cannot
//! prove. Like Confluent's, it is lenient in three ways: a `default` excuses a newly required
//! property, the alternatives of a `oneOf` are assumed not to overlap, and a writer without `type`
//! is assumed to write the types that its keywords are about.

mod arrays;
mod combined;
mod objects;
mod scalars;

use std::collections::BTreeMap;
use std::rc::Rc;

use super::graph::{ANYTHING, Graph, Id, NOTHING, Node, Rules, Types};
use crate::error::Incompatibility;
use crate::limits;
use crate::options::Policy;
use crate::path::Path;

/// The steps of one check. A step compares one pair of subschemas, names or values.
const STEPS: usize = 2_000_000;
/// The pairs of subschemas that are being compared at one time. They must fit a 2 MB stack.
const DEPTH: usize = 300;
/// The steps that a finding counts as, in addition to the length of its path.
const FINDING_STEPS: usize = 4;

/// The findings that [`Policy::Lenient`] allows.
const LENIENT: [&str; 6] = [
    "ADDITIONAL_PROPERTIES_NARROWED",
    "ADDITIONAL_PROPERTIES_REMOVED",
    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
];

/// Why `reader` may reject a value of `writer`. Paths start with `name`.
pub fn check(reader: &Graph, writer: &Graph, name: &str, policy: Policy) -> Vec<Incompatibility> {
    if reader == writer {
        return Vec::new();
    }
    let mut checker = Checker {
        reader,
        writer,
        policy,
        swapped: false,
        steps: STEPS,
        depth: 0,
        results: BTreeMap::new(),
        assumed: Vec::new(),
        next_branch: BTreeMap::new(),
        found: Vec::new(),
    };
    let path = Path::root(name);
    checker.compare(reader.root, writer.root, &path);
    if checker.steps == 0 {
        return vec![Incompatibility {
            kind: "SCHEMA_TOO_COMPLEX",
            path: path.to_string(),
            reason: "the schemas are too complex to compare: simplify them, or set the \
                     compatibility level to NONE"
                .into(),
        }];
    }
    let mut found = Vec::new();
    for finding in checker.found {
        if !found.contains(&finding.what) {
            found.push(finding.what.clone());
        }
    }
    found
}

struct Finding {
    what: Incompatibility,
    /// How close the reader came. Of several alternatives, the closest one is reported.
    rank: usize,
}

type Findings = Vec<Rc<Finding>>;

/// The reader's node, the writer's node, the writer's types, and whether the roles are swapped.
type Pair = (Id, Id, Types, bool);

struct Checker<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    policy: Policy,
    swapped: bool,
    steps: usize,
    depth: usize,
    /// A pair that is in progress counts as compatible, which ends the cycles of `$ref`.
    results: BTreeMap<Pair, Findings>,
    /// The compatible pairs in `results`, oldest first. Each may rely on an earlier one.
    assumed: Vec<Pair>,
    /// For each union, by its first branch, the index after its last match. Versions usually keep
    /// the order of branches, so starting there avoids comparing all of them with each other.
    next_branch: BTreeMap<Id, usize>,
    found: Findings,
}

impl Checker<'_> {
    fn compare(&mut self, reader: Id, writer: Id, path: &Path<'_>) {
        self.compare_as(reader, writer, Types::ALL, path);
    }

    /// Compares only the writer's values of these types.
    fn compare_as(&mut self, reader: Id, writer: Id, types: Types, path: &Path<'_>) {
        let reader = self.follow(self.reader, reader);
        let writer = self.follow(self.writer, writer);
        if self.depth == DEPTH {
            self.steps = 0;
        }
        if !self.spend(1) || reader == ANYTHING || writer == NOTHING {
            return;
        }
        let pair = (reader, writer, types, self.swapped);
        let findings = match self.results.get(&pair) {
            Some(findings) => findings.clone(),
            None => {
                let assumptions = self.assumed.len();
                self.results.insert(pair, Vec::new());
                self.assumed.push(pair);
                let outer = std::mem::take(&mut self.found);
                self.depth += 1;
                self.nodes(reader, writer, types, path);
                self.depth -= 1;
                let findings = std::mem::replace(&mut self.found, outer);
                if !findings.is_empty() {
                    self.refute(pair, assumptions, &findings);
                }
                findings
            }
        };
        self.extend(findings);
    }

    /// Records an incompatible pair, and forgets the results that may have assumed the opposite.
    fn refute(&mut self, pair: Pair, assumptions: usize, findings: &Findings) {
        for stale in self.assumed.split_off(assumptions) {
            self.results.remove(&stale);
        }
        self.results.insert(pair, findings.clone());
    }

    /// Skips references, and combinations of one subschema.
    fn follow(&mut self, graph: &Graph, mut id: Id) -> Id {
        loop {
            id = match &graph.nodes[id] {
                Node::Ref(target, _) => *target,
                Node::All(ids) | Node::Any(ids) | Node::One(ids) if ids.len() == 1 => ids[0],
                Node::Not(inner) if is_empty(graph, *inner) => return NOTHING,
                _ => return id,
            };
            if !self.spend(1) {
                return id;
            }
        }
    }

    fn rules(&mut self, reader: &Rules, writer: &Rules, types: Types, path: &Path<'_>) {
        if !self.types(reader, types, path) {
            return;
        }
        self.scalars(reader, writer, types, path);
        if types.has(Types::ARRAY) {
            self.arrays(reader, writer, path);
        }
        if types.has(Types::OBJECT) {
            self.objects(reader, writer, path);
        }
    }

    /// The findings of a comparison, without reporting them.
    fn attempt(&mut self, reader: Id, writer: Id, types: Types, path: &Path<'_>) -> Findings {
        let outer = std::mem::take(&mut self.found);
        self.compare_as(reader, writer, types, path);
        std::mem::replace(&mut self.found, outer)
    }

    fn reads(&mut self, reader: Id, writer: Id, path: &Path<'_>) -> bool {
        self.attempt(reader, writer, Types::ALL, path).is_empty()
    }

    /// Whether the writer's subschema allows every value of the reader's.
    fn is_read_by(&mut self, reader: Id, writer: Id, path: &Path<'_>) -> bool {
        self.swap();
        let result = self.reads(writer, reader, path);
        self.swap();
        result
    }

    fn swap(&mut self) {
        std::mem::swap(&mut self.reader, &mut self.writer);
        self.swapped = !self.swapped;
    }

    /// Returns false once the steps are used up. The findings then no longer matter.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_sub(steps);
        self.steps > 0
    }

    fn extend(&mut self, findings: Findings) {
        self.spend(findings.len());
        self.found.extend(findings);
        self.found.truncate(limits::INCOMPATIBILITIES);
    }

    fn report(&mut self, kind: &'static str, path: &Path<'_>, reason: &str) {
        let rank = 2 * path.depth() + usize::from(kind != "TYPE_CHANGED");
        self.report_ranked(rank, kind, path, reason);
    }

    fn report_ranked(&mut self, rank: usize, kind: &'static str, path: &Path<'_>, reason: &str) {
        if self.policy == Policy::Lenient && LENIENT.contains(&kind) {
            return;
        }
        if self.steps > 0 && self.found.len() < limits::INCOMPATIBILITIES {
            let (path, reason) = (path.to_string(), String::from(reason));
            self.spend(FINDING_STEPS + (path.len() + reason.len()) / 32);
            let what = Incompatibility { kind, path, reason };
            self.found.push(Rc::new(Finding { what, rank }));
        }
    }
}

/// Whether a node is `true` or `{}`.
fn is_empty(graph: &Graph, id: Id) -> bool {
    matches!(
        graph.nodes[id],
        Node::Constant(true) | Node::Ref(ANYTHING, _)
    )
}
