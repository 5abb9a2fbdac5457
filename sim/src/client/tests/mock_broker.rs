//! An in-memory broker with Kafka's rules for sequences and fetch sessions, and random faults.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use ottla_protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use ottla_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode, Reader, Records, RequestHeader, Uuid};
use ottla_record::{Batch, Header, stamp};

use crate::draw::Stream;

/// A producer's batch: first sequence, last sequence and base offset.
type Last = (i32, i32, i64);

/// One partition.
#[derive(Clone, Debug, Default)]
pub struct Log {
    pub batches: Vec<Bytes>,
    pub start: i64,
    /// Each producer's epoch and last batches, by producer id.
    producers: BTreeMap<i64, (i16, VecDeque<Last>)>,
}

impl Log {
    pub fn end(&self) -> i64 {
        let last = self.batches.last();
        last.map_or(self.start, |batch| header(batch).next_offset())
    }

    fn append(&mut self, bytes: &Bytes, largest: usize) -> Result<i64, ErrorCode> {
        let batch = Batch::parse(bytes).map_err(|_| ErrorCode::CorruptMessage)?;
        if bytes.len() > largest {
            return Err(ErrorCode::MessageTooLarge);
        }
        if !batch.crc_is_right() {
            return Err(ErrorCode::CorruptMessage);
        }
        let head = *batch.header();
        if head.has_producer_id()
            && let Some((epoch, last)) = self.producers.get(&head.producer_id)
        {
            let twin = (head.base_sequence, head.last_sequence());
            if head.producer_epoch < *epoch {
                return Err(ErrorCode::InvalidProducerEpoch);
            }
            let same = head.producer_epoch == *epoch;
            if let Some(twin) = last.iter().find(|one| same && (one.0, one.1) == twin) {
                return Ok(twin.2);
            }
            let next = last.back().map_or(0, |one| one.1 + 1);
            if head.base_sequence != if same { next } else { 0 } {
                return Err(ErrorCode::OutOfOrderSequenceNumber);
            }
        }
        let base = self.end();
        let mut stored = bytes.to_vec();
        stored[..16].copy_from_slice(&stamp(&bytes[..16], base, 0));
        self.batches.push(Bytes::from(stored));
        if head.has_producer_id() {
            let known = self.producers.entry(head.producer_id).or_default();
            if known.0 != head.producer_epoch {
                *known = (head.producer_epoch, VecDeque::new());
            }
            known
                .1
                .push_back((head.base_sequence, head.last_sequence(), base));
            if known.1.len() > 5 {
                known.1.pop_front();
            }
        }
        Ok(base)
    }

    /// Drops the last batch.
    fn lose(&mut self) {
        let Some(batch) = self.batches.pop() else {
            return;
        };
        if let Some(known) = self.producers.get_mut(&header(&batch).producer_id) {
            known.1.pop_back();
        }
    }

    fn read(&self, from: i64, most: usize, mut at_least_one: bool) -> Vec<u8> {
        let mut bytes = Vec::new();
        for batch in self
            .batches
            .iter()
            .filter(|batch| header(batch).next_offset() > from)
        {
            if bytes.len() + batch.len() > most && !std::mem::take(&mut at_least_one) {
                break;
            }
            at_least_one = false;
            bytes.extend_from_slice(batch);
        }
        bytes
    }
}

fn header(batch: &Bytes) -> Header {
    Header::parse(batch).expect("a stored batch is valid")
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub id: Uuid,
    pub logs: Vec<Log>,
}

/// A session's partition: topic name and id, index, offset, byte limit and last high watermark.
type CachedPartition = (String, Uuid, i32, i64, usize, Option<i64>);

/// A partition of a Fetch response: topic name and id, its fields and its records.
type Part = (String, Uuid, PartitionData<'static>, Vec<u8>);

#[derive(Default)]
struct Served {
    error: i16,
    session: i32,
    parts: Vec<Part>,
}

impl Served {
    fn response(&self) -> FetchResponse<'_> {
        let parts = self
            .parts
            .iter()
            .map(|(name, id, result, bytes)| FetchableTopicResponse {
                topic: Cow::Borrowed(name),
                topic_id: *id,
                partitions: vec![PartitionData {
                    records: Some(Records::Bytes(bytes)),
                    ..result.clone()
                }],
            });
        FetchResponse {
            error_code: self.error,
            session_id: self.session,
            responses: parts.collect(),
            ..FetchResponse::default()
        }
    }
}

/// Each fault occurs once in this many requests. Zero disables it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// The connection closes before or after the request is executed.
    pub hangs_up: u64,
    /// A retriable error.
    pub rejects: u64,
    /// All fetch sessions are evicted.
    pub evicts_sessions: u64,
    /// Each log loses its last batch, as in a power loss.
    pub loses_batches: u64,
}

/// The broker's reaction to a request.
pub enum Reaction {
    /// A response, and its delay in milliseconds.
    Bytes(Bytes, i64),
    Nothing,
    HangUp,
}

pub struct MockBroker {
    pub topics: BTreeMap<String, Topic>,
    pub faults: Faults,
    pub largest: usize,
    /// The number of requests, by API and version.
    pub asked: BTreeMap<(ApiKey, i16), u64>,
    /// The number of incremental fetches, and of partitions that they removed.
    pub incremental: u64,
    pub forgotten: u64,
    stream: Stream,
    /// By session id: the next epoch, whether it uses topic ids, and the partitions.
    sessions: BTreeMap<i32, (i32, bool, Vec<CachedPartition>)>,
    next: u64,
}

impl MockBroker {
    pub fn new(stream: Stream, faults: Faults) -> MockBroker {
        MockBroker {
            topics: BTreeMap::new(),
            faults,
            largest: 1_048_588,
            asked: BTreeMap::new(),
            incremental: 0,
            forgotten: 0,
            stream,
            sessions: BTreeMap::new(),
            next: 0,
        }
    }

    fn fresh(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn is(&mut self, many: u64) -> bool {
        many > 0 && self.stream.one_in(many)
    }

    pub fn create(&mut self, name: &str, partitions: i32) -> Uuid {
        let mut id = [0; 16];
        id[8..].copy_from_slice(&self.fresh().to_be_bytes());
        let logs = vec![Log::default(); partitions.max(1) as usize];
        self.topics
            .insert(name.to_owned(), Topic { id: Uuid(id), logs });
        Uuid(id)
    }

    /// Handles a request frame without its length prefix.
    pub fn take(&mut self, frame: &[u8]) -> Reaction {
        let mut reader = Reader::new(frame);
        let head = RequestHeader::read(&mut reader).expect("a request");
        let key = ApiKey::from_i16(head.request_api_key).expect("a key");
        *self
            .asked
            .entry((key, head.request_api_version))
            .or_default() += 1;
        if self.is(self.faults.hangs_up) && self.stream.coin() {
            return Reaction::HangUp;
        }
        if self.is(self.faults.evicts_sessions) {
            self.sessions.clear();
        }
        if self.is(self.faults.loses_batches) {
            for log in self.topics.values_mut().flat_map(|topic| &mut topic.logs) {
                log.lose();
            }
        }
        let result = self.response(
            key,
            head.request_api_version,
            head.correlation_id,
            &mut reader,
        );
        if self.is(self.faults.hangs_up) {
            Reaction::HangUp
        } else {
            result
        }
    }

    fn response(&mut self, key: ApiKey, version: i16, id: i32, r: &mut Reader<'_>) -> Reaction {
        macro_rules! respond {
            ($response:expr) => {{
                let response = $response;
                let frame =
                    ottla_protocol::response(key, version, id, |w| response.encode(w, version));
                Reaction::Bytes(frame.expect("a response").bytes, 0)
            }};
        }
        match key {
            ApiKey::ApiVersions => self.api_versions(version, id),
            ApiKey::Metadata => {
                respond!(self.metadata(&MetadataRequest::decode(r, version).unwrap(), version))
            }
            ApiKey::InitProducerId => {
                InitProducerIdRequest::decode(r, version).unwrap();
                let rejected = self.is(self.faults.rejects);
                respond!(InitProducerIdResponse {
                    error_code: if rejected { 14 } else { 0 },
                    producer_id: if rejected { -1 } else { self.fresh() as i64 },
                    producer_epoch: 0,
                    ..InitProducerIdResponse::default()
                })
            }
            ApiKey::Produce => {
                let request = ProduceRequest::decode(r, version).unwrap();
                let response = self.produce(&request, version);
                if request.acks == 0 {
                    return Reaction::Nothing;
                }
                respond!(response)
            }
            ApiKey::Fetch => {
                let request = FetchRequest::decode(r, version).unwrap();
                let served = self.fetch(&request, version);
                let bytes: usize = served.parts.iter().map(|part| part.3.len()).sum();
                let waits = bytes < request.min_bytes as usize && served.error == 0;
                match respond!(served.response()) {
                    Reaction::Bytes(bytes, _) if waits => {
                        Reaction::Bytes(bytes, request.max_wait_ms.into())
                    }
                    result => result,
                }
            }
            ApiKey::ListOffsets => {
                respond!(self.list_offsets(ListOffsetsRequest::decode(r, version).unwrap()))
            }
            ApiKey::OffsetForLeaderEpoch => {
                let request = OffsetForLeaderEpochRequest::decode(r, version).unwrap();
                respond!(self.epoch_end(request))
            }
            ApiKey::CreateTopics => {
                respond!(self.create_topics(CreateTopicsRequest::decode(r, version).unwrap()))
            }
            ApiKey::DeleteTopics => {
                respond!(self.delete_topics(DeleteTopicsRequest::decode(r, version).unwrap()))
            }
            ApiKey::DeleteRecords => {
                let request = DeleteRecordsRequest::decode(r, version).unwrap();
                respond!(self.delete_records(request))
            }
            ApiKey::DescribeConfigs => {
                respond!(self.configs(DescribeConfigsRequest::decode(r, version).unwrap()))
            }
            other => panic!("{other} is not supported by the mock broker"),
        }
    }

    fn api_versions(&self, version: i16, id: i32) -> Reaction {
        let known = ottla_protocol::versions(ApiKey::ApiVersions).contains(&version);
        let keys = ApiKey::ALL.iter().map(|key| {
            let versions = ottla_protocol::versions(*key);
            ApiVersion {
                api_key: key.code(),
                min_version: *versions.start(),
                max_version: *versions.end(),
            }
        });
        let response = ApiVersionsResponse {
            error_code: if known { 0 } else { 35 },
            api_keys: keys.filter(|api| known || api.api_key == 18).collect(),
            ..ApiVersionsResponse::default()
        };
        let result = if known { version } else { 0 };
        let frame = ottla_protocol::response(ApiKey::ApiVersions, result, id, |w| {
            response.encode(w, result)
        });
        Reaction::Bytes(frame.expect("a response").bytes, 0)
    }

    fn metadata(
        &mut self,
        request: &MetadataRequest<'_>,
        version: i16,
    ) -> MetadataResponse<'static> {
        let all = request.topics.is_none() || version == 0 && request.topics == Some(Vec::new());
        let names: Vec<String> = if all {
            self.topics.keys().cloned().collect()
        } else {
            let topics = request.topics.iter().flatten();
            topics
                .map(|topic| topic.name.as_deref().unwrap_or("").to_owned())
                .collect()
        };
        let mut topics = Vec::new();
        for name in names {
            let known = self.topics.get(&name);
            let partitions = known.iter().flat_map(|topic| 0..topic.logs.len());
            topics.push(MetadataResponseTopic {
                error_code: if known.is_some() { 0 } else { 3 },
                topic_id: known.map_or(Uuid::ZERO, |topic| topic.id),
                partitions: partitions
                    .map(|index| MetadataResponsePartition {
                        partition_index: index as i32,
                        leader_id: 1,
                        leader_epoch: 0,
                        ..MetadataResponsePartition::default()
                    })
                    .collect(),
                name: Some(Cow::Owned(name.clone())),
                ..MetadataResponseTopic::default()
            });
            if known.is_none() && request.allow_auto_topic_creation {
                self.create(&name, 2);
            }
        }
        MetadataResponse {
            topics,
            ..MetadataResponse::default()
        }
    }

    fn log(
        &mut self,
        name: &str,
        id: Uuid,
        by_id: bool,
        index: i32,
    ) -> Result<&mut Log, ErrorCode> {
        let topic = if by_id {
            self.topics.values_mut().find(|topic| topic.id == id)
        } else {
            self.topics.get_mut(name)
        };
        let missing = if by_id {
            ErrorCode::UnknownTopicId
        } else {
            ErrorCode::UnknownTopicOrPartition
        };
        let topic = topic.ok_or(missing)?;
        topic
            .logs
            .get_mut(index as usize)
            .ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    fn produce(&mut self, request: &ProduceRequest<'_>, version: i16) -> ProduceResponse<'static> {
        let mut response = ProduceResponse::default();
        for topic in &request.topic_data {
            let mut result = TopicProduceResponse {
                name: topic.name.to_string().into(),
                topic_id: topic.topic_id,
                partition_responses: Vec::new(),
            };
            for partition in &topic.partition_data {
                let Some(Records::Bytes(records)) = partition.records else {
                    panic!("a client always has batches");
                };
                let records = Bytes::copy_from_slice(records);
                let (rejected, late, largest) = (
                    self.is(self.faults.rejects),
                    self.stream.coin(),
                    self.largest,
                );
                let log = self.log(&topic.name, topic.topic_id, version >= 13, partition.index);
                let appended = match log {
                    Ok(_) if rejected && !late => Err(ErrorCode::KafkaStorageError),
                    Ok(log) => log.append(&records, largest),
                    Err(error) => Err(error),
                };
                let appended = match appended {
                    Ok(_) if rejected => Err(ErrorCode::RequestTimedOut),
                    other => other,
                };
                result.partition_responses.push(PartitionProduceResponse {
                    index: partition.index,
                    error_code: appended.map_or_else(ErrorCode::code, |_| 0),
                    base_offset: appended.unwrap_or(-1),
                    ..PartitionProduceResponse::default()
                });
            }
            response.responses.push(result);
        }
        response
    }

    fn fetch(&mut self, request: &FetchRequest<'_>, version: i16) -> Served {
        let rejected = |error: ErrorCode| Served {
            error: error.code(),
            ..Served::default()
        };
        let incremental = request.session_epoch > 0;
        let (mut id, mut cached) = (0, Vec::new());
        if incremental {
            self.incremental += 1;
            let Some((epoch, by_id, partitions)) = self.sessions.get(&request.session_id) else {
                return rejected(ErrorCode::FetchSessionIdNotFound);
            };
            if *by_id != (version >= 13) {
                return rejected(ErrorCode::FetchSessionTopicIdError);
            }
            if *epoch != request.session_epoch {
                return rejected(ErrorCode::InvalidFetchSessionEpoch);
            }
            (id, cached) = (request.session_id, partitions.clone());
        } else {
            self.sessions.remove(&request.session_id);
        }
        for gone in &request.forgotten_topics_data {
            self.forgotten += gone.partitions.len() as u64;
            cached.retain(|one| {
                let named = if version >= 13 {
                    one.1 == gone.topic_id
                } else {
                    one.0 == gone.topic
                };
                !(named && gone.partitions.iter().any(|index| index == one.2))
            });
        }
        for topic in &request.topics {
            for one in &topic.partitions {
                cached.retain(|old| {
                    (&*old.0, old.1, old.2) != (&*topic.topic, topic.topic_id, one.partition)
                });
                let most = one.partition_max_bytes as usize;
                let name = topic.topic.to_string();
                cached.push((
                    name,
                    topic.topic_id,
                    one.partition,
                    one.fetch_offset,
                    most,
                    None,
                ));
            }
        }
        if request.session_epoch == 0 && !cached.is_empty() {
            id = self.fresh() as i32;
        }
        if cached.is_empty() {
            id = 0;
        }
        let parts = self.serve(
            version,
            incremental,
            &mut cached,
            request.max_bytes as usize,
        );
        if id != 0 {
            self.sessions
                .insert(id, (request.session_epoch + 1, version >= 13, cached));
        }
        Served {
            error: 0,
            session: id,
            parts,
        }
    }

    fn serve(
        &mut self,
        version: i16,
        incremental: bool,
        cached: &mut [CachedPartition],
        most: usize,
    ) -> Vec<Part> {
        let mut parts = Vec::new();
        let mut total = 0;
        for (name, id, index, offset, partition_most, reported) in cached {
            let mut bytes = Vec::new();
            let mut result = PartitionData {
                partition_index: *index,
                high_watermark: -1,
                ..PartitionData::default()
            };
            match self.log(name, *id, version >= 13, *index) {
                Err(error) => result.error_code = error.code(),
                Ok(log) if !(log.start..=log.end()).contains(offset) => result.error_code = 1,
                Ok(log) => {
                    (result.high_watermark, result.last_stable_offset) = (log.end(), log.end());
                    result.log_start_offset = log.start;
                    let room = (*partition_most).min(most.saturating_sub(total));
                    bytes = log.read(*offset, room, total == 0);
                    total += bytes.len();
                }
            }
            let news = result.error_code != 0
                || !bytes.is_empty()
                || *reported != Some(result.high_watermark);
            if incremental && !news {
                continue;
            }
            *reported = Some(result.high_watermark);
            parts.push((name.clone(), *id, result, bytes));
        }
        parts
    }

    fn list_offsets(&mut self, request: ListOffsetsRequest<'_>) -> ListOffsetsResponse<'static> {
        let mut response = ListOffsetsResponse::default();
        for topic in request.topics {
            let name = topic.name.to_string();
            let partitions = topic.partitions.iter().map(|asked| {
                let index = asked.partition_index;
                let (error_code, offset) = match self.log(&name, Uuid::ZERO, false, index) {
                    Ok(log) if asked.timestamp == -1 => (0, log.end()),
                    Ok(log) => (0, log.start),
                    Err(error) => (error.code(), -1),
                };
                ListOffsetsPartitionResponse {
                    partition_index: index,
                    error_code,
                    offset,
                    ..ListOffsetsPartitionResponse::default()
                }
            });
            let partitions = partitions.collect();
            response.topics.push(ListOffsetsTopicResponse {
                name: name.into(),
                partitions,
            });
        }
        response
    }

    fn delete_records(
        &mut self,
        request: DeleteRecordsRequest<'_>,
    ) -> DeleteRecordsResponse<'static> {
        let mut response = DeleteRecordsResponse::default();
        for topic in request.topics {
            let name = topic.name.to_string();
            let partitions = topic.partitions.iter().map(|asked| {
                let index = asked.partition_index;
                let (error_code, low_watermark) = match self.log(&name, Uuid::ZERO, false, index) {
                    Ok(log) => {
                        let to = if asked.offset < 0 {
                            log.end()
                        } else {
                            asked.offset
                        };
                        log.start = log.start.max(to.min(log.end()));
                        (0, log.start)
                    }
                    Err(error) => (error.code(), -1),
                };
                DeleteRecordsPartitionResult {
                    partition_index: index,
                    low_watermark,
                    error_code,
                }
            });
            let partitions = partitions.collect();
            response.topics.push(DeleteRecordsTopicResult {
                name: name.into(),
                partitions,
            });
        }
        response
    }

    fn epoch_end(
        &mut self,
        request: OffsetForLeaderEpochRequest<'_>,
    ) -> OffsetForLeaderEpochResponse<'static> {
        let mut response = OffsetForLeaderEpochResponse::default();
        for topic in request.topics {
            let name = topic.topic.to_string();
            let partitions = topic.partitions.iter().map(|asked| {
                let log = self.log(&name, Uuid::ZERO, false, asked.partition);
                let (error_code, end_offset) =
                    log.map_or_else(|error| (error.code(), -1), |log| (0, log.end()));
                EpochEndOffset {
                    error_code,
                    partition: asked.partition,
                    leader_epoch: 0,
                    end_offset,
                }
            });
            let partitions = partitions.collect();
            response.topics.push(OffsetForLeaderTopicResult {
                topic: name.into(),
                partitions,
            });
        }
        response
    }

    fn create_topics(&mut self, request: CreateTopicsRequest<'_>) -> CreateTopicsResponse<'static> {
        let mut response = CreateTopicsResponse::default();
        for topic in request.topics {
            let mut result = CreatableTopicResult {
                name: topic.name.to_string().into(),
                ..CreatableTopicResult::default()
            };
            if self.topics.contains_key(&*topic.name) {
                result.error_code = ErrorCode::TopicAlreadyExists.code();
            } else {
                result.topic_id = self.create(&topic.name, topic.num_partitions);
            }
            response.topics.push(result);
        }
        response
    }

    fn delete_topics(&mut self, request: DeleteTopicsRequest<'_>) -> DeleteTopicsResponse<'static> {
        let names = request
            .topic_names
            .iter()
            .map(|name| (Some(name.to_string()), Uuid::ZERO));
        let states = request.topics.iter();
        let states = states.map(|state| (state.name.as_deref().map(str::to_owned), state.topic_id));
        let mut response = DeleteTopicsResponse::default();
        for (name, id) in names.chain(states) {
            let found = self.topics.iter().find(|(known, topic)| match &name {
                Some(name) => *known == name,
                None => topic.id == id,
            });
            let found = found.map(|(name, topic)| (name.clone(), topic.id));
            let mut result = DeletableTopicResult {
                name: name.map(Into::into),
                topic_id: id,
                error_code: if id.is_zero() { 3 } else { 100 },
                ..DeletableTopicResult::default()
            };
            if let Some((name, id)) = found {
                self.topics.remove(&name);
                (result.name, result.topic_id, result.error_code) = (Some(name.into()), id, 0);
            }
            response.responses.push(result);
        }
        response
    }

    fn configs(&self, request: DescribeConfigsRequest<'_>) -> DescribeConfigsResponse<'static> {
        let results = request
            .resources
            .iter()
            .map(|resource| DescribeConfigsResult {
                error_code: if self.topics.contains_key(&*resource.resource_name) {
                    0
                } else {
                    3
                },
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.to_string().into(),
                configs: vec![DescribeConfigsResourceResult {
                    name: "max.message.bytes".into(),
                    value: Some(self.largest.to_string().into()),
                    ..DescribeConfigsResourceResult::default()
                }],
                ..DescribeConfigsResult::default()
            });
        DescribeConfigsResponse {
            results: results.collect(),
            ..DescribeConfigsResponse::default()
        }
    }
}
