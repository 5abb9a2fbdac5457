//! The versions in a Schema Registry, and the steps that give another registry the same ones.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::{CollectBTree, quoted};
use ottla_schema_client::{Config, Error, Listing, Registry, Version, Which};

use super::failure::{Failure, Result};
use crate::schemas::{if_served, optional};

/// A subject and a version number.
pub(super) type Key = (String, i32);

/// All versions of a registry, including the soft-deleted ones.
#[derive(Debug, Default)]
pub(super) struct Catalog(pub(super) BTreeMap<Key, Version>);

/// A change to the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    /// Adds a version, or revives a soft-deleted one.
    Import(&'a Version),
    /// Soft-deletes a version.
    Delete(&'a Version),
}

impl<'a> Step<'a> {
    pub(super) fn version(self) -> &'a Version {
        let (Step::Import(version) | Step::Delete(version)) = self;
        version
    }
}

fn key(version: &Version) -> Key {
    (version.subject.clone(), version.version)
}

fn references(version: &Version) -> impl Iterator<Item = Key> {
    let all = version.definition.references.iter();
    all.map(|it| (it.subject.clone(), it.version))
}

/// A version's name in messages.
pub(super) fn name(version: &Version) -> String {
    format!(
        "version {} of {}",
        version.version,
        quoted(&version.subject)
    )
}

pub(super) fn has_alias(config: &Option<Config>) -> bool {
    let alias = config
        .as_ref()
        .and_then(|it| it.other.get("alias")?.as_str());
    alias.is_some_and(|it| !it.is_empty())
}

impl Catalog {
    /// `GET /schemas` is quick, but only the routes under `/subjects` are right in all registries:
    /// Karapace inverts its `deleted`, and a page can miss a version. Those routes therefore decide
    /// wherever the two listings differ, and for all subjects if `is_thorough`.
    pub(super) fn read(
        registry: &Registry,
        is_thorough: bool,
    ) -> std::result::Result<Catalog, Error> {
        let listing = |deleted| Listing {
            deleted,
            ..Listing::default()
        };
        let all = if_served(registry.schemas(&listing(true)))?;
        let is_thorough = is_thorough || all.is_none();
        let live = if_served(registry.schemas(&listing(false)))?;
        let mut catalog = Catalog::default();
        let mut unconfirmed = BTreeSet::new();
        for (versions, deleted) in [(all, true), (live, false)] {
            for version in versions.into_iter().flatten() {
                let key = key(&version);
                if !unconfirmed.remove(&key) {
                    unconfirmed.insert(key.clone());
                }
                catalog.0.insert(key, Version { deleted, ..version });
            }
        }
        let mut subjects: BTreeSet<_> = unconfirmed.into_iter().map(|it| it.0).collect_btree();
        if is_thorough {
            subjects.extend(catalog.subjects().into_iter().map(String::from));
            let listed = registry.subjects(&listing(true))?.into_iter();
            // Confluent's registry also lists the subjects of other contexts here.
            subjects.extend(listed.filter(|it| !it.starts_with(":.")));
        }
        for subject in subjects {
            catalog.correct(registry, &subject)?;
        }
        Ok(catalog)
    }

    /// Gives a subject the versions and the deletions that its own routes report.
    fn correct(&mut self, registry: &Registry, subject: &str) -> std::result::Result<(), Error> {
        let mut reported = BTreeMap::new();
        // In this order, a new version cannot look deleted.
        for deleted in [true, false] {
            let numbers = optional(registry.versions(subject, deleted))?;
            reported.extend(numbers.into_iter().flatten().map(|it| (it, deleted)));
        }
        let range = (subject.to_owned(), i32::MIN)..=(subject.to_owned(), i32::MAX);
        let listed = self.0.range(range.clone());
        let listed = listed.map(|(_, it)| (it.version, it.deleted));
        // An alias redirects those routes to another subject.
        if listed.eq(reported.clone()) || has_alias(&registry.config(Some(subject), false)?) {
            return Ok(());
        }
        let mut listed: BTreeMap<_, _> = self.0.extract_if(range, |_, _| true).collect_btree();
        for (number, deleted) in reported {
            let key = (subject.to_owned(), number);
            let version = match listed.remove(&key) {
                Some(version) => Some(version),
                None => optional(registry.version(subject, Which::Number(number), true))?,
            };
            (self.0).extend(version.map(|it| (key, Version { deleted, ..it })));
        }
        Ok(())
    }

    pub(super) fn subjects(&self) -> BTreeSet<&str> {
        self.0.keys().map(|it| it.0.as_str()).collect_btree()
    }

    /// Fails if an id or a version has another meaning in `target`. `is_same` compares two schemas
    /// with the same id.
    pub(super) fn check_conflicts(
        &self,
        target: &Catalog,
        mut is_same: impl FnMut(&Version, &Version) -> Result<bool>,
    ) -> Result {
        let by_id: BTreeMap<_, _> = target.0.values().map(|it| (it.id, it)).collect_btree();
        for (key, ours) in &self.0 {
            let id = ours.id;
            if let Some(theirs) = by_id.get(&id)
                && !is_same(ours, theirs)?
            {
                let (ours, theirs) = (name(ours), name(theirs));
                return Err(Failure::stop(
                    format!(
                        "schema id {id} names two different schemas: {ours} on the source, and \
                         {theirs} on the target"
                    ),
                    "Records would be read with the wrong schema. Copy into an empty registry.",
                ));
            }
            if let Some(theirs) = target.0.get(key).filter(|it| it.id != id) {
                let (name, other) = (name(ours), theirs.id);
                return Err(Failure::stop(
                    format!("{name} has schema id {id} on the source, and {other} on the target"),
                    "Records on the target may need its version. Only if none does, remove it with \
                     `ottla schema delete --permanent`.",
                ));
            }
        }
        Ok(())
    }

    /// The steps after which `target` has these versions, and the same ones deleted.
    pub(super) fn steps(&self, target: &Catalog) -> Vec<Step<'_>> {
        let referenced: BTreeSet<Key> = self.0.values().flat_map(references).collect_btree();
        let (mut steps, mut last) = (Vec::new(), Vec::new());
        for ours in self.in_order() {
            let key = key(ours);
            let is_deleted = target.0.get(&key).map(|it| it.deleted);
            if is_deleted.is_none_or(|it| it && !ours.deleted) {
                steps.push(Step::Import(ours));
            }
            // A registry may reject a reference to a deleted version, and it rejects the deletion
            // of a version that a live one references.
            if ours.deleted && is_deleted != Some(true) {
                match referenced.contains(&key) {
                    true => last.push(Step::Delete(ours)),
                    false => steps.push(Step::Delete(ours)),
                }
            }
        }
        steps.extend(last.into_iter().rev());
        steps
    }

    /// The steps that add the versions that `target` does not have, and change no others.
    pub(super) fn additions(&self, target: &Catalog) -> Vec<Step<'_>> {
        let mut steps = self.steps(target);
        steps.retain(|it| !target.0.contains_key(&key(it.version())));
        steps
    }

    /// Each version after its references and after the earlier versions of its subject.
    fn in_order(&self) -> Vec<&Version> {
        let (mut ordered, mut seen) = (Vec::new(), BTreeSet::new());
        let mut stack: Vec<_> = self.0.iter().rev().map(|it| (it, false)).collect();
        while let Some((entry @ (key, version), is_ready)) = stack.pop() {
            if is_ready {
                ordered.push(version);
            } else if seen.insert(key) {
                stack.push((entry, true));
                let previous = self.0.range(..key.clone()).next_back();
                let previous = previous.filter(|it| it.0.0 == key.0);
                let used = references(version).filter_map(|it| self.0.get_key_value(&it));
                stack.extend(used.chain(previous).map(|it| (it, false)));
            }
        }
        ordered
    }
}

#[cfg(test)]
mod tests {
    use ottla_schema_client::{Definition, Format, Reference};

    use super::*;

    /// Each word is like `a1=7-,b2`: version 1 of `a` has id 7, is deleted and references `b2`.
    fn catalog(text: &str) -> Catalog {
        let place = |it: &str| (it[..1].to_owned(), it[1..2].parse().unwrap());
        let version = |word: &str| {
            let mut definition = Definition::new(Format::Avro, &word[..1]);
            for (subject, version) in word.split(',').skip(1).map(place) {
                let name = subject.clone();
                definition.references.push(Reference {
                    name,
                    subject,
                    version,
                });
            }
            let (subject, version) = place(word);
            let (id, deleted) = (word[3..4].parse().unwrap(), word.contains('-'));
            Version {
                subject,
                version,
                id,
                guid: None,
                deleted,
                definition,
            }
        };
        Catalog(
            text.split_whitespace()
                .map(|it| (place(it), version(it)))
                .collect(),
        )
    }

    #[test]
    fn references_come_first_and_are_deleted_last() {
        for (source, target, expected) in [
            ("a1=3,z2 z1=1 z2=2", "", "+z1 +z2 +a1"),
            (
                "a1=3-,b1 b1=2-,c1 c1=1- c2=4",
                "",
                "+c1 +b1 +a1 -a1 +c2 -b1 -c1",
            ),
            (
                "a1=1- a2=2 a3=3- a4=4",
                "a1=1 a2=2- a3=3- x1=9",
                "-a1 +a2 +a4",
            ),
            ("a1=1,b1 b1=2,a1 c1=3,x1", "", "+b1 +a1 +c1"),
        ] {
            let source = catalog(source);
            let steps = source
                .steps(&catalog(target))
                .into_iter()
                .map(|it| match it {
                    Step::Import(it) => format!("+{}{}", it.subject, it.version),
                    Step::Delete(it) => format!("-{}{}", it.subject, it.version),
                });
            assert_eq!(steps.collect::<Vec<_>>().join(" "), expected);
        }
    }

    #[test]
    fn reused_ids_and_versions_are_conflicts() {
        let check = |target| {
            let is_same = |a: &Version, b: &Version| Ok(a.definition == b.definition);
            let result = catalog("a1=1").check_conflicts(&catalog(target), is_same);
            result.err().map(|it| it.message).unwrap_or_default()
        };
        assert_eq!(check("a1=1- b1=2"), "");
        assert!(check("b1=1-").contains("id 1 names two"));
        assert!(check("a1=2").contains("and 2 on the target"));
    }
}
