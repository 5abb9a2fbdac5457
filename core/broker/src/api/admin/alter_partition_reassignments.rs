//! AlterPartitionReassignments: key 45, versions 0 to 1.
//!
//! Forwarded to the controller, which responds once the records are committed. The partitions move
//! afterwards; ListPartitionReassignments shows those in progress.
//!
//! Version notes: 1: `allow_replication_factor_change` (KIP-860); earlier versions always allow it.

use ottla_controller::{ApiError, Reassignment, Request, Response};
use ottla_machine::{Level, Now};
use ottla_protocol::messages::AlterPartitionReassignmentsRequest;
use ottla_protocol::messages::alter_partition_reassignments_response::{
    AlterPartitionReassignmentsResponse, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::{Access, Api, ApiOutcome, late, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::AlterPartitionReassignments,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::Cluster(Operation::Alter),
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let mut reader = Reader::of_request(&body);
    let request = AlterPartitionReassignmentsRequest::decode(&mut reader, call.version)?;
    let topics = request.topics.iter();
    let partitions = topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| Reassignment {
            topic: topic.name.to_string(),
            index: partition.partition_index,
            replicas: partition.replicas.clone(),
        })
    });
    let pending = context.pending.open(call, None);
    let ticket = context.pending.expect(pending);
    let requested = Request::AlterPartitionReassignments {
        partitions: partitions.collect(),
        factor_may_change: request.allow_replication_factor_change,
    };
    context.requests.push_back((ticket, requested));
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    let mut reader = Reader::of_request(&body);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = AlterPartitionReassignmentsRequest::decode(&mut reader, call.version) else {
        return Reply::Close;
    };
    let mut response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: request.allow_replication_factor_change,
        error_message: None,
        ..AlterPartitionReassignmentsResponse::default()
    };
    let results = match results.into_iter().next().flatten() {
        Some(PartResult::Controller(Response::AlterPartitionReassignments(results))) => Ok(results),
        Some(PartResult::Controller(Response::Refused(refusal))) => Err(refusal),
        _ => Err(late()),
    };
    match results {
        Ok(results) => {
            let mut results = results.into_iter();
            for topic in &request.topics {
                let partitions = topic.partitions.iter().zip(results.by_ref());
                let entry = partitions.map(|(it, result)| {
                    let name = format!("{}-{}", topic.name, it.partition_index);
                    log_result(context, &call, &name, it.replicas.as_deref(), &result);
                    let (code, error_message) = result.err().unzip();
                    ReassignablePartitionResponse {
                        partition_index: it.partition_index,
                        error_code: code.unwrap_or(ErrorCode::None).code(),
                        error_message: error_message.map(Into::into),
                    }
                });
                response.responses.push(ReassignableTopicResponse {
                    name: topic.name.clone(),
                    partitions: entry.collect(),
                });
            }
        }
        Err((code, why)) => {
            context.counters.error(call.key, code);
            response.error_code = code.code();
            response.error_message = Some(why.into());
        }
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

/// Logs a reassignment, or counts its error.
fn log_result(
    context: &mut RequestContext,
    call: &ApiCall,
    partition: &str,
    replicas: Option<&[i32]>,
    result: &Result<(), ApiError>,
) {
    if let Err((code, _)) = result {
        return context.counters.error(call.key, *code);
    }
    let change = match replicas {
        Some(nodes) => format!("started a reassignment of {partition} to brokers {nodes:?}"),
        None => format!("cancelled the reassignment of {partition}"),
    };
    context.note(Level::Info, format!("{} {change}", context.client(call)));
    context.audit_change(call, Operation::Alter, Resource::Cluster, &change);
}
