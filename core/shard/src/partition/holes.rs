//! Supplies a replica's `Integrity` with the facts about its metadata and its log, and applies the
//! decisions about its holes and doubts.

use std::ops::Range;

use ottla_log::{Ending, Log};
use ottla_machine::{Level, NodeId, Offset};
use ottla_protocol::repair::Outcome;
use ottla_replica::integrity::{FollowerProgress, Role, View};

use super::{Partition, PartitionStage};
use crate::{Follower, IsrProposal, ReplicaHoles, ShardEffects};

impl Partition {
    /// The facts on which its `Integrity` decides.
    pub fn integrity_view(&self) -> View {
        let metadata = &self.metadata;
        let log = self.replica().map(|it| it.log());
        View {
            role: match metadata.leader == self.node {
                true if self.is_in_first_epoch() => Role::FirstLeader,
                true => Role::Elected,
                false if metadata.has_leader() && metadata.isr.contains(&self.node) => Role::InSync,
                false => Role::OutOfSync,
            },
            is_replicated: self.is_replicated(),
            has_unconfirmed_end: log.is_some_and(|it| it.unconfirmed_end().is_some()),
        }
    }

    /// The uncommitted offsets of its holes. A leader's followers cannot fetch them.
    pub fn uncommitted_holes(&self) -> impl Iterator<Item = Range<Offset>> {
        let holes = self.replica().into_iter().flat_map(|replica| {
            let holes = replica.log().holes();
            holes.map(|it| it.start.max(replica.high_watermark())..it.end)
        });
        holes.filter(|it| !it.is_empty())
    }

    /// Whether it has any. This visits the segments only if the log has holes.
    pub fn has_uncommitted_holes(&self) -> bool {
        self.integrity.has_holes() && self.uncommitted_holes().next().is_some()
    }

    /// Whether an elected replica may still need records of this log that no audit covers, because
    /// they are beyond its high watermark.
    pub fn may_complete_leader(&self) -> bool {
        let follower = self.replica().filter(|_| self.metadata.leader != self.node);
        follower.is_some_and(|it| {
            it.high_watermark() < it.log().assigned() && !it.has_fetched_from_leader()
        })
    }

    /// The start of the first hole of a follower that nobody relies on, if a crash may have torn
    /// it. Fetching the records from there again is then as safe as after a torn tail.
    pub fn torn_from(&self) -> Option<Offset> {
        let replica = self.replica().filter(|_| self.has_successor())?;
        let certain_to = replica.log().unconfirmed_end()?;
        let start = replica.log().holes().next()?.start;
        (certain_to <= start).then_some(start)
    }

    /// Whether the replica could not serve all that it would promise as a member of the ISR.
    pub fn is_unfit_for_isr(&self, log: &Log) -> bool {
        log.needs_replay() || !self.integrity.may_join_isr(self.has_uncommitted_holes())
    }

    /// The ISR with which a leader makes way for a follower that cannot pass its hole.
    pub fn isr_without_blocked_leader(&self) -> Option<Vec<NodeId>> {
        let leader = self.replica()?.leader();
        let leader = leader.filter(|_| self.integrity.has_holes())?;
        let is_blocked = |node: &NodeId| {
            let from = leader.fetch_offset(*node);
            from.is_some_and(|from| self.uncommitted_holes().any(|it| it.contains(&from)))
        };
        let mut others = self.metadata.isr.clone();
        others.retain(|it| *it != self.node);
        (self.integrity).successors(others, &self.metadata.elr, is_blocked)
    }

    /// A proposal in which no member joins, so that the request's own broker epoch suffices.
    pub fn proposal(&self, isr: impl IntoIterator<Item = NodeId>) -> IsrProposal {
        let members = isr.into_iter().map(|node| Follower { node, epoch: -1 });
        IsrProposal {
            partition: self.id,
            leader_epoch: self.metadata.leader_epoch,
            partition_epoch: self.metadata.partition_epoch,
            isr: members.collect(),
        }
    }

    /// Ends the doubt of a follower that has caught up with its leader's high watermark.
    pub fn confirm_end_at(&mut self, high_watermark: Offset, is_at_end: bool) {
        let view = self.integrity_view();
        let PartitionStage::HasLog(replica) = &mut self.stage else {
            return;
        };
        let progress = FollowerProgress {
            has_committed_records: (Offset(0)..=replica.promised()).contains(&high_watermark),
            has_leader_epoch: replica.log().latest_epoch() == self.metadata.leader_epoch,
            is_at_end,
        };
        if self.integrity.on_fetched(view, progress) {
            replica.log_mut().confirm_end();
        }
    }

    /// Whether an idempotent producer may repeat a batch that is in a hole, and that will return.
    pub fn may_miss_duplicates(&self, log: &Log) -> bool {
        let may_return = !self.integrity.is_unrepairable();
        log.has_unreplayed_holes() && (self.is_replicated() && may_return || log.needs_replay())
    }

    /// Whether a hole is filled, but the log has not been opened again since.
    pub fn needs_replay(&self) -> bool {
        self.open_log().is_some_and(Log::needs_replay)
    }

    /// Whether the log should be opened again to learn the producer state of its filled holes.
    pub fn can_replay(&self) -> bool {
        self.needs_replay() && self.can_reopen()
    }

    /// Whether the log can be closed and opened again. A new leader state would know neither a
    /// proposal nor a handover.
    pub fn can_reopen(&self) -> bool {
        let Some(replica) = self.replica() else {
            return false;
        };
        let is_changing = replica.leader().is_some_and(|leader| {
            leader.has_proposal() || leader.awaits_outcome() || leader.handover_limit().is_some()
        });
        // A deleted segment whose file still exists would return with its hole.
        self.is_open() && !is_changing && !replica.log().is_dropping()
    }

    /// Gives up the records that no reachable replica has.
    pub fn accept_loss(&mut self, fx: &mut ShardEffects) {
        if self.integrity.on_loss_accepted() {
            let name = &self.dir_name;
            let text = format!("{name}: giving up the records that no reachable replica has");
            self.report_once(Level::Warn, text, fx);
        }
    }

    /// Passes an operator's statement about a transaction to the log.
    pub fn state_outcome(&mut self, first: Offset, outcome: Outcome) {
        let ending = match outcome {
            Outcome::Abort => Ending::Marker { commit: false },
            Outcome::Commit => Ending::Marker { commit: true },
            Outcome::Continue => Ending::Continues,
        };
        if let Some(log) = self.open_log_mut() {
            log.state_outcome(first, ending);
        }
    }

    /// The response to a query for its holes.
    pub fn describe_holes(&self, log: &Log) -> ReplicaHoles {
        ReplicaHoles {
            holes: log.holes().filter(|it| !it.is_empty()).collect(),
            status: self.integrity.status(self.integrity_view()),
            unknown_outcomes: log.unknown_outcomes().copied().collect(),
        }
    }
}
