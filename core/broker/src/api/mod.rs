//! The APIs, one per file. A request arrives as a [`ApiCall`]. Its API responds immediately, or
//! opens a pending request (or a fetch) and responds when that completes.
//!
//! Each subject has a folder. The other modules are ApiVersions and the code that subjects share.
//!
//! To add an API, add its message specs to the protocol crate, write its file in its subject's
//! folder, and list it there and in [`TABLE`]. `tests/authorization` fails until it covers the API.

pub(crate) mod access;
pub(crate) mod admin;
pub(crate) mod api_versions;
pub(crate) mod auto_create;
mod controller;
mod groups;
mod internal_topics;
pub(crate) mod late_requests;
pub(crate) mod mutation_quota;
pub(crate) mod partition_calls;
pub(crate) mod records;
pub(crate) mod rejections;
mod repair;
mod security;
pub(crate) mod security_requests;
pub(crate) mod share;
mod transactions;

use ottla_controller::ApiError;
use ottla_machine::{LeaderEpoch, Now, Ticket};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode};
use ottla_shard::{Isolation, PartitionId, Query, Refused, ShardCommand};

use self::access::Access;
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::request::waiter::Waiter;
use crate::security::authorization::{Guard, Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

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
    records::produce::API,
    records::fetch::API,
    records::list_offsets::API,
    records::metadata::API,
    groups::offset_commit::API,
    groups::offset_fetch::API,
    groups::find_coordinator::API,
    groups::join_group::API,
    groups::heartbeat::API,
    groups::leave_group::API,
    groups::sync_group::API,
    groups::streams_group_heartbeat::API,
    groups::streams_group_describe::API,
    groups::describe_groups::API,
    groups::list_groups::API,
    security::sasl_handshake::API,
    api_versions::API,
    admin::create_topics::API,
    admin::delete_topics::API,
    records::delete_records::API,
    transactions::init_producer_id::API,
    records::offset_for_leader_epoch::API,
    transactions::add_partitions_to_txn::API,
    transactions::add_offsets_to_txn::API,
    transactions::end_txn::API,
    transactions::write_txn_markers::API,
    transactions::txn_offset_commit::API,
    security::describe_acls::API,
    security::create_acls::API,
    security::delete_acls::API,
    admin::describe_configs::API,
    admin::alter_configs::API,
    admin::alter_replica_log_dirs::API,
    admin::describe_log_dirs::API,
    security::sasl_authenticate::API,
    admin::create_partitions::API,
    security::create_delegation_token::API,
    security::renew_delegation_token::API,
    security::expire_delegation_token::API,
    security::describe_delegation_token::API,
    groups::delete_groups::API,
    admin::elect_leaders::API,
    admin::incremental_alter_configs::API,
    admin::alter_partition_reassignments::API,
    admin::list_partition_reassignments::API,
    groups::offset_delete::API,
    security::describe_client_quotas::API,
    security::alter_client_quotas::API,
    security::describe_user_scram_credentials::API,
    security::alter_user_scram_credentials::API,
    admin::describe_quorum::API,
    admin::update_features::API,
    admin::describe_cluster::API,
    transactions::describe_producers::API,
    admin::unregister_broker::API,
    transactions::describe_transactions::API,
    transactions::list_transactions::API,
    groups::consumer_group_heartbeat::API,
    groups::consumer_group_describe::API,
    admin::list_config_resources::API,
    admin::describe_topic_partitions::API,
    share::share_group_heartbeat::API,
    share::share_group_describe::API,
    share::share_fetch::API,
    share::share_acknowledge::API,
    controller::raft::ADD_RAFT_VOTER,
    controller::raft::REMOVE_RAFT_VOTER,
    share::share_group_state::INITIALIZE,
    share::share_group_state::READ,
    share::share_group_state::WRITE,
    share::share_group_state::DELETE,
    share::share_group_state::READ_SUMMARY,
    share::describe_share_group_offsets::API,
    share::alter_share_group_offsets::API,
    share::delete_share_group_offsets::API,
    records::append_standby::API,
    repair::describe_holes::API,
    repair::accept_loss::API,
    repair::describe_corruption::API,
    repair::describe_log_ends::API,
];

/// The APIs of the controller listener: the quorum's, those of other nodes, and admin requests.
static OF_CONTROLLER: &[Api] = &[
    controller::raft::FETCH,
    security::sasl_handshake::API,
    security::sasl_authenticate::API,
    api_versions::API,
    admin::create_topics::API,
    admin::delete_topics::API,
    security::describe_acls::API,
    security::create_acls::API,
    security::delete_acls::API,
    admin::describe_configs::API,
    admin::alter_configs::API,
    admin::create_partitions::API,
    security::create_delegation_token::API,
    security::renew_delegation_token::API,
    security::expire_delegation_token::API,
    admin::elect_leaders::API,
    admin::incremental_alter_configs::API,
    admin::alter_partition_reassignments::API,
    admin::list_partition_reassignments::API,
    security::alter_client_quotas::API,
    security::alter_user_scram_credentials::API,
    controller::raft::VOTE,
    controller::raft::BEGIN_QUORUM_EPOCH,
    controller::raft::END_QUORUM_EPOCH,
    admin::describe_quorum::API,
    admin::describe_cluster::API,
    controller::controller_apis::ALTER_PARTITION,
    admin::update_features::API,
    controller::envelope::API,
    controller::raft::FETCH_SNAPSHOT,
    controller::controller_apis::BROKER_REGISTRATION,
    controller::controller_apis::BROKER_HEARTBEAT,
    admin::unregister_broker::API,
    controller::controller_apis::ALLOCATE_PRODUCER_IDS,
    controller::controller_apis::CONTROLLER_REGISTRATION,
    controller::controller_apis::ASSIGN_REPLICAS_TO_DIRS,
    controller::raft::ADD_RAFT_VOTER,
    controller::raft::REMOVE_RAFT_VOTER,
    controller::raft::UPDATE_RAFT_VOTER,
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
/// connection: Produce, AppendStandby, OffsetCommit and WriteShareGroupState. Run one at a time,
/// each would wait for its own sync, and a consumer that commits every record would delay its
/// heartbeats.
pub(crate) fn overlaps(frame: &[u8]) -> Option<i16> {
    let kind = i16::from_be_bytes(*frame.first_chunk()?);
    let may = [
        ApiKey::Produce,
        ApiKey::AppendStandby,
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
    let forwards = is_client
        && context.controller_is_elsewhere
        && admin::forwarded::is_controller_api(call.key);
    let api = find(call.key, of_controller).expect("only served APIs are started");
    if let Err(error) = api.access.check(context, &call, forwards) {
        return access::reject(context, &call, error).map(ApiOutcome::Now);
    }
    if let Some(reply) = admin::logger_configs::alter(context, &call) {
        return Ok(ApiOutcome::Now(reply));
    }
    let Some(call) = admin::store_changes::hold(context, call) else {
        return Ok(ApiOutcome::Parked);
    };
    if forwards {
        admin::forwarded::check_syntax(&call)?;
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
    admin::forwarded::is_controller_api(key)
        || [
            AlterReplicaLogDirs,
            DeleteGroups,
            DeleteRecords,
            OffsetDelete,
            ApiKey::AcceptLoss,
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
            share::describe_share_group_offsets::resume(context, now, pending)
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
    let refused = Refused::new(error, message.map(str::to_owned));
    PartResult::Shard(ottla_shard::Answer::Refused(refused))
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
