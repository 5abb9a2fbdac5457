//! Checks each step for the loss of a committed record that has an intact copy.
//!
//! Three kinds of history have a twin in which the candidate sees the same files, metadata and
//! responses, and in which its step is required. Each has its own [`Loss`], and only a step of a
//! candidate can have one of them.

use ottla_replica::succession::Step;

use crate::action::Action;
use crate::candidate;
use crate::cluster::{Cluster, Loss};
use crate::nodes::{Node, Nodes};

/// Notes a loss in `after`. The faults of the step have already happened in `before`.
pub fn check(before: &Cluster, action: Action, after: &mut Cluster) {
    let deleted = before.surviving().find(|it| after.holders(*it).is_empty());
    let missing = after.leader().and_then(|it| missing(after, it));
    let unavoidable = |offset| match action {
        Action::Succeed(step, peers) => unavoidable(before, step, peers, offset),
        _ => None,
    };
    if let Some(offset) = deleted {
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
    let is_hidden = |it| visible == Nodes::ALL && is_behind_guess(cluster, node, it, first);
    let copies = cluster.holders(first).filter(|it| !is_hidden(it));
    let is_shown = offset < candidate::committed(cluster, node, peers) || copies.overlaps(peers);
    let may_wait =
        visible != Nodes::ALL && visible.iter().any(|it| was_durable(cluster, it, first));
    if is_deceived(cluster, visible) && !is_shown && !may_wait {
        // The twin has no rollback, and has committed nothing from `first` on. It must not wait,
        // because all replicas have responded, or because it has had only power losses.
        return Some(Loss::Undetectable);
    }
    let is_complete = |it| !cluster.rolled_back.contains(it);
    if visible != Nodes::ALL || cluster.witnesses(visible).iter().any(is_complete) {
        return None;
    }
    match step {
        _ if looks_torn(cluster, first) => Some(Loss::LooksTorn),
        Step::Fetch(source) if is_ambiguous(cluster, peers, source.0 as Node, first) => {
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

/// Whether nothing shows that the record at `offset` was ever durable. In the twin, a power loss
/// has torn it, and nothing after it is committed.
fn looks_torn(cluster: &Cluster, offset: u8) -> bool {
    let shows_it = |node| was_durable(cluster, node, offset);
    cluster.holders(offset).is_empty() && !Nodes::ALL.iter().any(shows_it)
}

/// Whether the replica knows that it had the committed record at `offset` durably.
fn was_durable(cluster: &Cluster, node: Node, offset: u8) -> bool {
    let replica = &cluster.replicas[node];
    let end = replica.log.end();
    let has_diverged = cluster.committed_end(node) < end.min(offset + 1);
    let durable_end = replica.unconfirmed_end.unwrap_or(end);
    offset < replica.high_watermark || offset < durable_end && !has_diverged
}

/// Whether nothing favors the committed record over that of `source`, whose epoch is later. The
/// twin has committed the latter.
fn is_ambiguous(cluster: &Cluster, peers: Nodes, source: Node, offset: u8) -> bool {
    peers.iter().all(|it| {
        let replica = &cluster.replicas[it];
        let is_older = replica.log.last_epoch() < cluster.log(source).last_epoch();
        let is_unconvincing = is_older && replica.high_watermark <= offset;
        !cluster.metadata.is_eligible(it) && (it == source || is_unconvincing)
    })
}

/// Whether one of these replicas should have every committed record, and was rolled back.
fn is_deceived(cluster: &Cluster, nodes: Nodes) -> bool {
    cluster.witnesses(nodes).overlaps(cluster.rolled_back)
}
