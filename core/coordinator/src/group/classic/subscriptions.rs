//! The topics that a group subscribes to: the union of the subscriptions its consumers joined with.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_protocol::Reader;
use ottla_protocol::messages::ConsumerProtocolSubscription;

use crate::group::record::{CONSUMER, ClassicGroupMetadata};

/// Which topics somebody reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) enum SubscribedTopics {
    /// None: nobody is there, or they are no consumers.
    Nothing,
    /// Any: consumers have not said which, or not in words that are known.
    Anything,
    /// These.
    Topics(BTreeSet<Box<str>>),
}

impl SubscribedTopics {
    /// What consumers have said.
    pub(super) fn parse(subscriptions: impl Iterator<Item = Bytes>) -> SubscribedTopics {
        let mut topics = BTreeSet::new();
        for bytes in subscriptions {
            let mut reader = Reader::new(&bytes);
            // Every version begins as version 0 does.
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

    /// What the record of a group says, of which nobody has been heard yet.
    pub(in crate::group) fn stored(metadata: Option<&ClassicGroupMetadata>) -> SubscribedTopics {
        let consumers = metadata.filter(|it| &*it.protocol_type == CONSUMER);
        consumers.map_or(SubscribedTopics::Nothing, |metadata| {
            SubscribedTopics::parse(metadata.members.iter().map(|it| it.subscription.clone()))
        })
    }

    /// Whether somebody reads this topic.
    pub(in crate::group) fn contains(&self, topic: &str) -> bool {
        match self {
            SubscribedTopics::Nothing => false,
            SubscribedTopics::Anything => true,
            SubscribedTopics::Topics(topics) => topics.contains(topic),
        }
    }
}
