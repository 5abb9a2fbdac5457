//! DescribeClientQuotas: key 48, versions 0 to 1 (KIP-546).
//!
//! Returns the entities that match all components of a filter, with their configured quotas. A
//! strict filter also excludes entities that have other types.
//!
//! Version notes: 1: flexible.

use std::collections::BTreeMap;

use ottla_controller::ApiError;
use ottla_machine::{Now, quoted};
use ottla_metadata::quota::{CLIENT_ID, IP, QuotaEntity, USER};
use ottla_protocol::messages::describe_client_quotas_request::ComponentData;
use ottla_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use ottla_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use crate::api::security_requests::error_fields;
use crate::api::{Access, Api, ApiOutcome, never};
use crate::request::pending_request::ApiCall;
use crate::security::authorization::Operation;
use crate::state::request_context::RequestContext;

pub(in crate::api) const API: Api = Api {
    key: ApiKey::DescribeClientQuotas,
    advertised: 0,
    first: 0,
    last: 1,
    access: Access::Cluster(Operation::DescribeConfigs),
    start,
    finish: never,
};

/// The names that one component of a filter matches.
enum NameFilter<'a> {
    /// This name, where `None` is the default entity.
    Exactly(Option<&'a str>),
    Any,
}

/// The components of a filter by entity type.
type Filter<'a> = BTreeMap<&'a str, NameFilter<'a>>;

fn start(context: &mut RequestContext, _: Now, call: ApiCall) -> Result<ApiOutcome, DecodeError> {
    let reader = &mut Reader::of_request(&call.body);
    let request = DescribeClientQuotasRequest::decode(reader, call.version)?;
    let (filter, quotas) = (filter(&request.components), context.image.quotas().clone());
    let entries = filter.as_ref().ok().map(|filter| {
        let selected = quotas
            .iter()
            .filter(|(entity, _)| matches(filter, request.strict, entity));
        selected
            .map(|(entity, values)| describe(entity, values))
            .collect()
    });
    let (error_code, error_message) = error_fields(context, &call, filter.err());
    let response = DescribeClientQuotasResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        entries,
    };
    Ok(ApiOutcome::Now(
        context.encode(&call, |w, version| response.encode(w, version)),
    ))
}

fn filter<'a>(components: &'a [ComponentData<'_>]) -> Result<Filter<'a>, ApiError> {
    let invalid = |why: &str| Err((ErrorCode::InvalidRequest, why.to_owned()));
    let mut filter = Filter::new();
    for component in components {
        let kind = &*component.entity_type;
        if kind.is_empty() {
            return invalid("Invalid empty entity type.");
        }
        if ![USER, CLIENT_ID, IP].contains(&kind) {
            let why = format!("Unsupported entity type {}", quoted(kind));
            return Err((ErrorCode::UnsupportedVersion, why));
        }
        let names = match (component.match_type, component.r#match.as_deref()) {
            (0, name @ Some(_)) | (1, name @ None) => NameFilter::Exactly(name),
            (2, None) => NameFilter::Any,
            (0..=2, _) => {
                return invalid(
                    "A match string is required with MATCH_TYPE_EXACT, and only with it.",
                );
            }
            (other, _) => return invalid(&format!("Unknown match type {other}")),
        };
        if filter.insert(kind, names).is_some() {
            return invalid(&format!(
                "Entity type {kind} cannot appear more than once in the filter."
            ));
        }
    }
    if filter.contains_key(IP) && filter.len() > 1 {
        return invalid(
            "An IP filter component cannot be combined with a user or client-id component.",
        );
    }
    Ok(filter)
}

fn matches(filter: &Filter<'_>, is_strict: bool, entity: &QuotaEntity) -> bool {
    (!is_strict || entity.len() == filter.len())
        && filter.iter().all(|(kind, names)| {
            entity.get(*kind).is_some_and(|name| match names {
                NameFilter::Exactly(wanted) => name.as_deref() == *wanted,
                NameFilter::Any => true,
            })
        })
}

fn describe<'a>(entity: &'a QuotaEntity, values: &'a BTreeMap<String, f64>) -> EntryData<'a> {
    let entity = entity.iter().map(|(kind, name)| EntityData {
        entity_type: kind.as_str().into(),
        entity_name: name.as_deref().map(Into::into),
    });
    let values = values.iter().map(|(key, value)| ValueData {
        key: key.as_str().into(),
        value: *value,
    });
    EntryData {
        entity: entity.collect(),
        values: values.collect(),
    }
}
