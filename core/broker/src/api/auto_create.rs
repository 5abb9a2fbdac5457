//! Automatic topic creation, triggered by a Metadata request or a coordinator lookup. This is not
//! an API: the broker itself calls the controller. Metadata requests wait briefly for the result;
//! other clients retry.

use std::sync::Arc;

use bytes::Bytes;
use ottla_controller::{NewTopic, Request, Response};
use ottla_machine::{Level, Now};
use ottla_protocol::{ApiKey, ErrorCode};

use crate::cluster;
use crate::limits;
use crate::pending_request::{ApiCall, PendingRequest, ReplyTarget};
use crate::request_context::{PartResult, RequestContext};

/// Creates topics with this broker's defaults, or the controller's where this broker sets none.
/// Internal topics are skipped: FindCoordinator creates them.
pub(crate) fn create(context: &mut RequestContext, now: Now, names: &[String], by: &ApiCall) {
    let names = names.iter().filter(|name| !cluster::is_internal(name));
    let topics = names.map(|name| NewTopic {
        partitions: context.config.num_partitions.unwrap_or(-1),
        replication_factor: context.config.default_replication_factor.unwrap_or(-1),
        ..NewTopic::with_defaults(name)
    });
    let topics = topics.collect();
    create_topics(context, now, topics, by);
}

/// Requests the topics that are not being created yet.
pub(crate) fn create_topics(
    context: &mut RequestContext,
    now: Now,
    mut topics: Vec<NewTopic>,
    by: &ApiCall,
) {
    let names = topics.iter().map(|topic| topic.name.clone());
    let client = context.client(by);
    let (number, names) = context.creating.begin(names, client);
    if names.is_empty() {
        return;
    }
    topics.retain(|topic| names.contains(&topic.name));
    let call = ApiCall {
        reply_to: ReplyTarget::Internal,
        caller: crate::caller::Caller::this_node(),
        key: ApiKey::CreateTopics,
        version: 7,
        since: now.mono,
        correlation_id: number,
        listener: 0,
        head: Bytes::new(),
        body: Bytes::new(),
        pins: 0,
    };
    let deadline = now.mono.after_ms(limits::INTERNAL_TIMEOUT_MS);
    let pending = context.pending.open(call, Some(deadline));
    let ticket = context.pending.expect(pending);
    let request = Request::CreateTopics {
        topics,
        validate_only: false,
    };
    context.requests.push_back((ticket, request));
}

/// Handles the controller's response or a timeout.
pub(super) fn finish(context: &mut RequestContext, now: Now, pending: PendingRequest<PartResult>) {
    let batch = context.creating.done(pending.call.correlation_id);
    if let Some(Some(PartResult::Controller(response))) = pending.results.into_iter().next() {
        report(context, now, response, &batch.client);
    }
    for ticket in batch.waiting {
        let known = PartResult::Known(Arc::clone(&context.image));
        if let Some(waited) = context.pending.fill(ticket, known) {
            let reply_to = waited.call.reply_to;
            let reply = super::finish(context, now, waited);
            context.reply(reply_to, reply);
        }
    }
}

fn report(context: &mut RequestContext, now: Now, response: Response, client: &str) {
    let results = match response {
        Response::CreateTopics(results) => results,
        Response::Refused((code, why)) => {
            let text = format!("cannot auto-create topics for {client}: {code}: {why}");
            return context.note(Level::Info, text);
        }
        _ => return,
    };
    for (name, result) in results {
        let text = match result {
            Ok(created) => {
                let count = created.partitions;
                format!("topic {name} was auto-created for {client} (partitions: {count})")
            }
            Err((code, why)) => {
                let text = format!("cannot auto-create topic {name} for {client}: {code}: {why}");
                if code == ErrorCode::InvalidReplicationFactor {
                    // Only the operator can fix this, and the client keeps retrying.
                    context.warn_throttled(now, "replication factor", text);
                    continue;
                }
                text
            }
        };
        context.note(Level::Info, text);
    }
}
