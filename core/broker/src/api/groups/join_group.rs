//! JoinGroup: key 11, versions 0 to 9.
//!
//! The response waits for the group's next generation, up to the longest rebalance timeout of its
//! members.
//!
//! Needs Read on the group.
//!
//! Version notes: 1: rebalance timeout. 4: a new member must rejoin with its assigned id. 5: static
//! members. 7: protocol type, and no protocol on error. 9: the leader may skip the assignment.

use bytes::Bytes;
use ottla_coordinator::{JoinGroup, JoinGroupResult, Request, Response};
use ottla_machine::Now;
use ottla_protocol::messages::JoinGroupRequest;
use ottla_protocol::messages::join_group_response::{JoinGroupResponse, JoinGroupResponseMember};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, RequestHeader};

use super::group_requests::{authorize, code, coordinator_response, submit};
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::Operation;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::JoinGroup,
    advertised: 0,
    first: 0,
    last: 9,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_REBALANCE_TIMEOUT: i16 = 1;
const FIRST_WITH_MEMBER_ID_REQUIRED: i16 = 4;
const FIRST_WITH_NULL_PROTOCOL: i16 = 7;
const FIRST_WITH_SKIP_ASSIGNMENT: i16 = 9;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version) = (call.body.clone(), call.version);
    let request = JoinGroupRequest::decode(&mut Reader::of_request(&body), version)?;
    let header = RequestHeader::read(&mut Reader::new(&call.head))?;
    let rebalance_timeout_ms = match version {
        FIRST_WITH_REBALANCE_TIMEOUT.. => request.rebalance_timeout_ms,
        _ => request.session_timeout_ms,
    };
    let protocols = request.protocols.iter();
    let join = JoinGroup {
        group: (*request.group_id).into(),
        member: (*request.member_id).into(),
        instance: request.group_instance_id.as_deref().map(Into::into),
        client_id: header.client_id.as_deref().unwrap_or_default().into(),
        client_host: host(context, &call).into(),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms,
        protocol_type: (*request.protocol_type).into(),
        // Copy the data that outlives the request, so that it does not pin the receive buffer.
        protocols: protocols
            .map(|it| ((*it.name).into(), it.metadata.to_vec().into()))
            .collect(),
        requires_member_id: version >= FIRST_WITH_MEMBER_ID_REQUIRED,
        can_skip_assignment: version >= FIRST_WITH_SKIP_ASSIGNMENT,
    };
    let permit = authorize(context, &call, Operation::Read, &request.group_id);
    // A join waits for the other members' joins, so it must not hold the memory that they need.
    // `finish` needs only the member id.
    context.connections.release_frame(call.reply_to);
    let call = ApiCall {
        head: Bytes::copy_from_slice(&call.head),
        body: Bytes::copy_from_slice(request.member_id.as_bytes()),
        ..call
    };
    let pending = context.pending.open(call, None);
    submit(context, pending, permit, Request::Join(Box::new(join)));
    Ok(when_complete(context, now, pending))
}

/// The client host in Kafka's format, `/address`.
pub(in crate::api) fn host(context: &RequestContext, call: &ApiCall) -> String {
    let connection = call
        .reply_to
        .conn()
        .and_then(|it| context.connections.get(it));
    let peer = connection.map(|it| it.peer().address());
    let address = peer.unwrap_or_default();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    format!("/{}", host.trim_matches(['[', ']']))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let outcome = results.into_iter().next().flatten();
    let joined = match coordinator_response(outcome, ErrorCode::UnknownServerError) {
        Response::Joined(joined) => *joined,
        Response::Refused(error) => JoinGroupResult {
            error: Some(error),
            generation: -1,
            protocol: Some("".into()),
            member: (*String::from_utf8_lossy(&call.body)).into(),
            ..JoinGroupResult::default()
        },
        _ => return Reply::Close,
    };
    let protocol = joined.protocol.as_deref();
    let protocol = match call.version {
        FIRST_WITH_NULL_PROTOCOL.. => protocol.filter(|it| !it.is_empty()),
        _ => protocol.or(Some("")),
    };
    let error = joined.error.unwrap_or(ErrorCode::None);
    let members = joined.members.iter();
    let response = JoinGroupResponse {
        throttle_time_ms: 0,
        error_code: code(context, call.key, error),
        generation_id: joined.generation,
        protocol_type: joined.protocol_type.as_deref().map(Into::into),
        protocol_name: protocol.map(Into::into),
        leader: (*joined.leader).into(),
        skip_assignment: joined.skip_assignment,
        member_id: (*joined.member).into(),
        members: members
            .map(|(id, instance, metadata)| JoinGroupResponseMember {
                member_id: (**id).into(),
                group_instance_id: instance.as_deref().map(Into::into),
                metadata: (&**metadata).into(),
            })
            .collect(),
    };
    context.encode(&call, |w, version| response.encode(w, version))
}
