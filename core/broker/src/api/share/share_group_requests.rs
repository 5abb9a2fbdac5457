//! Code shared by the APIs that a share group's coordinator serves. Not an API.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_coordinator::{
    GroupType, Request, Response, ShareGroupError, ShareGroupRequest, ShareGroupResponse,
};
use ottla_machine::{Now, Ticket};
use ottla_metadata::{Image, Topic};
use ottla_protocol::{ApiKey, ErrorCode};

use crate::api::groups::{group_features, group_requests};
use crate::request::pending_request::ApiCall;
use crate::security::authorization::{Guard, Operation, Permit, Resource};
use crate::state::request_context::{PartResult, RequestContext};

/// Checks that share groups are enabled, and then an operation on the group.
pub(super) fn authorize<'a>(
    context: &mut RequestContext,
    now: Now,
    call: &ApiCall,
    operation: Operation,
    group: &'a str,
) -> Result<Permit<'a>, ShareGroupError> {
    group_features::require(context, now, call, GroupType::Share)
        .map_err(|why| (ErrorCode::UnsupportedVersion, Some(why)))?;
    group_requests::authorize(context, call, operation, group).map_err(|error| (error, None))
}

/// Rejects an empty group id.
pub(super) fn non_empty(permit: Permit<'_>) -> Result<Permit<'_>, ShareGroupError> {
    permit.non_empty().ok_or((ErrorCode::InvalidGroupId, None))
}

/// Sends a request to its group's coordinator, unless its checks have failed. It takes one slot.
pub(super) fn submit(
    context: &mut RequestContext,
    pending: Ticket,
    checked: Result<(Permit<'_>, ShareGroupRequest), ShareGroupError>,
) {
    match checked {
        Ok((permit, request)) => {
            group_requests::submit(context, pending, Ok(permit), Request::Share(request));
        }
        Err(error) => settle(context, pending, ShareGroupResponse::Failed(error)),
    }
}

/// Fills a slot without involving the coordinator.
pub(super) fn settle(context: &mut RequestContext, pending: Ticket, response: ShareGroupResponse) {
    let answer = ottla_shard::Answer::Group(Response::Share(response));
    context.pending.settle(pending, PartResult::Shard(answer));
}

/// The coordinator's response in a slot.
pub(super) fn response(outcome: Option<PartResult>) -> ShareGroupResponse {
    match group_requests::coordinator_response(outcome, ErrorCode::MessageTooLarge) {
        Response::Share(response) => response,
        Response::Refused(ErrorCode::MessageTooLarge) => {
            let why = "A record of the group exceeds max.message.bytes of __consumer_offsets.";
            ShareGroupResponse::Failed((ErrorCode::UnknownServerError, Some(why.into())))
        }
        Response::Refused(error) => ShareGroupResponse::Failed((error, None)),
        _ => ShareGroupResponse::Failed((ErrorCode::UnknownServerError, None)),
    }
}

/// Counts an error, and returns its code and message.
pub(super) fn fields<'a>(
    context: &mut RequestContext,
    key: ApiKey,
    error: Option<ShareGroupError>,
) -> (i16, Option<Cow<'a, str>>) {
    error.map_or((0, None), |(error, message)| {
        let code = group_requests::code(context, key, error);
        (code, message.map(Into::into))
    })
}

/// The permissions and the metadata at the start of a request. With them, `finish` reports the same
/// denials and topics even if either has changed.
pub(super) struct Snapshot {
    pub guard: Guard,
    pub image: Arc<Image>,
}

impl Snapshot {
    /// Stores the snapshot in the first slots of a request.
    pub fn store(self, context: &mut RequestContext, pending: Ticket) {
        for part in [PartResult::Guard(self.guard), PartResult::Known(self.image)] {
            context.pending.settle(pending, part);
        }
    }

    /// Takes the snapshot from the first results of a request.
    pub fn take(results: &mut impl Iterator<Item = Option<PartResult>>) -> Snapshot {
        match (results.next().flatten(), results.next().flatten()) {
            (Some(PartResult::Guard(guard)), Some(PartResult::Known(image))) => {
                Snapshot { guard, image }
            }
            _ => unreachable!("the first results of this API are its snapshot"),
        }
    }

    /// Repeats `Guard::topic` without auditing.
    pub fn topic(&self, operation: Operation, name: &str) -> Result<&Topic, ErrorCode> {
        if !self.guard.allows(operation, Resource::Topic(name)) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        let topic = self.image.topic_named(name);
        Ok(topic.ok_or(ErrorCode::UnknownTopicOrPartition)?)
    }
}
