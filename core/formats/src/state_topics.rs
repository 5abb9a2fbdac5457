//! The topics that are the only copy of a coordinator's or the Schema Registry's state, and the
//! configs that keep cleanup from removing it. The controller enforces them, and `ottla doctor`
//! checks them.

use crate::properties::entries;

/// The broker setting that turns the enforcement off.
pub const PROTECTION: &str = "state.topic.protection.enable";
/// The Schema Registry's topic. Unlike the others, it is not internal in Kafka's sense.
pub const SCHEMAS_TOPIC: &str = "_schemas";

const POLICY: &str = "cleanup.policy";
const LIMITS: [&str; 2] = ["retention.ms", "retention.bytes"];
const UNLIMITED: &str = "-1";

/// The configs that a topic must have. They are empty unless it is a state topic.
pub fn required_configs(topic: &str) -> &'static [(&'static str, &'static str)] {
    match topic {
        "__consumer_offsets" | "__transaction_state" | SCHEMAS_TOPIC => &[(POLICY, "compact")],
        // Its updates are deltas with one key, so its coordinator prunes the log itself.
        "__share_group_state" => &[
            (POLICY, "delete"),
            (LIMITS[0], UNLIMITED),
            (LIMITS[1], UNLIMITED),
        ],
        _ => &[],
    }
}

/// Whether a coordinator or the Schema Registry keeps its state in the topic.
pub fn is_state_topic(topic: &str) -> bool {
    !required_configs(topic).is_empty()
}

/// The configs that endanger a state topic, with their values. `effective` looks a value up.
/// A retention limit counts only while the policy applies it.
pub fn unsafe_configs(
    topic: &str,
    effective: impl Fn(&str) -> Option<String>,
) -> Vec<(&'static str, String)> {
    let required = required_configs(topic).iter().find(|it| it.0 == POLICY);
    let (Some((_, required)), Some(policy)) = (required, effective(POLICY)) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    if !entries(&policy).eq([*required]) {
        found.push((POLICY, policy.clone()));
    }
    if entries(&policy).any(|it| it == "delete") {
        for name in LIMITS {
            let limit = effective(name).filter(|it| !it.starts_with('-'));
            found.extend(limit.map(|it| (name, it)));
        }
    }
    found
}
