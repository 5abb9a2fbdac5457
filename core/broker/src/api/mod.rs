//! The APIs, one per file. A request arrives as a [`ApiCall`]. Its API responds immediately, or
//! opens a pending request (or a fetch) and responds when that completes.
//!
//! To add an API, add its message specs to the protocol crate, write its file here, and list it in
//! the modules and in [`TABLE`]. `tests/authorization` fails until it covers the new API.

pub(crate) mod access;
pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod alter_client_quotas;
pub(crate) mod alter_configs;
pub(crate) mod alter_partition_reassignments;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod alter_share_group_offsets;
pub(crate) mod alter_user_scram_credentials;
pub(crate) mod api_versions;
pub(crate) mod auto_create;
pub(crate) mod config_changes;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod controller_apis;
pub(crate) mod create_acls;
pub(crate) mod create_delegation_token;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod dead_letters;
pub(crate) mod delete_acls;
pub(crate) mod delete_groups;
pub(crate) mod delete_records;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod delete_topics;
pub(crate) mod describe_acls;
pub(crate) mod describe_client_quotas;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_delegation_token;
pub(crate) mod describe_groups;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_producers;
pub(crate) mod describe_quorum;
pub(crate) mod describe_share_group_offsets;
pub(crate) mod describe_topic_partitions;
pub(crate) mod describe_transactions;
pub(crate) mod describe_user_scram_credentials;
pub(crate) mod elect_leaders;
pub(crate) mod end_txn;
pub(crate) mod envelope;
pub(crate) mod expire_delegation_token;
pub(crate) mod fetch;
pub(crate) mod find_coordinator;
pub(crate) mod forwarded;
pub(crate) mod group_features;
pub(crate) mod group_requests;
pub(crate) mod heartbeat;
pub(crate) mod incremental_alter_configs;
pub(crate) mod init_producer_id;
mod internal_topics;
pub(crate) mod join_group;
pub(crate) mod late_requests;
pub(crate) mod leave_group;
pub(crate) mod list_config_resources;
pub(crate) mod list_groups;
pub(crate) mod list_offsets;
pub(crate) mod list_partition_reassignments;
pub(crate) mod list_transactions;
pub(crate) mod logger_configs;
pub(crate) mod metadata;
pub(crate) mod mutation_quota;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod partition_calls;
pub(crate) mod produce;
pub(crate) mod raft;
pub(crate) mod rejections;
mod renew_delegation_token;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
pub(crate) mod security_requests;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
pub(crate) mod share_group_requests;
pub(crate) mod share_group_state;
pub(crate) mod share_progress;
pub(crate) mod share_requests;
pub(crate) mod share_state;
pub(crate) mod store_changes;
pub(crate) mod streams_group_describe;
pub(crate) mod streams_group_heartbeat;
pub(crate) mod sync_group;
pub(crate) mod token_requests;
pub(crate) mod transaction_requests;
pub(crate) mod txn_offset_commit;
pub(crate) mod unregister_broker;
pub(crate) mod update_features;
pub(crate) mod write_txn_markers;

use ottla_controller::ApiError;
use ottla_machine::{LeaderEpoch, Now, Offset, Ticket};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode};
use ottla_shard::{Isolation, PartitionId, Query, Refused, ShardCommand};

use self::access::Access;
use crate::auth::{Guard, Operation, Resource};
use crate::connection::Reply;
use crate::pending_request::{ApiCall, PendingRequest};
use crate::request_context::{PartResult, RequestContext};
use crate::waiter::Waiter;

/// The outcome of starting a request.
#[derive(Debug)]
pub(crate) enum ApiOutcome {
    /// The request is complete.
    Now(Reply),
    /// The request waits for results.
    Later(Waiter),
    /// The request waits, and is not cancelled if the connection closes.
    Parked,
}

/// The state of a request after one of its stages.
pub(crate) enum Resumed {
    /// It waits for its next stage.
    Waiting(Waiter),
    /// It has all its results.
    Complete(PendingRequest<PartResult>),
}

/// One API.
pub(crate) struct Api {
    /// The API key.
    key: ApiKey,
    /// The first version that is advertised.
    advertised: i16,
    /// The first version that is served.
    first: i16,
    /// The last version that is advertised and served.
    last: i16,
    /// The permission that a request needs.
    access: Access,
    /// Starts a request.
    start: fn(&mut RequestContext, Now, ApiCall) -> Result<ApiOutcome, DecodeError>,
    /// Builds the response to a pending request that has completed or timed out.
    finish: fn(&mut RequestContext, Now, PendingRequest<PartResult>) -> Reply,
}

/// The APIs of the client listeners.
static TABLE: &[Api] = &[
    produce::API,
    fetch::API,
    list_offsets::API,
    metadata::API,
    offset_commit::API,
    offset_fetch::API,
    find_coordinator::API,
    join_group::API,
    heartbeat::API,
    leave_group::API,
    sync_group::API,
    streams_group_heartbeat::API,
    streams_group_describe::API,
    describe_groups::API,
    list_groups::API,
    sasl_handshake::API,
    api_versions::API,
    create_topics::API,
    delete_topics::API,
    delete_records::API,
    init_producer_id::API,
    offset_for_leader_epoch::API,
    add_partitions_to_txn::API,
    add_offsets_to_txn::API,
    end_txn::API,
    write_txn_markers::API,
    txn_offset_commit::API,
    describe_acls::API,
    create_acls::API,
    delete_acls::API,
    describe_configs::API,
    alter_configs::API,
    alter_replica_log_dirs::API,
    describe_log_dirs::API,
    sasl_authenticate::API,
    create_partitions::API,
    create_delegation_token::API,
    renew_delegation_token::API,
    expire_delegation_token::API,
    describe_delegation_token::API,
    delete_groups::API,
    elect_leaders::API,
    incremental_alter_configs::API,
    alter_partition_reassignments::API,
    list_partition_reassignments::API,
    offset_delete::API,
    describe_client_quotas::API,
    alter_client_quotas::API,
    describe_user_scram_credentials::API,
    alter_user_scram_credentials::API,
    describe_quorum::API,
    update_features::API,
    describe_cluster::API,
    describe_producers::API,
    unregister_broker::API,
    describe_transactions::API,
    list_transactions::API,
    consumer_group_heartbeat::API,
    consumer_group_describe::API,
    list_config_resources::API,
    describe_topic_partitions::API,
    share_group_heartbeat::API,
    share_group_describe::API,
    share_fetch::API,
    share_acknowledge::API,
    raft::ADD_RAFT_VOTER,
    raft::REMOVE_RAFT_VOTER,
    share_group_state::INITIALIZE,
    share_group_state::READ,
    share_group_state::WRITE,
    share_group_state::DELETE,
    share_group_state::READ_SUMMARY,
    describe_share_group_offsets::API,
    alter_share_group_offsets::API,
    delete_share_group_offsets::API,
];

/// The APIs of the controller listener: the quorum's, those of other nodes, and admin requests.
static OF_CONTROLLER: &[Api] = &[
    raft::FETCH,
    sasl_handshake::API,
    sasl_authenticate::API,
    api_versions::API,
    create_topics::API,
    delete_topics::API,
    describe_acls::API,
    create_acls::API,
    delete_acls::API,
    describe_configs::API,
    alter_configs::API,
    create_partitions::API,
    create_delegation_token::API,
    renew_delegation_token::API,
    expire_delegation_token::API,
    elect_leaders::API,
    incremental_alter_configs::API,
    alter_partition_reassignments::API,
    list_partition_reassignments::API,
    alter_client_quotas::API,
    alter_user_scram_credentials::API,
    raft::VOTE,
    raft::BEGIN_QUORUM_EPOCH,
    raft::END_QUORUM_EPOCH,
    describe_quorum::API,
    describe_cluster::API,
    controller_apis::ALTER_PARTITION,
    update_features::API,
    envelope::API,
    raft::FETCH_SNAPSHOT,
    controller_apis::BROKER_REGISTRATION,
    controller_apis::BROKER_HEARTBEAT,
    unregister_broker::API,
    controller_apis::ALLOCATE_PRODUCER_IDS,
    controller_apis::CONTROLLER_REGISTRATION,
    controller_apis::ASSIGN_REPLICAS_TO_DIRS,
    raft::ADD_RAFT_VOTER,
    raft::REMOVE_RAFT_VOTER,
    raft::UPDATE_RAFT_VOTER,
];

/// The APIs of a listener.
fn table(of_controller: bool) -> &'static [Api] {
    if of_controller { OF_CONTROLLER } else { TABLE }
}

fn find(key: ApiKey, of_controller: bool) -> Option<&'static Api> {
    table(of_controller).iter().find(|api| api.key == key)
}

/// The first and last advertised version of an API.
fn advertised(api: &Api) -> (i16, i16) {
    (api.advertised, api.last)
}

/// Whether this version of an API is served. ApiVersions responds to every version, if only with an
/// error.
pub(crate) fn serves(key: ApiKey, version: i16, of_controller: bool) -> bool {
    let known = |api: &Api| (api.first..=api.last).contains(&version);
    key == ApiKey::ApiVersions || find(key, of_controller).is_some_and(known)
}

/// The API key of a request that may run concurrently with earlier ones of that key on its
/// connection: Produce, OffsetCommit and WriteShareGroupState. Run one at a time, each would wait
/// for its own sync, and a consumer that commits every record would delay its heartbeats.
pub(crate) fn overlaps(frame: &[u8]) -> Option<i16> {
    let kind = i16::from_be_bytes(*frame.first_chunk()?);
    let may = [
        ApiKey::Produce,
        ApiKey::OffsetCommit,
        ApiKey::WriteShareGroupState,
    ]
    .map(ApiKey::code);
    may.contains(&kind).then_some(kind)
}

/// Starts a request of a served API, if its access rule allows that.
pub(crate) fn start(
    context: &mut RequestContext,
    now: Now,
    call: ApiCall,
) -> Result<ApiOutcome, DecodeError> {
    let of_controller = context.config.is_controller_listener(call.listener);
    let is_client = !of_controller && call.reply_to.conn().is_some();
    let forwards =
        is_client && context.controller_is_elsewhere && forwarded::is_controller_api(call.key);
    let api = find(call.key, of_controller).expect("only served APIs are started");
    if let Err(error) = api.access.check(context, &call, forwards) {
        return access::reject(context, &call, error).map(ApiOutcome::Now);
    }
    if let Some(reply) = logger_configs::alter(context, &call) {
        return Ok(ApiOutcome::Now(reply));
    }
    let Some(call) = store_changes::hold(context, call) else {
        return Ok(ApiOutcome::Parked);
    };
    if forwards {
        forwarded::check_syntax(&call)?;
        context.forwarded.add(call);
        return Ok(ApiOutcome::Parked);
    }
    let is_audited = is_administrative(call.key) && context.audit.covers(&call.caller);
    Ok(match (api.start)(context, now, call)? {
        // The change takes effect even if the client disconnects, and only `finish` audits it.
        ApiOutcome::Later(_) if is_audited => ApiOutcome::Parked,
        outcome => outcome,
    })
}

/// Whether an API may make a change that belongs in the audit log.
fn is_administrative(key: ApiKey) -> bool {
    use ApiKey::{AlterReplicaLogDirs, DeleteGroups, DeleteRecords, OffsetDelete};
    forwarded::is_controller_api(key)
        || [
            AlterReplicaLogDirs,
            DeleteGroups,
            DeleteRecords,
            OffsetDelete,
            ApiKey::AlterShareGroupOffsets,
            ApiKey::DeleteShareGroupOffsets,
        ]
        .contains(&key)
}

/// Starts the next stage of a pending request, if its API has one.
pub(crate) fn resume(
    context: &mut RequestContext,
    now: Now,
    pending: PendingRequest<PartResult>,
) -> Resumed {
    match pending.call.key {
        ApiKey::DescribeShareGroupOffsets => {
            describe_share_group_offsets::resume(context, now, pending)
        }
        _ => Resumed::Complete(pending),
    }
}

/// Builds the response to a pending request.
pub(crate) fn finish(
    context: &mut RequestContext,
    now: Now,
    pending: PendingRequest<PartResult>,
) -> Reply {
    let of_controller = context.config.is_controller_listener(pending.call.listener);
    let api = find(pending.call.key, of_controller).expect("only served APIs are started");
    (api.finish)(context, now, pending)
}

/// Responds to a newly opened request if it is already complete, and otherwise lets it wait.
fn when_complete(context: &mut RequestContext, now: Now, ticket: Ticket) -> ApiOutcome {
    match context.pending.complete(ticket) {
        Some(pending) => ApiOutcome::Now(finish(context, now, pending)),
        None => ApiOutcome::Later(Waiter::of(ticket)),
    }
}

/// Removes the guard that `start` has stored as the last result. With it, `finish` reports the same
/// denials even if the ACLs have changed.
fn take_guard(results: &mut Vec<Option<PartResult>>) -> Guard {
    match results.pop() {
        Some(Some(PartResult::Guard(guard))) => guard,
        _ => unreachable!("the last result of this API is its guard"),
    }
}

/// The `finish` of APIs that never open a pending request.
fn never(_: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    unreachable!("{} opens no pending request", pending.call.key)
}

/// Checks that a caller who has sent a replica id is a broker. Kafka reports a denial for each topic.
fn authorize_replica(context: &mut RequestContext, call: &ApiCall) -> Result<(), ErrorCode> {
    let checked = context.authorize(call, Operation::ClusterAction, Resource::Cluster);
    checked.map_err(|_| ErrorCode::TopicAuthorizationFailed)
}

/// Queries the shard about a partition, unless the lookup or the validation has failed.
fn submit(
    context: &mut RequestContext,
    pending: Ticket,
    found: Result<PartitionId, ErrorCode>,
    question: Result<Query, PartResult>,
) {
    match (found, question) {
        (Err(code), _) => context.pending.settle(pending, refused(code, None)),
        (Ok(_), Err(outcome)) => context.pending.settle(pending, outcome),
        (Ok(id), Ok(question)) => {
            let ticket = context.pending.expect(pending);
            let requested = ShardCommand::Query(ticket, id, question);
            context.shard_commands.push_back(requested);
        }
    }
}

/// An error that arises before the shard is involved.
fn refused(error: ErrorCode, message: Option<&str>) -> PartResult {
    PartResult::Shard(ottla_shard::Answer::Refused(Refused {
        error,
        message: message.map(str::to_owned),
        record_errors: Vec::new(),
        log_start_offset: Offset(-1),
    }))
}

/// The error when the controller has not responded in time.
fn late() -> ApiError {
    let why = "The controller did not respond in time.";
    (ErrorCode::RequestTimedOut, why.to_owned())
}

/// Converts a leader epoch from the wire, where negative values mean none.
fn epoch(wire: i32) -> LeaderEpoch {
    if wire < 0 {
        LeaderEpoch::NONE
    } else {
        LeaderEpoch(wire)
    }
}

/// Converts an isolation level from the wire.
fn isolation(wire: i8) -> Isolation {
    match wire {
        0 => Isolation::ReadUncommitted,
        _ => Isolation::ReadCommitted,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn served_versions_match_the_protocol_crate() {
        for api in TABLE.iter().chain(OF_CONTROLLER) {
            let known = ottla_protocol::versions(api.key);
            assert!(
                api.advertised <= api.first && api.first <= api.last,
                "{}",
                api.key
            );
            assert_eq!(
                (api.first, api.last),
                (*known.start(), *known.end()),
                "{}",
                api.key
            );
        }
    }

    #[test]
    fn produces_and_commits_overlap_with_their_own_kind() {
        assert_eq!(overlaps(&[0, 0, 0, 9]), Some(0));
        assert_eq!(overlaps(&[0, 8, 0, 9]), Some(8));
        assert_eq!(overlaps(&[0, 1, 0, 9]), None);
        assert_eq!(overlaps(&[0]), None);
    }
}
