//! Code shared by the group APIs: the round trip to a group's coordinator.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ottla_coordinator::{MemberIdentity, Request, Response, partition_of};
use ottla_machine::{Now, Ticket, Time};
use ottla_metadata::Image;
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_shard::{PartitionId, ShardCommand};

use crate::api::internal_topics::GROUPS_TOPIC;
use crate::request::pending_request::ApiCall;
use crate::security::authorization::{Operation, Permit};
use crate::state::request_context::{PartResult, RequestContext};

/// Drops repeated group ids. Otherwise a small request could ask for gigabytes of descriptions.
pub(in crate::api) fn distinct(ids: Vec<Cow<'_, str>>) -> impl Iterator<Item = Cow<'_, str>> {
    let mut seen = BTreeSet::new();
    ids.into_iter().filter(move |id| seen.insert(id.clone()))
}

/// The partition that stores a group, once the topic exists.
pub(in crate::api) fn partition_for(image: &Image, group: &str) -> Option<PartitionId> {
    let topic = image.topic_named(GROUPS_TOPIC)?;
    Some(PartitionId {
        topic_id: topic.id,
        index: partition_of(group, topic.partitions.len() as i32),
    })
}

/// Checks an operation on a group, and audits a denial.
pub(in crate::api) fn authorize<'a>(
    context: &mut RequestContext,
    call: &ApiCall,
    operation: Operation,
    group: &'a str,
) -> Result<Permit<'a>, ErrorCode> {
    context
        .guard(call)
        .group(&mut context.audit, operation, group)
}

/// Sends a request to a group's coordinator, unless its authorization or validation has failed.
pub(in crate::api) fn submit(
    context: &mut RequestContext,
    pending: Ticket,
    group: Result<Permit<'_>, ErrorCode>,
    request: Request,
) {
    let partition = group.and_then(|group| {
        partition_for(&context.image, group.id()).ok_or(ErrorCode::NotCoordinator)
    });
    match partition {
        Ok(partition) => submit_to_partition(context, pending, partition, request),
        Err(error) => context.pending.settle(pending, refused(error)),
    }
}

/// Sends a request to the coordinator of a partition. The API must filter the response.
pub(in crate::api) fn submit_to_partition(
    context: &mut RequestContext,
    pending: Ticket,
    partition: PartitionId,
    request: Request,
) {
    let ticket = context.pending.expect(pending);
    let requested = ShardCommand::Coordinate(ticket, partition, request);
    context.shard_commands.push_back(requested);
}

/// An error that arises before any coordinator is involved.
pub(in crate::api) fn refused(error: ErrorCode) -> PartResult {
    PartResult::Shard(ottla_shard::Answer::Group(Response::Refused(error)))
}

/// The coordinator's response, or Kafka's error for a timeout. `too_large` is the error for records
/// that exceed the batch limit.
pub(in crate::api) fn coordinator_response(
    outcome: Option<PartResult>,
    too_large: ErrorCode,
) -> Response {
    match outcome {
        Some(PartResult::Shard(ottla_shard::Answer::Group(response))) => match response {
            Response::Refused(ErrorCode::MessageTooLarge) => Response::Refused(too_large),
            response => response,
        },
        _ => Response::Refused(ErrorCode::CoordinatorNotAvailable),
    }
}

/// The deadline of a coordinator write: `offsets.commit.timeout.ms`.
pub(in crate::api) fn write_deadline(context: &RequestContext, now: Now) -> Time {
    now.mono
        .after_ms(context.config.statics.integer("offsets.commit.timeout.ms"))
}

/// Counts an error, and returns its code.
pub(in crate::api) fn code(context: &mut RequestContext, key: ApiKey, error: ErrorCode) -> i16 {
    if error != ErrorCode::None {
        context.counters.error(key, error);
    }
    error.code()
}

/// The member identity in a request.
pub(in crate::api) fn identity(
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
