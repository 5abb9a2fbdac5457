//! AlterConfigs: key 33, versions 0 to 2.
//!
//! Replaces all configs of a resource; omitted ones revert to their defaults. Concurrent callers
//! overwrite each other's changes, so newer clients use IncrementalAlterConfigs.
//!
//! Version notes: 2: flexible.

use ottla_controller::ConfigChange;
use ottla_machine::Now;
use ottla_metadata::Resource;
use ottla_protocol::messages::AlterConfigsRequest;
use ottla_protocol::messages::alter_configs_response::{
    AlterConfigsResourceResponse, AlterConfigsResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::config_changes::{self, ResourceChanges, null};
use crate::api::{Access, Api, ApiOutcome, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::AlterConfigs,
    advertised: 0,
    first: 0,
    last: 2,
    access: Access::PerResource,
    start,
    finish,
};

/// Decodes the requested changes and the validate-only flag.
pub(super) fn read(call: &ApiCall) -> Result<(Vec<ResourceChanges>, bool), DecodeError> {
    let body = call.body.clone();
    let request = AlterConfigsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let wanted = request.resources.iter().map(|it| {
        let set = it.configs.iter().map(|config| {
            let value = config.value.as_deref();
            let value = value.ok_or_else(|| null(&config.name));
            let change = value.map(|value| ConfigChange::Set(value.to_owned()));
            (config.name.to_string(), change)
        });
        ResourceChanges {
            resource: Resource {
                kind: it.resource_type,
                name: it.resource_name.to_string(),
            },
            replaces: true,
            changes: set.collect(),
        }
    });
    Ok((wanted.collect(), request.validate_only))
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
    let entry = results.into_iter().map(|(resource, result)| {
        let (code, why) = result.err().unzip();
        AlterConfigsResourceResponse {
            error_code: code.unwrap_or(ErrorCode::None).code(),
            error_message: why.map(Into::into),
            resource_type: resource.kind,
            resource_name: resource.name.into(),
        }
    });
    let response = AlterConfigsResponse {
        throttle_time_ms: 0,
        responses: entry.collect(),
    };
    context.encode(&call, |w, version| response.encode(w, version))
}
