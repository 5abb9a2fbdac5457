//! DescribeTopicPartitions: key 75, version 0.
//!
//! Returns all or the named topics in name order, one page of partitions at a time. The response's
//! cursor points to the next page. Each partition includes its eligible leader replicas (KIP-966).
//!
//! Needs Describe on each topic, and a listing omits the others.

use std::collections::BTreeSet;

use ottla_machine::{CollectBTree, NodeId, Now};
use ottla_metadata::{Partition, Topic};
use ottla_protocol::messages::DescribeTopicPartitionsRequest;
use ottla_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::{Access, Api, ApiOutcome, never};
use crate::request::pending_request::ApiCall;
use crate::security::authorization::{self, Guard, Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeTopicPartitions,
    advertised: 0,
    first: 0,
    last: 0,
    access: Access::PerResource,
    start,
    finish: never,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request =
        DescribeTopicPartitionsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let named: BTreeSet<&str> = request
        .topics
        .iter()
        .map(|topic| &*topic.name)
        .collect_btree();
    let cursor = request.cursor.as_ref();
    let (from, first) = cursor.map_or(("", 0), |it| (&*it.topic_name, it.partition_index));
    // A cursor from another request would skip some of the requested topics.
    let foreign = !named.is_empty() && cursor.is_some() && !named.contains(from);
    let most = context.config.max_request_partition_size_limit;
    let mut page = Page {
        guard: context.guard(&call),
        listener: call.listener,
        left: request.response_partition_limit.clamp(1, most.max(1)),
        response: DescribeTopicPartitionsResponse::default(),
    };
    if foreign || first < 0 {
        for name in &named {
            page.reject(context, name, ErrorCode::InvalidRequest);
        }
    } else {
        let is_listing = named.is_empty();
        let all: BTreeSet<&str> = match is_listing {
            true => context
                .image
                .topics()
                .map(|topic| &*topic.name)
                .collect_btree(),
            false => named,
        };
        let image = std::sync::Arc::clone(&context.image);
        let mut all: Vec<String> = all.range(from..).map(|name| (*name).to_owned()).collect();
        all.retain(|name| page.admits(context, name, is_listing));
        for name in &all {
            let first = if *name == from { first } else { 0 };
            match image.topic_named(name) {
                Some(topic) if !page.add(context, topic, first) => break,
                Some(_) => {}
                None if cluster::is_topic_name(name) => {
                    page.reject(context, name, ErrorCode::UnknownTopicOrPartition);
                }
                None => page.reject(context, name, ErrorCode::InvalidTopicException),
            }
        }
    }
    let response = page.response;
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}

struct Page {
    guard: Guard,
    /// The listener that received the request.
    listener: u16,
    /// The number of partitions that still fit on the page.
    left: i32,
    response: DescribeTopicPartitionsResponse<'static>,
}

impl Page {
    /// Whether the caller may see a topic. A denied one gets an error if the client has named it.
    fn admits(&mut self, context: &mut RequestContext, name: &str, is_listing: bool) -> bool {
        let (operation, topic) = (Operation::Describe, Resource::Topic(name));
        if is_listing {
            return self.guard.allows(operation, topic);
        }
        let checked = self.guard.check(&mut context.audit, operation, topic);
        checked
            .map_err(|code| self.reject(context, name, code))
            .is_ok()
    }

    fn reject(&mut self, context: &mut RequestContext, name: &str, code: ErrorCode) {
        let key = ApiKey::DescribeTopicPartitions;
        context.counters.error(key, code);
        let operations = match code {
            ErrorCode::TopicAuthorizationFailed | ErrorCode::InvalidRequest => {
                authorization::NOT_REQUESTED
            }
            _ => self.guard.operations(Resource::Topic(name)),
        };
        self.response
            .topics
            .push(DescribeTopicPartitionsResponseTopic {
                error_code: code.code(),
                name: Some(name.to_owned().into()),
                topic_authorized_operations: operations,
                ..DescribeTopicPartitionsResponseTopic::default()
            });
    }

    /// Adds a topic's partitions from `first` on. Returns `false` and sets the cursor if the page
    /// is full.
    fn add(&mut self, context: &RequestContext, topic: &Topic, first: i32) -> bool {
        let end = topic.partitions.len() as i32;
        let next = |index: i32| {
            Some(Cursor {
                topic_name: topic.name.to_string().into(),
                partition_index: index,
            })
        };
        if self.left == 0 {
            self.response.next_cursor = next(first);
            return false;
        }
        let upto = first.saturating_add(self.left).min(end);
        let listener = self.listener;
        let some = (first..upto).filter_map(|index| describe(context, listener, topic, index));
        self.response
            .topics
            .push(DescribeTopicPartitionsResponseTopic {
                error_code: 0,
                name: Some(topic.name.to_string().into()),
                topic_id: topic.id,
                is_internal: cluster::is_internal(&topic.name),
                partitions: some.collect(),
                topic_authorized_operations: self.guard.operations(Resource::Topic(&topic.name)),
            });
        self.left -= (upto - first).max(0);
        if upto < end {
            self.response.next_cursor = next(upto);
        }
        upto >= end
    }
}

fn describe(
    context: &RequestContext,
    listener: u16,
    topic: &Topic,
    index: i32,
) -> Option<DescribeTopicPartitionsResponsePartition> {
    let partition = topic.partitions.get(usize::try_from(index).ok()?)?;
    let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<i32>>();
    let leader = match cluster::leader_lacks_listener(context, listener, partition) {
        true => Partition::NO_LEADER,
        false => partition.leader,
    };
    Some(DescribeTopicPartitionsResponsePartition {
        error_code: 0,
        partition_index: index,
        leader_id: leader.0,
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: numbers(&partition.replicas),
        isr_nodes: numbers(&partition.isr),
        eligible_leader_replicas: Some(numbers(&partition.elr)),
        last_known_elr: Some(numbers(&partition.last_known_elr)),
        offline_replicas: cluster::offline_replicas(context, listener, partition),
    })
}
