//! A healthy majority makes progress while the other nodes are down, paused, isolated or stalled.
//!
//! Once the faults have not changed for the cluster's recovery time:
//!
//! - a healthy voter is the active controller, and every healthy broker is ready and unfenced;
//! - a partition with a healthy member of its ISR or ELR has a healthy leader;
//! - if its ISR is large enough, what that leader appends is committed, and its coordinator loads;
//! - a healthy replica outside the ISR catches up.
//!
//! A voter counts toward the majority only once it has caught up from an empty disk.
//!
//! After the faults, an admin request reaches the controller through any broker.

use std::collections::BTreeMap;

use ottla_broker::ReplicaView;
use ottla_machine::NodeId;

use super::{Oracle, Scene, Verdict, fired};
use crate::history::{Partition, Reply, Seen};
use crate::node_config;
use crate::observer::{Assignment, describe_assignment};
use crate::script::{Chance, Nanos, SECOND};
use crate::topology::index;
use crate::{group_log, on_disk, share_log, transactions};

const NAME: &str = "progress";

/// Longer than any disk stall, and shorter than the time for which a broker retries a request.
const ADMIN_TIMEOUT: Nanos = 25 * SECOND;

/// Faults that leave no entry in the atlas.
const UNRECORDED: [Chance; 3] = [Chance::SegmentBreaks, Chance::AcceptRefused, Chance::Busy];

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// For each thing that should change: the state in which it is, and since when.
    waiting: BTreeMap<(NodeId, Partition, &'static str), (i64, Nanos)>,
}

impl Oracle for Progress {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        if let Seen::Answered(asked, Reply::Admin { error }) = seen
            && scene.at > asked.at.max(scene.script.horizon) + ADMIN_TIMEOUT
        {
            let number = asked.number;
            return fired!("admin request #{number} timed out with error {error}");
        }
        if !matches!(seen, Seen::Tick) {
            return Ok(());
        }
        let Some(healthy) = healthy_majority(scene) else {
            self.waiting.clear();
            return Ok(());
        };
        let mut stalled = Vec::new();
        find_stalled_nodes(scene, &healthy, &mut stalled);
        for (partition, _, assignment) in scene.observer.assignments() {
            find_stalled_replicas(scene, &healthy, partition, assignment, &mut stalled);
        }
        self.waiting
            .retain(|key, (state, _)| stalled.contains(&(*key, *state)));
        for (key, state) in stalled {
            let (_, since) = *self.waiting.entry(key).or_insert((state, scene.at));
            if scene.at - since > scene.atlas.recovery {
                let (node, partition, what) = key;
                let subject = scene.truth(partition).zip(scene.assignment(partition));
                let subject = subject.map(|(truth, it)| {
                    format!(" for {} ({})", truth.log.dir, describe_assignment(it))
                });
                let (subject, healthy) = (
                    subject.unwrap_or_default(),
                    healthy.iter().map(|id| id.0).collect::<Vec<_>>(),
                );
                return fired!("nodes {healthy:?} are healthy, but node {node} {what}{subject}");
            }
        }
        Ok(())
    }
}

type Stalled = Vec<((NodeId, Partition, &'static str), i64)>;

const NO_PARTITION: Partition = Partition {
    topic: [0; 16],
    index: -1,
};

/// The healthy nodes, if they include a majority of the voters and no other fault is active.
fn healthy_majority(scene: &Scene<'_>) -> Option<Vec<NodeId>> {
    let (script, observer) = (scene.script, scene.observer);
    // A node cannot notice that an idle disk has stalled, and keeps leading without successors.
    let stalled = scene
        .nodes
        .iter()
        .filter(|node| node.broker.is_some_and(|it| it.wants_fencing()));
    let stalled: Vec<NodeId> = stalled.map(|node| node.id).collect();
    let (since, away) = scene.atlas.stable_without(scene.at, &stalled);
    let is_unrecorded = UNRECORDED
        .iter()
        .any(|it| script.chances.rates.contains_key(it));
    // A tick ago, the faults were different.
    if since + crate::script::TICK > scene.at || is_unrecorded && scene.at < script.horizon {
        return None;
    }
    let healthy: Vec<NodeId> = script
        .topology
        .ids()
        .filter(|id| !away.contains(id))
        .collect();
    let can_vote = |id: &NodeId| {
        healthy.contains(id)
            && observer.losses[index(*id)].is_none_or(|it| it.of_metadata.is_none())
            && (observer.controller.is_none() || !on_disk::is_catching_up(scene.view(*id).media))
    };
    let is_majority = |voters: &crate::observer::Voters| {
        2 * voters.iter().filter(|(id, _)| can_vote(id)).count() > voters.len()
    };
    let has_quorum = match observer.controller {
        // Founding a cluster needs every controller.
        None => script.topology.controllers().all(|id| can_vote(&id)),
        Some(_) if !script.topology.dynamic_quorum => is_majority(&observer.metadata.voters),
        Some(_) => scene.nodes.iter().all(|node| {
            observer
                .metadata
                .voter_sets(node.media)
                .iter()
                .all(is_majority)
        }),
    };
    has_quorum.then_some(healthy)
}

fn find_stalled_nodes(scene: &Scene<'_>, healthy: &[NodeId], stalled: &mut Stalled) {
    let leads = |id: &NodeId| scene.view(*id).is_controller();
    let mut stall = |node, what| stalled.push(((node, NO_PARTITION, what), 0));
    if !healthy.iter().any(leads) {
        stall(healthy[0], "has no controller");
    }
    for node in scene.nodes {
        let is_ready = node.ready && node.broker.is_some_and(|it| it.unready_reason().is_none());
        let is_active = scene
            .observer
            .image()
            .broker(node.id)
            .is_some_and(|it| it.is_active());
        let is_broker = scene.script.topology.node(node.id).role.is_broker();
        if healthy.contains(&node.id) && (!is_ready || is_broker && !is_active) {
            stall(node.id, "is fenced or not ready");
        }
    }
}

fn find_stalled_replicas(
    scene: &Scene<'_>,
    healthy: &[NodeId],
    partition: Partition,
    assignment: &Assignment,
    stalled: &mut Stalled,
) {
    let truth = &scene.observer.partitions[&partition];
    let mut stall = |node, what, state| stalled.push(((node, partition, what), state));
    let replica = |node: NodeId| -> Option<ReplicaView<'_>> {
        let mut replicas = scene.view(node).broker?.logs();
        replicas.find(|it| Partition::of(it) == partition)
    };
    let leader = truth
        .established
        .map(|(id, _)| id)
        .filter(|id| healthy.contains(id));
    let Some((leader, log)) = leader.and_then(|id| Some((id, replica(id)?))) else {
        let mut candidates = assignment.isr.iter().chain(&assignment.elr);
        if let Some(candidate) = candidates.find(|id| healthy.contains(id)) {
            stall(*candidate, "could lead, and there is no healthy leader", 0);
        }
        return;
    };
    for follower in assignment
        .replicas
        .iter()
        .filter(|id| healthy.contains(id) && !assignment.isr.contains(id))
    {
        stall(
            *follower,
            "does not catch up",
            replica(*follower).map_or(-1, |it| it.written.0),
        );
    }
    let min_isr =
        || node_config::min_isr(scene.script, scene.observer.image(), &truth.topic, leader);
    if assignment.isr.len() < assignment.replicas.len() && assignment.isr.len() < min_isr() {
        return;
    }
    if log.high_watermark < log.assigned {
        stall(
            leader,
            "does not advance the high watermark",
            log.high_watermark.0,
        );
    }
    let is_loaded = scene
        .view(leader)
        .broker
        .is_some_and(|broker| match &*truth.topic {
            group_log::TOPIC => broker.groups().any(|(id, ..)| id == log.id),
            transactions::TOPIC => broker.transactions().any(|(id, ..)| id == log.id),
            share_log::TOPIC => broker.share_states().any(|(id, ..)| id == log.id),
            _ => true,
        });
    if !is_loaded {
        stall(leader, "does not load the coordinator", 0);
    }
}
