//! The Fetch with which a replica reads batches that its own log lacks. No leader takes it for
//! progress. Kafka and earlier releases serve it like a consumer's, up to their high watermark.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_machine::Offset;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::{EncodeError, ErrorCode, Reader, Records, Writer};
use ottla_shard::{REPAIRING_REPLICA, RepairFetch, RepairResponse};

use super::replicas::FetchSettings;

pub(super) const VERSIONS: RangeInclusive<i16> = super::replicas::VERSIONS;

/// Kafka's replica id for a reader of one particular replica.
pub(crate) const DEBUGGING_REPLICA_ID: i32 = REPAIRING_REPLICA.0;

/// Long enough to download records from the object store.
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
            // With an epoch, the fetch may read beyond the high watermark.
            replica_epoch: 0,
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

/// Decodes a response. A failed request counts as NETWORK_EXCEPTION.
pub(super) fn read_result(result: Option<(i16, Bytes)>) -> RepairResponse {
    let response = result.and_then(|(version, body)| read_response(version, &body));
    response.unwrap_or(RepairResponse::Error(ErrorCode::NetworkException))
}

fn read_response(version: i16, body: &Bytes) -> Option<RepairResponse> {
    let response = FetchResponse::decode(&mut Reader::new(body), version).ok()?;
    let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let partition = partitions.next()?;
    let error = ErrorCode::from_code(partition.error_code);
    let hole_end = partition.diverging_epoch.end_offset;
    Some(match (error, &partition.records) {
        (Some(ErrorCode::None), _) if 0 <= hole_end => RepairResponse::HoleUntil(Offset(hole_end)),
        (Some(ErrorCode::None), Some(Records::Bytes(bytes))) => {
            RepairResponse::Records(body.slice_ref(bytes))
        }
        (Some(ErrorCode::None), _) => RepairResponse::Records(Bytes::new()),
        (error, _) => RepairResponse::Error(error.unwrap_or(ErrorCode::UnknownServerError)),
    })
}
