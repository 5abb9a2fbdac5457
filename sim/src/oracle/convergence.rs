//! A replica of a compacted log joins the ISR without any record that was replaced or deleted.
//!
//! It would keep such a record forever if compaction had removed the tombstone while the replica
//! was away. The rule ends once a replica is rolled back, because that may undo a tombstone too.
//! It exempts tombstones that may have expired before a new replica started to copy the log, if
//! that replica had an older directory or the leader changed meanwhile. It also exempts those of a
//! replica that did not learn of a smaller ISR within `delete.retention.ms` (`docs/cluster.md`).

use std::collections::BTreeMap;

use ottla_machine::NodeId;
use ottla_media::Media;
use ottla_metadata::Image;
use ottla_protocol::Uuid;
use ottla_record::Batch;

use super::{Oracle, Scene, Verdict, fired};
use crate::history::{Partition, Seen};
use crate::node_config;
use crate::observer::{ClusterEvent, LogCursor, ReplicaState, StoredBatch};
use crate::on_disk::{self, DECOMPRESSED_LIMIT};
use crate::script::Nanos;

const NAME: &str = "convergence";

/// The offset of each key's newest record and whether that has a value, by the key's hash.
type Newest = BTreeMap<u64, (i64, bool)>;

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Convergence {
    /// The committed records outside transactions.
    committed: BTreeMap<Partition, Newest>,
    /// Since when a replica has wrongly believed that the ISR has all replicas.
    outdated: BTreeMap<(NodeId, Partition), Nanos>,
    /// The offset below which such a replica may have removed tombstones.
    expired_below: BTreeMap<Partition, i64>,
}

impl Oracle for Convergence {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            _ if scene.ledger.rolled_back => {}
            Seen::Cluster(ClusterEvent::Committed(partition, batches)) => {
                let topic = &scene.observer.partitions[partition].topic;
                if scene.script.is_cluster() && scene.ledger.compacted.contains(topic) {
                    let plain = batches.iter().filter(|it| !it.header.is_transactional());
                    let newest = self.committed.entry(*partition).or_default();
                    plain.for_each(|batch| add(newest, scene.media, batch));
                }
            }
            Seen::Cluster(ClusterEvent::PartitionChanged {
                partition,
                before: Some(before),
                after,
            }) => {
                let mut admitted = after.isr.iter().filter(|id| !before.isr.contains(id));
                return admitted.try_for_each(|id| self.check(scene, *id, *partition));
            }
            _ => {}
        }
        Ok(())
    }

    fn settled(&mut self, scene: &Scene<'_>, replicas: &[ReplicaState]) -> Verdict {
        for replica in replicas {
            if self.committed.contains_key(&replica.partition) {
                self.note_outdated_isr(scene, replica);
            }
        }
        Ok(())
    }
}

impl Convergence {
    fn note_outdated_isr(&mut self, scene: &Scene<'_>, replica: &ReplicaState) {
        let (node, partition) = (scene.node, replica.partition);
        let (Some(broker), Some(truth)) = (scene.broker, scene.observer.partitions.get(&partition))
        else {
            return;
        };
        let is_full = |image: &Image| {
            let assignment = image.partition(Uuid(partition.topic), partition.index);
            assignment.is_some_and(|it| it.isr.len() == it.replicas.len())
        };
        if !is_full(broker.image()) || is_full(scene.observer.image()) {
            self.outdated.remove(&(node, partition));
            return;
        }
        let since = *self.outdated.entry((node, partition)).or_insert(scene.at);
        let settings = node_config::settings(scene.script, node);
        let layers = broker.image().layers(Some(&truth.topic), node, &settings);
        if layers.integer("delete.retention.ms") <= scene.clock.aged(since, since, scene.at) {
            let below = self.expired_below.entry(partition).or_default();
            *below = replica.high_watermark.max(*below);
        }
    }

    fn check(&self, scene: &Scene<'_>, node: NodeId, partition: Partition) -> Verdict {
        let truth = scene
            .observer
            .partitions
            .get(&partition)
            .filter(|it| !it.unclean);
        let (Some(truth), Some(committed)) = (truth, self.committed.get(&partition)) else {
            return Ok(());
        };
        let (media, dir, mut own) = (scene.view(node).media, &truth.log.dir, Newest::new());
        for batch in LogCursor::default().read(media, dir, truth.log.end()) {
            add(&mut own, media, &batch);
        }
        for (key, (offset, has_value)) in own {
            if let Some((newer, _)) = committed.get(&key)
                && has_value
                && *newer >= truth.missed_below
                && self
                    .expired_below
                    .get(&partition)
                    .is_none_or(|it| it <= newer)
                && (truth.highest_start..*newer).contains(&offset)
            {
                return fired(
                    NAME,
                    format!(
                        "{dir}: node {node} has record {offset}, but not {newer}, which replaced it"
                    ),
                );
            }
        }
        Ok(())
    }
}

fn add(newest: &mut Newest, media: &Media, stored: &StoredBatch) {
    let bytes = stored.bytes(media);
    let records = Batch::parse(&bytes)
        .ok()
        .and_then(|it| it.records(DECOMPRESSED_LIMIT).ok());
    for record in records.iter().flat_map(|it| it.iter().flatten()) {
        if let Some(key) = record.key.filter(|_| !stored.header.is_control()) {
            let entry = (stored.header.offset_of(&record), record.value.is_some());
            newest.insert(on_disk::hash(key), entry);
        }
    }
}
