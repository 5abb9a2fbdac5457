//! Code shared by the transaction APIs: the round trip to a transactional id's coordinator.

use std::sync::Arc;

use ottla_coordinator::partition_of;
use ottla_coordinator::transaction::{Partitions, Request, Response};
use ottla_machine::{LeaderEpoch, NodeId, Now, Ticket, Time};
use ottla_metadata::Image;
use ottla_metadata::levels::TRANSACTION_VERSION;
use ottla_protocol::ErrorCode;
use ottla_shard::{PartitionId, ShardCommand};

use crate::limits;
use crate::request_context::{Answer, RequestContext};

/// The topic that has the transactions.
pub(super) const TOPIC: &str = "__transaction_state";

/// The partition that has a transactional id.
fn home(image: &Image, id: &str) -> Option<PartitionId> {
    let topic = image.topic_named(TOPIC)?;
    Some(PartitionId {
        topic_id: topic.id,
        index: partition_of(id, topic.partitions.len() as i32),
    })
}

/// The node that coordinates a transactional id, if one does now.
pub(super) fn coordinator(image: &Image, id: &str) -> Option<NodeId> {
    let home = home(image, id)?;
    let leader = image.partition(home.topic_id, home.index)?.leader;
    (leader.0 >= 0).then_some(leader)
}

/// The leader epoch of the partition that stores a transactional id.
pub(super) fn coordinator_epoch(image: &Image, id: &str) -> Option<LeaderEpoch> {
    let home = home(image, id)?;
    Some(image.partition(home.topic_id, home.index)?.leader_epoch)
}

/// Asks the coordinator of a transactional id.
pub(super) fn ask(context: &mut RequestContext, pending: Ticket, id: &str, request: Request) {
    match home(&context.image, id) {
        Some(partition) => ask_partition(context, pending, partition, request),
        None => context
            .pending
            .settle(pending, refused(ErrorCode::NotCoordinator)),
    }
}

/// Asks the coordinator that lives in a partition.
pub(super) fn ask_partition(
    context: &mut RequestContext,
    pending: Ticket,
    partition: PartitionId,
    request: Request,
) {
    let ticket = context.pending.expect(pending);
    let asked = ShardCommand::Transact(ticket, partition, request);
    context.asks.push_back(asked);
}

/// A refusal before any coordinator.
pub(super) fn refused(error: ErrorCode) -> Answer {
    Answer::Shard(ottla_shard::Answer::Transaction(Response::Refused(error)))
}

/// What a coordinator has said; of one that has said nothing in time, what Kafka says of it.
pub(super) fn heard(answer: Option<Answer>) -> Response {
    match answer {
        Some(Answer::Shard(ottla_shard::Answer::Transaction(response))) => match response {
            // The coordinator's own record was too large, not anything that the client sent.
            Response::Refused(ErrorCode::MessageTooLarge) => {
                Response::Refused(ErrorCode::UnknownServerError)
            }
            response => response,
        },
        _ => Response::Refused(ErrorCode::CoordinatorNotAvailable),
    }
}

/// Until when a write of a coordinator is waited for.
pub(super) fn patience(now: Now) -> Time {
    now.mono.after_ms(limits::INTERNAL_TIMEOUT_MS)
}

/// A fenced producer, as a client knows it: until there was a word for it, it was an epoch that is not valid.
pub(super) fn fenced(error: ErrorCode, knows: bool) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if !knows => ErrorCode::InvalidProducerEpoch,
        error => error,
    }
}

/// By which `transaction.version` a client works that has sent this version of a request, which says so from `first` on.
pub(super) fn transaction_version(context: &RequestContext, version: i16, first: i16) -> i16 {
    let cluster = context.image.feature(TRANSACTION_VERSION);
    if version >= first {
        cluster
    } else {
        cluster.min(1)
    }
}

/// One partition as the partitions of a transaction.
pub(super) fn only(topic: &str, partition: i32) -> Partitions {
    [(Arc::from(topic), [partition].into())].into()
}
