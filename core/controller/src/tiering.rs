//! The cluster-wide rules of tiered storage (KIP-405, KIP-950).
//!
//! While any topic is tiered, every registered broker can tier. A broker that cannot would treat
//! its local start as the log start, and hide the remote records once it became the leader.

use ottla_metadata::config::{Layers, RESTORE_SOURCE, TieringConfig};
use ottla_metadata::{FeatureRange, Image, resource_type};
use ottla_protocol::ErrorCode;

use crate::{ApiError, Registration};

/// The supported feature that a broker with an object store registers. It is never finalized, so
/// Kafka's controllers ignore it.
pub const TIERED_STORAGE: &str = "ottla.tiered.storage";

const REMEDY: &str = "remote.log.storage.system.enable=true and remote.log.storage.url";

fn can_tier(features: &[FeatureRange]) -> bool {
    features.iter().any(|it| it.name == TIERED_STORAGE)
}

fn invalid(why: String) -> Result<(), ApiError> {
    Err((ErrorCode::InvalidConfig, why))
}

/// Checks the configs of a new topic.
pub(crate) fn check_new(image: &Image, topic: &str, layers: &Layers<'_>) -> Result<(), ApiError> {
    let config = TieringConfig::resolve(layers);
    match (config.is_enabled, config.source) {
        (true, _) => check_enabling(image, topic),
        (false, Some(_)) => invalid(format!(
            "{RESTORE_SOURCE} needs remote.storage.enable=true."
        )),
        (false, None) => Ok(()),
    }
}

/// Checks a change of a topic's configs.
pub(crate) fn check_change(
    image: &Image,
    topic: &str,
    before: &Layers<'_>,
    after: &Layers<'_>,
) -> Result<(), ApiError> {
    let (before, after) = (
        TieringConfig::resolve(before),
        TieringConfig::resolve(after),
    );
    if after.source.is_some() && after.source != before.source {
        return invalid(format!("{RESTORE_SOURCE} can only be set on a new topic."));
    }
    match (before.is_enabled, after.is_enabled) {
        (false, true) => check_enabling(image, topic),
        (true, false) if !after.deletes_on_disable => invalid(format!(
            "Turning remote.storage.enable off deletes the remote records of topic {topic}. To \
             confirm that, also set remote.log.delete.on.disable=true. To keep them readable and \
             only stop the uploads, set remote.log.copy.disable=true instead."
        )),
        _ => Ok(()),
    }
}

fn check_enabling(image: &Image, topic: &str) -> Result<(), ApiError> {
    if [
        "__consumer_offsets",
        "__transaction_state",
        "__share_group_state",
    ]
    .contains(&topic)
    {
        return invalid(format!("The internal topic {topic} cannot be tiered."));
    }
    match image.brokers().find(|it| !can_tier(&it.features)) {
        None => Ok(()),
        Some(broker) => invalid(format!(
            "Tiered Storage functionality is disabled in the broker. Every broker must run \
             Ottla with {REMEDY}. Restart broker {} with them, or unregister it if it is gone.",
            broker.id
        )),
    }
}

/// Rejects a broker without an object store while a topic is tiered.
pub(crate) fn check_broker(image: &Image, broker: &Registration) -> Result<(), ApiError> {
    // A Kafka controller may have enabled tiering for Kafka's plugins, which Ottla then ignores.
    if can_tier(&broker.features) || !image.brokers().any(|it| can_tier(&it.features)) {
        return Ok(());
    }
    let mut topics = image
        .configs()
        .filter(|it| it.0.kind == resource_type::TOPIC);
    let is_true = |value: &String| value.trim().eq_ignore_ascii_case("true");
    match topics.find(|it| it.1.get("remote.storage.enable").is_some_and(is_true)) {
        None => Ok(()),
        Some((topic, _)) => Err((
            ErrorCode::InvalidRegistration,
            format!(
                "Topic {} uses tiered storage, so broker {} must run Ottla with {REMEDY}.",
                topic.name, broker.id
            ),
        )),
    }
}
