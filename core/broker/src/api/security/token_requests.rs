//! Code shared by the delegation token APIs (KIP-48). Not an API.

use ottla_controller::{Response, TokenChange};
use ottla_metadata::DelegationToken;
use ottla_protocol::ErrorCode;
use ottla_sasl::SecretBytes;

use crate::api::security_requests::{error_fields, outcome};
use crate::request::caller::Proof;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

/// The value of a timestamp in an error response.
pub(super) const NO_TIMESTAMP: i64 = -1;

/// Rejects anonymous callers, and callers that have logged in with a token, who could otherwise
/// keep their access forever. Kafka's controller relies on the forwarding broker for this check.
pub(super) fn check_login(_: &mut RequestContext, call: &ApiCall) -> Result<(), ErrorCode> {
    match call.caller.proof {
        Proof::Credential => Ok(()),
        Proof::None | Proof::Token | Proof::ThisNode => {
            Err(ErrorCode::DelegationTokenRequestNotAllowed)
        }
    }
}

/// The type and the name of a principal in the metadata.
pub(super) fn parts(principal: &str) -> (&str, &str) {
    principal.split_once(':').unwrap_or(("", principal))
}

/// The type and the name of a token's requester, which responses have from version 3.
pub(super) fn requester(token: &DelegationToken, version: i16) -> (&str, &str) {
    if version >= 3 {
        parts(&token.requester)
    } else {
        ("", "")
    }
}

/// The caller's request to renew or expire a token.
pub(super) fn change(call: &ApiCall, hmac: &[u8], period_ms: i64) -> TokenChange {
    TokenChange {
        principal: call.caller.principal.to_string(),
        hmac: SecretBytes::new(hmac),
        period_ms,
    }
}

/// Audits the outcome of such a request, and returns its call, error code and expiry.
pub(super) fn changed(
    context: &mut RequestContext,
    pending: PendingRequest<PartResult>,
) -> (ApiCall, i16, i64) {
    let (call, result) = outcome(pending, |response| match response {
        Response::ChangeToken(token) => Some(token),
        _ => None,
    });
    let expiry = result
        .as_ref()
        .map_or(NO_TIMESTAMP, |token| token.expires.0);
    if let Ok(token) = &result {
        let change = format!("set the expiry to {expiry} for a token of {}", token.owner);
        context.audit_change(
            &call,
            Operation::Alter,
            Resource::DelegationToken(&token.id),
            &change,
        );
    }
    let (error_code, _) = error_fields(context, &call, result.err());
    (call, error_code, expiry)
}
