//! Upgrades or downgrades feature levels. If one update is invalid, none in the request is applied.
//!
//! `metadata.version` is downgraded only if no metadata would be lost. Enabling ELR writes the same
//! records as in a new cluster, because `min.insync.replicas` must then be the same on all brokers.

use ottla_metadata::levels::METADATA_VERSION;
use ottla_metadata::{Resource, resource_type};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{ConfigRecord, FeatureLevelRecord, MetadataRecord};

use crate::draft::Draft;
use crate::features::{ELR_VERSION, READABLE_FEATURES, unsupported};
use crate::view::DecisionContext;
use crate::{ApiError, FeatureChange, FeatureUpdate, QuorumMembers};

/// The controller only validates this feature. The quorum writes its level as a control record.
const KRAFT_VERSION: &str = "kraft.version";

/// The levels of `metadata.version` at which the record formats changed.
const FORMAT_CHANGES: [i16; 10] = [8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

/// The `metadata.version` that each of these features requires.
const REQUIRED_METADATA_VERSIONS: [(&str, i16); 2] = [(ELR_VERSION, 23), (KRAFT_VERSION, 21)];

/// The level of metadata.version from which Kafka's controllers register.
const CONTROLLER_REGISTRATION: i16 = 15;

/// Applies all updates, or none.
pub(crate) fn decide(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    updates: &[FeatureUpdate],
    kraft_version: i16,
    quorum: &QuorumMembers,
) -> Result<(), ApiError> {
    for update in updates {
        let valid = validate_update(draft, ctx, updates, update, kraft_version);
        valid.and_then(|()| check_controllers(draft, ctx, update, quorum)).map_err(|why| {
            let text = format!(
                "The update failed for all features since the following feature had an error: {why}"
            );
            (ErrorCode::InvalidUpdateVersion, text)
        })?;
    }
    let before = draft.image().clone();
    let changed = updates
        .iter()
        .filter(|it| it.name != KRAFT_VERSION && it.level != before.feature(&it.name));
    for update in changed {
        draft.push(MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: update.name.as_str().into(),
            feature_level: update.level,
        }));
    }
    if before.feature(ELR_VERSION) == 0 && draft.image().feature(ELR_VERSION) > 0 {
        agree_on_min_isr(draft, ctx);
    }
    Ok(())
}

/// Validates one update, or returns an error message.
fn validate_update(
    draft: &Draft,
    ctx: &DecisionContext<'_>,
    updates: &[FeatureUpdate],
    update: &FeatureUpdate,
    kraft_version: i16,
) -> Result<(), String> {
    let (name, level) = (update.name.as_str(), update.level);
    let invalid = |why: String| {
        Err(format!(
            "Invalid update version {level} for feature {name}. {why}"
        ))
    };
    let current = match name {
        KRAFT_VERSION => kraft_version,
        _ => draft.image().feature(name),
    };
    let node = ctx.view.node;
    let range = READABLE_FEATURES.iter().find(|range| range.0 == name);
    match range {
        None => {
            return invalid(format!(
                "Local controller {node} does not support this feature."
            ));
        }
        _ if level < 0 => {
            return invalid("A feature version cannot be less than 0.".to_owned());
        }
        Some((_, low, high)) if !(*low..=*high).contains(&level) => {
            return invalid(format!(
                "Local controller {node} only supports versions {low}-{high}"
            ));
        }
        Some(_) => {}
    }
    // Only the voters must support `kraft.version`.
    for broker in draft.image().brokers().filter(|_| name != KRAFT_VERSION) {
        if let Some(why) = unsupported(&broker.features, name, level) {
            return invalid(format!("Broker {} {why}", broker.id));
        }
    }
    match (level.cmp(&current), update.change) {
        (std::cmp::Ordering::Equal, _) => Ok(()),
        (std::cmp::Ordering::Less, _) if name == KRAFT_VERSION => {
            invalid("Can't downgrade the version of this feature.".to_owned())
        }
        (std::cmp::Ordering::Less, FeatureChange::Upgrade) => invalid(
            "Can't downgrade the version of this feature without setting the upgrade type to one of the downgrades."
                .to_owned(),
        ),
        (std::cmp::Ordering::Less, change) if name == METADATA_VERSION => {
            lower_metadata_version(current, level, change)
        }
        (std::cmp::Ordering::Less, _) => Ok(()),
        (std::cmp::Ordering::Greater, FeatureChange::Upgrade) => {
            let metadata = updates.iter().find(|it| it.name == METADATA_VERSION);
            let metadata = metadata.map_or(draft.image().feature(METADATA_VERSION), |it| it.level);
            let needed = REQUIRED_METADATA_VERSIONS.iter().find(|(feature, _)| *feature == name);
            match needed.filter(|(_, needed)| metadata < *needed) {
                Some((_, needed)) => invalid(format!(
                    "It depends on {METADATA_VERSION} level {needed}, which is {metadata}."
                )),
                None => Ok(()),
            }
        }
        (std::cmp::Ordering::Greater, _) => {
            invalid("Can't downgrade to a newer version.".to_owned())
        }
    }
}

/// Checks that the controllers support a level. Kafka's controller exits at one that it does not.
///
/// A registration outlives its controller, so only members of the quorum count. Otherwise the
/// controllers that a migration has removed would block upgrades forever.
fn check_controllers(
    draft: &Draft,
    ctx: &DecisionContext<'_>,
    update: &FeatureUpdate,
    quorum: &QuorumMembers,
) -> Result<(), String> {
    let (image, name, level) = (draft.image(), update.name.as_str(), update.level);
    // The quorum checks its own feature.
    if name == KRAFT_VERSION || level == image.feature(name) {
        return Ok(());
    }
    let must_register = image.feature(METADATA_VERSION) >= CONTROLLER_REGISTRATION;
    for id in quorum.voters.iter().chain(&quorum.observers) {
        let why = match image.controllers().find(|it| it.id == *id) {
            Some(controller) => unsupported(&controller.features, name, level),
            None => (must_register && *id != ctx.view.node && quorum.voters.contains(id)).then(|| {
                "has not registered, and may not support this feature. Start it, or remove it from the voters.".to_owned()
            }),
        };
        if let Some(why) = why {
            return Err(format!(
                "Invalid update version {level} for feature {name}. Controller {id} {why}"
            ));
        }
    }
    Ok(())
}

fn lower_metadata_version(from: i16, to: i16, change: FeatureChange) -> Result<(), String> {
    if !FORMAT_CHANGES
        .iter()
        .any(|level| (to + 1..=from).contains(level))
    {
        return Ok(());
    }
    let why = match change {
        FeatureChange::UnsafeDowngrade => {
            "Unsafe metadata downgrade is not supported in this version."
        }
        _ => {
            "Refusing to perform the requested downgrade because it might delete metadata information."
        }
    };
    Err(format!(
        "Unsupported {METADATA_VERSION} downgrade from {from} to {to}. {why}"
    ))
}

/// Removes per-broker values of `min.insync.replicas`, and sets a cluster-wide one if there is
/// none.
fn agree_on_min_isr(draft: &mut Draft, ctx: &DecisionContext<'_>) {
    let name = "min.insync.replicas";
    let image = draft.image().clone();
    let set = |resource: &Resource| {
        let values = image.config(resource);
        values.is_some_and(|values| values.contains_key(name))
    };
    let mut records = Vec::new();
    if !set(&Resource::cluster()) {
        let value = ctx.view.statics.text(name).map(str::to_owned);
        records.push((String::new(), value));
    }
    for broker in image.brokers().map(|broker| Resource::broker(broker.id)) {
        if set(&broker) {
            records.push((broker.name, None));
        }
    }
    for (resource_name, value) in records {
        draft.push(MetadataRecord::Config(ConfigRecord {
            resource_type: resource_type::BROKER,
            resource_name: resource_name.into(),
            name: name.into(),
            value: value.map(Into::into),
        }));
    }
}
