//! WriteTxnMarkers: key 27, versions 1 to 2.
//!
//! A coordinator writes a transaction's outcome to its partitions, or an operator aborts a hanging
//! transaction (`kafka-transactions abort`). The response is sent once every in-sync replica has
//! the markers.
//!
//! Below `transaction.version` 2 a partition cannot tell a late marker from one for the producer's
//! next transaction. So a request is dropped if its sender has given up on it, which shows in two
//! ways: the sender has closed the connection, or has sent markers on a newer one.
//!
//! Needs ClusterAction, or Alter on the cluster.
//!
//! Version notes: 2: the `transaction.version` of the decision.

use ottla_machine::{NodeId, Now, ProducerId, plant};
use ottla_protocol::messages::WriteTxnMarkersRequest;
use ottla_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::{EndTransaction, ShardCommand};

use super::group_requests::code;
use super::{Access, Api, ApiOutcome, refused, when_complete};
use crate::auth::{Operation, Resource};
use crate::cluster;
use crate::connection::Reply;
use crate::limits;
use crate::pending_request::{ApiCall, PendingRequest};
use crate::request_context::{PartResult, RequestContext};

pub(super) const API: Api = Api {
    key: ApiKey::WriteTxnMarkers,
    advertised: 1,
    first: 1,
    last: 2,
    access: Access::Request(authorize),
    start,
    finish,
};

fn authorize(context: &mut RequestContext, call: &ApiCall) -> Result<(), ErrorCode> {
    match context
        .guard(call)
        .allows(Operation::Alter, Resource::Cluster)
    {
        true => Ok(()),
        false => context.authorize(call, Operation::ClusterAction, Resource::Cluster),
    }
}

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version) = (call.body.clone(), call.version);
    let request = WriteTxnMarkersRequest::decode(&mut Reader::of_request(&body), version)?;
    if is_superseded(context, &call) {
        let text = format!(
            "dropped a late WriteTxnMarkers request from {}: that broker has since sent markers on \
             a newer connection",
            context.client(&call)
        );
        context.warn_throttled(now, "late transaction markers", text);
        return Ok(ApiOutcome::Now(Reply::Close));
    }
    let deadline = now.mono.after_ms(limits::MARKER_REPLICATION_TIMEOUT_MS);
    let pending = context.pending.open(call, Some(deadline));
    for marker in &request.markers {
        let end = EndTransaction {
            producer_id: ProducerId(marker.producer_id),
            producer_epoch: marker.producer_epoch,
            commit: marker.transaction_result,
            coordinator_epoch: marker.coordinator_epoch,
            version: marker.transaction_version.into(),
        };
        for topic in &marker.topics {
            for index in &topic.partition_indexes {
                match cluster::find_by_name(&context.image, &topic.name, *index) {
                    Ok(partition) => {
                        let ticket = context.pending.expect(pending);
                        let end = ShardCommand::EndTransaction(ticket, partition, end);
                        context.shard_commands.push_back(end);
                    }
                    Err(error) => context.pending.settle(pending, refused(error, None)),
                }
            }
        }
    }
    Ok(when_complete(context, now, pending))
}

/// Whether a frame is a WriteTxnMarkers request.
pub(crate) fn is_request(frame: &[u8]) -> bool {
    let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
    key.and_then(ApiKey::from_i16) == Some(API.key)
}

/// Whether the broker that sent this request has sent markers on a newer connection. A broker uses
/// one connection for markers at a time, and resends whatever was in flight when it replaces it.
fn is_superseded(context: &mut RequestContext, call: &ApiCall) -> bool {
    plant!(context.switch, "late-marker-applied" => return false);
    let Some(conn) = call.reply_to.conn() else {
        return false;
    };
    let connection = context.connections.get(conn);
    let sender = connection.and_then(|it| broker_of(&it.client_id));
    let Some(sender) = sender.filter(|id| context.image.broker(*id).is_some()) else {
        return false;
    };
    // The driver numbers accepted connections in ascending order.
    let newest = context.calls.marker_senders.entry(sender).or_insert(conn);
    *newest = conn.max(*newest);
    conn < *newest
}

/// The broker that sends markers under this client id, in Ottla's or Kafka's spelling.
fn broker_of(client_id: &str) -> Option<NodeId> {
    let id = client_id.strip_prefix("broker-")?;
    let id = id.strip_suffix("-txn-marker-sender").unwrap_or(id);
    id.parse().ok().map(NodeId)
}

/// Maps an error to one that a transaction coordinator retries. Kafka's coordinator gives up on a
/// group coordinator's errors, and the transaction would never complete.
fn coordinator_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
        ErrorCode::UnknownTopicId => ErrorCode::UnknownTopicOrPartition,
        error => error,
    }
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = WriteTxnMarkersRequest::decode(&mut Reader::of_request(&body), version)
    else {
        return Reply::Close;
    };
    let mut results = results.into_iter();
    let mut response = WriteTxnMarkersResponse::default();
    for marker in request.markers {
        let mut result = WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics: Vec::with_capacity(marker.topics.len()),
        };
        for topic in marker.topics {
            let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
            for partition_index in topic.partition_indexes {
                let error = match results.next().flatten() {
                    Some(PartResult::Shard(ottla_shard::Answer::Appended(_))) => ErrorCode::None,
                    Some(PartResult::Shard(ottla_shard::Answer::Refused(refused))) => {
                        coordinator_error(refused.error)
                    }
                    _ => ErrorCode::RequestTimedOut,
                };
                partitions.push(WritableTxnMarkerPartitionResult {
                    partition_index,
                    error_code: code(context, call.key, error),
                });
            }
            result.topics.push(WritableTxnMarkerTopicResult {
                name: topic.name,
                partitions,
            });
        }
        response.markers.push(result);
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
