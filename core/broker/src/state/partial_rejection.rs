//! Rejects one topic of a request and serves the rest. It produces the request without that topic,
//! and the topic's entry for the response.
//!
//! These APIs' responses have one topic array, followed only by numbers. The rejected entry is
//! inserted at the front of that array, so the response need not be parsed or copied.
//!
//! - Fixed prefix: all responses to one request have the same number of bytes before that array.

use bytes::Bytes;
use ottla_machine::{Part, Parts};
use ottla_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, FetchRequest,
    ListOffsetsRequest, MetadataRequest, OffsetCommitRequest, OffsetForLeaderEpochRequest,
    ProduceRequest, TxnOffsetCommitRequest,
};
use ottla_protocol::{ApiKey, Reader, Uuid, Writer};

use crate::network::connection::Reply;

/// Selects the topics to keep, by name (empty if absent) or id (zero if absent).
type Stays<'a> = &'a dyn Fn(&str, Uuid) -> bool;

/// Re-encodes a request with only the selected topics, and returns their number. Returns `None` if
/// the API has no per-topic results.
pub(crate) fn with_topics(
    key: ApiKey,
    version: i16,
    body: &[u8],
    stays: Stays<'_>,
) -> Option<(Bytes, usize)> {
    let (mut w, r) = (Writer::new(), &mut Reader::of_request(body));
    macro_rules! filter_topics {
        ($request:ident, $name:ident $(, $id:ident)?) => {{
            let mut request = $request::decode(r, version).ok()?;
            request.topics.retain(|it| stays(&it.$name, filter_topics!(@ it $($id)?)));
            request.encode(&mut w, version).ok()?;
            request.topics.len()
        }};
        (@ $it:ident $id:ident) => { $it.$id };
        (@ $it:ident) => { Uuid::ZERO };
    }
    let left = match key {
        ApiKey::Produce => {
            let mut request = ProduceRequest::decode(r, version).ok()?;
            request.topic_data.retain(|it| stays(&it.name, it.topic_id));
            request.encode(&mut w, version).ok()?;
            request.topic_data.len()
        }
        ApiKey::Fetch => {
            let mut request = FetchRequest::decode(r, version).ok()?;
            request.topics.retain(|it| stays(&it.topic, it.topic_id));
            // An error must not wait for the records of other topics.
            request.min_bytes = 0;
            request.encode(&mut w, version).ok()?;
            request.topics.len()
        }
        // In version 0, an empty list means all topics.
        ApiKey::Metadata if version > 0 => {
            let mut request = MetadataRequest::decode(r, version).ok()?;
            let topics = request.topics.as_mut()?;
            topics.retain(|it| stays(it.name.as_deref().unwrap_or_default(), it.topic_id));
            let left = topics.len();
            request.encode(&mut w, version).ok()?;
            left
        }
        ApiKey::ListOffsets => filter_topics!(ListOffsetsRequest, name),
        ApiKey::OffsetCommit => filter_topics!(OffsetCommitRequest, name, topic_id),
        ApiKey::TxnOffsetCommit => filter_topics!(TxnOffsetCommitRequest, name, topic_id),
        ApiKey::OffsetForLeaderEpoch => filter_topics!(OffsetForLeaderEpochRequest, topic),
        ApiKey::DeleteRecords => filter_topics!(DeleteRecordsRequest, name),
        ApiKey::CreateTopics => filter_topics!(CreateTopicsRequest, name),
        ApiKey::CreatePartitions => filter_topics!(CreatePartitionsRequest, name),
        _ => return None,
    };
    Some((w.finish().0, left))
}

/// The number of bytes after the topic array of a response.
fn tail(key: ApiKey, version: i16) -> usize {
    let numbers = match (key, version) {
        (ApiKey::Produce, _) | (ApiKey::Metadata, 8..=10) => 4,
        (ApiKey::Metadata, 13..) => 2,
        _ => 0,
    };
    numbers + usize::from(version >= key.first_flexible())
}

/// The encoded response entries of the rejected topics.
#[derive(Clone, Debug)]
pub(crate) struct RejectedTopics {
    /// The position of the topic array in the response.
    at: usize,
    flexible: bool,
    topics: u32,
    bytes: Bytes,
}

impl RejectedTopics {
    /// `refusal` is the complete response that rejects these topics, and `nothing` the response to
    /// a request without topics.
    pub fn new(
        key: ApiKey,
        version: i16,
        refusal: &Bytes,
        nothing: &Bytes,
        topics: usize,
    ) -> Option<RejectedTopics> {
        let (flexible, tail) = (version >= key.first_flexible(), tail(key, version));
        let at = nothing.len().checked_sub(tail + count(0, flexible).len())?;
        let topics = u32::try_from(topics).ok()?;
        let from = at + count(topics, flexible).len();
        let to = refusal.len().checked_sub(tail)?;
        Some(RejectedTopics {
            at,
            flexible,
            topics,
            bytes: (from <= to).then(|| refusal.slice(from..to))?,
        })
    }

    /// Adds the rejected topics to the response for the other ones.
    pub fn merge_into(&self, reply: Reply) -> Reply {
        let Reply::Parts(parts) = reply else {
            return reply;
        };
        let mut parts = parts.0.into_iter();
        let Some(Part::Bytes(first)) = parts.next() else {
            unreachable!("a response starts with its length");
        };
        let mut reader = Reader::new(&first[self.at..]);
        let others = match self.flexible {
            true => reader.uvarint().map(|count| count.saturating_sub(1)),
            false => reader.i32().map(|count| count.max(0) as u32),
        };
        let others = others.expect("the topic array is at the same position in every response");
        let rest = self.at + reader.position();
        let mut all = Parts::default();
        all.push(Part::Bytes(first.slice(4..self.at)));
        all.push(Part::Bytes(count(self.topics + others, self.flexible)));
        all.push(Part::Bytes(self.bytes.clone()));
        all.push(Part::Bytes(first.slice(rest..)));
        parts.for_each(|part| all.push(part));
        let length = (all.len() as u32).to_be_bytes();
        all.0
            .insert(0, Part::Bytes(Bytes::copy_from_slice(&length)));
        Reply::Parts(all)
    }
}

/// Encodes the length prefix of an array.
fn count(elements: u32, flexible: bool) -> Bytes {
    let mut w = Writer::new();
    match flexible {
        true => w.uvarint(elements + 1),
        false => w.i32(elements as i32),
    }
    w.finish().0
}
