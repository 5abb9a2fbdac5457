//! StreamsGroupHeartbeat: key 88, versions 0 and 1.
//!
//! Joins, stays in or leaves a streams group (KIP-1071). If the coordinator reports missing internal
//! topics, the broker starts to create them as the client and responds without waiting. A later
//! response reports a failure in its status.
//!
//! Needs Read on the group, Describe on the topology's topics, and Create for missing topics.
//!
//! Version notes: 1: the acceptable recovery lag, and the status for missing client tags. The broker
//! never requests a topology description, which Kafka does only with a plugin.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_controller::NewTopic;
use ottla_coordinator::{
    CopartitionGroup, EndpointPartitions, GroupType, InternalTopic, Request, Response,
    StreamsError, StreamsHeartbeat, StreamsHeartbeatResult, StreamsRequest, StreamsResponse,
    StreamsStatus, Subtopology, Tasks, Topology,
};
use ottla_machine::{Now, quoted};
use ottla_protocol::messages::streams_group_heartbeat_request::{
    self as request, StreamsGroupHeartbeatRequest,
};
use ottla_protocol::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, Status, StreamsGroupHeartbeatResponse, TaskIds, TopicPartition,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, RequestHeader};

use super::group_features;
use super::group_requests::{authorize, code, coordinator_response, submit, write_deadline};
use super::join_group::host;
use crate::api::{Access, Api, ApiOutcome, auto_create, when_complete};
use crate::limits;
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::StreamsGroupHeartbeat,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_MISSING_TAGS: i16 = 1;

/// The topics that a status names with the reason why they were not created.
const NAMED_TOPICS: usize = 3;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request =
        StreamsGroupHeartbeatRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let header = RequestHeader::read(&mut Reader::new(&call.head))?;
    let reject = |context: &mut RequestContext, error, why| {
        Ok(ApiOutcome::Now(rejection(context, &call, error, why)))
    };
    if let Err(why) = group_features::require(context, now, &call, GroupType::Streams) {
        return reject(context, ErrorCode::UnsupportedVersion, Some(why));
    }
    let group = request.group_id.clone();
    let permit = match authorize(context, &call, Operation::Read, &group) {
        Ok(permit) => permit,
        Err(error) => return reject(context, error, None),
    };
    if limits::REPORTED_TASKS < reported_tasks(&request) {
        let why = format!(
            "A heartbeat may report at most {} tasks and task offsets.",
            limits::REPORTED_TASKS
        );
        return reject(context, ErrorCode::InvalidRequest, Some(why));
    }
    let heartbeat = StreamsHeartbeat {
        connection: call.reply_to.conn(),
        client_id: header.client_id.as_deref().unwrap_or_default().into(),
        client_host: host(context, &call).into(),
        knows_missing_tags: FIRST_WITH_MISSING_TAGS <= call.version,
        ..heartbeat(request)
    };
    if let Some(topology) = &heartbeat.topology
        && let Err((error, why)) = check_topics(context, &call, topology)
    {
        return reject(context, error, Some(why));
    }
    let deadline = write_deadline(context, now);
    let pending = context.pending.open(call, Some(deadline));
    let request = Request::Streams(StreamsRequest::Heartbeat(Box::new(heartbeat)));
    submit(context, pending, Ok(permit), request);
    Ok(when_complete(context, now, pending))
}

fn reported_tasks(request: &StreamsGroupHeartbeatRequest<'_>) -> usize {
    let lists = [
        &request.active_tasks,
        &request.standby_tasks,
        &request.warmup_tasks,
    ];
    let tasks = lists.into_iter().flatten().flatten();
    let offsets = request.task_offsets.iter().chain(&request.task_end_offsets);
    let counts = tasks.map(|it| it.partitions.len());
    counts.chain(offsets.map(Vec::len)).sum()
}

fn check_topics(
    context: &mut RequestContext,
    call: &ApiCall,
    topology: &Topology,
) -> Result<(), StreamsError> {
    let names = || topology.subtopologies.iter().flat_map(Subtopology::topics);
    if let Some(name) = names().find(|it| cluster::is_internal(it)) {
        let why = format!("A topology must not use Kafka's internal topic {name}.");
        return Err((ErrorCode::StreamsInvalidTopology, why));
    }
    if let Some(name) = names().find(|it| !cluster::is_topic_name(it)) {
        let why = format!("The topology uses the invalid topic name {}.", quoted(name));
        return Err((ErrorCode::StreamsInvalidTopology, why));
    }
    let guard = context.guard(call);
    names().try_for_each(|name| {
        let checked = guard.check(
            &mut context.audit,
            Operation::Describe,
            Resource::Topic(name),
        );
        checked.map_err(|error| (error, format!("The client may not describe topic {name}.")))
    })
}

fn shared(text: Cow<'_, str>) -> Arc<str> {
    text.into()
}

fn heartbeat(request: StreamsGroupHeartbeatRequest<'_>) -> StreamsHeartbeat {
    let tasks = |lists: Vec<request::TaskIds<'_>>| {
        let mut tasks = Tasks::new();
        for list in lists.into_iter().filter(|it| !it.partitions.is_empty()) {
            let partitions = tasks.entry(shared(list.subtopology_id)).or_default();
            partitions.extend(list.partitions);
        }
        tasks
    };
    let offsets = |offsets: Vec<request::TaskOffset<'_>>| {
        let offsets = offsets.into_iter();
        let offsets = offsets.map(|it| ((shared(it.subtopology_id), it.partition), it.offset));
        offsets.collect()
    };
    let topology = request.topology.map(|it| Topology {
        epoch: it.epoch,
        subtopologies: it.subtopologies.into_iter().map(subtopology).collect(),
    });
    StreamsHeartbeat {
        group: shared(request.group_id),
        member: shared(request.member_id),
        epoch: request.member_epoch,
        endpoint_epoch: request.endpoint_information_epoch,
        instance: request.instance_id.map(shared),
        rack: request.rack_id.map(shared),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|it| *it != -1),
        topology: topology.map(Arc::new),
        active: request.active_tasks.map(tasks),
        standby: request.standby_tasks.map(tasks),
        warmup: request.warmup_tasks.map(tasks),
        process: request.process_id.map(shared),
        endpoint: request.user_endpoint.map(|it| (shared(it.host), it.port)),
        tags: request.client_tags.map(pairs),
        task_offsets: request.task_offsets.map(offsets),
        task_end_offsets: request.task_end_offsets.map(offsets),
        shutdown: request.shutdown_application,
        ..StreamsHeartbeat::default()
    }
}

fn pairs<T: FromIterator<(Arc<str>, Arc<str>)>>(pairs: Vec<request::KeyValue<'_>>) -> T {
    let pairs = pairs.into_iter();
    pairs.map(|it| (shared(it.key), shared(it.value))).collect()
}

fn subtopology(it: request::Subtopology<'_>) -> Subtopology {
    let names = |names: Vec<Cow<'_, str>>| names.into_iter().map(shared).collect();
    let topics = |topics: Vec<request::TopicInfo<'_>>| {
        let topics = topics.into_iter().map(|it| InternalTopic {
            name: shared(it.name),
            partitions: it.partitions,
            replication_factor: it.replication_factor,
            configs: pairs(it.topic_configs),
        });
        topics.collect()
    };
    let groups = it.copartition_groups.into_iter();
    let groups = groups.map(|it| CopartitionGroup {
        source_topics: it.source_topics,
        source_regexes: it.source_topic_regex,
        repartition_sources: it.repartition_source_topics,
    });
    Subtopology {
        id: shared(it.subtopology_id),
        source_topics: names(it.source_topics),
        source_regexes: names(it.source_topic_regex),
        changelogs: topics(it.state_changelog_topics),
        repartition_sinks: names(it.repartition_sink_topics),
        repartition_sources: topics(it.repartition_source_topics),
        copartition_groups: groups.collect(),
    }
}

fn finish(context: &mut RequestContext, now: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let outcome = results.into_iter().next().flatten();
    let mut result = match coordinator_response(outcome, ErrorCode::MessageTooLarge) {
        Response::Streams(StreamsResponse::Heartbeat(Ok(result))) => result,
        Response::Streams(StreamsResponse::Heartbeat(Err((error, why)))) => {
            return rejection(context, &call, error, Some(why));
        }
        Response::Refused(ErrorCode::MessageTooLarge) => {
            let why = "The group's records exceed max.message.bytes of __consumer_offsets. Raise \
                       that limit, or split the application.";
            return rejection(
                context,
                &call,
                ErrorCode::UnknownServerError,
                Some(why.into()),
            );
        }
        Response::Refused(error) => return rejection(context, &call, error, None),
        _ => return Reply::Close,
    };
    if let Err(why) = create_missing_topics(context, now, &call, &result) {
        let mut statuses = result.statuses.iter_mut();
        if let Some((_, detail)) = statuses.find(|it| it.0 == StreamsStatus::MissingInternalTopics)
        {
            *detail = format!("{detail}; {why}.");
        }
    }
    let response = build_response(&result);
    context.encode(&call, |w, version| response.encode(w, version))
}

fn rejection(
    context: &mut RequestContext,
    call: &ApiCall,
    error: ErrorCode,
    why: Option<String>,
) -> Reply {
    let response = StreamsGroupHeartbeatResponse {
        error_code: code(context, call.key, error),
        error_message: why.map(Into::into),
        status: Some(Vec::new()),
        ..StreamsGroupHeartbeatResponse::default()
    };
    context.encode(call, |w, version| response.encode(w, version))
}

/// Starts the creation. An error explains why some of the topics will stay missing for now.
fn create_missing_topics(
    context: &mut RequestContext,
    now: Now,
    call: &ApiCall,
    result: &StreamsHeartbeatResult,
) -> Result<(), String> {
    let missing = &result.missing_topics;
    if missing.is_empty() {
        return Ok(());
    }
    let names = || missing.iter().map(|it| &*it.name);
    let guard = context.guard(call);
    let audit = &mut context.audit;
    let denied = names().filter(|it| {
        guard
            .topic_or_cluster(audit, Operation::Create, it)
            .is_err()
    });
    let denied: Vec<&str> = denied.take(NAMED_TOPICS).collect();
    if !denied.is_empty() {
        return Err(format!("the client may not create {}", denied.join(", ")));
    }
    let topics = missing.iter().map(|topic| {
        let configs = topic.configs.iter();
        let configs = configs.map(|(key, value)| (key.to_string(), Some(value.to_string())));
        NewTopic {
            partitions: topic.partitions,
            replication_factor: match topic.replication_factor {
                0 => -1,
                given => given,
            },
            configs: configs.collect(),
            ..NewTopic::with_defaults(&topic.name)
        }
    });
    let backoff_ms = 2 * i64::from(result.heartbeat_interval_ms);
    auto_create::create_for_streams(context, now, topics.collect(), call, backoff_ms);
    let failure = |name| {
        Some(format!(
            "{name} ({})",
            context.creating.failure(name, now.mono)?
        ))
    };
    let failures: Vec<String> = names().filter_map(failure).take(NAMED_TOPICS).collect();
    match failures.is_empty() {
        true => Ok(()),
        false => Err(format!("cannot create {}", failures.join(", "))),
    }
}

fn build_response(result: &StreamsHeartbeatResult) -> StreamsGroupHeartbeatResponse<'_> {
    let statuses = result.statuses.iter().map(|(status, detail)| Status {
        status_code: *status as i8,
        status_detail: detail.into(),
    });
    let assignment = result.assignment.as_ref();
    let endpoints = result.endpoints.as_ref();
    StreamsGroupHeartbeatResponse {
        member_id: (*result.member).into(),
        member_epoch: result.epoch,
        heartbeat_interval_ms: result.heartbeat_interval_ms,
        task_offset_interval_ms: result.task_offset_interval_ms,
        acceptable_recovery_lag: result.acceptable_recovery_lag.unwrap_or(-1),
        status: Some(statuses.collect()),
        active_tasks: assignment.map(|it| task_lists(&it.active)),
        standby_tasks: assignment.map(|it| task_lists(&it.standby)),
        warmup_tasks: assignment.map(|it| task_lists(&it.warmup)),
        endpoint_information_epoch: result.endpoint_epoch,
        partitions_by_user_endpoint: endpoints.map(|it| it.iter().map(endpoint).collect()),
        ..StreamsGroupHeartbeatResponse::default()
    }
}

fn task_lists(tasks: &Tasks) -> Vec<TaskIds<'_>> {
    let lists = tasks.iter().map(|(id, partitions)| TaskIds {
        subtopology_id: (**id).into(),
        partitions: partitions.iter().copied().collect(),
    });
    lists.collect()
}

fn endpoint<'a>(entry: &'a EndpointPartitions) -> EndpointToPartitions<'a> {
    let topic = |(topic, partitions): &'a (Arc<str>, Vec<i32>)| TopicPartition {
        topic: (**topic).into(),
        partitions: partitions.clone(),
    };
    EndpointToPartitions {
        user_endpoint: Endpoint {
            host: (*entry.endpoint.0).into(),
            port: entry.endpoint.1,
        },
        active_partitions: entry.active.iter().map(topic).collect(),
        standby_partitions: entry.standby.iter().map(topic).collect(),
    }
}
