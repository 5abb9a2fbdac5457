//! The exclusion of a replica that is down, and its return. `Integrity::partners` decides both.
//!
//! A change of partners that is not durable yet only delays fetches, so the model stores it in one
//! step. It readmits a node as late as possible, which leaves the strongest claim on disk.

use ottla_machine::{LeaderEpoch, Offset};
use ottla_replica::succession::Partners;

use crate::action::Action;
use crate::bounds::Absences;
use crate::cluster::{Cluster, Omission};
use crate::nodes::{Node, Nodes, id, node_of};

/// Adds the exclusions. A broker that is down is neither the leader nor in the ISR.
pub fn actions(cluster: &Cluster, absences: Absences, actions: &mut Vec<Action>) {
    let replicas = cluster.metadata.replicas;
    let is_excluded = |it| replicas.iter().any(|by| excluded(cluster, by).contains(it));
    let absent = match absences {
        Absences::Brief => return,
        Absences::OneAtATime if replicas.iter().any(is_excluded) => replicas.filter(is_excluded),
        Absences::OneAtATime => replicas,
        Absences::Permanent => cluster.gone,
    };
    for other in absent.minus(cluster.metadata.isr).iter() {
        let nodes = cluster.responding().without(other);
        actions.extend(nodes.iter().map(|it| Action::Exclude(it, other)));
    }
}

/// The other replicas that are no partners of this one.
pub fn excluded(cluster: &Cluster, node: Node) -> Nodes {
    let others = cluster.metadata.replicas.without(node);
    others.filter(|it| !Partners::admit(cluster.replicas[node].partners, id(it)))
}

pub fn exclude(cluster: &mut Cluster, node: Node, other: Node) {
    store(cluster, node, excluded(cluster, node).with(other));
}

/// Two replicas admit each other, because one fetches a record from the other.
pub fn exchange(cluster: &mut Cluster, a: Node, b: Node) {
    for (node, other) in [(a, b), (b, a)] {
        let absent = excluded(cluster, node);
        if absent.contains(other) && !cluster.omits(Omission::Readmission) {
            store(cluster, node, absent.without(other));
        }
    }
}

fn store(cluster: &mut Cluster, node: Node, absent: Nodes) {
    let view = cluster.view(node);
    let epoch = cluster.last_epoch + u8::from(!cluster.term.has_records);
    let others = cluster.metadata.replicas.without(node).iter().map(id);
    let replica = &mut cluster.replicas[node];
    let now = (LeaderEpoch(epoch.into()), Offset(replica.log.end().into()));
    let is_absent = |it| absent.contains(node_of(it));
    replica.partners =
        cluster.integrity[node].partners(view, replica.partners, now, others, is_absent);
}

/// The partners of a replica, as a candidate sees them.
pub fn shown(cluster: &Cluster, node: Node) -> Option<Partners> {
    let stored = cluster.replicas[node].partners;
    let is_candidate = cluster.candidate() == Some(node);
    let first = LeaderEpoch(0);
    match cluster.omission {
        Some(Omission::Partners) => None,
        Some(Omission::PartnersStart) => Partners::new(stored?.epoch(), Offset(0), stored?.nodes()),
        Some(Omission::PartnersEpoch) => Partners::new(first, stored?.start(), stored?.nodes()),
        Some(Omission::Relay) if !is_candidate => Partners::new(first, Offset(0), []),
        Some(Omission::Exclusion) => {
            let others = cluster.metadata.replicas.without(node);
            let eligible = others.filter(|it| cluster.metadata.is_eligible(it));
            let replica = &cluster.replicas[node];
            let durable_end = replica.unconfirmed_end.unwrap_or(replica.log.end());
            Partners::new(first, Offset(durable_end.into()), eligible.iter().map(id))
        }
        _ => stored,
    }
}
