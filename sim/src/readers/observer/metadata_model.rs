//! A second implementation of the metadata records' meaning, written from Kafka's `MetadataDelta`
//! and `PartitionRegistration`.
//!
//! The oracles compare nodes with images that the production code builds, which would hide a bug in
//! that code. Each of those images must therefore equal this model. The `security` oracle has its
//! own model of ACLs, credentials and quotas.

use std::collections::BTreeMap;
use std::fmt::Debug;

use ottla_machine::NodeId;
use ottla_metadata::Image;
use ottla_metadata::resource_type::TOPIC;
use ottla_protocol::Uuid;
use ottla_protocol::messages::{MetadataRecord, PartitionChangeRecord, PartitionRecord};

/// The `leader` of a PartitionChangeRecord that keeps the leader.
const NO_LEADER_CHANGE: i32 = -2;

/// The metadata after the records that were applied.
#[derive(Clone, Default)]
pub(super) struct MetadataModel {
    state: State,
    /// The state before the open metadata transaction.
    before_transaction: Option<State>,
}

#[derive(Clone, Default)]
struct State {
    features: BTreeMap<String, i16>,
    /// Each broker's epoch, and whether it is fenced and in controlled shutdown.
    brokers: BTreeMap<i32, (i64, bool, bool)>,
    topics: BTreeMap<Uuid, String>,
    partitions: BTreeMap<(Uuid, i32), PartitionRecord>,
    /// The values by resource type, resource name and config name.
    configs: BTreeMap<(i8, String, String), String>,
    next_producer_id: i64,
}

impl MetadataModel {
    /// Applies a record that the production code has accepted.
    pub(super) fn apply(&mut self, record: MetadataRecord<'_>) {
        match record {
            MetadataRecord::BeginTransaction(_) => {
                self.before_transaction = Some(self.state.clone());
            }
            MetadataRecord::EndTransaction(_) => self.before_transaction = None,
            MetadataRecord::AbortTransaction(_) => {
                self.state = self.before_transaction.take().unwrap_or_default();
            }
            record => self.state.apply(record),
        }
    }

    /// Returns the first difference from an image of the same records.
    pub(super) fn compare(&self, image: &Image) -> Result<(), String> {
        let state = self.before_transaction.as_ref().unwrap_or(&self.state);
        let features = state.features.iter().map(|(name, it)| (&**name, *it));
        same(image.features(), features)?;
        let brokers = image.brokers();
        let brokers = brokers.map(|it| (it.id.0, (it.epoch, it.fenced, it.in_controlled_shutdown)));
        same(brokers, state.brokers.iter().map(|(id, it)| (*id, *it)))?;
        let configs = image.configs().flat_map(|(of, values)| {
            let values = values.iter();
            values.map(move |(name, value)| (of.kind, &of.name, name, value))
        });
        let modeled = state.configs.iter();
        same(configs, modeled.map(|(of, it)| (of.0, &of.1, &of.2, it)))?;
        let counts = image.topics().map(|it| it.partitions.len());
        let totals = [image.topic_count(), counts.sum()];
        same(totals, [state.topics.len(), state.partitions.len()])?;
        for ((id, index), modeled) in &state.partitions {
            let name = image.topic(*id).map(|it| &*it.name);
            same(name, state.topics.get(id).map(|it| &**it))?;
            let held = image.partition(*id, *index);
            if !held.is_some_and(|held| is_same_partition(held, modeled)) {
                return Err(format!("the image has {held:?}, not {modeled:?}"));
            }
        }
        same([image.next_producer_id()], [state.next_producer_id])
    }
}

impl State {
    fn apply(&mut self, record: MetadataRecord<'_>) {
        use MetadataRecord as R;
        match record {
            R::FeatureLevel(it) if it.feature_level == 0 => _ = self.features.remove(&*it.name),
            R::FeatureLevel(it) => _ = self.features.insert(it.name.into(), it.feature_level),
            R::RegisterBroker(it) => {
                let broker = (it.broker_epoch, it.fenced, it.in_controlled_shutdown);
                self.brokers.insert(it.broker_id, broker);
            }
            R::UnregisterBroker(it) => _ = self.brokers.remove(&it.broker_id),
            R::FenceBroker(it) => self.brokers.entry(it.id).or_default().1 = true,
            R::UnfenceBroker(it) => self.brokers.entry(it.id).or_default().1 = false,
            R::BrokerRegistrationChange(it) => {
                let (_, is_fenced, is_leaving) = self.brokers.entry(it.broker_id).or_default();
                *is_fenced = it.fenced == 1 || *is_fenced && it.fenced == 0;
                *is_leaving |= it.in_controlled_shutdown == 1;
            }
            R::Topic(it) => _ = self.topics.insert(it.topic_id, it.name.into()),
            R::RemoveTopic(it) => {
                let name = self.topics.remove(&it.topic_id).unwrap_or_default();
                self.partitions.retain(|(id, _), _| *id != it.topic_id);
                self.configs.retain(|of, _| (of.0, &of.1) != (TOPIC, &name));
            }
            R::Partition(it) => _ = self.partitions.insert((it.topic_id, it.partition_id), it),
            R::PartitionChange(it) => {
                let partition = self.partitions.entry((it.topic_id, it.partition_id));
                merge(partition.or_default(), it);
            }
            R::ClearElr(it) => self.clear_elr(&it.topic_name),
            R::Config(it) => {
                let key = (it.resource_type, it.resource_name.into(), it.name.into());
                match it.value {
                    Some(value) => self.configs.insert(key, value.into()),
                    None => self.configs.remove(&key),
                };
            }
            R::ProducerIds(it) => self.next_producer_id = it.next_producer_id,
            _ => {}
        }
    }

    /// The empty name means all topics.
    fn clear_elr(&mut self, topic: &str) {
        for ((id, _), partition) in &mut self.partitions {
            if topic.is_empty() || self.topics[id] == topic {
                let elr = partition.eligible_leader_replicas.take();
                let lists = [elr, partition.last_known_elr.take()];
                let had_any = lists.iter().flatten().any(|it| !it.is_empty());
                partition.partition_epoch += i32::from(had_any);
            }
        }
    }
}

fn merge(partition: &mut PartitionRecord, change: PartitionChangeRecord) {
    fn replace<T>(field: &mut T, new: Option<T>) {
        new.into_iter().for_each(|new| *field = new);
    }
    replace(&mut partition.replicas, change.replicas);
    replace(&mut partition.directories, change.directories);
    replace(&mut partition.isr, change.isr);
    replace(&mut partition.adding_replicas, change.adding_replicas);
    replace(&mut partition.removing_replicas, change.removing_replicas);
    let elr = change.eligible_leader_replicas.map(Some);
    replace(&mut partition.eligible_leader_replicas, elr);
    let last_known = change.last_known_elr.map(Some);
    replace(&mut partition.last_known_elr, last_known);
    let recovery_state = Some(change.leader_recovery_state).filter(|it| *it >= 0);
    replace(&mut partition.leader_recovery_state, recovery_state);
    if change.leader != NO_LEADER_CHANGE {
        partition.leader = change.leader;
        partition.leader_epoch += 1;
    }
    partition.partition_epoch += 1;
}

fn is_same_partition(held: &ottla_metadata::Partition, modeled: &PartitionRecord) -> bool {
    let lists = [
        (&held.replicas, Some(&modeled.replicas)),
        (&held.isr, Some(&modeled.isr)),
        (&held.adding, Some(&modeled.adding_replicas)),
        (&held.removing, Some(&modeled.removing_replicas)),
        (&held.elr, modeled.eligible_leader_replicas.as_ref()),
        (&held.last_known_elr, modeled.last_known_elr.as_ref()),
    ];
    let is_same = |(held, modeled): &(&Vec<NodeId>, Option<&Vec<i32>>)| {
        let ids = held.iter().map(|node| &node.0);
        ids.eq(modeled.iter().copied().flatten())
    };
    lists.iter().all(is_same)
        && (held.leader.0, held.leader_epoch.0) == (modeled.leader, modeled.leader_epoch)
        && held.partition_epoch == modeled.partition_epoch
        && held.recovery_state.code() == modeled.leader_recovery_state
        && held.directories == modeled.directories
}

fn same<T: PartialEq + Debug>(
    held: impl IntoIterator<Item = T>,
    modeled: impl IntoIterator<Item = T>,
) -> Result<(), String> {
    let (mut held, mut modeled) = (held.into_iter(), modeled.into_iter());
    loop {
        match (held.next(), modeled.next()) {
            (None, None) => return Ok(()),
            (held, modeled) if held == modeled => {}
            (held, modeled) => return Err(format!("the image has {held:?}, not {modeled:?}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::{LeaderEpoch, Offset};
    use ottla_metadata::{ImageBuilder, levels};
    use ottla_protocol::messages::TopicRecord;

    use super::*;

    #[test]
    fn image_that_misses_a_partition_change_differs() {
        let (mut model, mut builder) = (MetadataModel::default(), ImageBuilder::new());
        let (name, topic_id) = ("t".into(), Uuid([7; 16]));
        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1],
            directories: vec![Uuid::ONE],
            isr: vec![1],
            leader: 1,
            ..PartitionRecord::default()
        };
        let change = PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            leader: 1,
            ..PartitionChangeRecord::default()
        };
        let records = [
            MetadataRecord::Topic(TopicRecord { name, topic_id }),
            MetadataRecord::Partition(partition),
            MetadataRecord::PartitionChange(change),
        ];
        for (offset, record) in (0..).zip(records) {
            let value = levels::value(record.clone(), 0).unwrap();
            model.apply(record);
            assert!(model.compare(builder.image()).is_err());
            let applied = builder.apply(Offset(offset), LeaderEpoch(1), &value);
            assert_eq!((applied, model.compare(builder.image())), (Ok(()), Ok(())));
        }
    }
}
