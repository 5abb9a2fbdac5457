//! DescribeProducers: key 61, version 0.
//!
//! Lists the active producers of a partition and their open transactions. Every replica responds,
//! because `kafka-transactions.sh find-hanging` queries a broker for all partitions that it hosts.
//!
//! Needs Read on each topic.

use ottla_machine::Now;
use ottla_protocol::messages::DescribeProducersRequest;
use ottla_protocol::messages::describe_producers_response::{
    DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::{ProducerEntry, Query};

use crate::api::groups::group_requests::code;
use crate::api::{Access, Api, ApiOutcome, submit, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeProducers,
    advertised: 0,
    first: 0,
    last: 0,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = DescribeProducersRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let guard = context.guard(&call);
    let pending = context.pending.open(call, None);
    for topic in &request.topics {
        let resource = Resource::Topic(&topic.name);
        let authorized = guard.check(&mut context.audit, Operation::Read, resource);
        for index in &topic.partition_indexes {
            let found = cluster::find_by_name(&context.image, &topic.name, *index);
            submit(
                context,
                pending,
                authorized.and(found),
                Ok(Query::Producers),
            );
        }
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = DescribeProducersRequest::decode(&mut Reader::of_request(&body), version)
    else {
        return Reply::Close;
    };
    let mut results = results.into_iter();
    let mut response = DescribeProducersResponse::default();
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for partition_index in topic.partition_indexes {
            let mut result = PartitionResponse {
                partition_index,
                ..PartitionResponse::default()
            };
            match results.next().flatten() {
                Some(PartResult::Shard(ottla_shard::Answer::Producers(all))) => {
                    result.active_producers = all.into_iter().map(producer_state).collect();
                }
                Some(PartResult::Shard(ottla_shard::Answer::Refused(refused))) => {
                    result.error_code = code(context, call.key, refused.error);
                    result.error_message = refused.message.map(Into::into);
                }
                _ => result.error_code = code(context, call.key, ErrorCode::RequestTimedOut),
            }
            partitions.push(result);
        }
        response.topics.push(TopicResponse {
            name: topic.name,
            partitions,
        });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

fn producer_state(producer: ProducerEntry) -> ProducerState {
    ProducerState {
        producer_id: producer.id,
        producer_epoch: producer.epoch.into(),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.transaction.unwrap_or(-1),
    }
}
