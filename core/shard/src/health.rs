//! Replication health of the partitions that this node leads, as totals. The names are those of the
//! JMX exporter's rules for Kafka.

use ottla_machine::{Inspect, NodeId};
use ottla_metadata::Partition as Metadata;

use crate::Shard;

/// ISR changes of partitions while this node was their leader.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IsrChanges {
    shrinks: u64,
    expands: u64,
}

impl IsrChanges {
    /// Counts the change from one state of a partition to the next.
    pub fn count(&mut self, node: NodeId, from: &Metadata, to: &Metadata) {
        if from.leader != node || to.leader != node {
            return;
        }
        let lacks = |isr: &[NodeId], other: &[NodeId]| isr.iter().any(|it| !other.contains(it));
        self.shrinks += u64::from(lacks(&from.isr, &to.isr));
        self.expands += u64::from(lacks(&to.isr, &from.isr));
    }
}

impl Shard {
    /// Reports the totals.
    pub(crate) fn inspect_health(&self, out: &mut dyn Inspect) {
        let node = self.node();
        let (mut led, mut under_replicated, mut under_min, mut at_min, mut moving) =
            (0, 0, 0, 0, 0);
        for (_, partition) in self.partitions.iter() {
            let it = &partition.metadata;
            if partition.leaving || it.leader != node {
                continue;
            }
            let min_isr = partition
                .settings
                .min_insync_replicas
                .min(it.replication_factor())
                .max(1);
            led += 1;
            under_replicated += i64::from(it.isr.len() < it.replication_factor());
            under_min += i64::from(it.isr.len() < min_isr);
            at_min += i64::from(it.isr.len() == min_isr);
            moving += i64::from(!(it.adding.is_empty() && it.removing.is_empty()));
        }
        for (name, value) in [
            ("kafka_server_replicamanager_leadercount", led),
            (
                "kafka_server_replicamanager_underreplicatedpartitions",
                under_replicated,
            ),
            (
                "kafka_server_replicamanager_underminisrpartitioncount",
                under_min,
            ),
            ("kafka_server_replicamanager_atminisrpartitioncount", at_min),
            ("kafka_server_replicamanager_reassigningpartitions", moving),
        ] {
            out.gauge(name, &[], value);
        }
        let IsrChanges { shrinks, expands } = self.isr_changes;
        for (name, value) in [
            ("kafka_server_replicamanager_isrshrinks_total", shrinks),
            ("kafka_server_replicamanager_isrexpands_total", expands),
        ] {
            out.counter(name, &[], value);
        }
    }
}
