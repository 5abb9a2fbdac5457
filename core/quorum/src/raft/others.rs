//! What this node knows of the others, and what is under way to them. A node that is alone has none of this.
//!
//! Q1: what says an epoch or a vote is held back here until `quorum-state` says it durably. To those it goes to, that is a slow network.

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

/// What an outstanding request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    PreVote,
    Vote,
    BeginEpoch,
    EndEpoch,
    /// Is this to be a voter?
    Reach,
    /// Another place among the voters.
    Change,
    /// Does this voter hold a history, and in which epoch is it?
    Survey,
    /// Which node is the leader?
    Discover,
    /// Does the leader have this committed batch?
    Compare(Anchor),
    /// From this offset on.
    Fetch(Offset),
    /// This snapshot, from this byte on.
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
    /// In which epoch it was asked.
    pub(crate) epoch: LeaderEpoch,
}

/// A piece of a snapshot that somebody wants.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    pub(crate) id: SnapshotId,
    pub(crate) position: u64,
    pub(crate) max_bytes: i32,
}

/// A piece that is being read.
#[derive(Clone, Debug)]
pub(crate) struct Serving {
    pub(crate) ticket: Ticket,
    pub(crate) piece: Piece,
    pub(crate) file: File,
    /// The whole file's length, once it is open.
    pub(crate) size: Option<u64>,
}

/// A fetch whose records are being looked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchInWork {
    pub(crate) ticket: Ticket,
    /// In which epoch this node leads, and was asked.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) wanted: Wanted,
}

/// Something of the log that is being read for a fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    pub(crate) fetch: FetchInWork,
    /// Not records, but what tells where they lie.
    pub(crate) key: Option<BlockKey>,
}

/// The other nodes.
#[derive(Clone, Debug)]
pub(crate) struct Others {
    /// Whether there are any.
    pub(crate) any: bool,
    pub(crate) settings: QuorumSettings,
    pub(crate) rng: Rng,
    pub(crate) role: Role,
    /// What `quorum-state` says durably.
    pub(crate) kept: QuorumState,
    /// What is being written there.
    pub(crate) keeping: QuorumState,
    /// There was no room for it: it is tried again at this time, and until then this node is silent.
    pub(crate) keep_at: Option<Time>,
    held: Vec<QuorumEvent>,
    next_number: u64,
    pub(crate) asked: BTreeMap<u64, Asked>,
    /// `controller.quorum.voters`, as long as the log names none.
    pub(crate) configured: Vec<Voter>,
    /// The voters before each change since the newest snapshot, by the offset of the change.
    pub(crate) voters_before: Vec<(Offset, VoterSet)>,
    /// What lies right before the records that others are sent: who asks for less gets a snapshot.
    pub(crate) base: SnapshotId,
    /// Fetches whose records come from files, by the operation that is outstanding.
    pub(crate) reading: BTreeMap<u64, Reading>,
    /// And those that wait for a segment to be opened.
    pub(crate) cold: Vec<(Offset, FetchInWork)>,
    pub(crate) blocks: Blocks,
    /// Pieces of snapshots that are being read for others, by the operation that is outstanding.
    pub(crate) serving: BTreeMap<u64, Serving>,
    /// How far the leader says that the log is committed.
    pub(crate) leader_high_watermark: Offset,
    /// Which life of the log this is: it is opened anew when it was cut.
    pub(crate) generation: u32,
    /// Which planted mistake is on, for those who have no effects at hand.
    pub(crate) switch: Switch,
    /// A stop waits for the log to be open again.
    pub(crate) stopping: bool,
    /// It was a voter in this life, until somebody took it out.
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
    /// None.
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
    /// The same among other nodes. Without this call the node is alone: it is the only voter, and leads at once.
    #[must_use]
    pub fn with_peers(mut self, settings: QuorumSettings, rng: Rng) -> Quorum {
        let names_others = settings.names_others();
        self.others = Others::new(settings, rng, true);
        // The configuration says where voters listen; that listener has the same name on every node.
        let listeners = self.others.configured.iter_mut();
        for listener in listeners.flat_map(|voter| &mut voter.endpoints) {
            listener.name.clone_from(&self.identity.endpoint.name);
        }
        if !names_others {
            // A log of the time before voters were in it says nothing of them.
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

    /// Whether this node stands where nobody leads. One that was taken out of the voters does so as well, without a vote of its own, as long as that is not
    /// committed: it may be the only one that has the record (Ongaro's dissertation, 4.2.2).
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

    /// Whether there is nobody else to vote.
    pub(crate) fn votes_alone(&self) -> bool {
        self.is_voter() && self.electorate().len() == 1
    }

    pub(crate) fn me(&self) -> ReplicaKey {
        ReplicaKey {
            id: self.identity.node,
            directory_id: self.identity.directory_id,
        }
    }

    /// The other voters, and where each listens.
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

    /// The endpoint of the listener that controllers share, or the only one that is told.
    pub(crate) fn endpoint_of(&self, endpoints: &[VoterEndpoint]) -> Option<Endpoint> {
        let ours = &self.identity.endpoint.name;
        let named = endpoints.iter().find(|endpoint| endpoint.name == *ours);
        named.or(endpoints.first()).map(|endpoint| Endpoint {
            host: endpoint.host.as_str().into(),
            port: endpoint.port,
        })
    }

    /// Where a voter listens.
    pub(crate) fn peer(&self, id: NodeId) -> Option<Peer> {
        let voter = self.electorate().iter().find(|voter| voter.id == id)?;
        let endpoint = self.endpoint_of(&voter.endpoints)?;
        Some(Peer {
            id: Some(id),
            endpoint,
        })
    }

    /// So many voters are more than half of them.
    pub(crate) fn majority(&self) -> usize {
        self.electorate().len() / 2 + 1
    }

    /// Asks another node.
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

    /// Whether this node was asked this in this epoch and has not answered.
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

    /// Q1.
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

    /// Writes `quorum-state` when it says something else.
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

    /// It is written: what was held back may go, unless there is something newer to be written first.
    pub(crate) fn on_kept(&mut self, _now: Now, out: &mut Vec<QuorumEvent>) {
        self.others.kept = self.others.keeping;
        if self.is_kept() {
            out.append(&mut self.others.held);
        }
    }
}

/// Whether the voter is this replica. Of a voter by configuration, and of a replica that does not say, no directory is known.
pub(crate) fn is(voter: &Voter, replica: ReplicaKey) -> bool {
    let known = voter.directory_id != Uuid::ZERO && replica.directory_id != Uuid::ZERO;
    voter.id == replica.id && (!known || voter.directory_id == replica.directory_id)
}
