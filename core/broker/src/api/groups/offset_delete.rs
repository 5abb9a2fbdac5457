//! OffsetDelete: key 47, version 0.
//!
//! This module checks that the topics exist, and the coordinator checks that the group is not
//! subscribed to them.
//!
//! Needs Delete on the group, and Read on each topic.

use std::sync::Arc;

use ottla_coordinator::{OffsetResult, Request, Response};
use ottla_machine::Now;
use ottla_protocol::messages::OffsetDeleteRequest;
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_requests::{authorize, code, coordinator_response, submit, write_deadline};
use crate::api::{Access, Api, ApiOutcome, take_guard, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::OffsetDelete,
    advertised: 0,
    first: 0,
    last: 0,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = OffsetDeleteRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let until = write_deadline(context, now);
    let guard = context.guard(&call);
    let permit = authorize(context, &call, Operation::Delete, &request.group_id);
    let pending = context.pending.open(call, Some(until));
    let image = Arc::clone(&context.image);
    let readable = request.topics.iter().filter(|topic| {
        let topic = Resource::Topic(&topic.name);
        permit.is_ok()
            && guard
                .check(&mut context.audit, Operation::Read, topic)
                .is_ok()
    });
    let topics = readable.map(|topic| {
        let partitions = topic.partitions.iter().map(|it| it.partition_index);
        let known = partitions.filter(|it| cluster::find_by_name(&image, &topic.name, *it).is_ok());
        ((*topic.name).into(), known.collect())
    });
    let delete = Request::DeleteOffsets {
        group: (*request.group_id).into(),
        topics: topics.collect(),
    };
    submit(context, pending, permit, delete);
    context.pending.settle(pending, PartResult::Guard(guard));
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest {
        call, mut results, ..
    } = pending;
    let guard = take_guard(&mut results);
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = OffsetDeleteRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let outcome = results.into_iter().next().flatten();
    let mut response = OffsetDeleteResponse::default();
    let entry = match coordinator_response(outcome, ErrorCode::UnknownServerError) {
        Response::OffsetsDeleted(entry) => entry,
        Response::Refused(error) => Err(error),
        _ => return Reply::Close,
    };
    let mut entry = match entry {
        Ok(entry) => entry.into_iter().peekable(),
        Err(error) => {
            response.error_code = code(context, call.key, error);
            return context.encode(&call, |w, version| response.encode(w, version));
        }
    };
    for topic in request.topics {
        let mut outcome = OffsetDeleteResponseTopic::default();
        let omitted = match guard.allows(Operation::Read, Resource::Topic(&topic.name)) {
            true => ErrorCode::UnknownTopicOrPartition,
            false => ErrorCode::TopicAuthorizationFailed,
        };
        for partition in &topic.partitions {
            let index = partition.partition_index;
            // A partition that was unknown at the time of the request was left out, even if it
            // exists now.
            let is_it =
                |entry: &OffsetResult| *entry.topic == *topic.name && entry.partition == index;
            let entry = entry.next_if(is_it);
            let error = entry.map_or(omitted, |entry| entry.error);
            outcome.partitions.push(OffsetDeleteResponsePartition {
                partition_index: index,
                error_code: code(context, call.key, error),
            });
        }
        if outcome.partitions.iter().any(|it| it.error_code == 0) {
            let change = format!("deleted offsets of topic {}", topic.name);
            let group = Resource::Group(&request.group_id);
            context.audit_change(&call, Operation::Delete, group, &change);
        }
        outcome.name = topic.name;
        response.topics.push(outcome);
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
