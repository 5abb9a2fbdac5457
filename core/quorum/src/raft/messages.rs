//! What the quorum's nodes say to each other: Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch and FetchSnapshot of the metadata partition, and what
//! they and administrators want of its voters, without their frames. The broker turns these into Kafka's messages and back, adds the cluster's id and refuses another cluster's.
//!
//! An [`QuorumEvent::Ask`](crate::QuorumEvent::Ask) is answered by exactly one `Quorum::on_response` with its number, in any order; a
//! `Quorum::on_request` by exactly one [`QuorumEvent::Answer`](crate::QuorumEvent::Answer) with its ticket, in the same call or later.

use bytes::Bytes;
use ottla_machine::{Endpoint, LeaderEpoch, NodeId, Offset};
use ottla_protocol::{ErrorCode, Uuid};

use crate::{SnapshotId, VoterEndpoint};

/// Where a request goes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    /// Which node. `None`: one of `controller.quorum.bootstrap.servers`, of which nobody knows yet who it is.
    pub id: Option<NodeId>,
    /// Where it listens.
    pub endpoint: Endpoint,
}

/// A replica of the metadata log: a wiped disk is another one (KIP-853).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaKey {
    /// The node; -1 on the wire when it does not say.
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
        /// Whose vote is wanted.
        voter: ReplicaKey,
        /// For whom.
        candidate: ReplicaKey,
        /// The epoch it stands in; for a pre-vote the one it knows.
        epoch: LeaderEpoch,
        /// `LastOffsetEpoch`: the epoch of its last record.
        last_epoch: LeaderEpoch,
        /// `LastOffset`: the offset after its last record.
        end_offset: Offset,
        /// Whether it only asks if it would get the vote (KIP-996).
        pre_vote: bool,
    },
    /// BeginQuorumEpoch, version 1: the sender leads.
    BeginQuorumEpoch {
        /// Who is told.
        voter: ReplicaKey,
        /// Who leads.
        leader: NodeId,
        /// Since when.
        epoch: LeaderEpoch,
        /// Where it listens.
        endpoints: Vec<VoterEndpoint>,
    },
    /// EndQuorumEpoch, version 1: the sender leads no longer.
    EndQuorumEpoch {
        /// Who led.
        leader: NodeId,
        /// In which epoch.
        epoch: LeaderEpoch,
        /// Who should stand next, the best first.
        preferred_candidates: Vec<ReplicaKey>,
        /// Where the sender listens.
        endpoints: Vec<VoterEndpoint>,
    },
    /// Fetch, version 18, of this partition alone and without a session.
    Fetch {
        /// Who fetches: `ReplicaState` and `ReplicaDirectoryId`.
        replica: ReplicaKey,
        /// `CurrentLeaderEpoch`.
        epoch: LeaderEpoch,
        /// `FetchOffset`: everything below it is durable at the one who fetches.
        offset: Offset,
        /// `LastFetchedEpoch`: the epoch of the record before that; [`LeaderEpoch::NONE`] when there is none.
        last_fetched_epoch: LeaderEpoch,
        /// The high watermark it knows; `None` when it does not say (before version 18).
        high_watermark: Option<Offset>,
        /// How long the answer may wait for news, milliseconds.
        max_wait_ms: i32,
        /// How much it may hold; one batch in any case.
        max_bytes: i32,
    },
    /// FetchSnapshot, version 1.
    FetchSnapshot {
        /// Who fetches.
        replica: ReplicaKey,
        /// `CurrentLeaderEpoch`.
        epoch: LeaderEpoch,
        /// Which snapshot.
        snapshot: SnapshotId,
        /// From which byte on.
        position: u64,
        /// How much the answer may hold.
        max_bytes: i32,
    },
    /// AddRaftVoter, version 1.
    AddVoter {
        /// Who becomes one.
        voter: ReplicaKey,
        /// Where it listens.
        endpoints: Vec<VoterEndpoint>,
        /// Whether the answer waits for that to be committed.
        when_committed: bool,
    },
    /// RemoveRaftVoter, version 0.
    RemoveVoter {
        /// Who is one no more.
        voter: ReplicaKey,
    },
    /// UpdateRaftVoter, version 0.
    UpdateVoter {
        /// Who has moved.
        voter: ReplicaKey,
        /// `CurrentLeaderEpoch`.
        epoch: LeaderEpoch,
        /// Where it listens now.
        endpoints: Vec<VoterEndpoint>,
    },
}

/// The answer to a [`PeerRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerResponse {
    /// The partition's error, or the whole message's when that has one.
    pub error: ErrorCode,
    /// Who leads, as far as whoever answers knows.
    pub leader: Option<NodeId>,
    /// Its epoch, `LeaderEpoch`. [`LeaderEpoch::NONE`] where the message leaves it out.
    pub epoch: LeaderEpoch,
    /// Where that leader listens: `NodeEndpoints`.
    pub leader_endpoint: Option<Endpoint>,
    /// What else the kind of answer says.
    pub body: PeerAnswer,
}

/// What the kinds of answers differ in. An answer with an error may hold [`PeerAnswer::Nothing`] whatever was asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerAnswer {
    /// To BeginQuorumEpoch and EndQuorumEpoch, and to a change of the voters.
    Nothing,
    /// To a change of the voters that there will not be, and why, in a sentence.
    Refused(String),
    /// To Vote.
    Vote {
        /// `VoteGranted`.
        granted: bool,
    },
    /// To Fetch. At most one of the two first is there, and then no records.
    Fetch {
        /// `DivergingEpoch`: the log of the one who fetches is another one from here on.
        diverging: Option<(LeaderEpoch, Offset)>,
        /// `SnapshotId`: what it wants is in this snapshot alone.
        snapshot: Option<SnapshotId>,
        /// How far the log is committed; -1 when the leader does not know yet.
        high_watermark: Offset,
        /// Where the leader's log begins.
        log_start: Offset,
        /// Whole batches.
        records: Bytes,
    },
    /// To FetchSnapshot.
    FetchSnapshot {
        /// Which snapshot.
        snapshot: SnapshotId,
        /// How long it is.
        size: u64,
        /// Where `bytes` begin in it.
        position: u64,
        /// `UnalignedRecords`.
        bytes: Bytes,
    },
}

/// There is no answer: nobody listens there, the connection broke, time is up, or what came was not readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreachable;

impl PeerResponse {
    /// An answer that says nothing but why there is none.
    pub fn refusal(error: ErrorCode) -> PeerResponse {
        PeerResponse {
            error,
            leader: None,
            epoch: LeaderEpoch::NONE,
            leader_endpoint: None,
            body: PeerAnswer::Nothing,
        }
    }
}
