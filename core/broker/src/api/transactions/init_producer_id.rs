//! InitProducerId: key 22, versions 0 to 5.
//!
//! Assigns the next id from the block that this node has leased from the controller. Requests wait
//! while a lease is in flight, and get COORDINATOR_LOAD_IN_PROGRESS if it does not arrive (Kafka
//! returns that error without waiting). The next block is leased when a tenth of the current one is
//! left.
//!
//! With a transactional id, the coordinator fences the previous producer and first aborts its open
//! transaction. An empty id gets INVALID_REQUEST, as does a producer id without an epoch or an
//! epoch without an id.
//!
//! Needs Write on the transactional id. Without one, it needs IdempotentWrite, or Write on any
//! topic.
//!
//! Version notes: 3: a producer can resume after an error (KIP-360). 4: PRODUCER_FENCED. 5:
//! TRANSACTION_ABORTABLE.

use bytes::Bytes;
use ottla_controller::{Request, Response};
use ottla_coordinator::transaction;
use ottla_machine::{Now, ProducerId};
use ottla_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::transaction_requests;
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::limits;
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest, ReplyTarget};
use crate::security::authorization::{Operation, Permit, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::InitProducerId,
    advertised: 0,
    first: 0,
    last: 5,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_FENCED: i16 = 4;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = InitProducerIdRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let half = (request.producer_id == -1) != (request.producer_epoch == -1);
    let permit = match authorize(context, &call, request.transactional_id.as_deref()) {
        Ok(permit) if !half => permit,
        refused => {
            let error = refused.err().unwrap_or(ErrorCode::InvalidRequest);
            return Ok(ApiOutcome::Now(build_response(context, &call, Err(error))));
        }
    };
    let id = context.producer_ids.take();
    lease(context, now);
    Ok(match (id, permit) {
        (Some(id), None) => ApiOutcome::Now(build_response(context, &call, Ok((id, 0)))),
        (Some(fresh), Some(permit)) => {
            let known = (ProducerId(request.producer_id), request.producer_epoch);
            let init = transaction::Request::InitProducerId {
                id: permit.id().into(),
                timeout_ms: request.transaction_timeout_ms,
                known: (known.1 != -1).then_some(known),
                fresh,
            };
            let pending = context
                .pending
                .open(call, Some(transaction_requests::write_deadline(now)));
            transaction_requests::submit(context, pending, Ok(permit), init);
            when_complete(context, now, pending)
        }
        (None, _) if context.producer_ids.waiting.len() >= limits::WAITING_PRODUCERS => {
            let late = Err(ErrorCode::CoordinatorLoadInProgress);
            ApiOutcome::Now(build_response(context, &call, late))
        }
        (None, _) => {
            context.producer_ids.waiting.push_back(ApiCall {
                head: Bytes::new(),
                body: Bytes::copy_from_slice(&body),
                ..call
            });
            ApiOutcome::Parked
        }
    })
}

/// Authorizes the producer, and returns the permit for its transactional id if it has one.
fn authorize<'a>(
    context: &mut RequestContext,
    call: &ApiCall,
    id: Option<&'a str>,
) -> Result<Option<Permit<'a>>, ErrorCode> {
    if let Some(id) = id {
        return transaction_requests::authorize(context, call, Operation::Write, id).map(Some);
    }
    let (guard, operation) = (context.guard(call), Operation::IdempotentWrite);
    if !guard.allows(operation, Resource::Cluster) && !guard.allows_on_some_topic(Operation::Write)
    {
        guard.check(&mut context.audit, operation, Resource::Cluster)?;
    }
    Ok(None)
}

fn build_response(
    context: &mut RequestContext,
    call: &ApiCall,
    producer: Result<transaction::Producer, ErrorCode>,
) -> Reply {
    let response = match producer {
        Ok((id, producer_epoch)) => InitProducerIdResponse {
            producer_id: id.0,
            producer_epoch,
            ..InitProducerIdResponse::default()
        },
        Err(code) => {
            context.counters.error(ApiKey::InitProducerId, code);
            let error_code = code.code();
            InitProducerIdResponse {
                error_code,
                producer_id: -1,
                producer_epoch: -1,
                ..InitProducerIdResponse::default()
            }
        }
    };
    context.encode(call, |w, version| response.encode(w, version))
}

/// Requests a block from the controller if one will be needed soon.
pub(super) fn lease(context: &mut RequestContext, now: Now) {
    if !context.producer_ids.wants_more() {
        return;
    }
    context.producer_ids.is_leasing = true;
    let call = ApiCall {
        reply_to: ReplyTarget::Internal,
        caller: crate::request::caller::Caller::this_node(),
        key: ApiKey::InitProducerId,
        version: API.last,
        since: now.mono,
        correlation_id: 0,
        listener: 0,
        head: Bytes::new(),
        body: Bytes::new(),
        pins: 0,
    };
    let pending = context
        .pending
        .open(call, Some(now.mono.after_ms(limits::INTERNAL_TIMEOUT_MS)));
    let ticket = context.pending.expect(pending);
    let broker = context.config.node_id;
    let epoch = context
        .image
        .broker(broker)
        .map_or(-1, |broker| broker.epoch);
    let request = Request::AllocateProducerIds { broker, epoch };
    context.requests.push_back((ticket, request));
}

fn finish(context: &mut RequestContext, now: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let outcome = results.into_iter().next().flatten();
    if call.reply_to == ReplyTarget::Internal {
        on_lease(context, now, outcome);
        return Reply::Silent;
    }
    let producer = match transaction_requests::coordinator_response(outcome) {
        transaction::Response::Producer(producer) => Ok(producer),
        transaction::Response::Refused(error) => Err(transaction_requests::fenced(
            error,
            call.version >= FIRST_WITH_FENCED,
        )),
        _ => return Reply::Close,
    };
    build_response(context, &call, producer)
}

/// Handles the controller's response to a lease request, or a timeout.
fn on_lease(context: &mut RequestContext, now: Now, outcome: Option<PartResult>) {
    context.producer_ids.is_leasing = false;
    let waiting = std::mem::take(&mut context.producer_ids.waiting);
    let block = match outcome {
        Some(PartResult::Controller(Response::AllocateProducerIds(Ok(block))))
            if !block.is_empty() =>
        {
            block
        }
        _ => {
            for call in waiting {
                let reply =
                    build_response(context, &call, Err(ErrorCode::CoordinatorLoadInProgress));
                context.reply(call.reply_to, reply);
            }
            return;
        }
    };
    context.producer_ids.size = block.end - block.start;
    context.producer_ids.next = block;
    for call in waiting {
        let reply_to = call.reply_to;
        match start(context, now, call) {
            Ok(ApiOutcome::Now(reply)) => context.reply(reply_to, reply),
            Ok(ApiOutcome::Later(waiter)) => context.set_waiter(reply_to, Some(waiter)),
            Ok(ApiOutcome::Parked) => {}
            Err(_) => unreachable!("the request was decoded before"),
        }
    }
    lease(context, now);
}
