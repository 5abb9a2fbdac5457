//! ShareGroupDescribe: key 77, version 1.
//!
//! Sends one coordinator query per distinct group. A group of another type is reported as not
//! found.
//!
//! Needs Describe on each group and on the topics that are assigned to its members.

use ottla_coordinator::{
    Partitions, ShareGroupDescription, ShareGroupError, ShareGroupRequest, ShareGroupResponse,
};
use ottla_machine::Now;
use ottla_metadata::Image;
use ottla_protocol::messages::ShareGroupDescribeRequest;
use ottla_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, ShareGroupDescribeResponse, TopicPartitions,
};
use ottla_protocol::{ApiKey, DecodeError, Reader};

use super::share_group_requests::{authorize, fields, non_empty, response, submit};
use crate::api::groups::group_requests::distinct;
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Guard, NOT_REQUESTED, Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::ShareGroupDescribe,
    advertised: 1,
    first: 1,
    last: 1,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = ShareGroupDescribeRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let pending = context.pending.open(call.clone(), None);
    for group in distinct(request.group_ids) {
        let permit =
            authorize(context, now, &call, Operation::Describe, &group).and_then(non_empty);
        let checked = permit.map(|it| (it, ShareGroupRequest::Describe(it.id().into())));
        submit(context, pending, checked);
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = ShareGroupDescribeRequest::decode(&mut Reader::of_request(&body), version)
    else {
        return Reply::Close;
    };
    let guard = context.guard(&call);
    let mut reply = ShareGroupDescribeResponse::default();
    for (group_id, outcome) in distinct(request.group_ids).zip(results) {
        let described = match response(outcome) {
            ShareGroupResponse::Described(group) => describe(context, &guard, &group),
            ShareGroupResponse::Failed(error) => Err(error),
            _ => return Reply::Close,
        };
        let operations = match described.is_ok() && request.include_authorized_operations {
            true => guard.operations(Resource::Group(&group_id)),
            false => NOT_REQUESTED,
        };
        let mut entry = described.unwrap_or_else(|error| {
            let mut entry = DescribedGroup::default();
            (entry.error_code, entry.error_message) = fields(context, call.key, Some(error));
            entry
        });
        (entry.group_id, entry.authorized_operations) = (group_id, operations);
        reply.groups.push(entry);
    }
    // Kafka lists the groups with an invalid id first.
    reply.groups.sort_by_key(|it| !it.group_id.is_empty());
    context.encode(&call, |w, version| reply.encode(w, version))
}

fn describe<'a>(
    context: &mut RequestContext,
    guard: &Guard,
    group: &ShareGroupDescription,
) -> Result<DescribedGroup<'a>, ShareGroupError> {
    let members = group.members.iter().map(|(id, member, current)| Member {
        member_id: id.to_string().into(),
        rack_id: member.rack.as_ref().map(|it| it.to_string().into()),
        member_epoch: current.epoch,
        client_id: member.client_id.to_string().into(),
        client_host: member.client_host.to_string().into(),
        subscribed_topic_names: member
            .topics
            .iter()
            .map(|it| it.to_string().into())
            .collect(),
        assignment: assignment(&context.image, &current.assigned),
    });
    let members: Vec<Member<'a>> = members.collect();
    for topic in members
        .iter()
        .flat_map(|it| &it.assignment.topic_partitions)
    {
        let topic = Resource::Topic(&topic.topic_name);
        let checked = guard.check(&mut context.audit, Operation::Describe, topic);
        let why = "The group uses topics that the client may not describe.";
        checked.map_err(|error| (error, Some(why.to_owned())))?;
    }
    Ok(DescribedGroup {
        group_state: group.state.into(),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: group.assignor.into(),
        members,
        ..DescribedGroup::default()
    })
}

/// Adds the topic names, and omits deleted topics.
fn assignment<'a>(image: &Image, partitions: &Partitions) -> Assignment<'a> {
    let named = partitions.iter().filter_map(|(id, partitions)| {
        Some(TopicPartitions {
            topic_id: *id,
            topic_name: image.topic(*id)?.name.to_string().into(),
            partitions: partitions.iter().copied().collect(),
        })
    });
    Assignment {
        topic_partitions: named.collect(),
    }
}
