//! DescribeGroups: key 15, versions 0 to 6.
//!
//! Sends one coordinator query per distinct group. An unknown or non-classic group is reported as
//! Dead.
//!
//! Needs Describe on each group.
//!
//! Version notes: 3: authorized operations. 4: group instance ids. 6: GROUP_ID_NOT_FOUND, with an
//! error message.

use ottla_coordinator::{ClassicGroupDescription, DescribeError, Request, Response};
use ottla_machine::Now;
use ottla_protocol::messages::DescribeGroupsRequest;
use ottla_protocol::messages::describe_groups_response::{
    DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_requests::{code, coordinator_response, distinct, submit};
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{NOT_REQUESTED, Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeGroups,
    advertised: 0,
    first: 0,
    last: 6,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_NOT_FOUND: i16 = 6;
const FIRST_WITH_OPERATIONS: i16 = 3;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = DescribeGroupsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let guard = context.guard(&call);
    let pending = context.pending.open(call, None);
    for group in distinct(request.groups) {
        let permit = guard.group(&mut context.audit, Operation::Describe, &group);
        submit(context, pending, permit, Request::Describe((*group).into()));
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = DescribeGroupsRequest::decode(&mut Reader::of_request(&body), version) else {
        return Reply::Close;
    };
    let requested = version >= FIRST_WITH_OPERATIONS && request.include_authorized_operations;
    let guard = context.guard(&call);
    let mut response = DescribeGroupsResponse::default();
    for (group_id, outcome) in distinct(request.groups).zip(results) {
        let mut entry = DescribedGroup {
            authorized_operations: NOT_REQUESTED,
            ..DescribedGroup::default()
        };
        match coordinator_response(outcome, ErrorCode::UnknownServerError) {
            Response::Described(Ok(described)) => {
                entry = build_response(*described);
                entry.authorized_operations = if requested {
                    guard.operations(Resource::Group(&group_id))
                } else {
                    NOT_REQUESTED
                };
            }
            Response::Described(Err(why)) => {
                entry.group_state = "Dead".into();
                if version >= FIRST_WITH_NOT_FOUND {
                    entry.error_code = code(context, call.key, ErrorCode::GroupIdNotFound);
                    entry.error_message = Some(why_not(&group_id, why, "classic").into());
                } else if requested {
                    entry.authorized_operations = guard.operations(Resource::Group(&group_id));
                }
            }
            Response::Refused(error) => entry.error_code = code(context, call.key, error),
            _ => return Reply::Close,
        }
        entry.group_id = group_id;
        response.groups.push(entry);
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

/// Kafka's error message for a group that cannot be described.
pub(super) fn why_not(group: &str, why: DescribeError, kind: &str) -> String {
    match why {
        DescribeError::NotFound => format!("Group {group} not found."),
        DescribeError::OtherKind => format!("Group {group} is not a {kind} group."),
    }
}

fn build_response<'a>(described: ClassicGroupDescription) -> DescribedGroup<'a> {
    let members = described.members.into_iter();
    DescribedGroup {
        group_state: described.state.name().into(),
        protocol_type: described.protocol_type.to_string().into(),
        protocol_data: described.protocol.to_string().into(),
        members: members
            .map(|member| DescribedGroupMember {
                member_id: member.id.to_string().into(),
                group_instance_id: member.instance.map(|it| it.to_string().into()),
                client_id: member.client_id.to_string().into(),
                client_host: member.client_host.to_string().into(),
                member_metadata: member.metadata.to_vec().into(),
                member_assignment: member.assignment.to_vec().into(),
            })
            .collect(),
        ..DescribedGroup::default()
    }
}
