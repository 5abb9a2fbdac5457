//! ApiVersions: key 18, versions 0 to 5.
//!
//! Returns the APIs that are actually served, and the cluster's features. An unknown version gets a
//! version 0 response with UNSUPPORTED_VERSION and only this API's versions, so that the client can
//! retry. The response header is always version 0.
//!
//! Another node's [clock query](crate::peers::clock) gets only the system clock.
//!
//! Version notes: 3: features, and the client's software name and version, which are validated. 4:
//! features with minimum level 0 (version 3 cannot express them and omits them). 5: the cluster and
//! node that the client expects; a mismatch gets REBOOTSTRAP_REQUIRED (KIP-1242).

use std::borrow::Cow;

use ottla_controller::READABLE_FEATURES;
use ottla_machine::Now;
use ottla_protocol::messages::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::{
    ApiVersion, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::admin::forwarded;
use super::{Access, Api, ApiOutcome, advertised, never, table};
use crate::network::connection::Reply;
use crate::peers::clock;
use crate::request::pending_request::ApiCall;
use crate::state::cluster;
use crate::state::request_context::RequestContext;

pub(super) const API: Api = Api {
    key: ApiKey::ApiVersions,
    advertised: 0,
    first: 0,
    last: 5,
    access: Access::Open,
    start,
    finish: never,
};

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    if !(API.first..=API.last).contains(&call.version) {
        return Ok(ApiOutcome::Now(reject(
            context,
            &ApiCall { version: 0, ..call },
            ErrorCode::UnsupportedVersion,
            vec![own()],
        )));
    }
    let body = call.body.clone();
    let request = ApiVersionsRequest::decode(&mut Reader::of_request(&body), call.version)?;
    let is_named =
        is_good(&request.client_software_name) && is_good(&request.client_software_version);
    let refused = if call.version >= 3 && !is_named {
        Some(ErrorCode::InvalidRequest)
    } else {
        misrouted(context, &request)
    };
    if let Some(code) = refused {
        return Ok(ApiOutcome::Now(reject(context, &call, code, Vec::new())));
    }
    if request.client_software_name == clock::NAME {
        let response = clock::response(context.system_clock);
        let reply = context.encode(&call, |w, version| response.encode(w, version));
        return Ok(ApiOutcome::Now(reply));
    }
    if call.version >= 3 {
        let software = format!(
            "{} {}",
            request.client_software_name, request.client_software_version
        );
        context.name(call.reply_to, &software);
        if let ("ottla", Some(conn)) = (&*request.client_software_name, call.reply_to.conn()) {
            context.connections.mark_ottla(conn);
        }
    }
    let of_controller = context.config.is_controller_listener(call.listener);
    let mut response = ApiVersionsResponse {
        api_keys: offered_apis(context, of_controller),
        ..ApiVersionsResponse::default()
    };
    // Other clients have no use for Ottla's own APIs, and some keep the keys in an array.
    let is_ottla = request.client_software_name == "ottla";
    (response.api_keys).retain(|api| is_ottla || is_kafkas(api));
    response.api_keys.sort_by_key(|api| api.api_key);
    if call.version >= 3 {
        let lowest = if call.version == 3 { 1 } else { 0 };
        response.supported_features = READABLE_FEATURES
            .iter()
            .filter(|(_, min, _)| *min >= lowest)
            .map(|(name, min, max)| SupportedFeatureKey {
                name: Cow::Borrowed(name),
                min_version: *min,
                max_version: *max,
            })
            .collect();
        response.finalized_features_epoch = context.image.offset.0;
        response.finalized_features = cluster::features(context)
            .into_iter()
            .map(|(name, level)| FinalizedFeatureKey {
                name: name.into(),
                max_version_level: level,
                min_version_level: level,
            })
            .collect();
    }
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}

fn is_kafkas(api: &ApiVersion) -> bool {
    ApiKey::from_i16(api.api_key).is_some_and(ApiKey::is_kafkas)
}

/// The APIs of a controller listener or a broker listener.
fn offered_apis(context: &RequestContext, of_controller: bool) -> Vec<ApiVersion> {
    let api_keys = table(of_controller).iter().filter_map(|api| {
        let (min_version, max_version) = match of_controller {
            true => advertised(api),
            false => usable_versions(context, api)?,
        };
        Some(ApiVersion {
            api_key: api.key.code(),
            min_version,
            max_version,
        })
    });
    api_keys.collect()
}

/// The versions of an API that a client can use. A forwarded request keeps the client's version, so
/// the controller must support that version too.
fn usable_versions(context: &RequestContext, api: &Api) -> Option<(i16, i16)> {
    let (first, last) = advertised(api);
    let is_forwarded = context.controller_is_elsewhere && forwarded::is_controller_api(api.key);
    let Some(controller) = context
        .controller_versions
        .as_ref()
        .filter(|_| is_forwarded)
    else {
        return Some((first, last));
    };
    let (low, high) = controller.offered(api.key)?;
    Some((first.max(low), last.min(high))).filter(|(first, last)| first <= last)
}

fn own() -> ApiVersion {
    ApiVersion {
        api_key: API.key.code(),
        min_version: API.first,
        max_version: API.last,
    }
}

fn reject(
    context: &mut RequestContext,
    call: &ApiCall,
    code: ErrorCode,
    api_keys: Vec<ApiVersion>,
) -> Reply {
    context.counters.error(ApiKey::ApiVersions, code);
    let response = ApiVersionsResponse {
        error_code: code.code(),
        api_keys,
        ..ApiVersionsResponse::default()
    };
    context.encode(call, |w, version| response.encode(w, version))
}

/// The error for a client that expects another node. It must name both the cluster and the node, or
/// neither.
fn misrouted(context: &RequestContext, request: &ApiVersionsRequest<'_>) -> Option<ErrorCode> {
    match (request.cluster_id.as_deref(), request.node_id) {
        (None, -1) => None,
        (None, _) | (Some(_), -1) => Some(ErrorCode::InvalidRequest),
        (Some(cluster), node) => {
            let here = *cluster == *context.cluster_id && node == context.config.node_id.0;
            (!here).then_some(ErrorCode::RebootstrapRequired)
        }
    }
}

/// Whether a name consists of letters and digits, with `-` and `.` between them.
fn is_good(name: &str) -> bool {
    let inner = |c: u8| c.is_ascii_alphanumeric() || c == b'-' || c == b'.';
    let ends = [name.bytes().next(), name.bytes().last()];
    name.bytes().all(inner)
        && ends
            .iter()
            .all(|end| end.is_some_and(|c| c.is_ascii_alphanumeric()))
}
