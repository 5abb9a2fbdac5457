//! Computes a partition's ISR and leader after a change.
//!
//! | ISR after the change | ELR | last known | elected |
//! |---|---|---|---|
//! | has an active replica | | | the leader if it is one, else the first of the replicas in it |
//! | the leader, which is shutting down | | | the leader, until another replica has caught up |
//! | empty | has an active replica | | the first of the replicas in it; it becomes the ISR, and the others stay eligible |
//! | empty | empty | one replica, active | that one, unclean: the partition is RECOVERING |
//! | | | | any active replica where unclean election is allowed, unclean; else none |
//!
//! - ELR completeness: nothing is committed while the ISR is below min ISR. A replica that leaves
//!   it then has all committed records, and stays eligible (ELR) unless it shut down uncleanly.
//! - Last replica: without ELR, the last replica never leaves the ISR.
//! - Last known leader: if all replicas shut down uncleanly, the last leader may lead again,
//!   because it was in sync to the end. It must return with the same disk.
//! - Replica removal: removing a replica starts a new leader epoch, so its earlier promises no
//!   longer count.

use ottla_machine::NodeId;
use ottla_metadata::{Image, Partition, RecoveryState};
use ottla_protocol::Uuid;
use ottla_protocol::messages::PartitionChangeRecord;

use crate::placement::directory;
use crate::reassignment::Assignment;

/// The settings and conditions under which a partition's leader is elected.
pub(crate) struct ElectionRules<'a> {
    /// `min.insync.replicas`.
    pub(crate) min_isr: usize,
    /// Whether ELR is enabled.
    pub(crate) elr: bool,
    /// Whether an out-of-sync replica may lead when no other can.
    pub(crate) unclean: bool,
    /// Whether a node may lead now.
    pub(crate) may_lead: &'a dyn Fn(NodeId) -> bool,
    /// A broker that shut down uncleanly, and so may have lost its latest writes.
    pub(crate) stopped_uncleanly: Option<NodeId>,
    /// Whether a remaining replica has just reported its [audit](crate::audits).
    pub(crate) is_audited: bool,
    /// The brokers and their directories.
    pub(crate) image: &'a Image,
}

impl ElectionRules<'_> {
    /// Whether a broker is in controlled shutdown and not fenced yet.
    fn is_leaving(&self, node: NodeId) -> bool {
        let broker = self.image.broker(node);
        broker.is_some_and(|it| it.in_controlled_shutdown && !it.fenced)
    }

    /// The final assignment and its ISR, if a reassignment may complete with this ISR.
    fn completed(
        &self,
        assignment: &Assignment,
        partition: &Partition,
        isr: &[NodeId],
    ) -> Option<(Assignment, Vec<NodeId>)> {
        let completed = assignment.completed(partition, isr, self.min_isr);
        completed.filter(|_| self.is_audited || !assignment.needs_audit(self.image))
    }
}

/// The record that sets the ISR to `isr`, or `None` if nothing changes. It may complete a
/// reassignment.
pub(crate) fn change(
    partition: &Partition,
    isr: &[NodeId],
    rules: &ElectionRules<'_>,
) -> Option<PartitionChangeRecord> {
    let is_reassigning = !(partition.adding.is_empty() && partition.removing.is_empty());
    let completed = |isr: &[NodeId]| {
        let assignment = is_reassigning.then(|| Assignment::of(partition))?;
        rules.completed(&assignment, partition, isr)
    };
    if let Some((assignment, isr)) = completed(isr) {
        return assign(partition, Some(assignment), &isr, rules);
    }
    let record = assign(partition, None, isr, rules)?;
    // No AlterPartition follows if the leader that is elected from the ELR is the only target.
    let elected = Some(NodeId(record.leader)).filter(|it| partition.elr.contains(it));
    match elected
        .filter(|_| isr.is_empty())
        .and_then(|it| completed(&[it]))
    {
        Some((assignment, isr)) => assign(partition, Some(assignment), &isr, rules),
        None => Some(record),
    }
}

/// The record that sets a new assignment and ISR.
pub(crate) fn change_to(
    partition: &Partition,
    assignment: Assignment,
    isr: &[NodeId],
    rules: &ElectionRules<'_>,
) -> Option<PartitionChangeRecord> {
    match rules.completed(&assignment, partition, isr) {
        Some((assignment, isr)) => assign(partition, Some(assignment), &isr, rules),
        None => assign(partition, Some(assignment), isr, rules),
    }
}

/// Builds the change record. Without an `assignment`, the replicas stay the same.
fn assign(
    partition: &Partition,
    assignment: Option<Assignment>,
    isr: &[NodeId],
    rules: &ElectionRules<'_>,
) -> Option<PartitionChangeRecord> {
    let replicas = assignment.as_ref().map(|it| &it.replicas);
    let replicas = replicas.unwrap_or(&partition.replicas);
    let adding = assignment.as_ref().map(|it| it.adding.len());
    let settled = adding.map_or(partition.replication_factor(), |adding| {
        replicas.len() - adding
    });
    let mut next = NextState {
        replicas,
        min_isr: rules.min_isr.min(settled),
        isr: isr.to_vec(),
        leader: partition.leader,
        elected_uncleanly: false,
        recovery_state: partition.recovery_state,
    };
    next.elect(partition, rules);
    let elr = next.eligible(partition, rules);
    let last_known = next.last_known(partition, rules);
    if next.isr.is_empty() && !rules.elr {
        next.isr.clone_from(&partition.isr);
    }

    let leaves = partition.replicas.iter().any(|it| !replicas.contains(it));
    let mut record = PartitionChangeRecord {
        isr: changed(&partition.isr, &next.isr),
        leader: if next.leader == partition.leader && !leaves {
            PartitionChangeRecord::default().leader
        } else {
            next.leader.0
        },
        leader_recovery_state: if next.recovery_state == partition.recovery_state {
            PartitionChangeRecord::default().leader_recovery_state
        } else {
            next.recovery_state.code()
        },
        eligible_leader_replicas: changed(&partition.elr, &elr),
        last_known_elr: changed(&partition.last_known_elr, &last_known),
        ..PartitionChangeRecord::default()
    };
    if let Some(to) = &assignment {
        record.replicas = changed(&partition.replicas, &to.replicas);
        record.adding_replicas = changed(&partition.adding, &to.adding);
        record.removing_replicas = changed(&partition.removing, &to.removing);
        let moved = record.replicas.is_some();
        record.directories = moved.then(|| directories(partition, &to.replicas, rules.image));
    }
    (record != PartitionChangeRecord::default()).then_some(record)
}

/// The directories of the new assignment. Remaining replicas keep theirs.
fn directories(partition: &Partition, replicas: &[NodeId], image: &Image) -> Vec<Uuid> {
    let known = |node: &NodeId| {
        let position = partition.replicas.iter().position(|it| it == node)?;
        partition.directories.get(position).copied()
    };
    let each = replicas.iter();
    each.map(|node| known(node).unwrap_or_else(|| directory(image, *node)))
        .collect()
}

fn changed(from: &[NodeId], to: &[NodeId]) -> Option<Vec<i32>> {
    (from != to).then(|| to.iter().map(|node| node.0).collect())
}

struct NextState<'a> {
    replicas: &'a [NodeId],
    /// The effective minimum ISR, capped by the replication factor.
    min_isr: usize,
    isr: Vec<NodeId>,
    leader: NodeId,
    /// The new leader may lack committed records, so the ELR must be cleared.
    elected_uncleanly: bool,
    recovery_state: RecoveryState,
}

impl NextState<'_> {
    fn elect(&mut self, partition: &Partition, rules: &ElectionRules<'_>) {
        let elr = self.complete_replicas(partition, rules);
        let eligible = |node: &NodeId| {
            let in_elr = self.isr.is_empty() && elr.contains(node);
            (self.isr.contains(node) || in_elr) && (rules.may_lead)(*node)
        };
        if partition.has_leader() && eligible(&partition.leader) {
            return;
        }
        if let Some(clean) = self.replicas.iter().copied().find(eligible) {
            self.leader = clean;
            if !self.isr.contains(&clean) {
                self.isr = vec![clean];
            }
            self.isr.retain(|node| !rules.is_leaving(*node));
            return;
        }
        if self.isr.contains(&partition.leader) && rules.is_leaving(partition.leader) {
            return;
        }
        let last_known = match partition.last_known_elr.as_slice() {
            [only]
                if self.replicas.contains(only)
                    && partition.replicas.contains(only)
                    && rules.elr
                    && self.isr.is_empty()
                    && elr.is_empty() =>
            {
                Some(*only)
            }
            _ => None,
        };
        let any = || {
            let mut replicas = self.replicas.iter().copied();
            replicas.find(|node| rules.unclean && (rules.may_lead)(*node))
        };
        match last_known
            .filter(|node| (rules.may_lead)(*node))
            .or_else(any)
        {
            Some(unclean) => {
                self.leader = unclean;
                self.isr = vec![unclean];
                self.elected_uncleanly = true;
                self.recovery_state = RecoveryState::Recovering;
            }
            None => self.leader = Partition::NO_LEADER,
        }
    }

    /// The replicas outside the ISR that still have all committed records.
    fn complete_replicas(&self, partition: &Partition, rules: &ElectionRules<'_>) -> Vec<NodeId> {
        if !rules.elr {
            return Vec::new();
        }
        let had_all = partition.elr.iter().chain(&partition.isr).copied();
        let still = |node: &NodeId| {
            let is_replica = self.replicas.contains(node) && !self.isr.contains(node);
            is_replica && rules.stopped_uncleanly != Some(*node)
        };
        distinct(had_all.filter(still))
    }

    /// The ELR after the change.
    fn eligible(&self, partition: &Partition, rules: &ElectionRules<'_>) -> Vec<NodeId> {
        let meets_min_isr = self.isr.len() >= self.min_isr;
        match self.elected_uncleanly || meets_min_isr {
            true => Vec::new(),
            false => self.complete_replicas(partition, rules),
        }
    }

    /// The last leader of a leaderless partition, while it is a replica. If it were removed and
    /// added again, it would have an empty log.
    fn last_known(&self, partition: &Partition, rules: &ElectionRules<'_>) -> Vec<NodeId> {
        let mut last_known = if !rules.elr || self.leader != Partition::NO_LEADER {
            Vec::new()
        } else if partition.has_leader() && self.isr.is_empty() {
            vec![partition.leader]
        } else {
            partition.last_known_elr.clone()
        };
        last_known.retain(|node| self.replicas.contains(node) && partition.replicas.contains(node));
        last_known
    }
}

fn distinct(nodes: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
    let mut list = Vec::new();
    for node in nodes {
        if !list.contains(&node) {
            list.push(node);
        }
    }
    list
}
