//! DeleteGroups: key 42, versions 0 to 3.
//!
//! Sends one coordinator request per group, and responds once the deletions are durable.
//!
//! Needs Delete on each group.

use ottla_coordinator::{Request, Response};
use ottla_machine::Now;
use ottla_protocol::messages::DeleteGroupsRequest;
use ottla_protocol::messages::delete_groups_response::{
    DeletableGroupResult, DeleteGroupsResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_requests::{code, coordinator_response, distinct, submit, write_deadline};
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DeleteGroups,
    advertised: 0,
    first: 0,
    last: 3,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = DeleteGroupsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let until = write_deadline(context, now);
    let guard = context.guard(&call);
    let pending = context.pending.open(call, Some(until));
    for group in distinct(request.groups_names) {
        let permit = guard.group(&mut context.audit, Operation::Delete, &group);
        submit(context, pending, permit, Request::Delete((*group).into()));
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = DeleteGroupsRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let mut response = DeleteGroupsResponse::default();
    for (group_id, outcome) in distinct(request.groups_names).zip(results) {
        let error = match coordinator_response(outcome, ErrorCode::UnknownServerError) {
            Response::Deleted(deleted) => deleted.err().unwrap_or(ErrorCode::None),
            Response::Refused(error) => error,
            _ => return Reply::Close,
        };
        if error == ErrorCode::None {
            context.audit_change(
                &call,
                Operation::Delete,
                Resource::Group(&group_id),
                "deleted",
            );
        }
        response.results.push(DeletableGroupResult {
            group_id,
            error_code: code(context, call.key, error),
            error_message: None,
        });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
