//! The topics that a group subscribes to: the union of the subscriptions its consumers joined with.
//! Also the partitions that its leader has assigned.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_metadata::Image;
use ottla_protocol::Reader;
use ottla_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};

use crate::group::record::{CONSUMER, ClassicGroupMetadata};

/// The topics that a group subscribes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) enum SubscribedTopics {
    /// The group is empty, or its members are not consumers.
    Nothing,
    /// Any topic may be subscribed: no protocol is selected yet, or a subscription cannot be
    /// parsed.
    Anything,
    /// Exactly these topics.
    Topics(BTreeSet<Box<str>>),
}

impl SubscribedTopics {
    /// The union of encoded consumer subscriptions.
    pub(super) fn parse(subscriptions: impl Iterator<Item = Bytes>) -> SubscribedTopics {
        let mut topics = BTreeSet::new();
        for bytes in subscriptions {
            let mut reader = Reader::new(&bytes);
            // Every version starts with the fields of version 0.
            let version = reader.i16();
            let parsed = version.and_then(|_| ConsumerProtocolSubscription::decode(&mut reader, 0));
            let Ok(parsed) = parsed else {
                return SubscribedTopics::Anything;
            };
            for topic in parsed.topics {
                if !topics.contains(&*topic) {
                    topics.insert((*topic).into());
                }
            }
        }
        SubscribedTopics::Topics(topics)
    }

    /// The subscriptions in a group's record.
    pub(in crate::group) fn stored(metadata: Option<&ClassicGroupMetadata>) -> SubscribedTopics {
        let consumers = metadata.filter(|it| &*it.protocol_type == CONSUMER);
        consumers.map_or(SubscribedTopics::Nothing, |metadata| {
            SubscribedTopics::parse(metadata.members.iter().map(|it| it.subscription.clone()))
        })
    }

    /// Whether the group is certainly subscribed to `topic`.
    pub(in crate::group) fn names(&self, topic: &str) -> bool {
        *self != SubscribedTopics::Anything && self.contains(topic)
    }

    /// Whether the group may be subscribed to `topic`.
    pub(in crate::group) fn contains(&self, topic: &str) -> bool {
        match self {
            SubscribedTopics::Nothing => false,
            SubscribedTopics::Anything => true,
            SubscribedTopics::Topics(topics) => topics.contains(topic),
        }
    }
}

/// The highest assigned partition of each topic, or `None` if an assignment cannot be parsed.
pub(in crate::group) fn last_assigned(
    metadata: &ClassicGroupMetadata,
) -> Option<BTreeMap<Cow<'_, str>, i32>> {
    if &*metadata.protocol_type != CONSUMER {
        return None;
    }
    let mut last = BTreeMap::new();
    for member in &metadata.members {
        let mut reader = Reader::of_request(&member.assignment);
        // Every version starts with the fields of version 0.
        reader.i16().ok()?;
        let assignment = ConsumerProtocolAssignment::decode(&mut reader, 0).ok()?;
        for topic in assignment.assigned_partitions {
            let highest = last.entry(topic.topic).or_insert(-1);
            *highest = topic.partitions.into_iter().fold(*highest, i32::max);
        }
    }
    Some(last)
}

/// Whether a subscribed topic has partitions beyond those in the stored assignment.
pub(super) fn has_unassigned(metadata: &ClassicGroupMetadata, image: &Image) -> bool {
    let SubscribedTopics::Topics(names) = SubscribedTopics::stored(Some(metadata)) else {
        return false;
    };
    let Some(last) = last_assigned(metadata) else {
        return false;
    };
    let mut topics = names.iter().filter_map(|name| image.topic_named(name));
    topics.any(|topic| {
        let last = last.get(&*topic.name).copied().unwrap_or(-1);
        i64::from(last) + 1 < topic.partitions.len() as i64
    })
}
