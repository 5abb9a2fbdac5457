//! Code shared by the group APIs: the round trip to a group's coordinator.

use std::borrow::Cow;

use ottla_coordinator::{MemberIdentity, Request, Response, partition_of};
use ottla_machine::{Now, Ticket, Time};
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_shard::{PartitionId, ShardCommand};

use crate::request_context::{Answer, RequestContext};

/// The topic that has the groups.
pub(super) const TOPIC: &str = "__consumer_offsets";

/// Asks the coordinator of a group.
pub(super) fn ask(context: &mut RequestContext, pending: Ticket, group: &str, request: Request) {
    let topic = context.image.topic_named(TOPIC);
    let partition = topic.map(|topic| PartitionId {
        topic_id: topic.id,
        index: partition_of(group, topic.partitions.len() as i32),
    });
    match partition {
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
    let asked = ShardCommand::Coordinate(ticket, partition, request);
    context.asks.push_back(asked);
}

/// A refusal before any coordinator.
pub(super) fn refused(error: ErrorCode) -> Answer {
    Answer::Shard(ottla_shard::Answer::Group(Response::Refused(error)))
}

/// What a coordinator has said; of one that has said nothing in time, what Kafka says of it. `too_large` is said of what fits no batch.
pub(super) fn heard(answer: Option<Answer>, too_large: ErrorCode) -> Response {
    match answer {
        Some(Answer::Shard(ottla_shard::Answer::Group(response))) => match response {
            Response::Refused(ErrorCode::MessageTooLarge) => Response::Refused(too_large),
            response => response,
        },
        _ => Response::Refused(ErrorCode::CoordinatorNotAvailable),
    }
}

/// Until when a write of a coordinator is waited for: `offsets.commit.timeout.ms`.
pub(super) fn patience(context: &RequestContext, now: Now) -> Time {
    now.mono
        .after_ms(context.config.statics.integer("offsets.commit.timeout.ms"))
}

/// Counts an error, and gives its number.
pub(super) fn code(context: &mut RequestContext, key: ApiKey, error: ErrorCode) -> i16 {
    if error != ErrorCode::None {
        context.counters.error(key, error);
    }
    error.code()
}

/// Who a request says that it is from.
pub(super) fn identity(
    group: &str,
    generation: i32,
    member: &str,
    instance: Option<&Cow<'_, str>>,
) -> MemberIdentity {
    MemberIdentity {
        group: group.into(),
        generation,
        member: member.into(),
        instance: instance.map(|it| (**it).into()),
    }
}
