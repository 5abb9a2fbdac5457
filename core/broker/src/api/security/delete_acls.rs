//! DeleteAcls: key 31, versions 1 to 3.
//!
//! Forwarded to the controller, which returns the deleted ACLs once their removal is committed. If
//! the controller has no authorizer, each filter gets SECURITY_DISABLED.

use ottla_controller::{ApiError, DeletedAcls, Response, SecurityRequest};
use ottla_machine::Now;
use ottla_metadata::acl::{Acl, AclFilter, PatternType, Permission, ResourceType};
use ottla_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use ottla_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use ottla_protocol::{ApiKey, DecodeError, Reader};

use super::create_acls::no_authorizer;
use crate::api::security_requests::{error_fields, outcome, per_entry, submit};
use crate::api::{Access, Api, ApiOutcome};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DeleteAcls,
    advertised: 1,
    first: 1,
    last: 3,
    access: Access::Cluster(Operation::Alter),
    start,
    finish,
};

fn read(call: &ApiCall) -> Result<Vec<AclFilter>, DecodeError> {
    let request = DeleteAclsRequest::decode(&mut Reader::of_request(&call.body), call.version)?;
    let filters = request.filters.into_iter().map(|it| AclFilter {
        resource_type: ResourceType::from_code(it.resource_type_filter),
        resource_name: it.resource_name_filter.map(String::from),
        pattern_type: PatternType::from_code(it.pattern_type_filter),
        principal: it.principal_filter.map(String::from),
        host: it.host_filter.map(String::from),
        operation: Operation::from_code(it.operation),
        permission: Permission::from_code(it.permission_type),
    });
    Ok(filters.collect())
}

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let filters = read(&call)?;
    Ok(match context.authorizer.is_enabled() {
        true => submit(context, call, SecurityRequest::DeleteAcls(filters)),
        false => ApiOutcome::Now(respond(context, &call, filters.len(), Err(no_authorizer()))),
    })
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let (call, results) = outcome(pending, |response| match response {
        Response::DeleteAcls(results) => Some(results),
        _ => None,
    });
    read(&call).map_or(Reply::Close, |filters| {
        respond(context, &call, filters.len(), results)
    })
}

fn respond(
    context: &mut RequestContext,
    call: &ApiCall,
    filters: usize,
    results: Result<Vec<DeletedAcls>, ApiError>,
) -> Reply {
    let mut response = DeleteAclsResponse::default();
    for result in per_entry(results, filters) {
        let (error_code, error_message) =
            error_fields(context, call, result.as_ref().err().cloned());
        let deleted = result.unwrap_or_default();
        for acl in &deleted {
            let change = format!("deleted ACL {acl}");
            context.audit_change(call, Operation::Alter, Resource::Cluster, &change);
        }
        response.filter_results.push(DeleteAclsFilterResult {
            error_code,
            error_message,
            matching_acls: deleted.into_iter().map(describe).collect(),
        });
    }
    context.encode(call, |w, version| response.encode(w, version))
}

fn describe(acl: Acl) -> DeleteAclsMatchingAcl<'static> {
    DeleteAclsMatchingAcl {
        error_code: 0,
        error_message: None,
        resource_type: acl.resource_type.code(),
        resource_name: acl.resource_name.into(),
        pattern_type: acl.pattern_type.code(),
        principal: acl.principal.into(),
        host: acl.host.into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}
