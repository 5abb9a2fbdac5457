//! Heartbeat: key 12, versions 0 to 4.
//!
//! Never waits. While the group is loading, it returns success; a later heartbeat reports any
//! change.
//!
//! Needs Read on the group.
//!
//! Version notes: 3: static members.

use ottla_coordinator::{Request, Response};
use ottla_machine::Now;
use ottla_protocol::messages::{HeartbeatRequest, HeartbeatResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_requests::{authorize, code, coordinator_response, identity, submit};
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::Operation;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::Heartbeat,
    advertised: 0,
    first: 0,
    last: 4,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = HeartbeatRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let permit = authorize(context, &call, Operation::Read, &request.group_id);
    let pending = context.pending.open(call, None);
    let instance = request.group_instance_id.as_ref();
    let who = identity(
        &request.group_id,
        request.generation_id,
        &request.member_id,
        instance,
    );
    submit(context, pending, permit, Request::Heartbeat(who));
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let outcome = results.into_iter().next().flatten();
    let error = match coordinator_response(outcome, ErrorCode::UnknownServerError) {
        Response::Heartbeat(result) => result.err(),
        Response::Refused(ErrorCode::CoordinatorLoadInProgress) => None,
        Response::Refused(error) => Some(error),
        _ => return Reply::Close,
    };
    let response = HeartbeatResponse {
        throttle_time_ms: 0,
        error_code: code(context, call.key, error.unwrap_or(ErrorCode::None)),
    };
    context.encode(&call, |w, version| response.encode(w, version))
}
