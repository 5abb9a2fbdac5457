//! AddOffsetsToTxn: key 25, versions 0 to 4.
//!
//! Adds a group's `__consumer_offsets` partition to a transaction that will commit its offsets.
//!
//! Needs Write on the transactional id, and Read on the group.
//!
//! Version notes: 2: PRODUCER_FENCED. 4: TRANSACTION_ABORTABLE.

use ottla_controller::internal_topic;
use ottla_coordinator::partition_of;
use ottla_coordinator::transaction::{Request, Response};
use ottla_machine::{Now, ProducerId};
use ottla_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::transaction_requests::{
    authorize, coordinator_response, fenced, only, submit, transaction_version, write_deadline,
};
use crate::api::groups::find_coordinator;
use crate::api::groups::group_requests::code;
use crate::api::internal_topics::GROUPS_TOPIC;
use crate::api::{Access, Api, ApiOutcome, access, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::AddOffsetsToTxn,
    advertised: 0,
    first: 0,
    last: 4,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_FENCED: i16 = 2;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version) = (call.body.clone(), call.version);
    let request = AddOffsetsToTxnRequest::decode(&mut Reader::of_request(&body), version)?;
    let (id, group) = (
        &request.transactional_id,
        Resource::Group(&request.group_id),
    );
    let permit = authorize(context, &call, Operation::Write, id).and_then(|permit| {
        context
            .authorize(&call, Operation::Read, group)
            .and(Ok(permit))
    });
    if let Err(error) = permit {
        return access::reject(context, &call, error).map(ApiOutcome::Now);
    }
    // Clients look up the group coordinator only afterwards, which creates `__consumer_offsets`,
    // and some give up on an error here. Until the topic exists, its partition count comes from the
    // configuration.
    let partitions = match find_coordinator::topic(context, now, GROUPS_TOPIC, &call) {
        Some(topic) => topic.partitions.len() as i32,
        None => internal_topic(GROUPS_TOPIC, &context.config.statics).map_or(1, |it| it.partitions),
    };
    let pending = context.pending.open(call, Some(write_deadline(now)));
    let add = Request::AddPartitions {
        id: (**id).into(),
        producer: (ProducerId(request.producer_id), request.producer_epoch),
        partitions: only(GROUPS_TOPIC, partition_of(&request.group_id, partitions)),
        version: transaction_version(context, version, i16::MAX),
    };
    submit(context, pending, permit, add);
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let error = match coordinator_response(results.into_iter().next().flatten()) {
        Response::Added => ErrorCode::None,
        Response::Refused(error) => fenced(error, call.version >= FIRST_WITH_FENCED),
        _ => return Reply::Close,
    };
    let response = AddOffsetsToTxnResponse {
        throttle_time_ms: 0,
        error_code: code(context, call.key, error),
    };
    context.encode(&call, |w, version| response.encode(w, version))
}
