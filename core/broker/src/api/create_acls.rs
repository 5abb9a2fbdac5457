//! CreateAcls: key 30, versions 1 to 3.
//!
//! There is no authorizer: SECURITY_DISABLED for each, as for DescribeAcls.

use ottla_machine::Now;
use ottla_protocol::messages::create_acls_response::AclCreationResult;
use ottla_protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::{Access, Api, ApiOutcome, never};
use crate::auth::Operation;
use crate::pending_request::ApiCall;
use crate::request_context::RequestContext;

pub(super) const API: Api = Api {
    key: ApiKey::CreateAcls,
    advertised: 1,
    first: 1,
    last: 3,
    access: Access::Cluster(Operation::Alter),
    start,
    finish: never,
};

/// The same message as in Kafka.
pub(super) const NO_AUTHORIZER: &str = "No Authorizer is configured.";

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = CreateAclsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let code = ErrorCode::SecurityDisabled;
    let refused = request.creations.iter().map(|_| {
        context.counters.error(call.key, code);
        AclCreationResult {
            error_code: code.code(),
            error_message: Some(NO_AUTHORIZER.into()),
        }
    });
    let response = CreateAclsResponse {
        results: refused.collect(),
        ..CreateAclsResponse::default()
    };
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}
