//! DescribeQuorum: key 55, versions 0 to 2.
//!
//! Returns the leader's view of the metadata quorum. Other controllers return
//! NOT_LEADER_OR_FOLLOWER. Any partition other than `__cluster_metadata-0` is unknown.
//!
//! Version notes: 1: fetch times. 2: directory ids, voter addresses and error messages.

use ottla_machine::Now;
use ottla_protocol::messages::DescribeQuorumRequest;
use ottla_protocol::messages::describe_quorum_response::{
    DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState, TopicData,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, Uuid};

use crate::api::{Access, Api, ApiOutcome, never};
use crate::metadata_node::quorum_view::{QuorumReplica, QuorumView};
use crate::request::pending_request::ApiCall;
use crate::security::authorization::Operation;
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeQuorum,
    advertised: 0,
    first: 0,
    last: 2,
    access: Access::Cluster(Operation::Describe),
    start,
    finish: never,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = DescribeQuorumRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let mut view = context.quorum.clone();
    // The leader is always caught up with itself.
    for leader in view
        .voters
        .iter_mut()
        .filter(|voter| voter.id == view.leader_id)
    {
        leader.last_fetch_ms = now.wall.0;
        leader.last_caught_up_ms = now.wall.0;
    }
    let topics = request.topics.into_iter().map(|topic| TopicData {
        partitions: topic
            .partitions
            .iter()
            .map(|partition| {
                build_response(
                    context,
                    &call,
                    &view,
                    &topic.topic_name,
                    partition.partition_index,
                )
            })
            .collect(),
        topic_name: topic.topic_name,
    });
    let mut response = DescribeQuorumResponse {
        topics: topics.collect(),
        ..DescribeQuorumResponse::default()
    };
    if context.config.is_controller_listener(call.listener) && context.controller_is_elsewhere {
        let error = ErrorCode::NotLeaderOrFollower;
        context.counters.error(ApiKey::DescribeQuorum, error);
        response = DescribeQuorumResponse {
            error_code: error.code(),
            ..DescribeQuorumResponse::default()
        };
    } else if call.version >= 2 {
        response.nodes = view
            .nodes
            .iter()
            .map(|node| Node {
                node_id: node.id,
                listeners: node
                    .listeners
                    .iter()
                    .map(|(name, host, port)| Listener {
                        name: name.into(),
                        host: host.into(),
                        port: *port,
                    })
                    .collect(),
            })
            .collect();
    }
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}

fn build_response(
    context: &mut RequestContext,
    call: &ApiCall,
    view: &QuorumView,
    topic: &str,
    partition_index: i32,
) -> PartitionData<'static> {
    let none = PartitionData {
        partition_index,
        ..PartitionData::default()
    };
    if topic != "__cluster_metadata" || partition_index != 0 {
        let code = ErrorCode::UnknownTopicOrPartition;
        context.counters.error(ApiKey::DescribeQuorum, code);
        return PartitionData {
            error_code: code.code(),
            ..none
        };
    }
    PartitionData {
        leader_id: view.leader_id,
        leader_epoch: view.leader_epoch,
        high_watermark: view.high_watermark,
        current_voters: view
            .voters
            .iter()
            .map(|of| replica(of, call.version))
            .collect(),
        observers: view
            .observers
            .iter()
            .map(|of| replica(of, call.version))
            .collect(),
        ..none
    }
}

fn replica(of: &QuorumReplica, version: i16) -> ReplicaState {
    ReplicaState {
        replica_id: of.id,
        replica_directory_id: if version >= 2 {
            of.directory_id
        } else {
            Uuid::ZERO
        },
        log_end_offset: of.log_end_offset,
        last_fetch_timestamp: of.last_fetch_ms,
        last_caught_up_timestamp: of.last_caught_up_ms,
    }
}
