//! Finds another node's cluster with DescribeCluster on its controller listener (KIP-919). A new
//! node returns only itself and no cluster id.

use std::ops::RangeInclusive;

use ottla_machine::NodeId;
use ottla_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use ottla_protocol::{EncodeError, ErrorCode, Reader, Writer};

use crate::log_dirs::boot::cluster_discovery::ClusterReport;

/// The versions that can describe controllers.
pub(super) const VERSIONS: RangeInclusive<i16> = 1..=2;

/// The endpoint type of controllers.
pub(crate) const CONTROLLERS: i8 = 2;

/// Encodes the request.
pub(super) fn write_request(w: &mut Writer, version: i16) -> Result<(), EncodeError> {
    let request = DescribeClusterRequest {
        endpoint_type: CONTROLLERS,
        ..DescribeClusterRequest::default()
    };
    request.encode(w, version)
}

/// Decodes the response. Returns `None` for an error or a malformed response.
pub(super) fn read_response(version: i16, body: &[u8]) -> Option<ClusterReport> {
    let response = DescribeClusterResponse::decode(&mut Reader::new(body), version).ok()?;
    match (
        response.error_code,
        &*response.cluster_id,
        &response.brokers[..],
    ) {
        (code, ..) if code != ErrorCode::None.code() => None,
        (_, "", [own]) => Some(ClusterReport::Unformatted(NodeId(own.broker_id))),
        (_, "", _) => None,
        (_, cluster, _) => Some(ClusterReport::Member(cluster.to_owned())),
    }
}
