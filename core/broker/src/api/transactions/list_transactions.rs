//! ListTransactions: key 66, versions 0 to 2.
//!
//! Queries every coordinator on this node.
//!
//! Lists the transactional ids that the caller may describe.
//!
//! Version notes: 1: a filter by duration. 2: a filter by a pattern for the transactional id.

use std::sync::Arc;

use ottla_coordinator::transaction::{Request, Response, TransactionFilter, TransactionStatus};
use ottla_machine::{Now, ProducerId};
use ottla_protocol::messages::ListTransactionsRequest;
use ottla_protocol::messages::list_transactions_response::{
    ListTransactionsResponse, TransactionState,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::PartitionId;

use super::transaction_requests::{
    coordinator_response, refused, submit_to_partition, write_deadline,
};
use crate::api::groups::group_requests::code;
use crate::api::internal_topics::TRANSACTIONS_TOPIC;
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::ListTransactions,
    advertised: 0,
    first: 0,
    last: 2,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = ListTransactionsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let pending = context.pending.open(call, Some(write_deadline(now)));
    if pattern(&request).is_err() {
        context
            .pending
            .settle(pending, refused(ErrorCode::InvalidRegularExpression));
        return Ok(when_complete(context, now, pending));
    }
    let states = request.state_filters.iter().map(|it| it.to_string());
    let producers = request.producer_id_filters.iter().copied().map(ProducerId);
    let filter = TransactionFilter {
        states: states.collect(),
        producers: producers.collect(),
        duration_ms: request.duration_filter,
    };
    let topic = context
        .image
        .topic_named(TRANSACTIONS_TOPIC)
        .map(Arc::clone);
    for index in 0..topic
        .as_ref()
        .map_or(0, |topic| topic.partitions.len() as i32)
    {
        let topic_id = topic.as_ref().map(|it| it.id).unwrap_or_default();
        let partition = PartitionId { topic_id, index };
        submit_to_partition(context, pending, partition, Request::List(filter.clone()));
    }
    Ok(when_complete(context, now, pending))
}

/// Compiles the pattern, which must match the entire transactional id.
fn pattern(request: &ListTransactionsRequest<'_>) -> Result<Option<regex_lite::Regex>, ()> {
    let pattern = request.transactional_id_pattern.as_deref();
    let Some(pattern) = pattern.filter(|it| !it.is_empty()) else {
        return Ok(None);
    };
    let whole = regex_lite::Regex::new(&format!("^(?:{pattern})$"));
    whole.map(Some).map_err(drop)
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = ListTransactionsRequest::decode(&mut Reader::of_request(&body), version)
    else {
        return Reply::Close;
    };
    let fits = pattern(&request).unwrap_or_default();
    let guard = context.guard(&call);
    let is_visible = |id: &str| guard.allows(Operation::Describe, Resource::TransactionalId(id));
    let mut response = ListTransactionsResponse::default();
    for outcome in results {
        match coordinator_response(outcome) {
            Response::Listed(all) => {
                let all = all.into_iter().filter(|(id, _)| is_visible(id));
                let all = all.filter(|(id, _)| fits.as_ref().is_none_or(|it| it.is_match(id)));
                let all = all.map(|(id, transaction)| TransactionState {
                    transactional_id: id.to_string().into(),
                    producer_id: transaction.producer_id.0,
                    transaction_state: transaction.status.name().into(),
                });
                response.transaction_states.extend(all);
            }
            // This node does not coordinate that partition.
            Response::Refused(ErrorCode::NotCoordinator) => {}
            Response::Refused(error) => {
                response.error_code = code(context, call.key, error);
                response.transaction_states.clear();
                break;
            }
            _ => return Reply::Close,
        }
    }
    let is_known = |name: &str| {
        TransactionStatus::ALL
            .iter()
            .any(|status| status.name() == name)
    };
    let unknown = request.state_filters.into_iter().filter(|it| !is_known(it));
    response.unknown_state_filters = unknown.collect();
    context.encode(&call, |w, version| response.encode(w, version))
}
