//! SaslHandshake: key 17, versions 0 and 1.
//!
//! `authentication` handles the requests of a login. Any other one gets ILLEGAL_SASL_STATE here, as
//! in Kafka: the listener has no SASL, or the session cannot be renewed now. The client may
//! continue.

use ottla_machine::Now;
use ottla_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::{Access, Api, ApiOutcome, never};
use crate::request::pending_request::ApiCall;
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::SaslHandshake,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::Open,
    start,
    finish: never,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    SaslHandshakeRequest::decode(&mut Reader::of_request(&call.body), call.version)?;
    let code = ErrorCode::IllegalSaslState;
    context.counters.error(ApiKey::SaslHandshake, code);
    let response = SaslHandshakeResponse {
        error_code: code.code(),
        mechanisms: Vec::new(),
    };
    let reply = context.encode(&call, |w, version| response.encode(w, version));
    Ok(ApiOutcome::Now(reply))
}
