//! The part of the registry that one caller may read: whole subjects, and the versions that those
//! reference, without which their records could not be decoded.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::{State, Version};

/// It covers only the subjects that a request is about, and hides all others.
pub enum View {
    All,
    Part {
        subjects: BTreeSet<String>,
        referenced: BTreeSet<(String, i32)>,
    },
}

impl View {
    /// These subjects, and the versions that they reference, directly or indirectly.
    pub fn of<'a>(state: &State, subjects: impl IntoIterator<Item = &'a str>) -> View {
        let subjects: BTreeSet<String> = subjects.into_iter().map(str::to_owned).collect();
        let mut pending: Vec<_> = subjects.iter().flat_map(|it| state.versions(it)).collect();
        let mut referenced = BTreeSet::new();
        while let Some(version) = pending.pop() {
            for it in &version.entry.content.references {
                if let Some(target) = state.version(&it.subject, it.version)
                    && referenced.insert((it.subject.clone(), it.version))
                {
                    pending.push(target);
                }
            }
        }
        View::Part {
            subjects,
            referenced,
        }
    }

    /// Whether the caller may read everything about a subject, including that it is missing.
    pub fn has_subject(&self, subject: &str) -> bool {
        match self {
            View::All => true,
            View::Part { subjects, .. } => subjects.contains(subject),
        }
    }

    pub fn has_number(&self, subject: &str, number: i32) -> bool {
        self.has_subject(subject)
            || matches!(self, View::Part { referenced, .. } if referenced.contains(&(subject.to_owned(), number)))
    }

    pub fn has(&self, version: &Version) -> bool {
        self.has_number(&version.subject, version.number)
    }
}

/// Adds the subjects that reference these, directly or indirectly.
pub fn with_referrers<'a>(state: &'a State, mut subjects: BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    let mut referrers = BTreeMap::<&str, Vec<&str>>::new();
    for version in state.with_prefix("") {
        for reference in &version.entry.content.references {
            referrers
                .entry(&reference.subject)
                .or_default()
                .push(&version.subject);
        }
    }
    let mut pending: Vec<_> = subjects.iter().copied().collect();
    while let Some(subject) = pending.pop() {
        let found = referrers.remove(subject).unwrap_or_default();
        pending.extend(found.into_iter().filter(|it| subjects.insert(it)));
    }
    subjects
}
