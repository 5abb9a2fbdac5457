//! UpdateFeatures: key 57, versions 0 to 2.
//!
//! Upgrades or downgrades the listed features, all or none.
//!
//! Version notes: 0: a flag that allows downgrades. 1: upgrade types and validate-only. 2: no
//! per-feature results.

use ottla_controller::{ApiError, FeatureChange, FeatureUpdate, QuorumMembers, Request, Response};
use ottla_machine::{Level, NodeId, Now};
use ottla_protocol::messages::UpdateFeaturesRequest;
use ottla_protocol::messages::update_features_response::{
    UpdatableFeatureResult, UpdateFeaturesResponse,
};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::{Access, Api, ApiOutcome, late, when_complete};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::UpdateFeatures,
    advertised: 0,
    first: 0,
    last: 2,
    access: Access::Cluster(Operation::Alter),
    start,
    finish,
};

fn start(context: &mut RequestContext, now: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let body = call.body.clone();
    let request = UpdateFeaturesRequest::decode(&mut Reader::of_request(&body), call.version)?;
    match updates(&request, call.version) {
        Ok(updates) => {
            let pending = context.pending.open(call, None);
            let ticket = context.pending.expect(pending);
            let request = Request::UpdateFeatures {
                updates,
                kraft_version: context.quorum.kraft_version,
                quorum: quorum_members(context, now),
                validate_only: request.validate_only,
            };
            context.requests.push_back((ticket, request));
            Ok(when_complete(context, now, pending))
        }
        Err(refusal) => Ok(ApiOutcome::Now(build_response(
            context,
            &call,
            &request,
            Err(refusal),
        ))),
    }
}

fn quorum_members(context: &RequestContext, now: Now) -> QuorumMembers {
    // The quorum lists an observer for minutes after it has stopped.
    let session_ms = context.config.statics.integer("broker.session.timeout.ms");
    let since = now.wall.0.saturating_sub(session_ms);
    let running = context
        .quorum
        .observers
        .iter()
        .filter(|it| it.last_fetch_ms >= since);
    QuorumMembers {
        voters: context
            .quorum
            .voters
            .iter()
            .map(|it| NodeId(it.id))
            .collect(),
        observers: running.map(|it| NodeId(it.id)).collect(),
    }
}

fn updates(
    request: &UpdateFeaturesRequest<'_>,
    version: i16,
) -> Result<Vec<FeatureUpdate>, ApiError> {
    let updates = request.feature_updates.iter().map(|wanted| {
        let (name, level) = (&*wanted.feature, wanted.max_version_level);
        let invalid = |why: String| {
            let why = format!("Invalid update version {level} for feature {name}. {why}");
            Err((ErrorCode::InvalidUpdateVersion, why))
        };
        let change = match (version, wanted.upgrade_type) {
            (0, _) if wanted.allow_downgrade => FeatureChange::SafeDowngrade,
            (0, _) | (_, 1) => FeatureChange::Upgrade,
            (_, 2) => FeatureChange::SafeDowngrade,
            (_, 3) => FeatureChange::UnsafeDowngrade,
            _ => {
                let why = "The controller does not support the given upgrade type.";
                return invalid(why.to_owned());
            }
        };
        Ok(FeatureUpdate {
            name: name.to_owned(),
            level,
            change,
        })
    });
    updates.collect()
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let PendingRequest { call, results, .. } = pending;
    let body = call.body.clone();
    // `start` has decoded the same bytes, so this cannot fail.
    let Ok(request) = UpdateFeaturesRequest::decode(&mut Reader::of_request(&body), call.version)
    else {
        return Reply::Close;
    };
    let result = match results.into_iter().next().flatten() {
        Some(PartResult::Controller(Response::UpdateFeatures(result))) => result,
        Some(PartResult::Controller(Response::Refused(refusal))) => Err(refusal),
        _ => Err(late()),
    };
    if result.is_ok() && !request.validate_only {
        let levels = request.feature_updates.iter();
        let levels = levels.map(|it| format!("{} {}", it.feature, it.max_version_level));
        let levels = levels.collect::<Vec<_>>().join(", ");
        let text = format!("features updated by {}: {levels}", context.client(&call));
        context.note(Level::Info, text);
        let change = format!("updated features: {levels}");
        context.audit_change(&call, Operation::Alter, Resource::Cluster, &change);
    }
    build_response(context, &call, &request, result)
}

fn build_response(
    context: &mut RequestContext,
    call: &ApiCall,
    request: &UpdateFeaturesRequest<'_>,
    result: Result<(), ApiError>,
) -> Reply {
    let mut response = UpdateFeaturesResponse::default();
    match result {
        Ok(()) if call.version < 2 => {
            let each = request.feature_updates.iter();
            let each = each.map(|update| UpdatableFeatureResult {
                feature: update.feature.to_string().into(),
                ..UpdatableFeatureResult::default()
            });
            response.results = each.collect();
        }
        Ok(()) => {}
        Err((code, why)) => {
            context.counters.error(call.key, code);
            (response.error_code, response.error_message) = (code.code(), Some(why.into()));
        }
    }
    context.encode(call, |w, version| response.encode(w, version))
}
