//! Validates topic names, which become directory names, and recognizes the internal ones.

use crate::limits;

/// The supported feature of a broker whose file system ignores case. It is never finalized.
pub const IGNORES_CASE: &str = "ottla.ignores.case";

/// Whether a coordinator keeps its state in the topic.
pub(crate) fn is_internal(name: &str) -> bool {
    matches!(
        name,
        "__consumer_offsets" | "__transaction_state" | "__share_group_state"
    )
}

/// Validates a topic name, or returns an error message.
pub fn check_topic_name(name: &str) -> Result<(), String> {
    let known = |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'-');
    if name.is_empty() {
        Err("Topic name must not be empty.".to_owned())
    } else if matches!(name, "." | "..") {
        Err(format!("Topic name must not be {name:?}."))
    } else if name.len() > limits::TOPIC_NAME {
        Err(format!(
            "Topic name must be at most {} characters long, but has {}.",
            limits::TOPIC_NAME,
            name.len()
        ))
    } else if !name.bytes().all(known) {
        Err(format!(
            "Topic name {name:?} is invalid: use only ASCII letters, digits, '.', '_' and '-'."
        ))
    } else {
        Ok(())
    }
}
