//! Checks a state in which the protocol has no step left. All nodes run, except for one that is
//! gone for good.

use ottla_machine::{LeaderEpoch, Offset};

use crate::bounds::Bounds;
use crate::cluster::Cluster;
use crate::log::Log;
use crate::nodes::Node;
use crate::partners;

/// Why a partition in which every committed record has an intact copy does not recover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// No step is left, and the replicas have not converged.
    Stuck,
    /// The leadership moves in a cycle.
    Cycle,
    /// Recovery has guessed the leader epoch of a hole, and no replica can confirm a record for it.
    Guessed,
    /// Unavoidable: corruption has destroyed a record, and no replica can show that it was not
    /// committed.
    Unprovable,
    /// Unavoidable: only the node that is gone may be elected.
    Leaderless,
    /// Unavoidable: the node that is gone may have a committed record that the others have lost.
    Awaited,
}

/// The stall that this state is, provided that it has no further step or is part of a cycle.
pub fn check(cluster: &Cluster, is_cycle: bool, bounds: &Bounds) -> Option<Stall> {
    if has_converged(cluster) || cluster.is_destroyed && !bounds.has_operator {
        return None;
    }
    let has_guess = |log: &Log| log.holes().any(|it| log.is_guess(it));
    Some(if is_cycle {
        Stall::Cycle
    } else if cluster.metadata.leader().is_none() && !cluster.gone.is_empty() {
        Stall::Leaderless
    } else if bounds.has_operator {
        Stall::Stuck
    } else if bounds.loses_inventories && cluster.replicas.iter().any(|it| has_guess(&it.log)) {
        Stall::Guessed
    } else if is_unprovable(cluster) {
        Stall::Unprovable
    } else if cluster.candidate().is_some_and(|it| must_wait(cluster, it)) {
        Stall::Awaited
    } else {
        Stall::Stuck
    })
}

fn has_converged(cluster: &Cluster) -> bool {
    let Some(leader) = cluster.leader() else {
        return false;
    };
    let metadata = &cluster.metadata;
    let running = metadata.replicas.minus(cluster.gone);
    let log = cluster.log(leader);
    let is_current = |it: Node| {
        let replica = &cluster.replicas[it];
        replica.log == *log && replica.high_watermark == log.end()
    };
    let is_reassigning = !(metadata.adding.is_empty() && metadata.removing.is_empty());
    metadata.isr == running
        && !is_reassigning
        && log.holes().next().is_none()
        && running.iter().all(is_current)
}

fn is_unprovable(cluster: &Cluster) -> bool {
    let running = cluster.responding();
    let witnesses = cluster.witnesses(running);
    let may_be_committed = |offset| witnesses.iter().all(|it| offset < cluster.log(it).end());
    let is_destroyed = |node, offset| {
        let log = cluster.log(node);
        let is_copy = |it: Node| cluster.log(it).has_copy(log, offset);
        cluster.committed_end(node) <= offset && !running.iter().any(is_copy)
    };
    let has_such_hole = |node| {
        let mut holes = cluster.log(node).holes();
        holes.any(|it| is_destroyed(node, it) && may_be_committed(it))
    };
    0 < cluster.used.damages && running.iter().any(has_such_hole)
}

/// Whether a twin of this history has a committed record only on the node that is gone. It has none
/// if all other replicas have excluded that node before the first record that the candidate lacks,
/// and in an epoch of which it has a record.
fn must_wait(cluster: &Cluster, candidate: Node) -> bool {
    let running = cluster.responding();
    let log = cluster.log(candidate);
    let first_missing = Offset(log.first_missing().into());
    let epoch = LeaderEpoch(log.intact_epoch().into());
    let has_excluded = |it: Node| {
        let stored = cluster.replicas[it].partners;
        stored.is_some_and(|it| it.start() <= first_missing && it.epoch() <= epoch)
            && partners::excluded(cluster, it).overlaps(cluster.gone)
    };
    // A disk that has lost a durable record puts the witnesses in doubt too.
    let has_lost_record = |it: Node| {
        let replica = &cluster.replicas[it];
        let durable_end = replica.unconfirmed_end.unwrap_or(replica.log.end());
        replica.log.end() < durable_end || replica.log.holes().any(|it| it < durable_end)
    };
    let has_no_witness = cluster.witnesses(running).is_empty();
    !cluster.gone.is_empty()
        && !running.iter().all(has_excluded)
        && (has_no_witness || running.iter().any(has_lost_record))
}
