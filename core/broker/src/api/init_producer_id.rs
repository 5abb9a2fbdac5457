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
//! Version notes: 3: a producer can resume after an error (KIP-360). 4: PRODUCER_FENCED. 5:
//! TRANSACTION_ABORTABLE.

use bytes::Bytes;
use ottla_controller::{Request, Response};
use ottla_coordinator::transaction;
use ottla_machine::{Now, ProducerId};
use ottla_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::{Api, Outcome, transact, when_complete};
use crate::connection::Reply;
use crate::limits;
use crate::pending_request::{Call, Home, PendingRequest};
use crate::request_context::{Answer, RequestContext};

pub(super) const API: Api = Api {
    key: ApiKey::InitProducerId,
    advertised: 0,
    first: 0,
    last: 5,
    start,
    finish,
};

const FIRST_WITH_FENCED: i16 = 4;

fn start(context: &mut RequestContext, now: Now, call: Call) -> Result<Outcome, DecodeError> {
    let body = call.body.clone();
    let request = InitProducerIdRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let half = (request.producer_id == -1) != (request.producer_epoch == -1);
    if half || request.transactional_id.as_deref() == Some("") {
        let refused = say(context, &call, Err(ErrorCode::InvalidRequest));
        return Ok(Outcome::Now(refused));
    }
    let id = context.producer_ids.take();
    lease(context, now);
    Ok(match (id, request.transactional_id.as_deref()) {
        (Some(id), None) => Outcome::Now(say(context, &call, Ok((id, 0)))),
        (Some(fresh), Some(id)) => {
            let known = (ProducerId(request.producer_id), request.producer_epoch);
            let init = transaction::Request::InitProducerId {
                id: id.into(),
                timeout_ms: request.transaction_timeout_ms,
                known: (known.1 != -1).then_some(known),
                fresh,
            };
            let pending = context.pending.open(call, Some(transact::patience(now)));
            transact::ask(context, pending, id, init);
            when_complete(context, now, pending)
        }
        (None, _) if context.producer_ids.waiting.len() >= limits::WAITING_PRODUCERS => {
            let late = Err(ErrorCode::CoordinatorLoadInProgress);
            Outcome::Now(say(context, &call, late))
        }
        (None, _) => {
            context.producer_ids.waiting.push_back(Call {
                head: Bytes::new(),
                body: Bytes::copy_from_slice(&body),
                ..call
            });
            Outcome::Parked
        }
    })
}

fn say(
    context: &mut RequestContext,
    call: &Call,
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
    context.producer_ids.asked = true;
    let call = Call {
        home: Home::Nobody,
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

fn finish(context: &mut RequestContext, now: Now, pending: PendingRequest<Answer>) -> Reply {
    let PendingRequest { call, answers, .. } = pending;
    let answer = answers.into_iter().next().flatten();
    if call.home == Home::Nobody {
        on_lease(context, now, answer);
        return Reply::Silent;
    }
    let producer = match transact::heard(answer) {
        transaction::Response::Producer(producer) => Ok(producer),
        transaction::Response::Refused(error) => {
            Err(transact::fenced(error, call.version >= FIRST_WITH_FENCED))
        }
        _ => return Reply::Close,
    };
    say(context, &call, producer)
}

/// Handles the controller's response to a lease request, or a timeout.
fn on_lease(context: &mut RequestContext, now: Now, answer: Option<Answer>) {
    context.producer_ids.asked = false;
    let waiting = std::mem::take(&mut context.producer_ids.waiting);
    let block = match answer {
        Some(Answer::Controller(Response::AllocateProducerIds(Ok(block)))) if !block.is_empty() => {
            block
        }
        _ => {
            for call in waiting {
                let reply = say(context, &call, Err(ErrorCode::CoordinatorLoadInProgress));
                context.reply(call.home, reply);
            }
            return;
        }
    };
    context.producer_ids.size = block.end - block.start;
    context.producer_ids.next = block;
    for call in waiting {
        let home = call.home;
        match start(context, now, call) {
            Ok(Outcome::Now(reply)) => context.reply(home, reply),
            Ok(Outcome::Later(waiter)) => context.waits(home, Some(waiter)),
            Ok(Outcome::Parked) => {}
            Err(_) => unreachable!("the request was decoded before"),
        }
    }
    lease(context, now);
}
