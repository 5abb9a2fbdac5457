//! TxnOffsetCommit: key 28, versions 0 to 6.
//!
//! Like OffsetCommit, but the offsets take effect only when the transaction commits. Until then,
//! clients that require stable offsets are told to retry.
//!
//! Needs Write on the transactional id, and Read on the group and on each topic.
//!
//! Version notes: 3: member identity (KIP-447). 5: the group's partition joins the transaction
//! implicitly (KIP-890). 6: topics by id; GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319).

use ottla_coordinator::{CommitOffsets, Response, Transactional};
use ottla_machine::{Now, ProducerId};
use ottla_protocol::messages::TxnOffsetCommitRequest;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::transaction_requests::transaction_version;
use crate::api::groups::group_requests::{identity, write_deadline};
use crate::api::groups::offset_commit::{known_commits, submit_commit, topic_results};
use crate::api::{Access, Api, ApiOutcome, access, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::Operation;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::TxnOffsetCommit,
    advertised: 0,
    first: 0,
    last: 6,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_LOAD_IN_PROGRESS: i16 = 2;
const FIRST_WITH_ABORTABLE: i16 = 4;
const FIRST_THAT_JOINS: i16 = 5;
const FIRST_WITH_MEMBER_EPOCHS: i16 = 6;
const FIRST_WITH_TOPIC_IDS: i16 = 6;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version) = (call.body.clone(), call.version);
    let request = TxnOffsetCommitRequest::decode(&mut Reader::of_request(&body), version)?;
    let (guard, audit) = (context.guard(&call), &mut context.audit);
    let permit = guard
        .transaction(audit, Operation::Write, &request.transactional_id)
        .and_then(|_| guard.group(audit, Operation::Read, &request.group_id));
    if let Err(error) = permit {
        return access::reject(context, &call, error).map(ApiOutcome::Now);
    }
    let until = write_deadline(context, now);
    let pending = context.pending.open(call, Some(until));
    let topics: Vec<_> = request.topics.into_iter().map(plain).collect();
    let commits = known_commits(context, &guard, &topics, version >= FIRST_WITH_TOPIC_IDS);
    let transactional = Transactional {
        id: (*request.transactional_id).into(),
        verify_only: transaction_version(context, version, FIRST_THAT_JOINS) < 2,
    };
    let producer = (ProducerId(request.producer_id), request.producer_epoch);
    let commit = CommitOffsets {
        identity: identity(
            &request.group_id,
            request.generation_id_or_member_epoch,
            &request.member_id,
            request.group_instance_id.as_ref(),
        ),
        knows_group_not_found: version >= FIRST_WITH_MEMBER_EPOCHS,
        retention_ms: -1,
        commits,
        transaction: Some((transactional, producer)),
    };
    submit_commit(context, pending, guard, permit, commit);
    Ok(when_complete(context, now, pending))
}

/// Converts a topic to its OffsetCommit form.
fn plain(topic: TxnOffsetCommitRequestTopic<'_>) -> OffsetCommitRequestTopic<'_> {
    let partitions = topic.partitions.into_iter();
    OffsetCommitRequestTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: partitions
            .map(|partition| OffsetCommitRequestPartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                committed_metadata: partition.committed_metadata,
            })
            .collect(),
    }
}

/// Translates an error of the transaction coordinator or of the group's partition into one that a
/// client of this version handles for an offset commit.
fn commit_error(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        // The client retries COORDINATOR_LOAD_IN_PROGRESS without looking up the coordinator.
        ErrorCode::NetworkException | ErrorCode::CoordinatorLoadInProgress => {
            match version >= FIRST_WITH_LOAD_IN_PROGRESS {
                true => ErrorCode::CoordinatorLoadInProgress,
                false => ErrorCode::CoordinatorNotAvailable,
            }
        }
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        // Kafka passes this on, but it is fatal for some clients of these versions, like aiokafka.
        ErrorCode::ConcurrentTransactions if version < FIRST_THAT_JOINS => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::TransactionAbortable if version < FIRST_WITH_ABORTABLE => {
            ErrorCode::InvalidTxnState
        }
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        error => error,
    }
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let (call, mut results) = (pending.call, pending.results);
    let (body, version) = (call.body.clone(), call.version);
    if let Some(Some(PartResult::Shard(ottla_shard::Answer::Group(Response::Refused(error))))) =
        results.first_mut()
    {
        *error = commit_error(*error, version);
    }
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = TxnOffsetCommitRequest::decode(&mut Reader::of_request(&body), version)
    else {
        return Reply::Close;
    };
    let topics = request.topics.into_iter().map(plain).collect();
    let by_id = version >= FIRST_WITH_TOPIC_IDS;
    let Some(topics) = topic_results(context, call.key, topics, by_id, false, results) else {
        return Reply::Close;
    };
    let topics = topics
        .into_iter()
        .map(|topic| TxnOffsetCommitResponseTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .into_iter()
                .map(|partition| TxnOffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: partition.error_code,
                })
                .collect(),
        });
    let response = TxnOffsetCommitResponse {
        topics: topics.collect(),
        ..TxnOffsetCommitResponse::default()
    };
    context.encode(&call, |w, version| response.encode(w, version))
}
