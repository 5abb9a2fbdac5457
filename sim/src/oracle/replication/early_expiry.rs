//! Tracks the tombstones and markers that may have expired although a replica was away. That can
//! happen on a replica that does not learn of a smaller ISR within `delete.retention.ms`. Once
//! it leads, the other replica has to copy the log again.

use std::collections::BTreeMap;

use ottla_machine::NodeId;
use ottla_metadata::Image;
use ottla_protocol::Uuid;

use crate::environment::node_config;
use crate::history::Partition;
use crate::history::ledger::Ledger;
use crate::oracle::Stage;
use crate::readers::observer::ReplicaState;
use crate::script::Nanos;

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub(crate) struct EarlyExpiry {
    /// Since when a replica's metadata has wrongly shown all replicas in the ISR.
    outdated: BTreeMap<(NodeId, Partition), Nanos>,
    /// The offset below which such a replica may have removed tombstones and markers.
    removable_below: BTreeMap<(NodeId, Partition), i64>,
}

impl EarlyExpiry {
    /// Updates [`Ledger::expired_below`] after a turn.
    pub(crate) fn settled(
        &mut self,
        stage: &Stage<'_>,
        replicas: &[ReplicaState],
        ledger: &mut Ledger,
    ) {
        if !stage.script.is_cluster() {
            return;
        }
        for replica in replicas {
            let truth = stage.observer.partitions.get(&replica.partition);
            let Some(truth) = truth.filter(|it| ledger.compacted.contains(&it.topic)) else {
                continue;
            };
            self.note_outdated_isr(stage, &truth.topic, replica);
            if replica.leader_epoch.is_some()
                && let Some(own) = self.removable_below.get(&(stage.node, replica.partition))
            {
                let below = ledger.expired_below.entry(replica.partition).or_default();
                *below = *own.max(below);
            }
        }
    }

    fn note_outdated_isr(&mut self, stage: &Stage<'_>, topic: &str, replica: &ReplicaState) {
        let Some(broker) = stage.broker else {
            return;
        };
        let partition = replica.partition;
        let key = (stage.node, partition);
        let is_full = |image: &Image| {
            let assignment = image.partition(Uuid(partition.topic), partition.index);
            assignment.is_some_and(|it| it.isr.len() == it.replicas.len())
        };
        if !is_full(broker.image()) || is_full(stage.observer.image()) {
            self.outdated.remove(&key);
            return;
        }
        let since = *self.outdated.entry(key).or_insert(stage.at);
        let settings = node_config::settings(stage.script, stage.node);
        let layers = broker.image().layers(Some(topic), stage.node, &settings);
        if layers.integer("delete.retention.ms") <= stage.clock.aged(since, since, stage.at) {
            let below = self.removable_below.entry(key).or_default();
            *below = replica.high_watermark.max(*below);
        }
    }
}
