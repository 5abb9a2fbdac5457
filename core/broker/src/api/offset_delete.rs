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

use super::coordinate::{ask, code, heard, patience};
use super::{Api, Outcome, when_complete};
use crate::cluster;
use crate::connection::Reply;
use crate::pending_request::{Call, PendingRequest};
use crate::request_context::{Answer, RequestContext};

pub(super) const API: Api = Api {
    key: ApiKey::OffsetDelete,
    advertised: 0,
    first: 0,
    last: 0,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: Call) -> Result<Outcome, DecodeError> {
    let body = call.body.clone();
    let request = OffsetDeleteRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let until = patience(context, now);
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
    ask(context, pending, &request.group_id, delete);
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<Answer>) -> Reply {
    let PendingRequest { call, answers, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = OffsetDeleteRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let answer = answers.into_iter().next().flatten();
    let mut response = OffsetDeleteResponse::default();
    let said = match heard(answer, ErrorCode::UnknownServerError) {
        Response::OffsetsDeleted(said) => said,
        Response::Refused(error) => Err(error),
        _ => return Reply::Close,
    };
    let mut said = match said {
        Ok(said) => said.into_iter().peekable(),
        Err(error) => {
            response.error_code = code(context, call.key, error);
            return context.encode(&call, |w, version| response.encode(w, version));
        }
    };
    for topic in request.topics {
        let mut answer = OffsetDeleteResponseTopic::default();
        for partition in &topic.partitions {
            let index = partition.partition_index;
            // A partition that was unknown at the time of the request was left out, even if it
            // exists now.
            let is_it = |said: &OffsetResult| *said.topic == *topic.name && said.partition == index;
            let said = said.next_if(is_it);
            let error = said.map_or(ErrorCode::UnknownTopicOrPartition, |said| said.error);
            answer.partitions.push(OffsetDeleteResponsePartition {
                partition_index: index,
                error_code: code(context, call.key, error),
            });
        }
        answer.name = topic.name;
        response.topics.push(answer);
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
