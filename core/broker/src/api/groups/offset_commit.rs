//! OffsetCommit: key 8, versions 2 to 10.
//!
//! This module checks that the topics exist, and the group coordinator validates the rest. The
//! response is sent once the commits are durable.
//!
//! Needs Read on the group and on each topic.
//!
//! Version notes: 2 to 4: per-request retention. 6: leader epochs. 7: static members. 9:
//! GROUP_ID_NOT_FOUND. 10: topics by id.

use std::sync::Arc;

use ottla_coordinator::{CommitOffsets, NewCommit, OffsetResult, Request, Response};
use ottla_machine::{Now, Ticket};
use ottla_metadata::{Image, Topic};
use ottla_protocol::messages::OffsetCommitRequest;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_requests::{
    code, coordinator_response, identity, refused, submit, write_deadline,
};
use crate::api::{Access, Api, ApiOutcome, access, take_guard, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Guard, Operation, Permit, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::OffsetCommit,
    advertised: 2,
    first: 2,
    last: 10,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_GROUP_NOT_FOUND: i16 = 9;
const FIRST_WITH_TOPIC_IDS: i16 = 10;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version) = (call.body.clone(), call.version);
    let request = OffsetCommitRequest::decode(&mut Reader::of_request(&body), version)?;
    let guard = context.guard(&call);
    let permit = guard.group(&mut context.audit, Operation::Read, &request.group_id);
    if let Err(error) = permit {
        return access::reject(context, &call, error).map(ApiOutcome::Now);
    }
    let until = write_deadline(context, now);
    let pending = context.pending.open(call, Some(until));
    let commits = known_commits(
        context,
        &guard,
        &request.topics,
        version >= FIRST_WITH_TOPIC_IDS,
    );
    let commit = CommitOffsets {
        identity: identity(
            &request.group_id,
            request.generation_id_or_member_epoch,
            &request.member_id,
            request.group_instance_id.as_ref(),
        ),
        knows_group_not_found: version >= FIRST_WITH_GROUP_NOT_FOUND,
        retention_ms: request.retention_time_ms,
        commits,
        transaction: None,
    };
    submit_commit(context, pending, guard, permit, commit);
    Ok(when_complete(context, now, pending))
}

/// Sends the commits to the coordinator, and stores what [`topic_results`] needs.
pub(in crate::api) fn submit_commit(
    context: &mut RequestContext,
    pending: Ticket,
    guard: Guard,
    group: Result<Permit<'_>, ErrorCode>,
    commit: CommitOffsets,
) {
    match commit.commits.is_empty() {
        // The coordinator is not called. Each partition gets its own error.
        true => context.pending.settle(pending, refused(ErrorCode::None)),
        false => submit(context, pending, group, Request::Commit(Box::new(commit))),
    }
    let known = PartResult::Known(Arc::clone(&context.image));
    context.pending.settle(pending, known);
    context.pending.settle(pending, PartResult::Guard(guard));
}

/// The commits for partitions that exist and that the caller may read.
pub(in crate::api) fn known_commits(
    context: &mut RequestContext,
    guard: &Guard,
    topics: &[OffsetCommitRequestTopic<'_>],
    by_id: bool,
) -> Vec<NewCommit> {
    let (audit, image) = (&mut context.audit, &*context.image);
    let mut commits = Vec::new();
    for topic in topics {
        let found = match by_id {
            true => guard.topic_with_id(audit, image, Operation::Read, topic.topic_id),
            false => guard.topic(audit, image, Operation::Read, &topic.name),
        };
        let Ok(known) = found else {
            continue;
        };
        for partition in &topic.partitions {
            if !has(known, partition.partition_index) {
                continue;
            }
            let metadata = partition.committed_metadata.as_deref();
            commits.push(NewCommit {
                topic: Arc::clone(&known.name),
                topic_id: known.id,
                partition: partition.partition_index,
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: metadata.unwrap_or_default().into(),
            });
        }
    }
    commits
}

/// Repeats the lookup of [`known_commits`] without auditing it again.
fn find<'a>(
    image: &'a Image,
    guard: &Guard,
    topic: &OffsetCommitRequestTopic<'_>,
    by_id: bool,
) -> Result<&'a Topic, ErrorCode> {
    let found = match by_id {
        true => Some(
            image
                .topic(topic.topic_id)
                .ok_or(ErrorCode::UnknownTopicId)?,
        ),
        false => image.topic_named(&topic.name),
    };
    let name = found.map_or(&*topic.name, |it| &it.name);
    if !guard.allows(Operation::Read, Resource::Topic(name)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    Ok(found.ok_or(ErrorCode::UnknownTopicOrPartition)?)
}

fn has(topic: &Topic, partition: i32) -> bool {
    usize::try_from(partition).is_ok_and(|index| index < topic.partitions.len())
}

/// Whether a commit names a partition that only a deleted topic with this name had.
fn is_of_predecessor(
    image: &Image,
    topic: &Topic,
    commit: &OffsetCommitRequestPartition<'_>,
) -> bool {
    let first = image.first_epoch(topic.id);
    !has(topic, commit.partition_index)
        && first.is_some_and(|it| commit.committed_leader_epoch < it.epoch.0)
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = OffsetCommitRequest::decode(&mut Reader::of_request(&body), version) else {
        return Reply::Close;
    };
    let by_id = version >= FIRST_WITH_TOPIC_IDS;
    let is_member = 0 <= request.generation_id_or_member_epoch;
    match topic_results(context, call.key, request.topics, by_id, is_member, results) {
        Some(topics) => {
            let response = OffsetCommitResponse {
                topics,
                ..OffsetCommitResponse::default()
            };
            context.encode(&call, |w, version| response.encode(w, version))
        }
        None => Reply::Close,
    }
}

/// Builds each partition's result. `results` holds the coordinator's response, then the image and
/// the guard at the time of the request.
pub(in crate::api) fn topic_results<'a>(
    context: &mut RequestContext,
    key: ApiKey,
    topics: Vec<OffsetCommitRequestTopic<'a>>,
    by_id: bool,
    is_member: bool,
    mut results: Vec<Option<PartResult>>,
) -> Option<Vec<OffsetCommitResponseTopic<'a>>> {
    let guard = take_guard(&mut results);
    let mut results = results.into_iter();
    let outcome = results.next().flatten();
    // A topic that was deleted meanwhile did reach the coordinator, so a group-level error applies
    // to it too.
    let image = match results.next() {
        Some(Some(PartResult::Known(image))) => image,
        _ => Arc::clone(&context.image),
    };
    let entry = match coordinator_response(outcome, ErrorCode::InvalidCommitOffsetSize) {
        Response::Committed(entry) => entry,
        Response::Refused(error) => Err(error),
        _ => return None,
    };
    let (each, all) = match entry {
        Ok(each) => (each, None),
        Err(all) => (Vec::new(), Some(all)),
    };
    let mut each = each.into_iter().peekable();
    let mut results = Vec::with_capacity(topics.len());
    for topic in topics {
        // A partition that was unknown at the time of the request was not committed, even if it
        // exists now.
        let found = find(&image, &guard, &topic, by_id);
        let unknown = found.err().unwrap_or(ErrorCode::UnknownTopicOrPartition);
        let mut outcome = OffsetCommitResponseTopic {
            topic_id: topic.topic_id,
            ..OffsetCommitResponseTopic::default()
        };
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let is_it = |entry: &OffsetResult| {
                let same = match by_id {
                    true => entry.topic_id == topic.topic_id,
                    false => *entry.topic == *topic.name,
                };
                same && entry.partition == index
            };
            let known = found.is_ok_and(|known| has(known, index));
            // Clients repeat such a commit instead of rejoining, until their rebalance timeout. An
            // id leaves no doubt that the commit is for the current topic.
            let is_gone = is_member
                && !by_id
                && found.is_ok_and(|known| is_of_predecessor(&image, known, partition));
            let error = match (each.next_if(is_it), all) {
                (Some(entry), _) => entry.error,
                (None, Some(all)) if known || is_gone => all,
                (None, None) if is_gone => ErrorCode::None,
                (None, _) => unknown,
            };
            outcome.partitions.push(OffsetCommitResponsePartition {
                partition_index: index,
                error_code: code(context, key, error),
            });
        }
        outcome.name = topic.name;
        results.push(outcome);
    }
    Some(results)
}
