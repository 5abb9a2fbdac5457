//! AlterShareGroupOffsets: key 91, version 0.
//!
//! Sets the start offsets of a share group without members, which it creates if necessary, and
//! discards the delivery state of those partitions. The response waits until both the share
//! coordinators and the group coordinator have committed that. Of duplicate partitions, the last
//! one applies.
//!
//! Needs Read on the group and on each topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::{ShareGroupError, ShareGroupRequest, ShareGroupResponse};
use ottla_machine::{Now, Offset};
use ottla_metadata::Topic;
use ottla_protocol::messages::AlterShareGroupOffsetsRequest;
use ottla_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestPartition;
use ottla_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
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
    key: ApiKey::AlterShareGroupOffsets,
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
        AlterShareGroupOffsetsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let (guard, image) = (context.guard(&call), Arc::clone(&context.image));
    let permit = authorize(context, now, &call, Operation::Read, &request.group_id);
    let checked = permit.and_then(non_empty).map(|permit| {
        let mut offsets = BTreeMap::new();
        for named in &request.topics {
            let topic = guard.topic(
                &mut context.audit,
                &image,
                Operation::Read,
                &named.topic_name,
            );
            for partition in &named.partitions {
                if let Ok(key) = validate(topic, partition) {
                    offsets.insert(key, Offset(partition.start_offset));
                }
            }
        }
        let request = ShareGroupRequest::AlterOffsets(permit.id().into(), offsets);
        (permit, request)
    });
    let until = write_deadline(context, now);
    let pending = context.pending.open(call, Some(until));
    Snapshot { guard, image }.store(context, pending);
    submit(context, pending, checked);
    Ok(when_complete(context, now, pending))
}

fn validate(
    topic: Result<&Topic, ErrorCode>,
    partition: &AlterShareGroupOffsetsRequestPartition,
) -> Result<(Uuid, i32), ShareGroupError> {
    let topic = topic.map_err(|error| (error, None))?;
    let invalid = |why: &str| Err((ErrorCode::InvalidRequest, Some(why.to_owned())));
    match usize::try_from(partition.partition_index) {
        Err(_) => invalid("PartitionIndex must not be negative."),
        Ok(index) if index >= topic.partitions.len() => {
            Err((ErrorCode::UnknownTopicOrPartition, None))
        }
        Ok(_) if partition.start_offset < -1 => {
            invalid("StartOffset must be an offset, or -1 for share.auto.offset.reset.")
        }
        Ok(_) => Ok((topic.id, partition.partition_index)),
    }
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) =
        AlterShareGroupOffsetsRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let mut results = results.into_iter();
    let snapshot = Snapshot::take(&mut results);
    let mut reply = AlterShareGroupOffsetsResponse::default();
    let failures = match response(results.next().flatten()) {
        ShareGroupResponse::OffsetsAltered(failures) => failures,
        ShareGroupResponse::Failed(error) => {
            (reply.error_code, reply.error_message) = fields(context, call.key, Some(error));
            return context.encode(&call, |w, version| reply.encode(w, version));
        }
        _ => return Reply::Close,
    };
    let mut has_changed = false;
    for named in request.topics {
        let topic = snapshot.topic(Operation::Read, &named.topic_name);
        let partitions = named.partitions.iter().map(|partition| {
            let error =
                validate(topic, partition).map_or_else(Some, |it| failures.get(&it).cloned());
            has_changed |= error.is_none();
            let (error_code, error_message) = fields(context, call.key, error);
            AlterShareGroupOffsetsResponsePartition {
                partition_index: partition.partition_index,
                error_code,
                error_message,
            }
        });
        reply.responses.push(AlterShareGroupOffsetsResponseTopic {
            partitions: partitions.collect(),
            topic_id: topic.map_or(Uuid::ZERO, |it| it.id),
            topic_name: named.topic_name,
        });
    }
    if has_changed {
        let group = Resource::Group(&request.group_id);
        context.audit_change(&call, Operation::Read, group, "offsets altered");
    }
    context.encode(&call, |w, version| reply.encode(w, version))
}
