//! A draft of rules to replace [`crate::released`]. No replica is lost, replaced or nominated, and
//! no rule reads a clock.
//!
//! 1. **A log always opens.** A corrupt or missing record is a hole, which any replica can fill. A
//!    hole at the end leaves the end *open*, until the replica leads or joins the ISR.
//! 2. **A replica that is elected after a restart waits** for every broker that is not fenced, and
//!    for enough replicas to commit. It first appends what their logs add to its own.
//! 3. **A replica with an open end also waits for a witness**, or else for all replicas. A witness
//!    is in the ISR or the ELR, and its own end is not open, so it has every committed record. The
//!    holes that then remain at the end are dropped. No intact record ever is.
//!
//! The model hides these problems, which need a rule before the broker can follow the draft:
//! - A hole must know its leader epoch, or a stale replica could fill it. The broker does not save
//!   an epoch that starts in the active segment.
//! - A power loss can leave a hole before intact records, none of them committed. No follower can
//!   pass it, and the draft leaves it to an operator.
//! - A leader that drops a hole needs a new epoch, and the only member of an ISR cannot resign.
//! - Dropping a hole that the inventory lists hides a loss, and keeping one blocks the followers.
//! - Rule 2 waits forever for a broker that only the controller can reach.
//! - With `min.insync.replicas=1`, a crash of all nodes leaves no witness. A last leader with a
//!   torn write then waits for every replica.

use crate::cluster::{Action, Cluster};
use crate::nodes::{Node, Nodes};

/// A part of the rules that a test omits, to show that it is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clause {
    /// Rule 2: waiting for the brokers that are not fenced.
    WaitForUnfenced,
    /// Rule 3: waiting at all.
    WaitForWitness,
    /// Rule 3: a witness is in the ISR or the ELR.
    WitnessIsEligible,
    /// Rule 3: a witness has no open end.
    WitnessIsCertain,
}

/// The next step of the elected replica, or `None` while it has to wait.
pub(crate) fn next_step(
    cluster: &Cluster,
    min_isr: usize,
    omitted: Option<Clause>,
) -> Option<Action> {
    let node = cluster.candidate()?;
    let applies = |clause| omitted != Some(clause);
    let responding = cluster.responding();
    let peers = responding.without(node);
    let is_restarted = cluster.replicas[node].is_restarted;
    let is_in_doubt = is_in_doubt(cluster, node);
    if !is_restarted && !is_in_doubt {
        // An ordinary failover waits for nothing.
        return Some(Action::Lead);
    }
    let expected = Nodes::ALL.len() - cluster.metadata.fenced.len();
    if responding.len() < expected && applies(Clause::WaitForUnfenced) {
        // In this model, that broker will respond or be fenced.
        return None;
    }
    if responding.len() < min_isr {
        // Leading could commit nothing, and would make the next follower truncate.
        return None;
    }
    let is_witness = |peer: Node| {
        let is_eligible = cluster.metadata.is_eligible(peer) || !applies(Clause::WitnessIsEligible);
        let is_certain = !self::is_in_doubt(cluster, peer) || !applies(Clause::WitnessIsCertain);
        is_eligible && is_certain
    };
    let has_evidence = responding == Nodes::ALL || peers.iter().any(is_witness);
    if is_in_doubt && !has_evidence && applies(Clause::WaitForWitness) {
        return None;
    }
    let log = cluster.log(node);
    let can_fill = |offset| peers.iter().any(|it| cluster.log(it).supplies(log, offset));
    if (log.intact_end()..log.end()).any(can_fill) {
        // Filling comes first, because leading drops those holes.
        return None;
    }
    // Among logs that diverge, only an eligible replica's certainly has the committed records.
    let sources = peers.iter().filter(|it| cluster.log(*it).continues(log));
    let sources = sources.filter(|it| log.end() < cluster.log(*it).intact_end());
    let best =
        sources.max_by_key(|it| (cluster.metadata.is_eligible(*it), cluster.log(*it).newest()));
    Some(best.map_or(Action::Lead, Action::Complete))
}

fn is_in_doubt(cluster: &Cluster, node: Node) -> bool {
    let replica = &cluster.replicas[node];
    replica.has_open_end || replica.log.intact_end() < replica.log.end()
}

pub(crate) fn recover(cluster: &mut Cluster, node: Node) {
    cluster.replicas[node].has_open_end = is_in_doubt(cluster, node);
}

/// A leader that finds a hole at its end cannot tell whether followers can pass it. It therefore
/// applies the rules again.
pub(crate) fn on_corruption(cluster: &mut Cluster, node: Node) {
    if cluster.leader() == Some(node) && is_in_doubt(cluster, node) {
        cluster.epoch_start = None;
    }
}

pub(crate) fn drop_final_holes(cluster: &mut Cluster, node: Node) {
    let replica = &mut cluster.replicas[node];
    replica.log.truncate(replica.log.intact_end());
}
