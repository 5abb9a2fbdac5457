//! AcceptLoss: key 24002, version 0.
//!
//! Makes this broker's replicas give up the records that no reachable replica has, and stop waiting
//! for silent replicas. The response does not wait for that; DescribeHoles shows the progress. The
//! request may state the outcomes of the transactions that DescribeHoles lists, and a replica
//! ignores those of any others. An invalid outcome gets INVALID_REQUEST for its partition.
//!
//! Needs Delete on each topic.

use std::collections::BTreeSet;

use ottla_machine::{Now, Offset};
use ottla_protocol::messages::AcceptLossRequest;
use ottla_protocol::messages::accept_loss_request::{AcceptLossPartition, AcceptLossTransaction};
use ottla_protocol::messages::accept_loss_response::{
    AcceptLossPartitionResult, AcceptLossResponse, AcceptLossTopicResult,
};
use ottla_protocol::repair::Outcome;
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::Query;

use super::shard_result;
use crate::api::groups::group_requests::code;
use crate::api::{Access, Api, ApiOutcome, refused, submit, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::AcceptLoss,
    advertised: 0,
    first: 0,
    last: 0,
    access: Access::PerResource,
    start,
    finish,
};

/// A line of the audit log stays short, whatever the request lists.
const AUDITED_OUTCOMES: usize = 16;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = AcceptLossRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let guard = context.guard(&call);
    let pending = context.pending.open(call, None);
    for topic in &request.topics {
        let resource = Resource::Topic(&topic.name);
        let authorized = guard.check(&mut context.audit, Operation::Delete, resource);
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let found = authorized.and(cluster::find_by_name(&context.image, &topic.name, index));
            let Some(outcomes) = outcomes(partition) else {
                let invalid = refused(ErrorCode::InvalidRequest, None);
                submit(context, pending, found, Err(invalid));
                continue;
            };
            for (first, outcome) in outcomes {
                let query = Query::StateOutcome { first, outcome };
                submit(context, pending, found, Ok(query));
            }
            submit(context, pending, found, Ok(Query::AcceptLoss));
        }
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = AcceptLossRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let mut results = results.into_iter();
    let mut response = AcceptLossResponse::default();
    let mut audited = BTreeSet::new();
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let partition_index = partition.partition_index;
            let outcomes = outcomes(partition).unwrap_or_default();
            let result = shard_result(results.nth(outcomes.len()).flatten());
            if result.is_ok() && audited.insert((&topic.name, partition_index)) {
                let mut change = format!("gave up the holes of partition {partition_index}");
                for (first, outcome) in outcomes.iter().take(AUDITED_OUTCOMES) {
                    change += &format!(", with {outcome:?} for the transaction at offset {first}");
                }
                let resource = Resource::Topic(&topic.name);
                context.audit_change(&call, Operation::Delete, resource, &change);
            }
            partitions.push(AcceptLossPartitionResult {
                partition_index,
                error_code: code(context, call.key, result.err().unwrap_or(ErrorCode::None)),
            });
        }
        let name = topic.name.clone();
        (response.topics).push(AcceptLossTopicResult { name, partitions });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

/// The stated outcomes, unless one is invalid.
fn outcomes(partition: &AcceptLossPartition) -> Option<Vec<(Offset, Outcome)>> {
    let decode = |it: &AcceptLossTransaction| {
        Some((Offset(it.first_offset), Outcome::from_code(it.outcome)?))
    };
    partition.transactions.iter().map(decode).collect()
}
