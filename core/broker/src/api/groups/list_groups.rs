//! ListGroups: key 16, versions 0 to 5.
//!
//! Queries every coordinator on this node, and returns all their groups or the first error.
//!
//! Lists the groups that the caller may describe, or all with Describe on the cluster.
//!
//! Version notes: 4: states and a state filter. 5: types and a type filter.

use std::sync::Arc;

use ottla_coordinator::{Request, Response};
use ottla_machine::Now;
use ottla_protocol::messages::ListGroupsRequest;
use ottla_protocol::messages::list_groups_response::{ListGroupsResponse, ListedGroup};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};
use ottla_shard::PartitionId;

use super::group_requests::{code, coordinator_response, submit_to_partition};
use crate::api::internal_topics::GROUPS_TOPIC;
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::ListGroups,
    advertised: 0,
    first: 0,
    last: 5,
    access: Access::PerResource,
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = ListGroupsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let pending = context.pending.open(call, None);
    let lower = |filter: &[std::borrow::Cow<'_, str>]| -> Vec<String> {
        filter.iter().map(|it| it.to_lowercase()).collect()
    };
    let states = lower(&request.states_filter);
    let states: Vec<String> = states.iter().map(|it| it.trim().to_owned()).collect();
    let kinds = lower(&request.types_filter);
    let topic = context.image.topic_named(GROUPS_TOPIC).map(Arc::clone);
    if let Some(topic) = topic {
        for index in 0..topic.partitions.len() as i32 {
            let partition = PartitionId {
                topic_id: topic.id,
                index,
            };
            let list = Request::List {
                states: states.clone(),
                kinds: kinds.clone(),
            };
            submit_to_partition(context, pending, partition, list);
        }
    }
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let guard = context.guard(&call);
    let sees_all = guard.allows(Operation::Describe, Resource::Cluster);
    let mut response = ListGroupsResponse::default();
    for outcome in results {
        match coordinator_response(outcome, ErrorCode::UnknownServerError) {
            Response::Listed(mut groups) => {
                groups.retain(|it| {
                    sees_all || guard.allows(Operation::Describe, Resource::Group(&it.group))
                });
                let groups = groups.into_iter().map(|it| ListedGroup {
                    group_id: it.group.to_string().into(),
                    protocol_type: it.protocol_type.to_string().into(),
                    group_state: it.state.into(),
                    group_type: it.kind.name().into(),
                });
                response.groups.extend(groups);
            }
            // This node does not coordinate that partition.
            Response::Refused(ErrorCode::NotCoordinator) => {}
            Response::Refused(error) => {
                response.error_code = code(context, call.key, error);
                response.groups.clear();
                break;
            }
            _ => return Reply::Close,
        }
    }
    context.encode(&call, |w, version| response.encode(w, version))
}
