//! CreateDelegationToken: key 38, versions 1 to 3 (KIP-48).
//!
//! Forwarded to the controller, which returns the token and its HMAC once the token is committed.
//!
//! Version notes: 2: flexible. 3: the owner may be another user, which needs CreateTokens on that
//! user (KIP-373).

use ottla_controller::{CreatedToken, NewToken, Response, SecurityRequest};
use ottla_machine::Now;
use ottla_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::token_requests::{NO_TIMESTAMP, check_login, parts, requester};
use crate::api::security_requests::{error_fields, outcome, submit};
use crate::api::{Access, Api, ApiOutcome};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::CreateDelegationToken,
    advertised: 1,
    first: 1,
    last: 3,
    access: Access::Request(check),
    start,
    finish,
};

/// Decodes the request. Returns `None` if the owner or a renewer is not of type `User`.
fn read(call: &ApiCall) -> Result<Option<NewToken>, DecodeError> {
    let reader = &mut Reader::of_request(&call.body);
    let request = CreateDelegationTokenRequest::decode(reader, call.version)?;
    let user = |kind: &str, name: &str| (kind == "User").then(|| format!("{kind}:{name}"));
    let requester = call.caller.principal.to_string();
    let owner = match request.owner_principal_name.as_deref() {
        None | Some("") => Some(requester.clone()),
        Some(name) => user(
            request.owner_principal_type.as_deref().unwrap_or_default(),
            name,
        ),
    };
    let renewers = request.renewers.iter();
    let renewers = renewers.map(|it| user(&it.principal_type, &it.principal_name));
    Ok(owner
        .zip(renewers.collect())
        .map(|(owner, renewers)| NewToken {
            owner,
            requester,
            renewers,
            max_lifetime_ms: request.max_lifetime_ms,
        }))
}

fn check(context: &mut RequestContext, call: &ApiCall) -> Result<(), ErrorCode> {
    check_login(context, call)?;
    let token = read(call).map_err(|_| ErrorCode::InvalidRequest)?;
    let token = token.ok_or(ErrorCode::InvalidPrincipalType)?;
    if token.owner == token.requester {
        return Ok(());
    }
    context.authorize(call, Operation::CreateTokens, Resource::User(&token.owner))
}

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let token = read(&call)?.expect("the access rule has checked the principal types");
    Ok(submit(context, call, SecurityRequest::CreateToken(token)))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let (call, result) = outcome(pending, |response| match response {
        Response::CreateToken(created) => Some(*created),
        _ => None,
    });
    let response = match &result {
        Ok(CreatedToken { token, hmac }) => {
            let change = format!("created token {} of {}", token.id, token.owner);
            let (operation, resource) = match token.owner == token.requester {
                true => (Operation::Create, Resource::DelegationToken(&token.id)),
                false => (Operation::CreateTokens, Resource::User(&token.owner)),
            };
            context.audit_change(&call, operation, resource, &change);
            let (owner, requester) = (parts(&token.owner), requester(token, call.version));
            CreateDelegationTokenResponse {
                principal_type: owner.0.into(),
                principal_name: owner.1.into(),
                token_requester_principal_type: requester.0.into(),
                token_requester_principal_name: requester.1.into(),
                issue_timestamp_ms: token.issued.0,
                expiry_timestamp_ms: token.expires.0,
                max_timestamp_ms: token.max_expires.0,
                token_id: token.id.as_str().into(),
                hmac: hmac.expose().into(),
                ..CreateDelegationTokenResponse::default()
            }
        }
        Err(error) => CreateDelegationTokenResponse {
            error_code: error_fields(context, &call, Some(error.clone())).0,
            issue_timestamp_ms: NO_TIMESTAMP,
            expiry_timestamp_ms: NO_TIMESTAMP,
            max_timestamp_ms: NO_TIMESTAMP,
            ..CreateDelegationTokenResponse::default()
        },
    };
    context.encode(&call, |w, version| response.encode(w, version))
}
