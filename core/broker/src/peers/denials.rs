//! Detects that another node has denied one of this node's own requests. The callers retry such a
//! request or do without its result, so only this warning tells the operator about the cause.

use std::collections::BTreeSet;

use ottla_machine::{Emit, Endpoint, Level};
use ottla_protocol::messages::{
    CreateTopicsResponse, DescribeConfigsResponse, DescribeLogEndsResponse,
    IncrementalAlterConfigsResponse, ListOffsetsResponse, ProduceResponse, WriteTxnMarkersResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::share_state_codec;

/// The APIs that each peer currently denies.
#[derive(Clone, Debug, Default)]
pub(super) struct Denials(BTreeSet<(Endpoint, ApiKey)>);

impl Denials {
    /// Inspects a response, and warns if the peer has started to deny this API.
    pub fn on_response(
        &mut self,
        peer: &Endpoint,
        key: ApiKey,
        (version, body): (i16, &[u8]),
        fx: &mut impl Emit,
    ) {
        let code = first_error(key, version, &mut Reader::new(body));
        let error = match code.ok().and_then(ErrorCode::from_code) {
            Some(
                error @ (ErrorCode::ClusterAuthorizationFailed
                | ErrorCode::TopicAuthorizationFailed),
            ) => error,
            _ => return self.0.retain(|(at, api)| (*api, at) != (key, peer)),
        };
        if self.0.insert((peer.clone(), key)) {
            let Endpoint { host, port, .. } = peer;
            let text = format!(
                "{host}:{port} denied this node's {key} request: {error}. Add this node's \
                 principal to super.users on every node; the audit log of that node names it"
            );
            fx.note(Level::Warn, text);
        }
    }
}

/// The error code in which a denial of this API shows.
fn first_error(key: ApiKey, version: i16, r: &mut Reader<'_>) -> Result<i16, DecodeError> {
    let code = match key {
        // The forwarding broker reports this one.
        ApiKey::Envelope => None,
        // The authorizer check works despite a denial.
        ApiKey::DescribeAcls => None,
        ApiKey::Vote | ApiKey::BeginQuorumEpoch | ApiKey::EndQuorumEpoch => Some(r.i16()?),
        ApiKey::Fetch => return fetch_error(version, r),
        ApiKey::CreateTopics => {
            let topics = CreateTopicsResponse::decode(r, version)?.topics;
            topics.first().map(|it| it.error_code)
        }
        ApiKey::DescribeConfigs => {
            let results = DescribeConfigsResponse::decode(r, version)?.results;
            results.first().map(|it| it.error_code)
        }
        ApiKey::DescribeLogEnds => {
            let topics = DescribeLogEndsResponse::decode(r, version)?.topics;
            let mut partitions = topics.iter().flat_map(|it| &it.partitions);
            partitions.next().map(|it| it.error_code)
        }
        ApiKey::IncrementalAlterConfigs => {
            let responses = IncrementalAlterConfigsResponse::decode(r, version)?.responses;
            responses.first().map(|it| it.error_code)
        }
        ApiKey::ListOffsets => {
            let topics = ListOffsetsResponse::decode(r, version)?.topics;
            let mut codes = topics.iter().flat_map(|it| &it.partitions);
            let denied = ErrorCode::TopicAuthorizationFailed.code();
            codes.any(|it| it.error_code == denied).then_some(denied)
        }
        ApiKey::WriteTxnMarkers => {
            let markers = WriteTxnMarkersResponse::decode(r, version)?.markers;
            let topics = markers.iter().flat_map(|it| &it.topics);
            let mut partitions = topics.flat_map(|it| &it.partitions);
            partitions.next().map(|it| it.error_code)
        }
        ApiKey::Produce => {
            let topics = ProduceResponse::decode(r, version)?.responses;
            let mut partitions = topics.iter().flat_map(|it| &it.partition_responses);
            partitions.next().map(|it| it.error_code)
        }
        _ if share_state_codec::is_api(key) => {
            let responses = share_state_codec::decode_response(key, r, version)?;
            responses.first().map(|(_, it)| it.error().code())
        }
        // All other responses between nodes start with the throttle time and the error.
        _ => Some(r.i32().and_then(|_| r.i16())?),
    };
    Ok(code.unwrap_or(0))
}

/// The top-level error of a fetch, or else that of its first partition: a follower is denied all
/// partitions or none. Replication is too busy to decode each response twice.
fn fetch_error(version: i16, r: &mut Reader<'_>) -> Result<i16, DecodeError> {
    const FIRST_WITH_TOPIC_IDS: i16 = 13;
    let (_throttle, error, _session) = (r.i32()?, r.i16()?, r.i32()?);
    // A compact array's length is one more than the number of its elements.
    if error != 0 || version < FIRST_WITH_TOPIC_IDS || r.uvarint()? < 2 {
        return Ok(error);
    }
    let (_topic, partitions) = (r.uuid()?, r.uvarint()?);
    match partitions {
        0 | 1 => Ok(0),
        _ => r.i32().and_then(|_| r.i16()),
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::{Effect, Effects};
    use ottla_protocol::data;
    use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    use ottla_protocol::messages::*;

    use super::*;
    use crate::Broker;

    const DENIED: i16 = 31;

    #[test]
    fn denial_is_found_in_each_kind_of_response() {
        macro_rules! check {
            ($($key:ident $request:expr),*) => {$(
                let version = *ottla_protocol::versions(ApiKey::$key).end();
                let body = data(|w| $request.refused(version, DENIED).encode(w, version));
                let body = body.expect("a response");
                let found = first_error(ApiKey::$key, version, &mut Reader::new(&body));
                assert_eq!(found.ok(), Some(DENIED), "{}", ApiKey::$key);
            )*};
        }
        let fetch = FetchRequest {
            topics: vec![FetchTopic {
                partitions: [FetchPartition::default()].into(),
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        check!(
            Fetch fetch,
            Vote VoteRequest::default(),
            BeginQuorumEpoch BeginQuorumEpochRequest::default(),
            EndQuorumEpoch EndQuorumEpochRequest::default(),
            FetchSnapshot FetchSnapshotRequest::default(),
            AddRaftVoter AddRaftVoterRequest::default(),
            RemoveRaftVoter RemoveRaftVoterRequest::default(),
            UpdateRaftVoter UpdateRaftVoterRequest::default(),
            DescribeCluster DescribeClusterRequest::default(),
            BrokerRegistration BrokerRegistrationRequest::default(),
            BrokerHeartbeat BrokerHeartbeatRequest::default(),
            ControllerRegistration ControllerRegistrationRequest::default(),
            AlterPartition AlterPartitionRequest::default(),
            AllocateProducerIds AllocateProducerIdsRequest::default(),
            AssignReplicasToDirs AssignReplicasToDirsRequest::default(),
            AddPartitionsToTxn AddPartitionsToTxnRequest::default()
        );
    }

    #[test]
    fn denial_is_logged_once_until_a_request_succeeds() {
        let (mut denials, mut fx) = (Denials::default(), Effects::<Broker>::new());
        let peer = Endpoint {
            host: "one".into(),
            port: 9093,
        };
        for code in [0, DENIED, DENIED, 0, DENIED] {
            denials.on_response(&peer, ApiKey::Vote, (2, &code.to_be_bytes()), &mut fx);
        }
        let notes = fx.drain().filter(|it| matches!(it, Effect::Note(_)));
        assert_eq!(notes.count(), 2);
    }
}
