//! Finds out whether a controller has an authorizer. Without one, it responds to DescribeAcls with
//! SECURITY_DISABLED.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_channel::Failure;
use ottla_metadata::acl::{Operation, PatternType, Permission, ResourceType};
use ottla_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use ottla_protocol::{EncodeError, ErrorCode, Reader, Writer};

pub(super) const VERSIONS: RangeInclusive<i16> = 1..=3;

/// Encodes a filter that matches no ACL.
pub(super) fn write_request(w: &mut Writer, version: i16) -> Result<(), EncodeError> {
    let request = DescribeAclsRequest {
        resource_type_filter: ResourceType::Cluster.code(),
        resource_name_filter: Some("none".into()),
        pattern_type_filter: PatternType::Literal.code(),
        principal_filter: None,
        host_filter: None,
        operation: Operation::Any.code(),
        permission_type: Permission::Any.code(),
    };
    request.encode(w, version)
}

/// Whether the controller has an authorizer, or `None` if the request has failed.
pub(super) fn read_result(result: Result<(i16, Bytes), Failure>) -> Option<bool> {
    match result {
        Ok((version, body)) => {
            let response = DescribeAclsResponse::decode(&mut Reader::new(&body), version).ok()?;
            // A denial of this node proves an authorizer too.
            let proofs = [ErrorCode::None, ErrorCode::ClusterAuthorizationFailed];
            Some(proofs.map(ErrorCode::code).contains(&response.error_code))
        }
        Err(Failure::Unsupported { .. }) => Some(false),
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::data;

    use super::*;

    #[test]
    fn only_success_or_a_denial_proves_an_authorizer() {
        for (error, expected) in [
            (ErrorCode::None, true),
            (ErrorCode::ClusterAuthorizationFailed, true),
            (ErrorCode::SecurityDisabled, false),
            (ErrorCode::UnknownServerError, false),
        ] {
            let response = DescribeAclsRequest::default().refused(3, error.code());
            let body = data(|w| response.encode(w, 3)).expect("a response");
            assert_eq!(read_result(Ok((3, body))), Some(expected), "{error}");
        }
        assert_eq!(read_result(Err(Failure::Disconnected)), None);
    }
}
