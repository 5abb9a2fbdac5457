//! Code shared by the transaction APIs: the round trip to a transactional id's coordinator.

use std::sync::Arc;

use ottla_coordinator::partition_of;
use ottla_coordinator::transaction::{Partitions, Request, Response};
use ottla_machine::{LeaderEpoch, NodeId, Now, Ticket, Time};
use ottla_metadata::Image;
use ottla_metadata::levels::TRANSACTION_VERSION;
use ottla_protocol::ErrorCode;
use ottla_shard::{PartitionId, ShardCommand};

use crate::api::internal_topics::TRANSACTIONS_TOPIC;
use crate::limits;
use crate::request::pending_request::ApiCall;
use crate::security::authorization::{Operation, Permit};
use crate::state::request_context::{PartResult, RequestContext};

/// The partition that stores a transactional id.
fn partition_for(image: &Image, id: &str) -> Option<PartitionId> {
    let topic = image.topic_named(TRANSACTIONS_TOPIC)?;
    Some(PartitionId {
        topic_id: topic.id,
        index: partition_of(id, topic.partitions.len() as i32),
    })
}

/// The node that coordinates a transactional id, if one does now.
pub(in crate::api) fn coordinator(image: &Image, id: &str) -> Option<NodeId> {
    let partition_for = partition_for(image, id)?;
    let leader = image
        .partition(partition_for.topic_id, partition_for.index)?
        .leader;
    (leader.0 >= 0).then_some(leader)
}

/// The leader epoch of the partition that stores a transactional id.
pub(in crate::api) fn coordinator_epoch(image: &Image, id: &str) -> Option<LeaderEpoch> {
    let partition_for = partition_for(image, id)?;
    Some(
        image
            .partition(partition_for.topic_id, partition_for.index)?
            .leader_epoch,
    )
}

/// Checks an operation on a transactional id, and then that the id is not empty.
pub(super) fn authorize<'a>(
    context: &mut RequestContext,
    call: &ApiCall,
    operation: Operation,
    id: &'a str,
) -> Result<Permit<'a>, ErrorCode> {
    let permit = context
        .guard(call)
        .transaction(&mut context.audit, operation, id)?;
    permit.non_empty().ok_or(ErrorCode::InvalidRequest)
}

/// Sends a request to a transactional id's coordinator, unless its authorization or validation has
/// failed.
pub(super) fn submit(
    context: &mut RequestContext,
    pending: Ticket,
    id: Result<Permit<'_>, ErrorCode>,
    request: Request,
) {
    let image = &context.image;
    match id.and_then(|id| partition_for(image, id.id()).ok_or(ErrorCode::NotCoordinator)) {
        Ok(partition) => submit_to_partition(context, pending, partition, request),
        Err(error) => context.pending.settle(pending, refused(error)),
    }
}

/// Sends a request to the coordinator of a partition. The API must filter the response.
pub(super) fn submit_to_partition(
    context: &mut RequestContext,
    pending: Ticket,
    partition: PartitionId,
    request: Request,
) {
    let ticket = context.pending.expect(pending);
    let requested = ShardCommand::Transact(ticket, partition, request);
    context.shard_commands.push_back(requested);
}

/// An error that arises before any coordinator is involved.
pub(super) fn refused(error: ErrorCode) -> PartResult {
    PartResult::Shard(ottla_shard::Answer::Transaction(Response::Refused(error)))
}

/// The coordinator's response, or Kafka's error for a timeout.
pub(super) fn coordinator_response(outcome: Option<PartResult>) -> Response {
    match outcome {
        Some(PartResult::Shard(ottla_shard::Answer::Transaction(response))) => match response {
            // The coordinator's own record was too large, not anything that the client sent.
            Response::Refused(ErrorCode::MessageTooLarge) => {
                Response::Refused(ErrorCode::UnknownServerError)
            }
            response => response,
        },
        _ => Response::Refused(ErrorCode::CoordinatorNotAvailable),
    }
}

/// The deadline of a coordinator write.
pub(super) fn write_deadline(now: Now) -> Time {
    now.mono.after_ms(limits::INTERNAL_TIMEOUT_MS)
}

/// Maps PRODUCER_FENCED to INVALID_PRODUCER_EPOCH for clients that do not know it.
pub(super) fn fenced(error: ErrorCode, knows: bool) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if !knows => ErrorCode::InvalidProducerEpoch,
        error => error,
    }
}

/// The `transaction.version` for a request. Request versions below `first` support at most level 1.
pub(in crate::api) fn transaction_version(
    context: &RequestContext,
    version: i16,
    first: i16,
) -> i16 {
    let cluster = context.image.feature(TRANSACTION_VERSION);
    if version >= first {
        cluster
    } else {
        cluster.min(1)
    }
}

/// A set with a single partition.
pub(super) fn only(topic: &str, partition: i32) -> Partitions {
    [(Arc::from(topic), [partition].into())].into()
}
