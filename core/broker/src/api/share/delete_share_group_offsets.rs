//! DeleteShareGroupOffsets: key 92, version 0.
//!
//! Deletes the start offsets and delivery state that a share group without members has for some
//! topics. If the share coordinators fail, the group coordinator continues the deletion after the
//! response.
//!
//! Needs Delete on the group, and Read on each topic.

use std::sync::Arc;

use ottla_coordinator::{ShareGroupRequest, ShareGroupResponse};
use ottla_machine::{CollectBTree, Now};
use ottla_protocol::messages::DeleteShareGroupOffsetsRequest;
use ottla_protocol::messages::delete_share_group_offsets_response::{
    DeleteShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponseTopic,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, Uuid};

use super::share_group_requests::{Snapshot, authorize, fields, non_empty, response, submit};
use crate::api::groups::group_requests::write_deadline;
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DeleteShareGroupOffsets,
    advertised: 0,
    first: 0,
    last: 0,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request =
        DeleteShareGroupOffsetsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let (guard, image) = (context.guard(&call), Arc::clone(&context.image));
    let permit = authorize(context, now, &call, Operation::Delete, &request.group_id);
    let checked = permit.and_then(non_empty).map(|permit| {
        let topics = request.topics.iter().filter_map(|it| {
            let topic = guard.topic(&mut context.audit, &image, Operation::Read, &it.topic_name);
            Some(topic.ok()?.id)
        });
        let request = ShareGroupRequest::DeleteOffsets(permit.id().into(), topics.collect_btree());
        (permit, request)
    });
    let until = write_deadline(context, now);
    let pending = context.pending.open(call, Some(until));
    Snapshot { guard, image }.store(context, pending);
    submit(context, pending, checked);
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) =
        DeleteShareGroupOffsetsRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let mut results = results.into_iter();
    let snapshot = Snapshot::take(&mut results);
    let mut reply = DeleteShareGroupOffsetsResponse::default();
    let failures = match response(results.next().flatten()) {
        ShareGroupResponse::OffsetsDeleted(failures) => failures,
        ShareGroupResponse::Failed(error) => {
            (reply.error_code, reply.error_message) = fields(context, call.key, Some(error));
            return context.encode(&call, |w, version| reply.encode(w, version));
        }
        _ => return Reply::Close,
    };
    for named in request.topics {
        let (topic_id, error) = match snapshot.topic(Operation::Read, &named.topic_name) {
            Err(error) => (Uuid::ZERO, Some((error, None))),
            Ok(topic) => match failures.get(&topic.id).cloned() {
                // As in Kafka, a topic without offsets has no id.
                error @ Some((ErrorCode::UnknownTopicOrPartition, _)) => (Uuid::ZERO, error),
                error => (topic.id, error),
            },
        };
        let (error_code, error_message) = fields(context, call.key, error);
        reply.responses.push(DeleteShareGroupOffsetsResponseTopic {
            topic_name: named.topic_name,
            topic_id,
            error_code,
            error_message,
        });
    }
    if reply.responses.iter().any(|it| it.error_code == 0) {
        let group = Resource::Group(&request.group_id);
        context.audit_change(&call, Operation::Delete, group, "offsets deleted");
    }
    context.encode(&call, |w, version| reply.encode(w, version))
}
