//! Registers, imports and looks up schemas.
//!
//! Invariant: an id names one schema forever. A new schema gets an id above all earlier ones, and
//! an import may use an id only for the schema that it names or once named.

use std::sync::Arc;

use ottla_schemas::Format;

use super::compatibility;
use super::decision::Decision;
use super::delete::{require_unreferenced, retire};
use super::parser::{Parser, invalid, missing};
use super::request::{Candidate, Reordered, SchemaRequest};
use super::select::{self, invalid_version, schema_not_found, validate_subject};
use super::settings::require_writable;
use crate::error::{Code, Result, quoted};
use crate::model::{Content, Entry, Guid, Metadata, Mode, Record, RuleSet, State, Version};

/// The version of a subject that has the request's schema.
pub fn lookup(
    state: &State,
    parser: &Parser,
    subject: &str,
    request: &SchemaRequest,
    deleted: bool,
) -> Result<Version> {
    let mut versions = select::versions(state, subject, deleted)?;
    versions.sort_by_key(|it| !it.deleted);
    let candidate = match Candidate::new(state, parser, subject, request) {
        Ok(candidate) => candidate,
        Err(error) => return verbatim(state, &versions, request).cloned().ok_or(error),
    };
    let found = [true, false]
        .into_iter()
        .find_map(|it| candidate.find(state, parser, &versions, it, Reordered::Any));
    if found.is_none() {
        candidate.validate(state, parser, subject, request)?;
    }
    found.cloned().ok_or_else(|| schema_not_found(subject))
}

/// Finds a schema that another registry accepted, although it does not parse here.
fn verbatim<'a>(
    state: &State,
    versions: &[&'a Version],
    request: &SchemaRequest,
) -> Option<&'a Version> {
    let content = request.content(state).ok()?;
    versions
        .iter()
        .rfind(|it| *it.entry.content == content)
        .copied()
}

pub fn register(
    state: &State,
    parser: &Parser,
    subject: &str,
    request: &SchemaRequest,
) -> Result<Decision<Version>> {
    validate_subject(subject)?;
    request
        .rule_set
        .as_ref()
        .map(RuleSet::validate)
        .transpose()?;
    if let Some(version @ ..-1) = request.version {
        return Err(invalid_version(&version.to_string()));
    }
    if let Some(id) = request.explicit_id() {
        return import(state, parser, subject, request, id);
    }
    let live: Vec<_> = state.live(subject).collect();
    let candidate = match Candidate::new(state, parser, subject, request) {
        Ok(candidate) => candidate,
        Err(error) => {
            return verbatim(state, &live, request)
                .cloned()
                .map(Decision::unchanged)
                .ok_or(error);
        }
    };
    // A version in the request restricts the match: -1 to the latest, a number to that version.
    let wanted = request.version.filter(|it| *it != 0);
    let latest = live.last().map(|it| it.number);
    let mut eligible = live.clone();
    eligible
        .retain(|it| wanted.is_none_or(|n| n == it.number || n == -1 && Some(it.number) == latest));
    let config = &candidate.config;
    let adds_nothing = config.default_metadata.is_none()
        && config.override_metadata.is_none()
        && config.default_rule_set.is_none()
        && config.override_rule_set.is_none();
    let find = |as_sent| candidate.find(state, parser, &eligible, as_sent, Reordered::Normalized);
    if let Some(existing) = adds_nothing
        .then(|| find(true))
        .flatten()
        .or_else(|| find(false))
    {
        return Ok(Decision::unchanged(existing.clone()));
    }
    candidate.validate(state, parser, subject, request)?;
    require_mode(state, subject, Mode::ReadWrite)?;
    let reasons = compatibility::reasons(state, parser, &candidate, &live);
    if !reasons.is_empty() {
        return Err(Code::Incompatible.with(format!(
            "The schema is incompatible with an earlier schema of subject {} at level {}: {}",
            quoted(subject),
            config.compatibility_level.unwrap_or_default().name(),
            reasons.join("; ")
        )));
    }
    append(state, subject, candidate.content, wanted)
}

fn require_mode(state: &State, subject: &str, mode: Mode) -> Result<()> {
    let scope = Some(subject.to_owned());
    require_writable(state, &scope)?;
    let why = match state.effective_mode(&scope) {
        current if current == mode => return Ok(()),
        Mode::Import => "is in import mode: send an id, or set the mode to READWRITE",
        _ => "is not in import mode: leave out the id, or set the mode to IMPORT",
    };
    Err(Code::NotPermitted.with(format!("Subject {} {why}", quoted(subject))))
}

fn successor(last: i32, what: &str) -> Result<i32> {
    let exhausted = || Code::NotPermitted.with(format!("No {what} is left: {last} has been used"));
    last.checked_add(1).ok_or_else(exhausted)
}

fn next_version(state: &State, subject: &str) -> Result<i32> {
    successor(
        state
            .versions(subject)
            .next_back()
            .map_or(0, |it| it.number),
        "version",
    )
}

/// Makes a compatible schema the subject's next version.
fn append(
    state: &State,
    subject: &str,
    mut content: Content,
    wanted: Option<i32>,
) -> Result<Decision<Version>> {
    for reference in &content.references {
        let version = state.version(&reference.subject, reference.version);
        version
            .filter(|it| !it.deleted)
            .ok_or_else(|| missing(reference))?;
    }
    let number = next_version(state, subject)?;
    if let Some(wanted) = wanted.filter(|it| ![-1, number].contains(it)) {
        return Err(invalid(format!(
            "the next version of subject {} is {number}, not {wanted}",
            quoted(subject)
        )));
    }
    if wanted.is_some() || content.metadata.as_ref().is_some_and(Metadata::has_version) {
        content.metadata.get_or_insert_default().set_version(number);
    }
    let entry = match state.with_content(&content) {
        Some(entry) => entry.clone(),
        None => new_entry(state, successor(state.highest_id(), "id")?, None, content),
    };
    // A schema that is registered again moves to the new version, unless the old one is referenced.
    let moved = state.versions(subject).filter(|it| {
        it.deleted
            && it.entry.id == entry.id
            && require_unreferenced(state, subject, &[*it], true).is_ok()
    });
    let version = Version {
        subject: subject.into(),
        number,
        entry: entry.clone(),
        deleted: false,
    };
    let mut records = vec![version.record()];
    records.extend(moved.map(|it| Record::Tombstone(it.key())));
    Ok(Decision::new(version, records))
}

fn new_entry(state: &State, id: i32, guid: Option<Guid>, content: Content) -> Arc<Entry> {
    let mut entry = Entry::new(id, guid, Arc::new(content));
    while guid.is_none()
        && state
            .with_guid(entry.guid)
            .any(|it| it.content != entry.content)
    {
        entry.guid = entry.guid.rehash();
    }
    Arc::new(entry)
}

/// Stores a schema under the id and version that it has in another registry.
fn import(
    state: &State,
    parser: &Parser,
    subject: &str,
    request: &SchemaRequest,
    id: i32,
) -> Result<Decision<Version>> {
    let entry = imported_entry(state, parser, request, id);
    let wanted = request.version.filter(|it| 0 < *it);
    let is_same =
        |it: &&Version| it.entry.id == id && wanted.is_none_or(|number| number == it.number);
    if let Some(existing) = state.live(subject).rfind(is_same).filter(|_| entry.is_ok()) {
        return Ok(Decision::unchanged(existing.clone()));
    }
    require_mode(state, subject, Mode::Import)?;
    let entry = entry?;
    let number = wanted.map_or_else(|| next_version(state, subject), Ok)?;
    let mut records = Vec::new();
    if let Some(other) = state
        .version(subject, number)
        .filter(|it| it.entry.id != id)
    {
        if !other.deleted {
            return Err(Code::IdMismatch.with(format!(
                "Version {number} of subject {} has id {}, not {id}: delete it first",
                quoted(subject),
                other.entry.id
            )));
        }
        require_unreferenced(state, subject, &[other], true)?;
        records = retire(state, &[other]);
    }
    if entry
        .content
        .references
        .iter()
        .any(|it| it.subject == subject && it.version == number)
    {
        return Err(invalid("it references itself"));
    }
    let version = Version {
        subject: subject.into(),
        number,
        entry,
        deleted: false,
    };
    records.push(version.record());
    Ok(Decision::new(version, records))
}

/// The text is kept as it is, so that the schema has the same GUID as in the other registry.
fn imported_entry(
    state: &State,
    parser: &Parser,
    request: &SchemaRequest,
    id: i32,
) -> Result<Arc<Entry>> {
    let mut content = request.content(state)?;
    let existing = state.entry(id);
    if let Some(existing) = existing.filter(|it| *it.content == content) {
        return Ok(existing.clone());
    }
    let parsed = match parser.parse(state, &content) {
        Err(_) if request.force && !content.text.trim().is_empty() => None,
        parsed => Some(parsed?),
    };
    let is_descriptor = content.format == Format::Protobuf && !content.text.contains([';', '{']);
    if let Some(parsed) = parsed.as_ref().filter(|_| is_descriptor) {
        content.text = parsed.text(false).into();
    }
    let taken = |what: String| {
        Code::NotPermitted.with(format!(
            "Cannot import the schema: {what}, and cannot be overwritten"
        ))
    };
    if let Some(existing) = existing {
        content.text.clone_from(&existing.content.text);
        let stored = parser.parse(state, &existing.content).ok();
        let is_same = parsed
            .zip(stored)
            .is_some_and(|(a, b)| a.text(false) == b.text(false));
        return match is_same && content == *existing.content {
            true => Ok(existing.clone()),
            false => Err(taken(format!("id {id} names another schema"))),
        };
    }
    let guid = request.guid.as_deref().filter(|it| !it.is_empty());
    let guid = guid.map(|it| {
        Guid::parse(it).ok_or_else(|| invalid(format!("the guid {} is not a UUID", quoted(it))))
    });
    let entry = new_entry(state, id, guid.transpose()?, content);
    if state
        .retired(id)
        .is_some_and(|digest| digest != entry.digest)
    {
        return Err(taken(format!(
            "id {id} named another schema before it was permanently deleted"
        )));
    }
    if state
        .with_guid(entry.guid)
        .any(|it| it.digest != entry.digest)
    {
        return Err(taken(format!("GUID {} names another schema", entry.guid)));
    }
    Ok(entry)
}
