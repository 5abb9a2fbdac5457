//! Code shared by the APIs for ACLs, SCRAM credentials, client quotas and delegation tokens: the
//! round trip to the controller, and error responses. Not an API.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ottla_controller::{ApiError, Request, Response, SecurityRequest};
use ottla_machine::CollectBTree;
use ottla_protocol::messages::alter_client_quotas_response::EntityData;
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use ottla_protocol::{DecodeError, EncodeError, ErrorCode, Reader, Writer};

use super::{ApiOutcome, late};
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::request::waiter::Waiter;
use crate::state::request_context::{PartResult, RequestContext};

/// Sends a request to the controller.
pub(super) fn submit(
    context: &mut RequestContext,
    call: ApiCall,
    request: SecurityRequest,
) -> ApiOutcome {
    let pending = context.pending.open(call, None);
    let ticket = context.pending.expect(pending);
    context
        .requests
        .push_back((ticket, Request::Security(request)));
    ApiOutcome::Later(Waiter::of(pending))
}

/// The call, and the controller's response or the error for the entire request.
pub(super) fn outcome<T>(
    pending: PendingRequest<PartResult>,
    expected: impl FnOnce(Response) -> Option<T>,
) -> (ApiCall, Result<T, ApiError>) {
    let result = match pending.results.into_iter().next().flatten() {
        Some(PartResult::Controller(Response::Refused(error))) => Err(error),
        Some(PartResult::Controller(response)) => expected(response).ok_or_else(late),
        _ => Err(late()),
    };
    (pending.call, result)
}

/// The result for each of `count` entries. An error for the entire request applies to all.
pub(super) fn per_entry<T: Clone>(
    outcome: Result<Vec<Result<T, ApiError>>, ApiError>,
    count: usize,
) -> Vec<Result<T, ApiError>> {
    outcome.unwrap_or_else(|error| vec![Err(error); count])
}

/// The error code and message of a response entry. An error is counted.
pub(super) fn error_fields(
    context: &mut RequestContext,
    call: &ApiCall,
    error: Option<ApiError>,
) -> (i16, Option<Cow<'static, str>>) {
    let Some((code, why)) = error else {
        return (ErrorCode::None.code(), None);
    };
    context.counters.error(call.key, code);
    (code.code(), Some(why.into()))
}

/// Rejects an entire AlterClientQuotas request. Clients match the results by entity, which the
/// generated response omits.
pub(super) fn refuse_quotas(
    call: &ApiCall,
    code: i16,
    w: &mut Writer,
) -> Result<Result<(), EncodeError>, DecodeError> {
    let reader = &mut Reader::of_request(&call.body);
    let request = AlterClientQuotasRequest::decode(reader, call.version)?;
    let mut response = request.refused(call.version, code);
    for (result, entry) in response.entries.iter_mut().zip(request.entries) {
        let entity = entry.entity.into_iter().map(|it| EntityData {
            entity_type: it.entity_type,
            entity_name: it.entity_name,
        });
        result.entity = entity.collect();
    }
    Ok(response.encode(w, call.version))
}

/// Rejects an entire AlterUserScramCredentials request. Clients expect one result per user.
pub(super) fn refuse_users(
    call: &ApiCall,
    code: i16,
    w: &mut Writer,
) -> Result<Result<(), EncodeError>, DecodeError> {
    let reader = &mut Reader::of_request(&call.body);
    let request = AlterUserScramCredentialsRequest::decode(reader, call.version)?;
    let deleted = request.deletions.into_iter().map(|it| it.name);
    let users: BTreeSet<_> = deleted
        .chain(request.upsertions.into_iter().map(|it| it.name))
        .collect_btree();
    let results = users
        .into_iter()
        .map(|user| AlterUserScramCredentialsResult {
            user,
            error_code: code,
            error_message: None,
        });
    let response = AlterUserScramCredentialsResponse {
        throttle_time_ms: 0,
        results: results.collect(),
    };
    Ok(response.encode(w, call.version))
}
