//! Gives up the roles that this node cannot fill, and replaces a leader that it cannot reach.
//!
//! | trouble | the node |
//! |---|---|
//! | the metadata log is stalled or full | resigns as quorum leader, and requests fencing once that is safe |
//! | a log directory is stalled or full | hands over each partition there once that is safe, and leaves ISRs |
//! | it cannot connect to a leader | leaves its ISRs, or takes over those that would become too small |
//!
//! A node that cannot apply metadata hands over no single partition, because it would keep naming
//! itself as the leader. None of this needs the disk, and all of it ends with the trouble.

use ottla_machine::{Effects, Now, Time};

use super::NodeState;
use crate::metadata_node::{Handover, Writability};
use crate::{Broker, limits};

impl Broker {
    /// Whether the node cannot apply metadata, and can give up all of its leaderships.
    pub fn wants_fencing(&self) -> bool {
        let node = self.metadata_node.as_ref();
        node.is_some_and(|it| it.writability() == Writability::WantsFencing)
    }

    fn has_bad_disk(&self) -> bool {
        self.stalls.stalled().next().is_some() || self.shard.is_full() || self.lease.lacks_space()
    }

    /// The next check. The last one after the trouble withdraws a request for fencing.
    pub(super) fn handover_deadline(&self) -> Option<Time> {
        let node = self.metadata_node.as_ref()?;
        let peers = self.peers.as_ref()?;
        let is_needed =
            self.has_bad_disk() || peers.may_have_unreachable_leader() || node.is_stuck();
        is_needed.then_some(self.handover_check_at)
    }

    pub(super) fn check_handovers(&mut self, now: Now, fx: &mut Effects<Broker>) {
        if self.handover_deadline().is_none_or(|at| now.mono < at) {
            return;
        }
        self.handover_check_at = now.mono.after_ms(limits::HANDOVER_CHECK_MS);
        let mut unreachable = self.peers_mut().unreachable_leaders(now.mono);
        let is_stuck =
            self.is_metadata_dir_stalled() || self.lease.is_blocked_by_full_disk(now.mono);
        let writability = if !is_stuck {
            Writability::Writable
        } else if self.shard.hand_over_all(now, &mut self.shard_fx) || self.wants_fencing() {
            // The decision lasts as long as its cause, because followers stop fetching from a
            // fenced broker.
            Writability::WantsFencing
        } else {
            Writability::Stuck
        };
        self.metadata_node_mut().set_writability(writability);
        // On a full disk, the quorum's leader resigns when an append fails.
        if self.is_metadata_dir_stalled() {
            self.metadata_node_mut().resign_for_stall(now, fx);
        }
        if !matches!(self.state, NodeState::Serving) {
            return;
        }
        if self.has_bad_disk()
            && !is_stuck
            && self.metadata_node_mut().may_request(Handover::AsLeader)
        {
            let proposals = self.shard.resignations(now, &mut self.shard_fx);
            self.metadata_node_mut()
                .hand_over(now, Handover::AsLeader, &proposals, fx);
        }
        let patience_ms = self.unreachable_leader_ms();
        unreachable.retain(|it| it.since.after_ms(patience_ms) <= now.mono);
        if self.metadata_node_mut().may_request(Handover::AsFollower) {
            let proposals = self.shard.follower_proposals(&unreachable);
            self.metadata_node_mut()
                .hand_over(now, Handover::AsFollower, &proposals, fx);
        }
    }

    /// How long a follower tries to connect to its leader before it turns to the controller.
    fn unreachable_leader_ms(&self) -> i64 {
        match &self.start {
            Some(start) if !self.trusts_refusals() => {
                let session_ms = start.settings.integer("broker.session.timeout.ms");
                session_ms.max(limits::UNREACHABLE_LEADER_MS)
            }
            _ => limits::UNREACHABLE_LEADER_MS,
        }
    }
}
