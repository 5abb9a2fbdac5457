//! A query of the [lease](crate::health::lease) on the wire: DescribeCluster on the inter-broker
//! listener, which lists the brokers that are not fenced.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_channel::Failure;
use ottla_machine::NodeId;
use ottla_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use ottla_protocol::{EncodeError, ErrorCode, Reader, Writer};

use crate::health::lease::Standing;

pub(super) const VERSIONS: RangeInclusive<i16> = 0..=2;

/// Asks `witness` whether it lists the broker `about`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StandingQuery {
    pub witness: NodeId,
    pub about: NodeId,
}

pub(super) fn write_request(w: &mut Writer, version: i16) -> Result<(), EncodeError> {
    DescribeClusterRequest::default().encode(w, version)
}

pub(super) fn read_result(
    query: StandingQuery,
    cluster_id: &str,
    result: Result<(i16, Bytes), Failure>,
) -> Standing {
    let (version, body) = match result {
        Ok(response) => response,
        Err(Failure::Refused) => return Standing::NotRunning,
        Err(Failure::Disconnected | Failure::TimedOut | Failure::QueueFull) => {
            return Standing::Unknown;
        }
        Err(Failure::Tls(failure)) if failure.is_transient() => return Standing::Unknown,
        // The network works, so a mistake in the security settings must not cost the clients.
        Err(_) => return Standing::Live,
    };
    match DescribeClusterResponse::decode(&mut Reader::new(&body), version) {
        Ok(it) if it.error_code != ErrorCode::None.code() => Standing::Live,
        Ok(it) if &*it.cluster_id != cluster_id => Standing::Unknown,
        Ok(it) if it.brokers.iter().any(|it| it.broker_id == query.about.0) => Standing::Live,
        Ok(_) => Standing::Fenced,
        Err(_) => Standing::Unknown,
    }
}
