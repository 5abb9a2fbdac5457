//! Fences and unfences brokers, and updates the affected partitions.

use ottla_machine::{NodeId, plant};
use ottla_metadata::{Broker, Image, Partition, Topic};
use ottla_protocol::messages::{
    BrokerRegistrationChangeRecord, MetadataRecord, PartitionChangeRecord,
};
use ottla_protocol::{ErrorCode, Uuid};

use crate::ApiError;
use crate::draft::Draft;
use crate::election::{ElectionRules, change};
use crate::features::ELR_VERSION;
use crate::placement::UNASSIGNED;
use crate::reassignment::without;
use crate::soft::ControllerSoftState;
use crate::view::DecisionContext;

/// The broker of this number, if the request comes from its present life.
pub(crate) fn registered(image: &Image, node: NodeId, epoch: i64) -> Result<Broker, ApiError> {
    match image.broker(node) {
        Some(broker) if broker.epoch == epoch => Ok(Broker::clone(broker)),
        Some(broker) => Err((
            ErrorCode::StaleBrokerEpoch,
            format!(
                "Stale broker epoch {epoch}: broker {node} is registered with epoch {}.",
                broker.epoch
            ),
        )),
        None => Err((
            ErrorCode::StaleBrokerEpoch,
            format!("Broker {node} is not registered."),
        )),
    }
}

/// It is fenced from now on.
pub(crate) fn fence(draft: &mut Draft, node: NodeId, epoch: i64) {
    let change = BrokerRegistrationChangeRecord {
        broker_id: node.0,
        broker_epoch: epoch,
        fenced: 1,
        ..BrokerRegistrationChangeRecord::default()
    };
    draft.push(MetadataRecord::BrokerRegistrationChange(change));
}

/// It is active from now on: what has no leader may have one.
pub(crate) fn unfence(draft: &mut Draft, ctx: &DecisionContext<'_>, broker: &Broker) {
    let active = BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        fenced: -1,
        ..BrokerRegistrationChangeRecord::default()
    };
    draft.push(MetadataRecord::BrokerRegistrationChange(active));
    let cordoned = BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        cordoned_log_dirs: Some(broker.cordoned_dirs.clone()),
        ..BrokerRegistrationChangeRecord::default()
    };
    draft.push(MetadataRecord::BrokerRegistrationChange(cordoned));
    each_partition(draft, ctx, None, |partition, rules| {
        let has_leader = partition.has_leader();
        plant!(ctx.view.switch, "leaderless-although-a-replica-is-back" => let has_leader = true);
        let mut record = match has_leader {
            true => None,
            false => change(partition, &partition.isr, rules),
        };
        let is_reassigning = record.as_ref().is_some_and(|it| it.directories.is_some());
        if !is_reassigning && let Some(directories) = own_directories(partition, broker) {
            let record = record.get_or_insert_default();
            record.directories = Some(directories);
        }
        record
    });
}

/// It leads nothing and is in no ISR from now on; when it was stopped uncleanly, in no ELR either.
pub(crate) fn leave(draft: &mut Draft, ctx: &DecisionContext<'_>, node: NodeId, uncleanly: bool) {
    let unclean = uncleanly.then_some(node);
    each_partition(draft, ctx, unclean, |partition, rules| {
        let is_affected = partition.isr.contains(&node)
            || partition.leader == node
            || (uncleanly && partition.elr.contains(&node));
        let isr: Vec<NodeId> = partition
            .isr
            .iter()
            .copied()
            .filter(|member| *member != node)
            .collect();
        let rules = ElectionRules {
            may_lead: &|other| other != node && (rules.may_lead)(other),
            ..*rules
        };
        is_affected
            .then(|| change(partition, &isr, &rules))
            .flatten()
    });
}

/// It is about to stop: it is in no ISR from now on, and others lead. Where nobody else has everything, but somebody is there who can come to have it, it goes
/// on leading until then. (Apache Kafka leaves such a partition without a leader until the node is back.)
pub(crate) fn hand_over(
    draft: &mut Draft,
    soft: &ControllerSoftState,
    ctx: &DecisionContext<'_>,
    node: NodeId,
) {
    let image = draft.image().clone();
    let may_catch_up = |other: &NodeId| {
        let broker = image.broker(*other);
        let stays = broker.is_some_and(|it| !it.in_controlled_shutdown);
        *other != node && stays && soft.sessions.has(*other)
    };
    each_partition(draft, ctx, None, |partition, rules| {
        if !partition.isr.contains(&node) && partition.leader != node {
            return None;
        }
        let others = without(&partition.isr, &[node]);
        let is_awaited = partition.replicas.iter().any(may_catch_up);
        // While it is there nobody has to lead who lacks records.
        let clean = ElectionRules {
            unclean: rules.unclean && !is_awaited,
            ..*rules
        };
        let change = change(partition, &others, &clean);
        change.filter(|it| !(is_awaited && it.leader == Partition::NO_LEADER.0))
    });
}

/// What lies in a directory that it has no more, it does not lead and does not keep in sync from now on.
pub(crate) fn leave_failed(draft: &mut Draft, ctx: &DecisionContext<'_>, node: NodeId) {
    let image = draft.image().clone();
    each_partition(draft, ctx, None, |partition, rules| {
        let is_affected = partition.isr.contains(&node) && !is_online(&image, partition, node);
        let others = partition.isr.iter().filter(|member| **member != node);
        let others: Vec<NodeId> = others.copied().collect();
        is_affected
            .then(|| change(partition, &others, rules))
            .flatten()
    });
}

/// Asks about every partition and writes the changes.
fn each_partition(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    stopped_uncleanly: Option<NodeId>,
    decide: impl Fn(&Partition, &ElectionRules<'_>) -> Option<PartitionChangeRecord>,
) {
    let image = draft.image().clone();
    for topic in image.topics() {
        let rules = rules(&image, ctx, topic);
        for (index, partition) in topic.partitions.iter().enumerate() {
            let rules = ElectionRules {
                may_lead: &|node| is_online(&image, partition, node),
                stopped_uncleanly,
                ..rules
            };
            if let Some(change) = decide(partition, &rules) {
                let record = PartitionChangeRecord {
                    topic_id: topic.id,
                    partition_id: index as i32,
                    ..change
                };
                draft.push(MetadataRecord::PartitionChange(record));
            }
        }
    }
}

/// What holds for the partitions of a topic.
pub(crate) fn rules<'a>(
    image: &'a Image,
    ctx: &DecisionContext<'_>,
    topic: &Topic,
) -> ElectionRules<'a> {
    let layers = image.layers(Some(&topic.name), ctx.view.node, &ctx.view.statics);
    let unclean = layers.is("unclean.leader.election.enable");
    plant!(ctx.view.switch, "any-replica-elected" => let unclean = true);
    ElectionRules {
        min_isr: usize::try_from(layers.integer("min.insync.replicas")).unwrap_or(1),
        elr: image.feature(ELR_VERSION) > 0,
        unclean,
        may_lead: &|_| false,
        stopped_uncleanly: None,
        image,
        switch: ctx.view.switch,
    }
}

/// Where a replica is that was never placed.
const NO_DIRECTORY: [Uuid; 2] = [Uuid::ZERO, UNASSIGNED];

/// Whether a broker is active and has the directory in which its replica lies.
pub(crate) fn is_online(image: &Image, partition: &Partition, node: NodeId) -> bool {
    let broker = image.broker(node);
    broker.is_some_and(|broker| broker.is_active() && partition.is_in_online_dir(broker))
}

/// A replica lies in this directory of the broker: where it was believed lost, it may lead now.
pub(crate) fn place(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    broker: &Broker,
    (topic_id, partition_id): (Uuid, i32),
    dir: Uuid,
) {
    let image = draft.image().clone();
    let Some(topic) = image.topic(topic_id) else {
        return;
    };
    let Some(partition) = image.partition(topic_id, partition_id) else {
        return;
    };
    let Some(directories) = moved(partition, broker.id, dir) else {
        return;
    };
    let placed = Partition {
        directories: directories.clone(),
        ..Partition::clone(partition)
    };
    let rules = ElectionRules {
        may_lead: &|node| is_online(&image, &placed, node),
        ..rules(&image, ctx, topic)
    };
    let elected = match placed.has_leader() {
        true => None,
        false => change(&placed, &placed.isr, &rules),
    };
    let elected = elected.unwrap_or_default();
    draft.push(MetadataRecord::PartitionChange(PartitionChangeRecord {
        topic_id,
        partition_id,
        directories: elected.directories.or(Some(directories)),
        ..elected
    }));
}

/// A replica is gone, or cannot be used: it is neither in sync nor eligible, whatever it had promised, until it was copied again.
pub(crate) fn lose(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    broker: &Broker,
    (topic_id, partition_id): (Uuid, i32),
) {
    let image = draft.image().clone();
    let Some(topic) = image.topic(topic_id) else {
        return;
    };
    let Some(partition) = image.partition(topic_id, partition_id) else {
        return;
    };
    let counts = partition.isr.contains(&broker.id) || partition.elr.contains(&broker.id);
    let rules = ElectionRules {
        may_lead: &|node| node != broker.id && is_online(&image, partition, node),
        stopped_uncleanly: Some(broker.id),
        ..rules(&image, ctx, topic)
    };
    let others = partition.isr.iter().filter(|member| **member != broker.id);
    let others: Vec<NodeId> = others.copied().collect();
    let directories = moved(partition, broker.id, Partition::LOST);
    let without = Partition {
        directories: directories
            .as_ref()
            .unwrap_or(&partition.directories)
            .clone(),
        ..Partition::clone(partition)
    };
    let left = counts.then(|| change(&without, &others, &rules)).flatten();
    if left.is_some() || directories.is_some() {
        let left = left.unwrap_or_default();
        draft.push(MetadataRecord::PartitionChange(PartitionChangeRecord {
            topic_id,
            partition_id,
            directories: left.directories.or(directories),
            ..left
        }));
    }
}

/// The directories of a partition whose replica on a node lies in `dir`; `None` when they say so already, or it has none there.
fn moved(partition: &Partition, node: NodeId, dir: Uuid) -> Option<Vec<Uuid>> {
    let mut replicas = partition.replicas.iter();
    let position = replicas.position(|replica| *replica == node)?;
    let recorded = *partition.directories.get(position)?;
    let mut directories = partition.directories.clone();
    directories[position] = dir;
    (recorded != dir).then_some(directories)
}

/// The directories of a partition that was never placed on a broker which has only one.
fn own_directories(partition: &Partition, broker: &Broker) -> Option<Vec<Uuid>> {
    let [only] = broker.dirs.as_slice() else {
        return None;
    };
    let mut replicas = partition.replicas.iter();
    let position = replicas.position(|replica| *replica == broker.id)?;
    let recorded = partition.directories.get(position)?;
    // What lies in another one stays: an empty one would be made of it.
    NO_DIRECTORY
        .contains(recorded)
        .then(|| moved(partition, broker.id, *only))?
}
