//! The startup rules of release 0.3.0, from `core/shard/src/integrity/comparison` and
//! `core/shard/src/lifecycle/opener/lost.rs` at that release. They show that the model finds real
//! losses.
//!
//! It covers the segments that startup scans, and omits the nomination after a clean shutdown.
//!
//! | A replica that | Rule |
//! |---|---|
//! | has a bad record that its inventory lists | It is lost. Once another replica leads, it starts again empty. |
//! | has a bad record after that | It truncates there, as for a torn write. |
//! | is lost, and was the last leader | It nominates a replica that its inventory lists as complete. |
//! | is elected after a restart | It completes its log from the replicas that respond before a timeout. |

use ottla_machine::NodeId;
use ottla_replica::succession::Step;

use crate::action::Action;
use crate::cluster::{Cluster, Inventory};
use crate::controller::{Decisions, Event};
use crate::nodes::{NODES, Node, Nodes};

/// One save is enough for every kind of loss, and each further one multiplies the states.
const SAVES: u8 = 1;

/// Adds the steps that these rules take.
pub(crate) fn actions(cluster: &Cluster, actions: &mut Vec<Action>) {
    let metadata = &cluster.metadata;
    for node in NODES {
        let replica = &cluster.replicas[node];
        if !metadata.lost.contains(node) {
            // Only the inventory of a leader can cause a nomination.
            if cluster.saves < SAVES && cluster.leader() == Some(node) && 0 < replica.log.end() {
                actions.push(Action::SaveInventory(node));
            }
        } else if let Some(leader) = metadata.leader() {
            if cluster.responding().contains(leader) {
                actions.push(Action::Replace(node));
            }
        } else if metadata.last_known.contains(node) && metadata.elr.is_empty() {
            let listed = replica.inventory;
            let is_complete = |it: &Node| {
                let end = cluster.log(*it).end();
                listed.eligible.contains(*it) && listed.high_watermark <= end
            };
            let complete = cluster.responding().iter().filter(is_complete);
            let longest = complete.max_by_key(|it| cluster.log(*it).end());
            actions.extend(longest.map(Action::Nominate));
        }
    }
}

/// The next step of the elected replica. A timeout ends its wait for all but `peers`.
pub(crate) fn next_step(cluster: &Cluster, peers: Nodes) -> Step {
    let node = cluster.candidate().expect("a replica is elected");
    let source = source(cluster, node, peers);
    source.map_or(Step::Lead, |it| Step::Fetch(NodeId(it as i32)))
}

fn source(cluster: &Cluster, node: Node, peers: Nodes) -> Option<Node> {
    let log = cluster.log(node);
    let can_supply = |it: &Node| {
        let source = cluster.log(*it);
        log.divergence(source).is_none() && source.record(log.end()).is_some()
    };
    let sources = peers.iter().filter(can_supply);
    sources.max_by_key(|it| {
        (
            cluster.metadata.is_eligible(*it),
            cluster.log(*it).last_epoch(),
        )
    })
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
        end: log.end(),
        high_watermark: cluster.replicas[node].high_watermark,
        eligible: eligible.collect(),
    }
}

pub(crate) fn recover(cluster: &mut Cluster, decisions: &Decisions, node: Node) {
    let replica = &mut cluster.replicas[node];
    let first_hole = replica.log.holes().next();
    let end = first_hole.unwrap_or(replica.log.end());
    replica.high_watermark = replica.inventory.high_watermark;
    match cluster.metadata.lost.contains(node) || end < replica.inventory.end {
        true => cluster.request(decisions, Event::Lose(node)),
        false => replica.log.truncate(end),
    }
}

/// The controller has no nominations, but an unclean election among one replica has their effect.
pub(crate) fn nominate(cluster: &mut Cluster, decisions: &Decisions, nominee: Node) {
    let others = cluster.responding().without(nominee);
    let events = others
        .iter()
        .map(Event::Fence)
        .chain([Event::ElectUncleanly]);
    let events = events.chain(others.iter().map(Event::Unfence));
    events.for_each(|it| cluster.request(decisions, it));
    assert_eq!(cluster.metadata.leader(), Some(nominee));
}

pub(crate) fn replace(cluster: &mut Cluster, decisions: &Decisions, node: Node) {
    // The old files stay for a day, but nothing reads them.
    let replica = &mut cluster.replicas[node];
    replica.log.truncate(0);
    replica.inventory = Inventory::default();
    replica.high_watermark = 0;
    cluster.request(decisions, Event::Place(node));
}
