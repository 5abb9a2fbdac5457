//! Records the [`Feature`]s that a run exercises on each partition of a client's topic. It checks
//! nothing.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::NodeId;

use super::storage::tiered;
use super::{Scene, fetch_offset};
use crate::history::consumer_and_streams::is_modern;
use crate::history::groups::{GroupRequest, GroupResponse};
use crate::history::ledger::requested;
use crate::history::pairs::{Feature, Pairs};
use crate::history::share::ShareResponse;
use crate::history::{Death, Fetched, Named, Partition, Reply, Request, Seen, SentRequest};
use crate::readers::observer::{Assignment, ClusterEvent, ReplicaState, StoredBatch};
use crate::script::topology::index;

/// A replica after its last turn.
#[derive(Clone, Copy, Debug)]
struct LastState {
    life: u32,
    dir: usize,
    offsets: ReplicaState,
}

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub(super) struct Exercised {
    /// Only partitions with committed records have an entry.
    features: BTreeMap<Partition, BTreeSet<Feature>>,
    replicas: BTreeMap<(NodeId, Partition), LastState>,
    /// The offsets of the committed transaction markers.
    markers: BTreeSet<(Partition, i64)>,
    /// The nodes whose last process has crashed.
    crashed: BTreeSet<NodeId>,
}

impl Exercised {
    pub(super) fn pairs(&self) -> Pairs {
        Pairs::of_run(self.features.values())
    }

    fn note(&mut self, partition: Partition, feature: Feature) {
        if let Some(features) = self.features.get_mut(&partition) {
            features.insert(feature);
        }
    }

    fn note_named(&mut self, scene: &Scene<'_>, named: &Named, feature: Feature) {
        // Older responses have no topic id.
        if let Some(topic) = scene.observer.image().topic_named(&named.topic) {
            self.note(Partition::new(topic.id.0, named.index), feature);
        }
    }

    pub(super) fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) {
        match seen {
            Seen::Cluster(ClusterEvent::Committed(partition, batches)) => {
                self.on_committed(scene, *partition, batches);
            }
            Seen::Cluster(ClusterEvent::PartitionChanged(partition, Some(before), after)) => {
                self.on_changed(scene, *partition, before, after)
            }
            Seen::Responded(sent, reply) => self.on_response(scene, sent, reply),
            Seen::Died { how, .. } => match how {
                Death::Stopped { clean: true } => _ = self.crashed.remove(&scene.node),
                _ => _ = self.crashed.insert(scene.node),
            },
            Seen::DiskLost => {
                let loss = scene.observer.losses[index(scene.node)];
                if let Some(partition) = loss.and_then(|it| it.of_replica) {
                    self.note(partition, Feature::Corruption);
                }
            }
            Seen::Over => self.on_over(scene),
            _ => {}
        }
    }

    fn on_committed(&mut self, scene: &Scene<'_>, partition: Partition, batches: &[StoredBatch]) {
        let Some(truth) = scene.truth(partition) else {
            return;
        };
        if truth.topic.starts_with("__") {
            return;
        }
        self.features.entry(partition).or_default();
        for marker in batches.iter().filter(|it| it.header.is_control()) {
            self.markers.insert((partition, marker.header.base_offset));
            match marker.commits(scene.media) {
                true => self.note(partition, Feature::Commit),
                false => self.note(partition, Feature::Abort),
            }
        }
        let may_be_relaxed = scene.ledger.has_topic_durability || !scene.script.flushes_on_ack();
        let is_relaxed = || {
            let replica = scene.replica(scene.node, partition);
            replica.is_some_and(|it| !it.flush_on_ack)
        };
        if may_be_relaxed && is_relaxed() {
            self.note(partition, Feature::RelaxedDurability);
        }
    }

    fn on_changed(
        &mut self,
        scene: &Scene<'_>,
        partition: Partition,
        before: &Assignment,
        after: &Assignment,
    ) {
        if before.replicas.len() != after.replicas.len() {
            self.note(partition, Feature::Reassignment);
        }
        if scene.script.is_cluster() && after.has_leader() && before.leader != after.leader {
            self.note(partition, Feature::LeaderChange);
        }
        if scene.truth(partition).is_some_and(|it| it.unclean) {
            self.note(partition, Feature::UncleanElection);
        }
    }

    fn on_response(&mut self, scene: &Scene<'_>, sent: &SentRequest, reply: &Reply) {
        match (&sent.body, reply) {
            (_, Reply::Fetch { parts, .. }) => {
                for (named, fetched) in parts {
                    self.on_fetched(scene, sent, named, fetched);
                }
            }
            (
                Request::Produce {
                    parts: batches,
                    again: Some(_),
                    ..
                },
                Reply::Produce { parts },
            ) => {
                for (named, _) in parts.iter().filter(|(_, it)| it.error == 0) {
                    if requested(batches, named).is_some_and(|it| it.producer.is_some()) {
                        self.note_named(scene, named, Feature::IdempotentRetry);
                    }
                }
            }
            (_, Reply::DeleteRecords { parts }) => {
                for (named, start, error) in parts {
                    if *error == 0 && *start > 0 {
                        self.note_named(scene, named, Feature::DeleteRecords);
                    }
                }
            }
            (
                Request::Group(GroupRequest::Commit { who, .. }),
                Reply::Group(GroupResponse::Commit { parts }),
            ) if !who.member.is_empty() => {
                let feature = match is_modern(scene.script, &who.group) {
                    true => Feature::ConsumerGroup,
                    false => Feature::ClassicGroup,
                };
                for (named, _) in parts.iter().filter(|(_, error)| *error == 0) {
                    self.note_named(scene, named, feature);
                }
            }
            (_, Reply::Share(ShareResponse::Session { parts, .. })) => {
                for delivery in parts {
                    if let Some((offset, _)) = delivery.offsets().next() {
                        self.note(delivery.partition, Feature::ShareGroup);
                        self.on_read(sent.node, delivery.partition, offset);
                    }
                }
            }
            _ => {}
        }
    }

    fn on_fetched(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        named: &Named,
        fetched: &Fetched,
    ) {
        let (Some(partition), Some(first)) =
            (scene.ledger.unambiguous(named), fetched.batches.first())
        else {
            return;
        };
        self.on_read(sent.node, partition, first.last_offset);
        if sent.reads_committed() {
            self.note(partition, Feature::ReadCommitted);
        }
        if !scene.compacted(named) {
            return;
        }
        let mut next = fetch_offset(sent, named).unwrap_or(first.base_offset);
        for batch in scene.intact(sent, named, fetched) {
            let gap = (partition, next)..(partition, batch.base_offset.max(next));
            if self.markers.range(gap).next().is_some() {
                self.note(partition, Feature::ExpiredMarker);
            }
            let is_full = batch.base_offset + batch.records.len() as i64 > batch.last_offset;
            if next < batch.base_offset || !is_full {
                self.note(partition, Feature::Compaction);
            }
            next = batch.last_offset + 1;
        }
    }

    fn on_read(&mut self, node: NodeId, partition: Partition, offset: i64) {
        let replica = self.replicas.get(&(node, partition)).map(|it| it.offsets);
        if replica.is_some_and(|it| (it.log_start..it.local_start).contains(&offset)) {
            self.note(partition, Feature::RemoteRead);
        }
    }

    fn on_over(&mut self, scene: &Scene<'_>) {
        let store = &scene.observer.store;
        for dir in BTreeSet::from_iter(&store.changes) {
            let has_segments = store.manifest(dir).is_some_and(|it| it.end().0 > 0);
            if let Some(partition) = tiered::partition_of(dir).filter(|_| has_segments) {
                self.note(partition, Feature::Upload);
            }
        }
        for (partition, features) in &mut self.features {
            if scene.truth(*partition).is_none() {
                features.insert(Feature::TopicDeletion);
            }
        }
    }

    pub(super) fn settled(&mut self, scene: &Scene<'_>, replicas: &[ReplicaState]) {
        for replica in replicas {
            if self.features.contains_key(&replica.partition) {
                self.on_replica(scene, replica);
            }
        }
    }

    fn on_replica(&mut self, scene: &Scene<'_>, replica: &ReplicaState) {
        let partition = replica.partition;
        let Some(truth) = scene.truth(partition) else {
            return;
        };
        let state = LastState {
            life: scene.life,
            dir: scene.media.dir_of(&truth.log.dir),
            offsets: *replica,
        };
        if replica.log_start < replica.local_start && scene.script.store.is_some() {
            self.note(partition, Feature::Upload);
        }
        let Some(last) = self.replicas.insert((scene.node, partition), state) else {
            return;
        };
        if last.life != state.life {
            if self.crashed.contains(&scene.node) && replica.assigned > 0 {
                self.note(partition, Feature::Recovery);
            }
            return;
        }
        // A replica that was removed and added again is empty at first.
        let keeps_records = last.offsets.assigned > 0 && replica.assigned > 0;
        if keeps_records && last.dir != state.dir {
            self.note(partition, Feature::DirectoryMove);
        }
        if keeps_records && replica.assigned < last.offsets.assigned {
            self.note(partition, Feature::Truncation);
        }
        if replica.leader_epoch.is_some()
            && last.offsets.log_start < replica.log_start
            && scene.given_up(partition) < replica.log_start
        {
            self.note(partition, Feature::Retention);
        }
    }
}
