//! Assigns the replicas of new partitions to brokers.
//!
//! - Distinct replicas: a partition never has two replicas on one broker, and its first replica is
//!   an active broker.
//! - Rack spread: a partition spans as many racks as its replication factor allows. Brokers without
//!   a rack count as one rack.
//! - Active brokers first: a fenced broker gets a replica only to reach another rack, or when no
//!   active broker is left.
//! - Leader balance: each new partition is led by an active broker that leads the fewest partitions
//!   of the topic.
//! - Failover spread: the second replica leads while the first is down, so it varies among the
//!   partitions of one leader, within a topic and from one topic to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{NodeId, Rng};
use ottla_metadata::{Broker, Image, Partition};
use ottla_protocol::messages::PartitionRecord;
use ottla_protocol::{ErrorCode, Uuid};

use crate::ApiError;
use crate::features::ELR_VERSION;
use crate::view::ControllerView;

/// Places `count` partitions that follow the topic's `existing` ones. Each list of replicas starts
/// with the preferred leader.
pub(crate) fn spread(
    image: &Image,
    existing: &[Arc<Partition>],
    count: usize,
    replication_factor: i16,
    rng: &mut Rng,
) -> Result<Vec<Vec<NodeId>>, ApiError> {
    let error = |why: String| {
        let why = format!("Unable to replicate the partition {replication_factor} time(s): {why}");
        Err((ErrorCode::InvalidReplicationFactor, why))
    };
    let replicas = usize::try_from(replication_factor).unwrap_or(0);
    let registered = image.brokers().count();
    if replicas > registered {
        return error(format!(
            "The target replication factor of {replicas} cannot be reached because only {registered} broker(s) are registered."
        ));
    }
    if !image.brokers().any(|broker| broker.is_active()) {
        return error("All brokers are currently fenced or in controlled shutdown.".to_owned());
    }
    let other_topics = image.topic_count() - usize::from(!existing.is_empty());
    let mut placer = Placer::new(image, other_topics, rng);
    for partition in existing {
        placer.count(&partition.replicas);
    }
    let start = rng.below(placer.active.len() as u64) as usize;
    let turns = start..start + count;
    Ok(turns.map(|turn| placer.place(turn, replicas)).collect())
}

/// Places the partitions of one topic, one after the other.
struct Placer<'a> {
    /// The active brokers, ordered so that neighbors are in different racks where possible.
    active: Vec<&'a Broker>,
    fenced: Vec<&'a Broker>,
    /// With racks of equal size, going round `active` balances the followers by itself.
    racks_are_even: bool,
    leaders: BTreeMap<NodeId, usize>,
    followers: BTreeMap<NodeId, usize>,
    /// The number of partitions with each first and second replica.
    successors: BTreeMap<(NodeId, NodeId), usize>,
    /// Makes topics with few partitions start their followers at different distances.
    first_shift: usize,
}

impl<'a> Placer<'a> {
    fn new(image: &'a Image, first_shift: usize, rng: &mut Rng) -> Placer<'a> {
        let mut racks: BTreeMap<&str, Vec<&Broker>> = BTreeMap::new();
        let mut fenced: Vec<&Broker> = Vec::new();
        for broker in image.brokers() {
            match broker.is_active() {
                true => racks.entry(rack(broker)).or_default().push(broker),
                false => fenced.push(broker),
            }
        }
        if racks.len() > 1 {
            // Otherwise small topics would always pair the same brokers.
            for brokers in racks.values_mut() {
                let shift = rng.below(brokers.len() as u64) as usize;
                brokers.rotate_left(shift);
            }
        }
        let largest = racks.values().map(Vec::len).max().unwrap_or(0);
        let row = |at: usize| racks.values().filter_map(move |it| it.get(at).copied());
        Placer {
            active: (0..largest).flat_map(row).collect(),
            fenced,
            racks_are_even: racks.values().all(|brokers| brokers.len() == largest),
            leaders: BTreeMap::new(),
            followers: BTreeMap::new(),
            successors: BTreeMap::new(),
            first_shift,
        }
    }

    fn count(&mut self, replicas: &[NodeId]) {
        if let Some((leader, followers)) = replicas.split_first() {
            *self.leaders.entry(*leader).or_default() += 1;
            for follower in followers {
                *self.followers.entry(*follower).or_default() += 1;
            }
        }
        if let [leader, successor, ..] = replicas {
            *self.successors.entry((*leader, *successor)).or_default() += 1;
        }
    }

    /// The other active brokers, in the order in which they become followers of `active[leader]`.
    /// The order shifts with each round of leaders, so a complete round loads all brokers equally.
    fn others(&self, leader: usize) -> Vec<&'a Broker> {
        let mut others: Vec<&Broker> = rotated(&self.active, leader).collect();
        let leader = others.remove(0);
        let mut starts: Vec<usize> = (0..others.len()).collect();
        if others.iter().any(|it| rack(it) != rack(leader)) {
            starts.retain(|at| rack(others[*at]) != rack(leader));
        }
        let round = self.leaders.get(&leader.id).copied().unwrap_or(0);
        if let Some(at) = (self.first_shift + round).checked_rem(starts.len()) {
            others.rotate_left(starts[at]);
        }
        others
    }

    /// Places one partition. Ties go to the next broker in a rotation that advances with `turn`.
    fn place(&mut self, turn: usize, replicas: usize) -> Vec<NodeId> {
        let leader = (turn..turn + self.active.len())
            .map(|at| at % self.active.len())
            .min_by_key(|at| self.leaders.get(&self.active[*at].id))
            .expect("the caller checked that a broker is active");
        let mut candidates = self.others(leader);
        candidates.extend(rotated(&self.fenced, turn));
        let mut chosen = vec![self.active[leader]];
        let mut in_rack = BTreeMap::from([(rack(chosen[0]), 1_usize)]);
        while chosen.len() < replicas {
            let cost = |at: &usize| {
                let broker = candidates[*at];
                let in_rack = in_rack.get(rack(broker));
                let inherited = self.successors.get(&(chosen[0].id, broker.id));
                let load = Some((self.followers.get(&broker.id), inherited));
                let load = load.filter(|_| !self.racks_are_even && broker.is_active());
                (in_rack.is_some(), !broker.is_active(), in_rack, load)
            };
            let best = (0..candidates.len()).min_by_key(cost);
            let best = best.expect("the caller checked that enough brokers are registered");
            let broker = candidates.remove(best);
            *in_rack.entry(rack(broker)).or_default() += 1;
            chosen.push(broker);
        }
        let mut chosen: Vec<NodeId> = chosen.iter().map(|broker| broker.id).collect();
        // Racks and loads may have chosen the same followers as before.
        let inherited = |at: &usize| self.successors.get(&(chosen[0], chosen[*at]));
        if let Some(successor) = (1..replicas).min_by_key(inherited) {
            chosen.swap(1, successor);
        }
        self.count(&chosen);
        chosen
    }
}

fn rack(broker: &Broker) -> &str {
    broker.rack.as_deref().unwrap_or_default()
}

fn rotated<'a>(brokers: &[&'a Broker], shift: usize) -> impl Iterator<Item = &'a Broker> {
    let (head, tail) = brokers.split_at(shift % brokers.len().max(1));
    tail.iter().chain(head).copied()
}

/// Validates a manual assignment. The partitions must be consecutive from `first`, and all must
/// have `factor` replicas, or the same number if it is `None`.
pub(crate) fn validate_assignments(
    image: &Image,
    first: i32,
    factor: Option<usize>,
    assignments: &[(i32, Vec<i32>)],
) -> Result<Vec<Vec<NodeId>>, ApiError> {
    let error = |why: String| Err((ErrorCode::InvalidReplicaAssignment, why));
    let mut placed: BTreeMap<i32, Vec<NodeId>> = BTreeMap::new();
    let mut factor = factor;
    for (index, replicas) in assignments {
        if placed.contains_key(index) {
            let why = format!("Found multiple manual partition assignments for partition {index}");
            return error(why);
        }
        let nodes = validate_replicas(image, replicas, factor)?;
        factor = Some(nodes.len());
        if !nodes.iter().any(|node| is_active(image, *node)) {
            return error(format!(
                "All brokers specified in the manual partition assignment for partition {index} are fenced or in controlled shutdown."
            ));
        }
        placed.insert(*index, nodes);
    }
    if !placed
        .keys()
        .copied()
        .eq(first..first + placed.len() as i32)
    {
        return error("partitions should be a consecutive 0-based integer sequence".to_owned());
    }
    Ok(placed.into_values().collect())
}

/// Validates the manually assigned replicas of one partition.
pub(crate) fn validate_replicas(
    image: &Image,
    replicas: &[i32],
    factor: Option<usize>,
) -> Result<Vec<NodeId>, ApiError> {
    let error = |why: String| {
        let why = format!("The manual partition assignment includes {why}");
        Err((ErrorCode::InvalidReplicaAssignment, why))
    };
    if replicas.is_empty() {
        return error("an empty replica list.".to_owned());
    }
    let nodes: Vec<NodeId> = replicas.iter().copied().map(NodeId).collect();
    let mut seen = BTreeSet::new();
    for node in &nodes {
        if image.broker(*node).is_none() {
            let why = format!("broker {node}, but no such broker is registered.");
            return error(why);
        }
        if !seen.insert(*node) {
            return error(format!("the broker {node} more than once."));
        }
    }
    match factor.filter(|factor| *factor != nodes.len()) {
        Some(factor) => error(format!(
            "a partition with {} replica(s), but this is not consistent with previous partitions, which have {factor} replica(s).",
            nodes.len()
        )),
        None => Ok(nodes),
    }
}

pub(crate) fn is_active(image: &Image, node: NodeId) -> bool {
    image.broker(node).is_some_and(|broker| broker.is_active())
}

/// The directory of a new replica. A broker with multiple directories chooses one and reports it
/// later.
pub(crate) fn directory(image: &Image, node: NodeId) -> Uuid {
    match image.broker(node).map(|broker| broker.dirs.as_slice()) {
        Some([only]) => *only,
        _ => UNASSIGNED,
    }
}

/// The record of a new partition. `replicas` starts with the preferred leader.
///
/// If the ISR starts below min ISR, nothing is committed until it grows, so the other replicas are
/// eligible to lead. Kafka leaves the ELR empty, and one lost disk then forces an unclean election.
pub(crate) fn new_partition(
    image: &Image,
    view: &ControllerView,
    topic_id: Uuid,
    index: i32,
    replicas: &[NodeId],
) -> PartitionRecord {
    let ids = replicas.iter().map(|node| node.0);
    let (isr, inactive): (Vec<i32>, Vec<i32>) = ids.partition(|id| is_active(image, NodeId(*id)));
    let name = image.topic(topic_id).map(|topic| &*topic.name);
    let layers = image.layers(name, view.node, &view.statics);
    let has_elr = image.feature(ELR_VERSION) > 0
        && !inactive.is_empty()
        && (isr.len() as i64) < layers.integer("min.insync.replicas");
    PartitionRecord {
        partition_id: index,
        topic_id,
        leader: isr.first().copied().unwrap_or(-1),
        isr,
        eligible_leader_replicas: has_elr.then_some(inactive),
        replicas: replicas.iter().map(|node| node.0).collect(),
        leader_epoch: image.first_epoch_of(topic_id, index).0,
        partition_epoch: 0,
        directories: replicas
            .iter()
            .map(|node| directory(image, *node))
            .collect(),
        ..PartitionRecord::default()
    }
}

/// The directory id of a replica whose broker has yet to choose one.
pub(crate) const UNASSIGNED: Uuid = Uuid::ONE;
