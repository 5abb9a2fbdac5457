//! ListConfigResources: key 74, versions 0 to 1.
//!
//! Lists configurable resources: all topics, brokers and broker loggers, and the groups and client
//! metrics that have configs.
//!
//! Version notes: 0: named ListClientMetricsResources, and returns only those. 1: a type filter;
//! empty means all.

use ottla_machine::Now;
use ottla_metadata::resource_type::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use ottla_protocol::messages::ListConfigResourcesRequest;
use ottla_protocol::messages::list_config_resources_response::{
    ConfigResource, ListConfigResourcesResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::{Access, Api, ApiOutcome, never};
use crate::request::pending_request::ApiCall;
use crate::security::authorization::Operation;
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::ListConfigResources,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::Cluster(Operation::DescribeConfigs),
    start,
    finish: never,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = ListConfigResourcesRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let known = [GROUP, CLIENT_METRICS, BROKER_LOGGER, BROKER, TOPIC];
    let types = match (call.version, request.resource_types.as_slice()) {
        (0, _) => vec![CLIENT_METRICS],
        (_, []) => known.to_vec(),
        (_, types) => types.to_vec(),
    };
    let mut response = ListConfigResourcesResponse::default();
    if !types.iter().all(|wanted| known.contains(wanted)) {
        let code = ErrorCode::UnsupportedVersion;
        context.counters.error(call.key, code);
        response.error_code = code.code();
        let reply = context.encode(&call, |w, version| response.encode(w, version));
        return Ok(ApiOutcome::Now(reply));
    }
    for kind in known.into_iter().filter(|kind| types.contains(kind)) {
        let image = &context.image;
        let names: Vec<String> = match kind {
            TOPIC => image.topics().map(|it| it.name.to_string()).collect(),
            BROKER | BROKER_LOGGER => image.brokers().map(|it| it.id.to_string()).collect(),
            _ => {
                let set = image.configs().map(|(resource, _)| resource);
                let set = set.filter(|resource| resource.kind == kind);
                set.map(|resource| resource.name.clone()).collect()
            }
        };
        let named = names.into_iter().map(|name| ConfigResource {
            resource_name: name.into(),
            resource_type: kind,
        });
        response.config_resources.extend(named);
    }
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}
