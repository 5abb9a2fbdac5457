//! The access rule of an API, and the gate that enforces it before the API starts. Not an API.

use ottla_protocol::messages::{DescribeLogDirsResponse, FetchRequest, refusal};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::rejections;
use super::security_requests::{refuse_quotas, refuse_users};
use crate::network::connection::Reply;
use crate::request::pending_request::ApiCall;
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::RequestContext;

/// The permission that an API requires.
#[derive(Clone, Copy)]
pub(crate) enum Access {
    /// None: the API reveals and changes nothing that ACLs protect.
    Open,
    /// This operation on the cluster. The node that serves the request checks it, which is the
    /// controller for a forwarded one.
    Cluster(Operation),
    /// This function allows or denies the entire request. It runs on every node that the request
    /// passes, with or without an authorizer.
    Request(fn(&mut RequestContext, &ApiCall) -> Result<(), ErrorCode>),
    /// The API checks each resource with the caller's
    /// [`Guard`](crate::security::authorization::Guard).
    PerResource,
}

impl Access {
    /// Returns the error for a request that must not start. `forwards` means that another node will
    /// serve it.
    pub(super) fn check(
        self,
        context: &mut RequestContext,
        call: &ApiCall,
        forwards: bool,
    ) -> Result<(), ErrorCode> {
        match self {
            Access::Open | Access::PerResource => Ok(()),
            // This broker's ACLs may lag behind the controller's.
            Access::Cluster(_) if forwards => Ok(()),
            Access::Cluster(operation) => context.authorize(call, operation, Resource::Cluster),
            Access::Request(check) => check(context, call),
        }
    }
}

/// Builds the response that rejects an entire request with one error.
pub(crate) fn reject(
    context: &mut RequestContext,
    call: &ApiCall,
    error: ErrorCode,
) -> Result<Reply, DecodeError> {
    let (key, code) = (call.key, error.code());
    let mut decoded = Ok(());
    let reply = context.encode(call, |w, version| {
        let written = match key {
            // The quorum reads only the top-level error.
            ApiKey::Fetch if error == ErrorCode::ClusterAuthorizationFailed && version >= 7 => {
                FetchRequest::decode(&mut Reader::of_request(&call.body), version).map(|request| {
                    let mut response = request.refused(version, code);
                    response.error_code = code;
                    response.encode(w, version)
                })
            }
            // Clients of the versions without an error code take an empty list for a denial.
            ApiKey::DescribeLogDirs if version < 3 => {
                Ok(DescribeLogDirsResponse::default().encode(w, version))
            }
            ApiKey::AlterPartitionReassignments => rejections::of_reassignments(call, code, w),
            ApiKey::AlterReplicaLogDirs => rejections::of_log_dir_moves(call, code, w),
            ApiKey::ElectLeaders => rejections::of_elections(call, code, w),
            ApiKey::AlterClientQuotas => refuse_quotas(call, code, w),
            ApiKey::AlterUserScramCredentials => refuse_users(call, code, w),
            _ => refusal::refuse(key, version, &call.body, code, w),
        };
        written.unwrap_or_else(|why| {
            decoded = Err(why);
            Ok(())
        })
    });
    decoded?;
    context.counters.error(key, error);
    Ok(reply)
}
