//! A reassignment that adds no replica makes no verified copy, so it could remove the only intact
//! one. It therefore completes only once its [auditor](Partition::auditor) has verified its own
//! log, and has filled any holes from the other replicas.
//!
//! The auditor reports that with an AlterPartition request that repeats the current ISR. No broker
//! sends such a request for another reason.

use ottla_machine::NodeId;
use ottla_metadata::{Image, Partition, Topic};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::PartitionChangeRecord;

use crate::IsrChange;
use crate::election::{ElectionRules, change};
use crate::membership::{is_online, rules};
use crate::view::DecisionContext;

/// Whether the request is the report of a partition's auditor.
pub(crate) fn is_report(partition: &Partition, broker: NodeId, requested: &IsrChange) -> bool {
    let members = requested.isr.iter().map(|(node, _)| node);
    partition.auditor() == Some(broker) && members.eq(&partition.isr)
}

/// Returns the change that completes the reassignment.
pub(crate) fn decide(
    image: &Image,
    ctx: &DecisionContext<'_>,
    topic: &Topic,
    requested: &IsrChange,
) -> Result<PartitionChangeRecord, ErrorCode> {
    let partition: &Partition = &topic.partitions[requested.index as usize];
    if requested.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let rules = ElectionRules {
        may_lead: &|node| is_online(image, partition, node),
        is_audited: true,
        ..rules(image, ctx, topic)
    };
    let record = change(partition, &partition.isr, &rules);
    Ok(PartitionChangeRecord {
        topic_id: topic.id,
        partition_id: requested.index,
        ..record.ok_or(ErrorCode::OperationNotAttempted)?
    })
}
