//! Ottla's replication defaults must never replace a value that somebody chose, but Kafka's records
//! do not show where a value came from. These entries do.
//!
//! Each is a config of a topic whose name no real topic can have. Kafka and earlier releases store
//! it unread, and no tool that copies a topic's configs sees it.

use ottla_metadata::{Image, Resource};
use ottla_protocol::Uuid;
use ottla_protocol::messages::{ConfigRecord, MetadataRecord};

use crate::draft::Draft;

const FACTOR: &str = "replication.factor.origin";
const OVERRIDDEN_MIN_ISR: &str = "overridden.min.insync.replicas";

/// Where a topic's replication factor came from. It is unknown for a topic of Kafka or of an
/// earlier release, and is not stored for one that starts with three replicas or more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The controller counted the brokers, and adds replicas when more arrive.
    Automatic,
    /// A request or a setting specified it.
    Chosen,
}

impl Origin {
    fn name(self) -> &'static str {
        match self {
            Origin::Automatic => "automatic",
            Origin::Chosen => "chosen",
        }
    }
}

/// The origin of a topic's replication factor, if it is known.
pub(crate) fn origin(image: &Image, topic: Uuid) -> Option<Origin> {
    let stored = image.config(&topic_entry(topic))?.get(FACTOR)?;
    let mut origins = [Origin::Automatic, Origin::Chosen].into_iter();
    origins.find(|it| it.name() == stored)
}

/// Stores the origin of a topic's replication factor. `None` removes the entry.
pub(crate) fn set_origin(draft: &mut Draft, topic: Uuid, new: Option<Origin>) {
    if origin(draft.image(), topic) != new {
        write(draft, topic_entry(topic), FACTOR, new.map(Origin::name));
    }
}

/// If a request has set the cluster's `min.insync.replicas`: the value that the controller's file
/// had at that time, or 0 if it had none.
pub(crate) fn overridden_min_isr(image: &Image) -> Option<i64> {
    let entry = image.config(&cluster_entry())?;
    entry.get(OVERRIDDEN_MIN_ISR)?.parse().ok()
}

/// Records that a request has set the cluster's `min.insync.replicas`, in spite of `configured`.
pub(crate) fn override_min_isr(draft: &mut Draft, configured: Option<&str>) {
    let value = configured.or(Some("0"));
    write(draft, cluster_entry(), OVERRIDDEN_MIN_ISR, value);
}

fn topic_entry(topic: Uuid) -> Resource {
    Resource::topic(&format!("replication/{topic}"))
}

fn cluster_entry() -> Resource {
    Resource::topic("replication/cluster")
}

fn write(draft: &mut Draft, entry: Resource, name: &str, value: Option<&str>) {
    draft.push(MetadataRecord::Config(ConfigRecord {
        resource_type: entry.kind,
        resource_name: entry.name.into(),
        name: name.into(),
        value: value.map(Into::into),
    }));
}
