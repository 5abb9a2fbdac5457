//! StreamsGroupDescribe: key 89, versions 0 and 1.
//!
//! Sends one coordinator query per distinct group. Groups of other types are reported as not found.
//!
//! Needs Describe on each group and on the topics of its topology.
//!
//! Version notes: 1: the assignor's name, and the topology description, which is never stored.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_coordinator::{
    GroupType, InternalTopic, Request, Response, StreamsGroupDescription, StreamsMemberDescription,
    StreamsRequest, StreamsResponse, TaskOffsets, TaskRoles, Tasks,
};
use ottla_machine::Now;
use ottla_protocol::messages::StreamsGroupDescribeRequest;
use ottla_protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member, StreamsGroupDescribeResponse,
    Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::describe_groups::why_not;
use super::group_features;
use super::group_requests::{code, coordinator_response, distinct, submit};
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::StreamsGroupDescribe,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::PerResource,
    start,
    finish,
};

/// The status of a requested topology description that no plugin has stored.
const NOT_STORED: i8 = 1;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request =
        StreamsGroupDescribeRequest::decode(&mut Reader::of_request(&body), call.version)?;
    if let Err(why) = group_features::require(context, now, &call, GroupType::Streams) {
        let error_code = code(context, call.key, ErrorCode::UnsupportedVersion);
        let groups = request
            .group_ids
            .into_iter()
            .map(|group_id| DescribedGroup {
                group_id,
                error_code,
                error_message: Some(Cow::Borrowed(&why)),
                ..DescribedGroup::default()
            });
        return Ok(ApiOutcome::Now(reply(context, &call, groups.collect())));
    }
    let guard = context.guard(&call);
    let pending = context.pending.open(call, None);
    for group in distinct(request.group_ids) {
        let permit = guard.group(&mut context.audit, Operation::Describe, &group);
        let permit = permit.and_then(|it| it.non_empty().ok_or(ErrorCode::InvalidGroupId));
        let request = Request::Streams(StreamsRequest::Describe((*group).into()));
        submit(context, pending, permit, request);
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = StreamsGroupDescribeRequest::decode(&mut Reader::of_request(&body), version)
    else {
        return Reply::Close;
    };
    let guard = context.guard(&call);
    let results = results.into_iter();
    let results = results.map(|it| coordinator_response(it, ErrorCode::UnknownServerError));
    let results: Vec<Response> = results.collect();
    let mut groups = Vec::new();
    for (group_id, result) in distinct(request.group_ids).zip(&results) {
        let described = match result {
            Response::Streams(StreamsResponse::Described(Ok(group))) => {
                let subtopologies = group.topology.iter().flat_map(|it| &it.subtopologies);
                let mut topics = subtopologies.flat_map(|it| it.topics());
                let checked = topics.try_for_each(|name| {
                    guard.check(
                        &mut context.audit,
                        Operation::Describe,
                        Resource::Topic(name),
                    )
                });
                let why = "The group uses topics that the client may not describe.";
                checked.map(|()| group).map_err(|it| (it, Some(why.into())))
            }
            Response::Streams(StreamsResponse::Described(Err(why))) => {
                let why = why_not(&group_id, *why, "streams");
                Err((ErrorCode::GroupIdNotFound, Some(why.into())))
            }
            Response::Refused(error) => Err((*error, None)),
            _ => return Reply::Close,
        };
        let mut entry = DescribedGroup::default();
        match described {
            Ok(group) => {
                entry = build_group(group);
                if request.include_authorized_operations {
                    entry.authorized_operations = guard.operations(Resource::Group(&group_id));
                }
                if request.include_topology_description {
                    entry.topology_description_status = NOT_STORED;
                }
            }
            Err((error, why)) => {
                entry.error_code = code(context, call.key, error);
                entry.error_message = why;
            }
        }
        groups.push(DescribedGroup { group_id, ..entry });
    }
    // Kafka lists the denied groups first, and then those with an invalid id.
    let denied = ErrorCode::GroupAuthorizationFailed.code();
    groups.sort_by_key(|it| (it.error_code != denied, !it.group_id.is_empty()));
    reply(context, &call, groups)
}

fn reply(context: &mut RequestContext, call: &ApiCall, groups: Vec<DescribedGroup<'_>>) -> Reply {
    let response = StreamsGroupDescribeResponse {
        throttle_time_ms: 0,
        groups,
    };
    context.encode(call, |w, version| response.encode(w, version))
}

fn text(text: &Arc<str>) -> Cow<'_, str> {
    Cow::Borrowed(text)
}

fn pair<'a>(key: &'a Arc<str>, value: &'a Arc<str>) -> KeyValue<'a> {
    KeyValue {
        key: text(key),
        value: text(value),
    }
}

fn build_group(group: &StreamsGroupDescription) -> DescribedGroup<'_> {
    let topology = group.topology.as_ref().map(|topology| {
        let subtopologies = topology.subtopologies.iter().map(|it| Subtopology {
            subtopology_id: text(&it.id),
            source_topics: it.source_topics.iter().map(text).collect(),
            repartition_sink_topics: it.repartition_sinks.iter().map(text).collect(),
            state_changelog_topics: it.changelogs.iter().map(topic).collect(),
            repartition_source_topics: it.repartition_sources.iter().map(topic).collect(),
        });
        Topology {
            epoch: topology.epoch,
            subtopologies: Some(subtopologies.collect()),
        }
    });
    DescribedGroup {
        group_state: group.state.name().into(),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: Some(group.assignor.into()),
        topology,
        members: group.members.iter().map(member).collect(),
        ..DescribedGroup::default()
    }
}

fn topic(topic: &InternalTopic) -> TopicInfo<'_> {
    let configs = topic.configs.iter();
    TopicInfo {
        name: text(&topic.name),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: configs.map(|(key, value)| pair(key, value)).collect(),
    }
}

fn member(member: &StreamsMemberDescription) -> Member<'_> {
    let metadata = &member.metadata;
    let tags = metadata.tags.iter();
    Member {
        member_id: text(&member.id),
        member_epoch: member.epoch,
        instance_id: metadata.instance.as_ref().map(text),
        rack_id: metadata.rack.as_ref().map(text),
        client_id: text(&metadata.client_id),
        client_host: text(&metadata.client_host),
        topology_epoch: metadata.topology_epoch,
        process_id: text(&metadata.process),
        user_endpoint: metadata.endpoint.as_ref().map(|(host, port)| Endpoint {
            host: text(host),
            port: *port,
        }),
        client_tags: tags.map(|(key, value)| pair(key, value)).collect(),
        task_offsets: offsets(&member.task_offsets),
        task_end_offsets: offsets(&member.task_end_offsets),
        assignment: assignment(&member.assigned),
        target_assignment: assignment(&member.target),
        is_classic: false,
    }
}

fn offsets(offsets: &TaskOffsets) -> Vec<TaskOffset<'_>> {
    let offsets = offsets.iter().map(|((id, partition), offset)| TaskOffset {
        subtopology_id: text(id),
        partition: *partition,
        offset: *offset,
    });
    offsets.collect()
}

fn assignment<'a>(tasks: &'a TaskRoles<Tasks>) -> Assignment<'a> {
    let lists = |tasks: &'a Tasks| {
        let lists = tasks.iter().map(|(id, partitions)| TaskIds {
            subtopology_id: text(id),
            partitions: partitions.iter().copied().collect(),
        });
        lists.collect()
    };
    Assignment {
        active_tasks: lists(&tasks.active),
        standby_tasks: lists(&tasks.standby),
        warmup_tasks: lists(&tasks.warmup),
    }
}
