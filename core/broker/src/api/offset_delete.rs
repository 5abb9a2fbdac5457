//! OffsetDelete: key 47, version 0.
//!
//! This module checks that the topics exist, and the coordinator checks that the group is not
//! subscribed to them.

use std::sync::Arc;

use ottla_coordinator::{OffsetResult, Request, Response};
use ottla_machine::Now;
use ottla_protocol::messages::OffsetDeleteRequest;
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_requests::{code, coordinator_response, submit, write_deadline};
use super::{Api, ApiOutcome, when_complete};
use crate::cluster;
use crate::connection::Reply;
use crate::pending_request::{ApiCall, PendingRequest};
use crate::request_context::{PartResult, RequestContext};

pub(super) const API: Api = Api {
    key: ApiKey::OffsetDelete,
    advertised: 0,
    first: 0,
    last: 0,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = OffsetDeleteRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let until = write_deadline(context, now);
    let pending = context.pending.open(call, Some(until));
    let image = Arc::clone(&context.image);
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| it.partition_index);
        let known = partitions.filter(|it| cluster::find_by_name(&image, &topic.name, *it).is_ok());
        ((*topic.name).into(), known.collect())
    });
    let delete = Request::DeleteOffsets {
        group: (*request.group_id).into(),
        topics: topics.collect(),
    };
    submit(context, pending, &request.group_id, delete);
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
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
        for partition in &topic.partitions {
            let index = partition.partition_index;
            // A partition that was unknown at the time of the request was left out, even if it
            // exists now.
            let is_it =
                |entry: &OffsetResult| *entry.topic == *topic.name && entry.partition == index;
            let entry = entry.next_if(is_it);
            let error = entry.map_or(ErrorCode::UnknownTopicOrPartition, |entry| entry.error);
            outcome.partitions.push(OffsetDeleteResponsePartition {
                partition_index: index,
                error_code: code(context, call.key, error),
            });
        }
        outcome.name = topic.name;
        response.topics.push(outcome);
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
