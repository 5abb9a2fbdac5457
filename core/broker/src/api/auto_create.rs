//! Automatic topic creation, triggered by a Metadata request, a coordinator lookup or a streams
//! group's heartbeat. This is not an API: the broker itself calls the controller. Metadata requests
//! wait briefly for the result; other clients retry.
//!
//! The callers authorize the client. The node creates internal topics as itself. With an authorizer
//! it forwards the creation of other topics as the client, so a remote controller checks again.
//! The same applies with a mutation quota, which the controller charges.

use std::sync::Arc;

use bytes::Bytes;
use ottla_controller::{ApiError, NewTopic, Request, Response};
use ottla_machine::{Level, Now};
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use ottla_protocol::{ApiKey, ErrorCode, Reader, RequestHeader, data};

use super::mutation_quota;
use crate::limits;
use crate::request::caller::{Caller, Proof};
use crate::request::envelope;
use crate::request::pending_request::{ApiCall, PendingRequest, ReplyTarget};
use crate::security::authorization::{Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

const VERSION: i16 = 7;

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
    create_as_client(context, now, topics, by, None);
}

/// Creates the changelog and repartition topics of a streams group. A topic that fails is skipped
/// for `backoff_ms`, and its error stays available meanwhile.
pub(crate) fn create_for_streams(
    context: &mut RequestContext,
    now: Now,
    mut topics: Vec<NewTopic>,
    by: &ApiCall,
    backoff_ms: i64,
) {
    topics.retain(|it| context.creating.failure(&it.name, now.mono).is_none());
    create_as_client(context, now, topics, by, Some(backoff_ms));
}

fn create_as_client(
    context: &mut RequestContext,
    now: Now,
    mut topics: Vec<NewTopic>,
    by: &ApiCall,
    backoff_ms: Option<i64>,
) {
    let has_quota = context.has_quotas() && context.mutation_account(by).is_some();
    if has_quota && !context.controller_is_elsewhere {
        topics.retain(|topic| context.creating.of(&topic.name).is_none());
        mutation_quota::admit_new(context, by, &mut topics);
    }
    let caller = match context.authorizer.is_enabled() || has_quota {
        true => Arc::clone(&by.caller),
        false => Caller::this_node(),
    };
    request(context, now, topics, by, caller, backoff_ms);
}

/// Creates an internal topic as this node.
pub(crate) fn create_internal(
    context: &mut RequestContext,
    now: Now,
    topic: NewTopic,
    by: &ApiCall,
) {
    request(context, now, vec![topic], by, Caller::this_node(), None);
}

/// Requests the topics that are not being created yet.
fn request(
    context: &mut RequestContext,
    now: Now,
    mut topics: Vec<NewTopic>,
    by: &ApiCall,
    caller: Arc<Caller>,
    backoff_ms: Option<i64>,
) {
    let names = topics.iter().map(|topic| topic.name.clone());
    let client = context.client(by);
    let (number, names) = context.creating.begin(names, client, backoff_ms);
    if names.is_empty() {
        return;
    }
    topics.retain(|topic| names.contains(&topic.name));
    let call = ApiCall {
        reply_to: ReplyTarget::Internal,
        caller,
        key: ApiKey::CreateTopics,
        version: VERSION,
        since: now.mono,
        correlation_id: number,
        listener: 0,
        head: Bytes::new(),
        body: Bytes::new(),
        pins: 0,
    };
    if context.controller_is_elsewhere && call.caller.proof != Proof::ThisNode {
        return context.forwarded.add(encoded(call, &topics, by));
    }
    let deadline = now.mono.after_ms(limits::INTERNAL_TIMEOUT_MS);
    let pending = context.pending.open(call, Some(deadline));
    let ticket = context.pending.expect(pending);
    let request = Request::CreateTopics {
        topics,
        validate_only: false,
    };
    context.requests.push_back((ticket, request));
}

/// Adds the header and the body that a forwarded request needs.
fn encoded(call: ApiCall, topics: &[NewTopic], by: &ApiCall) -> ApiCall {
    let topics = topics.iter().map(|topic| CreatableTopic {
        name: topic.name.as_str().into(),
        num_partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: topic.configs.iter().map(encoded_config).collect(),
        ..CreatableTopic::default()
    });
    let request = CreateTopicsRequest {
        topics: topics.collect(),
        ..CreateTopicsRequest::default()
    };
    let header = RequestHeader::read(&mut Reader::new(&by.head)).ok();
    let client_id = header.as_ref().and_then(|it| it.client_id.as_deref());
    let head =
        ottla_protocol::request(
            call.key,
            VERSION,
            call.correlation_id,
            client_id,
            |_| Ok(()),
        );
    ApiCall {
        head: head
            .expect("a client id that was decoded fits a header")
            .bytes
            .slice(envelope::LENGTH..),
        body: data(|w| request.encode(w, VERSION)).expect("decoded strings fit a request"),
        ..call
    }
}

fn encoded_config((name, value): &(String, Option<String>)) -> CreatableTopicConfig<'_> {
    CreatableTopicConfig {
        name: name.into(),
        value: value.as_ref().map(Into::into),
    }
}

/// Each topic's name with its number of partitions or its error, or the error for all of them.
type Outcome = Result<Vec<(String, Result<i32, ApiError>)>, ApiError>;

/// Handles the controller's response or a timeout.
pub(super) fn finish(context: &mut RequestContext, now: Now, pending: PendingRequest<PartResult>) {
    let outcome = match pending.results.into_iter().next().flatten() {
        Some(PartResult::Controller(Response::CreateTopics(results))) => {
            let results = results.into_iter();
            Ok(results
                .map(|(name, it)| (name, it.map(|it| it.partitions)))
                .collect())
        }
        Some(PartResult::Controller(Response::Refused(refusal))) => Err(refusal),
        _ => Ok(Vec::new()),
    };
    complete(context, now, &pending.call, outcome);
}

/// Handles the end of a forwarded creation.
pub(super) fn on_forwarded(
    context: &mut RequestContext,
    now: Now,
    call: &ApiCall,
    body: Result<Bytes, ErrorCode>,
) {
    let outcome = body.and_then(|body| {
        let response = CreateTopicsResponse::decode(&mut Reader::new(&body), VERSION);
        let topics = response.map_err(|_| ErrorCode::UnknownServerError)?.topics;
        let results = topics.into_iter().map(|it| {
            let error = ErrorCode::from_code(it.error_code);
            let result = match error.unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => Ok(it.num_partitions),
                error => Err((error, it.error_message.unwrap_or_default().into_owned())),
            };
            (it.name.into_owned(), result)
        });
        Ok(results.collect())
    });
    let outcome = outcome.map_err(|error| (error, "forwarding failed".to_owned()));
    complete(context, now, call, outcome);
}

/// Logs the outcome, and responds to the Metadata requests that wait for it.
fn complete(context: &mut RequestContext, now: Now, call: &ApiCall, outcome: Outcome) {
    let batch = context.creating.done(call.correlation_id);
    let why = |name: &str| {
        let (code, why) = match &outcome {
            Ok(results) => results.iter().find(|it| it.0 == name)?.1.as_ref().err()?,
            Err(error) => error,
        };
        // The error may repeat a config's value, which can be long.
        let why: String = why.chars().take(limits::CREATION_ERROR_CHARS).collect();
        (*code != ErrorCode::TopicAlreadyExists).then(|| format!("{code}: {why}"))
    };
    context.creating.back_off(&batch, now.mono, why);
    report(context, now, call, outcome, &batch.client);
    for ticket in batch.waiting {
        let known = PartResult::Known(Arc::clone(&context.image));
        if let Some(waited) = context.pending.fill(ticket, known) {
            let reply_to = waited.call.reply_to;
            let reply = super::finish(context, now, waited);
            context.reply(reply_to, reply);
        }
    }
}

fn report(context: &mut RequestContext, now: Now, call: &ApiCall, outcome: Outcome, client: &str) {
    let results = match outcome {
        Ok(results) => results,
        Err((code, why)) => {
            let text = format!("cannot auto-create topics for {client}: {code}: {why}");
            return context.note(Level::Info, text);
        }
    };
    for (name, result) in results {
        let text = match result {
            Ok(count) => {
                let topic = Resource::Topic(&name);
                context.audit_change(call, Operation::Create, topic, "auto-created");
                format!("topic {name} was auto-created for {client} (partitions: {count})")
            }
            Err((code, why)) => {
                let text = format!("cannot auto-create topic {name} for {client}: {code}: {why}");
                if code == ErrorCode::InvalidReplicationFactor {
                    // Only the operator can fix this, and the client keeps retrying.
                    context.warn_throttled(now, "replication factor", text);
                    continue;
                }
                if code == ErrorCode::ThrottlingQuotaExceeded {
                    context.warn_throttled(now, "mutation quota", text);
                    continue;
                }
                text
            }
        };
        context.note(Level::Info, text);
    }
}
