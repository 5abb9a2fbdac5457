//! UnregisterBroker: key 64, version 0.
//!
//! Forwarded to the controller, which responds once the records are committed. A broker that is
//! still running registers again.

use ottla_controller::{Request, Response};
use ottla_machine::{Level, NodeId, Now};
use ottla_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use ottla_protocol::{ApiKey, DecodeError, Reader};

use crate::api::{Access, Api, ApiOutcome, late, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::UnregisterBroker,
    advertised: 0,
    first: 0,
    last: 0,
    access: Access::Cluster(Operation::Alter),
    start,
    finish,
};

fn decode(call: &ApiCall) -> Result<UnregisterBrokerRequest, DecodeError> {
    UnregisterBrokerRequest::decode(&mut Reader::of_request(&call.body), call.version)
}

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let broker = NodeId(decode(&call)?.broker_id);
    let client = context.client(&call);
    let text = format!("{client} requested to unregister broker {broker}");
    context.note(Level::Info, text);
    let pending = context.pending.open(call, None);
    let ticket = context.pending.expect(pending);
    let request = Request::UnregisterBroker(broker);
    context.requests.push_back((ticket, request));
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let result = match results.into_iter().next().flatten() {
        Some(PartResult::Controller(Response::UnregisterBroker(result))) => result,
        Some(PartResult::Controller(Response::Refused(refusal))) => Err(refusal),
        _ => Err(late()),
    };
    let mut response = UnregisterBrokerResponse::default();
    if let Err((code, why)) = result {
        context.counters.error(call.key, code);
        response.error_code = code.code();
        response.error_message = Some(why.into());
    } else if let Ok(request) = decode(&call) {
        let change = format!("unregistered broker {}", request.broker_id);
        context.audit_change(&call, Operation::Alter, Resource::Cluster, &change);
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
