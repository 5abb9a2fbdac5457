//! The leader epochs at which partitions start. A running consumer identifies its position by topic
//! name, offset and leader epoch. A topic therefore starts above all epochs of its predecessors:
//! the consumer then detects a truncation (KIP-320), and reads a recreated topic from its start.
//!
//! Kafka has no record for this. Each entry is therefore a config of a topic whose name no real
//! topic can have, which Kafka replays and ignores.

use ottla_machine::LeaderEpoch;
use ottla_protocol::Uuid;
use ottla_protocol::messages::{ConfigRecord, MetadataRecord};

use crate::{Image, Resource, resource_type};

/// Names share this many entries, so that deleted topics do not accumulate. A single entry would
/// affect every topic, and some tools commit offsets with the constant leader epoch 0.
const NAME_BUCKETS: u32 = 1 << 14;
const KEY: &str = "leader.epoch";

/// The leader epoch at which the first `partitions` partitions of a topic have started. The others
/// have started at 0, because a controller of Kafka or of an earlier release has added them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirstEpoch {
    /// The epoch, which is above 0.
    pub epoch: LeaderEpoch,
    /// The number of partitions.
    pub partitions: i32,
}

impl FirstEpoch {
    /// The record that stores or removes a topic's entry.
    pub fn record(topic: Uuid, entry: Option<FirstEpoch>) -> MetadataRecord<'static> {
        let value = entry.map(|it| format!("{}/{}", it.epoch.0, it.partitions));
        record(entry_name(topic), value)
    }

    /// The record that sets [`Image::unused_leader_epoch`].
    pub fn unused_record(name: &str, epoch: LeaderEpoch) -> MetadataRecord<'static> {
        record(bucket_name(name), Some(epoch.0.to_string()))
    }
}

impl Image {
    /// A leader epoch above those of all deleted topics with this name.
    pub fn unused_leader_epoch(&self, name: &str) -> LeaderEpoch {
        let stored = self.epoch_entry(&bucket_name(name));
        LeaderEpoch(stored.and_then(|it| it.parse().ok()).unwrap_or(0))
    }

    /// A topic's entry, unless all its partitions have started at 0.
    pub fn first_epoch(&self, topic: Uuid) -> Option<FirstEpoch> {
        let (epoch, partitions) = self.epoch_entry(&entry_name(topic))?.split_once('/')?;
        Some(FirstEpoch {
            epoch: LeaderEpoch(epoch.parse().ok()?),
            partitions: partitions.parse().ok()?,
        })
    }

    /// The leader epoch at which a partition has started. Any election ends it.
    pub fn first_epoch_of(&self, topic: Uuid, index: i32) -> LeaderEpoch {
        let entry = self.first_epoch(topic).filter(|it| index < it.partitions);
        entry.map_or(LeaderEpoch(0), |it| it.epoch)
    }

    fn epoch_entry(&self, name: &str) -> Option<&String> {
        self.config(&Resource::topic(name))?.get(KEY)
    }
}

/// The hash is stored, so it must never change. It is Java's `String.hashCode`.
fn bucket_name(name: &str) -> String {
    let step = |hash: u32, byte: u8| hash.wrapping_mul(31).wrapping_add(byte.into());
    format!(
        "unused-epochs/{}",
        name.bytes().fold(0, step) % NAME_BUCKETS
    )
}

fn entry_name(topic: Uuid) -> String {
    format!("epochs/{topic}")
}

fn record(name: String, value: Option<String>) -> MetadataRecord<'static> {
    MetadataRecord::Config(ConfigRecord {
        resource_type: resource_type::TOPIC,
        resource_name: name.into(),
        name: KEY.into(),
        value: value.map(Into::into),
    })
}
