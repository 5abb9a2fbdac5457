//! The topics that a group subscribes to: the union of the subscriptions its consumers joined with.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_protocol::Reader;
use ottla_protocol::messages::ConsumerProtocolSubscription;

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

    /// Whether the group may be subscribed to `topic`.
    pub(in crate::group) fn contains(&self, topic: &str) -> bool {
        match self {
            SubscribedTopics::Nothing => false,
            SubscribedTopics::Anything => true,
            SubscribedTopics::Topics(topics) => topics.contains(topic),
        }
    }
}
