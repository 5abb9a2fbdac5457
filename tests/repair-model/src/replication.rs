//! The rules of a leader and its followers, and the filling of holes. The shard implements them.

use crate::action::Action;
use crate::cluster::{Cluster, Omission};
use crate::nodes::{Node, Nodes};
use crate::recovery;

/// Whether a replica treats a hole as one that it cannot fill.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unfillable {
    /// Only if no replica has the record.
    WithoutSource,
    /// Always, because the sources are down.
    Always,
}

/// The replicas from which `node` can fill its hole at `offset`.
pub fn sources(cluster: &Cluster, node: Node, offset: u8) -> Nodes {
    let responding = cluster.responding();
    responding.filter(|it| cluster.log(it).can_fill(cluster.log(node), offset))
}

impl Unfillable {
    fn applies(self, cluster: &Cluster, node: Node, offset: u8) -> bool {
        self == Unfillable::Always || sources(cluster, node, offset).is_empty()
    }
}

/// Adds the steps by which the replicas converge.
pub fn actions(
    cluster: &Cluster,
    min_isr: usize,
    unfillable: Unfillable,
    actions: &mut Vec<Action>,
) {
    let responding = cluster.responding();
    for node in responding.iter() {
        for offset in cluster.log(node).holes() {
            let source = sources(cluster, node, offset).iter().next();
            actions.extend(source.map(|it| Action::Fill(node, offset, it)));
        }
    }
    let Some(leader) = cluster.leader() else {
        return;
    };
    for node in responding.without(leader).iter() {
        follow(cluster, leader, node, unfillable, actions);
    }
    let isr = cluster.metadata.isr;
    let high_watermark = cluster.replicas[leader].high_watermark;
    // A hole counts, because its replica may have promised the record before it was corrupted.
    let has_next = |it: Node| {
        let is_following = it == leader || is_validated(cluster, leader, it);
        responding.contains(it) && is_following && high_watermark < cluster.log(it).end()
    };
    if min_isr <= isr.len() && isr.iter().all(has_next) && is_identified(cluster, leader) {
        actions.push(Action::Commit);
    }
}

/// Whether the checker can tell which record the next commit protects. If it cannot, the history in
/// which the commit precedes the corruption stands for this one.
fn is_identified(cluster: &Cluster, leader: Node) -> bool {
    let offset = cluster.replicas[leader].high_watermark;
    let intact = Nodes::ALL.filter(|it| cluster.log(it).record(offset).is_some());
    offset < cluster.committed.end()
        || !cluster.log(leader).is_guess(offset)
        || intact.is_empty()
        || intact.overlaps(cluster.metadata.isr)
}

fn follow(
    cluster: &Cluster,
    leader: Node,
    node: Node,
    unfillable: Unfillable,
    actions: &mut Vec<Action>,
) {
    if cluster.depends_on_guess(cluster.log(node), leader) {
        return;
    }
    if truncation(cluster, leader, node).is_some() {
        if !rejects_truncation(cluster, leader, node) {
            actions.push(Action::Fetch(node));
        }
        return;
    }
    let replica = &cluster.replicas[node];
    let end = replica.log.end();
    let committed = cluster.replicas[leader].high_watermark;
    // A Fetch cannot pass a hole.
    if cluster.log(leader).record(end).is_some() {
        actions.push(Action::Fetch(node));
    }
    if replica.high_watermark.min(end) < committed.min(end) {
        actions.push(Action::Learn(node));
    }
    // A new leader's high watermark lags behind the records that earlier leaders have committed.
    let has_caught_up = committed.max(cluster.term.start.expect("the leader leads")) <= end;
    if cluster.metadata.isr.contains(node) {
        if replica.unconfirmed_end.is_some()
            && (has_caught_up || committed <= end && cluster.omits(Omission::EpochStart))
        {
            actions.push(Action::Confirm(node));
        }
        return;
    }
    let may_stay = |it| {
        // The leader is not down.
        let is_unfillable = unfillable.applies(cluster, node, it)
            && !cluster.log(leader).can_fill(&replica.log, it);
        it < replica.high_watermark && is_unfillable
    };
    if has_caught_up && replica.log.holes().all(may_stay) {
        actions.push(Action::Expand(node));
    }
}

/// The offset to which the follower has to truncate.
fn truncation(cluster: &Cluster, leader: Node, node: Node) -> Option<u8> {
    let log = cluster.log(node);
    let ends_with_guess = 0 < log.end() && log.is_guess(log.end() - 1);
    let end = log.divergence(cluster.log(leader));
    end.or(ends_with_guess.then_some(log.end()))
}

/// Whether the leader accepts the follower's fetch offset.
fn is_validated(cluster: &Cluster, leader: Node, node: Node) -> bool {
    !cluster.depends_on_guess(cluster.log(node), leader)
        && truncation(cluster, leader, node).is_none()
}

fn rejects_truncation(cluster: &Cluster, leader: Node, node: Node) -> bool {
    let end = truncation(cluster, leader, node);
    let high_watermark = cluster.replicas[node].high_watermark;
    end.is_some_and(|it| it < high_watermark.min(cluster.log(node).end()))
}

pub fn fetch(cluster: &mut Cluster, leader: Node, node: Node) {
    let end = truncation(cluster, leader, node);
    let source = *cluster.log(leader);
    let replica = &mut cluster.replicas[node];
    match end {
        Some(end) => recovery::truncate(replica, end),
        None => replica.log.append(source.epoch(replica.log.end())),
    }
    let held = replica.log.end() - u8::from(end.is_none());
    replica.high_watermark = replica.high_watermark.min(held);
}

pub fn append(cluster: &mut Cluster, leader: Node) {
    cluster.last_epoch += u8::from(!cluster.term.has_records);
    cluster.term.has_records = true;
    cluster.replicas[leader].log.append(cluster.last_epoch);
    cluster.appended += 1;
}

pub fn learn(cluster: &mut Cluster, leader: Node, node: Node) {
    let committed = cluster.replicas[leader].high_watermark;
    cluster.replicas[node].high_watermark = committed.min(cluster.log(node).end());
}

pub fn commit(cluster: &mut Cluster, leader: Node) {
    let offset = cluster.replicas[leader].high_watermark;
    cluster.replicas[leader].high_watermark += 1;
    if offset == cluster.committed.end() {
        let mut members = cluster.metadata.isr.iter();
        let intact = members.find_map(|it| cluster.log(it).record(offset));
        let log = *cluster.log(leader);
        match intact {
            // No copy is left, and a guess does not identify the record.
            None if log.is_guess(offset) => cluster.committed.append_hole(),
            _ => cluster
                .committed
                .append(intact.unwrap_or(log.epoch(offset))),
        }
        cluster.is_destroyed |= 0 < cluster.damages && cluster.holders(offset).is_empty();
    }
}

/// The leader's holes above its high watermark that it cannot fill.
pub fn blocking_holes(
    cluster: &Cluster,
    leader: Node,
    unfillable: Unfillable,
) -> impl Iterator<Item = u8> {
    let high_watermark = cluster.replicas[leader].high_watermark;
    let holes = cluster.log(leader).holes();
    holes.filter(move |it| high_watermark <= *it && unfillable.applies(cluster, leader, *it))
}

/// Whether the leader can fill a hole.
pub fn can_fill(cluster: &Cluster) -> bool {
    let leader = cluster.leader().expect("a replica leads");
    let mut holes = cluster.log(leader).holes();
    holes.any(|it| !sources(cluster, leader, it).is_empty())
}

/// Adds the leader changes that the replicas request.
pub fn handovers(
    cluster: &Cluster,
    min_isr: usize,
    unfillable: Unfillable,
    actions: &mut Vec<Action>,
) {
    let Some(leader) = cluster
        .leader()
        .filter(|_| !cluster.omits(Omission::Handover))
    else {
        return;
    };
    let metadata = &cluster.metadata;
    for node in cluster.responding().without(leader).iter() {
        let log = cluster.log(node);
        let is_blocked = cluster.depends_on_guess(log, leader)
            || is_validated(cluster, leader, node)
                && blocking_holes(cluster, leader, unfillable).any(|it| it == log.end());
        let is_needed = metadata.is_eligible(node) && metadata.isr.without(node).len() < min_isr;
        if is_blocked && metadata.isr.contains(node) {
            actions.push(Action::Resign);
        } else if is_needed && (is_blocked || rejects_truncation(cluster, leader, node)) {
            actions.push(Action::TakeOver(node));
        }
    }
}
