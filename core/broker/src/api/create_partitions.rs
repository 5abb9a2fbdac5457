//! CreatePartitions: key 37, versions 0 to 3.
//!
//! Forwarded to the controller, which responds once the records are committed (`timeout_ms` works
//! as in CreateTopics). Clients see the new partitions at their next metadata refresh.
//!
//! Version notes: 2: flexible.

use ottla_controller::{ApiError, NewPartitions, Request, Response};
use ottla_machine::{Level, Now};
use ottla_protocol::messages::CreatePartitionsRequest;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_partitions_response::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::{Api, ApiOutcome, late, when_complete};
use crate::connection::Reply;
use crate::pending_request::{ApiCall, PendingRequest};
use crate::request_context::{PartResult, RequestContext};

pub(super) const API: Api = Api {
    key: ApiKey::CreatePartitions,
    advertised: 0,
    first: 0,
    last: 3,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = CreatePartitionsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let pending = context.pending.open(call, None);
    let ticket = context.pending.expect(pending);
    let request = Request::CreatePartitions {
        topics: request.topics.iter().map(more).collect(),
        validate_only: request.validate_only,
    };
    context.requests.push_back((ticket, request));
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
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = CreatePartitionsRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let all = |refusal: ApiError| {
        let named = request.topics.iter().map(|topic| topic.name.to_string());
        named.map(|name| (name, Err(refusal.clone()))).collect()
    };
    let results: Vec<(String, Result<(), ApiError>)> = match results.into_iter().next().flatten() {
        Some(PartResult::Controller(Response::CreatePartitions(results))) => results,
        Some(PartResult::Controller(Response::Refused(refusal))) => all(refusal),
        _ => all(late()),
    };
    let mut response = CreatePartitionsResponse::default();
    for (name, result) in results {
        let (code, why) = result.err().unzip();
        if let Some(code) = code {
            context.counters.error(call.key, code);
        } else if !request.validate_only {
            let wanted = request.topics.iter().find(|topic| topic.name == name);
            let count = wanted.map_or(0, |topic| topic.count);
            let client = context.client(&call);
            let text = format!("topic {name} was expanded to {count} partitions by {client}");
            context.note(Level::Info, text);
        }
        response.results.push(CreatePartitionsTopicResult {
            name: name.into(),
            error_code: code.unwrap_or(ErrorCode::None).code(),
            error_message: why.map(Into::into),
        });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
