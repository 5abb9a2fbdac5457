//! AlterClientQuotas: key 49, versions 0 to 1 (KIP-546).
//!
//! Forwarded to the controller, which responds once the changes are committed. Each entity changes
//! atomically.
//!
//! Version notes: 1: flexible.

use ottla_controller::{QuotaAlteration, QuotaValue, Response, SecurityRequest};
use ottla_machine::Now;
use ottla_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use ottla_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use ottla_protocol::{ApiKey, DecodeError, Reader};

use crate::api::security_requests::{error_fields, outcome, per_entry, submit};
use crate::api::{Access, Api, ApiOutcome};
use crate::network::connection::Reply;
use crate::request::pending_request::{ApiCall, PendingRequest};
use crate::security::authorization::{Operation, Resource};
use crate::state::request_context::{PartResult, RequestContext};

pub(in crate::api) const API: Api = Api {
    key: ApiKey::AlterClientQuotas,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::Cluster(Operation::AlterConfigs),
    start,
    finish,
};

/// Decodes the requested changes and the validate-only flag.
fn read(call: &ApiCall) -> Result<(Vec<QuotaAlteration>, bool), DecodeError> {
    let reader = &mut Reader::of_request(&call.body);
    let request = AlterClientQuotasRequest::decode(reader, call.version)?;
    let entities = request.entries.into_iter().map(|entry| {
        let parts = entry.entity.into_iter();
        let entity = parts.map(|it| (it.entity_type.into(), it.entity_name.map(String::from)));
        let ops = entry.ops.into_iter();
        let changes = ops.map(|it| (it.key.into(), (!it.remove).then_some(QuotaValue(it.value))));
        QuotaAlteration {
            entity: entity.collect(),
            changes: changes.collect(),
        }
    });
    Ok((entities.collect(), request.validate_only))
}

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let (entities, validate_only) = read(&call)?;
    let request = SecurityRequest::AlterClientQuotas {
        entities,
        validate_only,
    };
    Ok(submit(context, call, request))
}

fn finish(context: &mut RequestContext, _: Now, pending: PendingRequest<PartResult>) -> Reply {
    let (call, results) = outcome(pending, |response| match response {
        Response::AlterClientQuotas(results) => Some(results),
        _ => None,
    });
    let Ok((entities, validate_only)) = read(&call) else {
        return Reply::Close;
    };
    let results = per_entry(results, entities.len());
    let mut response = AlterClientQuotasResponse::default();
    for (alteration, result) in entities.into_iter().zip(results) {
        if result.is_ok() && !validate_only {
            let change = change(&alteration);
            context.audit_change(&call, Operation::AlterConfigs, Resource::Cluster, &change);
        }
        let (error_code, error_message) = error_fields(context, &call, result.err());
        let entity = alteration
            .entity
            .into_iter()
            .map(|(kind, name)| EntityData {
                entity_type: kind.into(),
                entity_name: name.map(Into::into),
            });
        response.entries.push(EntryData {
            error_code,
            error_message,
            entity: entity.collect(),
        });
    }
    context.encode(&call, |w, version| response.encode(w, version))
}

/// The values come first, because the audit log truncates long names.
fn change(alteration: &QuotaAlteration) -> String {
    let changes = alteration.changes.iter().map(|(key, value)| match value {
        Some(value) => format!("set {key}={}", value.0),
        None => format!("removed {key}"),
    });
    let entity = alteration.entity.iter().map(|(kind, name)| match name {
        Some(name) => format!("{kind} {name}"),
        None => format!("the default {kind}"),
    });
    let (changes, entity): (Vec<_>, Vec<_>) = (changes.collect(), entity.collect());
    format!("{} for {}", changes.join(", "), entity.join(" and "))
}
