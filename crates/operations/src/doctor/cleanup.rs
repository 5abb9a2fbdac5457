//! Checks that retention and compaction remove what they should, and nothing else.

use ottla_formats::state_topics::{required_configs, unsafe_configs};

use super::finding::Severity::{Critical, Warning};
use super::finding::{Finding, listed, subject};
use crate::snapshot::Snapshot;
use crate::units::time;

/// Ottla's controller rejects these configs, but Kafka's and earlier ones do not.
pub(super) fn endangered_state(now: &Snapshot) -> Vec<Finding> {
    let finding = |topic: &String| {
        let found = unsafe_configs(topic, |name| now.topic_config(topic, name));
        if found.is_empty() {
            return None;
        }
        let found = found.iter().map(|(name, value)| format!("{name}={value}"));
        let title = format!("Topic {topic} has configs that endanger its state");
        let mut finding = Finding::new(Critical, "state-topic-config", title)
            .because(format!("It has {}.", listed(found)))
            .because("A loss shows only when a coordinator or the Schema Registry loads the topic.")
            .advise("Set the configs that it needs:")
            .fix("topic alter");
        for (name, value) in required_configs(topic) {
            finding = finding.option("-c", &format!("{name}={value}"));
        }
        Some(finding.arguments(&[topic]))
    };
    now.topics.keys().filter_map(finding).collect()
}

pub(super) fn future_timestamps(now: &Snapshot) -> Option<Finding> {
    let records = now.future_records.iter().map(|(id, record)| {
        let at = record.timestamp.map_or_else(|| "later".to_owned(), time);
        format!("{id} has the timestamp {at} at offset {}.", record.offset)
    });
    let partitions = subject(now.future_records.len(), "partition", "has", "have");
    let title = format!("{partitions} a record with a timestamp in the future");
    let finding = Finding::new(Warning, "future-timestamp", title)
        .because_of(records)
        .because("Until then, retention.ms deletes neither its segment nor any later one.")
        .because("That segment may also not roll by age, which delays compaction.")
        .advise(
            "Correct the producer's clock, and lower message.timestamp.after.max.ms. To clean up \
             meanwhile, set retention.bytes or max.compaction.lag.ms, or use `ottla topic trim`.",
        );
    (!now.future_records.is_empty()).then_some(finding)
}
