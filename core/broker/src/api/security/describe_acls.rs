//! DescribeAcls: key 29, versions 1 to 3.
//!
//! Returns the ACLs in this node's metadata that a filter selects, grouped by resource pattern.
//! Without an authorizer it returns SECURITY_DISABLED.

use ottla_machine::Now;
use ottla_metadata::acl::{Acl, AclFilter, Acls, PatternType, Permission, ResourceType};
use ottla_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use ottla_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::security_requests::error_fields;
use crate::api::{Access, Api, ApiOutcome, never};
use crate::request::pending_request::ApiCall;
use crate::security::authorization::Operation;
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeAcls,
    advertised: 1,
    first: 1,
    last: 3,
    access: Access::Cluster(Operation::Describe),
    start,
    finish: never,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let request = DescribeAclsRequest::decode(&mut Reader::of_request(&call.body), call.version)?;
    let filter = AclFilter {
        resource_type: ResourceType::from_code(request.resource_type_filter),
        resource_name: request.resource_name_filter.map(String::from),
        pattern_type: PatternType::from_code(request.pattern_type_filter),
        principal: request.principal_filter.map(String::from),
        host: request.host_filter.map(String::from),
        operation: Operation::from_code(request.operation),
        permission: Permission::from_code(request.permission_type),
    };
    let error = match context.authorizer.is_enabled() {
        true => filter
            .check()
            .err()
            .map(|why| (ErrorCode::InvalidRequest, why)),
        false => Some((
            ErrorCode::SecurityDisabled,
            "No Authorizer is configured on the broker",
        )),
    };
    let acls = context.image.acls().clone();
    let resources = error.map_or_else(|| describe(&acls, &filter), |_| Vec::new());
    let error = error.map(|(code, why)| (code, why.to_owned()));
    let (error_code, error_message) = error_fields(context, &call, error);
    let response = DescribeAclsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        resources,
    };
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}

fn describe<'a>(acls: &'a Acls, filter: &AclFilter) -> Vec<DescribeAclsResource<'a>> {
    let mut selected: Vec<&Acl> = acls.matching(filter).map(|(_, acl)| acl).collect();
    selected.sort_unstable();
    let pattern = |acl: &'a Acl| (acl.resource_type, &acl.resource_name, acl.pattern_type);
    let groups = selected.chunk_by(|a, b| pattern(a) == pattern(b));
    let resources = groups.map(|group| {
        let (resource_type, name, pattern_type) = pattern(group[0]);
        let acls = group.iter().map(|acl| AclDescription {
            principal: acl.principal.as_str().into(),
            host: acl.host.as_str().into(),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        });
        DescribeAclsResource {
            resource_type: resource_type.code(),
            resource_name: name.as_str().into(),
            pattern_type: pattern_type.code(),
            acls: acls.collect(),
        }
    });
    resources.collect()
}
