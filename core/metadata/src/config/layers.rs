//! Resolves a topic config through its layers: the topic, the per-broker dynamic config, the
//! cluster-wide dynamic config, the static setting, and the default.

use std::collections::BTreeMap;

use super::check::{parse_boolean, parse_whole, printed};
use super::statics::converted;
use super::{ConfigSource, Definition, Scope, StaticConfig, lookup, topic_synonyms};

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
    /// (C1).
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
        let value = self.typed(name).and_then(|value| parse_whole(&value));
        assert!(value.is_some(), "C1: {name} does not resolve to an integer");
        value.unwrap_or_default()
    }

    /// The effective value of a boolean topic config.
    pub fn is(&self, name: &str) -> bool {
        let value = self.typed(name).and_then(|value| parse_boolean(&value));
        assert!(
            value.is_some(),
            "C1: {name} resolves to neither true nor false"
        );
        value.unwrap_or_default()
    }

    /// The effective value of a topic config as a string.
    pub fn text(&self, name: &str) -> Option<String> {
        self.typed(name)
    }

    fn typed(&self, name: &str) -> Option<String> {
        let key = lookup(Scope::Topic, name);
        assert!(key.is_some(), "C1: {name} is not a topic's key");
        key.and_then(|key| self.usable(key))
    }
}
