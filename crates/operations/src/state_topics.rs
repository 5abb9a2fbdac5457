//! The topics that hold a service's state, although the cluster does not list them as internal.

use crate::mirror::{SCHEMAS_TOPIC, STATE_TOPIC_PREFIX};

/// A warning for a change that can lose such a topic's records.
pub fn warning(topic: &str) -> Option<String> {
    let (role, effect) = role_and_effect(topic)?;
    Some(format!(
        "topic {topic} is {role}: without its records, {effect}"
    ))
}

/// A warning for a write to such a topic.
pub fn write_warning(topic: &str) -> Option<String> {
    let (role, _) = role_and_effect(topic)?;
    Some(format!(
        "topic {topic} is {role}: a record replaces the state of its key, and a tombstone removes it"
    ))
}

/// What a topic stores, and the effect of its loss.
fn role_and_effect(topic: &str) -> Option<(&'static str, &'static str)> {
    let is_sql_state = topic.starts_with("_ottla_sql_")
        && (topic.ends_with("_catalog") || topic.contains("_state_"));
    match topic {
        SCHEMAS_TOPIC => Some((
            "the Schema Registry's only store",
            "the registry loses all schemas, and records that use them can no longer be decoded",
        )),
        _ if topic.starts_with(STATE_TOPIC_PREFIX) => {
            Some(("a mirror's progress", "that mirror cannot continue"))
        }
        _ if is_sql_state => Some((
            "the state of `ottla sql`",
            "persistent queries are lost or start again",
        )),
        _ => None,
    }
}
