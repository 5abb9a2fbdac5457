//! Soft and permanent deletes. A soft-deleted version keeps its id readable, and only such a
//! version can be deleted permanently.

use std::collections::{BTreeMap, BTreeSet};

use super::decision::Decision;
use super::select::{self, Selector};
use super::settings::require_writable;
use crate::error::{Code, Result, quoted};
use crate::model::{Key, Record, State, Version};

pub fn version(
    state: &State,
    subject: &str,
    selector: Selector,
    permanent: bool,
) -> Result<Decision<i32>> {
    let version = select::version(state, subject, selector, true)?;
    let what = format!("Version {} of subject {}", version.number, quoted(subject));
    if version.deleted && !permanent {
        return Err(Code::VersionSoftDeleted.with(format!(
            "{what} is already soft-deleted: add permanent=true to remove it"
        )));
    }
    require_writable(state, &Some(subject.into()))?;
    require_unreferenced(state, subject, &[version], permanent)?;
    let records = match (permanent, version.deleted) {
        (false, _) => vec![
            Version {
                deleted: true,
                ..version.clone()
            }
            .record(),
        ],
        (true, true) => remove(state, subject, &[version]),
        (true, false) => {
            return Err(Code::VersionNotSoftDeleted.with(format!(
                "{what} is not soft-deleted: delete it without permanent=true first"
            )));
        }
    };
    Ok(Decision::new(version.number, records))
}

pub fn subject(state: &State, subject: &str, permanent: bool) -> Result<Decision<Vec<i32>>> {
    let mut versions = select::versions(state, subject, true)?;
    let what = format!("Subject {}", quoted(subject));
    let has_live = versions.iter().any(|it| !it.deleted);
    if !has_live && !permanent {
        return Err(Code::SubjectSoftDeleted.with(format!(
            "{what} is already soft-deleted: add permanent=true to remove it"
        )));
    }
    require_writable(state, &Some(subject.into()))?;
    // Compaction keeps only the subject's last such record, so it must cover all earlier ones.
    let last = versions.last().map_or(0, |it| it.number);
    versions.retain(|it| permanent || !it.deleted);
    require_unreferenced(state, subject, &versions, permanent)?;
    let records = match (permanent, has_live) {
        (false, _) => vec![Record::DeleteSubject(subject.into(), last)],
        (true, false) => remove(state, subject, &versions),
        (true, true) => {
            return Err(Code::SubjectNotSoftDeleted.with(format!(
                "{what} is not soft-deleted: delete it without permanent=true first"
            )));
        }
    };
    Ok(Decision::new(
        versions.iter().map(|it| it.number).collect(),
        records,
    ))
}

/// Fails if any other version references one of these. A soft-deleted referrer can still be read
/// by its id, so it prevents a permanent delete.
pub(super) fn require_unreferenced(
    state: &State,
    subject: &str,
    versions: &[&Version],
    permanent: bool,
) -> Result<()> {
    let numbers: BTreeSet<_> = versions.iter().map(|it| it.number).collect();
    let blocker = state.referrers(subject).find(|(referrer, number)| {
        let is_deleted_too = &*referrer.subject == subject && numbers.contains(&referrer.number);
        numbers.contains(number) && !is_deleted_too && (permanent || !referrer.deleted)
    });
    blocker.map_or(Ok(()), |(referrer, number)| {
        Err(Code::Referenced.with(format!(
            "Version {number} of subject {} is referenced by version {} of subject {}: delete that {}first",
            quoted(subject),
            referrer.number,
            quoted(&referrer.subject),
            if permanent { "permanently " } else { "" },
        )))
    })
}

/// Removes versions, and the subject's config and mode with its last one.
fn remove(state: &State, subject: &str, versions: &[&Version]) -> Vec<Record> {
    let mut records = retire(state, versions);
    records.extend(versions.iter().map(|it| Record::Tombstone(it.key())));
    if state.versions(subject).count() == versions.len() {
        let scope = Some(subject.to_owned());
        records.extend(
            state
                .config(&scope)
                .map(|_| Record::Tombstone(Key::Config(scope.clone()))),
        );
        records.extend(
            state
                .mode(&scope)
                .map(|_| Record::Tombstone(Key::Mode(scope.clone()))),
        );
        records.push(Record::Tombstone(Key::DeleteSubject(subject.into())));
    }
    records
}

/// Reserves the ids that no version has once these are removed.
pub(super) fn retire(state: &State, versions: &[&Version]) -> Vec<Record> {
    let mut ids = BTreeMap::new();
    for Version { entry, .. } in versions {
        ids.entry(entry.id).or_insert((entry.digest, 0)).1 += 1;
    }
    let unused = ids
        .into_iter()
        .filter(|(id, (_, uses))| state.uses_of(*id).nth(*uses).is_none());
    unused
        .map(|(id, (digest, _))| Record::RetiredId(id, digest))
        .collect()
}
