//! Two disks have every acknowledged record, unless somebody chose otherwise.
//!
//! - A topic without a chosen replication factor gets one replica per registered broker, up to
//!   three. A broker that is down counts too, so an outage does not weaken a new topic.
//! - A new cluster stores `min.insync.replicas=2`. The replication factor caps that, so a single
//!   node stays writable.
//! - A cluster that Kafka or an earlier release founded has a default of 1. Raising it could stop
//!   the producers of existing topics, so each new topic gets 2 as its own config instead.

use ottla_metadata::config::state_topics::SCHEMAS_TOPIC;
use ottla_metadata::config::{DEFAULT_MIN_ISR, DEFAULT_REPLICAS, StaticConfig};
use ottla_metadata::{Image, Resource, Topic};

use crate::choices::{self, Origin};
use crate::view::ControllerView;
use crate::{NewTopic, internal_topics};

pub(crate) const MIN_ISR: &str = "min.insync.replicas";

/// The replication factor that the controller chooses now.
pub(crate) fn automatic_factor(image: &Image) -> usize {
    image.brokers().count().clamp(1, DEFAULT_REPLICAS)
}

/// The replication factor that an automatic topic grows to. A setting that was added after its
/// creation limits that.
pub(crate) fn grown_factor(image: &Image, statics: &StaticConfig, topic: &str) -> usize {
    let limit = configured_factor(statics, topic).and_then(|it| usize::try_from(it).ok());
    automatic_factor(image).min(limit.unwrap_or(DEFAULT_REPLICAS))
}

/// The replication factor that a node's settings specify for a topic.
pub(crate) fn configured_factor(statics: &StaticConfig, topic: &str) -> Option<i16> {
    let setting = match topic {
        SCHEMAS_TOPIC => Some(internal_topics::OFFSETS_REPLICAS),
        _ => internal_topics::factor_setting(topic),
    };
    let setting = setting.unwrap_or("default.replication.factor");
    statics.explicit(setting)?;
    Some(i16::try_from(statics.integer(setting)).unwrap_or(i16::MAX))
}

/// Whether the request or a setting chooses the replication factor of a new topic.
pub(crate) fn origin(statics: &StaticConfig, topic: &NewTopic) -> Origin {
    let is_requested = topic.replication_factor != -1 || !topic.assignments.is_empty();
    match is_requested || configured_factor(statics, &topic.name).is_some() {
        true => Origin::Chosen,
        false => Origin::Automatic,
    }
}

/// The `min.insync.replicas` of a new cluster.
pub(crate) fn initial_min_isr(statics: &StaticConfig) -> String {
    let configured = statics.explicit(MIN_ISR);
    configured.map_or_else(|| DEFAULT_MIN_ISR.to_string(), str::to_owned)
}

/// Whether topics inherit a `min.insync.replicas` of 1 that nobody is known to have chosen.
pub(crate) fn inherits_unchosen_min_isr(image: &Image, view: &ControllerView) -> bool {
    let inherited = image.layers(None, view.node, &view.statics);
    inherited.integer(MIN_ISR) < DEFAULT_MIN_ISR && !is_min_isr_chosen(image, &view.statics)
}

fn is_min_isr_chosen(image: &Image, statics: &StaticConfig) -> bool {
    statics.explicit(MIN_ISR).is_some() || choices::overridden_min_isr(image).is_some()
}

/// Gives a new topic the default `min.insync.replicas` if it would not inherit it.
pub(crate) fn complete(image: &Image, view: &ControllerView, topic: &mut NewTopic) {
    let own = topic.configs.iter_mut().find(|(name, _)| name == MIN_ISR);
    if let Some((_, value)) = own {
        // A broker of 0.4.0 derives a 1 from a small cluster, which looks the same as a choice.
        if let Some(setting) = internal_topics::min_isr_setting(&topic.name)
            && topic.replication_factor == -1
            && value.as_deref() == Some("1")
        {
            *value = Some(view.statics.integer(setting).to_string());
        }
    } else if inherits_unchosen_min_isr(image, view) {
        let value = Some(DEFAULT_MIN_ISR.to_string());
        topic.configs.push((MIN_ISR.to_owned(), value));
    }
}

/// The `min.insync.replicas` that a topic keeps when a request removes its `own`. AlterConfigs
/// removes every config that it omits, so a removal is no choice of the inherited 1.
pub(crate) fn kept_min_isr(image: &Image, view: &ControllerView, own: &str) -> Option<String> {
    let was_safe = own.parse().is_ok_and(|it: i64| DEFAULT_MIN_ISR <= it);
    (was_safe && inherits_unchosen_min_isr(image, view)).then(|| DEFAULT_MIN_ISR.to_string())
}

/// The `min.insync.replicas` in the controller's file, if it must replace a lower cluster-wide one.
/// A request that has overridden the same value stays in effect.
pub(crate) fn raised_min_isr(image: &Image, statics: &StaticConfig) -> Option<i64> {
    statics.explicit(MIN_ISR)?;
    let configured = statics.integer(MIN_ISR);
    let stored = image.config(&Resource::cluster())?.get(MIN_ISR)?;
    let is_higher = stored.trim().parse().is_ok_and(|it: i64| it < configured);
    let is_overridden = choices::overridden_min_isr(image) == Some(configured);
    (is_higher && !is_overridden).then_some(configured)
}

/// Whether somebody chose the setting that lets a single disk acknowledge a topic's records: its
/// one replica, or else the `min.insync.replicas` that it got from a setting.
pub fn is_one_disk_chosen(image: &Image, statics: &StaticConfig, topic: &Topic) -> bool {
    let mut partitions = topic.partitions.iter();
    if !partitions.any(|it| it.replication_factor() == 1) {
        if let Some(setting) = internal_topics::min_isr_setting(&topic.name) {
            return statics.explicit(setting) == Some("1");
        }
        let stored = image.config(&Resource::cluster());
        let is_minimal = stored.and_then(|it| it.get(MIN_ISR)).map(String::as_str) == Some("1");
        let is_requested = is_minimal && choices::overridden_min_isr(image).is_some();
        return is_requested || statics.explicit(MIN_ISR) == Some("1");
    }
    choices::origin(image, topic.id) == Some(Origin::Chosen)
        || configured_factor(statics, &topic.name) == Some(1)
}
