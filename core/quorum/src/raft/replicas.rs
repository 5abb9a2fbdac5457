//! The leader's view of the replicas: their promised offsets and their waiting fetches.
//!
//! - Q3: the high watermark is the offset that a majority of voters holds durably. The leader may
//!   not be a voter (it may be removing itself), but must hold that offset too.
//! - R6: a leader resigns if no majority fetches from it.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_machine::{Emit, LeaderEpoch, NodeId, Now, Offset, Ticket, Time, plant, sometimes};
use ottla_protocol::ErrorCode;

use crate::raft::changing::Change;
use crate::raft::others::{FetchInWork, Purpose, is};
use crate::raft::role::{Leadership, Progress, Role, WaitingFetch, Wanted};
use crate::{
    Peer, PeerRequest, Quorum, QuorumEvent, Replica, ReplicaKey, ResponseBody, SnapshotId, limits,
};

impl Quorum {
    /// Becomes the leader after winning an election.
    pub(crate) fn lead(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let me = self.identity.node;
        let mut granted = vec![me];
        if let Role::Candidate(ballot) = &self.others.role {
            let votes = ballot.votes.iter().filter(|(_, granted)| **granted);
            granted.extend(votes.map(|(id, _)| *id));
        }
        sometimes!(fx, "a leader was elected by others", if granted.len() > 1);
        self.state.leader = Some(me);
        self.others.role = Role::Leader(Leadership {
            since: now.mono,
            granted,
            progress: BTreeMap::new(),
            waiting: Vec::new(),
            changes: Vec::new(),
            met: BTreeMap::new(),
            begin_at: now.mono,
        });
        self.open_epoch(now, fx, out);
        self.act(now, fx, out);
    }

    /// When the leader resigns unless a majority fetches again (Kafka's check quorum).
    fn resigns_at(&self, leadership: &Leadership) -> Time {
        let me = self.me();
        let voters = self.electorate().iter();
        let mut heard: Vec<Time> = voters
            .filter(|voter| !is(voter, me))
            .map(|voter| {
                let of = |(key, _): &(&ReplicaKey, &Progress)| is(voter, **key);
                let known = leadership.progress.iter().filter(of);
                let last = known.map(|(_, progress)| progress.fetched_at).max();
                last.map_or(leadership.since, |at| at.max(leadership.since))
            })
            .collect();
        heard.sort_unstable();
        let needed = self.majority() - usize::from(self.is_voter());
        // The only voter needs no fetch from anyone else, so it has no such time.
        let last = heard.len().checked_sub(needed).and_then(|at| heard.get(at));
        plant!(self.others.switch, "leader-without-majority-stays" => let last = None);
        plant!(self.others.switch, "only-voter-resigns" => let last = last.or(Some(&leadership.since)));
        let timeout_ms = self.others.settings.fetch_timeout_ms * 3 / 2;
        last.map_or(Time::NEVER, |last| last.after_ms(timeout_ms))
    }

    pub(crate) fn leadership_deadline(&self, leadership: &Leadership) -> Time {
        let waiting = leadership.waiting.iter().map(|waiting| waiting.until);
        let others = (self.electorate().len() > 1).then_some(leadership.begin_at);
        let all = waiting.chain(others).chain([self.resigns_at(leadership)]);
        all.min().unwrap_or(Time::NEVER)
    }

    /// Announces the epoch to voters that do not fetch, completes waiting fetches, or resigns.
    pub(crate) fn go_on_leading(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let Role::Leader(leadership) = &self.others.role else {
            return;
        };
        if self.resigns_at(leadership) <= now.mono {
            sometimes!(fx, "a quorum leader without a majority resigned");
            return self.resign(now, fx, out);
        }
        if leadership.begin_at <= now.mono {
            self.forget_silent(now);
            self.tell_who_leads(now, fx, out);
        }
        self.answer_waiting(now, fx, out);
        self.go_on_changing(now, fx, out);
    }

    /// Removes the observers that have stopped fetching.
    fn forget_silent(&mut self, now: Now) {
        let voters: Vec<NodeId> = self.electorate().iter().map(|voter| voter.id).collect();
        if let Role::Leader(leadership) = &mut self.others.role {
            leadership.progress.retain(|key, progress| {
                let silent = now.mono.since(progress.fetched_at).as_millis();
                voters.contains(&key.id) || silent < u128::from(limits::OBSERVER_SESSION_MS)
            });
        }
    }

    fn tell_who_leads(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let pause = (self.others.settings.fetch_timeout_ms / 2).max(1);
        let (me, epoch) = (self.identity.node, self.state.epoch);
        if let Role::Leader(leadership) = &mut self.others.role {
            leadership.begin_at = now.mono.after_ms(pause);
        }
        for (voter, peer) in self.other_voters() {
            let Role::Leader(leadership) = &self.others.role else {
                return;
            };
            let fetches = leadership.progress.iter().any(|(key, progress)| {
                key.id == voter.id && progress.fetched_at.after_ms(pause) > now.mono
            });
            if fetches || self.is_asked(voter.id, Purpose::BeginEpoch) {
                continue;
            }
            let request = PeerRequest::BeginQuorumEpoch {
                voter,
                leader: me,
                epoch,
                endpoints: vec![self.identity.endpoint.clone()],
            };
            self.ask(peer, Purpose::BeginEpoch, request, fx, out);
        }
    }

    /// Resigns and notifies the other voters, preferring the successor with the longest log.
    pub fn resign(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let Role::Leader(leadership) = &self.others.role else {
            return;
        };
        let end = |key: &ReplicaKey| leadership.progress.get(key).map_or(Offset(0), |p| p.end);
        let mut voters = self.other_voters();
        voters.sort_by_key(|(key, _)| std::cmp::Reverse(end(key)));
        let preferred: Vec<ReplicaKey> = voters.iter().map(|(key, _)| *key).collect();
        let (leader, epoch) = (self.identity.node, self.state.epoch);
        self.step_down(fx, out);
        let until = self.election_timeout(now);
        self.others.role = Role::Resigned { until };
        out.push(QuorumEvent::Leader(None, epoch));
        for (_, peer) in voters {
            let request = PeerRequest::EndQuorumEpoch {
                leader,
                epoch,
                preferred_candidates: preferred.clone(),
                endpoints: vec![self.identity.endpoint.clone()],
            };
            self.ask(peer, Purpose::EndEpoch, request, fx, out);
        }
    }

    /// The error for a request that only the leader of `epoch` can serve, unless this node is that
    /// leader.
    pub(crate) fn refuses_as_leader(&self, epoch: LeaderEpoch) -> Option<ErrorCode> {
        if epoch < self.state.epoch {
            Some(ErrorCode::FencedLeaderEpoch)
        } else if epoch > self.state.epoch {
            Some(ErrorCode::UnknownLeaderEpoch)
        } else if matches!(self.others.role, Role::Leader(_)) {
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
        let mut voters = self.electorate().iter();
        let is_static = voters.any(|it| it.id == replica.id && it.directory_id.is_zero());
        let Role::Leader(leadership) = &mut self.others.role else {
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
        let progress = leadership.progress.entry(replica).or_insert(Progress {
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
        let Role::Leader(leadership) = &self.others.role else {
            return (Vec::new(), Vec::new());
        };
        let shown = |key: ReplicaKey, progress: Option<&Progress>| Replica {
            id: key.id,
            directory_id: key.directory_id,
            log_end_offset: progress.map_or(Offset(-1), |progress| progress.end),
            last_fetch_ms: progress.map_or(-1, |progress| progress.last_fetch_ms),
            last_caught_up_ms: progress.map_or(-1, |progress| progress.last_caught_up_ms),
        };
        let votes = |key: ReplicaKey| self.electorate().iter().find(|voter| is(voter, key));
        let (voting, following): (Vec<_>, Vec<_>) = leadership
            .progress
            .iter()
            .partition(|(key, _)| votes(**key).is_some());
        let voter = |(key, _): (ReplicaKey, Peer)| {
            let own = voting.iter().filter(|(known, _)| known.id == key.id);
            let newest = own.max_by_key(|(_, progress)| progress.last_fetch_ms);
            shown(key, newest.map(|(_, progress)| *progress))
        };
        let voters = self.other_voters().into_iter().map(voter).collect();
        let observers = following.iter().map(|(key, it)| shown(**key, Some(*it)));
        (voters, observers.collect())
    }

    /// Handles a Fetch request.
    pub(crate) fn on_fetch(
        &mut self,
        now: Now,
        (ticket, epoch, max_wait_ms): (Ticket, LeaderEpoch, i32),
        wanted: Wanted,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        // A node that has lost its state is no witness in another voter's survey.
        let abstains = self.state.catching_up && wanted.replica.is_anonymous();
        let abstains = abstains.then_some(ErrorCode::BrokerNotAvailable);
        if let Some(error) = abstains.or(self.refuses_as_leader(epoch)) {
            return self.answer(ticket, error, ResponseBody::Empty, fx, out);
        }
        let (diverging, snapshot) = self.judge(&wanted);
        if diverging.is_some() || snapshot.is_some() {
            self.note_progress(now, wanted.replica, None);
            return self.answer_fetch(ticket, &wanted, diverging, snapshot, fx, out);
        }
        self.note_progress(now, wanted.replica, Some(wanted.offset));
        self.advance(now, fx, out);
        if max_wait_ms <= 0 || self.has_news(&wanted) {
            return self.answer_fetch(ticket, &wanted, None, None, fx, out);
        }
        let waiting = WaitingFetch {
            ticket,
            until: now.mono.after_ms(i64::from(max_wait_ms)),
            wanted,
        };
        let Role::Leader(leadership) = &mut self.others.role else {
            return;
        };
        // A new fetch from a replica supersedes its previous one.
        let room = leadership.waiting.len() < limits::REPLICAS;
        let mut waits = leadership.waiting.iter_mut();
        match waits.find(|old| old.wanted.replica == wanted.replica) {
            Some(old) => {
                let old = std::mem::replace(old, waiting);
                self.answer_fetch(old.ticket, &old.wanted, None, None, fx, out);
            }
            None if room => leadership.waiting.push(waiting),
            None => self.answer_fetch(ticket, &wanted, None, None, fx, out),
        }
    }

    /// Validates the fetch offset. Returns where the replica's log diverges, or the snapshot that
    /// it needs.
    fn judge(&self, wanted: &Wanted) -> (Option<(LeaderEpoch, Offset)>, Option<SnapshotId>) {
        let base = self.others.base;
        let (offset, epoch) = (wanted.offset, wanted.last_epoch);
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

    fn has_news(&self, wanted: &Wanted) -> bool {
        let behind = |known: Offset| known < self.told_high_watermark();
        self.log().written() > wanted.offset || wanted.high_watermark.is_some_and(behind)
    }

    /// The high watermark for fetch responses: -1 until this leader's first record is committed. A
    /// follower may know a higher one than a new leader, and a Kafka follower fails if it
    /// decreases.
    pub(crate) fn told_high_watermark(&self) -> Offset {
        self.leading().map_or(Offset(-1), |_| self.high_watermark)
    }

    fn answer_waiting(&mut self, now: Now, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let Role::Leader(leadership) = &mut self.others.role else {
            return;
        };
        let waiting = std::mem::take(&mut leadership.waiting);
        let mut still = Vec::new();
        for one in waiting {
            if one.until <= now.mono || self.has_news(&one.wanted) {
                self.answer_fetch(one.ticket, &one.wanted, None, None, fx, out);
            } else {
                still.push(one);
            }
        }
        if let Role::Leader(leadership) = &mut self.others.role {
            leadership.waiting = still;
        }
    }

    fn answer_fetch(
        &mut self,
        ticket: Ticket,
        wanted: &Wanted,
        diverging: Option<(LeaderEpoch, Offset)>,
        snapshot: Option<SnapshotId>,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if diverging.is_none() && snapshot.is_none() {
            let fetch = FetchInWork {
                ticket,
                epoch: self.state.epoch,
                wanted: *wanted,
            };
            return self.answer_with_records(fetch, fx, out);
        }
        let body = ResponseBody::Fetch {
            diverging,
            snapshot,
            high_watermark: self.told_high_watermark(),
            log_start: self.others.base.end,
            records: Bytes::new(),
        };
        self.answer(ticket, ErrorCode::None, body, fx, out);
    }

    /// Fails the requests that were waiting when this node lost leadership.
    pub(crate) fn turn_away(
        &mut self,
        leadership: Leadership,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        for (_, fetch) in std::mem::take(&mut self.others.cold) {
            self.answer_with_records(fetch, fx, out);
        }
        let changes = leadership.changes.iter();
        for ticket in changes.filter_map(Change::ticket) {
            let error = ErrorCode::NotLeaderOrFollower;
            self.answer(ticket, error, ResponseBody::Empty, fx, out);
        }
        for waiting in leadership.waiting {
            let error = ErrorCode::NotLeaderOrFollower;
            self.answer(waiting.ticket, error, ResponseBody::Empty, fx, out);
        }
    }

    /// The highest offset that is durable on this node and on a majority of the voters.
    pub(crate) fn reached_by_majority(&self, fx: &impl Emit) -> Offset {
        let flushed = self.log().flushed();
        let Role::Leader(leadership) = &self.others.role else {
            return flushed;
        };
        let me = self.me();
        let mut ends: Vec<Offset> = Vec::new();
        for voter in self.electorate() {
            let of = |(key, _): &(&ReplicaKey, &Progress)| is(voter, **key);
            let known = leadership.progress.iter().filter(of);
            ends.push(if is(voter, me) {
                flushed
            } else {
                known
                    .map(|(_, progress)| progress.end)
                    .max()
                    .unwrap_or(Offset(0))
            });
        }
        plant!(fx, "removed-leader-counts-itself" => if !self.is_voter() { ends.push(flushed) });
        ends.sort_unstable();
        let needed = self.majority();
        plant!(fx, "committed-without-a-majority" => let needed = (needed - 1).max(1));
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
