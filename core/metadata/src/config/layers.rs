//! Resolves a topic config through its layers: the topic, the per-broker dynamic config, the
//! cluster-wide dynamic config, the static setting, and the default.

use std::collections::BTreeMap;

use ottla_formats::state_topics::PROTECTION;

use super::check::{parse_boolean, parse_integer, printed};
use super::statics::converted;
use super::{Definition, Scope, StaticConfig, broker_key, broker_names, lookup, topic_synonyms};

/// The source of a value, numbered as in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    /// Set on the topic.
    Topic = 1,
    /// A per-broker dynamic config.
    DynamicBroker = 2,
    /// A cluster-wide dynamic config.
    DynamicDefaultBroker = 3,
    /// A static setting.
    StaticBroker = 4,
    /// The default.
    Default = 5,
    /// Set on the client metrics subscription.
    ClientMetrics = 7,
    /// Set on the group.
    Group = 8,
}

impl ConfigSource {
    /// The number in DescribeConfigs and CreateTopics.
    pub const fn code(self) -> i8 {
        self as i8
    }
}

/// The sources of values, in descending order of precedence.
#[derive(Clone, Copy)]
pub struct Layers<'a> {
    /// The topic's configs.
    pub topic: Option<&'a BTreeMap<String, String>>,
    /// This broker's dynamic configs.
    pub broker: Option<&'a BTreeMap<String, String>>,
    /// The cluster-wide dynamic configs.
    pub cluster: Option<&'a BTreeMap<String, String>>,
    /// This node's static settings.
    pub statics: &'a StaticConfig,
}

/// A value and where it comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    /// The value; `None` where the default is none.
    pub value: Option<String>,
    /// Where it comes from.
    pub source: ConfigSource,
}

impl<'a> Layers<'a> {
    /// Only the static settings.
    pub fn of(statics: &'a StaticConfig) -> Layers<'a> {
        Layers {
            topic: None,
            broker: None,
            cluster: None,
            statics,
        }
    }

    /// The value of a topic config as it is stored, even if it is invalid.
    pub fn topic_value(&self, key: &Definition) -> Resolved {
        self.find(key, |_| true)
    }

    /// The effective value of a topic config. An invalid value falls through to the next layer
    ///.
    pub fn usable(&self, key: &Definition) -> Option<String> {
        self.find(key, |value| key.check(value).is_ok()).value
    }

    fn find(&self, key: &Definition, fits: impl Fn(&str) -> bool) -> Resolved {
        let fallbacks = topic_synonyms(key.name);
        let own = self
            .topic
            .and_then(|values| values.get(key.name).cloned())
            .map(|value| (value, ConfigSource::Topic));
        let dynamic = |layer: Option<&BTreeMap<String, String>>, source| {
            let values = layer?;
            let found = fallbacks.iter().find_map(|(name, unit)| {
                let text = values.get(*name)?;
                Some(converted(text, *unit))
            });
            found.map(|value| (value, source))
        };
        let candidates = [
            own,
            dynamic(self.broker, ConfigSource::DynamicBroker),
            dynamic(self.cluster, ConfigSource::DynamicDefaultBroker),
            self.statics
                .for_topic(fallbacks)
                .map(|value| (value, ConfigSource::StaticBroker)),
        ];
        for (value, source) in candidates.into_iter().flatten() {
            if fits(&value) {
                return Resolved {
                    value: Some(printed(key.kind, &value)),
                    source,
                };
            }
        }
        Resolved {
            value: key.default().map(str::to_owned),
            source: ConfigSource::Default,
        }
    }

    /// The effective value of an integer topic config.
    pub fn integer(&self, name: &str) -> i64 {
        let value = self.typed(name).and_then(|value| parse_integer(&value));
        assert!(value.is_some(), "topic config {name} is not an integer");
        value.unwrap_or_default()
    }

    /// The effective value of a boolean topic config.
    pub fn is(&self, name: &str) -> bool {
        let value = self.typed(name).and_then(|value| parse_boolean(&value));
        assert!(value.is_some(), "topic config {name} is not a boolean");
        value.unwrap_or_default()
    }

    /// The effective value of a topic config as a string.
    pub fn text(&self, name: &str) -> Option<String> {
        self.typed(name)
    }

    /// The effective `state.topic.protection.enable`.
    pub fn protects_state_topics(&self) -> bool {
        let running = self.statics.running(self);
        running.is(PROTECTION)
    }

    fn typed(&self, name: &str) -> Option<String> {
        let key = lookup(Scope::Topic, name);
        assert!(key.is_some(), "{name} is not a topic config");
        key.and_then(|key| self.usable(key))
    }
}

impl StaticConfig {
    /// These settings with the dynamic broker configs applied, including those of listeners.
    /// Values that are invalid or that need a restart are skipped.
    pub fn running(&self, layers: &Layers<'_>) -> StaticConfig {
        let mut running = self.clone();
        for (layer, is_per_broker) in [(layers.cluster, false), (layers.broker, true)] {
            for (name, value) in layer.into_iter().flatten() {
                if let Some(key) = broker_key(name)
                    && key.is_dynamic_for(name)
                    && (is_per_broker || !key.security)
                    && key.check(value).is_ok()
                {
                    if name == key.name {
                        for synonym in broker_names(key.name) {
                            running.unset(synonym);
                        }
                    }
                    running
                        .set
                        .retain(|other, _| !other.eq_ignore_ascii_case(name));
                    running.set.insert(name.clone(), key.normalize(value));
                }
            }
        }
        running
    }
}
