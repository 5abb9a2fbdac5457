//! Applies a subject's compatibility level to a new schema.

use ottla_schemas::limits::INCOMPATIBILITIES;

use super::parser::{Parser, Role};
use super::request::{Candidate, SchemaRequest};
use super::select::Selector;
use crate::error::{Code, Result, quoted};
use crate::model::{Content, Metadata, State, Version};

/// Why the schema is incompatible with one version, or with those that a registration would check.
pub fn test(
    state: &State,
    parser: &Parser,
    subject: &str,
    selector: Option<Selector>,
    request: &SchemaRequest,
) -> Result<Vec<String>> {
    let mut versions: Vec<_> = state.live(subject).collect();
    match selector {
        None => {}
        Some(Selector::Latest) => versions = versions.pop().into_iter().collect(),
        Some(Selector::Number(number)) => {
            versions.retain(|it| it.number == number);
            if versions.is_empty() {
                let message = format!("Version {number} not found in subject {}.", quoted(subject));
                return Err(Code::VersionNotFound.with(message));
            }
        }
    }
    let candidate = Candidate::new(state, parser, subject, request)?;
    candidate.validate(state, parser, subject, request)?;
    Ok(reasons(state, parser, &candidate, &versions))
}

/// The reasons against the newest of `versions` that the candidate is incompatible with.
pub(super) fn reasons(
    state: &State,
    parser: &Parser,
    candidate: &Candidate,
    versions: &[&Version],
) -> Vec<String> {
    let level = candidate.config.compatibility_level.unwrap_or_default();
    let conflicts = reserved_conflicts(candidate, versions.last().copied());
    if !conflicts.is_empty() || !level.is_backward() && !level.is_forward() {
        return conflicts;
    }
    let Some(policy) = candidate.config.policy() else {
        return vec![
            "its compatibilityPolicy is not supported: set it to STRICT or LENIENT".into(),
        ];
    };
    let group = |content: &Content| {
        let property = candidate.config.compatibility_group.as_ref()?;
        content.metadata.as_ref()?.properties.get(property).cloned()
    };
    let own = group(&candidate.content);
    let versions = versions
        .iter()
        .rev()
        .filter(|it| group(&it.entry.content) == own);
    for version in versions.take(if level.is_transitive() { usize::MAX } else { 1 }) {
        let (number, mut found) = (version.number, Vec::new());
        let roles = [
            level.is_backward().then_some(Role::Reader),
            level.is_forward().then_some(Role::Writer),
        ];
        for role in roles.into_iter().flatten() {
            let describe = |why| match role {
                Role::Reader => {
                    format!("the new schema cannot read data written with version {number}: {why}")
                }
                Role::Writer => {
                    format!("version {number} cannot read data written with the new schema: {why}")
                }
            };
            match parser.incompatibilities(state, &candidate.parsed, role, policy, &version.entry) {
                Ok(reasons) => found.extend(reasons.into_iter().map(describe)),
                Err(why) => {
                    let advice = "set the level to NONE to register without a check";
                    return vec![format!(
                        "version {number} cannot be compared ({}): {advice}",
                        why.message
                    )];
                }
            }
        }
        if !found.is_empty() {
            found.truncate(INCOMPATIBILITIES);
            return found;
        }
    }
    Vec::new()
}

/// With `validateFields`, a schema may not use a reserved field name, or end a reservation.
fn reserved_conflicts(candidate: &Candidate, previous: Option<&Version>) -> Vec<String> {
    if candidate.config.validate_fields != Some(true) {
        return Vec::new();
    }
    let previous = previous.and_then(|it| it.entry.content.metadata.as_ref());
    let [own, previous] = [candidate.content.metadata.as_ref(), previous]
        .map(|it| it.map(Metadata::reserved_fields).unwrap_or_default());
    let removed = previous.difference(&own);
    let removed =
        removed.map(|it| format!("confluent:reserved no longer has {}: add it", quoted(it)));
    let used = own
        .iter()
        .filter(|it| candidate.parsed.schema.has_field(it));
    let used = used.map(|it| {
        format!(
            "the field {} is in confluent:reserved: rename it",
            quoted(it)
        )
    });
    removed.chain(used).take(INCOMPATIBILITIES).collect()
}
