//! A follower accepts only a history that continues what it knows to be committed. Raft assumes
//! that, but it is false once a majority of the voters has lost or rolled back its disks. The
//! cluster id cannot detect this, because it may be configured, and epochs and offsets repeat.
//!
//! - The high watermark is stored in `quorum-state`, so committed records are not truncated after a
//!   restart either.
//! - Before it fetches from a leader, and after every interruption, a follower reads its last
//!   committed batch from that leader and compares the checksums. The leader serves that batch as
//!   long as it has the segment, even if a snapshot covers it.
//! - If the leader has only a snapshot, the owner checks its records ([`QuorumEvent::Offered`]).
//! - If the leader repeatedly cannot read the batch, or has it corrupt, the follower continues as
//!   if the leader had deleted it.
//!
//! A follower that finds another history goes offline, and leaves its log unchanged.

use ottla_machine::{Emit, LeaderEpoch, Level, Now, Offset, Time};
use ottla_protocol::ErrorCode;

use crate::committed::Anchor;
use crate::raft::role::{Continuity, RaftRole};
use crate::raft::state::RequestPurpose;
use crate::startup::DIR;
use crate::{PeerResponse, Quorum, QuorumEvent, ResponseBody, limits};

/// The end of every error about a history that does not continue this node's.
pub const OTHER_HISTORY: &str = "The controllers were probably started on empty or outdated disks. \
    This node stops to protect its data: start the controllers on their original data directories, \
    then start it again (see docs/controllers.md)";

impl Quorum {
    /// Whether this node may join the leader's cluster: it leads itself, has no history to lose, or
    /// has confirmed that the leader's history continues its own.
    pub fn shares_history(&self) -> bool {
        match &self.raft.role {
            RaftRole::Follower(follower) if follower.continuity == Continuity::Confirmed => true,
            RaftRole::Leader(_) => true,
            _ => !self.raft.multi_node || self.high_watermark == Offset(0),
        }
    }

    /// The epoch of the last committed record.
    pub(crate) fn committed_epoch(&self) -> LeaderEpoch {
        self.raft
            .anchor
            .map_or(self.raft.base.epoch, |anchor| anchor.epoch)
    }

    /// Commits the part of the recovered log that is known to have been committed before the start.
    pub(crate) fn restore_committed(&mut self, out: &mut Vec<QuorumEvent>) {
        if self.votes_alone() {
            return;
        }
        // Kafka and earlier releases store no committed offset. But a controller appends only after
        // the first batch of its epoch is committed, so each of its records proves that much.
        let decided = self.pending.iter().rfind(|batch| !batch.control);
        let epoch = decided.map(|batch| batch.epoch);
        let epoch = epoch.filter(|epoch| *epoch > self.raft.base.epoch);
        let first = self.pending.iter().find(|batch| Some(batch.epoch) == epoch);
        let proven = first.map_or(Offset(0), |batch| batch.next_offset);
        let committed = self.state.committed.max(proven).min(self.log().flushed());
        // After a repair, the stored offset may be the end of a batch that the log no longer has.
        let last = self.pending.iter().rfind(|it| it.next_offset <= committed);
        if let Some(end) = last.map(|it| it.next_offset) {
            self.commit(end, out);
        }
    }

    /// When the high watermark is due to be stored. The only voter never truncates its log.
    pub(crate) fn store_committed_deadline(&self) -> Time {
        if self.promised_high_watermark() > self.state.committed && !self.votes_alone() {
            self.raft.store_committed_at
        } else {
            Time::NEVER
        }
    }

    pub(crate) fn store_committed(&mut self, now: Now) {
        if self.store_committed_deadline() <= now.mono {
            self.state.committed = self.promised_high_watermark();
            self.raft.store_committed_at = now.mono.after_ms(limits::COMMITTED_OFFSET_INTERVAL_MS);
        }
    }

    /// Called when a fetch is due. Requests the anchor instead, and returns `true`, if the
    /// histories have to be compared first.
    pub(crate) fn compare_first(&mut self, now: Now, out: &mut Vec<QuorumEvent>) -> bool {
        let RaftRole::Follower(follower) = &mut self.raft.role else {
            return false;
        };
        let previous = std::mem::replace(&mut follower.fetched_at, now.mono);
        if previous.after_ms(self.raft.settings.fetch_timeout_ms) <= now.mono {
            // This process was suspended, and may have missed a restart of the leader.
            follower.continuity = Continuity::Unknown;
        }
        if follower.continuity != Continuity::Unknown {
            return false;
        }
        let Some(anchor) = self.raft.anchor else {
            follower.continuity = Continuity::Trimmed;
            return false;
        };
        let leader = follower.leader.clone();
        let request = self.anonymous_fetch(anchor.epoch, anchor.last_offset);
        self.send_request(leader, RequestPurpose::Compare(anchor), request, out);
        true
    }

    /// The leader has responded to the request for the anchor.
    pub(crate) fn on_compared(
        &mut self,
        now: Now,
        anchor: Anchor,
        response: PeerResponse,
        fx: &mut impl Emit,
        out: &mut Vec<QuorumEvent>,
    ) {
        if response.error == ErrorCode::NotLeaderOrFollower {
            self.on_leader_gone(now);
        }
        if response.error == ErrorCode::KafkaStorageError {
            return self.on_anchor_unreadable(now, anchor, fx);
        }
        let (
            ErrorCode::None,
            ResponseBody::Fetch {
                diverging,
                snapshot,
                records,
                ..
            },
        ) = (response.error, response.body)
        else {
            return self.on_fetch_failed(now);
        };
        if anchor.is_corrupt_in(&records) {
            return self.on_anchor_unreadable(now, anchor, fx);
        }
        let continuity = match Anchor::read(&records) {
            Some(found) if found == anchor => Continuity::Confirmed,
            None if snapshot.is_some() => Continuity::Trimmed,
            None if diverging.is_none() => return self.on_fetch_failed(now),
            _ => {
                let found = format!(
                    "it does not have the batch at offset {}",
                    anchor.last_offset
                );
                return self.reject_history(&found, out);
            }
        };
        let until = self.fetch_timeout(now);
        if let RaftRole::Follower(follower) = &mut self.raft.role {
            (follower.continuity, follower.until) = (continuity, until);
            follower.unreadable_anchors = 0;
        }
    }

    /// Retries the comparison, because the error may be transient. If it persists, the next fetch
    /// decides: this node does not need that batch, and must not wait for it forever.
    fn on_anchor_unreadable(&mut self, now: Now, anchor: Anchor, fx: &mut impl Emit) {
        self.on_fetch_failed(now);
        let until = self.fetch_timeout(now);
        let RaftRole::Follower(follower) = &mut self.raft.role else {
            return;
        };
        follower.until = until;
        follower.unreadable_anchors += 1;
        if follower.unreadable_anchors < limits::COMPARISON_ATTEMPTS {
            return;
        }
        (follower.continuity, follower.unreadable_anchors) = (Continuity::Trimmed, 0);
        let text = format!(
            "the batch at offset {} of {DIR} is unreadable or corrupt on controller {}, so this \
             node follows it without comparing that batch: check that controller's disk",
            anchor.last_offset,
            self.state.leader.map_or(-1, |id| id.0)
        );
        fx.note(Level::Warn, text);
    }

    /// Goes offline because the leader's history does not continue this node's.
    pub(crate) fn reject_history(&mut self, found: &str, out: &mut Vec<QuorumEvent>) {
        let leader = self.state.leader.map_or(-1, |id| id.0);
        let why = format!(
            "the metadata of controller {leader} (epoch {}) does not continue this node's, which \
             is committed up to offset {}: {found}. {OTHER_HISTORY}",
            self.state.epoch,
            self.high_watermark.max(self.state.committed)
        );
        self.offline(why, out);
    }
}
