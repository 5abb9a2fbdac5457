//! RenewDelegationToken: key 39, versions 1 to 2 (KIP-48).
//!
//! Forwarded to the controller. The owner or a renewer extends a token by at most
//! `delegation.token.expiry.time.ms`, and never beyond its maximum lifetime.
//!
//! Version notes: 2: flexible.

use ottla_controller::SecurityRequest;
use ottla_machine::Now;
use ottla_protocol::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};
use ottla_protocol::{ApiKey, DecodeError, Reader};

use super::token_requests::{change, changed, check_login};
use crate::api::security_requests::submit;
use crate::api::{Access, Api, ApiOutcome};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::RenewDelegationToken,
    advertised: 1,
    first: 1,
    last: 2,
    access: Access::Request(check_login),
    start,
    finish,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let reader = &mut Reader::of_request(&call.body);
    let request = RenewDelegationTokenRequest::decode(reader, call.version)?;
    let change = change(&call, &request.hmac, request.renew_period_ms);
    Ok(submit(context, call, SecurityRequest::RenewToken(change)))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let (call, error_code, expiry_timestamp_ms) = changed(context, pending);
    let response = RenewDelegationTokenResponse {
        error_code,
        expiry_timestamp_ms,
        throttle_time_ms: 0,
    };
    context.encode(&call, |w, version| response.encode(w, version))
}
