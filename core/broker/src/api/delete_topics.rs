//! DeleteTopics: key 20, versions 1 to 6.
//!
//! Forwarded to the controller, which responds once the records are committed (`timeout_ms` works
//! as in CreateTopics). The files are removed later. Internal topics may be deleted.
//!
//! Version notes: 3 and 4: TOPIC_DELETION_DISABLED if `delete.topic.enable` is false (earlier:
//! INVALID_REQUEST). 5: error messages. 6: by name or by id.

use ottla_controller::{ApiError, DeletedTopic, Request, Response};
use ottla_machine::{Level, Now};
use ottla_protocol::messages::DeleteTopicsRequest;
use ottla_protocol::messages::delete_topics_response::{
    DeletableTopicResult, DeleteTopicsResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, Uuid};

use super::{Api, ApiOutcome, late, when_complete};
use crate::connection::Reply;
use crate::pending_request::{ApiCall, PendingRequest};
use crate::request_context::{PartResult, RequestContext};

pub(super) const API: Api = Api {
    key: ApiKey::DeleteTopics,
    advertised: 1,
    first: 1,
    last: 6,
    start,
    finish,
};

/// Decodes the topics, each with a name or an id.
fn read(call: &ApiCall) -> Result<Vec<(Option<String>, Uuid)>, DecodeError> {
    let request = DeleteTopicsRequest::decode(&mut Reader::of_request(&call.body), call.version)?;
    let topics = request
        .topics
        .iter()
        .map(|topic| (topic.name.as_deref().map(str::to_owned), topic.topic_id));
    let names = request
        .topic_names
        .iter()
        .map(|name| (Some(name.to_string()), Uuid::ZERO));
    Ok(topics.chain(names).collect())
}

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let topics = read(&call)?;
    if !context.config.delete_topic_enable {
        let code = if call.version >= 3 {
            ErrorCode::TopicDeletionDisabled
        } else {
            ErrorCode::InvalidRequest
        };
        let why = "delete.topic.enable is false.";
        let refused = all(&call, &(code, why.to_owned()));
        return Ok(ApiOutcome::Now(build_response(context, &call, refused)));
    }
    let pending = context.pending.open(call, None);
    let ticket = context.pending.expect(pending);
    context
        .requests
        .push_back((ticket, Request::DeleteTopics { topics }));
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let results = match results.into_iter().next().flatten() {
        Some(PartResult::Controller(Response::DeleteTopics(results))) => results,
        Some(PartResult::Controller(Response::Refused(refusal))) => all(&call, &refusal),
        _ => all(&call, &late()),
    };
    build_response(context, &call, results)
}

/// Rejects every topic of the request.
fn all(call: &ApiCall, refusal: &ApiError) -> Vec<DeletedTopic> {
    // `start` has decoded the same bytes, so this cannot fail.
    let topics = read(call).unwrap_or_default();
    let refused = topics
        .into_iter()
        .map(|(name, id)| (name, id, Err(refusal.clone())));
    refused.collect()
}

fn build_response(
    context: &mut RequestContext,
    call: &ApiCall,
    results: Vec<DeletedTopic>,
) -> Reply {
    let mut response = DeleteTopicsResponse::default();
    for (name, topic_id, result) in results {
        let mut entry = DeletableTopicResult {
            name: name.map(Into::into),
            topic_id,
            ..DeletableTopicResult::default()
        };
        match result {
            Ok(()) => {
                let name = entry.name.as_deref().unwrap_or_default();
                let text = format!("topic {name} was deleted by {}", context.client(call));
                context.note(Level::Info, text);
            }
            Err((code, why)) => {
                context.counters.error(ApiKey::DeleteTopics, code);
                (entry.error_code, entry.error_message) = (code.code(), Some(why.into()));
            }
        }
        response.responses.push(entry);
    }
    context.encode(call, |w, version| response.encode(w, version))
}
