//! Produces batches of records with `acks=all`, without a client.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::{ErrorCode, Reader, Records};
use ottla_record::{Builder, BuilderSettings, RecordHeader};

use crate::broker::Broker;
use crate::error::Error;
use crate::error::malformed;
use crate::message::{Message, Position};
use crate::topics;
use crate::transport::{Target, Transport, retry_on_leader_change};

/// A version that Kafka 3.0 supports, for external clusters.
const VERSION: i16 = 9;

/// The largest batch, slightly below the default `max.message.bytes`.
const BATCH_BYTES: usize = 900_000;

impl Broker {
    /// Produces a record and returns its position. A missing topic is created unless
    /// `auto.create.topics.enable` is `false`.
    ///
    /// ```
    /// # let broker = ottla::Broker::new()?;
    /// let place = broker.produce("orders", "a letter")?;
    /// assert_eq!((place.partition, place.offset), (0, 0));
    /// # Ok::<(), ottla::Error>(())
    /// ```
    pub fn produce(&self, topic: &str, message: impl Into<Message>) -> Result<Position, Error> {
        let positions = self.produce_all(topic, [message.into()])?;
        Ok(positions[0])
    }

    /// Produces many records in large batches and returns their positions. After an error, some of
    /// them may have been stored.
    pub fn produce_all(
        &self,
        topic: &str,
        messages: impl IntoIterator<Item = Message>,
    ) -> Result<Vec<Position>, Error> {
        store(self, topic, messages.into_iter())
    }
}

/// Produces messages in large batches and returns their positions.
pub(crate) fn store(
    transport: &dyn Transport,
    topic: &str,
    messages: impl Iterator<Item = Message>,
) -> Result<Vec<Position>, Error> {
    let partitions = topics::partitions_for_writing(transport, topic)?;
    let mut positions = Vec::new();
    let mut batches: BTreeMap<i32, Batch> = BTreeMap::new();
    for message in messages {
        let partition = match (message.partition, &message.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_of(key, partitions),
            (None, None) => {
                let round_robin = transport.round_robin().fetch_add(1, Ordering::Relaxed);
                (round_robin % partitions.unsigned_abs()) as i32
            }
        };
        let batch = batches.entry(partition).or_default();
        if batch.bytes > 0 && batch.bytes + message.size() > BATCH_BYTES {
            send_batch(
                transport,
                topic,
                partition,
                &std::mem::take(batch),
                &mut positions,
            )?;
        }
        batch.bytes += message.size();
        batch.messages.push((positions.len(), message));
        positions.push(Position {
            partition,
            offset: -1,
        });
    }
    for (partition, batch) in batches {
        send_batch(transport, topic, partition, &batch, &mut positions)?;
    }
    Ok(positions)
}

fn send_batch(
    transport: &dyn Transport,
    topic: &str,
    partition: i32,
    batch: &Batch,
    positions: &mut [Position],
) -> Result<(), Error> {
    let base_offset =
        retry_on_leader_change(transport, || append(transport, topic, partition, batch))?;
    for (offset, (place, _)) in (base_offset..).zip(&batch.messages) {
        positions[*place].offset = offset;
    }
    Ok(())
}

/// Sends one Produce request and returns the batch's base offset.
fn append(
    transport: &dyn Transport,
    topic: &str,
    partition: i32,
    batch: &Batch,
) -> Result<i64, Error> {
    let records = batch.encode();
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            partition_data: [PartitionProduceData {
                index: partition,
                records: Some(Records::Bytes(&records)),
            }]
            .into(),
            ..TopicProduceData::default()
        }],
    };
    let leader = Target::Leader(topic, partition);
    let body = transport.send(leader, ProduceRequest::KEY, VERSION, &|w| {
        request.encode(w, VERSION)
    })?;
    let response = ProduceResponse::decode(&mut Reader::new(&body), VERSION).map_err(malformed)?;
    let mut responses = response.responses.iter();
    let response = responses.find_map(|topic| topic.partition_responses.first());
    let rejected = |code: i16, why: Option<&str>| {
        let what = format!("cannot produce to {topic}-{partition}");
        Error::kafka(&what, code, why)
    };
    match response {
        Some(response) if response.error_code == 0 => Ok(response.base_offset),
        Some(response) => Err(rejected(
            response.error_code,
            response.error_message.as_deref(),
        )),
        None => Err(rejected(ErrorCode::UnknownServerError.code(), None)),
    }
}

/// The messages for one partition, each with its index in the result.
#[derive(Default)]
struct Batch {
    messages: Vec<(usize, Message)>,
    bytes: usize,
}

impl Batch {
    fn encode(&self) -> Bytes {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.map_or(0, |since| since.as_millis() as i64);
        let mut builder = Builder::new(BuilderSettings::default());
        for (_, message) in &self.messages {
            let headers = message.headers.iter().map(|(name, value)| RecordHeader {
                key: name.as_bytes(),
                value: value.as_deref(),
            });
            builder.append(
                message.timestamp.unwrap_or(now),
                message.key.as_deref(),
                message.value.as_deref(),
                &headers.collect::<Vec<_>>(),
            );
        }
        builder.finish()
    }
}

/// Kafka's default: murmur2 of the key.
fn partition_of(key: &[u8], partitions: i32) -> i32 {
    (murmur2(key) & 0x7fff_ffff) as i32 % partitions
}

/// MurmurHash2 with 32 bits and the seed of Kafka's clients.
fn murmur2(bytes: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks::<4>();
    for word in words {
        let mut word = u32::from_le_bytes(*word).wrapping_mul(M);
        word = (word ^ word >> 24).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ word;
    }
    if !rest.is_empty() {
        for (at, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * at);
        }
        hash = hash.wrapping_mul(M);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(M);
    hash ^ hash >> 15
}

#[cfg(test)]
mod tests {
    use super::murmur2;

    /// The expected values are from Apache Kafka's test of this hash.
    #[test]
    fn keys_hash_as_in_kafka() {
        let known: [(&[u8], i32); 6] = [
            (b"21", -973932308),
            (b"foobar", -790332482),
            (b"a-little-bit-long-string", -985981536),
            (b"a-little-bit-longer-string", -1486304829),
            (
                b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8",
                -58897971,
            ),
            (b"abc", 479470107),
        ];
        for (key, hash) in known {
            assert_eq!(murmur2(key) as i32, hash);
        }
    }
}
