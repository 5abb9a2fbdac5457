//! Finds static settings that a dynamic broker config overrides.
//!
//! Dynamic configs live in the metadata and survive restarts, so editing the file appears to do
//! nothing. A new cluster even starts with one: `min.insync.replicas`.

use ottla_machine::NodeId;

use super::statics::converted;
use super::{ConfigSource, Definition, Layers, Scope, broker_names, definitions, topic_synonyms};

/// A static setting whose value differs from the dynamic config that replaces it.
#[derive(Clone, Debug, PartialEq)]
pub struct Override {
    static_name: &'static str,
    static_value: String,
    dynamic_key: &'static Definition,
    dynamic_value: String,
    source: ConfigSource,
}

/// The settings that the operator configured and that dynamic configs override.
pub fn overrides(layers: &Layers<'_>) -> Vec<Override> {
    let is_dynamic = |key: &&Definition| key.is_dynamic() && !key.security;
    let keys = definitions(Scope::Broker).iter().filter(is_dynamic);
    keys.filter_map(|key| override_by(key, layers)).collect()
}

fn override_by(key: &'static Definition, layers: &Layers<'_>) -> Option<Override> {
    let dynamic = [
        (layers.broker, ConfigSource::DynamicBroker),
        (layers.cluster, ConfigSource::DynamicDefaultBroker),
    ];
    let (dynamic_value, source) = dynamic.into_iter().find_map(|(layer, source)| {
        let value = layer?.get(key.name)?;
        key.check(value).ok()?;
        Some((key.normalize(value), source))
    })?;
    let mut names = broker_names(key.name).into_iter();
    let static_name = names.find(|name| layers.statics.explicit(name).is_some())?;
    let static_value = layers.statics.explicit(static_name)?.to_owned();
    let synonyms = key
        .topic_setting()
        .map_or(&[][..], |topic| topic_synonyms(topic.name));
    let comparable = |name: &str, value: &str| match synonyms.iter().find(|it| it.0 == name) {
        Some((_, unit)) => converted(value, *unit),
        None => value.to_owned(),
    };
    let differs = comparable(static_name, &static_value) != comparable(key.name, &dynamic_value);
    differs.then_some(Override {
        static_name,
        static_value,
        dynamic_key: key,
        dynamic_value,
        source,
    })
}

impl Override {
    /// The warning for `node`, with the command that makes the static value apply again.
    pub fn warning(&self, node: NodeId, bootstrap_server: &str) -> String {
        let (name, dynamic_name) = (self.static_name, self.dynamic_key.name);
        let (value, dynamic_value) = (&self.static_value, &self.dynamic_value);
        let (scope, entity) = match self.source {
            ConfigSource::DynamicBroker => ("per-broker", format!(" --broker {node}")),
            _ => ("cluster-wide", String::new()),
        };
        // The controller rejects removing this default while ELR is enabled.
        let change = if self.source != ConfigSource::DynamicBroker && name == "min.insync.replicas"
        {
            format!("--config {name}={value}")
        } else {
            format!("--unset {dynamic_name}")
        };
        format!(
            "{name}={value} in this node's configuration is overridden by the {scope} dynamic \
             config {dynamic_name}={dynamic_value}. To apply the configured value, run: \
             ottla cluster config --bootstrap {bootstrap_server}{entity} {change}"
        )
    }
}
