//! Classifies a request by its first bytes, before memory is reserved for the rest.
//!
//! Nodes may share a listener with clients. A node is therefore recognized by its client id or by a
//! request that only nodes send, and the caller must then check ClusterAction.

use ottla_protocol::ApiKey;

use crate::health::failure_detector::PROBE_CLIENT;
use crate::limits;

/// The client ids of Ottla's and Kafka's brokers, up to the node id.
const NODE_CLIENT_IDS: [&str; 3] = [
    "broker-",
    "AddPartitionsManager-client-",
    "Persister-client-",
];

/// Selects a request's memory pool. A request never waits for one of an earlier class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestClass {
    Produce,
    /// Any other request of a client.
    Client,
    /// Any other request of a node.
    Node,
}

/// The start of a frame, without its length prefix.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestHead<'a>(pub &'a [u8]);

impl RequestHead<'_> {
    fn i16_at(self, at: usize) -> Option<i16> {
        Some(i16::from_be_bytes(*self.0.get(at..)?.first_chunk()?))
    }

    pub fn key(self) -> Option<ApiKey> {
        ApiKey::from_i16(self.i16_at(0)?)
    }

    /// Whether the sender presents itself as a node.
    pub fn claims_node(self) -> bool {
        let (Some(key), Some(version), Some(id_length)) =
            (self.key(), self.i16_at(2), self.i16_at(8))
        else {
            return false;
        };
        let id_end = 10 + usize::try_from(id_length).unwrap_or(0);
        let is_node_request = match key {
            // From version 15 on, the replica id is at the end of the request.
            ApiKey::Fetch if version < 15 => {
                let body = id_end + usize::from(key.first_flexible() <= version);
                self.i16_at(body).is_some_and(|replica_id| 0 <= replica_id)
            }
            ApiKey::AddPartitionsToTxn => 4 <= version,
            _ => is_node_api(key),
        };
        is_node_request || self.0.get(10..id_end).is_some_and(is_node_client_id)
    }

    /// Whether the request keeps a client's session or writes going, and has a small response.
    pub fn has_small_response(self) -> bool {
        use ApiKey::*;
        self.key().is_some_and(|key| match key {
            ApiVersions | SaslHandshake | SaslAuthenticate => true,
            Produce | InitProducerId | AddOffsetsToTxn | TxnOffsetCommit | EndTxn => true,
            JoinGroup | SyncGroup | Heartbeat | OffsetCommit | ShareAcknowledge => true,
            ConsumerGroupHeartbeat | ShareGroupHeartbeat | StreamsGroupHeartbeat => true,
            // These responses grow with their requests. A ShareFetch has acknowledgements, and
            // reads no records while the response pool is full.
            FindCoordinator | AddPartitionsToTxn | LeaveGroup | ShareFetch => self.is_brief(),
            _ => false,
        })
    }

    /// Whether a complete request is small and no Fetch, like most Metadata and admin requests.
    pub fn is_brief(self) -> bool {
        self.0.len() <= limits::SMALL_FRAME.most() && self.key() != Some(ApiKey::Fetch)
    }
}

/// Whether a client listener serves this API for other nodes only.
pub(crate) fn is_node_api(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::WriteTxnMarkers
            | ApiKey::DescribeLogEnds
            | ApiKey::InitializeShareGroupState
            | ApiKey::ReadShareGroupState
            | ApiKey::WriteShareGroupState
            | ApiKey::DeleteShareGroupState
            | ApiKey::ReadShareGroupStateSummary
    )
}

fn is_node_client_id(id: &[u8]) -> bool {
    let rest = |prefix: &&str| id.strip_prefix(prefix.as_bytes())?.first();
    let mut rests = NODE_CLIENT_IDS.iter().filter_map(rest);
    rests.any(u8::is_ascii_digit) || id == PROBE_CLIENT.as_bytes()
}
