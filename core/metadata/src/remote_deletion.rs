//! The recently deleted topics that may still have objects in the store. A replica that is down
//! during a deletion cannot tell it from a controller's lost metadata, and a replica may never
//! return, so the controller records the deletion. It also records that a topic's tiering was
//! turned off, because its configs can change again before its leaders have reached the store.
//!
//! Kafka has no record for this. Each entry is therefore a config of a topic whose name no real
//! topic can have, which Kafka replays and ignores.

use std::ops::Bound::{Included, Unbounded};

use ottla_protocol::Uuid;
use ottla_protocol::messages::{ConfigRecord, MetadataRecord};

use crate::{Image, Resource, resource_type};

const PREFIX: &str = "deleted/";
const KEY: &str = "remote.deletion";
const UNTIERED_PREFIX: &str = "untiered/";

/// A topic whose tiering was turned off. Its leaders delete its objects unless it is tiered again.
/// The entry stays as long as the topic, because a deposed leader's upload can arrive late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Untiered(pub Uuid);

impl Untiered {
    /// The entry that a resource is, if any.
    pub fn of(resource: &Resource) -> Option<Untiered> {
        let id = resource.name.strip_prefix(UNTIERED_PREFIX)?.parse().ok()?;
        (resource.kind == resource_type::TOPIC).then_some(Untiered(id))
    }

    /// Whether the image has this entry.
    pub fn is_in(self, image: &Image) -> bool {
        image.config(&self.resource()).is_some()
    }

    /// The record that adds or removes this entry.
    pub fn record(self, is_present: bool) -> MetadataRecord<'static> {
        MetadataRecord::Config(ConfigRecord {
            resource_type: resource_type::TOPIC,
            resource_name: self.resource().name.into(),
            name: KEY.into(),
            value: is_present.then(|| "true".into()),
        })
    }

    fn resource(self) -> Resource {
        Resource::topic(&format!("{UNTIERED_PREFIX}{}", self.0))
    }
}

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
