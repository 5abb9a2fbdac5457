//! DescribeTransactions: key 65, version 0.
//!
//! Sends one coordinator query per transactional id.

use ottla_coordinator::transaction::{Request, Response, Transaction};
use ottla_machine::Now;
use ottla_protocol::messages::DescribeTransactionsRequest;
use ottla_protocol::messages::describe_transactions_response::{
    DescribeTransactionsResponse, TopicData, TransactionState,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::coordinate::code;
use super::transact::{ask, heard, patience, refused};
use super::{Api, Outcome, when_complete};
use crate::connection::Reply;
use crate::pending_request::{Call, PendingRequest};
use crate::request_context::{Answer, RequestContext};

pub(super) const API: Api = Api {
    key: ApiKey::DescribeTransactions,
    advertised: 0,
    first: 0,
    last: 0,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: Call) -> Result<Outcome, DecodeError> {
    let body = call.body.clone();
    let request =
        DescribeTransactionsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let pending = context.pending.open(call, Some(patience(now)));
    for id in &request.transactional_ids {
        match id.is_empty() {
            true => context
                .pending
                .settle(pending, refused(ErrorCode::InvalidRequest)),
            false => ask(context, pending, id, Request::Describe((**id).into())),
        }
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<Answer>) -> Reply {
    let PendingRequest { call, answers, .. } = pending;
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = DescribeTransactionsRequest::decode(&mut Reader::of_request(&body), version)
    else {
        return Reply::Close;
    };
    let mut response = DescribeTransactionsResponse::default();
    for (transactional_id, answer) in request.transactional_ids.into_iter().zip(answers) {
        let said = match heard(answer) {
            Response::Described(transaction) => say(&transaction),
            Response::Refused(error) => TransactionState {
                error_code: code(context, call.key, error),
                ..TransactionState::default()
            },
            _ => return Reply::Close,
        };
        response.transaction_states.push(TransactionState {
            transactional_id,
            ..said
        });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

fn say(transaction: &Transaction) -> TransactionState<'static> {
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
