//! The rules of a leader and its followers. The shard implements them, and the replicas'
//! [`Integrity`] makes the decisions about doubts and holes.

use ottla_machine::NodeId;
use ottla_replica::integrity::{FollowerProgress, Integrity};

use crate::action::Action;
use crate::cluster::{Cluster, Omission};
use crate::nodes::{Node, Nodes, id, node_of};
use crate::{partners, recovery, repair};

/// Adds the steps by which the replicas converge.
pub fn actions(cluster: &Cluster, min_isr: usize, actions: &mut Vec<Action>) {
    let responding = cluster.responding();
    let Some(leader) = cluster.leader() else {
        return;
    };
    for node in responding.without(leader).iter() {
        follow(cluster, leader, node, actions);
    }
    let isr = cluster.metadata.isr;
    let high_watermark = cluster.replicas[leader].high_watermark;
    // A hole counts, because its replica may have promised the record before it was corrupted.
    let has_next = |it: Node| {
        let is_following = it == leader || is_validated(cluster, leader, it);
        responding.contains(it) && is_following && high_watermark < cluster.log(it).end()
    };
    let is_large_enough = min_isr <= isr.len() || cluster.omits(Omission::MinIsr);
    if is_large_enough && isr.iter().all(has_next) && is_identified(cluster, leader) {
        actions.push(Action::Commit);
    }
    if !cluster.omits(Omission::Handover) {
        handovers(cluster, leader, min_isr, actions);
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

fn follow(cluster: &Cluster, leader: Node, node: Node, actions: &mut Vec<Action>) {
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
    if cluster.metadata.isr.contains(node) {
        if confirmed(cluster, leader, node).is_some() {
            actions.push(Action::Confirm(node));
        }
        return;
    }
    // A new leader's high watermark lags behind the records that earlier leaders have committed.
    let has_caught_up = committed.max(cluster.term.start.expect("the leader leads")) <= end;
    let has_uncommitted_holes = replica.log.holes().any(|it| replica.high_watermark <= it);
    // The leader responds to a repair, and the other replica may be down.
    let integrity = repair::after_search(cluster, node, Nodes::default().with(leader));
    if has_caught_up && integrity.may_join_isr(has_uncommitted_holes) {
        actions.push(Action::Expand(node));
    }
}

/// The follower's integrity after the leader's next response, if that ends its doubt.
pub fn confirmed(cluster: &Cluster, leader: Node, node: Node) -> Option<Integrity> {
    let log = cluster.log(node);
    let progress = FollowerProgress {
        has_committed_records: cluster.replicas[leader].high_watermark <= log.end(),
        has_leader_epoch: cluster.term.has_records && log.last_epoch() == cluster.last_epoch,
        is_at_end: log.end() == cluster.log(leader).end() || cluster.omits(Omission::EpochStart),
    };
    let mut integrity = cluster.integrity[node].clone();
    (integrity.on_fetched(cluster.view(node), progress)).then_some(integrity)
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
    let is_committed = end.is_some_and(|it| it < high_watermark.min(cluster.log(node).end()));
    is_committed && !cluster.precedes_unclean_election(node)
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
    match end {
        Some(_) => cluster.on_opened(node),
        None => partners::exchange(cluster, leader, node),
    }
}

pub fn append(cluster: &mut Cluster, leader: Node) {
    cluster.last_epoch += u8::from(!cluster.term.has_records);
    cluster.term.has_records = true;
    cluster.replicas[leader].log.append(cluster.last_epoch);
    cluster.used.records += 1;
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
        cluster.note_destruction();
    }
}

/// The leader's holes above its high watermark.
pub fn uncommitted_holes(cluster: &Cluster, leader: Node) -> impl Iterator<Item = u8> {
    let high_watermark = cluster.replicas[leader].high_watermark;
    let holes = cluster.log(leader).holes();
    holes.filter(move |it| high_watermark <= *it)
}

/// Adds the leader changes that the replicas request.
fn handovers(cluster: &Cluster, leader: Node, min_isr: usize, actions: &mut Vec<Action>) {
    let metadata = &cluster.metadata;
    let followers = cluster.responding().without(leader);
    let is_blocked = |node: &NodeId| {
        let node = node_of(*node);
        let log = cluster.log(node);
        let is_at_hole = is_validated(cluster, leader, node)
            && uncommitted_holes(cluster, leader).any(|it| it == log.end());
        followers.contains(node) && (is_at_hole || cluster.depends_on_guess(log, leader))
    };
    if cluster.integrity[leader].has_holes() {
        // The sources of its holes may be down.
        let integrity = repair::after_search(cluster, leader, Nodes::default());
        let in_sync = metadata.isr.without(leader).iter().map(id).collect();
        let elr = Vec::from_iter(metadata.elr.iter().map(id));
        let successors = integrity.successors(in_sync, &elr, is_blocked);
        let isr = successors.map(|it| it.into_iter().map(node_of).collect());
        actions.extend(isr.map(Action::Resign));
    }
    for node in followers.iter() {
        let is_needed = metadata.is_eligible(node) && metadata.isr.without(node).len() < min_isr;
        let is_compared = !cluster.depends_on_guess(cluster.log(node), leader);
        if is_needed && is_compared && rejects_truncation(cluster, leader, node) {
            actions.push(Action::TakeOver(node));
        }
    }
}
