//! EndTxn: key 26, versions 0 to 5.
//!
//! Responds once the decision is durable. The markers are written afterwards, and the producer's
//! next transaction waits for them.
//!
//! Needs Write on the transactional id.
//!
//! Version notes: 2: PRODUCER_FENCED. 4: TRANSACTION_ABORTABLE. 5: every transaction has its own
//! epoch, and the response carries the next one (KIP-890).

use ottla_coordinator::transaction::{LAST_EPOCH, Request, Response};
use ottla_machine::{Now, ProducerId};
use ottla_protocol::messages::{EndTxnRequest, EndTxnResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::init_producer_id;
use super::transaction_requests::{
    authorize, coordinator_response, fenced, submit, transaction_version, write_deadline,
};
use crate::api::groups::group_requests::code;
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::Operation;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::EndTxn,
    advertised: 0,
    first: 0,
    last: 5,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_FENCED: i16 = 2;
const FIRST_WITH_EPOCHS: i16 = 5;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version) = (call.body.clone(), call.version);
    let request = EndTxnRequest::decode(&mut Reader::of_request(&body), version)?;
    let id = &request.transactional_id;
    let permit = authorize(context, &call, Operation::Write, id);
    let pending = context.pending.open(call, Some(write_deadline(now)));
    // Only the last epoch needs a new producer id, so other transactions do not use one up.
    let rotates =
        permit.is_ok() && version >= FIRST_WITH_EPOCHS && request.producer_epoch >= LAST_EPOCH;
    let fresh = rotates.then(|| next_producer_id(context, now)).flatten();
    let end = Request::End {
        id: (**id).into(),
        producer: (ProducerId(request.producer_id), request.producer_epoch),
        commit: request.committed,
        version: transaction_version(context, version, FIRST_WITH_EPOCHS),
        fresh,
    };
    submit(context, pending, permit, end);
    Ok(when_complete(context, now, pending))
}

/// Takes a leased producer id. Without one the response is COORDINATOR_LOAD_IN_PROGRESS, so this
/// also leases a block for the retry.
fn next_producer_id(context: &mut RequestContext, now: Now) -> Option<ProducerId> {
    let id = context.producer_ids.take();
    init_producer_id::lease(context, now);
    id
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let (error, (producer_id, producer_epoch)) =
        match coordinator_response(results.into_iter().next().flatten()) {
            Response::Producer(next) if call.version >= FIRST_WITH_EPOCHS => {
                (ErrorCode::None, next)
            }
            Response::Producer(_) => (ErrorCode::None, (ProducerId(-1), -1)),
            Response::Refused(error) => {
                let error = fenced(error, call.version >= FIRST_WITH_FENCED);
                (error, (ProducerId(-1), -1))
            }
            _ => return Reply::Close,
        };
    let response = EndTxnResponse {
        throttle_time_ms: 0,
        error_code: code(context, call.key, error),
        producer_id: producer_id.0,
        producer_epoch,
    };
    context.encode(&call, |w, version| response.encode(w, version))
}
