//! Metadata: key 3, versions 0 to 13.
//!
//! Returns brokers (with their addresses on the request's listener) and topics from the committed
//! image. An unknown topic is created if allowed, and the response waits briefly for it, because
//! some clients do not retry. A topic that is still missing gets UNKNOWN_TOPIC_OR_PARTITION.
//!
//! Needs Describe on each topic, and a listing omits the others. Auto-creation also needs Create on
//! the topic or the cluster.
//!
//! Version notes: 0: an empty list means all topics; 1: null does. 4: the client can forbid
//! auto-creation. 8: authorized operations. 10 and 11 carry topic ids but cannot look topics up by
//! them (INVALID_REQUEST); 12 can, and the id takes precedence over the name. 13: a top-level
//! error.

use std::collections::BTreeSet;

use ottla_machine::{CollectBTree, Now, Time};
use ottla_metadata::{Partition, Topic};
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader, Uuid};

use crate::api::{Access, Api, ApiOutcome, auto_create};
use crate::limits;
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::request::waiter::Waiter;
use crate::security::authorization::{self, Guard, Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::Metadata,
    advertised: 0,
    first: 0,
    last: 13,
    access: Access::PerResource,
    start,
    finish,
};

const FIRST_WITH_LISTENER_NOT_FOUND: i16 = 6;

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = MetadataRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let requested = requested(&request, call.version);
    let guard = context.guard(&call);
    if let Some(until) = awaited(context, &guard, now, requested) {
        context.departures.wait(call, until);
        return Ok(ApiOutcome::Parked);
    }
    let by_id =
        |topic: &MetadataRequestTopic<'_>| !topic.topic_id.is_zero() || topic.name.is_none();
    if let Some(topics) = requested
        && call.version < 12
        && topics.iter().any(by_id)
    {
        return Ok(ApiOutcome::Now(no_ids_yet(context, &call, topics)));
    }
    if let Some(topics) = requested.filter(|_| creates(context, &request)) {
        let mut missing = missing(context, topics);
        let may_create = |name: &String| {
            guard.allows(Operation::Describe, Resource::Topic(name))
                && guard.allows_topic_or_cluster(Operation::Create, name)
        };
        missing.retain(may_create);
        auto_create::create(context, now, &missing, &call);
        let batches = context.creating.batches_of(&missing);
        if !batches.is_empty() {
            let until = now.mono.after_ms(limits::CREATION_MS);
            let pending = context.pending.open(call, Some(until));
            for batch in batches {
                let ticket = context.pending.expect(pending);
                context.creating.wait(batch, ticket);
            }
            return Ok(ApiOutcome::Later(Waiter::of(pending)));
        }
    }
    Ok(ApiOutcome::Now(respond(context, &call, &request)))
}

/// Whether missing topics are created.
fn creates(context: &RequestContext, request: &MetadataRequest<'_>) -> bool {
    request.allow_auto_topic_creation && context.config.auto_create_topics_enable
}

/// The topics that a listing shows to this caller.
fn visible<'a>(context: &'a RequestContext, guard: &'a Guard) -> impl Iterator<Item = &'a Topic> {
    let topics = context.image.topics().map(|topic| &**topic);
    topics.filter(|topic| guard.allows(Operation::Describe, Resource::Topic(&topic.name)))
}

/// The requested topics, or `None` for all.
fn requested<'r, 'a>(
    request: &'r MetadataRequest<'a>,
    version: i16,
) -> Option<&'r [MetadataRequestTopic<'a>]> {
    let topics = request.topics.as_deref();
    topics.filter(|topics| version > 0 || !topics.is_empty())
}

/// The deadline for electing new leaders, if a leader of these topics appears to have failed.
fn awaited(
    context: &RequestContext,
    guard: &Guard,
    now: Now,
    requested: Option<&[MetadataRequestTopic<'_>]>,
) -> Option<Time> {
    let departures = &context.departures;
    if !departures.misses(now.mono) {
        return None;
    }
    let of = |topic: &Topic| {
        let leaders = topic.partitions.iter().map(|partition| partition.leader);
        let awaited = leaders.filter_map(|leader| departures.until(now.mono, leader));
        let is_visible = |_: &Time| guard.allows(Operation::Describe, Resource::Topic(&topic.name));
        awaited.max().filter(is_visible)
    };
    let image = &context.image;
    match requested {
        None => image.topics().filter_map(|topic| of(topic)).max(),
        Some(topics) => {
            let names = topics.iter().map(|it| (it.name.as_deref(), it.topic_id));
            let found =
                names.filter_map(|(name, id)| cluster::topic(image, name.unwrap_or(""), id));
            found.filter_map(of).max()
        }
    }
}

/// Responds once the auto-created topics exist or the wait has timed out.
fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let call = pending.call;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = MetadataRequest::decode(&mut Reader::of_request(&body), call.version) else {
        return Reply::Close;
    };
    respond(context, &call, &request)
}

/// The distinct valid names of requested topics that do not exist.
fn missing(context: &RequestContext, requested: &[MetadataRequestTopic<'_>]) -> Vec<String> {
    let names = requested.iter().filter(|topic| topic.topic_id.is_zero());
    let names = names.filter_map(|topic| topic.name.as_deref());
    let missing = names
        .filter(|name| cluster::is_topic_name(name) && context.image.topic_named(name).is_none());
    let once: BTreeSet<&str> = missing.collect_btree();
    once.into_iter().map(str::to_owned).collect()
}

fn respond(context: &mut RequestContext, call: &ApiCall, request: &MetadataRequest<'_>) -> Reply {
    let guard = context.guard(call);
    let mut topics = match requested(request, call.version) {
        None => visible(context, &guard)
            .map(|topic| describe(context, call, topic))
            .collect(),
        Some(topics) => look_up(context, call, &guard, topics, creates(context, request)),
    };
    for topic in &mut topics {
        let is_denied = topic.error_code == ErrorCode::TopicAuthorizationFailed.code();
        let is_reported = request.include_topic_authorized_operations && !is_denied;
        topic.topic_authorized_operations = match topic.name.as_deref() {
            Some(name) if is_reported => guard.operations(Resource::Topic(name)),
            _ => authorization::NOT_REQUESTED,
        };
    }
    let mut response = response(context, call, topics);
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = guard.operations(Resource::Cluster);
    }
    context.encode(call, |w, version| response.encode(w, version))
}

fn response(
    context: &RequestContext,
    call: &ApiCall,
    topics: Vec<MetadataResponseTopic<'static>>,
) -> MetadataResponse<'static> {
    let mut nodes = cluster::nodes(context, call.listener, true);
    let now = context.counters.now;
    let conn = call.reply_to.conn();
    let connection = conn.and_then(|conn| context.connections.get(conn));
    let is_ottla = connection.is_some_and(|it| it.peer().is_ottla());
    let is_stopping = |id| {
        let broker = context.image.broker(ottla_machine::NodeId(id));
        broker.is_some_and(|it| it.in_controlled_shutdown)
    };
    let lingers = |id| context.departures.names(now, id) && (!is_ottla || is_stopping(id));
    nodes.retain(|node| !node.fenced || lingers(node.id));
    MetadataResponse {
        controller_id: cluster::controller_for_clients(context, &nodes),
        brokers: nodes
            .into_iter()
            .map(|node| MetadataResponseBroker {
                node_id: node.id,
                host: node.host.into(),
                port: node.port,
                rack: node.rack.map(Into::into),
            })
            .collect(),
        cluster_id: Some(context.cluster_id.to_string().into()),
        topics,
        cluster_authorized_operations: authorization::NOT_REQUESTED,
        ..MetadataResponse::default()
    }
}

/// Builds a response with this error for each requested topic. It lists the brokers, because
/// clients stop retrying if there are none.
pub(crate) fn reject(
    context: &mut RequestContext,
    call: &ApiCall,
    code: ErrorCode,
) -> Result<Reply, DecodeError> {
    let request = MetadataRequest::decode(&mut Reader::of_request(&call.body), call.version)?;
    let guard = context.guard(call);
    let all = || {
        let topics = visible(context, &guard);
        let topics = topics.map(|topic| (Some(topic.name.to_string()), topic.id));
        topics.collect::<Vec<_>>()
    };
    let requested = match request.topics {
        Some(topics) if !topics.is_empty() || call.version > 0 => topics
            .into_iter()
            .map(|topic| (topic.name.map(|name| name.into_owned()), topic.topic_id))
            .collect(),
        _ => all(),
    };
    let topics = requested.into_iter().map(|(name, topic_id)| {
        // Older versions do not allow a null name.
        let name = name.or((call.version < 12).then(String::new));
        MetadataResponseTopic {
            name: name.map(Into::into),
            topic_id,
            topic_authorized_operations: authorization::NOT_REQUESTED,
            ..error(code)
        }
    });
    let response = response(context, call, topics.collect());
    Ok(context.encode(call, |w, version| response.encode(w, version)))
}

fn no_ids_yet(
    context: &mut RequestContext,
    call: &ApiCall,
    topics: &[MetadataRequestTopic<'_>],
) -> Reply {
    context
        .counters
        .error(ApiKey::Metadata, ErrorCode::InvalidRequest);
    let topics = topics.iter().map(|topic| MetadataResponseTopic {
        name: Some(topic.name.as_deref().unwrap_or("").to_owned().into()),
        topic_id: topic.topic_id,
        topic_authorized_operations: authorization::NOT_REQUESTED,
        ..error(ErrorCode::InvalidRequest)
    });
    let response = MetadataResponse {
        topics: topics.collect(),
        controller_id: -1,
        cluster_authorized_operations: authorization::NOT_REQUESTED,
        ..MetadataResponse::default()
    };
    context.encode(call, |w, version| response.encode(w, version))
}

fn error(code: ErrorCode) -> MetadataResponseTopic<'static> {
    MetadataResponseTopic {
        error_code: code.code(),
        ..MetadataResponseTopic::default()
    }
}

/// Describes each requested topic once.
fn look_up(
    context: &mut RequestContext,
    call: &ApiCall,
    guard: &Guard,
    requested: &[MetadataRequestTopic<'_>],
    creates: bool,
) -> Vec<MetadataResponseTopic<'static>> {
    let mut answered: BTreeSet<(Uuid, &str)> = BTreeSet::new();
    let mut topics = Vec::new();
    for wanted in requested {
        let by_id = !wanted.topic_id.is_zero();
        let name = wanted.name.as_deref().filter(|_| !by_id);
        if !answered.insert((wanted.topic_id, name.unwrap_or(""))) {
            continue;
        }
        let (audit, image) = (&mut context.audit, &*context.image);
        let found = match name {
            Some(name) => guard.topic(audit, image, Operation::Describe, name),
            None if by_id => {
                guard.topic_with_id(audit, image, Operation::Describe, wanted.topic_id)
            }
            None => Err(ErrorCode::InvalidRequest),
        };
        let code = match (found, name) {
            (Ok(topic), _) => {
                topics.push(describe(context, call, topic));
                continue;
            }
            (Err(unknown @ ErrorCode::UnknownTopicOrPartition), Some(name)) => {
                let created =
                    creates.then(|| guard.topic_or_cluster(audit, Operation::Create, name));
                match created {
                    Some(Err(denied)) => denied,
                    _ if cluster::is_topic_name(name) => unknown,
                    _ => ErrorCode::InvalidTopicException,
                }
            }
            (Err(code), _) => code,
        };
        context.counters.error(ApiKey::Metadata, code);
        let name = name.map(|name| name.to_owned().into());
        topics.push(MetadataResponseTopic {
            name,
            topic_id: wanted.topic_id,
            ..error(code)
        });
    }
    topics
}

fn describe(
    context: &RequestContext,
    call: &ApiCall,
    topic: &Topic,
) -> MetadataResponseTopic<'static> {
    let partitions = (0..).zip(&topic.partitions).map(|(index, partition)| {
        let unreachable = cluster::leader_lacks_listener(context, call.listener, partition);
        let (error, leader) = if unreachable && call.version >= FIRST_WITH_LISTENER_NOT_FOUND {
            (ErrorCode::ListenerNotFound, Partition::NO_LEADER)
        } else if unreachable || !partition.has_leader() {
            (ErrorCode::LeaderNotAvailable, Partition::NO_LEADER)
        } else {
            (ErrorCode::None, partition.leader)
        };
        MetadataResponsePartition {
            error_code: error.code(),
            partition_index: index,
            leader_id: leader.0,
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: partition.replicas.iter().map(|node| node.0).collect(),
            isr_nodes: partition.isr.iter().map(|node| node.0).collect(),
            offline_replicas: cluster::offline_replicas(context, call.listener, partition),
        }
    });
    MetadataResponseTopic {
        name: Some(topic.name.to_string().into()),
        topic_id: topic.id,
        is_internal: cluster::is_internal(&topic.name),
        partitions: partitions.collect(),
        ..MetadataResponseTopic::default()
    }
}
