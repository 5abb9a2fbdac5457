//! The subscriptions and assignments that classic consumers embed in JoinGroup and SyncGroup.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::CollectBTree;
use ottla_metadata::Image;
use ottla_protocol::Reader;
use ottla_protocol::messages::consumer_protocol_assignment::TopicPartition;
use ottla_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};

use crate::group::record::{ClassicMember, Partitions, StoredMember};

/// A classic consumer's subscription.
pub(super) struct Subscription {
    pub topics: BTreeSet<Arc<str>>,
    pub rack: Option<Arc<str>>,
    /// The partitions that a cooperative consumer kept while it joined.
    pub owned: Partitions,
}

/// Reads the version. A newer one starts with the fields of the newest known one.
fn version(reader: &mut Reader<'_>) -> Option<i16> {
    let version = reader.i16().ok().filter(|it| *it >= 0)?;
    Some(version.min(ConsumerProtocolAssignment::MAX_VERSION))
}

/// Collects partitions by topic id, and drops those of unknown topics.
fn by_id<'a>(image: &Image, topics: impl Iterator<Item = (&'a str, &'a Vec<i32>)>) -> Partitions {
    let mut all = Partitions::new();
    for (name, partitions) in topics.filter(|it| !it.1.is_empty()) {
        if let Some(topic) = image.topic_named(name) {
            all.entry(topic.id).or_default().extend(partitions);
        }
    }
    all
}

fn subscription(bytes: &[u8]) -> Option<ConsumerProtocolSubscription<'_>> {
    let mut reader = Reader::of_request(bytes);
    let version = version(&mut reader)?;
    ConsumerProtocolSubscription::decode(&mut reader, version).ok()
}

fn assignment(bytes: &[u8]) -> Option<ConsumerProtocolAssignment<'_>> {
    let mut reader = Reader::of_request(bytes);
    let version = version(&mut reader)?;
    ConsumerProtocolAssignment::decode(&mut reader, version).ok()
}

/// Returns `None` if the subscription is malformed.
pub(super) fn decode_subscription(image: &Image, bytes: &[u8]) -> Option<Subscription> {
    let it = subscription(bytes)?;
    let owned = it.owned_partitions.iter();
    Some(Subscription {
        topics: it.topics.iter().map(|it| (**it).into()).collect_btree(),
        rack: it
            .rack_id
            .as_deref()
            .filter(|it| !it.is_empty())
            .map(Into::into),
        owned: by_id(image, owned.map(|it| (&*it.topic, &it.partitions))),
    })
}

/// Returns `None` if the assignment is malformed. A member that was never assigned has no bytes.
pub(super) fn decode_assignment(image: &Image, bytes: &[u8]) -> Option<Partitions> {
    if bytes.is_empty() {
        return Some(Partitions::new());
    }
    let it = assignment(bytes)?;
    let topics = it.assigned_partitions.iter();
    Some(by_id(image, topics.map(|it| (&*it.topic, &it.partitions))))
}

/// Whether the assignor has sent the member data that a consumer group cannot carry. librdkafka
/// only echoes the member's own user data, so nothing is lost; Kafka rejects that too.
pub(super) fn has_assignor_data(member: &StoredMember) -> bool {
    let sent = assignment(&member.assignment).and_then(|it| it.user_data);
    let own = subscription(&member.subscription).and_then(|it| it.user_data);
    sent.is_some_and(|sent| !sent.is_empty() && Some(sent) != own)
}

/// Encodes an assignment in the version of the member's subscription. Deleted topics are omitted.
pub(super) fn encode_assignment(image: &Image, member: &ClassicMember, all: &Partitions) -> Bytes {
    let subscription = member.protocols.first();
    let version = subscription.and_then(|(_, bytes)| version(&mut Reader::new(bytes)));
    let version = version.unwrap_or(0);
    let topics = all.iter().filter_map(|(id, partitions)| {
        Some(TopicPartition {
            topic: (&*image.topic(*id)?.name).into(),
            partitions: partitions.iter().copied().collect(),
        })
    });
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: topics.collect(),
        user_data: None,
    };
    let encoded = ottla_protocol::data(|w| {
        w.i16(version);
        assignment.encode(w, version)
    });
    encoded.expect("topic names are short enough to encode")
}
