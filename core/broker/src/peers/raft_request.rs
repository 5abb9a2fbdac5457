//! The result of decoding a quorum request, shared by `raft` and `voters`.

use std::borrow::Cow;

use ottla_quorum::{PeerRequest, VoterEndpoint};

/// A decoded quorum request.
pub(crate) struct DecodedRaftRequest {
    /// The sender's cluster id, if the request has one.
    pub cluster_id: Option<String>,
    /// The request, or `None` if it is not for the metadata partition.
    pub request: Option<PeerRequest>,
}

pub(super) fn decoded(
    cluster_id: Option<Cow<'_, str>>,
    request: Option<PeerRequest>,
) -> DecodedRaftRequest {
    DecodedRaftRequest {
        cluster_id: cluster_id.map(Cow::into_owned),
        request,
    }
}

pub(super) fn endpoint(name: &str, host: &str, port: u16) -> VoterEndpoint {
    VoterEndpoint {
        name: name.to_owned(),
        host: host.to_owned(),
        port,
    }
}
