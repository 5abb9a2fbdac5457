//! Checks a state in which all nodes run and the protocol has no step left.

use crate::cluster::Cluster;
use crate::log::Log;
use crate::nodes::{NODES, Nodes};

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
}

/// The stall that this state is, provided that it has no further step or is part of a cycle.
pub fn check(cluster: &Cluster, is_cycle: bool, loses_inventories: bool) -> Option<Stall> {
    let has_converged = cluster.leader().is_some()
        && cluster.metadata.isr == Nodes::ALL
        && NODES.iter().all(|it| {
            let replica = &cluster.replicas[*it];
            replica.log == cluster.committed && replica.high_watermark == replica.log.end()
        });
    if has_converged || cluster.is_destroyed {
        return None;
    }
    let has_guess = |log: &Log| log.holes().any(|it| log.is_guess(it));
    Some(if is_cycle {
        Stall::Cycle
    } else if loses_inventories && cluster.replicas.iter().any(|it| has_guess(&it.log)) {
        Stall::Guessed
    } else if is_unprovable(cluster) {
        Stall::Unprovable
    } else {
        Stall::Stuck
    })
}

fn is_unprovable(cluster: &Cluster) -> bool {
    let witnesses = cluster.witnesses(Nodes::ALL);
    let may_be_committed = |offset| witnesses.iter().all(|it| offset < cluster.log(it).end());
    let is_destroyed = |node, offset| {
        let log = cluster.log(node);
        let is_copy = |it: &usize| cluster.log(*it).has_copy(log, offset);
        cluster.committed_end(node) <= offset && !NODES.iter().any(is_copy)
    };
    let has_such_hole = |node| {
        let mut holes = cluster.log(node).holes();
        holes.any(|it| is_destroyed(node, it) && may_be_committed(it))
    };
    0 < cluster.damages && NODES.into_iter().any(has_such_hole)
}
