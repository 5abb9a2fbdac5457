//! DescribeCluster: key 60, versions 0 to 2.
//!
//! Returns the brokers with their addresses on the request's listener, or the controllers on the
//! controller listener (KIP-919). Requesting the other type gets MISMATCHED_ENDPOINT_TYPE. A new
//! node that does not know its cluster yet returns only itself and no cluster id.
//!
//! On the controller listener, it needs Alter on the cluster as in Kafka, or ClusterAction, because
//! a new node finds its cluster with it.
//!
//! Version notes: 1: endpoint types. 2: fenced brokers, on request.

use ottla_machine::{NodeId, Now};
use ottla_protocol::messages::DescribeClusterRequest;
use ottla_protocol::messages::describe_cluster_response::{
    DescribeClusterBroker, DescribeClusterResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::{Access, Api, ApiOutcome, never};
use crate::peers::describe_cluster;
use crate::request::pending_request::ApiCall;
use crate::security::authorization::{self, Operation, Resource};
use crate::state::cluster;
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeCluster,
    advertised: 0,
    first: 0,
    last: 2,
    access: Access::Request(authorize),
    start,
    finish: never,
};

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = describe_cluster::CONTROLLERS;

fn authorize(context: &mut RequestContext, call: &ApiCall) -> Result<(), ErrorCode> {
    let is_node = context
        .guard(call)
        .allows(Operation::ClusterAction, Resource::Cluster);
    match context.config.is_controller_listener(call.listener) && !is_node {
        true => context.authorize(call, Operation::Alter, Resource::Cluster),
        false => Ok(()),
    }
}

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let request =
        DescribeClusterRequest::decode(&mut Reader::of_request(&call.body), call.version)?;
    let of_controllers = context.config.is_controller_listener(call.listener);
    let own_type = if of_controllers { CONTROLLERS } else { BROKERS };
    let mut response = DescribeClusterResponse {
        controller_id: -1,
        // Version 0 has no endpoint type, and can encode only the default.
        endpoint_type: if call.version == 0 { BROKERS } else { own_type },
        cluster_authorized_operations: authorization::NOT_REQUESTED,
        ..DescribeClusterResponse::default()
    };
    let refused = match request.endpoint_type {
        known if known == own_type => None,
        _ if call.version == 0 => Some((
            ErrorCode::InvalidRequest,
            "This is a controller listener, which needs version 1 or later.",
        )),
        CONTROLLERS => Some((
            ErrorCode::MismatchedEndpointType,
            "This is a broker listener, but the request is for controller endpoints.",
        )),
        BROKERS => Some((
            ErrorCode::MismatchedEndpointType,
            "This is a controller listener, but the request is for broker endpoints.",
        )),
        _ => Some((
            ErrorCode::UnsupportedEndpointType,
            "Unsupported endpoint type. Use 1 (brokers) or 2 (controllers).",
        )),
    };
    if let Some((code, why)) = refused {
        context.counters.error(ApiKey::DescribeCluster, code);
        (response.error_code, response.error_message) = (code.code(), Some(why.into()));
    } else if of_controllers {
        response.cluster_id = context.cluster_id.to_string().into();
        response.controller_id = context.quorum.leader_id;
        response.brokers = controllers(context, call.listener);
    } else {
        let nodes = cluster::nodes(context, call.listener, request.include_fenced_brokers);
        response.cluster_id = context.cluster_id.to_string().into();
        response.controller_id = cluster::controller_for_clients(context, &nodes);
        let brokers = nodes.into_iter().map(|node| DescribeClusterBroker {
            broker_id: node.id,
            host: node.host.into(),
            port: node.port,
            rack: node.rack.map(Into::into),
            is_fenced: node.fenced,
        });
        response.brokers = brokers.collect();
        if request.include_cluster_authorized_operations {
            response.cluster_authorized_operations =
                context.guard(&call).operations(Resource::Cluster);
        }
    }
    let reply = context.encode(&call, |w, version| response.encode(w, version));
    Ok(ApiOutcome::Now(reply))
}

/// The voters, with their addresses on the request's listener.
fn controllers(context: &RequestContext, listener: u16) -> Vec<DescribeClusterBroker<'static>> {
    if context.cluster_id.is_empty() {
        return vec![DescribeClusterBroker {
            broker_id: context.config.node_id.0,
            ..DescribeClusterBroker::default()
        }];
    }
    let nodes = context.quorum.nodes.iter();
    let nodes = nodes.filter_map(|node| {
        let at = cluster::controller_endpoint(context, listener, NodeId(node.id))?;
        Some(DescribeClusterBroker {
            broker_id: node.id,
            host: at.host.to_string().into(),
            port: i32::from(at.port),
            ..DescribeClusterBroker::default()
        })
    });
    nodes.collect()
}
