//! The quorum's APIs on the controller listener: Vote (52, versions 0 to 2), BeginQuorumEpoch (53,
//! 0 and 1), EndQuorumEpoch (54, 0 and 1), FetchSnapshot (59, 0 and 1), Fetch of the metadata
//! partition (1, 12 to 18) and UpdateRaftVoter (82, 0). Clients may also change the voters with
//! AddRaftVoter (80, 0 and 1) and RemoveRaftVoter (81, 0).
//!
//! Requests go to the quorum unchanged and wait for its response; a fetch waits for new data. A
//! node of another cluster gets INCONSISTENT_CLUSTER_ID, and any other partition gets
//! UNKNOWN_TOPIC_OR_PARTITION. A response has the leader's address on the request's listener.
//!
//! Version notes: see `peers/raft`.

use ottla_machine::Now;
use ottla_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_quorum::PeerResponse;

use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::peers::raft;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const VOTE: Api = api(ApiKey::Vote, 0, 2);
pub(in crate::api) const BEGIN_QUORUM_EPOCH: Api = api(ApiKey::BeginQuorumEpoch, 0, 1);
pub(in crate::api) const END_QUORUM_EPOCH: Api = api(ApiKey::EndQuorumEpoch, 0, 1);
pub(in crate::api) const FETCH: Api = api(ApiKey::Fetch, 4, 18);
pub(in crate::api) const ADD_RAFT_VOTER: Api = api(ApiKey::AddRaftVoter, 0, 1);
pub(in crate::api) const REMOVE_RAFT_VOTER: Api = api(ApiKey::RemoveRaftVoter, 0, 0);
pub(in crate::api) const UPDATE_RAFT_VOTER: Api = api(ApiKey::UpdateRaftVoter, 0, 0);
pub(in crate::api) const FETCH_SNAPSHOT: Api = api(ApiKey::FetchSnapshot, 0, 1);

const fn api(key: ApiKey, first: i16, last: i16) -> Api {
    let operation = match key {
        ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => Operation::Alter,
        _ => Operation::ClusterAction,
    };
    Api {
        key,
        advertised: first,
        first,
        last,
        access: Access::Cluster(operation),
        start,
        finish,
    }
}

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let requested = raft::read_request(call.key, call.version, &call.body)?;
    let pending = context.pending.open(call, None);
    // A node that does not know its cluster id yet cannot report a mismatch.
    let same = |id: &String| context.cluster_id.is_empty() || **id == *context.cluster_id;
    let refused = if !requested.cluster_id.as_ref().is_none_or(same) {
        Some(ErrorCode::InconsistentClusterId)
    } else if requested.request.is_none() {
        Some(ErrorCode::UnknownTopicOrPartition)
    } else {
        None
    };
    match (refused, requested.request) {
        (None, Some(request)) => {
            let ticket = context.pending.expect(pending);
            context.raft.push_back((ticket, request));
        }
        (error, _) => {
            let error = error.unwrap_or(ErrorCode::InvalidRequest);
            let refusal = PartResult::Raft(Box::new(PeerResponse::refusal(error)));
            context.pending.settle(pending, refusal);
        }
    }
    Ok(when_complete(context, now, pending))
}

/// Describes a request that changes the voters, for the audit log.
fn voter_change(call: &ApiCall) -> Option<String> {
    let reader = &mut Reader::of_request(&call.body);
    let (verb, id) = match call.key {
        ApiKey::AddRaftVoter => (
            "added",
            AddRaftVoterRequest::decode(reader, call.version)
                .ok()?
                .voter_id,
        ),
        ApiKey::RemoveRaftVoter => (
            "removed",
            RemoveRaftVoterRequest::decode(reader, call.version)
                .ok()?
                .voter_id,
        ),
        _ => return None,
    };
    Some(format!("{verb} voter {id}"))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let mut response = match results.into_iter().next().flatten() {
        Some(PartResult::Raft(response)) => *response,
        _ => PeerResponse::refusal(ErrorCode::RequestTimedOut),
    };
    if (context.config.other_controller_listener(call.listener)).is_some() {
        // The sender connects to this address with the protocol of the listener that it used.
        let endpoint = |id| cluster::controller_endpoint(context, call.listener, id);
        response.leader_endpoint = response.leader.and_then(endpoint);
    }
    if let Some(change) = voter_change(&call).filter(|_| response.error == ErrorCode::None) {
        context.audit_change(&call, Operation::Alter, Resource::Cluster, &change);
    }
    context.encode(&call, |w, version| {
        raft::write_response(call.key, &response, w, version)
    })
}
