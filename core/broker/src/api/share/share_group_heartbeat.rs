//! ShareGroupHeartbeat: key 76, version 1.
//!
//! A member of a share group (KIP-932) joins, stays or leaves, and receives its assignment. The
//! response waits until the group's records are committed.
//!
//! Needs Read on the group, and Describe on each topic of a subscription.

use ottla_coordinator::{ShareGroupError, ShareGroupRequest, ShareGroupResponse, ShareHeartbeat};
use ottla_machine::{CollectBTree, Now};
use ottla_protocol::messages::share_group_heartbeat_response::{
    Assignment, ShareGroupHeartbeatResponse, TopicPartitions,
};
use ottla_protocol::messages::{RequestHeader, ShareGroupHeartbeatRequest};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::share_group_requests::{authorize, fields, response, submit};
use super::share_requests::MEMBER_ID_CHARS;
use crate::api::groups::group_requests::write_deadline;
use crate::api::groups::join_group::host;
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::ShareGroupHeartbeat,
    advertised: 1,
    first: 1,
    last: 1,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, head) = (call.body.clone(), call.head.clone());
    let request = ShareGroupHeartbeatRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let header = RequestHeader::read(&mut Reader::new(&head))?;
    let permit = authorize(context, now, &call, Operation::Read, &request.group_id);
    let checked = permit.and_then(|permit| {
        validate(context, &call, &request)?;
        let topics = request.subscribed_topic_names.as_ref();
        let heartbeat = ShareHeartbeat {
            group: permit.id().into(),
            member: (*request.member_id).into(),
            epoch: request.member_epoch,
            rack: request.rack_id.as_deref().map(Into::into),
            topics: topics.map(|names| names.iter().map(|it| (**it).into()).collect_btree()),
            client_id: header.client_id.as_deref().unwrap_or_default().into(),
            client_host: host(context, &call).into(),
        };
        Ok((permit, ShareGroupRequest::Heartbeat(Box::new(heartbeat))))
    });
    let until = write_deadline(context, now);
    let pending = context.pending.open(call, Some(until));
    submit(context, pending, checked);
    Ok(when_complete(context, now, pending))
}

/// Validates the fields and authorizes the subscription, in Kafka's order.
fn validate(
    context: &mut RequestContext,
    call: &ApiCall,
    request: &ShareGroupHeartbeatRequest<'_>,
) -> Result<(), ShareGroupError> {
    let invalid = |why: &str| Err((ErrorCode::InvalidRequest, Some(why.to_owned())));
    if !(1..=MEMBER_ID_CHARS).contains(&request.member_id.chars().count()) {
        return invalid("MemberId must have 1 to 36 characters.");
    }
    let guard = context.guard(call);
    let topics = request.subscribed_topic_names.as_deref();
    for topic in topics.unwrap_or_default() {
        let topic = Resource::Topic(topic);
        let checked = guard.check(&mut context.audit, Operation::Describe, topic);
        checked.map_err(|error| (error, None))?;
    }
    match request.member_epoch {
        _ if request.group_id.trim().is_empty() => invalid("GroupId must not be empty."),
        _ if request.member_id.trim().is_empty() => invalid("MemberId must not be empty."),
        _ if request.rack_id.iter().any(|it| it.trim().is_empty()) => {
            invalid("RackId must not be empty.")
        }
        0 if topics.is_none_or(<[_]>::is_empty) => {
            invalid("A joining member must set SubscribedTopicNames.")
        }
        ..=-2 => invalid("MemberEpoch must be at least -1."),
        _ => Ok(()),
    }
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) =
        ShareGroupHeartbeatRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let mut reply = ShareGroupHeartbeatResponse::default();
    match response(results.into_iter().next().flatten()) {
        ShareGroupResponse::Heartbeat(result) => {
            reply.member_id = Some(request.member_id);
            reply.member_epoch = result.epoch;
            reply.heartbeat_interval_ms = result.interval_ms;
            reply.assignment = result.assignment.map(|topics| {
                let topics = topics.into_iter().map(|(topic_id, it)| TopicPartitions {
                    topic_id,
                    partitions: it.into_iter().collect(),
                });
                let topic_partitions = topics.collect();
                Assignment { topic_partitions }
            });
        }
        ShareGroupResponse::Failed(error) => {
            (reply.error_code, reply.error_message) = fields(context, call.key, Some(error));
        }
        _ => return Reply::Close,
    }
    context.encode(&call, |w, version| reply.encode(w, version))
}
