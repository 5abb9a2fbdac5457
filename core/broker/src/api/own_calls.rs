//! What partitions of this node want done elsewhere ([`ottla_shard::Call`]), as requests to the broker that can do it. What this node can do is
//! served in place, by the same API and from the same bytes.
//!
//! | a call is | on | becomes |
//! |---|---|---|
//! | (unknown) | the shard makes it | asked |
//! | asked | an answer that is final | (unknown), the shard is told |
//! | asked | one that is not: a partition has no leader now, a log is being loaded | waiting |
//! | waiting | its time | asked, of what is left to be done |
//!
//! U1: markers are written until every partition of the transaction that is still there has its own: without one its readers would wait for ever.
//! U2: the markers of a decision are written by one call, however often its coordinator is loaded again meanwhile. Those of a second one could arrive
//! after the first has ended, and end the next transaction of a client that keeps its epoch (`transaction.version` 1).

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_coordinator::transaction::Markers;
use ottla_machine::{NodeId, Now, Part, Parts, planted};
use ottla_metadata::Image;
use ottla_protocol::messages::{
    AddPartitionsToTxnResponse, ResponseHeader, WriteTxnMarkersResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Reader, data};
use ottla_shard::{Call, CallId, ShardCommand};

use super::transact;
use crate::calls::Decision;
use crate::cluster;
use crate::connection::Reply;
use crate::limits;
use crate::peers::transactions::TransactionRequest;
use crate::pending_request::{self, Home};
use crate::request_context::RequestContext;

/// A partition wants something done.
pub(crate) fn on_call(context: &mut RequestContext, now: Now, id: CallId, call: Call) {
    if let Call::WriteMarkers(markers) = &call {
        let wanting = context.calls.marking.entry(decision(markers)).or_default();
        wanting.push(id);
        if wanting.len() > 1 {
            return; // U2
        }
    }
    context.calls.open.insert(id, call);
    make(context, now, id);
}

fn decision(markers: &Markers) -> Decision {
    (markers.producer, markers.commit, markers.coordinator_epoch)
}

/// Makes calls again whose time has come.
pub(crate) fn make_again(context: &mut RequestContext, now: Now) {
    while let Some(id) = context.calls.again.due(now.mono) {
        make(context, now, id);
    }
}

/// Asks whoever can do it: a leader for all partitions that it leads.
fn make(context: &mut RequestContext, now: Now, id: CallId) {
    let image = std::sync::Arc::clone(&context.image);
    let Some(call) = context.calls.open.get_mut(&id) else {
        return;
    };
    let requests: Vec<(Option<NodeId>, TransactionRequest)> = match call {
        Call::WriteMarkers(markers) => {
            // A topic that is gone takes its part of the transaction along.
            forget_deleted(&image, markers);
            if markers.partitions.is_empty() {
                return called(context, id, Ok(()));
            }
            let parts = by_leader(&image, markers).into_iter();
            let asked =
                parts.map(|(leader, part)| (leader, TransactionRequest::WriteMarkers(vec![part])));
            asked.collect()
        }
        Call::AddPartition(add) => {
            let coordinator = transact::coordinator(&image, &add.transactional_id);
            vec![(coordinator, TransactionRequest::AddPartition(add.clone()))]
        }
    };
    context.calls.asked.insert(id, requests.len());
    for (node, request) in requests {
        match node {
            Some(node) if node != context.config.node_id => {
                context.calls.others.push_back((node, id, request));
            }
            // What nobody leads now is asked of this node, which says so.
            _ => context.calls.own.push_back(local(now, id, &request)),
        }
    }
}

/// The version in which this node serves its own requests.
fn local_version(key: ApiKey) -> i16 {
    *ottla_protocol::versions(key).end()
}

/// A request to this node, as if it had arrived on a connection.
fn local(now: Now, id: CallId, request: &TransactionRequest) -> pending_request::Call {
    let (key, version) = (request.key(), local_version(request.key()));
    let body = data(|w| request.encode(w, version));
    let body = body.expect("values from a request or a record fit a request");
    pending_request::Call {
        home: Home::Called(id),
        key,
        version,
        since: now.mono,
        correlation_id: 0,
        listener: 0,
        head: Bytes::new(),
        pins: body.len(),
        body,
    }
}

/// The markers for each node that leads some of the partitions.
fn by_leader(image: &Image, markers: &Markers) -> BTreeMap<Option<NodeId>, Markers> {
    let mut parts: BTreeMap<Option<NodeId>, Markers> = BTreeMap::new();
    for (topic, indexes) in &markers.partitions {
        for index in indexes {
            let known = image.topic_named(topic);
            let known = known.and_then(|known| image.partition(known.id, *index));
            let leader = known.map(|partition| partition.leader);
            let leader = leader.filter(|leader| leader.0 >= 0);
            let part = parts.entry(leader).or_insert_with(|| Markers {
                partitions: BTreeMap::default(),
                ..markers.clone()
            });
            let indexes = part.partitions.entry(topic.clone()).or_default();
            indexes.insert(*index);
        }
    }
    parts
}

fn called(context: &mut RequestContext, id: CallId, result: Result<(), ErrorCode>) {
    let marking = match context.calls.open.remove(&id) {
        Some(Call::WriteMarkers(markers)) => context.calls.marking.remove(&decision(&markers)),
        _ => None,
    };
    context.calls.asked.remove(&id);
    for id in marking.unwrap_or_else(|| vec![id]) {
        context.asks.push_back(ShardCommand::Called(id, result));
    }
}

/// Takes the answers to what this node has asked itself.
pub(crate) fn take_answered(context: &mut RequestContext, now: Now) {
    while let Some((id, reply)) = context.calls.answered.pop_front() {
        let Reply::Parts(Parts(parts)) = reply else {
            unreachable!("what a node asks itself is well formed");
        };
        let [Part::Bytes(frame)] = &parts[..] else {
            unreachable!("an answer of this size is one piece");
        };
        on_answered(context, now, id, frame);
    }
}

fn on_answered(context: &mut RequestContext, now: Now, id: CallId, frame: &[u8]) {
    let key = match context.calls.open.get(&id) {
        Some(Call::WriteMarkers(_)) => ApiKey::WriteTxnMarkers,
        Some(Call::AddPartition(_)) => ApiKey::AddPartitionsToTxn,
        None => return,
    };
    let version = local_version(key);
    let rest = body(frame, key, version).rest();
    on_body(context, now, id, Some((version, rest)));
}

/// A node has answered, or cannot be reached: what is left to be done is asked for again when all have.
pub(crate) fn on_body(
    context: &mut RequestContext,
    now: Now,
    id: CallId,
    response: Option<(i16, &[u8])>,
) {
    let waits = context.calls.asked.get_mut(&id);
    let waits = waits.map_or(0, |count| {
        *count -= 1;
        *count
    });
    let again = now.mono.after_ms(limits::CALL_AGAIN_MS);
    match context.calls.open.get_mut(&id) {
        Some(Call::WriteMarkers(markers)) => {
            let read = response.map(|(version, body)| {
                WriteTxnMarkersResponse::decode(&mut Reader::new(body), version)
            });
            if let Some(Ok(response)) = read {
                forget_marked(markers, &response);
            }
            if waits > 0 {
                return;
            }
            let is_done =
                markers.partitions.is_empty() || planted!(context.switch, "marker-given-up");
            if is_done {
                return called(context, id, Ok(()));
            }
            context.calls.again.set(id, Some(again));
        }
        Some(Call::AddPartition(_)) => {
            let read = response.map(|(version, body)| {
                AddPartitionsToTxnResponse::decode(&mut Reader::new(body), version)
            });
            let result = match &read {
                Some(Ok(response)) => added(response),
                // Its coordinator is on its way to another node: clients ask again.
                _ => Err(ErrorCode::NotEnoughReplicas),
            };
            called(context, id, result);
        }
        None => {}
    }
}

/// The body of an answer, behind its length and its header.
fn body(frame: &[u8], key: ApiKey, version: i16) -> Reader<'_> {
    let mut reader = Reader::new(frame);
    let header = reader
        .i32()
        .and_then(|_| ResponseHeader::decode(&mut reader, key.response_header_version(version)));
    header.expect("our own answer can be read");
    reader
}

fn forget_deleted(image: &Image, markers: &mut Markers) {
    markers.partitions.retain(|topic, indexes| {
        indexes.retain(|index| cluster::find_by_name(image, topic, *index).is_ok());
        !indexes.is_empty()
    });
}

/// What has its marker, or must not get it any more, is done.
fn forget_marked(markers: &mut Markers, response: &WriteTxnMarkersResponse<'_>) {
    for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
        let Some(indexes) = markers.partitions.get_mut(&*topic.name) else {
            continue;
        };
        for partition in &topic.partitions {
            let error = ErrorCode::from_code(partition.error_code);
            let is_final = matches!(
                error,
                Some(
                    ErrorCode::None
                        | ErrorCode::InvalidProducerEpoch
                        | ErrorCode::TransactionCoordinatorFenced
                )
            );
            if is_final {
                indexes.remove(&partition.partition_index);
            }
        }
    }
    markers.partitions.retain(|_, indexes| !indexes.is_empty());
}

/// What a producer is told of its partition. A coordinator that does not answer now is nothing that older clients wait for; too few replicas are.
fn added(response: &AddPartitionsToTxnResponse<'_>) -> Result<(), ErrorCode> {
    let topics = response
        .results_by_transaction
        .iter()
        .flat_map(|it| &it.topic_results);
    let mut codes = topics
        .flat_map(|it| &it.results_by_partition)
        .map(|it| it.partition_error_code);
    let code = codes.next().and_then(ErrorCode::from_code);
    match code.unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::NotCoordinator
        | ErrorCode::ConcurrentTransactions => Err(ErrorCode::NotEnoughReplicas),
        ErrorCode::ProducerFenced => Err(ErrorCode::InvalidProducerEpoch),
        error => Err(error),
    }
}
