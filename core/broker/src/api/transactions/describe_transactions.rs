//! DescribeTransactions: key 65, version 0.
//!
//! Sends one coordinator query per transactional id.
//!
//! Needs Describe on each id, and omits the topics that the caller may not describe.

use ottla_coordinator::transaction::{Request, Response, Transaction};
use ottla_machine::Now;
use ottla_protocol::messages::DescribeTransactionsRequest;
use ottla_protocol::messages::describe_transactions_response::{
    DescribeTransactionsResponse, TopicData, TransactionState,
};
use ottla_protocol::{ApiKey, DecodeError, Reader};

use super::transaction_requests::{authorize, coordinator_response, submit, write_deadline};
use crate::api::groups::group_requests::code;
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeTransactions,
    advertised: 0,
    first: 0,
    last: 0,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request =
        DescribeTransactionsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let pending = context
        .pending
        .open(call.clone(), Some(write_deadline(now)));
    for id in &request.transactional_ids {
        let permit = authorize(context, &call, Operation::Describe, id);
        submit(context, pending, permit, Request::Describe((**id).into()));
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = DescribeTransactionsRequest::decode(&mut Reader::of_request(&body), version)
    else {
        return Reply::Close;
    };
    let guard = context.guard(&call);
    let mut response = DescribeTransactionsResponse::default();
    for (transactional_id, outcome) in request.transactional_ids.into_iter().zip(results) {
        let mut entry = match coordinator_response(outcome) {
            Response::Described(transaction) => build_response(&transaction),
            Response::Refused(error) => TransactionState {
                error_code: code(context, call.key, error),
                ..TransactionState::default()
            },
            _ => return Reply::Close,
        };
        entry
            .topics
            .retain(|it| guard.allows(Operation::Describe, Resource::Topic(&it.topic)));
        response.transaction_states.push(TransactionState {
            transactional_id,
            ..entry
        });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

fn build_response(transaction: &Transaction) -> TransactionState<'static> {
    let topics = transaction.partitions.iter();
    let topics = topics.map(|(topic, partitions)| TopicData {
        topic: topic.to_string().into(),
        partitions: partitions.iter().copied().collect(),
    });
    TransactionState {
        transaction_state: transaction.status.name().into(),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started_ms,
        producer_id: transaction.producer_id.0,
        producer_epoch: transaction.epoch,
        topics: topics.collect(),
        ..TransactionState::default()
    }
}
