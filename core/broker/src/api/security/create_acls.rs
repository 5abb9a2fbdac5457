//! CreateAcls: key 30, versions 1 to 3.
//!
//! Forwarded to the controller, which responds once the ACLs are committed. Creating an ACL that
//! exists succeeds. If the controller has no authorizer, each ACL gets SECURITY_DISABLED.

use ottla_controller::{ApiError, Response, SecurityRequest};
use ottla_machine::Now;
use ottla_metadata::acl::{Acl, PatternType, Permission, ResourceType};
use ottla_protocol::messages::create_acls_response::AclCreationResult;
use ottla_protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::security_requests::{error_fields, outcome, per_entry, submit};
use crate::api::{Access, Api, ApiOutcome};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::CreateAcls,
    advertised: 1,
    first: 1,
    last: 3,
    access: Access::Cluster(Operation::Alter),
    start,
    finish,
};

/// Kafka's error for a change of ACLs on a node without an authorizer.
pub(super) fn no_authorizer() -> ApiError {
    let why = "No Authorizer is configured.";
    (ErrorCode::SecurityDisabled, why.to_owned())
}

fn read(call: &ApiCall) -> Result<Vec<Acl>, DecodeError> {
    let request = CreateAclsRequest::decode(&mut Reader::of_request(&call.body), call.version)?;
    let acls = request.creations.into_iter().map(|it| Acl {
        resource_type: ResourceType::from_code(it.resource_type),
        resource_name: it.resource_name.into_owned(),
        pattern_type: PatternType::from_code(it.resource_pattern_type),
        principal: it.principal.into_owned(),
        host: it.host.into_owned(),
        operation: Operation::from_code(it.operation),
        permission: Permission::from_code(it.permission_type),
    });
    Ok(acls.collect())
}

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let acls = read(&call)?;
    Ok(match context.authorizer.is_enabled() {
        true => submit(context, call, SecurityRequest::CreateAcls(acls)),
        false => ApiOutcome::Now(respond(context, &call, &acls, Err(no_authorizer()))),
    })
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let (call, results) = outcome(pending, |response| match response {
        Response::CreateAcls(results) => Some(results),
        _ => None,
    });
    read(&call).map_or(Reply::Close, |acls| respond(context, &call, &acls, results))
}

fn respond(
    context: &mut RequestContext,
    call: &ApiCall,
    acls: &[Acl],
    results: Result<Vec<Result<(), ApiError>>, ApiError>,
) -> Reply {
    let mut response = CreateAclsResponse::default();
    for (acl, result) in acls.iter().zip(per_entry(results, acls.len())) {
        if result.is_ok() {
            let change = format!("created ACL {acl}");
            context.audit_change(call, Operation::Alter, Resource::Cluster, &change);
        }
        let (error_code, error_message) = error_fields(context, call, result.err());
        response.results.push(AclCreationResult {
            error_code,
            error_message,
        });
    }
    context.encode(call, |w, version| response.encode(w, version))
}
