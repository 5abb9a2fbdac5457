//! ConsumerGroupDescribe: key 69, versions 0 and 1.
//!
//! Sends one coordinator query per distinct group. A classic group is reported as not found, and
//! the client falls back to DescribeGroups.
//!
//! Needs Describe on each group and on the topics that are assigned to its members.
//!
//! Version notes: 1: each member's protocol.

use ottla_coordinator::{
    ConsumerGroupDescription, ConsumerGroupMember, GroupType, Request, Response,
};
use ottla_machine::Now;
use ottla_metadata::Image;
use ottla_protocol::messages::ConsumerGroupDescribeRequest;
use ottla_protocol::messages::consumer_group_describe_response::{
    Assignment, ConsumerGroupDescribeResponse, DescribedGroup, Member, TopicPartitions,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, Uuid};

use super::describe_groups::why_not;
use super::group_features;
use super::group_requests::{code, coordinator_response, distinct, submit};
use crate::api::{Access, Api, ApiOutcome, access, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{NOT_REQUESTED, Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::ConsumerGroupDescribe,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::PerResource,
    start,
    finish,
};

/// The member types in the response.
const CLASSIC: i8 = 0;
const CONSUMER: i8 = 1;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request =
        ConsumerGroupDescribeRequest::decode(&mut Reader::of_request(&body), call.version)?;
    if group_features::require(context, now, &call, GroupType::Consumer).is_err() {
        return access::reject(context, &call, ErrorCode::UnsupportedVersion).map(ApiOutcome::Now);
    }
    let guard = context.guard(&call);
    let pending = context.pending.open(call, None);
    for group in distinct(request.group_ids) {
        let permit = guard.group(&mut context.audit, Operation::Describe, &group);
        let permit = permit.and_then(|it| it.non_empty().ok_or(ErrorCode::InvalidGroupId));
        submit(
            context,
            pending,
            permit,
            Request::DescribeConsumers((*group).into()),
        );
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = ConsumerGroupDescribeRequest::decode(&mut Reader::of_request(&body), version)
    else {
        return Reply::Close;
    };
    let guard = context.guard(&call);
    let mut response = ConsumerGroupDescribeResponse::default();
    for (group_id, outcome) in distinct(request.group_ids).zip(results) {
        let mut entry = DescribedGroup {
            authorized_operations: NOT_REQUESTED,
            ..DescribedGroup::default()
        };
        match coordinator_response(outcome, ErrorCode::UnknownServerError) {
            Response::ConsumersDescribed(Ok(described)) => {
                let described = build_response(context, *described);
                let checked = assigned_topics(&described).try_for_each(|name| {
                    guard.check(
                        &mut context.audit,
                        Operation::Describe,
                        Resource::Topic(name),
                    )
                });
                if let Err(error) = checked {
                    let why = "The group uses topics that the client may not describe.";
                    entry.error_code = code(context, call.key, error);
                    entry.error_message = Some(why.into());
                } else {
                    entry = described;
                    entry.authorized_operations = match request.include_authorized_operations {
                        true => guard.operations(Resource::Group(&group_id)),
                        false => NOT_REQUESTED,
                    };
                }
            }
            Response::ConsumersDescribed(Err(why)) => {
                entry.error_code = code(context, call.key, ErrorCode::GroupIdNotFound);
                entry.error_message = Some(why_not(&group_id, why, "consumer").into());
            }
            Response::Refused(error) => entry.error_code = code(context, call.key, error),
            _ => return Reply::Close,
        }
        entry.group_id = group_id;
        response.groups.push(entry);
    }
    // Kafka lists the groups with an invalid id first.
    response
        .groups
        .sort_by_key(|entry| !entry.group_id.is_empty());
    context.encode(&call, |w, version| response.encode(w, version))
}

fn assigned_topics<'a>(group: &'a DescribedGroup<'_>) -> impl Iterator<Item = &'a str> {
    let members = group.members.iter();
    let assignments = members.flat_map(|it| [&it.assignment, &it.target_assignment]);
    let topics = assignments.flat_map(|it| &it.topic_partitions);
    topics.map(|it| &*it.topic_name)
}

fn build_response<'a>(
    context: &RequestContext,
    group: ConsumerGroupDescription,
) -> DescribedGroup<'a> {
    let members = group.members.into_iter();
    DescribedGroup {
        group_state: group.state.name().into(),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: group.assignor.into(),
        members: members.map(|it| member(&context.image, it)).collect(),
        ..DescribedGroup::default()
    }
}

fn member<'a>(image: &Image, member: ConsumerGroupMember) -> Member<'a> {
    let topics = member.topics.iter();
    Member {
        member_id: member.id.to_string().into(),
        instance_id: member.instance.map(|it| it.to_string().into()),
        rack_id: member.rack.map(|it| it.to_string().into()),
        member_epoch: member.epoch,
        client_id: member.client_id.to_string().into(),
        client_host: member.client_host.to_string().into(),
        subscribed_topic_names: topics.map(|it| it.to_string().into()).collect(),
        subscribed_topic_regex: Some(member.pattern.unwrap_or_default().to_string().into()),
        assignment: assignment(image, member.assigned),
        target_assignment: assignment(image, member.target),
        member_type: match member.is_classic {
            true => CLASSIC,
            false => CONSUMER,
        },
    }
}

/// Groups partitions by topic name, and omits deleted topics.
fn assignment<'a>(image: &Image, partitions: Vec<(Uuid, Vec<i32>)>) -> Assignment<'a> {
    let named = partitions.into_iter().filter_map(|(id, partitions)| {
        let topic = image.topic(id)?;
        Some(TopicPartitions {
            topic_id: id,
            topic_name: topic.name.to_string().into(),
            partitions,
        })
    });
    Assignment {
        topic_partitions: named.collect(),
    }
}
