//! Checks that retention and compaction remove what they should, and nothing else.

use ottla_formats::state_topics::{PROTECTION, required_configs, unsafe_configs};

use super::finding::Severity::{Critical, Info, Warning};
use super::finding::{Finding, brokers, listed, subject};
use crate::snapshot::{Configs, HELD_UNTIL, Snapshot, UNUSED_DIRECTORIES};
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

pub(super) fn unprotected_state(now: &Snapshot) -> Option<Finding> {
    let is_off = |configs: &Configs| {
        let entry = configs.get(PROTECTION);
        entry.is_some_and(|it| it.value.as_deref() == Some("false"))
    };
    let nodes = now.broker_configs.iter();
    let nodes = Vec::from_iter(nodes.filter_map(|(id, it)| is_off(it).then_some(*id)));
    let title = "The protection of state topics is off".into();
    (!nodes.is_empty()).then(|| {
        Finding::new(Info, "state-topics-unprotected", title)
            .because(format!("{PROTECTION} is false on {}.", brokers(&nodes)))
            .because("One request can delete all group offsets, transactions or schemas.")
            .advise("Turn it on, unless you are about to change such a topic:")
            .fix(&format!("cluster config -c {PROTECTION}=true"))
    })
}

pub(super) fn held_deletions(now: &Snapshot) -> Option<Finding> {
    let held_until = |configs: &Configs| {
        configs
            .get(HELD_UNTIL)?
            .value
            .as_deref()?
            .parse::<i64>()
            .ok()
    };
    let holds = now.broker_configs.iter();
    let holds = holds.filter_map(|(id, configs)| Some((*id, held_until(configs)?)));
    let (nodes, ends): (Vec<_>, Vec<i64>) = holds.unzip();
    let end = ends.into_iter().min()?;
    let title = "Deletions by age are held back".into();
    let finding = Finding::new(Warning, "deletions-held", title)
        .because(format!(
            "A downtime or a clock jump of more than a day does not count as age yet on {}.",
            brokers(&nodes)
        ))
        .because(format!(
            "From {} it does, and retention deletes the records and offsets that have expired.",
            time(end)
        ))
        .advise("Check the clocks. To keep the data, raise retention.ms and start the consumers.");
    Some(finding)
}

pub(super) fn unused_directories(now: &Snapshot) -> Option<Finding> {
    let mut found = Vec::new();
    for (id, configs) in &now.broker_configs {
        let entry = configs.get(UNUSED_DIRECTORIES);
        let paths = entry.and_then(|it| it.value.as_deref()).unwrap_or_default();
        found.extend(paths.lines().map(|path| format!("Broker {id} has {path}.")));
    }
    let title = "Brokers have partition directories that they do not use".into();
    (!found.is_empty()).then(|| {
        Finding::new(Info, "unused-directories", title)
            .because_of(found)
            .because("They may have deleted records, or the only copy of lost ones.")
            .advise(
                "`ottla log dump` reads their records. Remove the directories that you do not \
                 need. The broker lists a removed directory until its next start.",
            )
    })
}

pub(super) fn future_timestamps(now: &Snapshot) -> Option<Finding> {
    let records = now.future_records.iter().map(|(id, record)| {
        let at = record.timestamp.map_or_else(|| "later".to_owned(), time);
        format!("{id} has the timestamp {at} at offset {}.", record.offset)
    });
    let partitions = subject(now.future_records.len(), "partition", "has", "have");
    let title = format!("{partitions} a record with a timestamp in the future");
    let mut finding = Finding::new(Warning, "future-timestamp", title).because_of(records);
    let mut advice =
        vec!["Correct the producer's clock, and lower message.timestamp.after.max.ms."];
    let topics = || now.future_records.keys().map(|id| &*id.topic);
    if topics().any(|topic| now.retention(topic, "retention.ms").is_some()) {
        finding = finding
            .because("Until then, retention.ms deletes neither its segment nor any later one.");
        // retention.bytes is no remedy: it spares a partition that has only one segment.
        advice.push(
            "To delete records meanwhile, run `ottla topic trim TOPIC -p PARTITION --before \
             OFFSET`. retention.ms applies again once the record's entire segment is trimmed, \
             which `--before end` ensures by emptying the partition.",
        );
    }
    let is_compacted = |topic| {
        let policy = now.topic_config::<String>(topic, "cleanup.policy");
        policy.is_some_and(|it| it.contains("compact"))
    };
    if topics().any(is_compacted) {
        finding = finding.because("Its segment may not roll by age, which delays compaction.");
        advice.push("To compact a topic meanwhile, set its max.compaction.lag.ms.");
    }
    let finding = finding.advise(advice.join(" "));
    (!now.future_records.is_empty()).then_some(finding)
}
