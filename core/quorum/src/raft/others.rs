//! The state of a multi-node quorum: this node's role, the voters, and the requests and reads in
//! flight. A single-node quorum does not use it.

use std::collections::BTreeMap;

use ottla_log::{BlockKey, Blocks};
use ottla_machine::{
    Emit, Endpoint, File, LeaderEpoch, NodeId, Now, Offset, Rng, Switch, Ticket, Time, plant,
};
use ottla_protocol::{ErrorCode, Uuid};

use crate::committed::Anchor;
use crate::raft::catching_up::Survey;
use crate::raft::role::{Role, Wanted};
use crate::{
    Peer, PeerRequest, PeerResponse, Quorum, QuorumEvent, QuorumSettings, QuorumState, ReplicaKey,
    ResponseBody, SnapshotId, Voter, VoterEndpoint, VoterSet, limits,
};

/// The purpose of an in-flight request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    PreVote,
    Vote,
    BeginEpoch,
    EndEpoch,
    /// Checks that a new voter is reachable and has the expected identity.
    Reach,
    /// Adds, removes or updates this node's voter entry.
    Change,
    /// Finds out whether a voter has records, and its epoch.
    Survey,
    /// Finds the leader.
    Discover,
    /// Checks that the leader has this committed batch.
    Compare(Anchor),
    /// Fetches records from this offset.
    Fetch(Offset),
    /// Fetches this snapshot from this byte position.
    FetchSnapshot(SnapshotId, u64),
}

impl Purpose {
    /// Whether a follower sends this to its leader, one request at a time.
    pub(crate) fn is_fetch(self) -> bool {
        matches!(
            self,
            Purpose::Fetch(_) | Purpose::FetchSnapshot(..) | Purpose::Compare(_)
        )
    }
}

/// An outstanding request.
#[derive(Clone, Debug)]
pub(crate) struct Asked {
    pub(crate) to: Peer,
    pub(crate) purpose: Purpose,
    /// The epoch in which it was sent.
    pub(crate) epoch: LeaderEpoch,
}

/// The requested part of a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    pub(crate) id: SnapshotId,
    pub(crate) position: u64,
    pub(crate) max_bytes: i32,
}

/// A snapshot chunk that is being read for another replica.
#[derive(Clone, Debug)]
pub(crate) struct Serving {
    pub(crate) ticket: Ticket,
    pub(crate) piece: Piece,
    pub(crate) file: File,
    /// The size of the file, once it is open.
    pub(crate) size: Option<u64>,
}

/// A fetch whose records are being read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchInWork {
    pub(crate) ticket: Ticket,
    /// The leader epoch in which it arrived.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) wanted: Wanted,
}

/// A disk read for a fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    pub(crate) fetch: FetchInWork,
    /// The index block that is being read, or `None` for a read of records.
    pub(crate) key: Option<BlockKey>,
}

/// The state that only a multi-node quorum needs.
#[derive(Clone, Debug)]
pub(crate) struct Others {
    /// Whether the quorum has or may get other nodes.
    pub(crate) any: bool,
    pub(crate) settings: QuorumSettings,
    pub(crate) rng: Rng,
    pub(crate) role: Role,
    /// The durable contents of `quorum-state`.
    pub(crate) kept: QuorumState,
    /// The contents that are being written.
    pub(crate) keeping: QuorumState,
    /// When to retry a write of `quorum-state` that failed on a full disk. The node sends nothing
    /// until then.
    pub(crate) keep_at: Option<Time>,
    held: Vec<QuorumEvent>,
    next_number: u64,
    pub(crate) asked: BTreeMap<u64, Asked>,
    /// `controller.quorum.voters`, as long as the log names none.
    pub(crate) configured: Vec<Voter>,
    /// The voters before each change since the newest snapshot, by the offset of the change.
    pub(crate) voters_before: Vec<(Offset, VoterSet)>,
    /// The snapshot that precedes the first record served. A fetch below it gets a snapshot
    /// instead.
    pub(crate) base: SnapshotId,
    /// Fetches that wait for a disk read, by the sequence number of the operation.
    pub(crate) reading: BTreeMap<u64, Reading>,
    /// Fetches that wait for a segment to be opened.
    pub(crate) cold: Vec<(Offset, FetchInWork)>,
    pub(crate) blocks: Blocks,
    /// Snapshot chunks that are being read, by the sequence number of the operation.
    pub(crate) serving: BTreeMap<u64, Serving>,
    /// The high watermark that the leader last reported.
    pub(crate) leader_high_watermark: Offset,
    /// Incremented whenever the log is reopened, so that stale completions are ignored.
    pub(crate) generation: u32,
    /// The planted bug switch, for code without access to the effects.
    pub(crate) switch: Switch,
    /// Whether a shutdown waits for the log to reopen.
    pub(crate) stopping: bool,
    /// Whether this node was removed from the voters since it started.
    pub(crate) removed: bool,
    /// It has been up to date since it started, so a change of the voters is news and not a replay.
    pub(crate) was_current: bool,
    /// The log has been opened once since the start.
    pub(crate) has_joined: bool,
    /// There was no `quorum-state` at the start, as in a directory that `kafka-storage.sh` formatted.
    pub(crate) preformatted: bool,
    /// The survey of the other voters, while it runs.
    pub(crate) survey: Option<Survey>,
    /// The last committed batch, if it is in the log.
    pub(crate) anchor: Option<Anchor>,
    /// The committed offset in `quorum-state` is not rewritten before this time.
    pub(crate) store_committed_at: Time,
}

impl Others {
    /// The state of a single-node quorum.
    pub(crate) fn none() -> Others {
        Others::new(QuorumSettings::default(), Rng::new([0; 32]), false)
    }

    pub(crate) fn new(settings: QuorumSettings, rng: Rng, any: bool) -> Others {
        let voter = |(id, endpoint): &(NodeId, Endpoint)| Voter {
            id: *id,
            directory_id: Uuid::ZERO,
            endpoints: vec![VoterEndpoint {
                name: String::new(),
                host: endpoint.host.to_string(),
                port: endpoint.port,
            }],
        };
        Others {
            any,
            configured: settings.voters.iter().map(voter).collect(),
            settings,
            rng,
            role: Role::default(),
            kept: QuorumState::default(),
            keeping: QuorumState::default(),
            keep_at: None,
            held: Vec::new(),
            next_number: 0,
            asked: BTreeMap::new(),
            voters_before: Vec::new(),
            base: SnapshotId::BOOTSTRAP,
            reading: BTreeMap::new(),
            cold: Vec::new(),
            blocks: Blocks::new(limits::BLOCKS_BYTES),
            serving: BTreeMap::new(),
            leader_high_watermark: Offset(0),
            generation: 0,
            switch: Switch::default(),
            stopping: false,
            removed: false,
            was_current: false,
            has_joined: false,
            preformatted: false,
            survey: None,
            anchor: None,
            store_committed_at: Time::ZERO,
        }
    }
}

impl Quorum {
    /// Makes this node part of a multi-node quorum. Without this call it is the only voter, and
    /// leads immediately.
    #[must_use]
    pub fn with_peers(mut self, settings: QuorumSettings, rng: Rng) -> Quorum {
        let names_others = settings.names_others();
        self.others = Others::new(settings, rng, true);
        // The configuration has only addresses. The controller listener has the same name on every
        // node.
        let listeners = self.others.configured.iter_mut();
        for listener in listeners.flat_map(|voter| &mut voter.endpoints) {
            listener.name.clone_from(&self.identity.endpoint.name);
        }
        if !names_others {
            // A log with `kraft.version` 0 does not list the voters.
            self.others.configured = vec![Voter {
                id: self.identity.node,
                directory_id: Uuid::ZERO,
                endpoints: vec![self.identity.endpoint.clone()],
            }];
        }
        self
    }

    /// The voters, by the log or by configuration.
    pub(crate) fn electorate(&self) -> &[Voter] {
        match self.voters.voters.as_slice() {
            [] => &self.others.configured,
            voters => voters,
        }
    }

    /// Whether this node may lead.
    pub(crate) fn is_voter(&self) -> bool {
        let me = self.me();
        self.others.settings.controller && self.electorate().iter().any(|voter| is(voter, me))
    }

    /// Whether this node runs for election when there is no leader. A removed voter does too,
    /// without its own vote, until the removal is committed: it may be the only node that has the
    /// record (Ongaro's dissertation, 4.2.2).
    pub(crate) fn may_stand(&self) -> bool {
        if self.state.catching_up {
            return false;
        }
        let me = self.me();
        let mut earlier = self.others.voters_before.iter().rev();
        let uncommitted = earlier
            .by_ref()
            .take_while(|(at, _)| *at >= self.high_watermark);
        let voted = |set: &VoterSet| set.voters.iter().any(|voter| is(voter, me));
        let controller = self.others.settings.controller;
        plant!(self.others.switch, "removed-voter-does-not-stand" => return self.is_voter());
        self.is_voter() || controller && uncommitted.map(|(_, set)| set).any(voted)
    }

    /// Whether this node is the only voter.
    pub(crate) fn votes_alone(&self) -> bool {
        self.is_voter() && self.electorate().len() == 1
    }

    pub(crate) fn me(&self) -> ReplicaKey {
        ReplicaKey {
            id: self.identity.node,
            directory_id: self.identity.directory_id,
        }
    }

    /// The other voters with their addresses.
    pub(crate) fn other_voters(&self) -> Vec<(ReplicaKey, Peer)> {
        let me = self.me();
        let others = self.electorate().iter().filter(|voter| !is(voter, me));
        let peer = |voter: &Voter| {
            let key = ReplicaKey {
                id: voter.id,
                directory_id: voter.directory_id,
            };
            let endpoint = self.endpoint_of(&voter.endpoints)?;
            let id = Some(voter.id);
            Some((key, Peer { id, endpoint }))
        };
        others.filter_map(peer).collect()
    }

    /// The endpoint of the controller listener, or else the first one.
    pub(crate) fn endpoint_of(&self, endpoints: &[VoterEndpoint]) -> Option<Endpoint> {
        let ours = &self.identity.endpoint.name;
        let named = endpoints.iter().find(|endpoint| endpoint.name == *ours);
        named.or(endpoints.first()).map(|endpoint| Endpoint {
            host: endpoint.host.as_str().into(),
            port: endpoint.port,
        })
    }

    /// A voter's address.
    pub(crate) fn peer(&self, id: NodeId) -> Option<Peer> {
        let voter = self.electorate().iter().find(|voter| voter.id == id)?;
        let endpoint = self.endpoint_of(&voter.endpoints)?;
        Some(Peer {
            id: Some(id),
            endpoint,
        })
    }

    /// The number of voters that form a majority.
    pub(crate) fn majority(&self) -> usize {
        self.electorate().len() / 2 + 1
    }

    /// Sends a request to another node.
    pub(crate) fn ask(
        &mut self,
        to: Peer,
        purpose: Purpose,
        request: PeerRequest,
        fx: &impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let number = self.others.next_number;
        self.others.next_number += 1;
        let asked = Asked {
            to: to.clone(),
            purpose,
            epoch: self.state.epoch,
        };
        self.others.asked.insert(number, asked);
        self.say(QuorumEvent::SendRequest(to, number, request), fx, out);
    }

    /// The node to which an outstanding request went.
    pub fn addressee(&self, number: u64) -> Option<&Peer> {
        self.others.asked.get(&number).map(|asked| &asked.to)
    }

    /// Whether such a request to this node is in flight from the current epoch.
    pub(crate) fn is_asked(&self, id: NodeId, purpose: Purpose) -> bool {
        let epoch = self.state.epoch;
        let mut asked = self.others.asked.values();
        asked.any(|it| it.to.id == Some(id) && it.purpose == purpose && it.epoch == epoch)
    }

    pub(crate) fn answer(
        &mut self,
        ticket: Ticket,
        error: ErrorCode,
        body: ResponseBody,
        fx: &impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let leader_endpoint = match &self.others.role {
            Role::Leader(_) => self.endpoint_of(std::slice::from_ref(&self.identity.endpoint)),
            Role::Follower(following) => Some(following.leader.endpoint.clone()),
            _ => None,
        };
        let response = PeerResponse {
            error,
            leader: self.state.leader,
            epoch: self.state.epoch,
            leader_endpoint,
            body,
        };
        self.say(QuorumEvent::SendResponse(ticket, response), fx, out);
    }

    /// Sends a message, or holds it back until `quorum-state` is durable.
    fn say(&mut self, event: QuorumEvent, fx: &impl Emit, out: &mut Vec<QuorumEvent>) {
        plant!(fx, "vote-sent-before-durable" => return out.push(event));
        if self.is_kept() && self.others.held.is_empty() {
            out.push(event);
        } else {
            self.others.held.push(event);
        }
    }

    /// Whether the epoch, the vote and the right to vote are durable.
    pub(crate) fn is_kept(&self) -> bool {
        let of = |state: &QuorumState| (state.epoch, state.voted, state.catching_up);
        of(&self.others.kept) == of(&self.state)
    }

    /// Starts writing `quorum-state` if it is out of date.
    pub(crate) fn keep_state(&mut self, fx: &mut impl Emit) {
        if self.claim.is_none() && self.others.kept != self.state {
            self.others.keeping = self.state;
            self.claim = Some(self.persist(fx));
        }
    }

    /// `quorum-state` could not be written. The node is silent until it can be, unless only the
    /// committed offset was new.
    pub(crate) fn on_no_room_for_state(&mut self, now: Now) {
        let again = now.mono.after_ms(limits::ERROR_BACKOFF_MS);
        self.state.committed = self.state.committed.min(self.others.kept.committed);
        self.others.store_committed_at = again;
        if self.state != self.others.kept || !self.others.held.is_empty() {
            self.others.keep_at = Some(again);
        }
    }

    /// Handles a completed write, and releases the held messages unless a newer state must be
    /// written first.
    pub(crate) fn on_kept(&mut self, _now: Now, out: &mut Vec<QuorumEvent>) {
        self.others.kept = self.others.keeping;
        if self.is_kept() {
            out.append(&mut self.others.held);
        }
    }
}

/// Whether the voter is this replica. Directory ids are compared only if both are known, which they
/// are not for a static voter.
pub(crate) fn is(voter: &Voter, replica: ReplicaKey) -> bool {
    let known = voter.directory_id != Uuid::ZERO && replica.directory_id != Uuid::ZERO;
    voter.id == replica.id && (!known || voter.directory_id == replica.directory_id)
}
