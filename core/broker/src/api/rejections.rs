//! Responses that reject an entire request and name each of its partitions, which the generated
//! ones do not. Kafka's admin client reports another error if a partition is missing. Not an API.

use ottla_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
    ElectLeadersRequest,
};
use ottla_protocol::{DecodeError, EncodeError, Reader, Writer};

use crate::request::pending_request::ApiCall;

type Written = Result<Result<(), EncodeError>, DecodeError>;

/// Rejects an AlterPartitionReassignments request.
pub(super) fn of_reassignments(call: &ApiCall, error_code: i16, w: &mut Writer) -> Written {
    let reader = &mut Reader::of_request(&call.body);
    let request = AlterPartitionReassignmentsRequest::decode(reader, call.version)?;
    let mut response = request.refused(call.version, error_code);
    for topic in request.topics {
        let partitions = topic
            .partitions
            .iter()
            .map(|it| ReassignablePartitionResponse {
                partition_index: it.partition_index,
                error_code,
                error_message: None,
            });
        response.responses.push(ReassignableTopicResponse {
            partitions: partitions.collect(),
            name: topic.name,
        });
    }
    Ok(response.encode(w, call.version))
}

/// Rejects an AlterReplicaLogDirs request.
pub(super) fn of_log_dir_moves(call: &ApiCall, error_code: i16, w: &mut Writer) -> Written {
    let reader = &mut Reader::of_request(&call.body);
    let request = AlterReplicaLogDirsRequest::decode(reader, call.version)?;
    let mut response = AlterReplicaLogDirsResponse::default();
    for topic in request.dirs.into_iter().flat_map(|dir| dir.topics) {
        let partitions = topic
            .partitions
            .iter()
            .map(|index| AlterReplicaLogDirPartitionResult {
                partition_index: *index,
                error_code,
            });
        response.results.push(AlterReplicaLogDirTopicResult {
            partitions: partitions.collect(),
            topic_name: topic.name,
        });
    }
    Ok(response.encode(w, call.version))
}

/// Rejects an ElectLeaders request.
pub(super) fn of_elections(call: &ApiCall, error_code: i16, w: &mut Writer) -> Written {
    let request = ElectLeadersRequest::decode(&mut Reader::of_request(&call.body), call.version)?;
    let mut response = request.refused(call.version, error_code);
    // Only the generated response of version 0 names the partitions.
    response.replica_election_results = request.refused(0, error_code).replica_election_results;
    Ok(response.encode(w, call.version))
}
