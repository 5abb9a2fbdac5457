//! Converts follower fetches to and from Kafka's Fetch. `replica_session` selects the partitions.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_protocol::messages::fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ReplicaState,
};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::{EncodeError, ErrorCode, Reader, Records, Writer};
use ottla_shard::{Fetched, Follower, PartitionId};

use super::replica_session::{ReplicaFetch, ReplicaSession};

/// The versions with topic ids and the follower's broker epoch.
pub(super) const VERSIONS: RangeInclusive<i16> = 15..=18;

/// How a follower fetches, by Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchSettings {
    /// `replica.fetch.wait.max.ms`.
    pub wait_max_ms: i32,
    /// `replica.fetch.min.bytes`.
    pub min_bytes: i32,
    /// `replica.fetch.response.max.bytes`.
    pub response_max_bytes: i32,
    /// `replica.fetch.max.bytes`.
    pub max_bytes: i32,
}

/// Encodes a fetch.
pub(super) fn write_request(
    fetch: &ReplicaFetch,
    by: Follower,
    settings: &FetchSettings,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let wanted = &fetch.wanted;
    let topics = wanted.chunk_by(|a, b| a.partition.topic_id == b.partition.topic_id);
    let topics = topics.map(|wanted| {
        let partitions = wanted.iter().map(|wanted| FetchPartition {
            partition: wanted.partition.index,
            current_leader_epoch: wanted.leader_epoch.0,
            fetch_offset: wanted.from.0,
            last_fetched_epoch: wanted.last_epoch.0,
            log_start_offset: wanted.log_start.0,
            partition_max_bytes: settings.max_bytes,
            ..FetchPartition::default()
        });
        FetchTopic {
            topic: "".into(),
            topic_id: wanted[0].partition.topic_id,
            partitions: partitions.collect(),
        }
    });
    let forgotten = fetch.forgotten.chunk_by(|a, b| a.topic_id == b.topic_id);
    let forgotten = forgotten.map(|forgotten| ForgottenTopic {
        topic: "".into(),
        topic_id: forgotten[0].topic_id,
        partitions: forgotten.iter().map(|it| it.index).collect(),
    });
    let request = FetchRequest {
        replica_state: ReplicaState {
            replica_id: by.node.0,
            replica_epoch: by.epoch,
        },
        max_wait_ms: if fetch.fetcher.compares {
            0
        } else {
            settings.wait_max_ms
        },
        min_bytes: settings.min_bytes,
        max_bytes: settings.response_max_bytes,
        session_id: fetch.session_id,
        session_epoch: fetch.session_epoch,
        forgotten_topics_data: forgotten.collect(),
        topics: topics.collect(),
        ..FetchRequest::default()
    };
    request.encode(w, version)
}

/// Decodes a fetch response. Returns `None` if it is malformed or rejects a full fetch.
pub(super) fn read_response(
    fetch: &ReplicaFetch,
    session: &mut ReplicaSession,
    version: i16,
    body: &Bytes,
) -> Option<Vec<Fetched>> {
    let mut r = Reader::new(body);
    let response = FetchResponse::decode(&mut r, version).ok()?;
    r.end().ok()?;
    if response.error_code != 0 {
        // The leader has dropped the session but is reachable, so the follower fetches again
        // immediately.
        return (!fetch.is_full()).then(Vec::new);
    }
    let mut fetched = Vec::new();
    for topic in &response.responses {
        for part in &topic.partitions {
            let partition = PartitionId {
                topic_id: topic.topic_id,
                index: part.partition_index,
            };
            let Some(leader_epoch) = session.leader_epoch(partition) else {
                continue;
            };
            let error = ErrorCode::from_code(part.error_code);
            let error = error.unwrap_or(ErrorCode::UnknownServerError);
            let diverging = &part.diverging_epoch;
            fetched.push(Fetched {
                partition,
                leader_epoch,
                error: (error != ErrorCode::None).then_some(error),
                diverging: (diverging.end_offset >= 0)
                    .then_some((LeaderEpoch(diverging.epoch), Offset(diverging.end_offset))),
                high_watermark: Offset(part.high_watermark),
                log_start: Offset(part.log_start_offset),
                log_end: Offset(-1),
                erased_offset: (0 <= part.erased_offset).then_some(Offset(part.erased_offset)),
                unconfirmed_end: None,
                partners: None,
                records: match part.records {
                    Some(Records::Bytes(bytes)) => body.slice_ref(bytes),
                    _ => Bytes::new(),
                },
            });
        }
    }
    session.on_response(fetch, response.session_id, &fetched);
    Some(fetched)
}
