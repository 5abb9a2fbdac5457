//! ShareFetch and ShareAcknowledge on a whole node, with its log and its share coordinator. The
//! tests initialize the state of group `g` themselves, so they need no group coordinator.

mod attempts;
mod backoff;
mod dead_letters;
mod deliveries;
mod response_memory;
mod sessions;

use bytes::Bytes;
use ottla_machine::CloseReason;
use ottla_metadata::resource_type;
use ottla_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Reader, Records, Uuid, Writer};
use ottla_record::{Builder, BuilderSettings, Header};

use super::shutdown::frame;
use super::*;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
const WAIT_MS: i32 = 5_000;

/// An acknowledgement batch: partition, first offset, last offset and types.
type Batch<'a> = (i32, i64, i64, &'a [i8]);

/// A member with its connection and its next session epoch.
struct Consumer {
    conn: Conn,
    id: &'static str,
    epoch: i32,
    /// The next ShareFetch, without its ids and partitions.
    request: ShareFetchRequest<'static>,
}

/// The contents of a ShareFetch response.
#[derive(Debug, Default, PartialEq, Eq)]
struct Fetched {
    /// The partition, first offset, last offset and delivery count of each acquired range.
    acquired: Vec<(i32, i64, i64, i16)>,
    /// The errors of the request and of its partitions.
    errors: Vec<ErrorCode>,
    acknowledge_errors: Vec<ErrorCode>,
    throttle_time_ms: i32,
}

fn error(code: i16) -> Option<ErrorCode> {
    ErrorCode::from_code(code).filter(|it| *it != ErrorCode::None)
}

/// A node with the topic `t`.
struct Queue {
    world: World,
    admin: Conn,
    topic_id: Uuid,
    partitions: i32,
}

impl Queue {
    /// Starts a node on which group `g` reads `t` from offset 0.
    fn new(partitions: i32, settings: &[(&str, &str)]) -> Queue {
        let mut queue = Queue::uninitialized(partitions, settings);
        queue.initialize(1, 0);
        queue
    }

    fn uninitialized(partitions: i32, settings: &[(&str, &str)]) -> Queue {
        let mut world = Queue::start(empty(), settings, 1);
        world.create_topic(partitions);
        let (topic_id, admin) = (topic_id(&world, "t"), world.connect());
        Queue {
            world,
            admin,
            topic_id,
            partitions,
        }
    }

    fn start(media: Media, settings: &[(&str, &str)], seed: u64) -> World {
        let settings = [
            &[
                ("group.share.retry.backoff.ms", "0"),
                ("share.coordinator.state.topic.num.partitions", "1"),
            ],
            settings,
        ]
        .concat();
        World::with(media, seed, starting(&settings, seed)).up()
    }

    fn lose_power(&mut self) {
        self.world = Queue::start(self.world.disk.media.durable_image(), &[], 2);
        self.admin = self.world.connect();
    }

    fn pass_ms(&mut self, ms: i64) {
        self.world.now.mono = self.world.now.mono.after_ms(ms);
        self.world.now.wall.0 += ms;
        self.world.quiet();
    }

    fn send(
        &mut self,
        conn: Conn,
        key: ApiKey,
        body: impl FnOnce(&mut Writer, i16) -> Result<(), EncodeError>,
    ) {
        self.world.send(conn, &frame(key, version(key), body));
        self.world.quiet();
    }

    fn has_response(&mut self, conn: Conn) -> bool {
        !self.world.client(conn).got.is_empty()
    }

    /// Takes a connection's response, and lets time pass until there is one.
    fn receive(&mut self, conn: Conn, key: ApiKey) -> Bytes {
        for _ in 0..1_000 {
            if let Some(body) = self.world.answers(conn, key, version(key)).pop() {
                self.world.client(conn).got.clear();
                return body;
            }
            self.pass_ms(100);
        }
        panic!("no response to {key}: {:?}", self.world.notes);
    }

    fn call(
        &mut self,
        key: ApiKey,
        body: impl FnOnce(&mut Writer, i16) -> Result<(), EncodeError>,
    ) -> Bytes {
        self.send(self.admin, key, body);
        self.receive(self.admin, key)
    }

    /// Sets the start offset of all partitions, as the group coordinator does.
    fn initialize(&mut self, state_epoch: i32, start_offset: i64) {
        use initialize_share_group_state_request::{InitializeStateData, PartitionData};
        let find = FindCoordinatorRequest {
            key_type: 2,
            coordinator_keys: vec![format!("g:{}:0", self.topic_id).into()],
            ..FindCoordinatorRequest::default()
        };
        self.call(ApiKey::FindCoordinator, |w, v| find.encode(w, v));
        self.pass_ms(100);
        let partitions = (0..self.partitions).map(|partition| PartitionData {
            partition,
            state_epoch,
            start_offset,
        });
        let request = InitializeShareGroupStateRequest {
            group_id: "g".into(),
            topics: vec![InitializeStateData {
                topic_id: self.topic_id,
                partitions: partitions.collect(),
            }],
        };
        let key = ApiKey::InitializeShareGroupState;
        let body = self.call(key, |w, v| request.encode(w, v));
        let response =
            InitializeShareGroupStateResponse::decode(&mut Reader::new(&body), version(key));
        assert_eq!(
            response.expect("a response").results[0].partitions[0].error_code,
            0
        );
    }

    /// The stored start offset and delivery complete count of partition 0.
    fn stored(&mut self) -> (i64, i32) {
        use read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};
        let request = ReadShareGroupStateSummaryRequest {
            group_id: "g".into(),
            topics: vec![ReadStateSummaryData {
                topic_id: self.topic_id,
                partitions: vec![PartitionData::default()],
            }],
        };
        let key = ApiKey::ReadShareGroupStateSummary;
        let body = self.call(key, |w, v| request.encode(w, v));
        let response =
            ReadShareGroupStateSummaryResponse::decode(&mut Reader::new(&body), version(key));
        let summary = &response.expect("a response").results[0].partitions[0];
        (summary.start_offset, summary.delivery_complete_count)
    }

    fn configure(&mut self, name: &str, value: &str) {
        use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: resource_type::GROUP,
                resource_name: "g".into(),
                configs: vec![AlterableConfig {
                    name: name.into(),
                    config_operation: 0,
                    value: Some(value.into()),
                }],
            }],
            validate_only: false,
        };
        let key = ApiKey::IncrementalAlterConfigs;
        let body = self.call(key, |w, v| request.encode(w, v));
        let response =
            IncrementalAlterConfigsResponse::decode(&mut Reader::new(&body), version(key));
        assert_eq!(
            response.expect("a response").responses[0].error_code,
            0,
            "{name}"
        );
    }

    /// Appends one batch of `count` records with 100 bytes each.
    fn produce(&mut self, index: i32, count: usize) {
        self.produce_with_acks(index, count, -1);
    }

    fn produce_with_acks(&mut self, index: i32, count: usize, acks: i16) {
        let mut builder = Builder::new(BuilderSettings::default());
        for _ in 0..count {
            builder.append(self.world.now.wall.0, None, Some(&[7; 100]), &[]);
        }
        self.produce_batch(index, &builder.finish(), acks);
    }

    fn produce_batch(&mut self, index: i32, batch: &[u8], acks: i16) {
        use produce_request::{PartitionProduceData, TopicProduceData};
        let records = Some(Records::Bytes(batch));
        let request = ProduceRequest {
            acks,
            timeout_ms: WAIT_MS,
            topic_data: vec![TopicProduceData {
                topic_id: self.topic_id,
                partition_data: [PartitionProduceData { index, records }].into(),
                ..TopicProduceData::default()
            }],
            ..ProduceRequest::default()
        };
        self.call(ApiKey::Produce, |w, v| request.encode(w, v));
    }

    fn delete_records(&mut self, offset: i64) {
        use delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
        let partitions = vec![DeleteRecordsPartition {
            partition_index: 0,
            offset,
        }];
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: "t".into(),
                partitions,
            }],
            timeout_ms: WAIT_MS,
        };
        self.call(ApiKey::DeleteRecords, |w, v| request.encode(w, v));
    }

    fn limit_bytes_per_second(&mut self, value: f64) {
        use alter_client_quotas_request::{EntityData, EntryData, OpData};
        let request = AlterClientQuotasRequest {
            entries: vec![EntryData {
                entity: vec![EntityData {
                    entity_type: "client-id".into(),
                    entity_name: None,
                }],
                ops: vec![OpData {
                    key: "consumer_byte_rate".into(),
                    value,
                    remove: false,
                }],
            }],
            validate_only: false,
        };
        self.call(ApiKey::AlterClientQuotas, |w, v| request.encode(w, v));
    }

    fn join(&mut self, id: &'static str) -> Consumer {
        let request = ShareFetchRequest {
            max_wait_ms: WAIT_MS,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 500,
            ..ShareFetchRequest::default()
        };
        Consumer {
            conn: self.world.connect(),
            id,
            epoch: 0,
            request,
        }
    }

    fn disconnect(&mut self, consumer: &Consumer) {
        self.world.client(consumer.conn).closed = true;
        (self.world).step(Event::Closed(consumer.conn, CloseReason::Eof));
        self.world.quiet();
    }

    fn topics(&self, named: std::ops::Range<i32>, batches: &[Batch<'_>]) -> Vec<FetchTopic> {
        let named = named.map(|partition_index| FetchPartition {
            partition_index,
            acknowledgement_batches: Vec::new(),
        });
        let acknowledged =
            batches
                .iter()
                .map(
                    |&(partition_index, first_offset, last_offset, types)| FetchPartition {
                        partition_index,
                        acknowledgement_batches: vec![AcknowledgementBatch {
                            first_offset,
                            last_offset,
                            acknowledge_types: types.to_vec(),
                        }],
                    },
                );
        vec![FetchTopic {
            topic_id: self.topic_id,
            partitions: named.chain(acknowledged).collect(),
        }]
    }

    /// Sends a ShareFetch. The first one of a session names all partitions.
    fn start_fetch(&mut self, consumer: &mut Consumer, batches: &[Batch<'_>]) {
        let named = if consumer.epoch == 0 {
            self.partitions
        } else {
            0
        };
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(consumer.id.into()),
            share_session_epoch: consumer.epoch,
            topics: self.topics(0..named, batches),
            ..consumer.request.clone()
        };
        consumer.epoch += 1;
        self.send(consumer.conn, ApiKey::ShareFetch, |w, v| {
            request.encode(w, v)
        });
    }

    fn finish_fetch(&mut self, consumer: &Consumer) -> Fetched {
        let body = self.receive(consumer.conn, ApiKey::ShareFetch);
        let response = ShareFetchResponse::decode(&mut Reader::new(&body), 2).expect("a response");
        let mut fetched = Fetched {
            throttle_time_ms: response.throttle_time_ms,
            ..Fetched::default()
        };
        fetched.errors.extend(error(response.error_code));
        for partition in response.responses.iter().flat_map(|it| &it.partitions) {
            fetched.errors.extend(error(partition.error_code));
            fetched
                .acknowledge_errors
                .extend(error(partition.acknowledge_error_code));
            let Some(Records::Bytes(mut records)) = partition.records else {
                panic!("records are never null")
            };
            let mut sent = Vec::new();
            while let Ok(header) = Header::parse(records) {
                sent.extend(header.base_offset..header.next_offset());
                records = &records[header.size()..];
            }
            assert_eq!(sent.is_empty(), partition.acquired_records.is_empty());
            for it in &partition.acquired_records {
                assert!((it.first_offset..=it.last_offset).all(|it| sent.contains(&it)));
                (fetched.acquired).push((
                    partition.partition_index,
                    it.first_offset,
                    it.last_offset,
                    it.delivery_count,
                ));
            }
        }
        fetched
    }

    fn try_fetch(&mut self, consumer: &mut Consumer, batches: &[Batch<'_>]) -> Fetched {
        self.start_fetch(consumer, batches);
        self.finish_fetch(consumer)
    }

    /// Fetches without errors, and returns the acquired ranges.
    fn fetch(
        &mut self,
        consumer: &mut Consumer,
        batches: &[Batch<'_>],
    ) -> Vec<(i32, i64, i64, i16)> {
        let fetched = self.try_fetch(consumer, batches);
        assert_eq!(
            (fetched.errors, fetched.acknowledge_errors),
            (vec![], vec![])
        );
        fetched.acquired
    }

    fn start_acknowledge(&mut self, consumer: &mut Consumer, batches: &[Batch<'_>]) {
        use share_acknowledge_request::{
            AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
        };
        let partitions =
            batches
                .iter()
                .map(
                    |&(partition_index, first_offset, last_offset, types)| AcknowledgePartition {
                        partition_index,
                        acknowledgement_batches: vec![AcknowledgementBatch {
                            first_offset,
                            last_offset,
                            acknowledge_types: types.to_vec(),
                        }],
                    },
                );
        let request = ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(consumer.id.into()),
            share_session_epoch: consumer.epoch,
            is_renew_ack: batches.iter().any(|it| it.3.contains(&RENEW)),
            topics: vec![AcknowledgeTopic {
                topic_id: self.topic_id,
                partitions: partitions.collect(),
            }],
        };
        consumer.epoch += 1;
        self.send(consumer.conn, ApiKey::ShareAcknowledge, |w, v| {
            request.encode(w, v)
        });
    }

    /// The first error in the response to a ShareAcknowledge.
    fn finish_acknowledge(&mut self, consumer: &Consumer) -> Option<ErrorCode> {
        let body = self.receive(consumer.conn, ApiKey::ShareAcknowledge);
        let response =
            ShareAcknowledgeResponse::decode(&mut Reader::new(&body), 2).expect("a response");
        let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
        error(response.error_code).or_else(|| partitions.find_map(|it| error(it.error_code)))
    }

    fn acknowledge(&mut self, consumer: &mut Consumer, batches: &[Batch<'_>]) -> Option<ErrorCode> {
        self.start_acknowledge(consumer, batches);
        self.finish_acknowledge(consumer)
    }
}

fn topic_id(world: &World, name: &str) -> Uuid {
    let front = world.broker.front.as_ref().expect("it serves");
    front.context.image.topic_named(name).expect("a topic").id
}

fn version(key: ApiKey) -> i16 {
    *ottla_protocol::versions(key).end()
}
