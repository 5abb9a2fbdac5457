//! OffsetForLeaderEpoch: key 23, versions 2 to 4.
//!
//! Returns the end offset of a leader epoch, using one shard query per partition. Consumers use it
//! to detect log truncation. An unknown epoch gets -1, -1 and no error.
//!
//! Needs Describe on each topic, or ClusterAction.

use ottla_machine::Now;
use ottla_protocol::messages::OffsetForLeaderEpochRequest;
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::Query;

use crate::api::{Access, Api, ApiOutcome, epoch, submit, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::OffsetForLeaderEpoch,
    advertised: 2,
    first: 2,
    last: 4,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request =
        OffsetForLeaderEpochRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let guard = context.guard(&call);
    let is_broker = guard.allows(Operation::ClusterAction, Resource::Cluster);
    let pending = context.pending.open(call, None);
    for topic in &request.topics {
        let resource = Resource::Topic(&topic.topic);
        let authorized = match is_broker {
            true => Ok(()),
            false => guard.check(&mut context.audit, Operation::Describe, resource),
        };
        for partition in &topic.partitions {
            let found = cluster::find_by_name(&context.image, &topic.topic, partition.partition);
            let question = Query::EpochEnd {
                current_leader_epoch: epoch(partition.current_leader_epoch),
                leader_epoch: epoch(partition.leader_epoch),
            };
            submit(context, pending, authorized.and(found), Ok(question));
        }
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) =
        OffsetForLeaderEpochRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let mut results = results.into_iter();
    let topics = request
        .topics
        .into_iter()
        .map(|topic| OffsetForLeaderTopicResult {
            partitions: topic
                .partitions
                .iter()
                .map(|partition| {
                    build_response(context, partition.partition, results.next().flatten())
                })
                .collect(),
            topic: topic.topic,
        });
    let response = OffsetForLeaderEpochResponse {
        throttle_time_ms: 0,
        topics: topics.collect(),
    };
    context.encode(&call, |w, version| response.encode(w, version))
}

fn build_response(
    context: &mut RequestContext,
    partition: i32,
    outcome: Option<PartResult>,
) -> EpochEndOffset {
    let none = EpochEndOffset {
        error_code: 0,
        partition,
        leader_epoch: -1,
        end_offset: -1,
    };
    let code = match outcome {
        Some(PartResult::Shard(ottla_shard::Answer::EpochEnd {
            leader_epoch,
            end_offset,
        })) => {
            return EpochEndOffset {
                leader_epoch: leader_epoch.0,
                end_offset: end_offset.0,
                ..none
            };
        }
        Some(PartResult::Shard(ottla_shard::Answer::Refused(refused))) => refused.error,
        _ => ErrorCode::RequestTimedOut,
    };
    context.counters.error(ApiKey::OffsetForLeaderEpoch, code);
    EpochEndOffset {
        error_code: code.code(),
        ..none
    }
}
