//! The Fetch with which a replica reads batches that are corrupt in its own log. It reads like a
//! consumer, because followers serve consumers too, and no leader takes it for progress.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::{EncodeError, ErrorCode, Reader, Records, Writer};
use ottla_shard::RepairFetch;

use super::replicas::FetchSettings;

pub(super) const VERSIONS: RangeInclusive<i16> = super::replicas::VERSIONS;

/// Kafka's replica id for a reader of one particular replica.
pub(crate) const DEBUGGING_REPLICA_ID: i32 = -2;

/// Long enough for a follower to learn the high watermark.
const MAX_WAIT_MS: i32 = 1000;

pub(super) fn write_request(
    fetch: &RepairFetch,
    settings: &FetchSettings,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let partition = FetchPartition {
        partition: fetch.partition.index,
        fetch_offset: fetch.from.0,
        partition_max_bytes: settings.max_bytes,
        ..FetchPartition::default()
    };
    let request = FetchRequest {
        replica_state: ReplicaState {
            replica_id: DEBUGGING_REPLICA_ID,
            ..ReplicaState::default()
        },
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: settings.max_bytes,
        topics: vec![FetchTopic {
            topic: "".into(),
            topic_id: fetch.partition.topic_id,
            partitions: [partition].into_iter().collect(),
        }],
        ..FetchRequest::default()
    };
    request.encode(w, version)
}

/// The records of a response. A failed request counts as NETWORK_EXCEPTION.
pub(super) fn read_result(result: Option<(i16, Bytes)>) -> Result<Bytes, ErrorCode> {
    let failed = ErrorCode::NetworkException;
    let (version, body) = result.ok_or(failed)?;
    let response = FetchResponse::decode(&mut Reader::new(&body), version).map_err(|_| failed)?;
    let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let partition = partitions.next().ok_or(failed)?;
    match (
        ErrorCode::from_code(partition.error_code),
        &partition.records,
    ) {
        (Some(ErrorCode::None), Some(Records::Bytes(bytes))) => Ok(body.slice_ref(bytes)),
        (Some(ErrorCode::None), _) => Ok(Bytes::new()),
        (error, _) => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
    }
}
