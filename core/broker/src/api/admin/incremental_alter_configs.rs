//! IncrementalAlterConfigs: key 44, versions 0 to 1.
//!
//! Sets a config (operation 0), resets it to its default (1), appends to a list (2) or subtracts
//! from one (3). Each resource changes atomically. The response is sent once the change is
//! committed and in effect. `logger_configs.rs` serves the requests for loggers.
//!
//! Version notes: 1: flexible.

use ottla_controller::{ApiError, ConfigChange};
use ottla_machine::Now;
use ottla_metadata::Resource;
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use ottla_protocol::messages::incremental_alter_configs_response::{
    AlterConfigsResourceResponse, IncrementalAlterConfigsResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::config_changes::{self, ResourceChanges, null};
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::IncrementalAlterConfigs,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::PerResource,
    start,
    finish,
};

/// Decodes the requested changes and the validate-only flag.
pub(super) fn read(call: &ApiCall) -> Result<(Vec<ResourceChanges>, bool), DecodeError> {
    let body = call.body.clone();
    let mut reader = Reader::of_request(&body);
    let request = IncrementalAlterConfigsRequest::decode(&mut reader, call.version)?;
    let wanted = request.resources.iter().map(|it| ResourceChanges {
        resource: Resource {
            kind: it.resource_type,
            name: it.resource_name.to_string(),
        },
        replaces: false,
        changes: it
            .configs
            .iter()
            .map(|config| (config.name.to_string(), change(config)))
            .collect(),
    });
    Ok((wanted.collect(), request.validate_only))
}

fn change(config: &AlterableConfig<'_>) -> Result<ConfigChange, ApiError> {
    let made: fn(String) -> ConfigChange = match config.config_operation {
        0 => ConfigChange::Set,
        1 => return Ok(ConfigChange::Delete),
        2 => ConfigChange::Append,
        3 => ConfigChange::Subtract,
        other => {
            let why = format!("Unknown operations type {other}");
            return Err((ErrorCode::InvalidRequest, why));
        }
    };
    let value = config.value.as_deref();
    let value = value.ok_or_else(|| null(&config.name))?;
    Ok(made(value.to_owned()))
}

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (wanted, validate_only) = read(&call)?;
    let pending = config_changes::submit(context, call, wanted, validate_only);
    Ok(when_complete(context, now, pending))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let call = pending.call.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok((wanted, validate_only)) = read(&call) else {
        return Reply::Close;
    };
    let results = config_changes::results(context, pending, wanted, validate_only);
    respond(context, &call, results)
}

/// Encodes the result of each resource.
pub(super) fn respond(
    context: &mut RequestContext,
    call: &ApiCall,
    results: Vec<(Resource, Result<(), ApiError>)>,
) -> Reply {
    let entry = results.into_iter().map(|(resource, result)| {
        let (code, why) = result.err().unzip();
        AlterConfigsResourceResponse {
            error_code: code.unwrap_or(ErrorCode::None).code(),
            error_message: why.map(Into::into),
            resource_type: resource.kind,
            resource_name: resource.name.into(),
        }
    });
    let response = IncrementalAlterConfigsResponse {
        throttle_time_ms: 0,
        responses: entry.collect(),
    };
    context.encode(call, |w, version| response.encode(w, version))
}
