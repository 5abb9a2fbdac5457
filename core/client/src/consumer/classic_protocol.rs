//! Kafka's consumer protocol: the subscriptions and assignments that members of a classic group
//! exchange through the coordinator.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::CollectBTree;
use ottla_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, consumer_protocol_assignment,
    consumer_protocol_subscription,
};
use ottla_protocol::{DecodeError, EncodeError, Reader, Writer};
use ottla_record::crc32c;

use super::assignor::Member;
use crate::cluster::owned;
use crate::offsets::{TopicPartition, by_topic};

/// The newest version. Later versions only append fields.
const VERSION: i16 = 3;

/// Starts the user data of an assignment that Ottla has computed. Other clients ignore the data.
const MAGIC: u32 = u32::from_be_bytes(*b"otl1");

/// One member's share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) partitions: Vec<TopicPartition>,
    /// Whether a follow-up rebalance has to assign withheld partitions.
    pub(super) is_partial: bool,
    /// Present if Ottla has computed the share.
    pub(super) basis: Option<Basis>,
}

/// The inputs from which a share was computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Basis {
    /// The hash of the member's subscription.
    pub(super) subscription: u32,
    /// The number of partitions of all topics of the group.
    pub(super) partitions: u32,
    /// The number of partitions of the member's own topics.
    pub(super) subscribed: u32,
}

pub(super) fn hash(topics: &BTreeSet<Arc<str>>) -> u32 {
    let names: Vec<&str> = topics.iter().map(|it| &**it).collect();
    crc32c(names.join(",").as_bytes())
}

fn versioned(encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) -> Vec<u8> {
    let bytes = ottla_protocol::data(|w| {
        w.i16(VERSION);
        encode(w)
    });
    bytes
        .expect("topic names are short enough to encode")
        .into()
}

pub(super) fn encode_subscription(
    member: &Member,
    rack: Option<&str>,
    is_cooperative: bool,
) -> Vec<u8> {
    let partitions = member.owned.iter().map(|id| (id, id.partition));
    // Java's cooperative assignor read the generation from the user data before version 2.
    // It discards all claims with a lower one, so this must advance only when Java's does.
    let generation = member.synced_generation.to_be_bytes();
    let subscription = ConsumerProtocolSubscription {
        topics: member.topics.iter().map(|it| owned(it)).collect(),
        user_data: is_cooperative.then_some(generation[..].into()),
        owned_partitions: by_topic(partitions, |name, partitions| {
            consumer_protocol_subscription::TopicPartition {
                topic: name.into(),
                partitions,
            }
        }),
        generation_id: member.generation,
        rack_id: rack.map(Into::into),
    };
    versioned(|w| subscription.encode(w, VERSION))
}

/// Returns a member without ids.
pub(super) fn decode_subscription(bytes: &[u8]) -> Result<Member, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?.min(VERSION);
    let it = ConsumerProtocolSubscription::decode(&mut reader, version)?;
    // The user data of both Java's and librdkafka's cooperative assignor ends with the generation.
    let in_user_data = it.user_data.as_deref().and_then(|data| data.last_chunk());
    let topics = it.owned_partitions.iter();
    Ok(Member {
        topics: it
            .topics
            .iter()
            .map(|name| Arc::from(&**name))
            .collect_btree(),
        owned: topics
            .flat_map(|topic| expand(&topic.topic, &topic.partitions))
            .collect(),
        generation: match (version, in_user_data) {
            (..2, Some(bytes)) => i32::from_be_bytes(*bytes),
            _ => it.generation_id,
        },
        ..Member::default()
    })
}

pub(super) fn encode_share(share: &Share) -> Vec<u8> {
    let partitions = share.partitions.iter().map(|id| (id, id.partition));
    let basis = share.basis.unwrap_or_default();
    let words = [
        MAGIC,
        share.is_partial.into(),
        basis.subscription,
        basis.partitions,
        basis.subscribed,
    ];
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: by_topic(partitions, |name, partitions| {
            consumer_protocol_assignment::TopicPartition {
                topic: name.into(),
                partitions,
            }
        }),
        user_data: Some(words.map(u32::to_be_bytes).concat().into()),
    };
    versioned(|w| assignment.encode(w, VERSION))
}

/// Empty input is an empty share: the coordinator sends it to a member that the leader left out.
pub(crate) fn decode_share(bytes: &[u8]) -> Result<Share, DecodeError> {
    if bytes.is_empty() {
        return Ok(Share::default());
    }
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?.min(VERSION);
    let it = ConsumerProtocolAssignment::decode(&mut reader, version)?;
    let (words, _) = it.user_data.as_deref().unwrap_or_default().as_chunks();
    let word = |at: usize| u32::from_be_bytes(words[at]);
    let is_ours = 5 <= words.len() && word(0) == MAGIC;
    let topics = it.assigned_partitions.iter();
    Ok(Share {
        partitions: topics
            .flat_map(|topic| expand(&topic.topic, &topic.partitions))
            .collect(),
        is_partial: is_ours && word(1) == 1,
        basis: is_ours.then(|| Basis {
            subscription: word(2),
            partitions: word(3),
            subscribed: word(4),
        }),
    })
}

fn expand(topic: &str, partitions: &[i32]) -> impl Iterator<Item = TopicPartition> {
    let topic = Arc::<str>::from(topic);
    partitions
        .iter()
        .map(move |index| TopicPartition::new(topic.clone(), *index))
}
