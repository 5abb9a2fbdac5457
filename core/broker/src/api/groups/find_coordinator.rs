//! FindCoordinator: key 10, versions 0 to 6.
//!
//! The coordinator is the leader of the key's partition of `__consumer_offsets` (groups, type 0),
//! `__transaction_state` (transactional ids, type 1) or `__share_group_state` (share partitions,
//! type 2). If that topic is missing, it is created and the client is told to retry. Other types
//! get INVALID_REQUEST.
//!
//! Needs Describe on each group or transactional id, and ClusterAction for share keys (type 2). The
//! node creates the topic as itself, but only for an authorized key.
//!
//! Version notes: 1: key types. 4: multiple keys, each with its own error. 6: type 2.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_controller::internal_topic;
use ottla_coordinator::partition_of;
use ottla_coordinator::share::SharePartitionKey;
use ottla_machine::{Now, Time};
use ottla_metadata::{Partition, Topic};
use ottla_protocol::messages::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::group_requests::code;
use crate::api::internal_topics::{GROUPS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::api::{Access, Api, ApiOutcome, auto_create, never};
use crate::request::pending_request::ApiCall;
use crate::security::authorization::{Guard, Operation, Resource};
use crate::state::cluster::{self, BrokerAddress};
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::FindCoordinator,
    advertised: 0,
    first: 0,
    last: 6,
    access: Access::PerResource,
    start,
    finish: never,
};

const FIRST_WITH_MANY: i16 = 4;
const FIRST_WITH_SHARE_KEYS: i16 = 6;
const SHARE: i8 = 2;

/// The topic for a coordinator type.
fn topic_of(kind: i8, version: i16) -> Option<&'static str> {
    match kind {
        0 => Some(GROUPS_TOPIC),
        1 => Some(TRANSACTIONS_TOPIC),
        SHARE if version >= FIRST_WITH_SHARE_KEYS => Some(SHARE_STATE_TOPIC),
        _ => None,
    }
}

/// The text whose hash determines a key's partition, or `None` for an invalid share key.
fn canonical(kind: i8, key: &str) -> Option<Cow<'_, str>> {
    match kind {
        SHARE => SharePartitionKey::parse(key).map(|it| it.to_string().into()),
        _ => Some(key.into()),
    }
}

/// The permission that a key of a coordinator type needs. Unknown types are rejected anyway.
fn permission(kind: i8, key: &str) -> Option<(Operation, Resource<'_>)> {
    match kind {
        0 => Some((Operation::Describe, Resource::Group(key))),
        1 => Some((Operation::Describe, Resource::TransactionalId(key))),
        SHARE => Some((Operation::ClusterAction, Resource::Cluster)),
        _ => None,
    }
}

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = FindCoordinatorRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let kind = request.key_type;
    let guard = context.guard(&call);
    let keys = match call.version {
        FIRST_WITH_MANY.. => &request.coordinator_keys[..],
        _ => std::slice::from_ref(&request.key),
    };
    let is_allowed = |key: &Cow<'_, str>| {
        permission(kind, key).is_none_or(|(operation, resource)| guard.allows(operation, resource))
            && canonical(kind, key).is_some()
    };
    let name = topic_of(kind, call.version).filter(|_| keys.iter().any(is_allowed));
    let topic = name.and_then(|name| topic(context, now, name, &call));
    if let Some(until) = awaited(context, now, topic.as_deref(), &request) {
        context.departures.wait(call, until);
        return Ok(ApiOutcome::Parked);
    }
    let response = if call.version >= FIRST_WITH_MANY {
        let keys = request.coordinator_keys.into_iter();
        let coordinators =
            keys.map(|key| find(context, &guard, topic.as_deref(), &call, kind, key));
        FindCoordinatorResponse {
            coordinators: coordinators.collect(),
            ..FindCoordinatorResponse::default()
        }
    } else {
        let found = find(context, &guard, topic.as_deref(), &call, kind, request.key);
        FindCoordinatorResponse {
            error_code: found.error_code,
            error_message: found.error_message,
            node_id: found.node_id,
            host: found.host,
            port: found.port,
            ..FindCoordinatorResponse::default()
        }
    };
    let reply = context.encode(&call, |w, version| response.encode(w, version));
    Ok(ApiOutcome::Now(reply))
}

/// The deadline for electing new coordinators, if a current one appears to have failed.
fn awaited(
    context: &RequestContext,
    now: Now,
    topic: Option<&Topic>,
    request: &FindCoordinatorRequest<'_>,
) -> Option<Time> {
    let keys = request.coordinator_keys.iter().chain([&request.key]);
    let leaders = keys.filter_map(|key| partition(topic?, key));
    let awaited = leaders.filter_map(|it| context.departures.until(now.mono, it.leader));
    awaited.max()
}

fn find<'a>(
    context: &mut RequestContext,
    guard: &Guard,
    topic: Option<&Topic>,
    call: &ApiCall,
    kind: i8,
    key: Cow<'a, str>,
) -> Coordinator<'a> {
    let found = match (topic_of(kind, call.version), canonical(kind, &key)) {
        (Some(_), Some(key)) => leader(context, topic, call.listener, &key).ok_or((
            ErrorCode::CoordinatorNotAvailable,
            "The coordinator is not available.",
        )),
        (Some(_), None) => Err((
            ErrorCode::InvalidRequest,
            "Expected group:topicId:partition.",
        )),
        (None, _) => Err((
            ErrorCode::InvalidRequest,
            "Unsupported coordinator key type.",
        )),
    };
    let authorized = permission(kind, &key).map_or(Ok(()), |(operation, resource)| {
        let checked = guard.check(&mut context.audit, operation, resource);
        checked.map_err(|error| (error, resource.error_message()))
    });
    match authorized.and(found) {
        Ok(node) => Coordinator {
            key,
            node_id: node.id,
            host: node.host.into(),
            port: node.port,
            error_message: Some(no_error(call.version).into()),
            ..Coordinator::default()
        },
        Err((error, why)) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code: code(context, ApiKey::FindCoordinator, error),
            error_message: Some(why.into()),
            ..Coordinator::default()
        },
    }
}

/// Kafka's error message on success: "NONE" before version 4, and empty from then on.
fn no_error(version: i16) -> &'static str {
    if version < FIRST_WITH_MANY {
        "NONE"
    } else {
        ""
    }
}

/// Finds a coordinator's topic, and starts creating it if it is missing.
pub(in crate::api) fn topic(
    context: &mut RequestContext,
    now: Now,
    name: &str,
    by: &ApiCall,
) -> Option<Arc<Topic>> {
    let found = context.image.topic_named(name).cloned();
    if found.is_none() {
        let brokers = context.image.brokers().count();
        let topic = internal_topic(name, &context.config.statics.for_cluster_size(brokers));
        if let Some(topic) = topic {
            auto_create::create_internal(context, now, topic, by);
        }
    }
    found
}

/// The partition whose leader is the coordinator of a key.
fn partition<'a>(topic: &'a Topic, key: &str) -> Option<&'a Partition> {
    let index = partition_of(key, topic.partitions.len() as i32);
    let partition = topic.partitions.get(usize::try_from(index).ok()?);
    partition.map(|it| &**it)
}

fn leader(
    context: &RequestContext,
    topic: Option<&Topic>,
    listener: u16,
    key: &str,
) -> Option<BrokerAddress> {
    let partition = partition(topic?, key);
    let leader = partition.filter(|it| it.has_leader()).map(|it| it.leader.0);
    let node = leader.and_then(|id| cluster::node(context, listener, id));
    node.filter(|node| !node.fenced)
}
