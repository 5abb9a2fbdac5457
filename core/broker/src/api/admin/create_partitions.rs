//! CreatePartitions: key 37, versions 0 to 3.
//!
//! Forwarded to the controller, which responds once the records are committed (`timeout_ms` works
//! as in CreateTopics). Clients see the new partitions at their next metadata refresh.
//!
//! Needs Alter on each topic.
//!
//! Version notes: 2: flexible. 3: THROTTLING_QUOTA_EXCEEDED.

use ottla_controller::{ApiError, NewPartitions, Request, Response};
use ottla_machine::{Level, Now};
use ottla_protocol::messages::CreatePartitionsRequest;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_partitions_response::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::{Access, Api, ApiOutcome, late, mutation_quota, take_guard, when_complete};
use crate::network::connection::Reply;
use crate::network::quota::Mutations;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::CreatePartitions,
    advertised: 0,
    first: 0,
    last: 3,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = CreatePartitionsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let guard = context.guard(&call);
    let allowed = request.topics.iter().filter(|topic| {
        let topic = Resource::Topic(&topic.name);
        guard
            .check(&mut context.audit, Operation::Alter, topic)
            .is_ok()
    });
    let mut topics: Vec<NewPartitions> = allowed.map(more).collect();
    let mutations = mutation_quota::admit(context, &call, &mut topics, |image, wanted| {
        let count = usize::try_from(wanted.count).unwrap_or(0);
        let topic = image.topic_named(&wanted.name);
        let added = topic.map_or(0, |it| count.saturating_sub(it.partitions.len()));
        (wanted.name.clone(), added)
    });
    let pending = context.pending.open(call, None);
    if !topics.is_empty() || !guard.is_restricted() {
        let ticket = context.pending.expect(pending);
        let request = Request::CreatePartitions {
            topics,
            validate_only: request.validate_only,
        };
        context.requests.push_back((ticket, request));
    }
    mutation_quota::store(context, pending, mutations);
    context.pending.settle(pending, PartResult::Guard(guard));
    Ok(when_complete(context, now, pending))
}

fn more(wanted: &CreatePartitionsTopic<'_>) -> NewPartitions {
    let assignments = wanted.assignments.as_ref();
    NewPartitions {
        name: wanted.name.to_string(),
        count: wanted.count,
        assignments: assignments.map(|it| it.iter().map(|one| one.broker_ids.clone()).collect()),
    }
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest {
        call, mut results, ..
    } = pending;
    let guard = take_guard(&mut results);
    let mutations = mutation_quota::take(&mut results);
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = CreatePartitionsRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let names = request.topics.iter().map(|topic| topic.name.to_string());
    let (allowed, denied): (Vec<String>, Vec<String>) =
        names.partition(|name| guard.allows(Operation::Alter, Resource::Topic(name)));
    let all = |refusal: ApiError| {
        let named = allowed.into_iter();
        named.map(|name| (name, Err(refusal.clone()))).collect()
    };
    let mut results: Vec<(String, Result<(), ApiError>)> =
        match results.into_iter().next().flatten() {
            Some(PartResult::Controller(Response::CreatePartitions(results))) => results,
            Some(PartResult::Controller(Response::Refused(refusal))) => all(refusal),
            _ => all(late()),
        };
    if let Some(mutations) = &mutations {
        results.retain(|(name, _)| !mutations.is_throttled(name));
        let throttled = mutations.throttled().map(str::to_owned);
        results.extend(throttled.map(|name| (name, Err(Mutations::error()))));
    }
    let expanded = results.iter().filter(|(_, it)| it.is_ok());
    let expanded = expanded.map(|(name, _)| &**name);
    let mut response = CreatePartitionsResponse {
        throttle_time_ms: mutation_quota::finish(context, &call, mutations, expanded),
        ..CreatePartitionsResponse::default()
    };
    let denied = denied.into_iter().map(|name| {
        let topic = Resource::Topic(&name);
        let error = (topic.error(), topic.error_message().to_owned());
        (name, Err(error))
    });
    for (name, result) in results.into_iter().chain(denied) {
        let (code, why) = result.err().unzip();
        if let Some(code) = code {
            context.counters.error(call.key, code);
        } else if !request.validate_only {
            let wanted = request.topics.iter().find(|topic| topic.name == name);
            let count = wanted.map_or(0, |topic| topic.count);
            let client = context.client(&call);
            let text = format!("topic {name} was expanded to {count} partitions by {client}");
            context.note(Level::Info, text);
            let change = format!("expanded to {count} partitions");
            context.audit_change(&call, Operation::Alter, Resource::Topic(&name), &change);
        }
        response.results.push(CreatePartitionsTopicResult {
            name: name.into(),
            error_code: code.unwrap_or(ErrorCode::None).code(),
            error_message: why.map(Into::into),
        });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
