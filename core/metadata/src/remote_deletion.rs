//! The recently deleted topics that may still have objects in the store. A replica that is down
//! during a deletion cannot tell it from a controller's lost metadata, and a replica may never
//! return, so the controller records the deletion.
//!
//! Kafka has no record for this. Each entry is therefore a config of a topic whose name no real
//! topic can have, which Kafka replays and ignores.

use std::ops::Bound::{Included, Unbounded};

use ottla_protocol::Uuid;
use ottla_protocol::messages::{ConfigRecord, MetadataRecord};

use crate::{Image, Resource, resource_type};

const PREFIX: &str = "deleted/";
const KEY: &str = "remote.deletion";

/// The deletion of one tiered topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteDeletion {
    /// The topic's id.
    pub topic_id: Uuid,
    /// Its number of partitions.
    pub partitions: i32,
    /// The wall-clock time of the deletion.
    pub deleted_ms: i64,
}

impl RemoteDeletion {
    /// Whether a resource is such an entry.
    pub fn is_entry(resource: &Resource) -> bool {
        resource.kind == resource_type::TOPIC && resource.name.starts_with(PREFIX)
    }

    /// The record that adds this entry.
    pub fn addition(&self) -> MetadataRecord<'static> {
        self.record(Some(format!("{}/{}", self.partitions, self.deleted_ms)))
    }

    /// The record that removes this entry.
    pub fn removal(&self) -> MetadataRecord<'static> {
        self.record(None)
    }

    fn record(&self, value: Option<String>) -> MetadataRecord<'static> {
        MetadataRecord::Config(ConfigRecord {
            resource_type: resource_type::TOPIC,
            resource_name: format!("{PREFIX}{}", self.topic_id).into(),
            name: KEY.into(),
            value: value.map(Into::into),
        })
    }
}

impl Image {
    /// The recently deleted tiered topics.
    pub fn remote_deletions(&self) -> impl Iterator<Item = RemoteDeletion> {
        let from = Included(Resource::topic(PREFIX));
        let entries = self.configs.range((from, Unbounded));
        let entries = entries.take_while(|(resource, _)| RemoteDeletion::is_entry(resource));
        entries.filter_map(|(resource, values)| {
            let (partitions, deleted_ms) = values.get(KEY)?.split_once('/')?;
            Some(RemoteDeletion {
                topic_id: resource.name[PREFIX.len()..].parse().ok()?,
                partitions: partitions.parse().ok()?,
                deleted_ms: deleted_ms.parse().ok()?,
            })
        })
    }
}
