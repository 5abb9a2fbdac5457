//! The controller keeps each record on two disks, unless the script chooses otherwise. The
//! `controller` oracle applies these rules.
//!
//! - A new partition has two replicas if two brokers are registered, and needs two in sync.
//! - When the cluster is idle, a partition that was created on the first broker has grown.
//! - No cancellation deletes a complete replica that `min.insync.replicas` needs.
//! - An adding replica that has not caught up never becomes a removing one, which would count toward
//!   the replication factor.

use ottla_machine::NodeId;
use ottla_metadata::{Image, Resource};
use ottla_protocol::Uuid;

use crate::environment::node_config;
use crate::history::Partition;
use crate::oracle::{Scene, Verdict, fired};
use crate::readers::observer::{Assignment, describe_assignment};
use crate::script::{Fault, Operation, Script, TimedFault};

const NAME: &str = "controller";
const MIN_ISR: &str = "min.insync.replicas";

/// Checks a change of a partition. `image` includes it.
pub(super) fn broken_rule(
    scene: &Scene<'_>,
    image: &Image,
    partition: Partition,
    before: Option<&Assignment>,
    after: &Assignment,
) -> Option<&'static str> {
    let script = scene.script;
    let topic = &image.topic(Uuid(partition.topic))?.name;
    // Any node may have been the controller.
    let of_node = |node| node_config::min_isr(script, image, topic, node);
    let min_isr = || script.topology.ids().map(of_node).min().unwrap_or(1);
    let Some(before) = before else {
        if after.replicas.len() < image.brokers().count().min(2) && !chooses_one_replica(script) {
            return Some("a new partition has only one replica");
        }
        let own = image.config(&Resource::topic(topic));
        let is_chosen = own.is_some_and(|it| it.contains_key(MIN_ISR)) || sets_min_isr(script);
        return (!is_chosen && min_isr() < 2).then_some("min.insync.replicas defaults to 1");
    };
    let is_adding = |id: &NodeId| before.adding.contains(id);
    let is_next = after.partition_epoch - 1 == before.partition_epoch;
    let candidates = [&before.isr[..], &before.elr, &before.last_known_elr].concat();
    let is_incomplete = |id: &NodeId| is_adding(id) && !candidates.contains(id);
    if is_next && after.removing.iter().any(is_incomplete) {
        return Some("an incomplete replica counts toward the replication factor");
    }
    let original = before.replicas.iter().filter(|id| !is_adding(id));
    let is_cancelled = !before.adding.is_empty() && is_next && original.eq(&after.replicas);
    let allows_unclean = |node| node_config::allows_unclean(script, image, topic, node);
    if !is_cancelled || script.topology.ids().any(allows_unclean) {
        return None;
    }
    let complete = [&before.isr[..], &before.elr].concat();
    let kept = complete.iter().filter(|id| !is_adding(id)).count();
    let needed = min_isr().min(after.replicas.len()).min(complete.len());
    // A proposal that completes the way back may admit further replicas.
    (kept.max(after.isr.len()) < needed).then_some("a cancellation removed a needed replica")
}

/// Checks an idle cluster.
pub(super) fn check_grown(scene: &Scene<'_>) -> Verdict {
    let script = scene.script;
    // A reassignment of one partition may choose the factor of the whole topic.
    let moves = |op: &Operation| matches!(op, Operation::Reassign { .. });
    let shrinks = |it: &TimedFault| it.what == Fault::KeepCorruptReplicas;
    let is_moved = script.operations().any(moves) || script.faults.iter().any(shrinks);
    if chooses_one_replica(script) || is_moved {
        return Ok(());
    }
    let image = scene.observer.image();
    let expected = image.brokers().filter(|it| it.is_active()).count().min(2);
    for topic in image.topics() {
        let mut partitions = topic.partitions.iter();
        if let Some(few) = partitions.find(|it| it.has_leader() && it.replicas.len() < expected) {
            return fired!("{} has not grown: {}", topic.name, describe_assignment(few));
        }
    }
    Ok(())
}

fn settings(script: &Script) -> impl Iterator<Item = (&String, &String)> {
    let of_nodes = script.topology.nodes.iter().flat_map(|it| &it.settings);
    script.settings.iter().chain(of_nodes)
}

fn chooses_one_replica(script: &Script) -> bool {
    let chooses = |op: &Operation| match op {
        Operation::CreateTopic { replicas, .. } => *replicas == 1,
        // A cancellation may end a topic's growth.
        Operation::Reassign { replicas, .. } => replicas.len() <= 1,
        _ => false,
    };
    settings(script).any(|(name, value)| name.ends_with(".replication.factor") && value == "1")
        || script.operations().any(chooses)
}

fn sets_min_isr(script: &Script) -> bool {
    let alters =
        |op: &Operation| matches!(op, Operation::AlterConfig { name, .. } if name == MIN_ISR);
    settings(script).any(|(name, _)| name == MIN_ISR) || script.operations().any(alters)
}
