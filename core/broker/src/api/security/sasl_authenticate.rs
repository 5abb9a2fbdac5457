//! SaslAuthenticate: key 36, versions 0 to 2.
//!
//! `authentication` handles the requests of a login. Any other one gets ILLEGAL_SASL_STATE here,
//! and the client's data is neither inspected nor stored.
//!
//! Version notes: 1: session lifetime.

use ottla_machine::Now;
use ottla_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::{Access, Api, ApiOutcome, never};
use crate::request::pending_request::ApiCall;
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::SaslAuthenticate,
    advertised: 0,
    first: 0,
    last: 2,
    access: Access::Open,
    start,
    finish: never,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    SaslAuthenticateRequest::decode(&mut Reader::of_request(&call.body), call.version)?;
    let code = ErrorCode::IllegalSaslState;
    context.counters.error(ApiKey::SaslAuthenticate, code);
    let why = match context.config.security.protocol(call.listener).uses_sasl() {
        true => "SaslAuthenticate request received after successful authentication",
        false => "This listener does not authenticate its clients.",
    };
    let response = SaslAuthenticateResponse {
        error_code: code.code(),
        error_message: Some(why.into()),
        ..SaslAuthenticateResponse::default()
    };
    let reply = context.encode(&call, |w, version| response.encode(w, version));
    Ok(ApiOutcome::Now(reply))
}
