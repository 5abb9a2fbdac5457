//! DescribeShareGroupOffsets: key 90, versions 0 and 1.
//!
//! Runs in up to three stages, each of which adds its results to those of the earlier ones:
//!
//! 1. The group coordinators list the partitions of the groups for which the request names none.
//! 2. The share coordinators summarize each partition's state.
//! 3. The partition leaders report their high watermarks, for the lag.
//!
//! A partition without state has the start offset -1. The lag is -1 if its leader does not respond.
//!
//! Needs Describe on each group and each named topic. Other topics are filtered by Describe.
//!
//! Version notes: 1: lag (KIP-1226).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::share::{self, SharePartitionKey};
use ottla_coordinator::{ShareGroupError, ShareGroupRequest, ShareGroupResponse};
use ottla_machine::{Now, Offset, Ticket};
use ottla_metadata::Image;
use ottla_protocol::messages::DescribeShareGroupOffsetsRequest as OffsetsRequest;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as RequestedGroup;
use ottla_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, Uuid};
use ottla_shard::{Answer, Isolation, PartitionId, Query, Source};

use super::share_group_requests::{
    Snapshot, authorize, fields, non_empty, response, settle, submit,
};
use super::share_state;
use crate::api::{Access, Api, ApiOutcome, Resumed, refused};
use crate::limits;
use crate::network::connection::Reply;
use crate::peers::end_offsets::{EndOffsetsRequest, LATEST};
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::request::waiter::Waiter;
use crate::security::authorization::{Operation, Resource};
use crate::state::calls::share_state::Origin;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeShareGroupOffsets,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_LAG: i16 = 1;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = OffsetsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let (guard, image) = (context.guard(&call), Arc::clone(&context.image));
    let pending = context.pending.open(call.clone(), None);
    let snapshot = Snapshot {
        guard: guard.clone(),
        image,
    };
    snapshot.store(context, pending);
    for group in &request.groups {
        let permit = authorize(context, now, &call, Operation::Describe, &group.group_id);
        let permit = permit.and_then(non_empty);
        if let (Ok(_), Some(topics)) = (&permit, &group.topics) {
            for topic in topics {
                // This only audits. The response reports the denial.
                let topic = Resource::Topic(&topic.topic_name);
                let _ = guard.check(&mut context.audit, Operation::Describe, topic);
            }
            let unused = ShareGroupResponse::Partitions(Arc::default());
            settle(context, pending, unused);
        } else {
            let checked = permit.map(|it| (it, ShareGroupRequest::Partitions(it.id().into())));
            submit(context, pending, checked);
        }
    }
    let Some(complete) = context.pending.complete(pending) else {
        return Ok(ApiOutcome::Later(Waiter::of(pending)));
    };
    Ok(match resume(context, now, complete) {
        Resumed::Waiting(waiter) => ApiOutcome::Later(waiter),
        Resumed::Complete(complete) => ApiOutcome::Now(finish(context, now, complete)),
    })
}

/// Starts the next stage of a request whose slots are all filled.
pub(in crate::api) fn resume(
    context: &mut RequestContext,
    now: Now,
    pending: PendingRequest<PartResult>,
) -> Resumed {
    let body = pending.call.body.clone();
    let Ok(request) = OffsetsRequest::decode(&mut Reader::of_request(&body), pending.call.version)
    else {
        return Resumed::Complete(pending);
    };
    let mut results = pending.results.iter().cloned();
    let snapshot = Snapshot::take(&mut results);
    let (keys, _) = keys(&plan(&snapshot, &request, &mut results));
    let needs_summaries = results.len() == 0;
    let needs_lag = results.len() == keys.len() && pending.call.version >= FIRST_WITH_LAG;
    if keys.is_empty() || !(needs_summaries || needs_lag) {
        return Resumed::Complete(pending);
    }
    let ticket = context.pending.open(pending.call, None);
    for result in pending.results {
        let result = result.expect("a request without a deadline has all its results");
        context.pending.settle(ticket, result);
    }
    if needs_summaries {
        for key in keys {
            let origin = Origin::Request(context.pending.expect(ticket));
            let operation = share::Operation::Summarize;
            share_state::submit(context, now, origin, share::Request { key, operation });
        }
    } else {
        query_end_offsets(context, ticket, &keys);
    }
    match context.pending.complete(ticket) {
        Some(complete) => Resumed::Complete(complete),
        None => Resumed::Waiting(Waiter::of(ticket)),
    }
}

/// Adds a slot for the high watermark of each partition.
fn query_end_offsets(context: &mut RequestContext, pending: Ticket, keys: &[SharePartitionKey]) {
    let image = Arc::clone(&context.image);
    let mut remote = BTreeMap::new();
    for key in keys {
        let (topic_id, index) = (key.topic_id, key.partition);
        let id = PartitionId { topic_id, index };
        let found = image.topic(topic_id).zip(image.partition(topic_id, index));
        match found.filter(|(_, partition)| partition.has_leader()) {
            None => {
                let result = refused(ErrorCode::LeaderNotAvailable, None);
                context.pending.settle(pending, result);
            }
            Some((_, partition)) if partition.leader == context.config.node_id => {
                let query = Query::ListOffset {
                    current_leader_epoch: partition.leader_epoch,
                    timestamp: LATEST,
                    isolation: Isolation::ReadUncommitted,
                    source: Source::Leader,
                };
                crate::api::submit(context, pending, Ok(id), Ok(query));
            }
            Some((topic, partition)) => {
                let request = remote.entry(partition.leader);
                let request = request.or_insert_with(|| EndOffsetsRequest::new(partition.leader));
                let slot = context.pending.expect(pending);
                request.add_for(slot, &topic.name, id, partition.leader_epoch);
            }
        }
    }
    context.end_offset_requests.extend(remote.into_values());
}

/// The partitions to report for one topic.
struct PlannedTopic<'a> {
    name: Cow<'a, str>,
    /// The topic's id and its number of partitions.
    found: Result<(Uuid, usize), ErrorCode>,
    partitions: Vec<i32>,
}

impl PlannedTopic<'_> {
    /// The topic id, if the partition exists and may be described.
    fn lookup(&self, index: i32) -> Option<Uuid> {
        let (id, count) = self.found.ok()?;
        (usize::try_from(index).ok()? < count).then_some(id)
    }
}

type PlannedGroup<'a> = (&'a str, Result<Vec<PlannedTopic<'a>>, ShareGroupError>);

/// Lists the partitions of each group from the results of the first stage, which it consumes.
fn plan<'a>(
    snapshot: &'a Snapshot,
    request: &'a OffsetsRequest<'_>,
    results: &mut impl Iterator<Item = Option<PartResult>>,
) -> Vec<PlannedGroup<'a>> {
    let mut total = 0;
    let too_many = || {
        let max = limits::SHARE_OFFSETS_DESCRIBED;
        let why = format!("A request may describe {max} partitions. Split it.");
        Err((ErrorCode::InvalidRequest, Some(why)))
    };
    let groups = request.groups.iter().map(|group| {
        let topics = match response(results.next().flatten()) {
            ShareGroupResponse::Failed(error) => Err(error),
            _ if total > limits::SHARE_OFFSETS_DESCRIBED => too_many(),
            listed => {
                let topics = plan_topics(snapshot, group, &listed);
                total += topics.iter().map(|it| it.partitions.len()).sum::<usize>();
                match total > limits::SHARE_OFFSETS_DESCRIBED {
                    true => too_many(),
                    false => Ok(topics),
                }
            }
        };
        (&*group.group_id, topics)
    });
    groups.collect()
}

fn plan_topics<'a>(
    snapshot: &'a Snapshot,
    group: &'a RequestedGroup<'_>,
    listed: &ShareGroupResponse,
) -> Vec<PlannedTopic<'a>> {
    let planned = |name: &'a str, partitions| {
        let topic = snapshot.topic(Operation::Describe, name);
        PlannedTopic {
            name: name.into(),
            found: topic.map(|it| (it.id, it.partitions.len())),
            partitions,
        }
    };
    let (None, ShareGroupResponse::Partitions(state)) = (&group.topics, listed) else {
        let named = group.topics.iter().flatten();
        let named = named.map(|it| planned(&it.topic_name, it.partitions.clone()));
        return named.collect();
    };
    let image: &'a Image = &snapshot.image;
    let all = state.initialized.iter().filter_map(|(id, (_, indexes))| {
        let topic = planned(&image.topic(*id)?.name, indexes.iter().copied().collect());
        topic.found.is_ok().then_some(topic)
    });
    all.collect()
}

/// The distinct partitions, which have a slot in the second and third stage, and the index among
/// them of each partition in the response. Queries for one share partition run one after another,
/// so duplicates would delay its acknowledgements.
fn keys(plan: &[PlannedGroup<'_>]) -> (Vec<SharePartitionKey>, Vec<usize>) {
    let (mut keys, mut slots) = (Vec::new(), Vec::new());
    let mut by_group: BTreeMap<&str, BTreeMap<(Uuid, i32), usize>> = BTreeMap::new();
    for (group, topics) in plan {
        let known = by_group.entry(*group).or_default();
        let group: Arc<str> = (*group).into();
        let partitions = topics.iter().flatten().flat_map(|topic| {
            (topic.partitions.iter()).filter_map(move |index| Some((topic.lookup(*index)?, *index)))
        });
        for (topic_id, partition) in partitions {
            slots.push(*known.entry((topic_id, partition)).or_insert_with(|| {
                keys.push(SharePartitionKey {
                    group: Arc::clone(&group),
                    topic_id,
                    partition,
                });
                keys.len() - 1
            }));
        }
    }
    (keys, slots)
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = OffsetsRequest::decode(&mut Reader::of_request(&body), call.version) else {
        return Reply::Close;
    };
    let mut results = results.into_iter();
    let snapshot = Snapshot::take(&mut results);
    let plan = plan(&snapshot, &request, &mut results);
    let (keys, slots) = keys(&plan);
    let summaries: Vec<_> = results.by_ref().take(keys.len()).collect();
    let positions = (summaries.into_iter()).map(|it| position(it, results.next().flatten()));
    let positions: Vec<_> = positions.collect();
    let mut positions = slots
        .into_iter()
        .filter_map(|at| positions.get(at).cloned());
    let mut reply = DescribeShareGroupOffsetsResponse::default();
    for (group, topics) in plan {
        let mut entry = ResponseGroup {
            group_id: group.into(),
            ..ResponseGroup::default()
        };
        let error = topics.as_ref().err().cloned();
        (entry.error_code, entry.error_message) = fields(context, call.key, error);
        for topic in topics.into_iter().flatten() {
            let partitions = topic.partitions.iter().map(|index| {
                let found = match (topic.lookup(*index), topic.found) {
                    (Some(_), _) => {
                        (positions.next()).unwrap_or(Err((ErrorCode::UnknownServerError, None)))
                    }
                    (_, Err(error @ ErrorCode::TopicAuthorizationFailed)) => Err((error, None)),
                    _ => Ok(NO_STATE),
                };
                let (start_offset, leader_epoch, lag) = *found.as_ref().unwrap_or(&NO_STATE);
                let (error_code, error_message) = fields(context, call.key, found.err());
                ResponsePartition {
                    partition_index: *index,
                    start_offset,
                    leader_epoch,
                    lag,
                    error_code,
                    error_message,
                }
            });
            entry.topics.push(ResponseTopic {
                partitions: partitions.collect(),
                topic_id: topic.found.map_or(Uuid::ZERO, |it| it.0),
                topic_name: topic.name,
            });
        }
        reply.groups.push(entry);
    }
    context.encode(&call, |w, version| reply.encode(w, version))
}

/// A partition's start offset, leader epoch and lag.
type Position = (i64, i32, i64);

const NO_STATE: Position = (-1, 0, -1);

fn position(
    summary: Option<PartResult>,
    end: Option<PartResult>,
) -> Result<Position, ShareGroupError> {
    let Some(PartResult::Shard(Answer::ShareState(summary))) = summary else {
        return Err((ErrorCode::UnknownServerError, None));
    };
    match summary {
        share::Response::Summary {
            start_offset: Offset(start),
            leader_epoch,
            delivery_complete_count: complete,
            ..
        } => {
            let lag = match end {
                Some(PartResult::Shard(Answer::Offset { offset, .. }))
                    if start >= 0 && complete >= 0 =>
                {
                    let behind = offset.0.saturating_sub(start);
                    behind.saturating_sub(complete.into()).max(0)
                }
                _ => -1,
            };
            Ok((start, leader_epoch.0, lag))
        }
        share::Response::Refused(ErrorCode::UnknownTopicOrPartition, _) => Ok(NO_STATE),
        // Kafka reports no state here, which an operator could take for lost offsets.
        share::Response::Refused(error, message) => Err((error, message)),
        _ => Err((ErrorCode::UnknownServerError, None)),
    }
}
