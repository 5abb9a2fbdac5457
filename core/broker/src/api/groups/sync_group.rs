//! SyncGroup: key 14, versions 0 to 5.
//!
//! The leader's request carries the assignment, and the other members wait for it. Responses are
//! sent once it is stored.
//!
//! While the group is loading, this returns REBALANCE_IN_PROGRESS, because a waiting member must
//! rejoin in any case. The Java consumer fails on COORDINATOR_LOAD_IN_PROGRESS, which Kafka returns
//! here only since 4.0.
//!
//! Needs Read on the group.
//!
//! Version notes: 3: static members. 5: protocol type and name in request and response.

use ottla_coordinator::{Request, Response, SyncGroup};
use ottla_machine::Now;
use ottla_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_requests::{authorize, code, coordinator_response, identity, submit};
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::Operation;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::SyncGroup,
    advertised: 0,
    first: 0,
    last: 5,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_PROTOCOL: i16 = 5;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version) = (call.body.clone(), call.version);
    let request = SyncGroupRequest::decode(&mut Reader::of_request(&body), version)?;
    let permit = authorize(context, &call, Operation::Read, &request.group_id);
    let pending = context.pending.open(call, None);
    let entry = request.protocol_type.is_some() && request.protocol_name.is_some();
    if version >= FIRST_WITH_PROTOCOL && !entry {
        let error = ErrorCode::InconsistentGroupProtocol;
        context
            .pending
            .settle(pending, super::group_requests::refused(error));
        return Ok(when_complete(context, now, pending));
    }
    let instance = request.group_instance_id.as_ref();
    let assignments = request.assignments.iter();
    let sync = SyncGroup {
        identity: identity(
            &request.group_id,
            request.generation_id,
            &request.member_id,
            instance,
        ),
        protocol_type: request.protocol_type.as_deref().map(Into::into),
        protocol: request.protocol_name.as_deref().map(Into::into),
        assignments: assignments
            .map(|it| ((*it.member_id).into(), it.assignment.to_vec().into()))
            .collect(),
    };
    submit(context, pending, permit, Request::Sync(Box::new(sync)));
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let outcome = results.into_iter().next().flatten();
    let synced = match coordinator_response(outcome, ErrorCode::UnknownServerError) {
        Response::Synced(synced) => synced,
        // The Java consumer treats this error of SyncGroup as fatal.
        Response::Refused(ErrorCode::CoordinatorLoadInProgress) => {
            Err(ErrorCode::RebalanceInProgress)
        }
        Response::Refused(error) => Err(error),
        _ => return Reply::Close,
    };
    let response = match &synced {
        Ok(synced) => SyncGroupResponse {
            protocol_type: synced.protocol_type.as_deref().map(Into::into),
            protocol_name: synced.protocol.as_deref().map(Into::into),
            assignment: (&*synced.assignment).into(),
            ..SyncGroupResponse::default()
        },
        Err(error) => SyncGroupResponse {
            error_code: code(context, call.key, *error),
            ..SyncGroupResponse::default()
        },
    };
    context.encode(&call, |w, version| response.encode(w, version))
}
