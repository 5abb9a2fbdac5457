//! Converts voter changes to and from Kafka's AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter
//! (KIP-853).

use std::borrow::Cow;

use ottla_machine::{LeaderEpoch, NodeId};
use ottla_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
    UpdateRaftVoterRequest, UpdateRaftVoterResponse, add_raft_voter_request as add,
    update_raft_voter_request as update, update_raft_voter_response as updated,
};
use ottla_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, Reader, Writer};
use ottla_quorum::{
    KRAFT_VERSION, PeerRequest, PeerResponse, ReplicaKey, ResponseBody, VoterEndpoint,
};

use super::raft_request::{DecodedRaftRequest, decoded, endpoint};

/// The timeout in this node's voter change requests. The leader usually responds sooner.
pub(super) const TIMEOUT_MS: i32 = 5_000;

/// Encodes a request.
pub(super) fn write_request(
    request: &PeerRequest,
    cluster_id: Option<Cow<'_, str>>,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    match request {
        PeerRequest::AddVoter {
            voter,
            endpoints,
            when_committed,
        } => {
            let request = AddRaftVoterRequest {
                cluster_id,
                timeout_ms: TIMEOUT_MS,
                voter_id: voter.id.0,
                voter_directory_id: voter.directory_id,
                listeners: (endpoints.iter())
                    .map(|at| add::Listener {
                        name: (&*at.name).into(),
                        host: (&*at.host).into(),
                        port: at.port,
                    })
                    .collect(),
                // Version 0, the only one of Kafka 4.1 and older, always waits for the commit.
                ack_when_committed: *when_committed || version == 0,
            };
            request.encode(w, version)
        }
        PeerRequest::RemoveVoter { voter } => {
            let request = RemoveRaftVoterRequest {
                cluster_id,
                voter_id: voter.id.0,
                voter_directory_id: voter.directory_id,
            };
            request.encode(w, version)
        }
        PeerRequest::UpdateVoter {
            voter,
            epoch,
            endpoints,
        } => {
            let request = UpdateRaftVoterRequest {
                cluster_id,
                current_leader_epoch: epoch.0,
                voter_id: voter.id.0,
                voter_directory_id: voter.directory_id,
                listeners: (endpoints.iter())
                    .map(|at| update::Listener {
                        name: (&*at.name).into(),
                        host: (&*at.host).into(),
                        port: at.port,
                    })
                    .collect(),
                kraft_version_feature: update::KRaftVersionFeature {
                    min_supported_version: 0,
                    max_supported_version: KRAFT_VERSION,
                },
            };
            request.encode(w, version)
        }
        other => unreachable!("{other:?} is not a voter change"),
    }
}

/// Decodes a request.
pub(super) fn read_request(
    key: ApiKey,
    version: i16,
    r: &mut Reader<'_>,
) -> Result<DecodedRaftRequest, DecodeError> {
    let voter = |id, directory_id| ReplicaKey {
        id: NodeId(id),
        directory_id,
    };
    Ok(match key {
        ApiKey::AddRaftVoter => {
            let request = AddRaftVoterRequest::decode(r, version)?;
            let endpoints = request.listeners.iter();
            let endpoints: Vec<VoterEndpoint> = endpoints
                .map(|at| endpoint(&at.name, &at.host, at.port))
                .collect();
            let converted = PeerRequest::AddVoter {
                voter: voter(request.voter_id, request.voter_directory_id),
                endpoints,
                when_committed: request.ack_when_committed,
            };
            decoded(request.cluster_id, Some(converted))
        }
        ApiKey::RemoveRaftVoter => {
            let request = RemoveRaftVoterRequest::decode(r, version)?;
            let voter = voter(request.voter_id, request.voter_directory_id);
            decoded(request.cluster_id, Some(PeerRequest::RemoveVoter { voter }))
        }
        _ => {
            let request = UpdateRaftVoterRequest::decode(r, version)?;
            let endpoints = request.listeners.iter();
            let converted = PeerRequest::UpdateVoter {
                voter: voter(request.voter_id, request.voter_directory_id),
                epoch: LeaderEpoch(request.current_leader_epoch),
                endpoints: endpoints
                    .map(|at| endpoint(&at.name, &at.host, at.port))
                    .collect(),
            };
            decoded(request.cluster_id, Some(converted))
        }
    })
}

/// Encodes a response.
pub(super) fn write_response(
    key: ApiKey,
    response: &PeerResponse,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let error_code = response.error.code();
    let why = match &response.body {
        ResponseBody::Rejected(why) => Some(Cow::Borrowed(why.as_str())),
        _ if response.error == ErrorCode::BrokerNotAvailable => Some(
            "this node's quorum is closed to other nodes: configure a controller listener with \
             listeners and controller.listener.names"
                .into(),
        ),
        _ => None,
    };
    match key {
        ApiKey::AddRaftVoter => AddRaftVoterResponse {
            error_code,
            error_message: why,
            ..AddRaftVoterResponse::default()
        }
        .encode(w, version),
        ApiKey::RemoveRaftVoter => RemoveRaftVoterResponse {
            error_code,
            error_message: why,
            ..RemoveRaftVoterResponse::default()
        }
        .encode(w, version),
        _ => {
            let at = response.leader_endpoint.as_ref();
            let leader = response.leader.zip(at);
            let current_leader = leader.map(|(id, at)| updated::CurrentLeader {
                leader_id: id.0,
                leader_epoch: response.epoch.0,
                host: (&*at.host).into(),
                port: at.port.into(),
            });
            UpdateRaftVoterResponse {
                error_code,
                current_leader: current_leader.unwrap_or_default(),
                ..UpdateRaftVoterResponse::default()
            }
            .encode(w, version)
        }
    }
}

/// Decodes a response, of which only the error code matters.
pub(super) fn read_response(
    key: ApiKey,
    version: i16,
    r: &mut Reader<'_>,
) -> Result<PeerResponse, DecodeError> {
    let error_code = match key {
        ApiKey::AddRaftVoter => AddRaftVoterResponse::decode(r, version)?.error_code,
        ApiKey::RemoveRaftVoter => RemoveRaftVoterResponse::decode(r, version)?.error_code,
        _ => UpdateRaftVoterResponse::decode(r, version)?.error_code,
    };
    let error = ErrorCode::from_code(error_code).unwrap_or(ErrorCode::UnknownServerError);
    Ok(PeerResponse::refusal(error))
}
