//! Converts quorum messages to and from Kafka's Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch and
//! FetchSnapshot for `__cluster_metadata-0`, on both the sending and the receiving side. Voter
//! changes are in `voters`.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_machine::{Endpoint, LeaderEpoch, NodeId, Offset};
use ottla_protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, EndQuorumEpochRequest,
    EndQuorumEpochResponse, FetchRequest, FetchResponse, FetchSnapshotRequest,
    FetchSnapshotResponse, VoteRequest, VoteResponse, begin_quorum_epoch_request as begin,
    begin_quorum_epoch_response as begun, end_quorum_epoch_request as end,
    end_quorum_epoch_response as ended, fetch_request, fetch_response, fetch_snapshot_request,
    fetch_snapshot_response, vote_request, vote_response,
};
use ottla_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, Reader, Records, Uuid, Writer};
use ottla_quorum::{PeerRequest, PeerResponse, ReplicaKey, ResponseBody, SnapshotId};

use super::raft_request::{DecodedRaftRequest, decoded, endpoint};
use super::voters;

const TOPIC: &str = "__cluster_metadata";
/// The topic's id, which is the same in every cluster.
pub(crate) const TOPIC_ID: Uuid = Uuid::ONE;

/// The API of a request.
pub(super) fn key(request: &PeerRequest) -> ApiKey {
    match request {
        PeerRequest::Vote { .. } => ApiKey::Vote,
        PeerRequest::BeginQuorumEpoch { .. } => ApiKey::BeginQuorumEpoch,
        PeerRequest::EndQuorumEpoch { .. } => ApiKey::EndQuorumEpoch,
        PeerRequest::Fetch { .. } => ApiKey::Fetch,
        PeerRequest::FetchSnapshot { .. } => ApiKey::FetchSnapshot,
        PeerRequest::AddVoter { .. } => ApiKey::AddRaftVoter,
        PeerRequest::RemoveVoter { .. } => ApiKey::RemoveRaftVoter,
        PeerRequest::UpdateVoter { .. } => ApiKey::UpdateRaftVoter,
    }
}

/// The versions that can carry the request.
pub(super) fn versions(request: &PeerRequest) -> RangeInclusive<i16> {
    match request {
        PeerRequest::Vote { pre_vote: true, .. } => 2..=2,
        PeerRequest::Vote { .. } => 1..=2,
        PeerRequest::BeginQuorumEpoch { .. }
        | PeerRequest::EndQuorumEpoch { .. }
        | PeerRequest::FetchSnapshot { .. } => 1..=1,
        PeerRequest::Fetch { .. } => 17..=18,
        PeerRequest::AddVoter { .. } => 0..=1,
        PeerRequest::RemoveVoter { .. } | PeerRequest::UpdateVoter { .. } => 0..=0,
    }
}

/// The response that stands in for a pre-vote to a voter that has only real votes (Kafka 3.9).
///
/// It counts as granted. Otherwise a node that needs that voter for a majority could never become a
/// candidate. This is safe, because the real vote decides. The error code shows that the grant says
/// nothing about the voter's log, which matters to a node with an empty disk.
pub(super) fn without_pre_vote(
    request: &PeerRequest,
    offered: Option<(i16, i16)>,
) -> Option<PeerResponse> {
    match (request, offered) {
        (
            PeerRequest::Vote {
                pre_vote: true,
                epoch,
                ..
            },
            Some((_, 1)),
        ) => Some(PeerResponse {
            epoch: *epoch,
            body: ResponseBody::Vote { granted: true },
            ..PeerResponse::refusal(ErrorCode::UnsupportedVersion)
        }),
        _ => None,
    }
}

/// Encodes a request.
pub(super) fn write_request(
    request: &PeerRequest,
    cluster_id: &str,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let cluster_id = Some(Cow::Borrowed(cluster_id));
    match request {
        PeerRequest::Vote { .. } => write_vote(request, cluster_id, w, version),
        PeerRequest::BeginQuorumEpoch { .. } => write_begin(request, cluster_id, w, version),
        PeerRequest::EndQuorumEpoch { .. } => write_end(request, cluster_id, w, version),
        PeerRequest::Fetch { .. } => write_fetch(request, cluster_id, w, version),
        PeerRequest::FetchSnapshot { .. } => write_fetch_snapshot(request, cluster_id, w, version),
        _ => voters::write_request(request, cluster_id, w, version),
    }
}

fn write_vote(
    request: &PeerRequest,
    cluster_id: Option<Cow<'_, str>>,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let PeerRequest::Vote {
        voter,
        candidate,
        epoch,
        last_epoch,
        end_offset,
        pre_vote,
    } = request
    else {
        unreachable!("the caller has matched the request type");
    };
    let partition = vote_request::PartitionData {
        partition_index: 0,
        replica_epoch: epoch.0,
        replica_id: candidate.id.0,
        replica_directory_id: candidate.directory_id,
        voter_directory_id: voter.directory_id,
        last_offset_epoch: last_epoch.0.max(0),
        last_offset: end_offset.0,
        pre_vote: *pre_vote,
    };
    let request = VoteRequest {
        cluster_id,
        voter_id: voter.id.0,
        topics: vec![vote_request::TopicData {
            topic_name: TOPIC.into(),
            partitions: vec![partition],
        }],
    };
    request.encode(w, version)
}

fn write_begin(
    request: &PeerRequest,
    cluster_id: Option<Cow<'_, str>>,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let PeerRequest::BeginQuorumEpoch {
        voter,
        leader,
        epoch,
        endpoints,
    } = request
    else {
        unreachable!("the caller has matched the request type");
    };
    let partition = begin::PartitionData {
        partition_index: 0,
        voter_directory_id: voter.directory_id,
        leader_id: leader.0,
        leader_epoch: epoch.0,
    };
    let endpoints = endpoints.iter();
    let request = BeginQuorumEpochRequest {
        cluster_id,
        voter_id: voter.id.0,
        topics: vec![begin::TopicData {
            topic_name: TOPIC.into(),
            partitions: vec![partition],
        }],
        leader_endpoints: endpoints
            .map(|at| begin::LeaderEndpoint {
                name: (&*at.name).into(),
                host: (&*at.host).into(),
                port: at.port,
            })
            .collect(),
    };
    request.encode(w, version)
}

fn write_end(
    request: &PeerRequest,
    cluster_id: Option<Cow<'_, str>>,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let PeerRequest::EndQuorumEpoch {
        leader,
        epoch,
        preferred_candidates,
        endpoints,
    } = request
    else {
        unreachable!("the caller has matched the request type");
    };
    let candidates = preferred_candidates.iter();
    let partition = end::PartitionData {
        partition_index: 0,
        leader_id: leader.0,
        leader_epoch: epoch.0,
        preferred_successors: Vec::new(),
        preferred_candidates: candidates
            .map(|it| end::ReplicaInfo {
                candidate_id: it.id.0,
                candidate_directory_id: it.directory_id,
            })
            .collect(),
    };
    let endpoints = endpoints.iter();
    let request = EndQuorumEpochRequest {
        cluster_id,
        topics: vec![end::TopicData {
            topic_name: TOPIC.into(),
            partitions: vec![partition],
        }],
        leader_endpoints: endpoints
            .map(|at| end::LeaderEndpoint {
                name: (&*at.name).into(),
                host: (&*at.host).into(),
                port: at.port,
            })
            .collect(),
    };
    request.encode(w, version)
}

fn write_fetch_snapshot(
    request: &PeerRequest,
    cluster_id: Option<Cow<'_, str>>,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let PeerRequest::FetchSnapshot {
        replica,
        epoch,
        snapshot,
        position,
        max_bytes,
    } = request
    else {
        unreachable!("the caller has matched the request type");
    };
    let partition = fetch_snapshot_request::PartitionSnapshot {
        partition: 0,
        current_leader_epoch: epoch.0,
        snapshot_id: fetch_snapshot_request::SnapshotId {
            end_offset: snapshot.end.0,
            epoch: snapshot.epoch.0,
        },
        position: *position as i64,
        replica_directory_id: replica.directory_id,
    };
    let request = FetchSnapshotRequest {
        cluster_id,
        replica_id: replica.id.0,
        max_bytes: *max_bytes,
        topics: vec![fetch_snapshot_request::TopicSnapshot {
            name: TOPIC.into(),
            partitions: vec![partition],
        }],
    };
    request.encode(w, version)
}

fn write_fetch(
    request: &PeerRequest,
    cluster_id: Option<Cow<'_, str>>,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let PeerRequest::Fetch {
        replica,
        epoch,
        offset,
        last_fetched_epoch,
        high_watermark,
        max_wait_ms,
        max_bytes,
    } = request
    else {
        unreachable!("the caller has matched the request type");
    };
    let partition = fetch_request::FetchPartition {
        partition: 0,
        current_leader_epoch: epoch.0,
        fetch_offset: offset.0,
        last_fetched_epoch: last_fetched_epoch.0,
        log_start_offset: -1,
        partition_max_bytes: *max_bytes,
        replica_directory_id: replica.directory_id,
        high_watermark: high_watermark.map_or(i64::MAX, |known| known.0),
    };
    let request = FetchRequest {
        cluster_id,
        replica_state: fetch_request::ReplicaState {
            replica_id: replica.id.0,
            replica_epoch: -1,
        },
        max_wait_ms: *max_wait_ms,
        min_bytes: 0,
        max_bytes: *max_bytes,
        session_epoch: -1,
        topics: vec![fetch_request::FetchTopic {
            topic: "".into(),
            topic_id: TOPIC_ID,
            partitions: vec![partition].into(),
        }],
        ..FetchRequest::default()
    };
    request.encode(w, version)
}

/// Decodes a request.
pub(crate) fn read_request(
    key: ApiKey,
    version: i16,
    body: &[u8],
) -> Result<DecodedRaftRequest, DecodeError> {
    let mut r = Reader::of_request(body);
    match key {
        ApiKey::Vote => read_vote(&mut r, version),
        ApiKey::BeginQuorumEpoch => read_begin(&mut r, version),
        ApiKey::EndQuorumEpoch => read_end(&mut r, version),
        ApiKey::FetchSnapshot => read_fetch_snapshot(&mut r, version),
        ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter | ApiKey::UpdateRaftVoter => {
            voters::read_request(key, version, &mut r)
        }
        _ => read_fetch(version, &mut r),
    }
}

fn read_vote(r: &mut Reader<'_>, version: i16) -> Result<DecodedRaftRequest, DecodeError> {
    let request = VoteRequest::decode(r, version)?;
    let voter = NodeId(request.voter_id);
    let partition = only(&request.topics, |topic| {
        (&topic.topic_name, &topic.partitions)
    });
    let converted = partition.map(|it| PeerRequest::Vote {
        voter: ReplicaKey {
            id: voter,
            directory_id: it.voter_directory_id,
        },
        candidate: ReplicaKey {
            id: NodeId(it.replica_id),
            directory_id: it.replica_directory_id,
        },
        epoch: LeaderEpoch(it.replica_epoch),
        last_epoch: LeaderEpoch(it.last_offset_epoch),
        end_offset: Offset(it.last_offset),
        pre_vote: it.pre_vote,
    });
    Ok(decoded(request.cluster_id, converted))
}

fn read_begin(r: &mut Reader<'_>, version: i16) -> Result<DecodedRaftRequest, DecodeError> {
    let request = BeginQuorumEpochRequest::decode(r, version)?;
    let voter = NodeId(request.voter_id);
    let partition = only(&request.topics, |topic| {
        (&topic.topic_name, &topic.partitions)
    });
    let endpoints = request.leader_endpoints.iter();
    let endpoints = endpoints.map(|at| endpoint(&at.name, &at.host, at.port));
    let converted = partition.map(|it| PeerRequest::BeginQuorumEpoch {
        voter: ReplicaKey {
            id: voter,
            directory_id: it.voter_directory_id,
        },
        leader: NodeId(it.leader_id),
        epoch: LeaderEpoch(it.leader_epoch),
        endpoints: endpoints.collect(),
    });
    Ok(decoded(request.cluster_id, converted))
}

fn read_end(r: &mut Reader<'_>, version: i16) -> Result<DecodedRaftRequest, DecodeError> {
    let request = EndQuorumEpochRequest::decode(r, version)?;
    let partition = only(&request.topics, |topic| {
        (&topic.topic_name, &topic.partitions)
    });
    let endpoints = request.leader_endpoints.iter();
    let endpoints = endpoints.map(|at| endpoint(&at.name, &at.host, at.port));
    let converted = partition.map(|it| PeerRequest::EndQuorumEpoch {
        leader: NodeId(it.leader_id),
        epoch: LeaderEpoch(it.leader_epoch),
        preferred_candidates: candidates(it),
        endpoints: endpoints.collect(),
    });
    Ok(decoded(request.cluster_id, converted))
}

fn read_fetch_snapshot(
    r: &mut Reader<'_>,
    version: i16,
) -> Result<DecodedRaftRequest, DecodeError> {
    let request = FetchSnapshotRequest::decode(r, version)?;
    let partition = only(&request.topics, |topic| (&topic.name, &topic.partitions));
    let converted = partition.map(|it| PeerRequest::FetchSnapshot {
        replica: ReplicaKey {
            id: NodeId(request.replica_id),
            directory_id: it.replica_directory_id,
        },
        epoch: LeaderEpoch(it.current_leader_epoch),
        snapshot: SnapshotId {
            end: Offset(it.snapshot_id.end_offset),
            epoch: LeaderEpoch(it.snapshot_id.epoch),
        },
        position: u64::try_from(it.position).unwrap_or(u64::MAX),
        max_bytes: request.max_bytes,
    });
    Ok(decoded(request.cluster_id, converted))
}

fn read_fetch(version: i16, r: &mut Reader<'_>) -> Result<DecodedRaftRequest, DecodeError> {
    let request = FetchRequest::decode(r, version)?;
    let id = if version >= 15 {
        request.replica_state.replica_id
    } else {
        request.replica_id
    };
    let [topic] = &request.topics[..] else {
        return Ok(decoded(request.cluster_id, None));
    };
    let is_metadata = topic.topic_id == TOPIC_ID || topic.topic == TOPIC;
    let partition = topic.partitions.iter().next();
    let converted = partition
        .filter(|it| is_metadata && it.partition == 0)
        .map(|it| PeerRequest::Fetch {
            replica: ReplicaKey {
                id: NodeId(id),
                directory_id: it.replica_directory_id,
            },
            epoch: LeaderEpoch(it.current_leader_epoch),
            offset: Offset(it.fetch_offset),
            last_fetched_epoch: LeaderEpoch(it.last_fetched_epoch),
            high_watermark: (it.high_watermark < i64::MAX).then_some(Offset(it.high_watermark)),
            max_wait_ms: request.max_wait_ms,
            max_bytes: it.partition_max_bytes.min(request.max_bytes),
        });
    Ok(decoded(request.cluster_id, converted))
}

/// The only partition of a message, if it is the metadata partition.
fn only<'t, T, P>(
    topics: &'t [T],
    parts: impl FnOnce(&'t T) -> (&'t Cow<'t, str>, &'t Vec<P>),
) -> Option<&'t P> {
    let [topic] = topics else { return None };
    match parts(topic) {
        (name, partitions) if name == TOPIC && partitions.len() == 1 => partitions.first(),
        _ => None,
    }
}

fn candidates(partition: &end::PartitionData) -> Vec<ReplicaKey> {
    let known = partition.preferred_candidates.iter();
    let mut candidates: Vec<ReplicaKey> = known
        .map(|it| ReplicaKey {
            id: NodeId(it.candidate_id),
            directory_id: it.candidate_directory_id,
        })
        .collect();
    let older = partition.preferred_successors.iter();
    candidates.extend(older.map(|id| ReplicaKey {
        id: NodeId(*id),
        directory_id: Uuid::ZERO,
    }));
    candidates
}

/// Encodes a response.
pub(crate) fn write_response(
    key: ApiKey,
    response: &PeerResponse,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let (error_code, leader_id) = (response.error.code(), response.leader.map_or(-1, |id| id.0));
    let leader_epoch = response.epoch.0;
    let at = response.leader_endpoint.as_ref().filter(|_| leader_id >= 0);
    match key {
        ApiKey::Vote => write_voted(response, at, w, version),
        ApiKey::BeginQuorumEpoch => BeginQuorumEpochResponse {
            error_code: 0,
            topics: vec![begun::TopicData {
                topic_name: TOPIC.into(),
                partitions: vec![begun::PartitionData {
                    partition_index: 0,
                    error_code,
                    leader_id,
                    leader_epoch,
                }],
            }],
            node_endpoints: at
                .map(|at| begun::NodeEndpoint {
                    node_id: leader_id,
                    host: (&*at.host).into(),
                    port: at.port,
                })
                .into_iter()
                .collect(),
        }
        .encode(w, version),
        ApiKey::EndQuorumEpoch => EndQuorumEpochResponse {
            error_code: 0,
            topics: vec![ended::TopicData {
                topic_name: TOPIC.into(),
                partitions: vec![ended::PartitionData {
                    partition_index: 0,
                    error_code,
                    leader_id,
                    leader_epoch,
                }],
            }],
            node_endpoints: at
                .map(|at| ended::NodeEndpoint {
                    node_id: leader_id,
                    host: (&*at.host).into(),
                    port: at.port,
                })
                .into_iter()
                .collect(),
        }
        .encode(w, version),
        ApiKey::FetchSnapshot => write_fetched_snapshot(response, at, w, version),
        ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter | ApiKey::UpdateRaftVoter => {
            voters::write_response(key, response, w, version)
        }
        _ => write_fetched(response, at, w, version),
    }
}

fn write_voted(
    response: &PeerResponse,
    at: Option<&Endpoint>,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let leader_id = response.leader.map_or(-1, |id| id.0);
    VoteResponse {
        error_code: 0,
        topics: vec![vote_response::TopicData {
            topic_name: TOPIC.into(),
            partitions: vec![vote_response::PartitionData {
                partition_index: 0,
                error_code: response.error.code(),
                leader_id,
                leader_epoch: response.epoch.0,
                vote_granted: matches!(response.body, ResponseBody::Vote { granted: true }),
            }],
        }],
        node_endpoints: at
            .map(|at| vote_response::NodeEndpoint {
                node_id: leader_id,
                host: (&*at.host).into(),
                port: at.port,
            })
            .into_iter()
            .collect(),
    }
    .encode(w, version)
}

fn write_fetched_snapshot(
    response: &PeerResponse,
    at: Option<&Endpoint>,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let leader_id = response.leader.map_or(-1, |id| id.0);
    let mut partition = fetch_snapshot_response::PartitionSnapshot {
        error_code: response.error.code(),
        current_leader: fetch_snapshot_response::LeaderIdAndEpoch {
            leader_id,
            leader_epoch: response.epoch.0,
        },
        unaligned_records: Some(Records::Bytes(&[])),
        ..fetch_snapshot_response::PartitionSnapshot::default()
    };
    if let ResponseBody::FetchSnapshot {
        snapshot,
        size,
        position,
        bytes,
    } = &response.body
    {
        partition.snapshot_id = fetch_snapshot_response::SnapshotId {
            end_offset: snapshot.end.0,
            epoch: snapshot.epoch.0,
        };
        partition.size = *size as i64;
        partition.position = *position as i64;
        partition.unaligned_records = Some(Records::Bytes(bytes));
    }
    let response = FetchSnapshotResponse {
        topics: vec![fetch_snapshot_response::TopicSnapshot {
            name: TOPIC.into(),
            partitions: vec![partition],
        }],
        node_endpoints: at
            .map(|at| fetch_snapshot_response::NodeEndpoint {
                node_id: leader_id,
                host: (&*at.host).into(),
                port: at.port,
            })
            .into_iter()
            .collect(),
        ..FetchSnapshotResponse::default()
    };
    response.encode(w, version)
}

fn write_fetched(
    response: &PeerResponse,
    at: Option<&Endpoint>,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let leader_id = response.leader.map_or(-1, |id| id.0);
    let mut partition = fetch_response::PartitionData {
        error_code: response.error.code(),
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: -1,
        current_leader: fetch_response::LeaderIdAndEpoch {
            leader_id,
            leader_epoch: response.epoch.0,
        },
        records: Some(Records::Bytes(&[])),
        ..fetch_response::PartitionData::default()
    };
    if let ResponseBody::Fetch {
        diverging,
        snapshot,
        high_watermark,
        log_start,
        records,
    } = &response.body
    {
        partition.high_watermark = high_watermark.0;
        partition.log_start_offset = log_start.0;
        partition.records = Some(Records::Bytes(records));
        if let Some((epoch, end)) = diverging {
            partition.diverging_epoch = fetch_response::EpochEndOffset {
                epoch: epoch.0,
                end_offset: end.0,
            };
        }
        if let Some(id) = snapshot {
            partition.snapshot_id = fetch_response::SnapshotId {
                end_offset: id.end.0,
                epoch: id.epoch.0,
            };
        }
    }
    let response = FetchResponse {
        responses: vec![fetch_response::FetchableTopicResponse {
            topic: TOPIC.into(),
            topic_id: TOPIC_ID,
            partitions: vec![partition],
        }],
        node_endpoints: at
            .map(|at| fetch_response::NodeEndpoint {
                node_id: leader_id,
                host: (&*at.host).into(),
                port: at.port.into(),
                rack: None,
            })
            .into_iter()
            .collect(),
        ..FetchResponse::default()
    };
    response.encode(w, version)
}

/// Decodes a response. Returns `None` if it is malformed or for another partition.
pub(super) fn read_response(key: ApiKey, version: i16, body: &Bytes) -> Option<PeerResponse> {
    let mut r = Reader::new(body);
    let response = match key {
        ApiKey::Vote => {
            let response = VoteResponse::decode(&mut r, version).ok()?;
            let ends = response.node_endpoints.iter();
            let ends = ends.map(|at| (at.node_id, &*at.host, at.port));
            let top_level_error = top_level_error(response.error_code);
            let partition = only(&response.topics, |it| (&it.topic_name, &it.partitions));
            let Some(it) = partition else {
                return top_level_error;
            };
            let leader = (it.leader_id, it.leader_epoch);
            let granted = it.vote_granted;
            to_response(it.error_code, leader, ends, ResponseBody::Vote { granted })
        }
        ApiKey::BeginQuorumEpoch => {
            let response = BeginQuorumEpochResponse::decode(&mut r, version).ok()?;
            let ends = response.node_endpoints.iter();
            let ends = ends.map(|at| (at.node_id, &*at.host, at.port));
            let top_level_error = top_level_error(response.error_code);
            let partition = only(&response.topics, |it| (&it.topic_name, &it.partitions));
            let Some(it) = partition else {
                return top_level_error;
            };
            let leader = (it.leader_id, it.leader_epoch);
            to_response(it.error_code, leader, ends, ResponseBody::Empty)
        }
        ApiKey::EndQuorumEpoch => {
            let response = EndQuorumEpochResponse::decode(&mut r, version).ok()?;
            let ends = response.node_endpoints.iter();
            let ends = ends.map(|at| (at.node_id, &*at.host, at.port));
            let top_level_error = top_level_error(response.error_code);
            let partition = only(&response.topics, |it| (&it.topic_name, &it.partitions));
            let Some(it) = partition else {
                return top_level_error;
            };
            let leader = (it.leader_id, it.leader_epoch);
            to_response(it.error_code, leader, ends, ResponseBody::Empty)
        }
        ApiKey::FetchSnapshot => {
            let response = FetchSnapshotResponse::decode(&mut r, version).ok()?;
            let ends = response.node_endpoints.iter();
            let ends = ends.map(|at| (at.node_id, &*at.host, at.port));
            let top_level_error = top_level_error(response.error_code);
            let partition = only(&response.topics, |it| (&it.name, &it.partitions));
            let Some(it) = partition else {
                return top_level_error;
            };
            let leader = (it.current_leader.leader_id, it.current_leader.leader_epoch);
            let answer = ResponseBody::FetchSnapshot {
                snapshot: SnapshotId {
                    end: Offset(it.snapshot_id.end_offset),
                    epoch: LeaderEpoch(it.snapshot_id.epoch),
                },
                size: u64::try_from(it.size).ok()?,
                position: u64::try_from(it.position).ok()?,
                bytes: records(body, it.unaligned_records),
            };
            to_response(it.error_code, leader, ends, answer)
        }
        ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter | ApiKey::UpdateRaftVoter => {
            voters::read_response(key, version, &mut r).ok()?
        }
        _ => return read_fetched(version, body),
    };
    r.end().ok()?;
    Some(response)
}

fn read_fetched(version: i16, body: &Bytes) -> Option<PeerResponse> {
    let mut r = Reader::new(body);
    let response = FetchResponse::decode(&mut r, version).ok()?;
    r.end().ok()?;
    let ends = response.node_endpoints.iter();
    let ends = ends.filter_map(|at| Some((at.node_id, &*at.host, u16::try_from(at.port).ok()?)));
    let partition = response
        .responses
        .first()
        .and_then(|it| it.partitions.first());
    let Some(it) = partition else {
        return top_level_error(response.error_code);
    };
    let leader = (it.current_leader.leader_id, it.current_leader.leader_epoch);
    let (diverging, snapshot) = (&it.diverging_epoch, &it.snapshot_id);
    if snapshot.end_offset > i64::MAX / 2 {
        return None; // malformed: a log that starts there would overflow its offsets
    }
    let answer = ResponseBody::Fetch {
        diverging: (diverging.end_offset >= 0)
            .then_some((LeaderEpoch(diverging.epoch), Offset(diverging.end_offset))),
        snapshot: (snapshot.end_offset >= 0).then_some(SnapshotId {
            end: Offset(snapshot.end_offset),
            epoch: LeaderEpoch(snapshot.epoch),
        }),
        high_watermark: Offset(it.high_watermark),
        log_start: Offset(it.log_start_offset),
        records: records(body, it.records),
    };
    Some(to_response(it.error_code, leader, ends, answer))
}

/// A response with a top-level error instead of partitions.
fn top_level_error(error_code: i16) -> Option<PeerResponse> {
    let error = ErrorCode::from_code(error_code).unwrap_or(ErrorCode::UnknownServerError);
    (error != ErrorCode::None).then(|| PeerResponse::refusal(error))
}

fn to_response<'e>(
    error_code: i16,
    (leader_id, leader_epoch): (i32, i32),
    mut endpoints: impl Iterator<Item = (i32, &'e str, u16)>,
    body: ResponseBody,
) -> PeerResponse {
    let leader = (leader_id >= 0).then_some(NodeId(leader_id));
    let at = endpoints.find(|(id, ..)| *id == leader_id);
    PeerResponse {
        error: ErrorCode::from_code(error_code).unwrap_or(ErrorCode::UnknownServerError),
        leader,
        epoch: LeaderEpoch(leader_epoch),
        leader_endpoint: at
            .filter(|_| leader.is_some())
            .map(|(_, host, port)| Endpoint {
                host: host.into(),
                port,
            }),
        body,
    }
}

/// The records, without a copy.
fn records(body: &Bytes, records: Option<Records<'_>>) -> Bytes {
    match records {
        Some(Records::Bytes(bytes)) => body.slice_ref(bytes),
        _ => Bytes::new(),
    }
}
