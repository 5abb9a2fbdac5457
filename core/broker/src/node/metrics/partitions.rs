//! The state of each partition by name: its leader, its replicas and whether it is healthy.
//!
//! - Single reporter: exactly one node reports a partition, so a sum over nodes counts it once.
//!   That node is the leader. A partition without a leader may have no live replica at all, so the
//!   unfenced broker with the lowest id reports it, or the active controller if every broker is
//!   fenced.
//! - Worst first: when there are more partitions than a scrape shows, the least healthy ones come
//!   first.

use std::cell::LazyCell;

use ottla_machine::{Inspect, NodeId};
use ottla_metadata::config::StaticConfig;
use ottla_metadata::{Image, Partition, Topic};
use ottla_shard::limits::SHOWN_PARTITIONS;
use ottla_shard::report_omitted;

/// The node that is scraped.
#[derive(Clone, Copy)]
pub(crate) struct Reporter<'a> {
    pub node: NodeId,
    pub is_active_controller: bool,
    pub statics: &'a StaticConfig,
}

/// Ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Offline,
    UnderMinIsr,
    UnderReplicated,
    Healthy,
}

struct PartitionState<'a> {
    health: Health,
    topic: &'a str,
    index: usize,
    partition: &'a Partition,
}

/// Reports the partitions and topics that `reporter` is responsible for.
pub(crate) fn inspect(image: &Image, reporter: Reporter<'_>, out: &mut dyn Inspect) {
    let unfenced = image.brokers().filter(|broker| !broker.fenced);
    let reports_leaderless = match unfenced.map(|broker| broker.id).min() {
        Some(lowest) => lowest == reporter.node,
        None => reporter.is_active_controller,
    };
    let reports = |partition: &Partition| match partition.has_leader() {
        true => partition.leader == reporter.node,
        false => reports_leaderless,
    };
    let mut states = Vec::new();
    let mut topics: Vec<&Topic> = Vec::new();
    for topic in image.topics() {
        // The node that reports a topic's first partition also reports the topic.
        if topic.partitions.first().is_some_and(|first| reports(first)) {
            topics.push(topic);
        }
        let min_isr = LazyCell::new(|| {
            let layers = image.layers(Some(&topic.name), reporter.node, reporter.statics);
            usize::try_from(layers.integer("min.insync.replicas")).unwrap_or(1)
        });
        let partitions = topic.partitions.iter().enumerate();
        for (index, partition) in partitions.filter(|(_, it)| reports(it)) {
            states.push(PartitionState {
                health: health(partition, || *min_isr),
                topic: &topic.name,
                index,
                partition,
            });
        }
    }
    report_omitted("partition_counts", topics.len(), SHOWN_PARTITIONS, out);
    topics.sort_unstable_by_key(|topic| &topic.name);
    for topic in topics.iter().take(SHOWN_PARTITIONS) {
        let count = topic.partitions.len() as i64;
        out.gauge("kafka_topic_partitions", &[("topic", &topic.name)], count);
    }
    report_omitted("partition_states", states.len(), SHOWN_PARTITIONS, out);
    states.sort_unstable_by_key(|state| (state.health, state.topic, state.index));
    for state in states.iter().take(SHOWN_PARTITIONS) {
        state.inspect(out);
    }
}

/// `min_isr` is resolved only for a partition with replicas out of sync, which is rare.
fn health(partition: &Partition, min_isr: impl FnOnce() -> usize) -> Health {
    let in_sync = partition.isr.len();
    if !partition.has_leader() {
        Health::Offline
    } else if in_sync < partition.replication_factor() && in_sync < min_isr() {
        Health::UnderMinIsr
    } else if in_sync < partition.replicas.len() {
        Health::UnderReplicated
    } else {
        Health::Healthy
    }
}

impl PartitionState<'_> {
    fn inspect(&self, out: &mut dyn Inspect) {
        let Partition {
            replicas,
            isr,
            leader,
            ..
        } = self.partition;
        let index = self.index.to_string();
        let labels = [("topic", self.topic), ("partition", &*index)];
        for (name, value) in [
            ("kafka_topic_partition_leader", i64::from(leader.0)),
            (
                "kafka_topic_partition_leader_is_preferred",
                i64::from(replicas.first() == Some(leader)),
            ),
            ("kafka_topic_partition_replicas", replicas.len() as i64),
            ("kafka_topic_partition_in_sync_replica", isr.len() as i64),
            (
                "kafka_topic_partition_under_replicated_partition",
                i64::from(isr.len() < replicas.len()),
            ),
            (
                "kafka_cluster_partition_underminisr",
                i64::from(self.health <= Health::UnderMinIsr),
            ),
            (
                "ottla_partition_offline",
                i64::from(self.health == Health::Offline),
            ),
        ] {
            out.gauge(name, &labels, value);
        }
    }
}
