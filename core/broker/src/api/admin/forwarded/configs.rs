//! The broker's part of a forwarded AlterConfigs or IncrementalAlterConfigs request.
//!
//! Kafka's controller stores broker configs without validating them, because its brokers do that.
//! So this broker validates them too, forwards only the resources that pass, and adds the others
//! to the controller's response.

use bytes::Bytes;
use ottla_controller::{ApiError, ConfigAlteration, ConfigChange};
use ottla_metadata::Resource;
use ottla_metadata::config::check_broker;
use ottla_metadata::resource_type::{BROKER, CLIENT_METRICS, GROUP, TOPIC};
use ottla_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_response, incremental_alter_configs_response,
};
use ottla_protocol::{ApiKey, ErrorCode, Reader, data};

use crate::api::admin::{alter_configs, config_changes, incremental_alter_configs};
use crate::request::forwarding::{Forwarded, Rejected};
use crate::request::pending_request::ApiCall;
use crate::state::request_context::RequestContext;

/// The resources that this broker rejects, and the number of the others. `None` if the request is
/// of another API.
pub(super) fn validate(
    context: &mut RequestContext,
    call: &ApiCall,
) -> Option<(Vec<Rejected>, usize)> {
    let (wanted, _) = match call.key {
        ApiKey::AlterConfigs => alter_configs::read(call).ok()?,
        ApiKey::IncrementalAlterConfigs => incremental_alter_configs::read(call).ok()?,
        _ => return None,
    };
    let resources: Vec<_> = wanted.iter().map(|it| it.resource.clone()).collect();
    let total = resources.len();
    // The controller authorizes all resources. Those that are validated here are authorized first.
    let guard = context.guard(call);
    let authorize = |resource: &Resource| match resource.kind {
        BROKER => config_changes::authorize(&guard, &mut context.audit, resource),
        _ => Ok(()),
    };
    let results = config_changes::validate_request(wanted, Some(context.config.node_id), authorize);
    let results = resources.into_iter().zip(results).enumerate();
    let rejected = results.filter_map(|(index, (resource, result))| {
        let refusal = result.and_then(|it| validate_values(&it)).err()?;
        Some(Rejected {
            index,
            resource,
            refusal,
        })
    });
    let rejected: Vec<Rejected> = rejected.collect();
    let valid = total - rejected.len();
    Some((rejected, valid))
}

fn validate_values(alteration: &ConfigAlteration) -> Result<(), ApiError> {
    match alteration.resource.kind {
        BROKER => {}
        // The controller validates these.
        TOPIC | GROUP | CLIENT_METRICS => return Ok(()),
        other => {
            let why = format!("Unknown resource type {other}");
            return Err((ErrorCode::InvalidRequest, why));
        }
    }
    let for_all = alteration.resource.name.is_empty();
    for (name, change) in &alteration.changes {
        let value = match change {
            ConfigChange::Set(it) | ConfigChange::Append(it) | ConfigChange::Subtract(it) => it,
            ConfigChange::Delete => continue,
        };
        if let Err(bad) = check_broker(name, value, for_all) {
            return Err((ErrorCode::InvalidRequest, bad.to_string()));
        }
    }
    Ok(())
}

/// The request without its rejected resources.
pub(super) fn without(call: &ApiCall, rejected: &[Rejected]) -> Option<Bytes> {
    macro_rules! filtered {
        ($request:ident) => {{
            let mut reader = Reader::of_request(&call.body);
            let mut request = $request::decode(&mut reader, call.version).ok()?;
            let is_valid =
                |index: &usize| rejected.binary_search_by_key(index, |it| it.index).is_err();
            let resources = request.resources.into_iter().enumerate();
            let valid = resources.filter(|(index, _)| is_valid(index));
            request.resources = valid.map(|(_, it)| it).collect();
            data(|w| request.encode(w, call.version)).ok()
        }};
    }
    match call.key {
        ApiKey::AlterConfigs => filtered!(AlterConfigsRequest),
        _ => filtered!(IncrementalAlterConfigsRequest),
    }
}

/// The controller's response, if any resource was forwarded, with the rejected resources back in
/// their places. `None` if the controller's response is malformed.
pub(super) fn merge(forwarded: &Forwarded, body: Option<&[u8]>) -> Option<Bytes> {
    let version = forwarded.call.version;
    macro_rules! merged {
        ($response:ident, $module:ident) => {{
            let mut response = match body {
                Some(body) => $response::decode(&mut Reader::new(body), version).ok()?,
                None => $response::default(),
            };
            let mut others = std::mem::take(&mut response.responses).into_iter();
            for it in &forwarded.rejected {
                let before = it.index.saturating_sub(response.responses.len());
                response.responses.extend(others.by_ref().take(before));
                response
                    .responses
                    .push($module::AlterConfigsResourceResponse {
                        error_code: it.refusal.0.code(),
                        error_message: Some(it.refusal.1.as_str().into()),
                        resource_type: it.resource.kind,
                        resource_name: it.resource.name.as_str().into(),
                    });
            }
            response.responses.extend(others);
            data(|w| response.encode(w, version)).ok()
        }};
    }
    match forwarded.call.key {
        ApiKey::AlterConfigs => merged!(AlterConfigsResponse, alter_configs_response),
        _ => merged!(
            IncrementalAlterConfigsResponse,
            incremental_alter_configs_response
        ),
    }
}
