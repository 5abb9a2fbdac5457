//! Turns the calls of this node's partitions ([`ottla_shard::PartitionCall`]) into requests to the
//! broker that can serve them. A request to this node goes through the same API code, without a
//! connection.

pub(crate) mod markers;

use ottla_machine::{Now, Part, Parts};
use ottla_protocol::messages::{AddPartitionsToTxnResponse, ResponseHeader};
use ottla_protocol::{ErrorCode, Reader};
use ottla_shard::{AddPartition, CallId, PartitionCall, ShardCommand};

use super::share::{dead_letters, share_state};
use super::transactions::transaction_requests;
use crate::network::connection::Reply;
use crate::peers::partition_requests::PartitionRequest;
use crate::request::pending_request::RequestId;
use crate::state::calls::{CallPurpose, local_version};
use crate::state::request_context::RequestContext;

/// Starts a call of the shard.
pub(crate) fn on_call(context: &mut RequestContext, now: Now, id: CallId, call: PartitionCall) {
    match call {
        PartitionCall::WriteMarkers(decided) => markers::write(context, now, id, decided),
        PartitionCall::AddPartition(add) => verify(context, now, id, add),
        PartitionCall::ShareState(call) => share_state::submit_call(context, now, id, call),
    }
}

/// Queries the transaction coordinator about a partition. There is no retry here: the producer
/// retries.
fn verify(context: &mut RequestContext, now: Now, id: CallId, add: AddPartition) {
    let Some(coordinator) =
        transaction_requests::coordinator(&context.image, &add.transactional_id)
    else {
        let result = Err(ErrorCode::CoordinatorNotAvailable);
        return context
            .shard_commands
            .push_back(ShardCommand::Called(id, result));
    };
    let (purpose, request) = (
        CallPurpose::Verification(id),
        PartitionRequest::AddPartition(add),
    );
    match coordinator == context.config.node_id {
        true => context.calls.submit(now.mono, purpose, &request),
        false => context.calls.send(coordinator, purpose, request),
    }
}

/// Handles the responses to this node's requests to itself.
pub(crate) fn handle_local_responses(context: &mut RequestContext, now: Now) {
    while let Some((id, reply)) = context.calls.local_responses.pop_front() {
        let Reply::Parts(Parts(parts)) = reply else {
            unreachable!("a node's request to itself is well formed");
        };
        let [Part::Bytes(frame)] = &parts[..] else {
            unreachable!("a response without records has one part");
        };
        let key = context.calls.in_flight[&id].key();
        let version = local_version(key);
        let mut reader = Reader::new(frame);
        let header = reader.i32().and_then(|_| {
            ResponseHeader::decode(&mut reader, key.response_header_version(version))
        });
        header.expect("a node can decode its own response");
        on_response(context, now, id, Some((version, reader.rest())));
    }
}

/// Handles the version and body of a response, or `None` if the request has failed.
pub(crate) fn on_response(
    context: &mut RequestContext,
    now: Now,
    id: RequestId,
    response: Option<(i16, &[u8])>,
) {
    let purpose = context.calls.in_flight.remove(&id);
    match purpose.expect("a request ends once") {
        CallPurpose::Markers(leader, decisions) => {
            markers::on_response(context, now, leader, &decisions, response);
        }
        CallPurpose::ShareState(node, key, operations) => {
            share_state::on_response(context, now, (node, key), &operations, response);
        }
        CallPurpose::DeadLetters(source, next) => {
            dead_letters::on_response(context, now, (source, next), response);
        }
        CallPurpose::Verification(call) => {
            let error = verification_error(response);
            let result = match error {
                ErrorCode::None => Ok(()),
                error => Err(error),
            };
            context
                .shard_commands
                .push_back(ShardCommand::Called(call, result));
        }
    }
}

/// The coordinator's error as it is. Produce and TxnOffsetCommit each translate it for their
/// clients.
fn verification_error(response: Option<(i16, &[u8])>) -> ErrorCode {
    let Some((version, body)) = response else {
        return ErrorCode::NetworkException;
    };
    let Ok(response) = AddPartitionsToTxnResponse::decode(&mut Reader::new(body), version) else {
        return ErrorCode::NetworkException;
    };
    let topics = response.results_by_transaction.iter();
    let topics = topics.flat_map(|it| &it.topic_results);
    let mut partitions = topics.flat_map(|it| &it.results_by_partition);
    let code = match response.error_code {
        0 => partitions.next().map(|it| it.partition_error_code),
        code => Some(code),
    };
    match code.and_then(ErrorCode::from_code) {
        // This is about the broker's own permissions, not the producer's.
        Some(ErrorCode::ClusterAuthorizationFailed) => ErrorCode::InvalidTxnState,
        Some(error) => error,
        None => ErrorCode::UnknownServerError,
    }
}
