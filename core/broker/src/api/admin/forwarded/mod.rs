//! Client requests that only the controller can serve. If the controller is another node, they are
//! sent there in an envelope, in the client's version and with its principal, and the response is
//! passed back. The controller authorizes them, or this broker if the controller has no
//! authorizer. Not an API.

mod authorization;
mod configs;

use bytes::Bytes;
use ottla_machine::Now;
use ottla_protocol::messages::refusal;
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Writer};

use crate::api::{access, auto_create};
use crate::limits;
use crate::network::connection::Reply;
use crate::request::envelope;
use crate::request::forwarding::{Forwarded, Rejected};
use crate::request::pending_request::{ApiCall, ReplyTarget};
use crate::security::authorization::Audit;
use crate::state::request_context::RequestContext;

/// Whether only the controller can serve this API.
pub(crate) fn is_controller_api(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::AlterConfigs
            | ApiKey::CreatePartitions
            | ApiKey::ElectLeaders
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ListPartitionReassignments
            | ApiKey::UnregisterBroker
            | ApiKey::UpdateFeatures
            | ApiKey::DescribeQuorum
            | ApiKey::AddRaftVoter
            | ApiKey::RemoveRaftVoter
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::AlterClientQuotas
            | ApiKey::AlterUserScramCredentials
            | ApiKey::CreateDelegationToken
            | ApiKey::RenewDelegationToken
            | ApiKey::ExpireDelegationToken
    )
}

/// Checks that a request can be decoded. The controller would report a malformed one as an
/// unsupported version.
pub(in crate::api) fn check_syntax(call: &ApiCall) -> Result<(), DecodeError> {
    refusal::refuse(call.key, call.version, &call.body, 0, &mut Writer::new()).map(drop)
}

/// Validates a request before it is forwarded. Returns `None` if nothing remains to forward, and
/// the client has its response.
pub(crate) fn prepare(context: &mut RequestContext, now: Now, call: ApiCall) -> Option<Forwarded> {
    let versions = context.controller_versions.as_ref();
    let is_offered = |(low, high)| (low..=high).contains(&call.version);
    if versions.is_some_and(|it| !it.offered(call.key).is_some_and(is_offered)) {
        on_unsupported(context, now, &call);
        return None;
    }
    if is_too_large(context, now, &call) {
        respond(context, now, &call, Err(ErrorCode::InvalidRequest));
        return None;
    }
    let validated = configs::validate(context, &call);
    let Some((rejected, valid)) = validated.filter(|(rejected, _)| !rejected.is_empty()) else {
        return Some(Forwarded::whole(call));
    };
    for it in &rejected {
        context.counters.error(call.key, it.refusal.0);
    }
    if valid == 0 {
        reject_configs(context, now, call, rejected);
        return None;
    }
    let Some(body) = configs::without(&call, &rejected) else {
        context.reply(call.reply_to, Reply::Close);
        return None;
    };
    Some(Forwarded {
        call,
        body,
        rejected,
    })
}

/// Responds to a change of configs without the controller. `rejected` has all its resources.
pub(super) fn reject_configs(
    context: &mut RequestContext,
    now: Now,
    call: ApiCall,
    rejected: Vec<Rejected>,
) {
    let forwarded = Forwarded {
        rejected,
        ..Forwarded::whole(call)
    };
    match configs::merge(&forwarded, None) {
        Some(body) => respond(context, now, &forwarded.call, Ok(body)),
        None => context.reply(forwarded.call.reply_to, Reply::Close),
    }
}

/// Whether the envelope may exceed the request size limit. The controller would close the
/// connection that all forwarded requests share, and this broker would take that for a failover.
fn is_too_large(context: &mut RequestContext, now: Now, call: &ApiCall) -> bool {
    let overhead = limits::ENVELOPE_BYTES + call.caller.principal.as_str().len();
    let size = call.head.len() + call.body.len();
    let limit = context.config.socket_request_max_bytes;
    if usize::try_from(limit).is_ok_and(|limit| size + overhead <= limit) {
        return false;
    }
    let text = format!(
        "cannot forward {} of {} to the controller: its {size} bytes and their envelope exceed \
         socket.request.max.bytes ({limit}). Send smaller requests",
        call.key,
        context.client(call)
    );
    context.warn_throttled(now, "forwarded size", text);
    true
}

/// Whether this broker's ACLs allow all of a request. Otherwise only a controller with an
/// authorizer may get it.
pub(crate) fn is_allowed_here(context: &RequestContext, call: &ApiCall) -> bool {
    // This is no decision yet, so it is not audited.
    let unaudited = &mut Audit::default();
    authorization::check(&context.guard(call), unaudited, &context.image, call).is_ok()
}

/// Rejects an entire request that is not allowed here, because the controller has no authorizer.
/// Returns the request for a retry if an ACL has allowed it meanwhile.
pub(crate) fn deny(context: &mut RequestContext, now: Now, call: ApiCall) -> Option<ApiCall> {
    let guard = context.guard(&call);
    let Err(error) = authorization::check(&guard, &mut context.audit, &context.image, &call) else {
        return Some(call);
    };
    let text = format!(
        "denied {} of {} with this broker's ACLs, because the controller has no authorizer. Set \
         authorizer.class.name on every controller",
        call.key,
        context.client(&call)
    );
    context.warn_throttled(now, "controller without authorizer", text);
    respond(context, now, &call, Err(error));
    None
}

/// The controller has changed since the client negotiated. Like Kafka, this makes it reconnect.
fn on_unsupported(context: &mut RequestContext, now: Now, call: &ApiCall) {
    let text = format!(
        "cannot forward {} to the controller: it does not support version {}, which {} used. The \
         client is disconnected, so that it negotiates the version again",
        call.key,
        call.version,
        context.client(call)
    );
    context.warn_throttled(now, "forwarded version", text);
    match call.reply_to {
        ReplyTarget::Internal => respond(context, now, call, Err(ErrorCode::UnsupportedVersion)),
        reply_to => context.reply(reply_to, Reply::Close),
    }
}

/// Handles the controller's Envelope response, or `None` if the call has failed. Returns the body
/// for the client, `Some(None)` if the request must be retried, and `None` if it has ended here.
pub(crate) fn on_envelope(
    context: &mut RequestContext,
    now: Now,
    forwarded: &Forwarded,
    response: Option<Bytes>,
) -> Option<Option<Bytes>> {
    let call = &forwarded.call;
    match response.and_then(|it| envelope::unseal(call, &it)) {
        Some(Ok(body)) => return Some(complete(forwarded, body)),
        None | Some(Err(ErrorCode::NotController)) => return Some(None),
        Some(Err(ErrorCode::UnsupportedVersion)) => on_unsupported(context, now, call),
        Some(Err(error)) => {
            let advice = match error {
                ErrorCode::ClusterAuthorizationFailed => {
                    "Add this node's principal to super.users on the controllers"
                }
                _ => "See the controller's log",
            };
            let key = call.key;
            let text = format!("the controller rejected a forwarded {key}: {error}. {advice}");
            context.warn_throttled(now, "envelope", text);
            // The error is about this broker, and would mislead the client.
            respond(context, now, call, Err(ErrorCode::UnknownServerError));
        }
    }
    None
}

/// The body for the client, given the controller's. `None` if the controller's is malformed.
pub(crate) fn complete(forwarded: &Forwarded, body: Bytes) -> Option<Bytes> {
    match forwarded.rejected.is_empty() {
        true => Some(body),
        false => configs::merge(forwarded, Some(&body)),
    }
}

/// Ends a forwarded request with the controller's response body, or with an error. Clients retry
/// REQUEST_TIMED_OUT, which means that no controller was found in time.
pub(crate) fn respond(
    context: &mut RequestContext,
    now: Now,
    call: &ApiCall,
    result: Result<Bytes, ErrorCode>,
) {
    if call.reply_to == ReplyTarget::Internal {
        return auto_create::on_forwarded(context, now, call, result);
    }
    let reply = match result {
        Ok(body) => context.encode(call, |w, _| {
            w.raw(&body);
            Ok(())
        }),
        Err(error) => access::reject(context, call, error).unwrap_or(Reply::Close),
    };
    context.reply(call.reply_to, reply);
}
