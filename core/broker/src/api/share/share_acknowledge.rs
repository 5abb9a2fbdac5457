//! ShareAcknowledge: key 79, versions 1 and 2.
//!
//! Acknowledges records within a share session, and responds when the share coordinator has
//! committed the change. A partition's acknowledgements succeed or fail together. Epoch -1 then
//! closes the session, which releases the member's other records.
//!
//! Needs Read on the group and on each topic.
//!
//! Version notes: 2: renewal of locks (KIP-1222).

use ottla_machine::Now;
use ottla_protocol::messages::ShareAcknowledgeRequest;
use ottla_protocol::messages::share_acknowledge_response::{
    NodeEndpoint, PartitionData, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use ottla_protocol::{ApiKey, DecodeError, Reader};
use ottla_shard::PartitionId;

use super::share_requests::{
    ErrorReport, PartitionAccess, WireAcknowledgements, detach, identify, submit,
};
use crate::api::{Access, Api, ApiOutcome, never};
use crate::network::connection::Reply;
use crate::request::pending_request::ApiCall;
use crate::share::{Failure, ShareRequest};
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::ShareAcknowledge,
    advertised: 1,
    first: 1,
    last: 2,
    access: Access::PerResource,
    start,
    finish: never,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let request =
        ShareAcknowledgeRequest::decode(&mut Reader::of_request(&call.body), call.version)?;
    Ok(match begin(context, now, &call, &request) {
        Ok(()) => ApiOutcome::Parked,
        Err(failure) => ApiOutcome::Now(reject(context, &call, failure)),
    })
}

fn begin(
    context: &mut RequestContext,
    now: Now,
    call: &ApiCall,
    request: &ShareAcknowledgeRequest<'_>,
) -> Result<(), Failure> {
    let (group, member) = (request.group_id.as_deref(), request.member_id.as_deref());
    let member = identify(context, now, call, group, member)?;
    let epoch = request.share_session_epoch;
    context.shares.sessions.resume(&member, epoch)?;
    let mut batches = WireAcknowledgements::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let (topic_id, index) = (topic.topic_id, partition.partition_index);
            let wire = partition.acknowledgement_batches.iter();
            let wire = wire.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            (batches.entry(PartitionId { topic_id, index }).or_default()).extend(wire);
        }
    }
    let mut access = PartitionAccess::new(context, call);
    let pending = detach(context, call, member);
    submit(
        context,
        now,
        pending,
        (batches, request.is_renew_ack),
        epoch,
        &mut access,
    );
    Ok(())
}

fn reject(context: &mut RequestContext, call: &ApiCall, failure: Failure) -> Reply {
    context.counters.error(call.key, failure.code);
    let response = ShareAcknowledgeResponse {
        error_code: failure.code.code(),
        error_message: failure.message.map(Into::into),
        ..ShareAcknowledgeResponse::default()
    };
    context.encode(call, |w, version| response.encode(w, version))
}

/// Builds the response to a completed request.
pub(super) fn respond(context: &mut RequestContext, request: ShareRequest) -> Reply {
    let call = &request.call;
    let mut response = ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: (context.shares)
            .lock_duration_ms(&context.image, &request.member.group),
        ..ShareAcknowledgeResponse::default()
    };
    let leaders = Vec::new();
    let mut errors = ErrorReport {
        context,
        call,
        leaders,
    };
    for (id, result) in request.acknowledged {
        let mut entry = PartitionData {
            partition_index: id.index,
            ..PartitionData::default()
        };
        if let Err(failure) = result {
            let leader = &mut entry.current_leader;
            let leader = (&mut leader.leader_id, &mut leader.leader_epoch);
            (entry.error_code, entry.error_message) = errors.add(id, failure, leader);
        }
        match response.responses.last_mut() {
            Some(topic) if topic.topic_id == id.topic_id => topic.partitions.push(entry),
            _ => response.responses.push(ShareAcknowledgeTopicResponse {
                topic_id: id.topic_id,
                partitions: vec![entry],
            }),
        }
    }
    let endpoints = errors.leaders.into_iter().map(|node| NodeEndpoint {
        node_id: node.id,
        host: node.host.into(),
        port: node.port,
        rack: node.rack.map(Into::into),
    });
    response.node_endpoints = endpoints.collect();
    context.encode(call, |w, version| response.encode(w, version))
}
