//! DescribeAcls: key 29, versions 1 to 3.
//!
//! Returns SECURITY_DISABLED, as Kafka does without an authorizer. If this API were not advertised,
//! clients would report that the broker is too old.

use ottla_machine::Now;
use ottla_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::{Access, Api, ApiOutcome, never};
use crate::auth::Operation;
use crate::pending_request::ApiCall;
use crate::request_context::RequestContext;

pub(super) const API: Api = Api {
    key: ApiKey::DescribeAcls,
    advertised: 1,
    first: 1,
    last: 3,
    access: Access::Cluster(Operation::Describe),
    start,
    finish: never,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    DescribeAclsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let code = ErrorCode::SecurityDisabled;
    context.counters.error(call.key, code);
    let response = DescribeAclsResponse {
        error_code: code.code(),
        error_message: Some("No Authorizer is configured on the broker".into()),
        ..DescribeAclsResponse::default()
    };
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}
