//! ElectLeaders: key 43, versions 0 to 2.
//!
//! Forwarded to the controller, which responds once the records are committed.
//!
//! Version notes: 0: preferred leaders only (KIP-460 came with 1). 2: flexible.

use ottla_controller::{ApiError, ElectionResult, ElectionType, Request, Response};
use ottla_machine::Now;
use ottla_protocol::messages::ElectLeadersRequest;
use ottla_protocol::messages::elect_leaders_response::{
    ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::{Access, Api, ApiOutcome, late, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::ElectLeaders,
    advertised: 0,
    first: 0,
    last: 2,
    access: Access::Cluster(Operation::Alter),
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = ElectLeadersRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let election = match request.election_type {
        0 => ElectionType::Preferred,
        1 => ElectionType::Unclean,
        other => {
            let why = format!("Unknown election type {other}");
            let refusal = (ErrorCode::InvalidRequest, why);
            return Ok(ApiOutcome::Now(reject(context, &call, &refusal)));
        }
    };
    let partitions = named(&request);
    let pending = context.pending.open(call, None);
    let ticket = context.pending.expect(pending);
    let request = Request::ElectLeaders {
        election,
        partitions,
    };
    context.requests.push_back((ticket, request));
    Ok(when_complete(context, now, pending))
}

/// The requested partitions, or `None` for all.
fn named(request: &ElectLeadersRequest<'_>) -> Option<Vec<(String, i32)>> {
    let topics = request.topic_partitions.as_ref()?;
    let named = topics.iter().flat_map(|topic| {
        let indexes = topic.partitions.iter();
        indexes.map(|index| (topic.topic.to_string(), *index))
    });
    Some(named.collect())
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    match results.into_iter().next().flatten() {
        Some(PartResult::Controller(Response::ElectLeaders(elected))) => {
            respond(context, &call, ErrorCode::None, elected)
        }
        Some(PartResult::Controller(Response::Refused(refusal))) => {
            reject(context, &call, &refusal)
        }
        _ => reject(context, &call, &late()),
    }
}

/// Rejects the entire request. Version 0 has only per-partition errors.
fn reject(context: &mut RequestContext, call: &ApiCall, refusal: &ApiError) -> Reply {
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = ElectLeadersRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let named = named(&request).unwrap_or_default().into_iter();
    let elected = named.map(|(topic, index)| (topic, index, Err(refusal.clone())));
    respond(context, call, refusal.0, elected.collect())
}

fn respond(
    context: &mut RequestContext,
    call: &ApiCall,
    code: ErrorCode,
    elected: Vec<ElectionResult>,
) -> Reply {
    let mut response = ElectLeadersResponse::default();
    if code != ErrorCode::None {
        context.counters.error(call.key, code);
        if call.version > 0 {
            response.error_code = code.code();
        }
    }
    for (topic, partition_id, result) in elected {
        let (code, why) = result.err().unzip();
        if let Some(code) = code {
            context.counters.error(call.key, code);
        } else {
            let change = format!("elected a leader for {topic}-{partition_id}");
            context.audit_change(call, Operation::Alter, Resource::Cluster, &change);
        }
        let entry = PartitionResult {
            partition_id,
            error_code: code.unwrap_or(ErrorCode::None).code(),
            error_message: why.map(Into::into),
        };
        let topics = &mut response.replica_election_results;
        match topics.last_mut().filter(|last| last.topic == topic) {
            Some(last) => last.partition_result.push(entry),
            None => topics.push(ReplicaElectionResult {
                topic: topic.into(),
                partition_result: vec![entry],
            }),
        }
    }
    context.encode(call, |w, version| response.encode(w, version))
}
