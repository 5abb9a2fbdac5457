//! Checks leaders, ISRs and reassignments. Findings are grouped by the brokers at fault.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::TopicPartition;
use ottla_client::admin::PartitionDescription;

use super::finding::Severity::{Critical, Info, Warning};
use super::finding::{Finding, brokers, listed, subject};
use crate::snapshot::{BrokerState, Snapshot};
use crate::units::count;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Offline,
    UnderMinIsr,
    UnderReplicated,
}

pub(super) fn check(now: &Snapshot, findings: &mut Vec<Finding>) {
    let mut unhealthy: BTreeMap<(Health, Vec<i32>), Vec<TopicPartition>> = BTreeMap::new();
    let mut displaced = Vec::new();
    for (id, it) in now.partitions() {
        if let Some(key) = health(now, &id, it) {
            unhealthy.entry(key).or_default().push(id.clone());
        }
        let preferred = it.replicas.first().filter(|node| it.isr.contains(node));
        if preferred.is_some_and(|node| it.leader.is_some_and(|leader| leader != *node))
            && !now.reassignments.contains_key(&id)
        {
            displaced.push(id);
        }
    }
    for ((health, missing), partitions) in unhealthy {
        findings.push(match health {
            Health::Offline => offline(now, &missing, &partitions),
            _ => out_of_sync(now, health, &missing, &partitions),
        });
    }
    findings.extend(stalled_reassignments(now));
    if !displaced.is_empty() {
        let partitions = subject(displaced.len(), "partition", "is", "are");
        let title = format!("{partitions} not led by the preferred replica");
        let finding = Finding::new(Info, "leader-imbalance", title)
            .because(by_topic(&displaced))
            .advise("By default, the controller corrects this within 5 minutes. To do it now:");
        findings.push(finding.fix("cluster elect"));
    }
}

/// What is wrong with a partition, and the brokers at fault.
fn health(
    now: &Snapshot,
    id: &TopicPartition,
    it: &PartitionDescription,
) -> Option<(Health, Vec<i32>)> {
    let adding = now.reassignments.get(id).map_or(&[][..], |it| &it.adding);
    let mut replicas = it.replicas.clone();
    replicas.retain(|node| !adding.contains(node));
    replicas.sort();
    if it.leader.is_none() {
        return Some((Health::Offline, replicas));
    }
    let min_isr = now.topic_config(&id.topic, "min.insync.replicas");
    let health = match it.isr.len() < min_isr.unwrap_or(1).min(replicas.len()) {
        true => Health::UnderMinIsr,
        false => Health::UnderReplicated,
    };
    replicas.retain(|node| !it.isr.contains(node));
    (!replicas.is_empty()).then_some((health, replicas))
}

/// Lists sorted partitions, with a count in place of several of one topic. Internal topics are last.
pub(super) fn by_topic(partitions: &[TopicPartition]) -> String {
    let mut topics = Vec::from_iter(partitions.chunk_by(|a, b| a.topic == b.topic));
    topics.sort_by_key(|it| it[0].topic.starts_with("__"));
    listed(topics.into_iter().map(|all| match all {
        [one] => one.to_string(),
        _ => format!("{} ({})", all[0].topic, count(all.len(), "partition")),
    }))
}

fn down(now: &Snapshot, nodes: &[i32]) -> Vec<i32> {
    let state = |id: &i32| now.brokers.get(id).map(|it| &it.state);
    let is_down = |id: &i32| state(id).is_none_or(|it| *it == BrokerState::Down);
    nodes.iter().copied().filter(is_down).collect()
}

fn offline(now: &Snapshot, replicas: &[i32], partitions: &[TopicPartition]) -> Finding {
    let title = format!(
        "{} no leader",
        subject(partitions.len(), "partition", "has", "have")
    );
    let finding = Finding::new(Critical, "offline-partitions", title)
        .because(by_topic(partitions))
        .because(format!(
            "Clients can neither read nor write. The replicas are on {}.",
            brokers(replicas)
        ));
    let repair = match &down(now, replicas)[..] {
        [] => format!(
            "Check the log and the disks of {}. `ottla topic repair` shows corrupt or lost replicas.",
            brokers(replicas)
        ),
        down => format!("Start {}.", brokers(down)),
    };
    let has_candidate = |id: &TopicPartition| {
        let all = now.topics.get(&*id.topic).map(|it| &it.partitions);
        let it = all.and_then(|all| all.get(id.partition as usize));
        let is_live =
            |node: &i32| now.is_up(*node) && it.is_some_and(|it| !it.offline.contains(node));
        replicas.iter().any(is_live)
    };
    let electable = partitions.iter().filter(|it| has_candidate(it));
    let electable = Vec::from_iter(electable.map(|it| format!("{}:{}", it.topic, it.partition)));
    if electable.is_empty() {
        return finding.advise(repair);
    }
    let advice = "As a last resort, elect an out-of-sync replica, which LOSES its missing records:";
    (finding.advise(format!("{repair} {advice}")))
        .fix("cluster elect --unclean")
        .topics(&Vec::from_iter(electable.iter().map(String::as_str)))
}

fn out_of_sync(
    now: &Snapshot,
    health: Health,
    missing: &[i32],
    partitions: &[TopicPartition],
) -> Finding {
    let (partition_count, nodes) = (partitions.len(), brokers(missing));
    let subject = subject(partition_count, "partition", "is", "are");
    let (finding, effect) = match health {
        Health::UnderMinIsr => {
            let title = format!("{subject} below min.insync.replicas without {nodes}");
            let effect = "Writes with acks=all fail with NOT_ENOUGH_REPLICAS.";
            (Finding::new(Critical, "under-min-isr", title), effect)
        }
        _ => {
            let title = format!("{subject} under-replicated without {nodes}");
            let effect = match now.has_lost_controller() {
                true => "Writes with acks=all time out if a stopped broker is still in the ISR.",
                false => "Clients can still read and write, but new records get fewer replicas.",
            };
            (Finding::new(Warning, "under-replicated", title), effect)
        }
    };
    let advice = match &down(now, missing)[..] {
        [] => format!("If this lasts, check the disks and the network of {nodes}."),
        down => format!("Start {}.", brokers(down)),
    };
    (finding.because(by_topic(partitions)).because(effect))
        .advise(format!("{advice} Wait until the replicas have caught up:"))
        .fix("ready --cluster --wait 5m")
}

fn stalled_reassignments(now: &Snapshot) -> Option<Finding> {
    let (mut nodes, mut partitions) = (BTreeSet::new(), Vec::new());
    for (id, it) in &now.reassignments {
        let down = down(now, &it.adding);
        partitions.extend((!down.is_empty()).then(|| id.clone()));
        nodes.extend(down);
    }
    let nodes = brokers(&Vec::from_iter(nodes));
    let moves = subject(partitions.len(), "reassignment", "waits", "wait");
    let mut topics = Vec::from_iter(partitions.iter().map(|it| &*it.topic));
    topics.dedup();
    (!partitions.is_empty()).then(|| {
        Finding::new(
            Warning,
            "stalled-reassignment",
            format!("{moves} for {nodes}"),
        )
        .because(by_topic(&partitions))
        .advise(format!("Start {nodes}, or cancel the reassignments:"))
        .fix("cluster moves cancel")
        .topics(&topics)
    })
}
