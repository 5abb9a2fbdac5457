//! A replica's holes and doubts, as its role and an operator see them.
//!
//! Invariants
//! - A follower does not join the ISR with a hole that it may still fill, or that is not committed.
//! - An operator's acceptance of a loss applies to one attempt and one leader epoch.

use std::ops::Range;

use ottla_log::Log;
use ottla_machine::{LeaderEpoch, Level, NodeId, Offset};
use ottla_protocol::{HoleQuery, RepairStatus};
use ottla_replica::succession::Waiver;

use super::{FailedRepair, Partition};
use crate::{Answer, Follower, IsrProposal, ShardEffects};

impl Partition {
    /// The uncommitted offsets of its holes. A leader's followers cannot fetch them.
    pub fn uncommitted_holes(&self) -> impl Iterator<Item = Range<Offset>> {
        let holes = self.replica().into_iter().flat_map(|replica| {
            let holes = replica.log().holes();
            holes.map(|it| it.start.max(replica.high_watermark())..it.end)
        });
        holes.filter(|it| !it.is_empty())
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
        let may_fill = self.failed_repair.is_none() || self.uncommitted_holes().next().is_some();
        log.needs_replay() || self.has_holes && may_fill
    }

    /// The ISR with which a leader makes way for a follower that cannot pass its hole. An eligible
    /// follower has all committed records, so the records from that hole on are not committed.
    pub fn isr_without_blocked_leader(&self) -> Option<Vec<NodeId>> {
        self.failed_repair?;
        let leader = self.replica()?.leader()?;
        let is_blocked = |node: &NodeId| {
            let from = leader.fetch_offset(*node);
            from.is_some_and(|from| self.uncommitted_holes().any(|it| it.contains(&from)))
        };
        let mut others = self.metadata.isr.clone();
        others.retain(|it| *it != self.node);
        match others.is_empty() {
            true => Some(vec![self.metadata.elr.iter().copied().find(is_blocked)?]),
            false => others.iter().any(is_blocked).then_some(others),
        }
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

    /// Ends the doubt of a follower that has caught up with its leader's high watermark. That may
    /// lag after an election, so it also needs the leader's own epoch, or all that the leader has.
    pub fn confirm_end_at(&mut self, high_watermark: Offset, is_at_end: bool) {
        let is_in_sync = self.metadata.isr.contains(&self.node);
        let epoch = self.metadata.leader_epoch;
        if let Some(replica) = self.replica_mut()
            && replica.log().unconfirmed_end().is_some()
            && is_in_sync
            && (is_at_end || replica.log().latest_epoch() == epoch)
            && (Offset(0)..=replica.promised()).contains(&high_watermark)
        {
            replica.log_mut().confirm_end();
            self.is_unconfirmed = false;
        }
    }

    /// Whether an idempotent producer may repeat a batch that is in a hole, and that will return.
    pub fn may_miss_duplicates(&self, log: &Log) -> bool {
        let may_return = self.failed_repair != Some(FailedRepair::Unrepairable);
        log.has_unreplayed_holes() && (self.is_replicated() && may_return || log.needs_replay())
    }

    /// Whether the last attempt to fill the holes has not reached this replica.
    pub fn has_not_searched(&self, node: NodeId) -> bool {
        let searched = self.searched.as_ref().filter(|_| self.has_holes);
        searched.is_some_and(|all| all.iter().all(|it| it.0 != node))
    }

    /// Whether a candidate stops waiting for replicas that respond to probes, but not to its
    /// repair.
    pub fn has_given_up_search(&self, waiver: Waiver) -> bool {
        let is_current = self.failed_repair_in == self.metadata.leader_epoch;
        waiver != Waiver::None && self.failed_repair.is_some() && is_current
    }

    /// Whether a hole is filled, but the log has not been opened again since.
    pub fn needs_replay(&self) -> bool {
        self.open_log().is_some_and(Log::needs_replay)
    }

    /// Whether the log should be opened again to learn the producer state of its filled holes. A
    /// new leader state would know neither a proposal nor a handover.
    pub fn can_replay(&self) -> bool {
        let Some(replica) = self.replica().filter(|it| it.log().needs_replay()) else {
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
        self.accepts_loss |= self.has_holes;
        if self.awaits_replicas {
            self.waived_in = Some(self.metadata.leader_epoch);
        }
        if self.accepts_loss || self.awaits_replicas {
            let name = &self.dir_name;
            let text = format!("{name}: giving up the records that no reachable replica has");
            self.report_once(Level::Warn, text, fx);
        }
    }

    /// The response to a query for its holes.
    pub fn list_hole(&self, log: &Log, HoleQuery(after): HoleQuery) -> Answer {
        let is_candidate = self.is_unconfirmed && self.metadata.leader == self.node;
        let is_waived = is_candidate && self.waived_in == Some(self.metadata.leader_epoch);
        let status = RepairStatus {
            has_failed: self.failed_repair.is_some(),
            awaits_replicas: is_candidate && self.awaits_replicas,
            has_unconfirmed_end: log.unconfirmed_end().is_some(),
            accepts_loss: self.accepts_loss || is_waived && !self.has_holes,
        };
        let hole = log.holes().find(|it| after < it.end.0 && !it.is_empty());
        let hole = hole.unwrap_or(Offset(-1)..Offset(-1));
        Answer::Offset {
            timestamp: hole.end.0,
            offset: hole.start,
            leader_epoch: LeaderEpoch(status.bits()),
        }
    }
}
