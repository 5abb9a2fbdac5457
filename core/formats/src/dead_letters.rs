//! A share group that names no dead-letter topic gets an automatic one for each topic that it
//! reads: `ottla-dlq.TOPIC.GROUP`. The name is all that is stored about it, so that no change of a
//! config can detach it from its source topic, whose ACLs protect it.
//!
//! Names are a stored format: a changed one would hide the existing dead letters.

/// The prefix of every automatic dead-letter topic.
pub const PREFIX: &str = "ottla-dlq.";

/// The group config that names another topic, or none if it is empty.
pub const TOPIC_NAME: &str = "errors.deadletterqueue.topic.name";

/// The configs of a new dead-letter topic, so that no default of the cluster removes or rejects a
/// dead letter. The size fits a record that was compressed into a batch of the default size.
pub const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "delete"),
    ("max.message.bytes", "67108864"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
];

/// Kafka's limit for a topic name.
const NAME_CHARS: usize = 249;

/// The most characters of a name that has to be rewritten.
const HINT_CHARS: usize = 64;

/// Whether a topic is an automatic dead-letter topic.
pub fn is_automatic(topic: &str) -> bool {
    topic.starts_with(PREFIX)
}

/// The automatic dead-letter topic for a group's records of a topic.
pub fn automatic_topic(group: &str, topic: &str) -> String {
    let start = format!("{PREFIX}{topic}.");
    // Topic names collide if they differ only in case, or in `.` and `_`.
    let is_plain =
        group.chars().all(is_plain_char) && topic.chars().all(|it| is_plain_char(it) || it == '.');
    if is_plain && start.len() + group.len() <= NAME_CHARS {
        return start + group;
    }
    let checksum = ottla_record::crc32c(format!("{topic}/{group}").as_bytes());
    let end = format!("-{checksum:08x}");
    match NAME_CHARS.checked_sub(start.len() + end.len()) {
        Some(left) => start + &hint(group, left.min(HINT_CHARS)) + &end,
        // This has no second dot, because a shortened name could be that of another topic.
        None => format!("{PREFIX}{}{end}", hint(topic, HINT_CHARS)),
    }
}

/// The topic whose records an automatic dead-letter topic has, unless its name was too long.
pub fn source_topic(automatic: &str) -> Option<&str> {
    let (topic, _) = automatic.strip_prefix(PREFIX)?.rsplit_once('.')?;
    Some(topic)
}

fn is_plain_char(it: char) -> bool {
    matches!(it, 'a'..='z' | '0'..='9' | '-')
}

/// The start of a name in plain characters.
fn hint(name: &str, most: usize) -> String {
    let lower = name.chars().take(most).map(|it| it.to_ascii_lowercase());
    let plain = lower.map(|it| if is_plain_char(it) { it } else { '-' });
    plain.collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_stable() {
        let name = automatic_topic("workers", "eu.jobs");
        assert_eq!(name, "ottla-dlq.eu.jobs.workers");
        let name = automatic_topic("My Workers", "jobs");
        assert_eq!(name, "ottla-dlq.jobs.my-workers-47f43bfc");
    }

    #[test]
    fn names_are_valid_do_not_collide_and_lead_to_no_other_topic() {
        let long = |length| "t".repeat(length);
        let groups = [
            "g",
            "G",
            "a.g",
            "a_g",
            "a-g",
            "grüße/ ",
            "..",
            &long(300),
            &long(301),
        ];
        let topics = [
            "t",
            "T",
            "t.a",
            "t_a",
            &long(229),
            &long(230),
            &long(248),
            &long(249),
        ];
        let mut seen = BTreeSet::new();
        for (group, topic) in groups.iter().flat_map(|it| topics.map(|topic| (it, topic))) {
            let name = automatic_topic(group, topic);
            let is_valid = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
            assert!(name.len() <= 249 && name.chars().all(is_valid), "{name}");
            assert!(is_automatic(&name));
            assert!(seen.insert(name.to_lowercase().replace('_', ".")), "{name}");
            match source_topic(&name) {
                Some(source) => assert_eq!(source, topic),
                None => assert!(229 < topic.len(), "{name}"),
            }
        }
    }
}
