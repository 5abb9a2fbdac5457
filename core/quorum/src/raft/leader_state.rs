//! The leader's view of the replicas: their promised offsets and their waiting fetches.
//!
//! - High watermark: the high watermark is the offset that a majority of voters holds durably. The
//!   leader may not be a voter (it may be removing itself), but must hold that offset too.
//! - Check quorum: a leader resigns if no majority fetches from it.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_machine::{Emit, LeaderEpoch, NodeId, Now, Offset, Ticket, Time, sometimes};
use ottla_protocol::ErrorCode;

use crate::raft::role::{
    FetchParams, LeaderState, RaftRole, ReplicaProgress, VoterChange, WaitingFetch,
};
use crate::raft::state::{PendingFetch, RequestPurpose, is_replica};
use crate::raft::voter_changes::key_of;
use crate::{
    Peer, PeerRequest, Quorum, QuorumEvent, Replica, ReplicaKey, ResponseBody, SnapshotId, limits,
};

impl Quorum {
    /// Becomes the leader after winning an election.
    pub(crate) fn become_leader(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let me = self.identity.node;
        let mut granted = vec![me];
        if let RaftRole::Candidate(ballot) = &self.raft.role {
            let votes = ballot.votes.iter().filter(|(_, granted)| **granted);
            granted.extend(votes.map(|(id, _)| *id));
        }
        sometimes!(fx, "a leader was elected by others", if granted.len() > 1);
        self.state.leader = Some(me);
        self.raft.role = RaftRole::Leader(LeaderState {
            since: now.mono,
            granted,
            progress: BTreeMap::new(),
            waiting: Vec::new(),
            changes: Vec::new(),
            static_voters: BTreeMap::new(),
            begin_at: now.mono,
        });
        self.open_epoch(now, fx, out);
        self.poll_role(now, fx, out);
    }

    /// When a majority last fetched from this leader. `None` if it needs no other voter.
    pub fn supported_at(&self) -> Option<Time> {
        match &self.raft.role {
            RaftRole::Leader(leadership) => self.last_majority_fetch(leadership),
            _ => None,
        }
    }

    fn last_majority_fetch(&self, leadership: &LeaderState) -> Option<Time> {
        let me = self.me();
        let voters = self.current_voters().iter();
        let mut seen: Vec<Time> = voters
            .filter(|voter| !is_replica(voter, me))
            .map(|voter| {
                let of = |(key, _): &(&ReplicaKey, &ReplicaProgress)| is_replica(voter, **key);
                let known = leadership.progress.iter().filter(of);
                let last = known.map(|(_, progress)| progress.fetched_at).max();
                last.map_or(leadership.since, |at| at.max(leadership.since))
            })
            .collect();
        seen.sort_unstable();
        let needed = self.majority() - usize::from(self.is_voter());
        // The only voter needs no fetch from anyone else, so it has no such time.
        seen.get(seen.len().checked_sub(needed)?).copied()
    }

    /// When the leader resigns unless a majority fetches again (Kafka's check quorum).
    fn resigns_at(&self, leadership: &LeaderState) -> Time {
        let last = self.last_majority_fetch(leadership);
        let timeout_ms = self.raft.settings.fetch_timeout_ms * 3 / 2;
        last.map_or(Time::NEVER, |last| last.after_ms(timeout_ms))
    }

    pub(crate) fn leadership_deadline(&self, leadership: &LeaderState) -> Time {
        let waiting = leadership.waiting.iter().map(|waiting| waiting.until);
        let others = (self.current_voters().len() > 1).then_some(leadership.begin_at);
        let all = waiting.chain(others).chain([self.resigns_at(leadership)]);
        all.min().unwrap_or(Time::NEVER)
    }

    /// Announces the epoch to voters that do not fetch, completes waiting fetches, or resigns.
    pub(crate) fn poll_leader(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let RaftRole::Leader(leadership) = &self.raft.role else {
            return;
        };
        if self.resigns_at(leadership) <= now.mono {
            sometimes!(fx, "a quorum leader without a majority resigned");
            return self.resign(now, fx, out);
        }
        if leadership.begin_at <= now.mono {
            self.expire_observers(now);
            self.send_begin_quorum_epoch(now, out);
        }
        self.complete_waiting_fetches(now, fx, out);
        self.poll_voter_changes(now, fx, out);
    }

    /// Removes the observers that have stopped fetching.
    fn expire_observers(&mut self, now: Now) {
        let voters: Vec<NodeId> = self.current_voters().iter().map(|voter| voter.id).collect();
        if let RaftRole::Leader(leadership) = &mut self.raft.role {
            leadership.progress.retain(|key, progress| {
                let silent = now.mono.since(progress.fetched_at).as_millis();
                voters.contains(&key.id) || silent < u128::from(limits::OBSERVER_SESSION_MS)
            });
        }
    }

    fn send_begin_quorum_epoch(&mut self, now: Now, out: &mut Vec<QuorumEvent>) {
        let pause = (self.raft.settings.fetch_timeout_ms / 2).max(1);
        let (me, epoch) = (self.identity.node, self.state.epoch);
        if let RaftRole::Leader(leadership) = &mut self.raft.role {
            leadership.begin_at = now.mono.after_ms(pause);
        }
        for (voter, peer) in self.other_voters() {
            let RaftRole::Leader(leadership) = &self.raft.role else {
                return;
            };
            let fetches = leadership.progress.iter().any(|(key, progress)| {
                key.id == voter.id && progress.fetched_at.after_ms(pause) > now.mono
            });
            if fetches || self.is_in_flight(voter.id, RequestPurpose::BeginEpoch) {
                continue;
            }
            let request = PeerRequest::BeginQuorumEpoch {
                voter,
                leader: me,
                epoch,
                endpoints: self.own_endpoints(),
            };
            self.send_request(peer, RequestPurpose::BeginEpoch, request, out);
        }
    }

    /// Resigns and notifies the other voters, preferring the successor with the longest log.
    pub fn resign(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let RaftRole::Leader(leadership) = &self.raft.role else {
            return;
        };
        let end = |key: &ReplicaKey| leadership.progress.get(key).map_or(Offset(0), |p| p.end);
        let mut voters = self.other_voters();
        voters.sort_by_key(|(key, _)| std::cmp::Reverse(end(key)));
        let preferred: Vec<ReplicaKey> = voters.iter().map(|(key, _)| *key).collect();
        let (leader, epoch) = (self.identity.node, self.state.epoch);
        self.step_down(fx, out);
        let until = self.election_timeout(now);
        self.raft.role = RaftRole::Resigned { until };
        out.push(QuorumEvent::Leader(None, epoch));
        for (_, peer) in voters {
            let request = PeerRequest::EndQuorumEpoch {
                leader,
                epoch,
                preferred_candidates: preferred.clone(),
                endpoints: self.own_endpoints(),
            };
            self.send_request(peer, RequestPurpose::EndEpoch, request, out);
        }
    }

    /// The error for a request that only the leader of `epoch` can serve, unless this node is that
    /// leader.
    pub(crate) fn leadership_error(&self, epoch: LeaderEpoch) -> Option<ErrorCode> {
        if epoch < self.state.epoch {
            Some(ErrorCode::FencedLeaderEpoch)
        } else if epoch > self.state.epoch {
            Some(ErrorCode::UnknownLeaderEpoch)
        } else if matches!(self.raft.role, RaftRole::Leader(_)) {
            None
        } else {
            Some(ErrorCode::NotLeaderOrFollower)
        }
    }

    /// Records a replica's fetch, and its log end offset if the fetch confirms one.
    pub(crate) fn note_progress(&mut self, now: Now, replica: ReplicaKey, end: Option<Offset>) {
        if replica.is_anonymous() {
            return;
        }
        let all = self.tail().1;
        let mut voters = self.current_voters().iter();
        let is_static = voters.any(|it| it.id == replica.id && it.directory_id.is_zero());
        let RaftRole::Leader(leadership) = &mut self.raft.role else {
            return;
        };
        let known = leadership.progress.contains_key(&replica);
        if !known && is_static {
            // The voter has another disk: what the previous one acknowledged no longer counts.
            leadership.progress.retain(|key, _| key.id != replica.id);
        }
        if !known && leadership.progress.len() >= limits::REPLICAS {
            return;
        }
        let progress = leadership
            .progress
            .entry(replica)
            .or_insert(ReplicaProgress {
                end: Offset(0),
                fetched_at: now.mono,
                last_fetch_ms: -1,
                last_caught_up_ms: -1,
            });
        progress.fetched_at = now.mono;
        progress.last_fetch_ms = now.wall.0;
        progress.end = end.unwrap_or(progress.end);
        if progress.end >= all {
            progress.last_caught_up_ms = now.wall.0;
        }
    }

    /// The leader's view of the other voters and of the observers.
    pub(crate) fn other_replicas(&self) -> (Vec<Replica>, Vec<Replica>) {
        let RaftRole::Leader(leadership) = &self.raft.role else {
            return (Vec::new(), Vec::new());
        };
        let shown = |key: ReplicaKey, progress: Option<&ReplicaProgress>| Replica {
            id: key.id,
            directory_id: key.directory_id,
            log_end_offset: progress.map_or(Offset(-1), |progress| progress.end),
            last_fetch_ms: progress.map_or(-1, |progress| progress.last_fetch_ms),
            last_caught_up_ms: progress.map_or(-1, |progress| progress.last_caught_up_ms),
        };
        let votes = |key: ReplicaKey| {
            self.current_voters()
                .iter()
                .find(|voter| is_replica(voter, key))
        };
        let (voting, follower): (Vec<_>, Vec<_>) = leadership
            .progress
            .iter()
            .partition(|(key, _)| votes(**key).is_some());
        let voter = |key: ReplicaKey| {
            let own = voting.iter().filter(|(known, _)| known.id == key.id);
            let newest = own.max_by_key(|(_, progress)| progress.last_fetch_ms);
            shown(key, newest.map(|(_, progress)| *progress))
        };
        let others = self.current_voters().iter();
        let others = others.filter(|it| !is_replica(it, self.me()));
        let voters = others.map(key_of).map(voter).collect();
        let observers = follower.iter().map(|(key, it)| shown(**key, Some(*it)));
        (voters, observers.collect())
    }

    /// Handles a Fetch request.
    pub(crate) fn on_fetch(
        &mut self,
        now: Now,
        (ticket, epoch, max_wait_ms): (Ticket, LeaderEpoch, i32),
        params: FetchParams,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        // A node that has lost its state is no witness in another voter's survey.
        let abstains = self.state.catching_up && params.replica.is_anonymous();
        let abstains = abstains.then_some(ErrorCode::BrokerNotAvailable);
        if let Some(error) = abstains.or(self.leadership_error(epoch)) {
            return self.respond(ticket, error, ResponseBody::Empty, out);
        }
        let (diverging, snapshot) = self.validate_fetch_offset(&params);
        if diverging.is_some() || snapshot.is_some() {
            self.note_progress(now, params.replica, None);
            return self.respond_to_fetch(ticket, &params, diverging, snapshot, fx, out);
        }
        self.note_progress(now, params.replica, Some(params.offset));
        self.advance(now, fx, out);
        if max_wait_ms <= 0 || self.has_new_data(&params) {
            return self.respond_to_fetch(ticket, &params, None, None, fx, out);
        }
        let waiting = WaitingFetch {
            ticket,
            until: now.mono.after_ms(i64::from(max_wait_ms)),
            params,
        };
        let RaftRole::Leader(leadership) = &mut self.raft.role else {
            return;
        };
        // A new fetch from a replica supersedes its previous one.
        let room = leadership.waiting.len() < limits::REPLICAS;
        let mut waits = leadership.waiting.iter_mut();
        match waits.find(|old| old.params.replica == params.replica) {
            Some(old) => {
                let old = std::mem::replace(old, waiting);
                self.respond_to_fetch(old.ticket, &old.params, None, None, fx, out);
            }
            None if room => leadership.waiting.push(waiting),
            None => self.respond_to_fetch(ticket, &params, None, None, fx, out),
        }
    }

    /// Validates the fetch offset. Returns where the replica's log diverges, or the snapshot that
    /// it needs.
    fn validate_fetch_offset(
        &self,
        params: &FetchParams,
    ) -> (Option<(LeaderEpoch, Offset)>, Option<SnapshotId>) {
        let base = self.raft.base;
        let (offset, epoch) = (params.offset, params.last_epoch);
        if params.is_comparison() && self.log().reaches(offset) && offset < self.log().written() {
            // The sender compares the batch itself. A snapshot would give it less evidence.
            return (None, None);
        }
        let begins = offset == Offset(0) && base.end == Offset(0);
        let newest = self.snapshots.newest.filter(|id| id.end > Offset(0));
        let below = offset < base.end || epoch < base.epoch;
        let beside = offset == base.end && epoch != base.epoch && !begins;
        let fresh = offset == Offset(0) && newest.is_some();
        if below || beside || fresh {
            return (None, newest);
        }
        let (known, end) = self.log().epoch_end(epoch);
        if begins || known == epoch && offset <= end {
            return (None, None);
        }
        (Some((known, end)), None)
    }

    fn has_new_data(&self, params: &FetchParams) -> bool {
        let behind = |known: Offset| known < self.reported_high_watermark();
        self.log().written() > params.offset || params.high_watermark.is_some_and(behind)
    }

    /// The high watermark for fetch responses: -1 until this leader's first record is committed. A
    /// follower may know a higher one than a new leader, and a Kafka follower fails if it
    /// decreases.
    pub(crate) fn reported_high_watermark(&self) -> Offset {
        self.leading().map_or(Offset(-1), |_| self.high_watermark)
    }

    fn complete_waiting_fetches(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let RaftRole::Leader(leadership) = &mut self.raft.role else {
            return;
        };
        let waiting = std::mem::take(&mut leadership.waiting);
        let mut still = Vec::new();
        for one in waiting {
            if one.until <= now.mono || self.has_new_data(&one.params) {
                self.respond_to_fetch(one.ticket, &one.params, None, None, fx, out);
            } else {
                still.push(one);
            }
        }
        if let RaftRole::Leader(leadership) = &mut self.raft.role {
            leadership.waiting = still;
        }
    }

    fn respond_to_fetch(
        &mut self,
        ticket: Ticket,
        params: &FetchParams,
        diverging: Option<(LeaderEpoch, Offset)>,
        snapshot: Option<SnapshotId>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if diverging.is_none() && snapshot.is_none() {
            let fetch = PendingFetch {
                ticket,
                epoch: self.state.epoch,
                params: *params,
            };
            return self.respond_with_records(fetch, fx, out);
        }
        let body = ResponseBody::Fetch {
            diverging,
            snapshot,
            high_watermark: self.reported_high_watermark(),
            log_start: self.raft.base.end,
            records: Bytes::new(),
        };
        self.respond(ticket, ErrorCode::None, body, out);
    }

    /// Fails the requests that were waiting when this node lost leadership.
    pub(crate) fn fail_waiting_requests(
        &mut self,
        leadership: LeaderState,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        for (_, fetch) in std::mem::take(&mut self.raft.cold) {
            self.respond_with_records(fetch, fx, out);
        }
        let changes = leadership.changes.iter();
        for ticket in changes.filter_map(VoterChange::ticket) {
            let error = ErrorCode::NotLeaderOrFollower;
            self.respond(ticket, error, ResponseBody::Empty, out);
        }
        for waiting in leadership.waiting {
            let error = ErrorCode::NotLeaderOrFollower;
            self.respond(waiting.ticket, error, ResponseBody::Empty, out);
        }
    }

    /// The highest offset that is durable on this node and on a majority of the voters.
    pub(crate) fn reached_by_majority(&self) -> Offset {
        let flushed = self.log().flushed();
        let RaftRole::Leader(leadership) = &self.raft.role else {
            return flushed;
        };
        let me = self.me();
        let mut ends: Vec<Offset> = Vec::new();
        for voter in self.current_voters() {
            let of = |(key, _): &(&ReplicaKey, &ReplicaProgress)| is_replica(voter, **key);
            let known = leadership.progress.iter().filter(of);
            ends.push(if is_replica(voter, me) {
                self.promised_end()
            } else {
                known
                    .map(|(_, progress)| progress.end)
                    .max()
                    .unwrap_or(Offset(0))
            });
        }
        ends.sort_unstable();
        let needed = self.majority();
        let reached = ends
            .len()
            .checked_sub(needed)
            .map_or(Offset(0), |at| ends[at]);
        reached.min(flushed)
    }

    /// The leader's address: the one in the message, or else the one in the voter set.
    pub(crate) fn named_leader(
        &self,
        leader: NodeId,
        endpoint: Option<ottla_machine::Endpoint>,
    ) -> Option<Peer> {
        match endpoint {
            Some(endpoint) => Some(Peer {
                id: Some(leader),
                endpoint,
            }),
            None => self.peer(leader),
        }
    }
}
