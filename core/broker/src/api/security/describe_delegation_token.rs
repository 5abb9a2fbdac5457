//! DescribeDelegationToken: key 41, versions 1 to 3 (KIP-48).
//!
//! Returns the tokens, with their HMACs, of which the caller is the owner, the requester or a
//! renewer. Other tokens need Describe on the token or DescribeTokens on its owner. A list of
//! principals restricts the result to the tokens that involve one of them.
//!
//! Version notes: 2: flexible. 3: the requester of each token (KIP-373).

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::{CollectBTree, Now};
use ottla_metadata::DelegationToken;
use ottla_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_sasl::{Secret, delegation_token_hmac};

use super::token_requests::{check_login, parts, requester};
use crate::api::{Access, Api, ApiOutcome, access, never};
use crate::request::pending_request::ApiCall;
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeDelegationToken,
    advertised: 1,
    first: 1,
    last: 3,
    access: Access::Request(check_login),
    start,
    finish: never,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let reader = &mut Reader::of_request(&call.body);
    let request = DescribeDelegationTokenRequest::decode(reader, call.version)?;
    let Some(key) = context.config.statics.token_secret_key().map(Secret::new) else {
        let error = ErrorCode::DelegationTokenAuthDisabled;
        return access::reject(context, &call, error).map(ApiOutcome::Now);
    };
    let named: Option<BTreeSet<(&str, &str)>> = request.owners.as_ref().map(|owners| {
        owners
            .iter()
            .map(|it| (&*it.principal_type, &*it.principal_name))
            .collect_btree()
    });
    let is_requested = |token: &&DelegationToken| {
        let named = named.as_ref();
        named.is_none_or(|named| token.principals().any(|it| named.contains(&parts(it))))
    };
    let (image, guard) = (Arc::clone(&context.image), context.guard(&call));
    let is_visible = |token: &&DelegationToken| {
        token
            .principals()
            .any(|it| it == call.caller.principal.as_str())
            || guard.allows(Operation::Describe, Resource::DelegationToken(&token.id))
            || guard.allows(Operation::DescribeTokens, Resource::User(&token.owner))
    };
    let tokens = image
        .delegation_tokens()
        .filter(is_requested)
        .filter(is_visible);
    let response = DescribeDelegationTokenResponse {
        tokens: tokens
            .map(|token| describe(token, &key, call.version))
            .collect(),
        ..DescribeDelegationTokenResponse::default()
    };
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}

fn describe<'a>(
    token: &'a DelegationToken,
    key: &Secret,
    version: i16,
) -> DescribedDelegationToken<'a> {
    let (owner, requester) = (parts(&token.owner), requester(token, version));
    let renewers = token.renewers.iter().map(|renewer| {
        let (kind, name) = parts(renewer);
        DescribedDelegationTokenRenewer {
            principal_type: kind.into(),
            principal_name: name.into(),
        }
    });
    DescribedDelegationToken {
        principal_type: owner.0.into(),
        principal_name: owner.1.into(),
        token_requester_principal_type: requester.0.into(),
        token_requester_principal_name: requester.1.into(),
        issue_timestamp: token.issued.0,
        expiry_timestamp: token.expires.0,
        max_timestamp: token.max_expires.0,
        token_id: token.id.as_str().into(),
        hmac: delegation_token_hmac(key, &token.id)
            .expose()
            .to_vec()
            .into(),
        renewers: renewers.collect(),
    }
}
