//! Sets and removes client quotas. Each entity changes atomically, and an unchanged value writes no
//! record.
//!
//! Kafka resolves the name of an `ip` entity with DNS. Ottla accepts only addresses, but removes
//! the quotas of host names that Kafka has stored.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::quoted;
use ottla_metadata::acl::Host;
use ottla_metadata::quota::{CLIENT_ID, CONNECTION_CREATION_RATE, IP, QuotaEntity, QuotaKey, USER};
use ottla_protocol::messages::client_quota_record::EntityData;
use ottla_protocol::messages::{ClientQuotaRecord, MetadataRecord};

use super::{check_lengths, invalid};
use crate::draft::Draft;
use crate::{ApiError, QuotaAlteration, QuotaValue};

/// The largest fraction that an integer quota may have, as in Kafka.
const ROUNDING: f64 = 1e-6;

/// Returns the result for each entity, in request order.
pub(super) fn alter(draft: &mut Draft, requested: &[QuotaAlteration]) -> Vec<Result<(), ApiError>> {
    let entity = |it: &QuotaAlteration| it.entity.iter().cloned().collect::<QuotaEntity>();
    let mut counts = BTreeMap::<QuotaEntity, usize>::new();
    for alteration in requested {
        *counts.entry(entity(alteration)).or_default() += 1;
    }
    let alter = |alteration| {
        let entity = entity(alteration);
        if counts[&entity] > 1 {
            return invalid("Ignoring duplicate entity: it may appear only once in a request");
        }
        validate_entity(&entity, alteration)?;
        validate_changes(&entity, alteration)?;
        for (key, value) in &alteration.changes {
            write(draft, &entity, key, *value);
        }
        Ok(())
    };
    requested.iter().map(alter).collect()
}

fn write(draft: &mut Draft, entity: &QuotaEntity, key: &str, value: Option<QuotaValue>) {
    if draft
        .image()
        .quotas()
        .configured(entity, key)
        .map(QuotaValue)
        == value
    {
        return;
    }
    let parts = entity.iter().map(|(kind, name)| EntityData {
        entity_type: kind.as_str().into(),
        entity_name: name.as_deref().map(Into::into),
    });
    draft.push(MetadataRecord::ClientQuota(ClientQuotaRecord {
        entity: parts.collect(),
        key: key.into(),
        value: value.map_or(0.0, |value| value.0),
        remove: value.is_none(),
    }));
}

fn validate_entity(entity: &QuotaEntity, alteration: &QuotaAlteration) -> Result<(), ApiError> {
    if entity.is_empty() {
        return invalid("Invalid empty client quota entity");
    }
    if entity.len() < alteration.entity.len() {
        return invalid("Invalid client quota entity, duplicate entity entry");
    }
    check_lengths(entity.values().flatten())?;
    for (kind, name) in entity {
        if ![USER, CLIENT_ID, IP].contains(&kind.as_str()) {
            return invalid(format!(
                "Unhandled client quota entity type: {}",
                quoted(kind)
            ));
        }
        if name.as_deref() == Some("") {
            return invalid(format!("Empty {kind} not supported"));
        }
    }
    let sets_value = alteration.changes.iter().any(|(_, value)| value.is_some());
    match entity.get(IP) {
        Some(_) if entity.len() > 1 => invalid(
            "Invalid quota entity combination, IP entity should not be combined with User or \
             ClientId",
        ),
        Some(Some(name)) if sets_value && Host::address(name).is_none() => invalid(format!(
            "{} is not a valid IP address. Ottla does not resolve host names in quotas.",
            quoted(name)
        )),
        _ => Ok(()),
    }
}

fn validate_changes(entity: &QuotaEntity, alteration: &QuotaAlteration) -> Result<(), ApiError> {
    let mut keys = BTreeSet::new();
    for (key, value) in &alteration.changes {
        if !keys.insert(key) {
            return invalid(format!("Duplicate quota key {}", quoted(key)));
        }
        let Some(QuotaValue(value)) = *value else {
            continue;
        };
        let integer_max = match (entity.contains_key(IP), QuotaKey::named(key)) {
            (true, _) if key == CONNECTION_CREATION_RATE => Some(f64::from(i32::MAX)),
            (false, Some(QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate)) => {
                Some(i64::MAX as f64)
            }
            (false, Some(_)) => None,
            _ => return invalid(format!("Invalid configuration key {}", quoted(key))),
        };
        if value.is_nan() || value <= 0.0 {
            return invalid(format!("Quota {key} must be greater than 0"));
        }
        if value > integer_max.unwrap_or(f64::MAX) {
            return invalid(format!("Proposed value for {key} is too large."));
        }
        if integer_max.is_some() && (value.fract() > ROUNDING || value < 1.0) {
            return invalid(format!("{key} cannot be a fractional value."));
        }
    }
    Ok(())
}
