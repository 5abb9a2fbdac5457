//! AddPartitionsToTxn: key 24, versions 0 to 5.
//!
//! Clients list the partitions that their transaction will write to. Partition leaders verify that
//! they did, or add the partitions themselves from `transaction.version` 2 on (KIP-890). If any
//! partition is unknown, none is added.
//!
//! A client needs Write on the transactional id and on each topic, and may not add an internal
//! topic. A broker needs ClusterAction.
//!
//! Version notes: 2: PRODUCER_FENCED. 4: sent by brokers, with multiple transactions and
//! verify-only mode. 5: TRANSACTION_ABORTABLE.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_coordinator::transaction::{Partitions, Request, Response};
use ottla_machine::{Now, ProducerId, Ticket};
use ottla_metadata::Image;
use ottla_protocol::messages::AddPartitionsToTxnRequest;
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopicResult,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::transaction_requests::{
    authorize, coordinator_response, fenced, refused, submit, transaction_version, write_deadline,
};
use crate::api::groups::group_requests::code;
use crate::api::{Access, Api, ApiOutcome, take_guard, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Guard, Operation, Permit, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::AddPartitionsToTxn,
    advertised: 0,
    first: 0,
    last: 5,
    access: Access::Request(authorize_broker),
    start,
    finish,
};

const FIRST_WITH_FENCED: i16 = 2;
const FIRST_OF_BROKERS: i16 = 4;
const FIRST_WITH_ABORTABLE: i16 = 5;

/// Checks the versions that only brokers may send. `start` checks the others per resource.
fn authorize_broker(context: &mut RequestContext, call: &ApiCall) -> Result<(), ErrorCode> {
    match call.version {
        FIRST_OF_BROKERS.. => context.authorize(call, Operation::ClusterAction, Resource::Cluster),
        _ => Ok(()),
    }
}

/// Checks a client's transactional id and topics. If any topic is denied, none is added.
fn authorize_client<'a>(
    context: &mut RequestContext,
    call: &ApiCall,
    request: &'a AddPartitionsToTxnRequest<'_>,
) -> Result<Permit<'a>, ErrorCode> {
    let id = &request.v3_and_below_transactional_id;
    let permit = authorize(context, call, Operation::Write, id)?;
    let guard = context.guard(call);
    let denied = request.v3_and_below_topics.iter().filter(|topic| {
        let checked = guard.check(
            &mut context.audit,
            Operation::Write,
            Resource::Topic(&topic.name),
        );
        checked.is_err() || is_reserved(&guard, &topic.name)
    });
    match denied.count() {
        0 => Ok(permit),
        _ => Err(ErrorCode::OperationNotAttempted),
    }
}

/// Whether a topic is closed to this client whatever the ACLs allow. Its transaction joins
/// `__consumer_offsets` only through AddOffsetsToTxn, which checks the group.
fn is_reserved(guard: &Guard, topic: &str) -> bool {
    guard.is_restricted() && cluster::is_internal(topic)
}

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version) = (call.body.clone(), call.version);
    let request = AddPartitionsToTxnRequest::decode(&mut Reader::of_request(&body), version)?;
    let guard = context.guard(&call);
    let of_client =
        (version < FIRST_OF_BROKERS).then(|| authorize_client(context, &call, &request));
    let pending = context.pending.open(call, Some(write_deadline(now)));
    let transaction_version = transaction_version(context, version, FIRST_OF_BROKERS);
    if let Some(permit) = of_client {
        let producer = (
            ProducerId(request.v3_and_below_producer_id),
            request.v3_and_below_producer_epoch,
        );
        let topics = &request.v3_and_below_topics;
        add(context, pending, permit, topics, |id, partitions| {
            Request::AddPartitions {
                id,
                producer,
                partitions,
                version: transaction_version,
            }
        });
    }
    for of in &request.transactions {
        let producer = (ProducerId(of.producer_id), of.producer_epoch);
        let permit = guard.transaction_of_broker(&mut context.audit, &of.transactional_id);
        let mut permit = permit.and_then(|it| it.non_empty().ok_or(ErrorCode::InvalidRequest));
        // The leader knows of a promotion that this node has yet to apply. Until it has, it would
        // let a deposed leader skip the transaction's marker.
        if (of.topics.iter()).any(|it| cluster::is_standby(&context.image, &it.name)) {
            permit = permit.and(Err(ErrorCode::CoordinatorNotAvailable));
        }
        add(
            context,
            pending,
            permit,
            &of.topics,
            |id, partitions| match of.verify_only {
                true => Request::Verify {
                    id,
                    producer,
                    partitions,
                },
                false => Request::AddPartitions {
                    id,
                    producer,
                    partitions,
                    version: transaction_version,
                },
            },
        );
    }
    context.pending.settle(pending, PartResult::Guard(guard));
    Ok(when_complete(context, now, pending))
}

fn add(
    context: &mut RequestContext,
    pending: Ticket,
    permit: Result<Permit<'_>, ErrorCode>,
    topics: &[AddPartitionsToTxnTopic<'_>],
    request: impl FnOnce(Arc<str>, Partitions) -> Request,
) {
    let id = match permit {
        Ok(permit) if !missing(&context.image, topics) => permit.id(),
        _ => {
            let error = permit.err().unwrap_or(ErrorCode::OperationNotAttempted);
            return context.pending.settle(pending, refused(error));
        }
    };
    // A request may list a topic more than once.
    let mut partitions = Partitions::new();
    for topic in topics {
        let indexes = partitions.entry(Arc::from(&*topic.name)).or_default();
        indexes.extend(&topic.partitions);
    }
    submit(context, pending, permit, request(id.into(), partitions));
}

fn missing(image: &Image, topics: &[AddPartitionsToTxnTopic<'_>]) -> bool {
    topics.iter().any(|topic| {
        let mut indexes = topic.partitions.iter();
        indexes.any(|index| cluster::find_by_name(image, &topic.name, *index).is_err())
    })
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest {
        call, mut results, ..
    } = pending;
    let guard = take_guard(&mut results);
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = AddPartitionsToTxnRequest::decode(&mut Reader::of_request(&body), version)
    else {
        return Reply::Close;
    };
    let mut results = results.into_iter();
    let mut response = AddPartitionsToTxnResponse::default();
    if version < FIRST_OF_BROKERS {
        let entry = coordinator_response(results.next().flatten());
        let topics = request.v3_and_below_topics;
        response.results_by_topic_v3_and_below =
            topic_results(context, &guard, version, topics, &entry);
    }
    for of in request.transactions {
        let entry = coordinator_response(results.next().flatten());
        response
            .results_by_transaction
            .push(AddPartitionsToTxnResult {
                transactional_id: of.transactional_id,
                topic_results: topic_results(context, &guard, version, of.topics, &entry),
            });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

fn topic_results<'a>(
    context: &mut RequestContext,
    guard: &Guard,
    version: i16,
    topics: Vec<AddPartitionsToTxnTopic<'a>>,
    entry: &Response,
) -> Vec<AddPartitionsToTxnTopicResult<'a>> {
    let image = Arc::clone(&context.image);
    let is_denied = |name: &str| {
        version < FIRST_OF_BROKERS
            && (is_reserved(guard, name) || !guard.allows(Operation::Write, Resource::Topic(name)))
    };
    let of_partition = |name: &str, index: i32| match entry {
        Response::Added => ErrorCode::None,
        Response::Verified(all) => {
            let it = all.iter().find(|it| *it.0 == *name && it.1 == index);
            match it.is_some_and(|(_, _, is_in)| *is_in) {
                true => ErrorCode::None,
                false if version >= FIRST_WITH_ABORTABLE => ErrorCode::TransactionAbortable,
                false => ErrorCode::InvalidTxnState,
            }
        }
        Response::Refused(ErrorCode::OperationNotAttempted) if is_denied(name) => {
            ErrorCode::TopicAuthorizationFailed
        }
        Response::Refused(ErrorCode::OperationNotAttempted) => {
            match cluster::find_by_name(&image, name, index) {
                Ok(_) => ErrorCode::OperationNotAttempted,
                Err(error) => error,
            }
        }
        Response::Refused(error) => fenced(*error, version >= FIRST_WITH_FENCED),
        _ => ErrorCode::UnknownServerError,
    };
    let results = topics.into_iter().map(|topic| {
        let name: Cow<'a, str> = topic.name;
        let partitions = topic.partitions.into_iter();
        AddPartitionsToTxnTopicResult {
            results_by_partition: partitions
                .map(|partition_index| AddPartitionsToTxnPartitionResult {
                    partition_index,
                    partition_error_code: code(
                        context,
                        ApiKey::AddPartitionsToTxn,
                        of_partition(&name, partition_index),
                    ),
                })
                .collect(),
            name,
        }
    });
    results.collect()
}
