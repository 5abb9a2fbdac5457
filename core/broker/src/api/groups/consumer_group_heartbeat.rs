//! ConsumerGroupHeartbeat: key 68, versions 0 and 1.
//!
//! A member of a consumer group (KIP-848) joins, reports its partitions and receives its assignment,
//! or leaves. The response waits until the records behind it are committed.
//!
//! Needs Read on the group, and Describe on each topic that the request names. A regular expression
//! matches only topics that the member may describe.
//!
//! Version notes: 1: subscription by regular expression; the client generates its member id.

use std::borrow::Cow;

use ottla_coordinator::{
    ConsumerHeartbeat, GroupType, Partitions, Request, Response, consumer_assignors,
};
use ottla_machine::{CollectBTree, Now};
use ottla_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, RequestHeader,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_features;
use super::group_requests::{code, coordinator_response, identity, submit, write_deadline};
use super::join_group::host;
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Guard, Operation, Permit, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::ConsumerGroupHeartbeat,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_OWN_MEMBER_ID: i16 = 1;

/// An error code with an optional message.
type Rejection = (ErrorCode, Option<String>);

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request =
        ConsumerGroupHeartbeatRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let header = RequestHeader::read(&mut Reader::new(&call.head))?;
    let guard = context.guard(&call);
    let permit = match check(context, now, &call, &guard, &request) {
        Ok(permit) => permit,
        Err(rejection) => return Ok(ApiOutcome::Now(reject(context, &call, rejection))),
    };
    let topics = request.subscribed_topic_names.as_ref();
    let heartbeat = ConsumerHeartbeat {
        identity: identity(
            &request.group_id,
            request.member_epoch,
            &request.member_id,
            request.instance_id.as_ref(),
        ),
        connection: call.reply_to.conn(),
        client_id: header.client_id.as_deref().unwrap_or_default().into(),
        client_host: host(context, &call).into(),
        rack: request.rack_id.as_deref().map(Into::into),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|it| *it != -1),
        topics: topics.map(|names| names.iter().map(|it| (**it).into()).collect_btree()),
        regex: request.subscribed_topic_regex.as_deref().map(Into::into),
        assignor: request.server_assignor.as_deref().map(Into::into),
        owned: request.topic_partitions.as_ref().map(|topics| {
            let mut owned = Partitions::new();
            for topic in topics.iter().filter(|it| !it.partitions.is_empty()) {
                owned
                    .entry(topic.topic_id)
                    .or_default()
                    .extend(&topic.partitions);
            }
            owned
        }),
        caller: guard.restricted_caller(),
    };
    let until = write_deadline(context, now);
    let pending = context.pending.open(call, Some(until));
    let heartbeat = Request::ConsumerHeartbeat(Box::new(heartbeat));
    submit(context, pending, Ok(permit), heartbeat);
    Ok(when_complete(context, now, pending))
}

/// Makes the checks that need no coordinator, in Kafka's order.
fn check<'a>(
    context: &mut RequestContext,
    now: Now,
    call: &ApiCall,
    guard: &Guard,
    request: &'a ConsumerGroupHeartbeatRequest<'_>,
) -> Result<Permit<'a>, Rejection> {
    group_features::require(context, now, call, GroupType::Consumer)
        .map_err(|message| (ErrorCode::UnsupportedVersion, Some(message)))?;
    let permit = guard.group(&mut context.audit, Operation::Read, &request.group_id);
    let permit = permit.map_err(|error| (error, None))?;
    for name in request.subscribed_topic_names.iter().flatten() {
        let allowed = guard.check(
            &mut context.audit,
            Operation::Describe,
            Resource::Topic(name),
        );
        allowed.map_err(|error| (error, None))?;
    }
    if let Some(message) = invalid_field(request, call.version) {
        return Err((ErrorCode::InvalidRequest, Some(message.to_owned())));
    }
    if let Some(assignor) = request.server_assignor.as_deref() {
        let enabled = consumer_assignors(&context.config.statics);
        if !enabled.contains(&assignor) {
            let message = format!(
                "The server assignor {} is not enabled. Use one of: {}.",
                ottla_machine::quoted(assignor),
                enabled.join(", ")
            );
            return Err((ErrorCode::UnsupportedAssignor, Some(message)));
        }
    }
    Ok(permit)
}

fn invalid_field(
    request: &ConsumerGroupHeartbeatRequest<'_>,
    version: i16,
) -> Option<&'static str> {
    let is_blank = |text: &Cow<'_, str>| text.chars().all(|it| it <= ' ');
    let epoch = request.member_epoch;
    let needs_id = version >= FIRST_WITH_OWN_MEMBER_ID || epoch > 0 || epoch == -1;
    let owned = request.topic_partitions.as_ref();
    let has_subscription =
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    Some(match epoch {
        _ if needs_id && is_blank(&request.member_id) => "MemberId must not be empty.",
        _ if is_blank(&request.group_id) => "GroupId must not be empty.",
        _ if request.instance_id.as_ref().is_some_and(is_blank) => "InstanceId must not be empty.",
        _ if request.rack_id.as_ref().is_some_and(is_blank) => "RackId must not be empty.",
        0 if request.rebalance_timeout_ms == -1 => "A joining member must set RebalanceTimeoutMs.",
        0 if owned.is_none_or(|it| !it.is_empty()) => {
            "A joining member must send an empty TopicPartitions list."
        }
        0 if !has_subscription => {
            "A joining member must set SubscribedTopicNames or SubscribedTopicRegex."
        }
        -2 if request.instance_id.is_none() => "Only a member with an InstanceId may use epoch -2.",
        ..-2 => "MemberEpoch must be at least -2.",
        _ => return None,
    })
}

fn reject(context: &mut RequestContext, call: &ApiCall, (error, message): Rejection) -> Reply {
    let response = ConsumerGroupHeartbeatResponse {
        error_code: code(context, call.key, error),
        error_message: message.map(Into::into),
        ..ConsumerGroupHeartbeatResponse::default()
    };
    context.encode(call, |w, version| response.encode(w, version))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let outcome = results.into_iter().next().flatten();
    let result = match coordinator_response(outcome, ErrorCode::MessageTooLarge) {
        Response::ConsumerHeartbeat(result) => result.map_err(|(error, why)| (error, Some(why))),
        Response::Refused(ErrorCode::MessageTooLarge) => {
            let message = "The group's records do not fit in one batch. Raise max.message.bytes of \
                           __consumer_offsets, or use fewer members, fewer topics or shorter ids.";
            Err((ErrorCode::UnknownServerError, Some(message.to_owned())))
        }
        Response::Refused(error) => Err((error, None)),
        _ => return Reply::Close,
    };
    let result = match result {
        Ok(result) => result,
        Err(rejection) => return reject(context, &call, rejection),
    };
    let assignment = result.assignment.map(|topics| {
        let topics = topics.into_iter().map(|(topic_id, it)| TopicPartitions {
            topic_id,
            partitions: it.into_iter().collect(),
        });
        Assignment {
            topic_partitions: topics.collect(),
        }
    });
    let response = ConsumerGroupHeartbeatResponse {
        member_id: Some((*result.member).into()),
        member_epoch: result.epoch,
        heartbeat_interval_ms: result.heartbeat_interval_ms,
        assignment,
        ..ConsumerGroupHeartbeatResponse::default()
    };
    context.encode(&call, |w, version| response.encode(w, version))
}
