//! OffsetFetch: key 9, versions 1 to 10.
//!
//! Sends one coordinator query per group. Unknown groups, topics and partitions get offset -1 and
//! no error. A request gets each offset at most twice: once by name, and once among all offsets.
//!
//! Needs Describe on each group and topic. A request for all topics omits the others.
//!
//! Version notes: 2: null means all topics; a group-level error. 5: leader epochs. 7: the client
//! can require stable offsets. 8: multiple groups. 9: a consumer group checks the member epoch.
//! 10: topics by id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::{FetchedOffset, Request, Response};
use ottla_machine::Now;
use ottla_metadata::Image;
use ottla_protocol::messages::OffsetFetchRequest;
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, Uuid};

use super::group_requests::{code, coordinator_response, submit, write_deadline};
use crate::api::{Access, Api, ApiOutcome, take_guard, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Guard, Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::OffsetFetch,
    advertised: 1,
    first: 1,
    last: 10,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_GROUP_ERROR: i16 = 2;
const FIRST_WITH_GROUPS: i16 = 8;

/// The request for one group, independent of the version.
struct GroupRequest {
    group: Arc<str>,
    /// The member id and epoch, if the request has either.
    member: Option<(Arc<str>, i32)>,
    /// The requested topics, or `None` for all.
    topics: Option<Vec<TopicRequest>>,
}

/// A topic, by its name or its id.
struct TopicRequest {
    name: Arc<str>,
    id: Uuid,
    partitions: Vec<i32>,
}

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (body, version) = (call.body.clone(), call.version);
    let request = OffsetFetchRequest::decode(&mut Reader::of_request(&body), version)?;
    let until = write_deadline(context, now);
    let guard = context.guard(&call);
    let pending = context.pending.open(call, Some(until));
    let image = Arc::clone(&context.image);
    let require_stable = request.require_stable;
    for GroupRequest {
        group,
        member,
        topics,
    } in requested(request, version)
    {
        let permit = guard.group(&mut context.audit, Operation::Describe, &group);
        let topics = topics.filter(|_| permit.is_ok()).map(|topics| {
            let known = topics.into_iter();
            let known =
                known.filter_map(|topic| Some((name_of(&image, &topic)?, topic.partitions)));
            let visible = known.filter(|(name, _)| {
                let topic = Resource::Topic(name);
                guard
                    .check(&mut context.audit, Operation::Describe, topic)
                    .is_ok()
            });
            visible.collect()
        });
        let fetch = Request::FetchOffsets {
            group: Arc::clone(&group),
            member,
            topics,
            require_stable,
        };
        submit(context, pending, permit, fetch);
    }
    context.pending.settle(pending, PartResult::Guard(guard));
    Ok(when_complete(context, now, pending))
}

/// The request without repetitions, with which a small one could ask for gigabytes of metadata.
fn requested(request: OffsetFetchRequest<'_>, version: i16) -> Vec<GroupRequest> {
    let mut groups = normalized(request, version);
    let (mut complete, mut named) = (BTreeSet::new(), BTreeMap::<_, BTreeMap<_, _>>::new());
    groups.retain_mut(|request| {
        let group = Arc::clone(&request.group);
        let Some(topics) = &mut request.topics else {
            return complete.insert(group);
        };
        let of_group = named.entry(group).or_default();
        for topic in topics {
            let seen = of_group.entry((Arc::clone(&topic.name), topic.id));
            let seen = seen.or_insert_with(BTreeSet::new);
            topic.partitions.retain(|index| seen.insert(*index));
        }
        true
    });
    groups
}

fn normalized(request: OffsetFetchRequest<'_>, version: i16) -> Vec<GroupRequest> {
    let topic = |name: &str, id, partitions| TopicRequest {
        name: name.into(),
        id,
        partitions,
    };
    if version < FIRST_WITH_GROUPS {
        let topics = request.topics.map(|topics| {
            let topics = topics.into_iter();
            let topics = topics.map(|it| topic(&it.name, Uuid::ZERO, it.partition_indexes));
            topics.collect()
        });
        let group = (*request.group_id).into();
        return vec![GroupRequest {
            group,
            member: None,
            topics,
        }];
    }
    let groups = request.groups.into_iter().map(|group| GroupRequest {
        group: (*group.group_id).into(),
        member: match (group.member_id, group.member_epoch) {
            (None, ..0) => None,
            (id, epoch) => Some((id.as_deref().unwrap_or_default().into(), epoch)),
        },
        topics: group.topics.map(|topics| {
            let topics = topics.into_iter();
            let topics = topics.map(|it| topic(&it.name, it.topic_id, it.partition_indexes));
            topics.collect()
        }),
    });
    groups.collect()
}

/// The name of a requested topic, or `None` for an unknown id.
fn name_of(image: &Image, topic: &TopicRequest) -> Option<Arc<str>> {
    if topic.id.is_zero() && !topic.name.is_empty() {
        return Some(Arc::clone(&topic.name));
    }
    image.topic(topic.id).map(|it| Arc::clone(&it.name))
}

/// The result for one topic, independent of the version.
struct TopicResult {
    name: Arc<str>,
    id: Uuid,
    partitions: Vec<(i32, Result<FetchedOffset, ErrorCode>)>,
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest {
        call, mut results, ..
    } = pending;
    let guard = take_guard(&mut results);
    let (body, version) = (call.body.clone(), call.version);
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = OffsetFetchRequest::decode(&mut Reader::of_request(&body), version) else {
        return Reply::Close;
    };
    let image = Arc::clone(&context.image);
    let mut response = OffsetFetchResponse::default();
    let requested = requested(request, version);
    for (requested, outcome) in requested.iter().zip(results) {
        let entry = match coordinator_response(outcome, ErrorCode::UnknownServerError) {
            Response::Offsets(offsets) => Ok(build_response(&image, &guard, requested, offsets)),
            Response::Refused(error) => Err(error),
            _ => return Reply::Close,
        };
        if version < FIRST_WITH_GROUPS {
            let (topics, error) = single_group_response(context, requested, entry, version);
            (response.topics, response.error_code) = (topics, error);
        } else {
            let group = group_response(context, requested, entry);
            response.groups.push(group);
        }
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

/// Merges the fetched offsets with errors for unknown ids and denied topics, in request order.
fn build_response(
    image: &Image,
    guard: &Guard,
    requested: &GroupRequest,
    mut offsets: Vec<ottla_coordinator::FetchedTopic>,
) -> Vec<TopicResult> {
    let is_visible = |name: &str| guard.allows(Operation::Describe, Resource::Topic(name));
    let Some(topics) = &requested.topics else {
        offsets.retain(|(name, _)| is_visible(name));
        let all = offsets.into_iter().map(|(name, partitions)| TopicResult {
            id: image.topic_named(&name).map_or(Uuid::ZERO, |it| it.id),
            name,
            partitions,
        });
        return all.collect();
    };
    let entry = topics.iter().map(|topic| {
        // The topic may have been deleted since the request arrived.
        let name = name_of(image, topic);
        let error = match name.as_deref().is_none_or(is_visible) {
            true => ErrorCode::UnknownTopicId,
            false => ErrorCode::TopicAuthorizationFailed,
        };
        let fetched = name.and_then(|name| {
            let at = offsets.iter().position(|(of, _)| *of == name)?;
            Some(offsets.remove(at))
        });
        let unknown = || {
            let none = topic.partitions.iter();
            none.map(|it| (*it, Err(error))).collect()
        };
        TopicResult {
            name: Arc::clone(&topic.name),
            id: topic.id,
            partitions: fetched.map_or_else(unknown, |(_, partitions)| partitions),
        }
    });
    entry.collect()
}

/// Builds the single-group response of versions below 8. Version 1 reports an error in every
/// partition.
fn single_group_response<'a>(
    context: &mut RequestContext,
    requested: &GroupRequest,
    entry: Result<Vec<TopicResult>, ErrorCode>,
    version: i16,
) -> (Vec<OffsetFetchResponseTopic<'a>>, i16) {
    let entry = match entry {
        Err(error) if version >= FIRST_WITH_GROUP_ERROR => {
            return (Vec::new(), code(context, ApiKey::OffsetFetch, error));
        }
        Err(error) => {
            let topics = requested.topics.iter().flatten();
            let topics = topics.map(|topic| TopicResult {
                name: Arc::clone(&topic.name),
                id: topic.id,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|it| (*it, Err(error)))
                    .collect(),
            });
            topics.collect()
        }
        Ok(entry) => entry,
    };
    let topics = entry.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter();
        OffsetFetchResponseTopic {
            name: topic.name.to_string().into(),
            partitions: partitions
                .map(|it| {
                    let OffsetFetchResponsePartitions {
                        partition_index,
                        committed_offset,
                        committed_leader_epoch,
                        metadata,
                        error_code,
                    } = of_partition(context, it);
                    OffsetFetchResponsePartition {
                        partition_index,
                        committed_offset,
                        committed_leader_epoch,
                        metadata,
                        error_code,
                    }
                })
                .collect(),
        }
    });
    (topics.collect(), 0)
}

fn group_response<'a>(
    context: &mut RequestContext,
    requested: &GroupRequest,
    entry: Result<Vec<TopicResult>, ErrorCode>,
) -> OffsetFetchResponseGroup<'a> {
    let mut group = OffsetFetchResponseGroup {
        group_id: requested.group.to_string().into(),
        ..OffsetFetchResponseGroup::default()
    };
    let entry = match entry {
        Ok(entry) => entry,
        Err(error) => {
            group.error_code = code(context, ApiKey::OffsetFetch, error);
            return group;
        }
    };
    for topic in entry {
        let partitions = topic.partitions.into_iter();
        group.topics.push(OffsetFetchResponseTopics {
            name: topic.name.to_string().into(),
            topic_id: topic.id,
            partitions: partitions.map(|it| of_partition(context, it)).collect(),
        });
    }
    group
}

/// Builds the result for one partition. Versions below 8 have an equivalent type of their own.
fn of_partition<'a>(
    context: &mut RequestContext,
    (partition_index, fetched): (i32, Result<FetchedOffset, ErrorCode>),
) -> OffsetFetchResponsePartitions<'a> {
    let (fetched, error_code) = match fetched {
        Ok(fetched) => (fetched, 0),
        Err(error) => (
            FetchedOffset::none(),
            code(context, ApiKey::OffsetFetch, error),
        ),
    };
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: fetched.offset,
        committed_leader_epoch: fetched.leader_epoch,
        metadata: Some(String::from(fetched.metadata).into()),
        error_code,
    }
}
