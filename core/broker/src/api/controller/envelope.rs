//! Envelope: key 58, version 0, on the controller listener (KIP-590). Brokers use it to
//! forward client requests to the controller.
//!
//! The inner request is served like a direct one. Its response is wrapped with its header but
//! without its length. If this node is not the controller, it returns an empty envelope with that
//! error, and the broker finds the controller and retries.
//!
//! The sender needs ClusterAction, and the inner request is authorized as the client that the
//! envelope names.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{Now, plant};
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, RequestHeader};

use crate::api::admin::forwarded;
use crate::api::{Access, Api, ApiOutcome, never};
use crate::request::caller::Caller;
use crate::request::envelope;
use crate::request::pending_request::{ApiCall, ReplyTarget};
use crate::security::authorization::Operation;
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::Envelope,
    advertised: 0,
    first: 0,
    last: 0,
    access: Access::Cluster(Operation::ClusterAction),
    start,
    finish: never,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let reader = &mut Reader::of_request(&call.body);
    let request = EnvelopeRequest::decode(reader, call.version)?;
    let caller = caller(context, &request);
    plant!(context.switch, "forwarded-as-the-broker" => let caller = Ok(Arc::clone(&call.caller)));
    let data = match request.request_data {
        Cow::Borrowed(data) => call.body.slice_ref(data),
        Cow::Owned(data) => data.into(),
    };
    let done = match caller.and_then(|caller| open(&call, caller, &data)) {
        // A malformed inner request is not the forwarding broker's fault, so its connection stays
        // open.
        Ok(inside) => {
            crate::api::start(context, now, inside).map_err(|_| ErrorCode::UnsupportedVersion)
        }
        Err(code) => Err(code),
    };
    Ok(done.unwrap_or_else(|code| {
        context.counters.error(call.key, code);
        let response = EnvelopeResponse {
            error_code: code.code(),
            ..EnvelopeResponse::default()
        };
        ApiOutcome::Now(context.encode(&call, |w, version| response.encode(w, version)))
    }))
}

/// The client on whose behalf the envelope was sent.
fn caller(
    context: &RequestContext,
    request: &EnvelopeRequest<'_>,
) -> Result<Arc<Caller>, ErrorCode> {
    // The active controller has the ACLs. The broker retries there, whereas a denial is final.
    if context.authorizer.is_loading() {
        return Err(ErrorCode::NotController);
    }
    match envelope::read_caller(request) {
        Ok(caller) => Ok(Arc::new(caller)),
        // A Kafka broker with a custom principal builder has its own encoding.
        Err(_) if !context.authorizer.is_enabled() => Ok(Caller::anonymous("")),
        Err(error) => Err(error),
    }
}

/// Decodes the inner request, if it is of an API that brokers forward.
fn open(envelope: &ApiCall, caller: Arc<Caller>, data: &Bytes) -> Result<ApiCall, ErrorCode> {
    let mut reader = Reader::new(data);
    let header = RequestHeader::read(&mut reader).map_err(|_| ErrorCode::UnsupportedVersion)?;
    let version = header.request_api_version;
    let key = ApiKey::from_i16(header.request_api_key).ok_or(ErrorCode::UnsupportedVersion)?;
    if !forwarded::is_controller_api(key) {
        return Err(ErrorCode::InvalidRequest);
    }
    if !crate::api::serves(key, version, true) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let reply_to = match envelope.reply_to {
        ReplyTarget::Slot(conn, slot) => {
            ReplyTarget::Enveloped(conn, slot, envelope.correlation_id)
        }
        other => other,
    };
    Ok(ApiCall {
        reply_to,
        caller,
        key,
        version,
        correlation_id: header.correlation_id,
        head: data.slice(..reader.position()),
        body: data.slice(reader.position()..),
        ..envelope.clone()
    })
}
