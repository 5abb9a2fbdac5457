//! The startup rules of release 0.3.0, from `core/shard/src/integrity/comparison` and
//! `core/shard/src/lifecycle/opener/lost.rs`. Delete this file with them.
//!
//! It covers the segments that startup scans, and omits the nomination after a clean shutdown.
//!
//! | A replica that | Rule |
//! |---|---|
//! | has a bad record that its inventory lists | It is lost. Once another replica leads, it starts again empty. |
//! | has a bad record after that | It truncates there, as for a torn write. |
//! | is lost, and was the last leader | It nominates a replica that its inventory lists as complete. |
//! | is elected after a restart | It completes its log from the replicas that respond before a timeout. |

use crate::cluster::{Action, Cluster, Inventory};
use crate::controller::{Decisions, Event};
use crate::nodes::{NODES, Node, Nodes};

/// One save is enough for every kind of loss, and each further one multiplies the states.
const SAVES: u8 = 1;

/// Adds the steps that these rules take.
pub(crate) fn actions(cluster: &Cluster, actions: &mut Vec<Action>) {
    let metadata = &cluster.metadata;
    for node in cluster.running().iter() {
        let replica = &cluster.replicas[node];
        if !replica.is_lost {
            if cluster.saves < SAVES && replica.inventory != inventory(cluster, node) {
                actions.push(Action::SaveInventory(node));
            }
        } else if let Some(leader) = metadata.leader() {
            if cluster.responding().contains(leader) {
                actions.push(Action::Replace(node));
            }
        } else if metadata.last_known.contains(node) && metadata.elr.len() == 0 {
            let listed = replica.inventory;
            let is_complete = |it: &Node| {
                let end = cluster.log(*it).end();
                listed.eligible.contains(*it) && usize::from(listed.high_watermark) <= end
            };
            let complete = cluster.responding().iter().filter(is_complete);
            let longest = complete.max_by_key(|it| cluster.log(*it).end());
            actions.extend(longest.map(Action::Nominate));
        }
    }
    if let Some(node) = cluster.candidate() {
        // A timeout ends the wait for every other replica.
        let source = source(cluster, node).filter(|_| cluster.replicas[node].is_restarted);
        actions.push(source.map_or(Action::Lead, Action::Complete));
    }
}

fn source(cluster: &Cluster, node: Node) -> Option<Node> {
    let log = cluster.log(node);
    let can_supply =
        |it: &Node| cluster.log(*it).continues(log) && !cluster.log(*it).is_hole(log.end());
    let sources = cluster.responding().iter().filter(can_supply);
    sources.max_by_key(|it| (cluster.metadata.is_eligible(*it), cluster.log(*it).newest()))
}

pub(crate) fn save_inventory(cluster: &mut Cluster, node: Node) {
    cluster.replicas[node].inventory = inventory(cluster, node);
    cluster.saves += 1;
}

fn inventory(cluster: &Cluster, node: Node) -> Inventory {
    let log = cluster.log(node);
    let eligible = NODES
        .into_iter()
        .filter(|it| cluster.metadata.is_eligible(*it));
    Inventory {
        end: log.end() as u8,
        high_watermark: cluster.committed.shared_end(log) as u8,
        eligible: eligible.collect(),
    }
}

pub(crate) fn recover(cluster: &mut Cluster, decisions: &Decisions, node: Node) {
    let replica = &mut cluster.replicas[node];
    let first_hole = replica.log.holes().next();
    let end = first_hole.unwrap_or(replica.log.end());
    replica.is_lost |= end < replica.inventory.end.into();
    match replica.is_lost {
        true => cluster.request(decisions, Event::Lose(node)),
        false => replica.log.truncate(end),
    }
}

pub(crate) fn nominate(cluster: &mut Cluster, decisions: &Decisions, nominee: Node) {
    let last_leader = cluster.metadata.last_known.iter().next();
    let last_leader = last_leader.expect("the last leader nominates");
    let isr = Nodes::default().with(nominee);
    cluster.request(decisions, Event::Propose(last_leader, isr));
}

pub(crate) fn replace(cluster: &mut Cluster, decisions: &Decisions, node: Node) {
    // The old files stay for a day, but nothing reads them.
    let replica = &mut cluster.replicas[node];
    replica.log.truncate(0);
    replica.inventory = Inventory::default();
    replica.is_lost = false;
    cluster.request(decisions, Event::Place(node));
}
