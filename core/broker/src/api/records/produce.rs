//! Produce: key 0, versions 3 to 13, advertised from 0.
//!
//! Each partition's batch goes to the shard with a ticket, and the response is sent when all have
//! completed. `timeout_ms` limits only how long acks=all waits for other replicas:
//! REQUEST_TIMED_OUT for an unreplicated batch would make the client write it twice. acks=0 gets no
//! response, and any error closes its connection. Consecutive requests on a connection run
//! concurrently.
//!
//! Needs Write on each topic. A transactional batch also needs Write on the transactional id.
//!
//! Version notes: librdkafka requires version 0 in ApiVersions, so it is advertised as in Kafka,
//! but versions 0 to 2 close the connection. 5: log start offset. 8: per-record errors. 10: the new
//! leader. 11: TRANSACTION_ABORTABLE. 12: partitions join a transaction implicitly. 13: topics by
//! id.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_machine::{Level, Now};
use ottla_metadata::Topic;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    ProduceResponse, TopicProduceResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, Records};
use ottla_record::Header;
use ottla_shard::{
    Append, Appended, PartitionId, Refused, SequencedBatch, ShardCommand, Transactional,
};

use super::phases;
use crate::api::transactions::transaction_requests::transaction_version;
use crate::api::{Access, Api, ApiOutcome, refused, when_complete};
use crate::limits;
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Guard, Operation, Resource};
use crate::state::cluster::{self, BrokerAddress};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::Produce,
    advertised: 0,
    first: 3,
    last: 13,
    access: Access::PerResource,
    start,
    finish,
};

/// The first version in which a partition joins the transaction implicitly (KIP-890).
const FIRST_THAT_JOINS: i16 = 12;
/// The first version with TRANSACTION_ABORTABLE.
const FIRST_WITH_ABORTABLE: i16 = 11;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version, pins) = (call.body.clone(), call.version, call.pins);
    let request = ProduceRequest::decode(&mut Reader::of_request(&body), version)?;
    let guard = context.guard(&call);
    let authorized = transactional_id(context, &guard, &request);
    let transaction = authorized.ok().flatten().map(|id| Transactional {
        id: id.into(),
        verify_only: transaction_version(context, version, FIRST_THAT_JOINS) < 2,
    });
    let waits_for_others = request.acks == -1 && has_followers(context, &request);
    let deadline = waits_for_others.then(|| now.mono.after_ms(request.timeout_ms.into()));
    let counts = request.topic_data.iter().map(|it| it.partition_data.len());
    let partitions = counts.sum();
    if context.has_quotas() {
        context.charge_produce(&call, request.acks, partitions);
    }
    if partitions > 1 {
        context
            .connections
            .charge_batches(call.reply_to, pins, partitions);
    }
    let pending = context.pending.open(call, deadline);
    context.pending.reserve(pending, partitions);
    for topic in &request.topic_data {
        let (audit, image) = (&mut context.audit, &*context.image);
        let found = authorized.and_then(|_| match version {
            13.. => guard.topic_with_id(audit, image, Operation::Write, topic.topic_id),
            _ => guard.topic(audit, image, Operation::Write, &topic.name),
        });
        for partition in &topic.partition_data {
            let validated = validate_request(found, partition.index, request.acks);
            match (validated, partition.records) {
                (Err((code, _)), Some(Records::Bytes(records)))
                    if code.is_retriable()
                        && let Some(batch) = sequenced(records, topic, partition.index) =>
                {
                    let ticket = Some(context.pending.expect(pending));
                    let reject = ShardCommand::Reject(ticket, batch, code);
                    context.shard_commands.push_back(reject);
                }
                (Err((code, message)), _) => {
                    context.pending.settle(pending, refused(code, message))
                }
                (Ok(partition), Some(Records::Bytes(records))) => {
                    let append = Append {
                        partition,
                        records: body.slice_ref(records),
                        pins,
                        acks: request.acks,
                        transaction: transaction.clone(),
                        copy_of: None,
                    };
                    let ticket = context.pending.expect(pending);
                    context
                        .shard_commands
                        .push_back(ShardCommand::Append(ticket, append));
                }
                (Ok(_), _) => {
                    let message = "The records of a partition must not be null.";
                    context
                        .pending
                        .settle(pending, refused(ErrorCode::InvalidRecord, Some(message)));
                }
            }
        }
    }
    Ok(when_complete(context, now, pending))
}

/// Tells the shard that an injected fault has rejected the batches of this request.
pub(crate) fn report_rejection(context: &mut RequestContext, call: &ApiCall, code: ErrorCode) {
    // The caller reports a malformed request.
    let request = ProduceRequest::decode(&mut Reader::of_request(&call.body), call.version);
    for topic in request.iter().flat_map(|it| &it.topic_data) {
        for partition in &topic.partition_data {
            if let Some(Records::Bytes(records)) = partition.records
                && let Some(batch) = sequenced(records, topic, partition.index)
            {
                let command = ShardCommand::Reject(None, batch, code);
                context.shard_commands.push_back(command);
            }
        }
    }
}

/// An idempotent batch, in a topic that the request identifies by name or by id.
fn sequenced(records: &[u8], topic: &TopicProduceData, index: i32) -> Option<SequencedBatch> {
    let topic_id = topic.topic_id;
    let batch = SequencedBatch::of(records, PartitionId { topic_id, index })?;
    Some(match &*topic.name {
        "" => batch,
        name => batch.in_topic(name),
    })
}

/// The transactional id that the batches may use, or the error for the entire request. The batches
/// decide whether one is needed, because a client can set their flag without naming an id.
fn transactional_id<'a>(
    context: &mut RequestContext,
    guard: &Guard,
    request: &'a ProduceRequest<'_>,
) -> Result<Option<&'a str>, ErrorCode> {
    let id = request.transactional_id.as_deref();
    if !guard.is_restricted() {
        return Ok(id);
    }
    let mut partitions = request.topic_data.iter().flat_map(|it| &it.partition_data);
    let is_transactional = partitions.any(|partition| match partition.records {
        Some(Records::Bytes(bytes)) => Header::parse(bytes).is_ok_and(|it| it.is_transactional()),
        _ => false,
    });
    if !is_transactional {
        // Without an id, the log rejects any transactional batch that was missed here.
        return Ok(None);
    }
    let id = id.ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
    let resource = Resource::TransactionalId(id);
    guard.check(&mut context.audit, Operation::Write, resource)?;
    Ok(Some(id))
}

/// Whether acks=all has to wait for another replica of any partition.
fn has_followers(context: &RequestContext, request: &ProduceRequest<'_>) -> bool {
    request.topic_data.iter().any(|topic| {
        let found = cluster::topic(&context.image, &topic.name, topic.topic_id);
        let mut indexes = topic.partition_data.iter().map(|partition| partition.index);
        found.is_some_and(|found| indexes.any(|index| cluster::has_followers(found, index)))
    })
}

type Validated = Result<PartitionId, (ErrorCode, Option<&'static str>)>;

fn validate_request(topic: Result<&Topic, ErrorCode>, partition: i32, acks: i16) -> Validated {
    let topic = topic.map_err(|code| (code, None))?;
    let id = cluster::within(topic, partition).map_err(|code| (code, None))?;
    if cluster::is_internal(&topic.name) {
        return Err((
            ErrorCode::InvalidTopicException,
            Some("Cannot produce to an internal topic."),
        ));
    }
    if !matches!(acks, -1..=1) {
        return Err((ErrorCode::InvalidRequiredAcks, None));
    }
    Ok(id)
}

/// Frees the records of requests that only wait for a sync or for followers, so that a slow
/// follower does not block other partitions. `unwritten` has the generations of the other requests.
pub(crate) fn drop_written_records(context: &mut RequestContext, unwritten: &BTreeSet<u32>) {
    let mut batches = 0;
    for pending in context.pending.iter_mut() {
        let call = &mut pending.call;
        let without_records = match call.key {
            ApiKey::Produce => without_records,
            ApiKey::AppendStandby => super::append_standby::without_records,
            _ => continue,
        };
        let has_records = limits::REQUEST_OVERHEAD < call.pins;
        if !has_records || unwritten.contains(&pending.generation) {
            continue;
        }
        let Some((body, sizes)) = without_records(call) else {
            continue;
        };
        (call.head, call.body, call.pins) = (Bytes::copy_from_slice(&call.head), body, 0);
        let bytes = call.head.len() + call.body.len();
        context
            .connections
            .charge_batches(call.reply_to, bytes, sizes.len());
        batches += sizes.len();
        pending.results.reserve_exact(1);
        pending.results.push(Some(PartResult::BatchSizes(sizes)));
        if limits::DROPPED_BATCHES <= batches {
            return;
        }
    }
}

/// The body of a started request without its batches, and their sizes. `None` if it has a name that
/// cannot be encoded again.
fn without_records(call: &ApiCall) -> Option<(Bytes, Vec<usize>)> {
    let request = ProduceRequest::decode(&mut Reader::of_request(&call.body), call.version);
    let mut request = request.expect("`start` has decoded the same bytes");
    let mut sizes = Vec::new();
    for topic in &mut request.topic_data {
        let partitions = topic.partition_data.iter().map(|it| {
            sizes.push(it.records.map_or(0, |records| records.len()));
            PartitionProduceData {
                index: it.index,
                records: None,
            }
        });
        topic.partition_data = partitions.collect();
    }
    let body = ottla_protocol::data(|w| request.encode(w, call.version));
    Some((body.ok()?, sizes))
}

fn finish(context: &mut RequestContext, now: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest {
        call,
        mut results,
        last_filled,
        ..
    } = pending;
    let mut dropped = match results.last_mut() {
        Some(Some(PartResult::BatchSizes(sizes))) => std::mem::take(sizes).into_iter(),
        _ => Default::default(),
    };
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = ProduceRequest::decode(&mut Reader::of_request(&body), call.version) else {
        return Reply::Close;
    };
    let last = last_filled as usize;
    let times = phases::append_times(results.get(last).and_then(Option::as_ref));
    let mut response = ProduceResponse::default();
    let mut results = results.into_iter();
    let mut worst = None;
    let mut leaders = Vec::new();
    for topic in &request.topic_data {
        let mut partition_responses = Vec::with_capacity(topic.partition_data.len());
        for partition in &topic.partition_data {
            let mut entry = build_response(call.version, partition.index, results.next().flatten());
            let size = dropped.next().or(partition.records.map(|it| it.len()));
            match ErrorCode::from_code(entry.error_code) {
                Some(ErrorCode::None) => {
                    context.counters.produced_bytes += size.unwrap_or(0) as u64
                }
                Some(code) => {
                    context.counters.error(ApiKey::Produce, code);
                    worst = Some(code);
                    if call.version >= 10 && code == ErrorCode::NotLeaderOrFollower {
                        name_leader(context, call.listener, topic, &mut entry, &mut leaders);
                    }
                }
                None => {}
            }
            partition_responses.push(entry);
        }
        let (name, topic_id) = (topic.name.clone(), topic.topic_id);
        response.responses.push(TopicProduceResponse {
            name,
            topic_id,
            partition_responses,
        });
    }
    response.node_endpoints = leaders.into_iter().map(endpoint).collect();
    phases::of_produce(context, now, &call, &response, last, times);
    match (request.acks, worst) {
        (0, None) => Reply::Silent,
        (0, Some(code)) => close_for(context, code),
        _ => context.encode(&call, |w, version| response.encode(w, version)),
    }
}

/// Adds the partition's current leader to its response, and the leader's address to `leaders`.
fn name_leader(
    context: &RequestContext,
    listener: u16,
    topic: &TopicProduceData,
    entry: &mut PartitionProduceResponse<'_>,
    leaders: &mut Vec<BrokerAddress>,
) {
    let topic = cluster::topic(&context.image, &topic.name, topic.topic_id);
    let leader = cluster::leader(context, listener, topic, entry.index, leaders);
    if let Some((leader_id, leader_epoch)) = leader {
        entry.current_leader = LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        };
    }
}

/// Reports an error to a producer that expects no response.
fn close_for(context: &mut RequestContext, code: ErrorCode) -> Reply {
    let text =
        format!("closed a connection because its produce request with acks=0 failed: {code}");
    context.note(Level::Info, text);
    Reply::Close
}

/// Translates an error of the transaction coordinator, which verifies the first batch of a
/// transaction, into one that a producer of this version handles.
pub(super) fn producer_error(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        // Every client retries NOT_ENOUGH_REPLICAS, and does so without a metadata refresh.
        ErrorCode::NetworkException
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
        ErrorCode::ConcurrentTransactions if version < FIRST_THAT_JOINS => {
            ErrorCode::NotEnoughReplicas
        }
        ErrorCode::TransactionAbortable if version < FIRST_WITH_ABORTABLE => {
            ErrorCode::InvalidTxnState
        }
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        error => error,
    }
}

/// Builds one partition's response. A missing result means that the request timed out.
fn build_response(
    version: i16,
    index: i32,
    outcome: Option<PartResult>,
) -> PartitionProduceResponse<'static> {
    let none = PartitionProduceResponse {
        index,
        base_offset: -1,
        ..PartitionProduceResponse::default()
    };
    match outcome {
        Some(PartResult::Shard(ottla_shard::Answer::Appended(Appended {
            base_offset,
            log_append_time_ms,
            log_start_offset,
            ..
        }))) => PartitionProduceResponse {
            base_offset: base_offset.0,
            log_append_time_ms,
            log_start_offset: log_start_offset.0,
            ..none
        },
        Some(PartResult::Shard(ottla_shard::Answer::Refused(Refused {
            error,
            message,
            record_errors,
            log_start_offset,
            ..
        }))) => PartitionProduceResponse {
            error_code: producer_error(error, version).code(),
            log_start_offset: log_start_offset.0,
            error_message: message.map(Cow::Owned),
            record_errors: record_errors
                .into_iter()
                .map(|(batch_index, message)| BatchIndexAndErrorMessage {
                    batch_index,
                    batch_index_error_message: message.map(Cow::Owned),
                })
                .collect(),
            ..none
        },
        _ => PartitionProduceResponse {
            error_code: ErrorCode::RequestTimedOut.code(),
            ..none
        },
    }
}

fn endpoint(node: BrokerAddress) -> NodeEndpoint<'static> {
    NodeEndpoint {
        node_id: node.id,
        host: node.host.into(),
        port: node.port,
        rack: node.rack.map(Cow::Owned),
    }
}
