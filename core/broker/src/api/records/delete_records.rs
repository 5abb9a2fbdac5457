//! DeleteRecords: key 21, versions 0 to 2.
//!
//! Deletes all records below an offset; -1 means the high watermark. Sends one shard query per
//! partition, which returns the new log start offset once a crash cannot bring the records back.
//! `timeout_ms` limits only the wait for other replicas. Rejects offsets beyond the high watermark
//! (OFFSET_OUT_OF_RANGE), internal topics (INVALID_TOPIC_EXCEPTION), and `_schemas` and
//! compact-only topics (POLICY_VIOLATION).
//!
//! Needs Delete on each topic.
//!
//! Version notes: 2: flexible.

use std::collections::BTreeMap;

use ottla_machine::Now;
use ottla_metadata::config::state_topics::is_state_topic;
use ottla_protocol::messages::DeleteRecordsRequest;
use ottla_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::Query;

use crate::api::{Access, Api, ApiOutcome, refused, submit, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DeleteRecords,
    advertised: 0,
    first: 0,
    last: 2,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = DeleteRecordsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let waits_for_others = request.topics.iter().any(|topic| {
        let found = context.image.topic_named(&topic.name);
        let mut indexes = topic.partitions.iter().map(|it| it.partition_index);
        found.is_some_and(|found| indexes.any(|index| cluster::has_followers(found, index)))
    });
    let deadline = waits_for_others.then(|| now.mono.after_ms(request.timeout_ms.into()));
    let guard = context.guard(&call);
    let pending = context.pending.open(call, deadline);
    for topic in &request.topics {
        let resource = Resource::Topic(&topic.name);
        let authorized = guard.check(&mut context.audit, Operation::Delete, resource);
        for partition in &topic.partitions {
            let found =
                cluster::find_by_name(&context.image, &topic.name, partition.partition_index);
            let question = if cluster::is_internal(&topic.name) {
                Err(refused(ErrorCode::InvalidTopicException, None))
            } else if is_protected(context, &topic.name) {
                Err(refused(ErrorCode::PolicyViolation, None))
            } else {
                Ok(Query::DeleteRecords {
                    before: partition.offset,
                })
            };
            submit(context, pending, authorized.and(found), question);
        }
    }
    Ok(when_complete(context, now, pending))
}

/// The policy of `_schemas` protects it too, unless Kafka has accepted a wrong one.
fn is_protected(context: &RequestContext, topic: &str) -> bool {
    let config = &context.config;
    let layers = || context.image.layers(None, config.node_id, &config.statics);
    is_state_topic(topic) && layers().protects_state_topics()
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = DeleteRecordsRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let mut results = results.into_iter();
    let topics = request.topics.iter().map(|topic| DeleteRecordsTopicResult {
        partitions: topic
            .partitions
            .iter()
            .map(|partition| {
                build_response(context, partition.partition_index, results.next().flatten())
            })
            .collect(),
        name: topic.name.clone(),
    });
    let response = DeleteRecordsResponse {
        throttle_time_ms: 0,
        topics: topics.collect(),
    };
    if context.audit.covers(&call.caller) {
        audit(context, &call, &request, &response);
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

/// Audits each partition once. After a timeout, the leader has still deleted the records.
fn audit(
    context: &mut RequestContext,
    call: &ApiCall,
    request: &DeleteRecordsRequest<'_>,
    response: &DeleteRecordsResponse<'_>,
) {
    // By topic, partition and whether the deletion has timed out.
    let mut offsets: BTreeMap<(&str, i32, bool), i64> = BTreeMap::new();
    for (topic, results) in request.topics.iter().zip(&response.topics) {
        for (partition, result) in topic.partitions.iter().zip(&results.partitions) {
            let is_late = result.error_code == ErrorCode::RequestTimedOut.code();
            let offset = match is_late {
                true if partition.offset == -1 => i64::MAX,
                true => partition.offset,
                false => result.low_watermark,
            };
            if offset > 0 {
                let key = (&*topic.name, partition.partition_index, is_late);
                let highest = offsets.entry(key).or_default();
                *highest = offset.max(*highest);
            }
        }
    }
    for ((topic, index, is_late), offset) in offsets {
        let end = match offset {
            i64::MAX => "the high watermark".to_owned(),
            _ => format!("offset {offset}"),
        };
        let outcome = if is_late { " (timed out)" } else { "" };
        let change = format!("deleted the records of partition {index} below {end}{outcome}");
        context.audit_change(call, Operation::Delete, Resource::Topic(topic), &change);
    }
}

fn build_response(
    context: &mut RequestContext,
    partition_index: i32,
    outcome: Option<PartResult>,
) -> DeleteRecordsPartitionResult {
    let (low_watermark, code) = match outcome {
        Some(PartResult::Shard(ottla_shard::Answer::Deleted { low_watermark })) => {
            (low_watermark.0, ErrorCode::None)
        }
        Some(PartResult::Shard(ottla_shard::Answer::Refused(refused))) => (-1, refused.error),
        _ => (-1, ErrorCode::RequestTimedOut),
    };
    if code != ErrorCode::None {
        context.counters.error(ApiKey::DeleteRecords, code);
    }
    DeleteRecordsPartitionResult {
        partition_index,
        low_watermark,
        error_code: code.code(),
    }
}
