//! An operator's requests to give up holes, or to stop waiting for a silent replica.

use ottla_replica::succession::Step;

use crate::action::Action;
use crate::candidate;
use crate::cluster::Cluster;
use crate::nodes::{Node, Nodes};

/// Adds the requests of an operator, if a candidate would have responses only from `peers`.
pub fn requests(cluster: &Cluster, peers: Nodes, min_isr: usize, actions: &mut Vec<Action>) {
    for node in cluster.responding().iter() {
        let integrity = &cluster.integrity[node];
        let has_new_holes = integrity.has_holes() && !integrity.accepts_loss();
        if has_new_holes || waits(cluster, node, peers, min_isr) {
            actions.push(Action::AcceptLoss(node));
        }
    }
}

fn waits(cluster: &Cluster, node: Node, peers: Nodes, min_isr: usize) -> bool {
    cluster.candidate() == Some(node)
        && candidate::next_step(cluster, peers.without(node), min_isr) == Step::WaitForSilent
}

pub fn accept_loss(cluster: &mut Cluster, node: Node, min_isr: usize) {
    let mut peers = cluster.responding().subsets();
    if peers.any(|it| waits(cluster, node, it, min_isr)) {
        cluster.integrity[node].on_step(Step::WaitForSilent);
    }
    let applies = cluster.integrity[node].on_loss_accepted();
    assert!(applies, "the replica has holes, or waits");
    let holes = cluster.log(node).holes();
    cluster.replicas[node].accepted = holes.fold(0, |bits, it| bits | 1 << it);
}
