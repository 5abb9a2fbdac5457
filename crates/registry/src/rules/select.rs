//! Finds subjects, versions and ids, or explains why they do not exist.

use std::sync::Arc;

use crate::error::{Code, Error, Result, quoted};
use crate::limits::SUBJECT_BYTES;
use crate::model::{Entry, Guid, State, Version};

/// A version in a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selector {
    /// The highest version that is not deleted.
    Latest,
    Number(i32),
}

impl Selector {
    pub fn parse(text: &str) -> Result<Selector> {
        match text.trim().parse() {
            Ok(number @ 1..) => Ok(Selector::Number(number)),
            Ok(-1) => Ok(Selector::Latest),
            _ if text.trim().eq_ignore_ascii_case("latest") => Ok(Selector::Latest),
            _ => Err(invalid_version(text)),
        }
    }
}

pub fn invalid_version(text: &str) -> Error {
    let (text, most) = (quoted(text), i32::MAX);
    Code::InvalidVersion.with(format!(
        "Invalid version {text}: use an integer from 1 to {most}, or latest"
    ))
}

/// Removes the name of the default context, which is the only one.
pub fn unqualified(subject: &str) -> &str {
    subject.strip_prefix(":.:").unwrap_or(subject)
}

/// Checks a name under which something is about to be stored.
pub fn validate_subject(subject: &str) -> Result<()> {
    let why = if subject.is_empty() || SUBJECT_BYTES < subject.len() {
        format!("a name has 1 to {SUBJECT_BYTES} bytes")
    } else if subject.chars().any(char::is_control) {
        "remove its control characters".into()
    } else if subject.starts_with(":.") || subject.starts_with(":*:") {
        "schema contexts are not supported".into()
    } else if ["__GLOBAL", "__EMPTY"].contains(&subject) {
        "the name is reserved".into()
    } else {
        return Ok(());
    };
    Err(Code::InvalidSubject.with(format!("Invalid subject {}: {why}", quoted(subject))))
}

pub fn subject_not_found(subject: &str) -> Error {
    Code::SubjectNotFound.with(format!("Subject {} not found.", quoted(subject)))
}

/// The versions of a subject, of which there is at least one.
pub fn versions<'a>(state: &'a State, subject: &str, deleted: bool) -> Result<Vec<&'a Version>> {
    let all: Vec<_> = state
        .versions(subject)
        .filter(|it| deleted || !it.deleted)
        .collect();
    match all.is_empty() {
        true => Err(subject_not_found(subject)),
        false => Ok(all),
    }
}

/// `deleted` lets a number select a soft-deleted version.
pub fn version<'a>(
    state: &'a State,
    subject: &str,
    selector: Selector,
    deleted: bool,
) -> Result<&'a Version> {
    let (found, name) = match selector {
        Selector::Latest => (state.live(subject).next_back(), "latest".into()),
        Selector::Number(number) => (state.version(subject, number), number.to_string()),
    };
    if let Some(found) = found.filter(|it| deleted || !it.deleted) {
        return Ok(found);
    }
    versions(state, subject, deleted)?;
    Err(Code::VersionNotFound.with(format!(
        "Version {name} not found in subject {}.",
        quoted(subject)
    )))
}

/// The latest version whose metadata has all these properties.
pub fn with_properties<'a>(
    state: &'a State,
    subject: &str,
    properties: &[(&str, &str)],
    deleted: bool,
) -> Result<&'a Version> {
    let found = versions(state, subject, deleted)?
        .into_iter()
        .rfind(|version| {
            version
                .entry
                .content
                .metadata
                .as_ref()
                .is_some_and(|metadata| {
                    let has = |(key, value): &(&str, &str)| {
                        metadata.properties.get(*key).is_some_and(|it| it == value)
                    };
                    properties.iter().all(has)
                })
        });
    found.ok_or_else(|| schema_not_found(subject))
}

pub fn schema_not_found(subject: &str) -> Error {
    Code::SchemaNotFound.with(format!("Schema not found in subject {}", quoted(subject)))
}

/// The entry with an id, if there is one.
pub fn id(state: &State, text: &str) -> Vec<Arc<Entry>> {
    let found = text.parse().ok().and_then(|id| state.entry(id));
    found.into_iter().cloned().collect()
}

/// The entries with a GUID.
pub fn guid(state: &State, text: &str) -> Vec<Arc<Entry>> {
    let found = Guid::parse(text)
        .into_iter()
        .flat_map(|it| state.with_guid(it));
    found.cloned().collect()
}
