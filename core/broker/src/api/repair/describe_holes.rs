//! DescribeHoles: key 24001, version 0.
//!
//! Returns the holes of this broker's replicas, whether or not they lead, and the state of their
//! repair. It also lists the transactions whose unknown outcomes have kept a replica from giving up
//! its holes. An offline replica gets KAFKA_STORAGE_ERROR, and a repeated one INVALID_REQUEST.
//!
//! Needs Describe on each topic.

use std::collections::BTreeSet;

use ottla_machine::Now;
use ottla_protocol::messages::DescribeHolesRequest;
use ottla_protocol::messages::describe_holes_response::{
    DescribeHolesPartitionResult, DescribeHolesResponse, DescribeHolesTopicResult, DescribedHole,
    DescribedTransaction,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::{Answer, Query, ReplicaHoles};

use super::shard_result;
use crate::api::groups::group_requests::code;
use crate::api::{Access, Api, ApiOutcome, refused, submit, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeHoles,
    advertised: 0,
    first: 0,
    last: 0,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = DescribeHolesRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let guard = context.guard(&call);
    let pending = context.pending.open(call, None);
    let mut described = BTreeSet::new();
    for topic in &request.topics {
        let resource = Resource::Topic(&topic.name);
        let authorized = guard.check(&mut context.audit, Operation::Describe, resource);
        for index in topic.partitions.iter().map(|it| it.partition_index) {
            let found = authorized.and(cluster::find_by_name(&context.image, &topic.name, index));
            // A small request must not cause a huge response.
            let query = match found.is_ok_and(|id| described.insert(id)) {
                true => Ok(Query::Holes),
                false => Err(refused(ErrorCode::InvalidRequest, None)),
            };
            submit(context, pending, found, query);
        }
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = DescribeHolesRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let mut results = results.into_iter();
    let mut response = DescribeHolesResponse::default();
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let mut result = match shard_result(results.next().flatten()) {
                Ok(Answer::Holes(found)) => describe(&found),
                Ok(other) => unreachable!("{other:?} is no list of holes"),
                Err(error) => DescribeHolesPartitionResult {
                    error_code: code(context, call.key, error),
                    ..DescribeHolesPartitionResult::default()
                },
            };
            result.partition_index = partition.partition_index;
            partitions.push(result);
        }
        let name = topic.name;
        (response.topics).push(DescribeHolesTopicResult { name, partitions });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

fn describe(found: &ReplicaHoles) -> DescribeHolesPartitionResult {
    let holes = found.holes.iter().map(|it| DescribedHole {
        start_offset: it.start.0,
        end_offset: it.end.0,
    });
    let transactions = found
        .unknown_outcomes
        .iter()
        .map(|it| DescribedTransaction {
            producer_id: it.transaction.producer_id,
            producer_epoch: it.transaction.producer_epoch,
            first_offset: it.transaction.first.0,
            last_timestamp: it.transaction.last_timestamp,
            is_outcome_rejected: it.is_rejected,
        });
    DescribeHolesPartitionResult {
        has_failed: found.status.has_failed,
        awaits_replicas: found.status.awaits_replicas,
        has_unconfirmed_end: found.status.has_unconfirmed_end,
        accepts_loss: found.status.accepts_loss,
        holes: holes.collect(),
        transactions: transactions.collect(),
        ..DescribeHolesPartitionResult::default()
    }
}
