//! LeaveGroup: key 13, versions 0 to 5.
//!
//! Needs Read on the group.
//!
//! Version notes: 3: multiple members by member id or group instance id, each with its own error.
//! 5: human-readable reasons.

use std::sync::Arc;

use ottla_coordinator::{Request, Response};
use ottla_machine::Now;
use ottla_protocol::messages::LeaveGroupRequest;
use ottla_protocol::messages::leave_group_response::{LeaveGroupResponse, MemberResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_requests::{authorize, code, coordinator_response, submit, write_deadline};
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::Operation;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::LeaveGroup,
    advertised: 0,
    first: 0,
    last: 5,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_MANY: i16 = 3;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version) = (call.body.clone(), call.version);
    let request = LeaveGroupRequest::decode(&mut Reader::of_request(&body), version)?;
    let until = write_deadline(context, now);
    let permit = authorize(context, &call, Operation::Read, &request.group_id);
    let pending = context.pending.open(call, Some(until));
    let many = request.members.iter();
    let many = many.map(|it| {
        let instance: Option<Arc<str>> = it.group_instance_id.as_deref().map(Into::into);
        ((*it.member_id).into(), instance)
    });
    let members = match version {
        FIRST_WITH_MANY.. => many.collect(),
        _ => vec![((*request.member_id).into(), None)],
    };
    let group = (*request.group_id).into();
    let leave = Request::Leave { group, members };
    submit(context, pending, permit, leave);
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = LeaveGroupRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let outcome = results.into_iter().next().flatten();
    let mut response = LeaveGroupResponse::default();
    match coordinator_response(outcome, ErrorCode::UnknownServerError) {
        Response::Left(entry) if call.version < FIRST_WITH_MANY => {
            let first = entry.first().copied().unwrap_or(ErrorCode::None);
            response.error_code = code(context, call.key, first);
        }
        Response::Left(entry) => {
            for (member, error) in request.members.into_iter().zip(entry) {
                response.members.push(MemberResponse {
                    member_id: member.member_id,
                    group_instance_id: member.group_instance_id,
                    error_code: code(context, call.key, error),
                });
            }
        }
        Response::Refused(error) => response.error_code = code(context, call.key, error),
        _ => return Reply::Close,
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
