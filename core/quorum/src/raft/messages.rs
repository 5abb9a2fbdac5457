//! Unframed quorum messages: Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch and FetchSnapshot for
//! the metadata partition, and voter changes. The broker converts them to and from Kafka's
//! messages, adds the cluster id, and rejects other clusters.
//!
//! Each [`QuorumEvent::SendRequest`](crate::QuorumEvent::SendRequest) gets exactly one
//! `Quorum::on_response` with its number, in any order. Each `Quorum::on_request` gets exactly one
//! [`QuorumEvent::SendResponse`](crate::QuorumEvent::SendResponse) with its ticket, in the same
//! call or later.

use bytes::Bytes;
use ottla_machine::{Endpoint, LeaderEpoch, NodeId, Offset};
use ottla_protocol::{ErrorCode, Uuid};

use crate::{SnapshotId, VoterEndpoint};

/// The destination of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    /// The node id; `None` for an unidentified entry of `controller.quorum.bootstrap.servers`.
    pub id: Option<NodeId>,
    /// The address of its controller listener.
    pub endpoint: Endpoint,
}

/// A replica of the metadata log. A node with a wiped disk is a different replica (KIP-853).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaKey {
    /// The node id; -1 on the wire if unspecified.
    pub id: NodeId,
    /// Its metadata directory's id; [`Uuid::ZERO`] when it is not known, as in a static quorum.
    pub directory_id: Uuid,
}

impl ReplicaKey {
    /// The sender of a fetch that only reads: the leader does not count it as progress.
    pub const ANONYMOUS: ReplicaKey = ReplicaKey {
        id: NodeId(-1),
        directory_id: Uuid::ZERO,
    };

    /// Whether it names no node.
    pub fn is_anonymous(&self) -> bool {
        self.id.0 < 0
    }
}

/// A request to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerRequest {
    /// Vote, version 2.
    Vote {
        /// The voter.
        voter: ReplicaKey,
        /// The candidate.
        candidate: ReplicaKey,
        /// The candidate's epoch. A pre-vote carries the current epoch.
        epoch: LeaderEpoch,
        /// `LastOffsetEpoch`: the epoch of its last record.
        last_epoch: LeaderEpoch,
        /// `LastOffset`: the offset after its last record.
        end_offset: Offset,
        /// Whether this is a pre-vote (KIP-996).
        pre_vote: bool,
    },
    /// BeginQuorumEpoch, version 1: the sender leads.
    BeginQuorumEpoch {
        /// The recipient.
        voter: ReplicaKey,
        /// The leader.
        leader: NodeId,
        /// The leader's epoch.
        epoch: LeaderEpoch,
        /// The leader's endpoints.
        endpoints: Vec<VoterEndpoint>,
    },
    /// EndQuorumEpoch, version 1: the sender has resigned.
    EndQuorumEpoch {
        /// The resigning leader.
        leader: NodeId,
        /// The epoch that it led.
        epoch: LeaderEpoch,
        /// The preferred successors, best first.
        preferred_candidates: Vec<ReplicaKey>,
        /// The sender's endpoints.
        endpoints: Vec<VoterEndpoint>,
    },
    /// Fetch, version 18, of this partition alone and without a session.
    Fetch {
        /// The fetcher: `ReplicaState` and `ReplicaDirectoryId`.
        replica: ReplicaKey,
        /// `CurrentLeaderEpoch`.
        epoch: LeaderEpoch,
        /// `FetchOffset`: all lower offsets are durable on the fetcher.
        offset: Offset,
        /// `LastFetchedEpoch`: the epoch of the preceding record, or [`LeaderEpoch::NONE`].
        last_fetched_epoch: LeaderEpoch,
        /// The fetcher's high watermark; `None` before version 18.
        high_watermark: Option<Offset>,
        /// The maximum wait for new data, in milliseconds.
        max_wait_ms: i32,
        /// The size limit of the response. The first batch may exceed it.
        max_bytes: i32,
    },
    /// FetchSnapshot, version 1.
    FetchSnapshot {
        /// The fetcher.
        replica: ReplicaKey,
        /// `CurrentLeaderEpoch`.
        epoch: LeaderEpoch,
        /// The snapshot to fetch.
        snapshot: SnapshotId,
        /// The byte position to read from.
        position: u64,
        /// The size limit of the response.
        max_bytes: i32,
    },
    /// AddRaftVoter, version 1.
    AddVoter {
        /// The voter to add.
        voter: ReplicaKey,
        /// The voter's endpoints.
        endpoints: Vec<VoterEndpoint>,
        /// Whether the response waits for the commit.
        when_committed: bool,
    },
    /// RemoveRaftVoter, version 0.
    RemoveVoter {
        /// The voter to remove.
        voter: ReplicaKey,
    },
    /// UpdateRaftVoter, version 0.
    UpdateVoter {
        /// The voter to update.
        voter: ReplicaKey,
        /// `CurrentLeaderEpoch`.
        epoch: LeaderEpoch,
        /// The voter's new endpoints.
        endpoints: Vec<VoterEndpoint>,
    },
}

/// The response to a [`PeerRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerResponse {
    /// The top-level error if set, otherwise the partition's.
    pub error: ErrorCode,
    /// The leader known to the responder.
    pub leader: Option<NodeId>,
    /// `LeaderEpoch`: the responder's epoch, or [`LeaderEpoch::NONE`] if the message omits it.
    pub epoch: LeaderEpoch,
    /// `NodeEndpoints`: the leader's address on this node's first controller listener.
    pub leader_endpoint: Option<Endpoint>,
    /// The API-specific fields.
    pub body: ResponseBody,
}

/// The API-specific part of a response. Any error response may hold [`ResponseBody::Empty`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResponseBody {
    /// The response to BeginQuorumEpoch, EndQuorumEpoch or an accepted voter change.
    Empty,
    /// A rejected voter change, with an error message.
    Rejected(String),
    /// A Vote response.
    Vote {
        /// `VoteGranted`.
        granted: bool,
    },
    /// A Fetch response. At most one of `diverging` and `snapshot` is set, and then there are no
    /// records.
    Fetch {
        /// `DivergingEpoch`: where the fetcher's log diverges.
        diverging: Option<(LeaderEpoch, Offset)>,
        /// `SnapshotId`: the requested offset exists only in this snapshot.
        snapshot: Option<SnapshotId>,
        /// The leader's high watermark, or -1 if it does not know it yet.
        high_watermark: Offset,
        /// The leader's log start offset.
        log_start: Offset,
        /// Complete batches.
        records: Bytes,
    },
    /// A FetchSnapshot response.
    FetchSnapshot {
        /// The snapshot.
        snapshot: SnapshotId,
        /// The size of the snapshot file.
        size: u64,
        /// The position of `bytes` in the file.
        position: u64,
        /// `UnalignedRecords`.
        bytes: Bytes,
    },
}

/// No response: the connection was refused or broke, the request timed out, or the response was
/// malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreachable;

impl PeerResponse {
    /// A response with only an error.
    pub fn refusal(error: ErrorCode) -> PeerResponse {
        PeerResponse {
            error,
            leader: None,
            epoch: LeaderEpoch::NONE,
            leader_endpoint: None,
            body: ResponseBody::Empty,
        }
    }
}
