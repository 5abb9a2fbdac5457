//! DeleteAcls: key 31, versions 1 to 3.
//!
//! There is no authorizer: SECURITY_DISABLED for each filter, as for DescribeAcls.

use ottla_machine::Now;
use ottla_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use ottla_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::create_acls::NO_AUTHORIZER;
use super::{Access, Api, ApiOutcome, never};
use crate::auth::Operation;
use crate::pending_request::ApiCall;
use crate::request_context::RequestContext;

pub(super) const API: Api = Api {
    key: ApiKey::DeleteAcls,
    advertised: 1,
    first: 1,
    last: 3,
    access: Access::Cluster(Operation::Alter),
    start,
    finish: never,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = DeleteAclsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let code = ErrorCode::SecurityDisabled;
    let refused = request.filters.iter().map(|_| {
        context.counters.error(call.key, code);
        DeleteAclsFilterResult {
            error_code: code.code(),
            error_message: Some(NO_AUTHORIZER.into()),
            ..DeleteAclsFilterResult::default()
        }
    });
    let response = DeleteAclsResponse {
        filter_results: refused.collect(),
        ..DeleteAclsResponse::default()
    };
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}
