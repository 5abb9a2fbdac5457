//! Checks each step for the loss of a committed record that has an intact copy.
//!
//! Three kinds of history have a twin in which the candidate sees the same files, metadata and
//! responses, and in which its step is required. Each has its own [`Loss`], and only a step of a
//! candidate can have one of them. After a waiver, the silent replicas count as if they had no log.

use ottla_replica::succession::{Step, Waiver};

use crate::action::Action;
use crate::candidate;
use crate::cluster::{Cluster, Loss};
use crate::nodes::{Node, Nodes, node_of};

/// Notes a loss in `after`. The faults of the step have already happened in `before`.
pub fn check(before: &Cluster, action: Action, after: &mut Cluster) {
    let deleted = before.surviving().find(|it| after.holders(*it).is_empty());
    let missing = after.leader().and_then(|it| missing(after, it));
    let unavoidable = |offset| match action {
        Action::Succeed(step, peers) => unavoidable(before, step, peers, offset),
        _ => None,
    };
    let removed = before.metadata.replicas.minus(after.metadata.replicas);
    if after.loss.is_some() {
        // The step itself has found one.
    } else if deleted.is_some() && !removed.is_empty() {
        after.loss = Some(Loss::Reassigned);
    } else if let Some(offset) = deleted {
        after.loss = unavoidable(offset).or(Some(Loss::Deleted));
    } else if let Some(offset) = missing {
        let lost = after.metadata.lost;
        let loss = match after.holders(offset).iter().all(|it| lost.contains(it)) {
            true => Loss::Condemned,
            false => Loss::Overlooked,
        };
        after.loss = unavoidable(offset).or(Some(loss));
    } else if let Some(leader) = after.leader() {
        // No protocol can keep the records that have no copy.
        after.committed.truncate(after.committed_end(leader));
    } else if let Some(node) = after.candidate() {
        if let Action::Succeed(Step::Truncate(_), peers) = action
            && after.committed_end(node) < before.committed_end(node)
            && is_deceived(before, peers.with(node))
        {
            // The candidate now lacks committed offsets too, and cannot know it.
            after.rolled_back = after.rolled_back.with(node);
        }
        // The history is decided once the candidate has another record at a committed offset.
        let is_replaced = after.committed_end(node) < after.log(node).end();
        let replaced = self::missing(after, node).filter(|_| is_replaced);
        after.loss = replaced.and_then(unavoidable);
        // The new hole has a guessed epoch, so the record of a silent replica may never fit it.
        if let Action::Succeed(Step::Extend, _) = action {
            let waived = self::missing(before, node).and_then(unavoidable);
            after.loss = after.loss.or(waived.filter(|it| *it == Loss::Waived));
        }
    }
}

/// The first committed offset that has an intact copy, and for which this log has no place.
fn missing(cluster: &Cluster, node: Node) -> Option<u8> {
    let end = cluster.committed_end(node);
    cluster.surviving().find(|it| end <= *it)
}

/// The kind of history in which no protocol can keep the record at `offset`, if this is one.
fn unavoidable(cluster: &Cluster, step: Step, peers: Nodes, offset: u8) -> Option<Loss> {
    let node = cluster.candidate().expect("a replica is elected");
    let visible = peers.with(node);
    // The first committed offset that the step leaves the candidate without.
    let first = match step {
        Step::Truncate(hole) => cluster.committed_end(node).min(hole.0 as u8),
        _ => cluster.committed_end(node),
    };
    let silent = cluster.metadata.replicas.minus(visible);
    let is_waived = cluster.integrity[node].waiver(Waiver::None) != Waiver::None;
    let is_only_on_silent = |it| {
        let holders = cluster.holders(it);
        !holders.is_empty() && !holders.overlaps(visible)
    };
    if is_waived && (is_only_on_silent(offset) || looks_torn(cluster, visible, first)) {
        return Some(Loss::Waived);
    }
    // A wait would be in vain for a replica that the partners exclude, and that is really behind.
    let is_behind = |it| cluster.log(it).end() <= first && !was_durable(cluster, it, first);
    let is_excluded = cluster.replicas[node].partners.is_some() && silent.iter().all(is_behind);
    let knows_all = silent.is_empty() || is_waived || is_excluded;
    let is_hidden = |it| knows_all && is_behind_guess(cluster, node, it, first);
    let copies = cluster.holders(first).filter(|it| !is_hidden(it));
    let is_shown = offset < candidate::committed(cluster, node, peers) || copies.overlaps(peers);
    let may_wait = !knows_all && visible.iter().any(|it| was_durable(cluster, it, first));
    if is_deceived(cluster, visible) && !is_shown && !may_wait {
        // The twin has no rollback, and has committed nothing from `first` on. It must not wait,
        // because all replicas have responded, or because it has had only power losses.
        return Some(Loss::Undetectable);
    }
    let is_complete = |it| !cluster.rolled_back.contains(it);
    if !knows_all || cluster.witnesses(visible).iter().any(is_complete) {
        return None;
    }
    match step {
        _ if looks_torn(cluster, Nodes::ALL, first) => Some(Loss::LooksTorn),
        Step::Fetch(source) if is_ambiguous(cluster, peers, node_of(source), first) => {
            Some(Loss::Ambiguous)
        }
        _ => None,
    }
}

/// Whether a guess hides if the record that `peer` has at `offset` belongs to the candidate's log.
/// In the twin it does not, and only the disk with the guess is faulty. That needs no operator.
fn is_behind_guess(cluster: &Cluster, node: Node, peer: Node, offset: u8) -> bool {
    let (own, other) = (cluster.log(node), cluster.log(peer));
    match own.is_guess(offset) {
        true => !other.can_fill(own, offset),
        false => own.depends_on_guess(other),
    }
}

/// Whether none of these `nodes` shows that the record at `offset` was ever durable. In the twin, a
/// power loss has torn it, and nothing after it is committed.
fn looks_torn(cluster: &Cluster, nodes: Nodes, offset: u8) -> bool {
    let shows_it = |node| was_durable(cluster, node, offset);
    !cluster.holders(offset).overlaps(nodes) && !nodes.iter().any(shows_it)
}

/// Whether the replica knows that it had the committed record at `offset` durably.
pub fn was_durable(cluster: &Cluster, node: Node, offset: u8) -> bool {
    let replica = &cluster.replicas[node];
    let end = replica.log.end();
    let has_diverged = cluster.committed_end(node) < end.min(offset + 1);
    let durable_end = replica.unconfirmed_end.unwrap_or(end);
    offset < cluster.shown_high_watermark(node) || offset < durable_end && !has_diverged
}

/// Whether nothing favors the committed record over that of `source`, whose epoch is later. The
/// twin has committed the latter.
fn is_ambiguous(cluster: &Cluster, peers: Nodes, source: Node, offset: u8) -> bool {
    peers.iter().all(|it| {
        let replica = &cluster.replicas[it];
        let is_older = replica.log.last_epoch() < cluster.log(source).last_epoch();
        let is_unconvincing = is_older && cluster.shown_high_watermark(it) <= offset;
        !cluster.metadata.is_eligible(it) && (it == source || is_unconvincing)
    })
}

/// Whether one of these replicas should have every committed record, and was rolled back.
fn is_deceived(cluster: &Cluster, nodes: Nodes) -> bool {
    cluster.witnesses(nodes).overlaps(cluster.rolled_back)
}
