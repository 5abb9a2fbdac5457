//! A node's role in the quorum and the state of each role. `transitions` changes roles.

use std::collections::BTreeMap;

use ottla_machine::{LeaderEpoch, NodeId, Offset, Ticket, Time};

use crate::raft::changing::Change;
use crate::raft::continuity::Continuity;
use crate::{Peer, ReplicaKey, Voter};

/// A node's part in the quorum.
#[derive(Clone, Debug)]
pub(crate) enum Role {
    Unattached { until: Time },
    Prospective(Ballot),
    Candidate(Ballot),
    Follower(Following),
    Leader(Leadership),
    Resigned { until: Time },
}

impl Default for Role {
    fn default() -> Role {
        Role::Unattached { until: Time::NEVER }
    }
}

/// An election, or a look at how it would end.
#[derive(Clone, Debug)]
pub(crate) struct Ballot {
    pub(crate) until: Time,
    /// What others have answered.
    pub(crate) votes: BTreeMap<NodeId, bool>,
    /// Who did not answer is not asked again before this time.
    pub(crate) retry_at: BTreeMap<NodeId, Time>,
    /// Whom this node followed.
    pub(crate) leader: Option<Peer>,
}

/// A follower's part.
#[derive(Clone, Debug)]
pub(crate) struct Following {
    pub(crate) leader: Peer,
    /// When the leader is given up.
    pub(crate) until: Time,
    /// Whether it has answered in this epoch.
    pub(crate) has_fetched: bool,
    /// It did not answer, and is not asked before this time.
    pub(crate) retry_at: Option<Time>,
    /// It was asked to change the voters, and is not asked that again before this time.
    pub(crate) join_at: Option<Time>,
    /// It has heard which directory this voter has, and where it listens. With voters by configuration no record says so.
    pub(crate) is_told: bool,
    /// When this node started to follow it.
    pub(crate) since: Time,
    /// When the latest fetch was sent.
    pub(crate) fetched_at: Time,
    /// Whether its history continues this node's.
    pub(crate) continuity: Continuity,
}

impl Following {
    pub(crate) fn deadline(&self) -> Time {
        self.retry_at.map_or(self.until, |at| at.min(self.until))
    }
}

/// What is known of a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    /// Everything below is durable there.
    pub(crate) end: Offset,
    pub(crate) fetched_at: Time,
    /// The same, wall milliseconds.
    pub(crate) last_fetch_ms: i64,
    /// When it last had everything, wall milliseconds; -1 when it never had.
    pub(crate) last_caught_up_ms: i64,
}

/// What a replica fetches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) replica: ReplicaKey,
    pub(crate) offset: Offset,
    pub(crate) last_epoch: LeaderEpoch,
    pub(crate) high_watermark: Option<Offset>,
    pub(crate) max_bytes: i32,
}

/// A fetch that waits for news.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitingFetch {
    pub(crate) ticket: Ticket,
    pub(crate) until: Time,
    pub(crate) wanted: Wanted,
}

/// A leader's part.
#[derive(Clone, Debug)]
pub(crate) struct Leadership {
    pub(crate) since: Time,
    /// Who voted for it.
    pub(crate) granted: Vec<NodeId>,
    pub(crate) progress: BTreeMap<ReplicaKey, Progress>,
    pub(crate) waiting: Vec<WaitingFetch>,
    /// Changes of the voters that are not over: one, whatever was asked for.
    pub(crate) changes: Vec<Change>,
    /// What the voters have said of themselves in this leader term, where they are named by configuration: without it they cannot come into the log.
    pub(crate) met: BTreeMap<NodeId, Voter>,
    /// When voters that do not fetch are told again who leads.
    pub(crate) begin_at: Time,
}
