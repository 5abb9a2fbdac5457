//! AlterPartition: a leader removes lagging replicas from the ISR and adds those that have caught
//! up (KIP-497).
//!
//! - A replica cannot join if its broker is fenced, shutting down or has a different epoch than
//!   the leader reports, or if the replica is lost. It could otherwise lead without all records
//!   (KIP-841, KIP-903). A leader that is shutting down may still add a successor, and then gives
//!   up leadership.
//! - Unlike in Kafka, that rejection advances the partition epoch if the proposal could become valid
//!   again. The leader now commits without the replica, so a delayed copy must fail too.
//! - Unlike in Kafka, a leader may propose the current ISR without itself, if that is not empty.
//!   Another member then becomes the leader. A broker does this when its disk stalls or fills.
//!   The only member may propose one eligible leader replica instead, which has all committed
//!   records. A broker does this when its followers cannot pass an uncommitted hole.
//! - Unlike in Kafka, a follower may send a proposal too; see [`crate::follower_proposals`] and
//!   [`crate::audits`].

use std::sync::Arc;

use ottla_machine::{LeaderEpoch, NodeId};
use ottla_metadata::{Image, Partition, RecoveryState};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{MetadataRecord, PartitionChangeRecord};

use crate::draft::Draft;
use crate::election::{ElectionRules, change};
use crate::membership::{is_online, registered, rules};
use crate::soft::ControllerSoftState;
use crate::view::DecisionContext;
use crate::{ApiError, IsrChange, IsrState, audits, follower_proposals};

/// Returns the result for each partition.
pub(crate) fn decide(
    draft: &mut Draft,
    soft: &mut ControllerSoftState,
    ctx: &DecisionContext<'_>,
    broker: NodeId,
    epoch: i64,
    partitions: Vec<IsrChange>,
) -> Result<Vec<IsrState>, ApiError> {
    registered(draft.image(), broker, epoch)?;
    let states = partitions.into_iter().map(|requested| {
        let state = alter(draft, soft, ctx, broker, &requested);
        let partition = draft.image().partition(requested.topic_id, requested.index);
        IsrState::new(&requested, state.map(|()| partition.cloned()))
    });
    Ok(states.collect())
}

fn alter(
    draft: &mut Draft,
    soft: &mut ControllerSoftState,
    ctx: &DecisionContext<'_>,
    broker: NodeId,
    requested: &IsrChange,
) -> Result<(), ErrorCode> {
    let image = draft.image();
    let topic = image.topic(requested.topic_id);
    let topic = topic.ok_or(ErrorCode::UnknownTopicId)?;
    let partition = image.partition(topic.id, requested.index);
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    validate_leader_epoch(partition, requested)?;
    if audits::is_report(partition, broker, requested) {
        let record = audits::decide(image, ctx, topic, requested)?;
        draft.push(MetadataRecord::PartitionChange(record));
        return Ok(());
    }
    if partition.leader != broker {
        let record = follower_proposals::decide(image, soft, ctx, topic, broker, requested)?;
        draft.push(MetadataRecord::PartitionChange(record));
        return Ok(());
    }
    validate(partition, broker, requested)?;
    let members = requested.isr.iter();
    let each = members.map(|member| eligibility(image, partition, *member));
    match each.max() {
        None | Some(Eligibility::Eligible) => {}
        Some(Eligibility::NotNow) => {
            // A record without any field would be dropped, so this one repeats the current ISR.
            draft.push(MetadataRecord::PartitionChange(PartitionChangeRecord {
                topic_id: topic.id,
                partition_id: requested.index,
                isr: Some(partition.isr.iter().map(|node| node.0).collect()),
                ..PartitionChangeRecord::default()
            }));
            return Err(ErrorCode::IneligibleReplica);
        }
        Some(Eligibility::Never) => return Err(ErrorCode::IneligibleReplica),
    }
    let isr: Vec<NodeId> = requested.isr.iter().map(|(node, _)| *node).collect();
    let rules = ElectionRules {
        may_lead: &|node| is_online(image, partition, node),
        ..rules(image, ctx, topic)
    };
    let recovered = partition.recovery_state == RecoveryState::Recovering;
    let mut record = change(partition, &isr, &rules);
    if recovered {
        let record = record.get_or_insert_default();
        record.leader_recovery_state = RecoveryState::Recovered.code();
    }
    if let Some(record) = record {
        // The leader may resign, or complete a reassignment that removes it. The change is applied,
        // but the ISR then belongs to the new leader.
        let has_new_leader =
            ![broker.0, PartitionChangeRecord::default().leader].contains(&record.leader);
        draft.push(MetadataRecord::PartitionChange(PartitionChangeRecord {
            topic_id: topic.id,
            partition_id: requested.index,
            ..record
        }));
        if has_new_leader {
            return Err(ErrorCode::NewLeaderElected);
        }
    }
    Ok(())
}

fn validate_leader_epoch(partition: &Partition, requested: &IsrChange) -> Result<(), ErrorCode> {
    // A higher epoch means that a newer controller exists.
    if requested.leader_epoch > partition.leader_epoch
        || requested.partition_epoch > partition.partition_epoch
    {
        return Err(ErrorCode::NotController);
    }
    if requested.leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    Ok(())
}

fn validate(partition: &Partition, broker: NodeId, requested: &IsrChange) -> Result<(), ErrorCode> {
    if requested.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let members = || requested.isr.iter().map(|(node, _)| node);
    let assigned = partition.replicas.iter();
    // The counts differ if a member is not a replica, or is listed twice.
    let replicas = assigned.filter(|replica| members().any(|node| node == *replica));
    let others = partition.isr.iter().filter(|node| **node != broker);
    let resigns = !requested.isr.is_empty() && members().eq(others);
    let names_eligible = matches!(requested.isr[..], [(node, _)] if partition.elr.contains(&node));
    let resigns = resigns || names_eligible && partition.isr == [broker];
    if !(resigns || members().any(|node| *node == broker))
        || replicas.count() != requested.isr.len()
    {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(())
}

/// Whether a proposed member may be in the ISR. The greatest value decides a proposal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Eligibility {
    Eligible,
    /// The member may become eligible in the same partition epoch, as when its broker is unfenced.
    NotNow,
    /// It cannot. No record is needed then, so a leader that keeps proposing it adds none.
    Never,
}

fn eligibility(image: &Image, partition: &Partition, (node, epoch): (NodeId, i64)) -> Eligibility {
    let Some(broker) = image.broker(node) else {
        return Eligibility::NotNow;
    };
    let epoch = if epoch < 0 { broker.epoch } else { epoch };
    let is_unfenced_leader = node == partition.leader && !broker.fenced;
    let mut placements = partition.replicas.iter().zip(&partition.directories);
    if epoch == broker.epoch && (is_unfenced_leader || is_online(image, partition, node)) {
        Eligibility::Eligible
    } else if epoch < broker.epoch
        || node != partition.leader && placements.any(|it| it == (&node, &Partition::LOST))
    {
        Eligibility::Never
    } else {
        Eligibility::NotNow
    }
}

impl IsrState {
    fn new(requested: &IsrChange, state: Result<Option<Arc<Partition>>, ErrorCode>) -> IsrState {
        let partition = state.as_ref().ok().cloned().flatten();
        IsrState {
            topic_id: requested.topic_id,
            index: requested.index,
            error: state.err(),
            leader: partition.as_ref().map_or(NodeId(-1), |it| it.leader),
            leader_epoch: partition
                .as_ref()
                .map_or(LeaderEpoch::NONE, |it| it.leader_epoch),
            isr: partition
                .as_ref()
                .map_or_else(Vec::new, |it| it.isr.clone()),
            partition_epoch: partition.as_ref().map_or(-1, |it| it.partition_epoch),
        }
    }
}
