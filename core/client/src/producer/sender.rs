//! Builds Produce requests from the batches that are ready, and reads their responses.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_machine::{CollectBTree, plant};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::PartitionProduceResponse;
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::{ErrorCode, Records};
use ottla_record::Compression;

use super::accumulator::Accumulator;
use super::batch::{BatchId, Body, Compress};
use super::session::Session;
use crate::cluster::{Call, Lane, Response, owned};
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::offsets::{TopicPartition, by_topic};
use crate::reply::Stored;

/// Errors that a broker returns only before it appends. After any other, the batch may be stored:
/// even NOT_LEADER_OR_FOLLOWER can follow an append (KAFKA-13574).
const BEFORE_APPEND: [ErrorCode; 24] = [
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::ConcurrentTransactions,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::CorruptMessage,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::InvalidRecord,
    ErrorCode::InvalidRequiredAcks,
    ErrorCode::InvalidTimestamp,
    ErrorCode::InvalidTopicException,
    ErrorCode::InvalidTxnState,
    ErrorCode::MessageTooLarge,
    ErrorCode::NotCoordinator,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::ProducerFenced,
    ErrorCode::RecordListTooLarge,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::TransactionAbortable,
    ErrorCode::TransactionalIdAuthorizationFailed,
    ErrorCode::UnknownProducerId,
    ErrorCode::UnsupportedCompressionType,
    ErrorCode::UnsupportedForMessageFormat,
];

/// The batches for one request, by queue.
#[derive(Default)]
struct Draft {
    batches: Vec<(usize, BatchId, Bytes)>,
    bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Sender {
    /// The batches of each request in flight.
    requests: BTreeMap<u64, Vec<(usize, BatchId)>>,
    /// The number of requests in flight, by broker.
    load: BTreeMap<i32, usize>,
}

impl Sender {
    pub(super) fn is_idle(&self) -> bool {
        self.requests.is_empty()
    }

    /// The queues that have a batch in a request.
    pub(super) fn slots(&self, request: u64) -> impl Iterator<Item = usize> {
        self.requests[&request].iter().map(|(slot, _)| *slot)
    }

    /// Sends all batches that are ready. Returns the batches that have to be compressed first.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        records: &mut Accumulator,
        session: &mut Session,
    ) -> Vec<Compress> {
        let is_compressed = records.settings.compression != Compression::None;
        let mut jobs = Vec::new();
        let mut ready = Vec::new();
        for &slot in &records.active {
            let queue = &mut records.queues[slot];
            // Compress full batches while they wait. Only the last batch can be open and not full.
            if is_compressed {
                let full = queue.batches.iter_mut().filter(|it| it.is_full);
                jobs.extend(full.filter_map(|batch| batch.seal(slot, true)));
            }
            if let Some(first) = queue.batches.front()
                && let Some(leader) = cx.cluster.leader(&queue.id)
                // A throttled batch stays here, where it can grow, and expire without being sent.
                && (cx.cluster.network.throttled_until(leader.node, Lane::Produce))
                    .is_none_or(|until| cx.is_due(until))
            {
                ready.push((first.id.number, slot, leader.node));
            }
        }
        // The oldest batches go first, so that a full request starves no partition.
        ready.sort_unstable();
        loop {
            let mut drafts: BTreeMap<i32, Draft> = BTreeMap::new();
            ready.retain(|&(_, slot, node)| {
                let queue = &mut records.queues[slot];
                let has_room = self
                    .load
                    .get(&node)
                    .is_none_or(|it| *it < cx.config.producer.max_in_flight);
                let Some(index) = has_room.then(|| queue.next(cx, node)).flatten() else {
                    return false;
                };
                let batch = &mut queue.batches[index];
                if batch.is_full || batch.id.number < records.due_below {
                    if !batch.is_full && matches!(batch.body, Body::Open(_)) {
                        queue.expected_size = 0;
                    }
                    jobs.extend(batch.seal(slot, is_compressed));
                }
                let Body::Encoded(bytes) = &batch.body else {
                    return false;
                };
                let (size, used) = (bytes.len(), drafts.get(&node).map_or(0, |it| it.bytes));
                if 0 < used && cx.config.producer.max_request_size < used + size {
                    return true;
                }
                if !session.admits(cx, queue, index) {
                    return false;
                }
                let (id, bytes) = queue.transmit(index, node);
                let draft = drafts.entry(node).or_default();
                draft.bytes += size;
                draft.batches.push((slot, id, bytes));
                true
            });
            if drafts.is_empty() {
                return jobs;
            }
            for (node, draft) in drafts {
                self.send(cx, records, session, node, draft);
            }
        }
    }

    fn send(
        &mut self,
        cx: &mut Context<'_>,
        records: &Accumulator,
        session: &Session,
        node: i32,
        mut draft: Draft,
    ) {
        // The payloads must be in the order of the request's entries.
        draft
            .batches
            .sort_by_key(|(slot, ..)| &records.queues[*slot].id);
        let partitions = draft.batches.iter().map(|(slot, _, bytes)| {
            let id = &records.queues[*slot].id;
            let records = Some(Records::Apart(bytes.len()));
            (
                id,
                PartitionProduceData {
                    index: id.partition,
                    records,
                },
            )
        });
        let config = cx.config;
        let request = ProduceRequest {
            transactional_id: config.producer.transactional_id.as_deref().map(owned),
            acks: config.producer.acks,
            timeout_ms: config.request_timeout_ms as i32,
            topic_data: by_topic(partitions, |name, partitions| TopicProduceData {
                name: name.into(),
                partition_data: partitions.into(),
                ..TopicProduceData::default()
            }),
        };
        // Version 12 adds the partition to the transaction (KIP-890).
        let versions = if session.is_v2() { 12..=12 } else { 8..=11 };
        let mut call = Call::new(request, config.request_timeout_ms).versions(versions);
        let (batches, payloads) = draft
            .batches
            .into_iter()
            .map(|(slot, id, bytes)| ((slot, id), bytes))
            .unzip();
        call.payloads = payloads;
        let id = cx.cluster.network.call(node, Lane::Produce, call);
        self.requests.insert(id, batches);
        *self.load.entry(node).or_default() += 1;
    }

    pub(super) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        records: &mut Accumulator,
        response: &Response,
    ) {
        let batches = self
            .requests
            .remove(&response.id)
            .expect("a response has a request");
        *self.load.entry(response.node).or_default() -= 1;
        let decoded = response.decode(ProduceResponse::decode);
        let throttle_ms = decoded.as_ref().map_or(0, |it| it.throttle_time_ms);
        cx.cluster.network.throttle(cx.now, response, throttle_ms);
        let topics = decoded.iter().flat_map(|it| &it.responses);
        let entries = topics.flat_map(|topic| {
            let partitions = topic.partition_responses.iter();
            partitions.map(move |it| ((&*topic.name, it.index), it))
        });
        let entries: BTreeMap<_, _> = entries.collect_btree();
        for (slot, id) in batches {
            let queue = &mut records.queues[slot];
            let result = match (
                &decoded,
                entries.get(&(&*queue.id.topic, queue.id.partition)),
            ) {
                (Ok(_), Some(entry)) => result_of(cx, &queue.id, entry),
                (Ok(_), None) => {
                    let why = format!(
                        "broker {}'s Produce response lacks {}",
                        response.node, queue.id
                    );
                    Err(Error::new(ErrorKind::Broken, why).unknown_if(true))
                }
                (Err(error), _) => Err(error.clone()),
            };
            if let Some(ended) = queue.on_result(cx, id, result) {
                records.deliver(slot, ended, cx.out);
            }
        }
    }
}

fn result_of(
    cx: &mut Context<'_>,
    id: &TopicPartition,
    entry: &PartitionProduceResponse<'_>,
) -> Result<Stored, Error> {
    let code = ErrorCode::from_code(entry.error_code);
    if let Some(ErrorCode::None | ErrorCode::DuplicateSequenceNumber) = code {
        let offset = Some(entry.base_offset).filter(|offset| 0 <= *offset);
        return Ok(Stored { offset });
    }
    let mut details = entry.record_errors.iter();
    let detail = details.find_map(|it| it.batch_index_error_message.as_deref());
    let detail = detail.or(entry.error_message.as_deref());
    let error = Error::kafka(&format!("cannot produce to {id}"), entry.error_code, detail);
    let may_be_written = !error.is_any(&BEFORE_APPEND);
    if may_be_written {
        cx.cluster.refresh();
    }
    plant!(cx.fx, "client-trusts-not-leader" => let may_be_written = !error.is(ErrorCode::NotLeaderOrFollower) && may_be_written);
    Err(error.unknown_if(may_be_written))
}
