//! Encodes client requests, in any version.

mod consumer_and_streams;
mod groups;
mod share;
mod transactions;

use std::borrow::Cow;
use std::sync::Arc;
use std::vec::IntoIter;

use bytes::Bytes;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    DescribeConfigsRequest, FetchRequest, ListOffsetsRequest, MetadataRequest,
    OffsetForLeaderEpochRequest, ProduceRequest,
};
use ottla_protocol::{ApiKey, EncodeError, Records, Uuid, Writer};

use super::reader::Plan;
use crate::history::{Named, Request};
use crate::script::Nanos;

/// The resource type of a topic.
const TOPIC: i8 = 2;

/// The header of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Frame {
    pub key: ApiKey,
    pub version: i16,
    pub correlation: i32,
}

/// A request that is ready to be sent.
pub(crate) struct Outgoing {
    pub frame: Frame,
    /// Its description for the oracles.
    pub body: Request,
    pub bytes: Bytes,
    /// How long the broker may deliberately hold it.
    pub waits: Nanos,
}

impl Outgoing {
    pub fn held_for(self, waits: Nanos) -> Outgoing {
        Outgoing { waits, ..self }
    }
}

impl Frame {
    pub fn with(self, body: Request, bytes: Bytes) -> Outgoing {
        Outgoing {
            frame: self,
            body,
            bytes,
            waits: 0,
        }
    }

    pub(super) fn of(self, body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) -> Bytes {
        let frame =
            ottla_protocol::request(self.key, self.version, self.correlation, Some("sim"), body);
        let frame = frame.expect("the request is encodable in this version");
        assert!(frame.holes.is_empty(), "a request has no file ranges");
        frame.bytes
    }

    /// The body's version differs from the header's if the latter is an unknown one.
    pub fn api_versions(self, body_version: i16) -> Bytes {
        let request = ApiVersionsRequest {
            client_software_name: Cow::Borrowed("sim"),
            client_software_version: Cow::Borrowed("1.0"),
            ..ApiVersionsRequest::default()
        };
        self.of(|w| request.encode(w, body_version))
    }

    pub fn metadata(self, topics: Option<&[Arc<str>]>, creates: bool) -> Bytes {
        let topics = topics.map(|names| {
            let topics = names.iter().map(|name| MetadataRequestTopic {
                name: Some(Cow::Borrowed(name)),
                ..MetadataRequestTopic::default()
            });
            topics.collect()
        });
        // Version 0 has no null: an empty list means all topics.
        let topics = topics.or_else(|| (self.version == 0).then(Vec::new));
        let request = MetadataRequest {
            topics,
            allow_auto_topic_creation: creates || self.version < 4,
            ..MetadataRequest::default()
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn produce<'a>(
        self,
        transactional_id: Option<&'a str>,
        acks: i16,
        timeout_ms: i32,
        parts: impl Iterator<Item = (&'a Named, &'a Bytes)>,
    ) -> Bytes {
        let parts = parts.map(|(named, bytes)| {
            let partition = PartitionProduceData {
                index: named.index,
                records: Some(Records::Bytes(bytes)),
            };
            (named, partition)
        });
        let topics = by_topic(parts).map(|(named, partitions)| TopicProduceData {
            name: Cow::Borrowed(&named.topic),
            topic_id: Uuid(named.id),
            partition_data: partitions.into(),
        });
        let request = ProduceRequest {
            transactional_id: transactional_id.map(Cow::Borrowed),
            acks,
            timeout_ms,
            topic_data: topics.collect(),
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn list_offsets<'a>(
        self,
        committed: bool,
        parts: impl Iterator<Item = (&'a Named, i64, i32)>,
    ) -> Bytes {
        let parts = parts.map(|(named, timestamp, current_leader_epoch)| {
            let partition = ListOffsetsPartition {
                partition_index: named.index,
                current_leader_epoch,
                timestamp,
            };
            (named, partition)
        });
        let topics = by_topic(parts).map(|(named, partitions)| ListOffsetsTopic {
            name: Cow::Borrowed(&named.topic),
            partitions,
        });
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: committed.into(),
            topics: topics.collect(),
            timeout_ms: 0,
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn epoch_end(self, named: &Named, epoch: i32, current_leader_epoch: i32) -> Bytes {
        let request = OffsetForLeaderEpochRequest {
            replica_id: if self.version >= 3 { -1 } else { -2 },
            topics: vec![OffsetForLeaderTopic {
                topic: Cow::Borrowed(&named.topic),
                partitions: vec![OffsetForLeaderPartition {
                    partition: named.index,
                    current_leader_epoch,
                    leader_epoch: epoch,
                }],
            }],
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn delete_records(self, named: &Named, offset: i64, timeout_ms: i32) -> Bytes {
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: Cow::Borrowed(&named.topic),
                partitions: vec![DeleteRecordsPartition {
                    partition_index: named.index,
                    offset,
                }],
            }],
            timeout_ms,
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn create_topic(
        self,
        name: &str,
        partitions: i32,
        replication_factor: i16,
        settings: &[(String, String)],
        timeout_ms: i32,
    ) -> Bytes {
        let configs = settings.iter().map(|(name, value)| CreatableTopicConfig {
            name: Cow::Borrowed(name),
            value: Some(Cow::Borrowed(value)),
        });
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: Cow::Borrowed(name),
                num_partitions: partitions,
                replication_factor,
                assignments: Vec::new(),
                configs: configs.collect(),
            }],
            timeout_ms,
            validate_only: false,
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn delete_topic(self, name: &str, id: Option<[u8; 16]>, timeout_ms: i32) -> Bytes {
        let state = DeleteTopicState {
            name: id.is_none().then_some(Cow::Borrowed(name)),
            topic_id: id.map_or(Uuid::ZERO, Uuid),
        };
        let by_name = self.version < 6;
        let request = DeleteTopicsRequest {
            topics: if by_name { Vec::new() } else { vec![state] },
            topic_names: Vec::from_iter(by_name.then_some(Cow::Borrowed(name))),
            timeout_ms,
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn describe_configs(self, name: &str, synonyms: bool, documentation: bool) -> Bytes {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: TOPIC,
                resource_name: Cow::Borrowed(name),
                configuration_keys: None,
            }],
            include_synonyms: synonyms,
            include_documentation: documentation,
        };
        self.of(|w| request.encode(w, self.version))
    }

    pub fn fetch(self, limits: Limits, plan: &Plan) -> Bytes {
        let parts = plan.send.iter().map(|target| {
            let partition = FetchPartition {
                partition: target.named.index,
                current_leader_epoch: target.leader_epoch,
                fetch_offset: target.offset,
                last_fetched_epoch: target.last_epoch,
                partition_max_bytes: target.max_bytes,
                ..FetchPartition::default()
            };
            (&target.named, partition)
        });
        let topics = by_topic(parts).map(|(named, partitions)| FetchTopic {
            topic: Cow::Borrowed(&named.topic),
            topic_id: Uuid(named.id),
            partitions: partitions.into(),
        });
        let forgotten = plan.forget.iter().map(|named| ForgottenTopic {
            topic: Cow::Borrowed(&named.topic),
            topic_id: Uuid(named.id),
            partitions: [named.index].into(),
        });
        let request = FetchRequest {
            max_wait_ms: limits.max_wait_ms,
            min_bytes: limits.min_bytes,
            max_bytes: limits.max_bytes,
            isolation_level: limits.committed.into(),
            session_id: plan.session.0,
            session_epoch: plan.session.1,
            topics: topics.collect(),
            forgotten_topics_data: forgotten.collect(),
            ..FetchRequest::default()
        };
        self.of(|w| request.encode(w, self.version))
    }
}

/// The top-level parameters of a Fetch request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub max_bytes: i32,
    pub committed: bool,
}

/// Groups the entries of adjacent partitions by topic.
fn by_topic<'a, T>(parts: impl Iterator<Item = (&'a Named, T)>) -> IntoIter<(&'a Named, Vec<T>)> {
    let mut topics: Vec<(&Named, Vec<T>)> = Vec::new();
    for (named, entry) in parts {
        match topics.last_mut() {
            Some((first, entries)) if first.topic == named.topic => entries.push(entry),
            _ => topics.push((named, vec![entry])),
        }
    }
    topics.into_iter()
}
