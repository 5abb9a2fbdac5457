//! The topics that hold a service's state, although the cluster does not list them as internal.

use crate::mirror::{SCHEMAS_TOPIC, STATE_TOPIC_PREFIX};

/// A warning for a change that can lose such a topic's records.
pub fn warning(topic: &str) -> Option<String> {
    let effect = match topic {
        SCHEMAS_TOPIC => {
            "the Schema Registry's only store: without its records, the registry loses all \
             schemas, and records that use them can no longer be decoded"
        }
        _ if topic.starts_with(STATE_TOPIC_PREFIX) => {
            "a mirror's progress: without its records, that mirror cannot continue"
        }
        _ if topic.starts_with("_ottla_sql_")
            && (topic.ends_with("_catalog") || topic.contains("_state_")) =>
        {
            "the state of `ottla sql`: without its records, persistent queries are lost or start again"
        }
        _ => return None,
    };
    Some(format!("topic {topic} is {effect}"))
}
