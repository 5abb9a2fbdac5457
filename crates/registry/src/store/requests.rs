//! The Kafka requests of the store. The producer and the consumer cannot send them: the store
//! chooses its own sequence numbers, and must know which topic id and leader epoch it has read.
//!
//! Each goes to one broker and is attempted once. After any error, the store looks the leader up
//! again.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_client::admin::{Body, Operation, Request, Route};
use ottla_client::{Error, ErrorKind, TopicPartition};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest,
    MetadataResponse, ProduceRequest, ProduceResponse,
};
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Records, Uuid, Writer};

use super::topic::TOPIC;

/// Replaying this much keeps the server's thread from lookups for some milliseconds.
const FETCH_BYTES: i32 = 1 << 20;

/// The partition, as one broker knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    pub topic: Uuid,
    pub partitions: usize,
    /// -1 if there is none.
    pub leader: i32,
    pub epoch: i32,
    pub replicas: Vec<i32>,
}

fn check(code: i16, detail: Option<&str>) -> Result<(), Error> {
    match code {
        0 => Ok(()),
        code => Err(Error::kafka("", code, detail)),
    }
}

fn only<T>(mut entries: impl Iterator<Item = T>) -> Result<T, Error> {
    entries
        .next()
        .ok_or_else(|| Error::new(ErrorKind::Broken, "the response lacks the partition"))
}

/// Requests a broker's view, which is `None` if it does not know the topic.
pub struct Describe(pub i32);

impl Operation for Describe {
    type Output = Option<View>;
    const ATTEMPTS_ONCE: bool = true;

    fn describe(&self) -> String {
        format!("describe topic {TOPIC} on broker {}", self.0)
    }

    fn route(&self) -> Route {
        Route::Broker(self.0)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let topic = MetadataRequestTopic {
            name: Some(TOPIC.into()),
            ..Default::default()
        };
        Box::new(MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..Default::default()
        })
    }

    fn read(&self, body: &Body, output: &mut Option<View>) -> Result<(), Error> {
        let response = body.decode(MetadataResponse::decode)?;
        let topic = only(response.topics.iter())?;
        if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
            check(topic.error_code, None)?;
            let first = only(topic.partitions.iter().filter(|it| it.partition_index == 0))?;
            *output = Some(View {
                topic: topic.topic_id,
                partitions: topic.partitions.len(),
                leader: first.leader_id,
                epoch: first.leader_epoch,
                replicas: first.replica_nodes.clone(),
            });
        }
        Ok(())
    }
}

/// Requests the first or the next offset. The latter fails while a new leader's high watermark may
/// be behind its predecessor's (KIP-207), which a fetch does not reveal.
pub struct FindOffset(pub View, pub Boundary);

#[derive(Clone, Copy)]
pub enum Boundary {
    Start = -2,
    End = -1,
}

impl Operation for FindOffset {
    type Output = i64;
    const ATTEMPTS_ONCE: bool = true;

    fn describe(&self) -> String {
        format!("list the offsets of topic {TOPIC}")
    }

    fn route(&self) -> Route {
        Route::Broker(self.0.leader)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let wanted = ListOffsetsPartition {
            partition_index: 0,
            current_leader_epoch: self.0.epoch,
            timestamp: self.1 as i64,
        };
        let topics = vec![ListOffsetsTopic {
            name: TOPIC.into(),
            partitions: vec![wanted],
        }];
        Box::new(ListOffsetsRequest {
            replica_id: -1,
            topics,
            ..Default::default()
        })
    }

    fn read(&self, body: &Body, output: &mut i64) -> Result<(), Error> {
        let response = body.decode(ListOffsetsResponse::decode)?;
        let found = only(response.topics.iter().flat_map(|it| &it.partitions))?;
        *output = found.offset;
        check(found.error_code, None)
    }
}

/// Reads committed batches. A fetch that `WAITS` for them uses the connection of the writes, so
/// that reads do not queue behind it.
pub struct Fetch<const WAITS: bool> {
    pub view: View,
    pub offset: i64,
    pub last_epoch: Option<i32>,
}

#[derive(Clone, Debug, Default)]
pub struct Fetched {
    pub batches: Bytes,
    pub high_watermark: i64,
    /// Whether the log no longer has what was read before, as after an unclean election.
    pub has_diverged: bool,
}

impl<const WAITS: bool> Operation for Fetch<WAITS> {
    type Output = Fetched;
    const ATTEMPTS_ONCE: bool = true;
    const READS_CONTROLLER: bool = WAITS;

    fn describe(&self) -> String {
        format!("read topic {TOPIC}")
    }

    fn route(&self) -> Route {
        Route::Broker(self.view.leader)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let partition = FetchPartition {
            current_leader_epoch: self.view.epoch,
            fetch_offset: self.offset,
            last_fetched_epoch: self.last_epoch.unwrap_or(-1),
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: TOPIC.into(),
            topic_id: self.view.topic,
            partitions: vec![partition].into(),
        };
        Box::new(FetchRequest {
            max_wait_ms: if WAITS { 250 } else { 0 },
            min_bytes: WAITS.into(),
            topics: vec![topic],
            ..Default::default()
        })
    }

    fn read(&self, body: &Body, output: &mut Fetched) -> Result<(), Error> {
        let response = body.decode(FetchResponse::decode)?;
        check(response.error_code, None)?;
        let data = only(response.responses.iter().flat_map(|it| &it.partitions))?;
        let is_out_of_range = data.error_code == ErrorCode::OffsetOutOfRange.code();
        check(if is_out_of_range { 0 } else { data.error_code }, None)?;
        output.has_diverged = is_out_of_range || 0 <= data.diverging_epoch.end_offset;
        output.high_watermark = data.high_watermark;
        if let Some(Records::Bytes(bytes)) = data.records {
            output.batches = body.bytes.slice_ref(bytes);
        }
        Ok(())
    }
}

/// Appends a batch with `acks=all`.
#[derive(Clone)]
pub struct Append {
    pub leader: i32,
    pub topic: Uuid,
    pub batch: Bytes,
}

impl Request for Append {
    fn key(&self) -> ApiKey {
        ApiKey::Produce
    }

    /// Version 13 names the topic by its id.
    fn versions(&self) -> RangeInclusive<i16> {
        8..=13
    }

    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        let data = PartitionProduceData {
            index: 0,
            records: Some(Records::Bytes(&self.batch)),
        };
        let topic = TopicProduceData {
            name: TOPIC.into(),
            topic_id: self.topic,
            partition_data: vec![data].into(),
        };
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: 2000,
            topic_data: vec![topic],
        };
        request.encode(w, version)
    }
}

impl Operation for Append {
    type Output = ();
    const WRITES: bool = true;
    const ATTEMPTS_ONCE: bool = true;
    /// This selects the client's second connection, so that reads do not wait for replication.
    const READS_CONTROLLER: bool = true;

    fn describe(&self) -> String {
        format!("write to topic {TOPIC}")
    }

    fn route(&self) -> Route {
        Route::Broker(self.leader)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(self.clone())
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        let response = body.decode(ProduceResponse::decode)?;
        let result = only(
            response
                .responses
                .iter()
                .flat_map(|it| &it.partition_responses),
        )?;
        check(result.error_code, result.error_message.as_deref())
    }
}
