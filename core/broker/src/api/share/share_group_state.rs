//! The share coordinator's APIs, which brokers call on each other (KIP-932):
//!
//! | API | key | versions |
//! |---|---|---|
//! | InitializeShareGroupState | 83 | 0 |
//! | ReadShareGroupState | 84 | 0 |
//! | WriteShareGroupState | 85 | 0 to 1 |
//! | DeleteShareGroupState | 86 | 0 |
//! | ReadShareGroupStateSummary | 87 | 0 to 1 |
//!
//! Each partition goes to its own coordinator, and has its own error. One that is not committed
//! within `share.coordinator.write.timeout.ms` gets COORDINATOR_NOT_AVAILABLE. As in Kafka, these
//! APIs do not depend on `share.version`.
//!
//! Only a group's coordinator may initialize or delete its state. A deletion has no epoch, so a
//! late one of a former coordinator would erase what its successor has initialized since.
//!
//! Needs ClusterAction.
//!
//! Version notes: 1: the number of finished records, from which lag is computed.

use ottla_coordinator::partition_of;
use ottla_coordinator::share::{self, Request, Response, SharePartitionKey};
use ottla_machine::{NodeId, Now};
use ottla_metadata::Image;
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::{Answer, PartitionId, ShardCommand};

use crate::api::groups::group_requests::{self, code};
use crate::api::internal_topics::SHARE_STATE_TOPIC;
use crate::api::{Access, Api, ApiOutcome, late_requests, when_complete};
use crate::network::connection::Reply;
use crate::peers::share_state_codec;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::Operation;
use crate::state::calls::Traffic;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const INITIALIZE: Api = api(ApiKey::InitializeShareGroupState, 0);
pub(in crate::api) const READ: Api = api(ApiKey::ReadShareGroupState, 0);
pub(in crate::api) const WRITE: Api = api(ApiKey::WriteShareGroupState, 1);
pub(in crate::api) const DELETE: Api = api(ApiKey::DeleteShareGroupState, 0);
pub(in crate::api) const READ_SUMMARY: Api = api(ApiKey::ReadShareGroupStateSummary, 1);

const fn api(key: ApiKey, last: i16) -> Api {
    Api {
        key,
        advertised: 0,
        first: 0,
        last,
        access: Access::Cluster(Operation::ClusterAction),
        start,
        finish,
    }
}

/// The partition that stores a share partition's state, once the topic exists.
pub(super) fn partition_for(image: &Image, key: &SharePartitionKey) -> Option<PartitionId> {
    let topic = image.topic_named(SHARE_STATE_TOPIC)?;
    Some(PartitionId {
        topic_id: topic.id,
        index: partition_of(&key.to_string(), topic.partitions.len() as i32),
    })
}

/// Whether a broker may send a request. The check of initializations makes that of deletions safe:
/// this node has then seen the group move. Senders retry, in case this node's metadata lags.
fn may_send(image: &Image, sender: NodeId, request: &Request) -> bool {
    use share::Operation::{Delete, Initialize};
    !matches!(request.operation, Initialize { .. } | Delete)
        || group_requests::partition_for(image, &request.key.group)
            .and_then(|it| image.partition(it.topic_id, it.index))
            .is_none_or(|it| it.leader == sender)
}

fn decode(call: &ApiCall) -> Result<Vec<Request>, DecodeError> {
    share_state_codec::decode_request(call.key, &mut Reader::of_request(&call.body), call.version)
}

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let requests = decode(&call)?;
    if late_requests::is_superseded(context, now, &call, Traffic::ShareState) {
        return Ok(ApiOutcome::Now(Reply::Close));
    }
    let statics = &context.config.statics;
    let timeout_ms = statics.integer("share.coordinator.write.timeout.ms");
    let deadline = now.mono.after_ms(timeout_ms);
    let sender = late_requests::sender(context, &call);
    let pending = context.pending.open(call, Some(deadline));
    for request in requests {
        let is_allowed = sender.is_none_or(|it| may_send(&context.image, it, &request));
        if let Some(partition) = partition_for(&context.image, &request.key).filter(|_| is_allowed)
        {
            let ticket = context.pending.expect(pending);
            let command = ShardCommand::ShareState(ticket, partition, request);
            context.shard_commands.push_back(command);
        } else {
            let refused = Answer::ShareState(Response::Refused(ErrorCode::NotCoordinator, None));
            context.pending.settle(pending, PartResult::Shard(refused));
        }
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(requests) = decode(&call) else {
        return Reply::Close;
    };
    let mut responses = Vec::with_capacity(results.len());
    for (Request { key, .. }, result) in requests.into_iter().zip(results) {
        let response = coordinator_response(result);
        code(context, call.key, response.error());
        responses.push(((key.topic_id, key.partition), response));
    }
    context.encode(&call, |w, version| {
        share_state_codec::encode_response(call.key, &responses, w, version)
    })
}

/// The coordinator's response, or Kafka's error for a timeout.
fn coordinator_response(result: Option<PartResult>) -> Response {
    let Some(PartResult::Shard(Answer::ShareState(response))) = result else {
        return Response::Refused(ErrorCode::CoordinatorNotAvailable, None);
    };
    if response.error() == ErrorCode::MessageTooLarge {
        let why = format!(
            "The state does not fit a record of {SHARE_STATE_TOPIC}; see max.message.bytes."
        );
        return Response::Refused(ErrorCode::UnknownServerError, Some(why));
    }
    response
}
