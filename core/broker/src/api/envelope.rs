//! Envelope: key 58, version 0, on the controller listener (KIP-590). Kafka brokers use it to
//! forward client requests to the controller.
//!
//! The inner request is served like a direct one. Its response is wrapped with its header but
//! without its length. If this node is not the controller, it returns an empty envelope with that
//! error, and the broker finds the controller and retries. There is no authorizer, so the client's
//! principal is ignored.

use std::borrow::Cow;

use bytes::Bytes;
use ottla_machine::Now;
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, RequestHeader};

use super::{Api, ApiOutcome, forwarded, never};
use crate::pending_request::{ApiCall, ReplyTarget};
use crate::request_context::RequestContext;

pub(super) const API: Api = Api {
    key: ApiKey::Envelope,
    advertised: 0,
    first: 0,
    last: 0,
    start,
    finish: never,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let reader = &mut Reader::of_request(&call.body);
    let request = EnvelopeRequest::decode(reader, call.version)?;
    let data = match request.request_data {
        Cow::Borrowed(data) => call.body.slice_ref(data),
        Cow::Owned(data) => data.into(),
    };
    let done = match open(&call, &data) {
        // A malformed inner request is not the forwarding broker's fault, so its connection stays
        // open.
        Ok(inside) => super::start(context, now, inside).map_err(|_| ErrorCode::UnsupportedVersion),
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

/// Decodes the inner request, if it is of an API that brokers forward.
fn open(envelope: &ApiCall, data: &Bytes) -> Result<ApiCall, ErrorCode> {
    let mut reader = Reader::new(data);
    let header = RequestHeader::read(&mut reader).map_err(|_| ErrorCode::UnsupportedVersion)?;
    let version = header.request_api_version;
    let key = ApiKey::from_i16(header.request_api_key).ok_or(ErrorCode::UnsupportedVersion)?;
    if !is_forwardable(key) {
        return Err(ErrorCode::InvalidRequest);
    }
    if !super::serves(key, version, true) {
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
        key,
        version,
        correlation_id: header.correlation_id,
        head: data.slice(..reader.position()),
        body: data.slice(reader.position()..),
        ..envelope.clone()
    })
}

fn is_forwardable(key: ApiKey) -> bool {
    forwarded::is_controller_api(key) || matches!(key, ApiKey::CreateAcls | ApiKey::DeleteAcls)
}
