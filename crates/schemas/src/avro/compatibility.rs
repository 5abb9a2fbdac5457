//! Decides whether a reader's schema can read everything that a writer's schema can write.
//!
//! The decisions are those of `SchemaCompatibility` in Avro's Java library. The check has three
//! steps, none of them recursive: it lists the pairs of types that meet, it propagates failures
//! from pairs to the pairs that contain them, and it follows the failed pairs from the roots to
//! name the fields. A cycle of pairs is compatible unless a failure reaches it.

use std::collections::BTreeMap;

use super::encode;
use super::text::listed;
use super::types::{Enum, Field, Id, Kind, Record, Type};
use crate::budget::{Budget, VALUE_COST};
use crate::error::{Error, Incompatibility};
use crate::limits::INCOMPATIBILITIES;
use crate::path::Path;

/// The cost of a pair of types in the budget, which is about its size in memory.
const PAIR_COST: usize = 256;
/// Doubles the budget of a small value, which allows about 200,000 pairs.
const ALLOWANCE: usize = 128 << 10;
/// The steps that a very long path shows at each end.
const PATH_END: usize = 12;

/// A step from a pair to its parts, or to a problem, as it appears in a path.
#[derive(Clone, Copy)]
enum Step<'a> {
    Here,
    Field(&'a str),
    Items,
    Values,
}

enum Finding {
    Problem(&'static str, String),
    /// The index of a pair that must be compatible too.
    Part(usize),
}

struct Pair<'a> {
    reader: Id,
    writer: Id,
    findings: Vec<(Step<'a>, Finding)>,
    parents: Vec<usize>,
    /// How many more of its parts must fail until the pair fails, so 0 for a failed pair. It starts
    /// above 1 only if several branches of a reader's union match.
    margin: usize,
}

struct Check<'a> {
    reader: &'a [Type],
    writer: &'a [Type],
    pairs: Vec<Pair<'a>>,
    indexes: BTreeMap<(Id, Id), usize>,
    budget: Budget,
}

/// Why the reader cannot read the writer's data. Each argument is a schema's types and its root.
pub fn check(reader: (&[Type], Id), writer: (&[Type], Id)) -> Vec<Incompatibility> {
    let root = reader.0[reader.1].root_label();
    let mut check = Check {
        reader: reader.0,
        writer: writer.0,
        pairs: Vec::new(),
        indexes: BTreeMap::new(),
        budget: Budget::for_input(ALLOWANCE),
    };
    if check.explore(reader.1, writer.1).is_err() {
        return vec![Incompatibility {
            kind: "SCHEMA_TOO_COMPLEX",
            path: root.into(),
            reason: "the reader and the writer have too many combinations of types to compare"
                .into(),
        }];
    }
    check.propagate();
    check.report(root)
}

impl<'a> Check<'a> {
    fn spend(&mut self, cost: usize) -> Result<(), Error> {
        self.budget.spend(cost, &Path::root(""))
    }

    fn explore(&mut self, reader: Id, writer: Id) -> Result<(), Error> {
        self.pair(reader, writer);
        let mut next = 0;
        while next < self.pairs.len() {
            self.spend(PAIR_COST)?;
            self.compare(next)?;
            next += 1;
        }
        Ok(())
    }

    fn pair(&mut self, reader: Id, writer: Id) -> usize {
        *self.indexes.entry((reader, writer)).or_insert_with(|| {
            self.pairs.push(Pair {
                reader,
                writer,
                findings: Vec::new(),
                parents: Vec::new(),
                margin: 1,
            });
            self.pairs.len() - 1
        })
    }

    fn part(&mut self, at: usize, step: Step<'a>, reader: Id, writer: Id) -> Result<(), Error> {
        let part = self.pair(reader, writer);
        self.pairs[part].parents.push(at);
        self.pairs[at].findings.push((step, Finding::Part(part)));
        self.spend(VALUE_COST)
    }

    fn problem(
        &mut self,
        at: usize,
        step: Step<'a>,
        kind: &'static str,
        why: String,
    ) -> Result<(), Error> {
        self.spend(VALUE_COST + why.len())?;
        let pair = &mut self.pairs[at];
        pair.findings.push((step, Finding::Problem(kind, why)));
        pair.margin = 0;
        Ok(())
    }

    fn compare(&mut self, at: usize) -> Result<(), Error> {
        let (reader_id, writer_id) = (self.pairs[at].reader, self.pairs[at].writer);
        let (reader, writer) = (&self.reader[reader_id], &self.writer[writer_id]);
        self.spend(reader.aliases.len())?;
        let (kind, reason) = match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                let mut branches = branches.iter();
                return branches.try_for_each(|it| self.part(at, Step::Here, reader_id, *it));
            }
            (Kind::Union(branches), _) => return self.union(at, branches, writer_id),
            (r, w) if !r.is_like(w) && !r.promotes(w) => (
                "TYPE_MISMATCH",
                format!("the reader's type, {reader}, cannot read the writer's type, {writer}"),
            ),
            _ if !reader.accepts_name(writer) => (
                "NAME_MISMATCH",
                format!(
                    "the reader has {reader} where the writer has {writer}: keep the name, or add \
                     {:?} to the reader's aliases",
                    writer.label()
                ),
            ),
            (Kind::Array(r), Kind::Array(w)) => return self.part(at, Step::Items, *r, *w),
            (Kind::Map(r), Kind::Map(w)) => return self.part(at, Step::Values, *r, *w),
            (Kind::Record(r), Kind::Record(w)) => {
                return r.fields.iter().try_for_each(|it| self.field(at, it, w));
            }
            (Kind::Enum(r), Kind::Enum(w)) => return self.symbols(at, reader, r, w),
            (Kind::Fixed(r), Kind::Fixed(w)) if r != w => (
                "FIXED_SIZE_MISMATCH",
                format!("{reader} has {r} bytes in the reader and {w} in the writer"),
            ),
            _ => return Ok(()),
        };
        self.problem(at, Step::Here, kind, reason)
    }

    fn union(&mut self, at: usize, branches: &[Id], writer_id: Id) -> Result<(), Error> {
        let (types, writer) = (self.reader, &self.writer[writer_id]);
        let mut matches = Vec::new();
        for &id in branches {
            self.spend(1 + types[id].aliases.len())?;
            matches.extend(types[id].distance(writer).map(|it| (it, id)));
        }
        if matches.is_empty() {
            let labels = listed(branches.iter().map(|it| types[*it].label()));
            let reason =
                format!("the reader's union ({labels}) has no branch for the writer's {writer}");
            return self.problem(at, Step::Here, "MISSING_UNION_BRANCH", reason);
        }
        matches.sort_by_key(|it| it.0);
        self.pairs[at].margin = matches.len();
        for (_, id) in matches {
            self.part(at, Step::Here, id, writer_id)?;
        }
        // If all of them fail, the closest match has the reasons that the user wants to see.
        self.pairs[at].findings.truncate(1);
        Ok(())
    }

    fn field(&mut self, at: usize, field: &'a Field, writer: &Record) -> Result<(), Error> {
        self.spend(8 * (1 + field.aliases.len()))?;
        let step = Step::Field(&field.name);
        let mut sources = writer.sources(field).map(|it| &writer.fields[it]);
        let first = sources.next();
        let second = sources.find(|it| first.is_some_and(|first| first.name != it.name));
        let problem = match (first, second, &field.default) {
            (Some(source), None, _) => return self.part(at, step, field.id, source.id),
            (Some(first), Some(second), _) => {
                let reason = format!(
                    "the reader's field matches both {} and {} in the writer: remove an alias",
                    first.name, second.name
                );
                return self.problem(at, step, "AMBIGUOUS_FIELD_ALIAS", reason);
            }
            (None, _, None) => "has no default: add one",
            (None, _, Some(_)) => {
                match encode::default(self.reader, field, &Path::root(""), &mut self.budget) {
                    Ok(_) => return Ok(()),
                    Err(_) => "has a default that is not valid for its type: correct the default",
                }
            }
        };
        let reason =
            format!("the writer does not have this field, and the reader's field {problem}");
        self.problem(at, step, "READER_FIELD_MISSING_DEFAULT_VALUE", reason)
    }

    fn symbols(
        &mut self,
        at: usize,
        name: &Type,
        reader: &Enum,
        writer: &Enum,
    ) -> Result<(), Error> {
        self.spend(8 * writer.symbols.len())?;
        let symbols = writer.symbols.iter();
        let missing: Vec<_> = symbols
            .filter(|it| !reader.positions.contains_key(*it))
            .collect();
        if missing.is_empty() || reader.default.is_some() {
            return Ok(());
        }
        let reason = format!(
            "the reader's {name} does not have the writer's symbols {}: add them, or give the enum \
             a default",
            listed(missing.into_iter())
        );
        self.problem(at, Step::Here, "MISSING_ENUM_SYMBOLS", reason)
    }

    fn propagate(&mut self) {
        let all = 0..self.pairs.len();
        let mut failed: Vec<_> = all.filter(|it| self.pairs[*it].margin == 0).collect();
        while let Some(index) = failed.pop() {
            for parent in std::mem::take(&mut self.pairs[index].parents) {
                let margin = &mut self.pairs[parent].margin;
                if *margin == 1 {
                    failed.push(parent);
                }
                *margin = margin.saturating_sub(1);
            }
        }
    }

    /// Lists the problems in the order of the fields. A type that several fields share is reported
    /// at the first of them.
    fn report(&self, root: &str) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let mut visited = vec![false; self.pairs.len()];
        let (mut stack, start) = (Vec::new(), [(Step::Here, Finding::Part(0))]);
        stack.push((Step::Here, start.iter()));
        while let Some((_, findings)) = stack.last_mut()
            && found.len() < INCOMPATIBILITIES
        {
            match findings.next() {
                None => drop(stack.pop()),
                Some((step, Finding::Part(index))) => {
                    let part = &self.pairs[*index];
                    if part.margin == 0 && !std::mem::replace(&mut visited[*index], true) {
                        stack.push((*step, part.findings.iter()));
                    }
                }
                Some((step, Finding::Problem(kind, reason))) => found.push(Incompatibility {
                    kind,
                    path: path(root, stack.iter().map(|it| it.0).chain([*step])),
                    reason: reason.clone(),
                }),
            }
        }
        found
    }
}

fn path<'a>(root: &str, steps: impl Iterator<Item = Step<'a>>) -> String {
    let steps: Vec<_> = steps
        .filter_map(|step| match step {
            Step::Here => None,
            Step::Field(name) => Some(format!(".{name}")),
            Step::Items => Some("[]".into()),
            Step::Values => Some(".*".into()),
        })
        .collect();
    match steps.len().checked_sub(PATH_END) {
        Some(last) if PATH_END < last => {
            let (start, end) = (steps[..PATH_END].concat(), steps[last..].concat());
            format!("{root}{start} ... {end}")
        }
        _ => format!("{root}{}", steps.concat()),
    }
}
