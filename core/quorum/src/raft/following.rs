//! The follower role, for voters and observers: it fetches from the leader, one request at a time.
//!
//! - Durable fetch offset: a fetch promises that everything below its offset is durable here. The
//!   next fetch therefore waits until the previous records are synced.
//! - No committed truncation: committed records are never truncated.
//! - Bounded high watermark: it passes neither the leader's nor the local flushed offset.

use bytes::Bytes;
use ottla_machine::{Emit, LeaderEpoch, Level, Now, Offset, Time, plant, sometimes};
use ottla_protocol::ErrorCode;
use ottla_record::Batches;

use crate::open::DIR;
use crate::raft::continuity::Continuity;
use crate::raft::others::{Asked, Purpose};
use crate::raft::role::{Following, Role};
use crate::{
    CommittedBatch, Peer, PeerRequest, PeerResponse, Quorum, QuorumEvent, ResponseBody, SnapshotId,
    limits,
};

/// The maximum delay before a follower whose leader is down starts an election, in milliseconds.
const LEADER_GONE_MS: u64 = 100;

impl Quorum {
    /// Becomes a follower of `leader`.
    pub(crate) fn follow(&mut self, now: Now, leader: Peer, out: &mut Vec<QuorumEvent>) {
        self.state.leader = leader.id;
        self.others.leader_high_watermark = Offset(0);
        self.others.role = Role::Follower(Following {
            leader: leader.clone(),
            until: self.fetch_timeout(now),
            has_fetched: false,
            retry_at: None,
            join_at: None,
            is_told: false,
            since: now.mono,
            fetched_at: now.mono,
            continuity: Continuity::Unknown,
        });
        out.push(QuorumEvent::Leader(Some(leader), self.state.epoch));
    }

    /// Shortens the fetch timeout because the leader refuses connections or reports that it does
    /// not lead. A random delay keeps the voters from all starting an election together.
    pub fn on_leader_gone(&mut self, now: Now) {
        let drawn = self.others.rng.below(LEADER_GONE_MS) as i64;
        if let Role::Follower(following) = &mut self.others.role {
            let soon = now.mono.after_ms(drawn);
            following.until = following.until.min(soon);
        }
    }

    pub(crate) fn fetch_timeout(&self, now: Now) -> Time {
        now.mono.after_ms(self.others.settings.fetch_timeout_ms)
    }

    /// Sends the next fetch, or abandons the leader after the fetch timeout.
    pub(crate) fn go_on_following(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let (epoch, end) = self.tail();
        let is_durable = self.log().flushed() == end;
        let patience = self.fetch_timeout(now);
        let Role::Follower(following) = &mut self.others.role else {
            return;
        };
        let leader = following.leader.clone();
        following.retry_at = following.retry_at.filter(|at| *at > now.mono);
        let waits = following.retry_at.is_some();
        if following.until <= now.mono && !is_durable {
            // The local disk is slow, so no fetch was sent. The leader is not at fault.
            following.until = patience;
        }
        if following.until <= now.mono {
            if self.may_stand() {
                sometimes!(fx, "a metadata follower's fetch timed out");
                self.become_prospective(now, Some(leader), fx);
            } else {
                self.detach(now, out);
            }
            return self.act(now, fx, out);
        }
        self.go_on_joining(now, fx, out);
        if waits || self.is_fetching() {
            return;
        }
        if self.received().is_some() {
            return self.ask_for_snapshot(leader, fx, out);
        }
        plant!(fx, "fetch-before-flush" => let is_durable = true);
        if is_durable && !self.is_receiving() && !self.compare_first(now, fx, out) {
            self.ask_for_records(leader, epoch, end, fx, out);
        }
    }

    fn is_fetching(&self) -> bool {
        let mut asked = self.others.asked.values();
        asked.any(|asked| asked.epoch == self.state.epoch && asked.purpose.is_fetch())
    }

    /// Sends a fetch. All records below `offset` must be durable.
    fn ask_for_records(
        &mut self,
        from: Peer,
        last_fetched_epoch: LeaderEpoch,
        offset: Offset,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let request = PeerRequest::Fetch {
            replica: self.me(),
            epoch: self.state.epoch,
            offset,
            last_fetched_epoch,
            high_watermark: Some(self.high_watermark),
            max_wait_ms: limits::FETCH_WAIT_MS,
            max_bytes: limits::FETCH_BYTES.of(fx.switch()) as i32,
        };
        self.ask(from, Purpose::Fetch(offset), request, fx, out);
    }

    /// Queries one controller after another while this node cannot vote and knows no leader.
    pub(crate) fn look_for_leader(
        &mut self,
        now: Now,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let pause = self.others.settings.retry_backoff_ms.max(1);
        self.others.role = Role::Unattached {
            until: now.mono.after_ms(pause),
        };
        self.ask_somebody(fx, out);
    }

    /// Asks a random controller for the leader. One that owes a response may hang, and is skipped.
    pub(crate) fn ask_somebody(&mut self, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let mut peers: Vec<Peer> = self.other_voters().into_iter().map(|(_, it)| it).collect();
        let servers = self.others.settings.bootstrap_servers.iter().cloned();
        peers.extend(servers.map(|endpoint| Peer { id: None, endpoint }));
        if peers.is_empty() {
            // The log lists only this node: it ran alone, or the log is from another cluster. The
            // configured voters reveal which.
            let voters = self.others.settings.voters.iter();
            let others = voters.filter(|(node, _)| *node != self.identity.node);
            peers.extend(others.map(|(_, endpoint)| Peer {
                id: None,
                endpoint: endpoint.clone(),
            }));
        }
        peers.retain(|peer| !self.expects_fetch_from(peer));
        if peers.is_empty() {
            return;
        }
        let drawn = self.others.rng.below(peers.len() as u64);
        self.ask_for_leader(peers.swap_remove(drawn as usize), fx, out);
    }

    fn expects_fetch_from(&self, peer: &Peer) -> bool {
        self.others.asked.values().any(|asked| {
            let fetches = asked.purpose.is_fetch() || asked.purpose == Purpose::Discover;
            fetches && asked.to.endpoint == peer.endpoint
        })
    }

    /// The fetch is anonymous, because the histories have not been compared yet.
    fn ask_for_leader(&mut self, peer: Peer, fx: &mut impl Emit, out: &mut Vec<QuorumEvent>) {
        let (epoch, end) = self.tail();
        let request = self.anonymous_fetch(epoch, end);
        self.ask(peer, Purpose::Discover, request, fx, out);
    }

    /// A controller has named the leader of `epoch`. If that is this node's own epoch, the leader may
    /// be the one that this node has just given up on, so it has to respond itself first.
    pub(crate) fn on_discovered(
        &mut self,
        now: Now,
        asked: &Asked,
        (epoch, leader): (LeaderEpoch, Option<Peer>),
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let seeks = matches!(self.others.role, Role::Unattached { .. });
        match leader {
            Some(leader) if seeks && epoch == self.state.epoch && leader.id != asked.to.id => {
                if leader.id != Some(self.identity.node) && !self.expects_fetch_from(&leader) {
                    self.ask_for_leader(leader, fx, out);
                }
            }
            leader => {
                self.hear(now, epoch, leader, fx, out);
            }
        }
    }

    /// Handles the leader's response to a fetch.
    pub(crate) fn on_fetched(
        &mut self,
        now: Now,
        offset: Offset,
        response: PeerResponse,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if response.error == ErrorCode::NotLeaderOrFollower {
            sometimes!(
                fx,
                "a leader had been restarted and did not know that it led"
            );
            self.on_leader_gone(now);
        }
        let ResponseBody::Fetch {
            diverging,
            snapshot,
            high_watermark,
            records,
            ..
        } = response.body
        else {
            return self.on_fetch_failed(now);
        };
        let until = self.fetch_timeout(now);
        let (_, end) = self.tail();
        let Role::Follower(following) = &mut self.others.role else {
            return;
        };
        if response.error != ErrorCode::None || offset != end {
            return self.on_fetch_failed(now);
        }
        if following.continuity == Continuity::Unknown {
            // The fetch was sent before an interruption, so the histories are compared first.
            return;
        }
        following.until = until;
        following.has_fetched = true;
        if let Some((epoch, end)) = diverging {
            return self.on_diverging(now, epoch, end, fx, out);
        }
        if let Some(id) = snapshot {
            return self.on_snapshot_named(now, id, fx, out);
        }
        following.continuity = Continuity::Confirmed;
        self.take_records(now, &records, fx, out);
        self.others.leader_high_watermark = high_watermark;
        self.advance(now, fx, out);
    }

    /// The leader may have been restarted with another disk, so the histories are compared again.
    pub(crate) fn on_fetch_failed(&mut self, now: Now) {
        if let Role::Follower(following) = &mut self.others.role {
            following.continuity = Continuity::Unknown;
        }
        self.pause_fetching(now, 0);
    }

    /// Delays the next fetch by the retry backoff, and at least by `least_ms`.
    pub(crate) fn pause_fetching(&mut self, now: Now, least_ms: i64) {
        let pause = self.others.settings.retry_backoff_ms.max(least_ms).max(1);
        if let Role::Follower(following) = &mut self.others.role {
            following.retry_at = Some(now.mono.after_ms(pause));
        }
    }

    /// Appends the fetched batches to the log.
    fn take_records(
        &mut self,
        now: Now,
        records: &Bytes,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        for batch in Batches::new(records) {
            let batch = batch.map(|batch| CommittedBatch::new(records.slice_ref(batch.bytes())));
            let Ok(Ok(batch)) = batch else {
                break; // The size limit has truncated the last batch.
            };
            // A leader that is deposed during a read may send records that its successor wrote.
            let strange = batch.epoch > self.state.epoch || batch.base_offset != self.tail().1;
            if strange {
                break;
            }
            let log = self.log.as_mut().expect("a member's log is open");
            if let Err(refusal) = log.append_as_follower(now, batch.bytes.clone()) {
                let text = format!(
                    "cannot append a fetched batch to {DIR}: {}; fetching it again",
                    refusal.message
                );
                fx.note(Level::Warn, text);
                self.pause_fetching(now, limits::ERROR_BACKOFF_MS);
                break;
            }
            if let Err(why) = self.note_voters(&batch) {
                return self.offline(
                    format!("cannot decode a control record from the quorum leader: {why}"),
                    out,
                );
            }
            self.pending.push_back(batch);
        }
    }

    /// Applies the voter changes in a control batch. Truncating the batch reverts them.
    pub(crate) fn note_voters(&mut self, batch: &CommittedBatch) -> Result<(), String> {
        if !batch.control {
            return Ok(());
        }
        let before = self.voters.clone();
        self.read_control(&batch.bytes)?;
        if self.others.any && before != self.voters {
            let after = std::mem::replace(&mut self.voters, before);
            self.replace_voters(batch.base_offset, after);
        }
        Ok(())
    }

    /// Truncates the log to where it diverges from the leader's.
    fn on_diverging(
        &mut self,
        now: Now,
        epoch: LeaderEpoch,
        end: Offset,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        let (known, own_end) = self.log().epoch_end(epoch);
        let to = match known {
            LeaderEpoch::NONE => self.others.base.end.min(end),
            known if known == epoch => own_end.min(end),
            _ => own_end,
        };
        if to < self.high_watermark {
            let found = format!("its log diverges at offset {to}");
            return self.reject_history(&found, out);
        }
        self.cut(now, to, fx, out);
    }

    /// Sets the snapshot that precedes the first record served to other replicas.
    pub(crate) fn begins_at(&mut self, id: SnapshotId) {
        self.others.base = id;
    }
}
