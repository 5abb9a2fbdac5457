//! Encodes the users' requests, each API in one or two versions, and decodes their responses.

use bytes::Bytes;
use ottla_metadata::Image;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, DecodeError, Reader, Records, ResponseHeader, Uuid};
use ottla_record::{Builder, BuilderSettings};

use super::administration;
use super::frames::{frame, message};
use crate::client::decode::record_bytes;
use crate::history::security::{CONFIG, Outcome, case, tag};
use crate::script::accounts::CLIENT_ID;
use crate::script::acls::ResourceKind;
use crate::script::security::{Action, FetchKind};

const TIMEOUT_MS: i32 = 1_000;
const FETCH_BYTES: i32 = 4_000;
/// The id of no node, so that a user who may fetch as a replica does not change an ISR.
const REPLICA: i32 = 99;

/// The state that a user's requests take from earlier responses.
#[derive(Clone, Debug, Default)]
pub(super) struct Memory {
    /// The last producer id and epoch.
    producer: (i64, i16),
    /// The topic, the id and the next epoch of the fetch session.
    session: (String, i32, i32),
}

/// The circumstances of a request.
pub(super) struct Context<'a> {
    pub id: u32,
    /// The committed metadata, from which users take topic ids.
    pub image: &'a Image,
    pub wall: i64,
    /// Whether to use a version with topic ids.
    pub by_id: bool,
}

impl Context<'_> {
    fn topic_id(&self, name: &str) -> Uuid {
        self.image
            .topic_named(name)
            .map_or(Uuid([1; 16]), |it| it.id)
    }
}

/// In this version, a member joins with its first request.
fn join_group(group: &str) -> Bytes {
    let request = message!(JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 6_000,
        rebalance_timeout_ms: 100,
        protocol_type: "connect".into(),
        protocols: vec![message!(join_group_request::JoinGroupRequestProtocol {
            name: "default".into()
        })]
    });
    frame!(JoinGroup, 3, request)
}

fn subscribe(group: &str) -> Bytes {
    let request = message!(ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "member".into(),
        rebalance_timeout_ms: TIMEOUT_MS,
        subscribed_topic_regex: Some("[a-z0-9]+".into()),
        topic_partitions: Some(Vec::new())
    });
    frame!(ConsumerGroupHeartbeat, 1, request)
}

fn init_producer_id(id: Option<&str>) -> Bytes {
    let request = message!(InitProducerIdRequest {
        transactional_id: id.map(Into::into),
        transaction_timeout_ms: id.map_or(0, |_| TIMEOUT_MS)
    });
    frame!(InitProducerId, 4, request)
}

fn call(key: i16, version: i16) -> Bytes {
    let body = case(key, version).body;
    let key = ApiKey::from_i16(key).expect("it has a case");
    let frame = ottla_protocol::request(key, version, 0, Some(CLIENT_ID), |writer| {
        writer.raw(&body);
        Ok(())
    });
    frame.expect("the request is encodable").bytes
}

/// Decodes the response to an [`Action::Call`]. A denial of any part takes precedence.
pub(super) fn decode_call(request: &[u8], frame: &[u8]) -> Result<Outcome, DecodeError> {
    let (key, version, mut body) = open(request, frame)?;
    let response = (case(key.code(), version).show)(body.rest(), version);
    let errors = ottla_api_cases::error_codes(&response)
        .filter(|it| *it != 0)
        .map(Outcome::of);
    Ok(errors.min_by_key(|it| !it.is_denial()).unwrap_or_default())
}

pub(super) fn handshake(mechanism: &str) -> Bytes {
    let request = message!(SaslHandshakeRequest {
        mechanism: mechanism.into()
    });
    frame!(SaslHandshake, 1, request)
}

pub(super) fn authenticate(message: &[u8]) -> Bytes {
    let request = message!(SaslAuthenticateRequest {
        auth_bytes: message.into()
    });
    frame!(SaslAuthenticate, 2, request)
}

pub(super) fn encode(action: &Action, context: &Context<'_>, memory: &mut Memory) -> Bytes {
    match action {
        Action::Produce(topic, bytes, id) => produce(topic, *bytes, id.as_deref(), context, memory),
        Action::Fetch(topic, kind) => fetch(topic, *kind, context, memory),
        Action::ListOffsets(topic) => {
            let request = message!(ListOffsetsRequest {
                replica_id: -1,
                topics: vec![list_offsets_request::ListOffsetsTopic {
                    name: topic.into(),
                    partitions: vec![message!(list_offsets_request::ListOffsetsPartition {
                        timestamp: -1
                    })],
                }]
            });
            frame!(ListOffsets, 7, request)
        }
        Action::Metadata(topic, creates) => {
            let request = message!(MetadataRequest {
                topics: Some(vec![message!(metadata_request::MetadataRequestTopic {
                    name: Some(topic.into())
                })]),
                allow_auto_topic_creation: *creates
            });
            frame!(Metadata, 12, request)
        }
        Action::FindCoordinator(kind, key) => {
            let request = message!(FindCoordinatorRequest {
                key: key.into(),
                key_type: i8::from(*kind != ResourceKind::Group)
            });
            frame!(FindCoordinator, 3, request)
        }
        Action::OffsetCommit(group, topic) => {
            let request = message!(OffsetCommitRequest {
                group_id: group.into(),
                topics: vec![message!(offset_commit_request::OffsetCommitRequestTopic {
                    name: topic.into(),
                    partitions: vec![message!(
                        offset_commit_request::OffsetCommitRequestPartition {
                            committed_metadata: Some(tag(context.id).into())
                        }
                    )]
                })]
            });
            frame!(OffsetCommit, 8, request)
        }
        Action::JoinGroup(group) => join_group(group),
        Action::InitProducerId(id) => init_producer_id(Some(id)),
        Action::InitIdempotence => init_producer_id(None),
        Action::Subscribe(group) => subscribe(group),
        Action::Call(key, version) => call(*key, *version),
        _ => encode_change(action, context),
    }
}

fn encode_change(action: &Action, context: &Context<'_>) -> Bytes {
    match action {
        Action::CreateTopic(topic) => {
            let request = message!(CreateTopicsRequest {
                topics: vec![message!(create_topics_request::CreatableTopic {
                    name: topic.into(),
                    num_partitions: 1,
                    replication_factor: -1
                })],
                timeout_ms: TIMEOUT_MS
            });
            frame!(CreateTopics, 7, request)
        }
        Action::DeleteTopic(topic, by_id) => {
            let request = message!(DeleteTopicsRequest {
                topics: vec![delete_topics_request::DeleteTopicState {
                    name: (!by_id).then(|| topic.into()),
                    topic_id: if *by_id {
                        context.topic_id(topic)
                    } else {
                        Uuid::ZERO
                    },
                }],
                timeout_ms: TIMEOUT_MS
            });
            frame!(DeleteTopics, 6, request)
        }
        Action::AlterConfig(topic) => {
            use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
            let resources = vec![AlterConfigsResource {
                resource_type: ResourceKind::Topic as i8,
                resource_name: topic.into(),
                configs: vec![message!(AlterableConfig {
                    name: CONFIG.into(),
                    value: Some(context.id.to_string().into())
                })],
            }];
            let request = message!(IncrementalAlterConfigsRequest { resources });
            frame!(IncrementalAlterConfigs, 1, request)
        }
        _ => administration::encode(action),
    }
}

fn produce(
    topic: &str,
    bytes: u32,
    transactional_id: Option<&str>,
    context: &Context<'_>,
    memory: &Memory,
) -> Bytes {
    let mut settings = BuilderSettings::default();
    if transactional_id.is_some() {
        (settings.producer_id, settings.producer_epoch) = memory.producer;
        (settings.base_sequence, settings.transactional) = (0, true);
    }
    let (mut builder, value) = (Builder::new(settings), vec![b'v'; bytes as usize]);
    let key = tag(context.id);
    builder.append(context.wall, Some(key.as_bytes()), Some(&value), &[]);
    let batch = builder.finish();
    let request = message!(ProduceRequest {
        transactional_id: transactional_id.map(Into::into),
        acks: 1,
        timeout_ms: TIMEOUT_MS,
        topic_data: vec![produce_request::TopicProduceData {
            name: topic.into(),
            topic_id: context.topic_id(topic),
            partition_data: [message!(produce_request::PartitionProduceData {
                records: Some(Records::Bytes(&batch))
            })]
            .into(),
        }]
    });
    frame!(Produce, 12 + i16::from(context.by_id), request)
}

fn fetch(topic: &str, kind: FetchKind, context: &Context<'_>, memory: &mut Memory) -> Bytes {
    if kind == FetchKind::Session && memory.session.0 != topic {
        memory.session = (topic.to_owned(), 0, 0);
    }
    let (session_id, session_epoch) = match kind {
        FetchKind::Session => (memory.session.1, memory.session.2),
        FetchKind::Full | FetchKind::Replica => (0, -1),
    };
    let target = (session_id == 0).then(|| fetch_request::FetchTopic {
        topic: topic.into(),
        topic_id: context.topic_id(topic),
        partitions: [message!(fetch_request::FetchPartition {
            partition_max_bytes: FETCH_BYTES
        })]
        .into(),
    });
    let is_by_id = context.by_id && kind == FetchKind::Full;
    let version = if is_by_id { 17 } else { 12 };
    let is_replica = kind == FetchKind::Replica;
    let request = message!(FetchRequest {
        replica_id: if is_replica { REPLICA } else { -1 },
        session_id,
        session_epoch,
        topics: target.into_iter().collect()
    });
    frame!(Fetch, version, request)
}

/// The API, the version and the body of the response to a request.
fn open<'a>(request: &[u8], frame: &'a [u8]) -> Result<(ApiKey, i16, Reader<'a>), DecodeError> {
    let (mut header, mut body) = (Reader::new(&request[4..]), Reader::new(frame));
    let key = ApiKey::from_i16(header.i16()?).expect("a user sends known APIs");
    let version = header.i16()?;
    ResponseHeader::decode(&mut body, key.response_header_version(version))?;
    Ok((key, version, body))
}

/// The error of a SASL response, and the server's message unless it is the handshake's response.
pub(super) fn decode_sasl(
    request: &[u8],
    frame: &[u8],
) -> Result<(i16, Option<Vec<u8>>), DecodeError> {
    let (key, version, mut body) = open(request, frame)?;
    if key == ApiKey::SaslHandshake {
        let response = SaslHandshakeResponse::decode(&mut body, version)?;
        return Ok((response.error_code, None));
    }
    let response = SaslAuthenticateResponse::decode(&mut body, version)?;
    Ok((response.error_code, Some(response.auth_bytes.into_owned())))
}

/// Decodes a response. It panics if the response lacks the entry for the request's resource.
pub(super) fn decode(
    request: &[u8],
    frame: &[u8],
    memory: &mut Memory,
) -> Result<Outcome, DecodeError> {
    let (key, v, mut body) = open(request, frame)?;
    let r = &mut body;
    let error = match key {
        ApiKey::Fetch => return Ok(fetched(&FetchResponse::decode(r, v)?, memory)),
        ApiKey::InitProducerId => {
            let response = InitProducerIdResponse::decode(r, v)?;
            if response.error_code == 0 {
                memory.producer = (response.producer_id, response.producer_epoch);
            }
            response.error_code
        }
        ApiKey::Produce => {
            ProduceResponse::decode(r, v)?.responses[0].partition_responses[0].error_code
        }
        ApiKey::ListOffsets => {
            ListOffsetsResponse::decode(r, v)?.topics[0].partitions[0].error_code
        }
        ApiKey::Metadata => MetadataResponse::decode(r, v)?.topics[0].error_code,
        ApiKey::FindCoordinator => FindCoordinatorResponse::decode(r, v)?.error_code,
        ApiKey::OffsetCommit => {
            OffsetCommitResponse::decode(r, v)?.topics[0].partitions[0].error_code
        }
        ApiKey::JoinGroup => JoinGroupResponse::decode(r, v)?.error_code,
        ApiKey::ConsumerGroupHeartbeat => ConsumerGroupHeartbeatResponse::decode(r, v)?.error_code,
        ApiKey::CreateTopics => CreateTopicsResponse::decode(r, v)?.topics[0].error_code,
        ApiKey::DeleteTopics => DeleteTopicsResponse::decode(r, v)?.responses[0].error_code,
        ApiKey::IncrementalAlterConfigs => {
            IncrementalAlterConfigsResponse::decode(r, v)?.responses[0].error_code
        }
        _ => return administration::decode(key, v, r).map(Outcome::of_parts),
    };
    Ok(Outcome::of(error))
}

fn fetched(response: &FetchResponse<'_>, memory: &mut Memory) -> Outcome {
    let (_, id, epoch) = &mut memory.session;
    if response.error_code != 0 {
        (*id, *epoch) = (0, 0);
    } else if response.session_id != 0 {
        (*id, *epoch) = (response.session_id, *epoch + 1);
    }
    let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let partition = partitions.next();
    let error = partition.map(|it| it.error_code).filter(|it| *it != 0);
    Outcome {
        error: error.unwrap_or(response.error_code),
        is_withheld: partition.is_none() && response.throttle_time_ms > 0,
        records: record_bytes(partition.and_then(|it| it.records)).len(),
        parts: Vec::new(),
    }
}
