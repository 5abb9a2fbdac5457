//! The attempts to fill holes, and an operator's acceptance of their loss. The replica's
//! [`Integrity`] decides what an attempt may do, and what its result allows.
//!
//! Stored results multiply the states. Most attempts therefore happen within the step that needs
//! their result, and only [`Action::Search`] leaves one behind, which may become outdated.

use ottla_machine::Offset;
use ottla_replica::integrity::{AttemptReport, Integrity, Remainder};

use crate::action::Action;
use crate::cluster::{Cluster, Loss, Omission};
use crate::nodes::{Node, Nodes, id};

/// The replicas from which `node` can fill its hole at `offset`.
pub fn sources(cluster: &Cluster, node: Node, offset: u8) -> Nodes {
    let responding = cluster.responding();
    responding.filter(|it| cluster.log(it).can_fill(cluster.log(node), offset))
}

/// Whether one of these replicas can fill a hole of `node`.
pub fn can_fill(cluster: &Cluster, node: Node, peers: Nodes) -> bool {
    let mut holes = cluster.log(node).holes();
    holes.any(|it| peers.overlaps(sources(cluster, node, it)))
}

/// Adds the fills, and the attempts that follow an accepted loss.
pub fn actions(cluster: &Cluster, actions: &mut Vec<Action>) {
    let responding = cluster.responding();
    for node in responding.iter() {
        for offset in cluster.log(node).holes() {
            let source = sources(cluster, node, offset).iter().next();
            actions.extend(source.map(|it| Action::Fill(node, offset, it)));
        }
        if cluster.integrity[node].accepts_loss() {
            actions.push(Action::GiveUp(node, responding.without(node)));
        }
    }
}

/// The replica's integrity after an attempt to which `peers` respond, unless it fills a hole.
pub fn after_search(cluster: &Cluster, node: Node, peers: Nodes) -> Integrity {
    let mut integrity = cluster.integrity[node].clone();
    if integrity.has_holes() && !can_fill(cluster, node, peers) {
        integrity.on_attempt_started(false);
        integrity.on_attempt_ended(cluster.view(node), report(cluster, node, peers));
    }
    integrity
}

fn report(cluster: &Cluster, node: Node, peers: Nodes) -> AttemptReport {
    let own = cluster.log(node);
    let divergence = |peer: Node| {
        let differs = |it: &u8| {
            let record = cluster.log(peer).record(*it);
            record.is_some_and(|epoch| epoch != own.epoch(*it))
        };
        let offset = own.holes().filter(|it| !own.is_guess(*it)).find(differs);
        let offset = offset.filter(|_| !cluster.omits(Omission::Divergence));
        (id(peer), offset.map(|it| Offset(it.into())))
    };
    AttemptReport {
        responded: peers.iter().map(divergence).collect(),
        is_complete: true,
        may_find_more: peers.with(node) != cluster.metadata.replicas,
        remainder: match own.holes().next() {
            Some(_) => Remainder::Exhausted,
            None => Remainder::Nothing,
        },
    }
}

pub fn fill(cluster: &mut Cluster, node: Node, offset: u8, source: Node) {
    let source = *cluster.log(source);
    cluster.replicas[node].log.fill(offset, &source);
    if cluster.log(node).holes().next().is_none() {
        cluster.integrity[node].on_holes_gone();
    }
}

/// Performs one attempt, to which `peers` respond.
pub fn search(cluster: &mut Cluster, node: Node, peers: Nodes) {
    cluster.integrity[node].on_attempt_started(false);
    let gives_up = cluster.integrity[node].is_giving_up();
    let log = *cluster.log(node);
    for offset in log.holes() {
        let sources = sources(cluster, node, offset);
        match peers.iter().find(|it| sources.contains(*it)) {
            Some(source) => fill(cluster, node, offset, source),
            None if gives_up => give_up(cluster, node, offset, peers),
            None => {}
        }
    }
    let report = report(cluster, node, peers);
    let view = cluster.view(node);
    cluster.integrity[node].on_attempt_ended(view, report);
}

/// Performs the attempts that follow an accepted loss. The first may only establish the failure.
pub fn search_while_accepted(cluster: &mut Cluster, node: Node, peers: Nodes) {
    for _ in 0..2 {
        if cluster.integrity[node].accepts_loss() {
            search(cluster, node, peers);
        }
    }
    let has_holes = cluster.integrity[node].has_holes();
    assert!(!has_holes, "an accepted loss leaves no hole");
}

/// Merges states that differ only in facts that no later step can use.
pub fn forget_unused(cluster: &mut Cluster, node: Node) {
    let is_candidate = cluster.candidate() == Some(node);
    let integrity = &mut cluster.integrity[node];
    if integrity.has_search() && !integrity.has_holes() && !is_candidate {
        // New holes would discard that search too.
        integrity.on_holes_found();
        integrity.on_holes_gone();
    }
    if !integrity.accepts_loss() {
        cluster.replicas[node].accepted = 0;
    }
}

/// Takes any record that fits, or else writes a filler. That has the hole's epoch, so the replicas
/// cannot tell it from the record.
fn give_up(cluster: &mut Cluster, node: Node, offset: u8, peers: Nodes) {
    let is_accepted = cluster.replicas[node].accepted & 1 << offset != 0;
    assert!(is_accepted, "an operator has seen the hole");
    let fitting = peers.filter(|it| cluster.log(it).may_fit(cluster.log(node), offset));
    let source = (fitting.iter()).min_by_key(|it| !cluster.metadata.isr.contains(*it));
    if offset < cluster.committed_end(node) {
        let holders = cluster.holders(offset);
        if cluster.committed.is_hole(offset) || !holders.overlaps(peers) {
            cluster.committed.give_up(offset);
        } else if !source.is_some_and(|it| holders.contains(it)) {
            cluster.loss = Some(Loss::Overlooked);
        }
    }
    fill(cluster, node, offset, source.unwrap_or(node));
}
