//! Produces batches of records with `acks=all`, without a client.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ottla_client::{Message, Outgoing, Partitioner, Position, Producer};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::{ErrorCode, Reader, Records};
use ottla_record::{Builder, BuilderSettings};

use crate::broker::Broker;
use crate::error::Error;
use crate::error::malformed;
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
        let (partition, size) = message.with_outgoing(0, |record| {
            (
                partition_of(transport, record, partitions.unsigned_abs()),
                record.max_size(),
            )
        });
        let batch = batches.entry(partition).or_default();
        if batch.bytes > 0 && batch.bytes + size > BATCH_BYTES {
            send_batch(
                transport,
                topic,
                partition,
                &std::mem::take(batch),
                &mut positions,
            )?;
        }
        batch.bytes += size;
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

fn partition_of(transport: &dyn Transport, record: &Outgoing<'_>, count: u32) -> i32 {
    record.partition.unwrap_or_else(|| {
        let keyed = record
            .key
            .and_then(|key| Partitioner::MURMUR2.partition(key, count));
        keyed.unwrap_or_else(|| transport.round_robin().fetch_add(1, Ordering::Relaxed) % count)
            as i32
    })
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
        let now_ms = Producer::now_ms();
        let mut builder = Builder::new(BuilderSettings::default());
        for (_, message) in &self.messages {
            message.with_outgoing(now_ms, |it| {
                builder.append(it.timestamp, it.key, it.value, it.headers)
            });
        }
        builder.finish()
    }
}
