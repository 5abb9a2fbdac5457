//! Avro knows a field only by its names, so it confuses a renamed field with a new one that takes
//! the former name. The order of the subject's versions tells the two apart.
//!
//! A *lineage* is one field in all versions. The lineages that have had a name are its *holders*,
//! and `total#2` stands for the second holder of `total`.

use std::collections::{BTreeMap, BTreeSet};

use super::shape::Field;
use crate::layout::find_name;

/// The lineages that a field may continue, the likeliest first.
type Rule<'a> = &'a dyn Fn(&Field) -> Vec<usize>;

#[derive(Clone, Default)]
pub struct Lineages<'a> {
    /// The lineage of each field of each version, the newest version first.
    of_versions: Vec<Vec<usize>>,
    /// The fields of those versions.
    versions: Vec<&'a [Field]>,
    next_lineage: usize,
    /// By name or alias, the oldest first.
    holders: BTreeMap<&'a str, Vec<usize>>,
    /// The last lineage that has taken each name, unless it was renamed since.
    current: BTreeMap<&'a str, usize>,
}

/// Splits a column such as `total#2` into its field's name and its number, if it has one.
pub fn split_number(column: &str) -> (&str, Option<u32>) {
    match column.rsplit_once('#').map(|(name, it)| (name, it.parse())) {
        Some((name, Ok(number))) => (name, Some(number)),
        _ => (column, None),
    }
}

impl<'a> Lineages<'a> {
    /// `versions` are the newest first. Returns `None` if no name has two holders.
    pub fn with_reused_name(versions: &[&'a [Field]]) -> Option<Lineages<'a>> {
        if (versions.iter().copied().flatten()).all(|it| it.aliases.is_empty()) {
            return None;
        }
        let mut lineages = Lineages::default();
        for version in versions.iter().rev() {
            lineages.add(version);
        }
        lineages.of_versions.reverse();
        lineages.versions = versions.to_vec();
        let is_reused = lineages.holders.values().any(|it| 1 < it.len());
        is_reused.then_some(lineages)
    }

    /// The lineages that the fields of the next version continue.
    fn continued(&self, version: &[Field]) -> Vec<Option<usize>> {
        let is_vacated = |name: &&String| version.iter().all(|it| it.name != **name);
        let current = |name: &String| self.current.get(name.as_str()).copied();
        let renames = |field: &Field| current(&field.name).is_none();
        // An alias takes a field away from a sibling with that name, but only when it renames.
        let rules: [Rule<'_>; 4] = [
            &|field| match renames(field) {
                true => Vec::from_iter(field.aliases.iter().filter(is_vacated).filter_map(current)),
                false => Vec::new(),
            },
            &|field| match renames(field) {
                true => Vec::from_iter(field.aliases.iter().filter_map(current)),
                false => Vec::new(),
            },
            &|field| Vec::from_iter(current(&field.name)),
            &|field| {
                let holders = field.names().filter_map(|it| self.holders.get(it));
                holders.flat_map(|it| it.iter().rev().copied()).collect()
            },
        ];
        let mut found = vec![None; version.len()];
        let mut taken = BTreeSet::new();
        for rule in rules {
            for (lineage, field) in found.iter_mut().zip(version) {
                if lineage.is_none() {
                    *lineage = rule(field).into_iter().find(|it| taken.insert(*it));
                }
            }
        }
        found
    }

    fn add(&mut self, version: &'a [Field]) {
        let found = self.continued(version).into_iter().map(|it| {
            it.unwrap_or_else(|| {
                self.next_lineage += 1;
                self.next_lineage - 1
            })
        });
        let found = Vec::from_iter(found);
        // A field with an alias has had that name before any sibling.
        for (field, &lineage) in version.iter().zip(&found) {
            for alias in &field.aliases {
                let holders = self.holders.entry(alias).or_default();
                match holders.last().copied() {
                    None => holders.push(lineage),
                    // An alias refers to an existing field, so it never adds a second holder.
                    Some(last) if holders.contains(&lineage) || found.contains(&last) => {}
                    Some(last) => self.merge(last, lineage),
                }
            }
        }
        self.current.retain(|_, it| !found.contains(it));
        for (field, &lineage) in version.iter().zip(&found) {
            self.current.insert(&field.name, lineage);
            let holders = self.holders.entry(&field.name).or_default();
            if !holders.contains(&lineage) {
                holders.push(lineage);
            }
        }
        self.of_versions.push(found);
    }

    /// An alias that is added after a rename shows that two lineages are one.
    fn merge(&mut self, former: usize, lineage: usize) {
        let lists = self.of_versions.iter_mut().chain(self.holders.values_mut());
        let all = lists.flatten().chain(self.current.values_mut());
        all.filter(|it| **it == former).for_each(|it| *it = lineage);
        for holders in self.holders.values_mut() {
            let mut seen = BTreeSet::new();
            holders.retain(|it| seen.insert(*it));
        }
    }

    /// The lineage of each field of a version.
    pub fn of_version(&self, index: usize) -> &[usize] {
        &self.of_versions[index]
    }

    /// The lineages that a column's name can stand for.
    pub fn candidates(&self, column: &str) -> &[usize] {
        let (name, number) = split_number(column);
        let position = find_name(self.holders.keys().copied(), name);
        let holders = position.and_then(|it| self.holders.values().nth(it));
        let holders = holders.map_or(&[][..], Vec::as_slice);
        match number.map(|it| it as usize) {
            Some(number) => (holders.get(number.saturating_sub(1)..number)).unwrap_or_default(),
            None => holders,
        }
    }

    /// The place of a lineage among the holders of a name, from 1, if there are several.
    pub fn number(&self, lineage: usize, name: &str) -> Option<u32> {
        let holders = self.holders.get(name).filter(|it| 1 < it.len())?;
        let position = holders.iter().position(|it| *it == lineage)?;
        Some(position as u32 + 1)
    }

    /// Whether another lineage has had one of this one's names.
    pub fn shares_name(&self, lineage: usize) -> bool {
        (self.holders.values()).any(|it| 1 < it.len() && it.contains(&lineage))
    }

    /// A lineage's field in the versions that have it, the newest first.
    pub fn fields(&self, lineage: usize) -> Vec<&'a Field> {
        let fields = self.versions.iter().copied().flatten();
        let all = fields.zip(self.of_versions.iter().flatten());
        all.filter(|it| *it.1 == lineage).map(|it| it.0).collect()
    }
}
