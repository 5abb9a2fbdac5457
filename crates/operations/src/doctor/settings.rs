//! Checks for settings and placements that weaken durability or availability.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::admin::{ConfigEntry, TopicDescription};

use super::finding::Severity::{Info, Warning};
use super::finding::{Finding, brokers, listed, subject};
use super::replicas::by_topic;
use crate::snapshot::{ONE_DISK_CHOSEN, Part, Snapshot, Unsynced};

const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN: &str = "unclean.leader.election.enable";

pub(super) fn check(now: &Snapshot, findings: &mut Vec<Finding>) {
    findings.extend(unclean_election(now));
    findings.extend(min_isr_too_high(now));
    findings.extend(single_rack(now));
    findings.extend(leftover_throttle(now));
    for is_chosen in [false, true] {
        findings.extend(single_replica(now, is_chosen));
        findings.extend(min_isr_one(now, is_chosen));
    }
    findings.extend(unsynced_writes(now));
    findings.extend(unsynced_topics(now));
}

/// The smallest replica count among a topic's partitions.
fn factor(topic: &TopicDescription) -> usize {
    let counts = topic.partitions.iter().map(|it| it.replicas.len());
    counts.min().unwrap_or(0)
}

fn topics(now: &Snapshot, matches: impl Fn(&TopicDescription) -> bool) -> Vec<&str> {
    let all = now.topics.values().filter(|it| matches(it));
    all.map(|it| it.name.as_str()).collect()
}

/// Sets a config for the cluster if the topics inherit it from there, and otherwise for the topics.
fn set(finding: Finding, now: &Snapshot, topics: &[&str], name: &str, value: &str) -> Finding {
    let inherits = |topic: &&str| {
        let entry = now.topic_configs.get(*topic).and_then(|it| it.get(name));
        entry.is_some_and(|it| !matches!(it.source.as_str(), "topic" | "broker"))
    };
    match topics.iter().all(inherits) {
        true => finding.fix(&format!("cluster config -c {name}={value}")),
        false => (finding.fix(&format!("topic alter -c {name}={value}"))).arguments(topics),
    }
}

fn unclean_election(now: &Snapshot) -> Option<Finding> {
    let topics = topics(now, |it| {
        1 < factor(it) && now.topic_config(&it.name, UNCLEAN) == Some(true)
    });
    let title = subject(topics.len(), "topic", "allows", "allow") + " unclean leader elections";
    let finding = Finding::new(Warning, "unclean-election", title)
        .because(listed(&topics))
        .because("An out-of-sync replica can become the leader, which loses acknowledged records.")
        .advise("Turn them off, unless availability matters more than those records:");
    (!topics.is_empty()).then(|| set(finding, now, &topics, UNCLEAN, "false"))
}

fn min_isr_too_high(now: &Snapshot) -> Vec<Finding> {
    let mut by_factor: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
    // With two brokers, needing both replicas is the default, and nothing better is possible.
    let least = if now.brokers.len() < 3 { 3 } else { 2 };
    for it in now.topics.values().filter(|it| least <= factor(it)) {
        if Some(factor(it)) <= now.topic_config(&it.name, MIN_ISR) {
            by_factor.entry(factor(it)).or_default().push(&it.name);
        }
    }
    let finding = |(factor, topics): (usize, Vec<&str>)| {
        let subject = subject(topics.len(), "topic", "needs", "need");
        let title = format!("{subject} all {factor} replicas to be in sync");
        let finding = Finding::new(Warning, "min-isr-too-high", title)
            .because(listed(&topics))
            .because("Writes with acks=all fail whenever one of the brokers restarts.");
        match factor == 2 {
            true => finding
                .advise("Add a third replica:")
                .fix("cluster rebalance --replication-factor 3 --apply")
                .topics(&topics),
            false => finding
                .advise("Set min.insync.replicas below the replication factor:")
                .fix(&format!("topic alter -c {MIN_ISR}={}", factor - 1))
                .arguments(&topics),
        }
    };
    by_factor.into_iter().map(finding).collect()
}

/// Whether somebody has accepted that a single disk acknowledges the topic's records. The single
/// replica of an internal topic never counts, because all groups or transactions stop with it.
fn accepts_one_disk(now: &Snapshot, topic: &TopicDescription) -> bool {
    if topic.internal && factor(topic) == 1 {
        return false;
    }
    let Some(configs) = now.topic_configs.get(&topic.name) else {
        // The report lists the configs as not checked.
        return true;
    };
    let own = configs.get(MIN_ISR).filter(|it| it.source == "topic");
    let has_own = own.is_some_and(|it| it.value.as_deref() == Some("1"));
    let is_chosen: Option<bool> = now.topic_config(&topic.name, ONE_DISK_CHOSEN);
    match topic.name.as_str() {
        // These always have their own value, and 0.4.0 wrote a 1 in small clusters.
        "__transaction_state" | "__share_group_state" => is_chosen.unwrap_or(has_own),
        _ => has_own || is_chosen == Some(true),
    }
}

fn min_isr_one(now: &Snapshot, is_chosen: bool) -> Option<Finding> {
    let topics = topics(now, |it| {
        2 <= factor(it)
            && now.topic_config(&it.name, MIN_ISR) == Some(1)
            && accepts_one_disk(now, it) == is_chosen
    });
    let title = subject(topics.len(), "topic", "has", "have") + " min.insync.replicas=1";
    let finding = Finding::new(if is_chosen { Info } else { Warning }, "min-isr-one", title)
        .because(listed(&topics))
        .because("While the followers are out of sync, acknowledged records are on one disk only.")
        .advise("Require two replicas for each write with acks=all:");
    if topics.is_empty() {
        return None;
    }
    // A default of 2 would also apply to topics that cannot spare a replica.
    Some(match now.topics.values().all(|it| 3 <= factor(it)) {
        true => set(finding, now, &topics, MIN_ISR, "2"),
        false => (finding.fix("topic alter -c min.insync.replicas=2")).arguments(&topics),
    })
}

fn single_replica(now: &Snapshot, is_chosen: bool) -> Option<Finding> {
    let topics = topics(now, |it| {
        factor(it) == 1 && accepts_one_disk(now, it) == is_chosen
    });
    let replicas = now.brokers.len().min(3);
    let title = subject(topics.len(), "topic", "has", "have") + " only one replica";
    (1 < replicas && !topics.is_empty()).then(|| {
        Finding::new(
            if is_chosen { Info } else { Warning },
            "single-replica",
            title,
        )
        .because(listed(&topics))
        .because("While a broker is down, its partitions are offline. A lost disk loses data.")
        .advise("Add replicas:")
        .fix(&format!(
            "cluster rebalance --replication-factor {replicas} --apply"
        ))
        .topics(&topics)
    })
}

fn single_rack(now: &Snapshot) -> Option<Finding> {
    let rack = |id: &i32| now.brokers.get(id)?.rack.as_deref();
    let racks = BTreeSet::from_iter(now.brokers.keys().filter_map(rack));
    let confined = now.partitions().filter(|(_, it)| match &it.replicas[..] {
        [first, rest @ ..] if !rest.is_empty() && rack(first).is_some() => {
            rest.iter().all(|other| rack(other) == rack(first))
        }
        _ => false,
    });
    let partitions = Vec::from_iter(confined.map(|(id, _)| id));
    let title = subject(partitions.len(), "partition", "has", "have") + " all replicas in one rack";
    (1 < racks.len() && !partitions.is_empty()).then(|| {
        Finding::new(Warning, "single-rack", title)
            .because(by_topic(&partitions))
            .because(format!("The cluster has the racks {}.", listed(&racks)))
            .advise("Spread the replicas over the racks:")
            .fix("cluster rebalance --apply")
    })
}

fn leftover_throttle(now: &Snapshot) -> Option<Finding> {
    let is_throttle = |it: &ConfigEntry| {
        it.name.ends_with(".throttled.replicas")
            && it.value.as_ref().is_some_and(|it| !it.is_empty())
            || it.name.ends_with(".throttled.rate") && it.source == "broker"
    };
    let topics = now
        .topic_configs
        .iter()
        .filter(|it| it.1.values().any(is_throttle));
    let topics = Vec::from_iter(topics.map(|it| it.0));
    let nodes = now
        .broker_configs
        .iter()
        .filter(|it| it.1.values().any(is_throttle));
    let nodes = Vec::from_iter(nodes.map(|it| *it.0));
    let is_idle = now.require(Part::Reassignments).is_ok() && now.reassignments.is_empty();
    let title = "Replication is throttled, but no reassignment is in progress".into();
    let finding = Finding::new(Warning, "leftover-throttle", title)
        .because_of((!topics.is_empty()).then(|| format!("Throttled topics: {}", listed(&topics))))
        .because_of((!nodes.is_empty()).then(|| format!("A rate is set on {}.", brokers(&nodes))));
    (is_idle && !finding.evidence.is_empty()).then(|| {
        finding
            .advise("A replica that falls behind may never catch up. Remove the throttle:")
            .fix("cluster moves clear-throttles")
    })
}

fn unsynced_writes(now: &Snapshot) -> Option<Finding> {
    let nodes = now.unsynced_brokers();
    let mut topics = now.unsynced_topics();
    topics.retain(|_, reason| *reason != Unsynced::Topic);
    let exposed = format!(
        "A power loss can lose records of {}.",
        listed(topics.keys())
    );
    let title = "Writes are acknowledged before they are on disk".into();
    (!nodes.is_empty()).then(|| {
        Finding::new(Info, "unsynced-writes", title)
            .because(format!("log.flush.on.ack is false on {}.", brokers(&nodes)))
            .because_of((!topics.is_empty()).then_some(exposed))
            .advise(
                "To survive a power loss, remove the setting and restart, or set \
                 flush.on.ack=true on those of your own topics that need it.",
            )
    })
}

fn unsynced_topics(now: &Snapshot) -> Option<Finding> {
    let reasons = now.unsynced_topics();
    let topics = topics(now, |it| reasons.get(&it.name) == Some(&Unsynced::Topic));
    let title = subject(topics.len(), "topic", "has", "have") + " flush.on.ack=false";
    (!topics.is_empty()).then(|| {
        Finding::new(Info, "unsynced-topics", title)
            .because(listed(&topics))
            .because("A power loss can lose their latest acknowledged records.")
            .advise("If those records matter more than speed, sync them:")
            .fix("topic alter -c flush.on.ack=true")
            .arguments(&topics)
    })
}
