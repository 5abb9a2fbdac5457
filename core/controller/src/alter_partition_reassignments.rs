//! Starts or cancels partition reassignments, which may change the replication factor (KIP-455,
//! KIP-860).

use ottla_machine::NodeId;
use ottla_metadata::{Partition, Topic};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{MetadataRecord, PartitionChangeRecord};

use crate::draft::Draft;
use crate::election::{ElectionRules, change_to};
use crate::membership::{is_online, rules};
use crate::placement::validate_replicas;
use crate::reassignment::{Assignment, without};
use crate::view::DecisionContext;
use crate::{ApiError, Reassignment};

/// Returns the result for each item of the request.
pub(crate) fn decide(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    partitions: &[Reassignment],
    factor_may_change: bool,
) -> Vec<Result<(), ApiError>> {
    let each = partitions.iter();
    each.map(|requested| reassign(draft, ctx, requested, factor_may_change))
        .collect()
}

fn reassign(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    requested: &Reassignment,
    factor_may_change: bool,
) -> Result<(), ApiError> {
    let Reassignment { topic, index, .. } = requested;
    let unknown = |what: String| (ErrorCode::UnknownTopicOrPartition, what);
    let image = draft.image();
    let found = image.topic_named(topic);
    let found = found.ok_or_else(|| unknown(format!("Unable to find a topic named {topic}.")))?;
    let partition = image.partition(found.id, *index);
    let partition =
        partition.ok_or_else(|| unknown(format!("Unable to find partition {topic}:{index}.")))?;
    let rules = ElectionRules {
        may_lead: &|node| is_online(image, partition, node),
        ..rules(image, ctx, found)
    };
    let (assignment, isr) = match &requested.replicas {
        None => cancel(found, *index, partition, &rules)?,
        Some(target) => {
            let target = validate_replicas(image, target, None)?;
            let now = partition.replicas.len() - partition.removing.len();
            if !factor_may_change && now != target.len() {
                let to = target.len();
                let why = format!("The replication factor is changed from {now} to {to}");
                return Err((ErrorCode::InvalidReplicationFactor, why));
            }
            let moving = Assignment::towards(partition, &target);
            (moving, partition.isr.clone())
        }
    };
    if let Some(record) = change_to(partition, assignment, &isr, &rules) {
        draft.push(MetadataRecord::PartitionChange(PartitionChangeRecord {
            topic_id: found.id,
            partition_id: *index,
            ..record
        }));
    }
    Ok(())
}

/// Reverts to the original replicas. If only adding replicas are in sync, this requires an unclean
/// election.
fn cancel(
    topic: &Topic,
    index: i32,
    partition: &Partition,
    rules: &ElectionRules<'_>,
) -> Result<(Assignment, Vec<NodeId>), ApiError> {
    if !Assignment::of(partition).is_reassigning() {
        let why = "No partition reassignment is in progress.";
        return Err((ErrorCode::NoReassignmentInProgress, why.to_owned()));
    }
    let before = Assignment::reverted(partition);
    let isr = without(&partition.isr, &partition.adding);
    let have_all = [&partition.isr, &partition.elr, &partition.last_known_elr];
    let have_all = have_all.into_iter().find(|nodes| !nodes.is_empty());
    let lost = have_all.is_some_and(|nodes| without(nodes, &partition.adding).is_empty());
    if lost && !rules.unclean {
        let why = format!(
            "Unable to revert partition assignment for {}:{index} because it would require an unclean leader election.",
            topic.name
        );
        return Err((ErrorCode::InvalidReplicaAssignment, why));
    }
    Ok((before, isr))
}
