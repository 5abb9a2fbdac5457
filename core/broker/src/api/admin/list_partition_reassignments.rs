//! ListPartitionReassignments: key 46, version 0.
//!
//! The controller responds from committed metadata. Unknown partitions and those without a
//! reassignment are omitted.

use ottla_machine::{NodeId, Now};
use ottla_metadata::Topic;
use ottla_protocol::messages::ListPartitionReassignmentsRequest;
use ottla_protocol::messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use ottla_protocol::{ApiKey, DecodeError, Reader};

use crate::api::{Access, Api, ApiOutcome, never};
use crate::request::pending_request::ApiCall;
use crate::security::authorization::Operation;
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::ListPartitionReassignments,
    advertised: 0,
    first: 0,
    last: 0,
    access: Access::Cluster(Operation::Describe),
    start,
    finish: never,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let mut reader = Reader::of_request(&body);
    let request = ListPartitionReassignmentsRequest::decode(&mut reader, call.version)?;
    let image = context.image.clone();
    let topics: Vec<OngoingTopicReassignment<'_>> = match &request.topics {
        None => image
            .topics()
            .filter_map(|topic| moving(topic, 0..topic.partitions.len() as i32))
            .collect(),
        Some(named) => {
            let named = named.iter();
            let found = named.filter_map(|it| {
                let indexes = it.partition_indexes.iter().copied();
                moving(image.topic_named(&it.name)?, indexes)
            });
            found.collect()
        }
    };
    let response = ListPartitionReassignmentsResponse {
        topics,
        error_message: None,
        ..ListPartitionReassignmentsResponse::default()
    };
    let reply = context.encode(&call, |w, version| response.encode(w, version));
    Ok(ApiOutcome::Now(reply))
}

fn moving(
    topic: &Topic,
    indexes: impl Iterator<Item = i32>,
) -> Option<OngoingTopicReassignment<'_>> {
    let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    let partitions = indexes.filter_map(|index| {
        let partition = topic.partitions.get(usize::try_from(index).ok()?)?;
        let moves = !(partition.adding.is_empty() && partition.removing.is_empty());
        moves.then(|| OngoingPartitionReassignment {
            partition_index: index,
            replicas: numbers(&partition.replicas),
            adding_replicas: numbers(&partition.adding),
            removing_replicas: numbers(&partition.removing),
        })
    });
    let partitions: Vec<OngoingPartitionReassignment> = partitions.collect();
    (!partitions.is_empty()).then(|| OngoingTopicReassignment {
        name: (&*topic.name).into(),
        partitions,
    })
}
