//! The static settings of one node.
//!
//! Every stored key is in the catalog and every value is valid and normalized, so reading a
//! setting cannot fail.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ottla_formats::properties::{entries, trimmed};
use ottla_machine::CollectBTree;

use super::check::{parse_boolean, parse_integer};
use super::keys::broker_key;
use super::{BadValue, Scope, Unit, displayed, lookup, nearest};

/// The defaults of a single node that differ from Kafka's. DescribeConfigs reports them as static
/// settings. [`StaticConfig::for_cluster_size`] scales them for a cluster.
pub const SHIPPED: &[(&str, &str)] = &[
    (REBALANCE_DELAY, "0"),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
];

/// The default replication factor in a cluster with enough brokers.
pub const DEFAULT_REPLICAS: usize = 3;

/// The `min.insync.replicas` that the controller gives a new cluster, or a new topic of an older
/// one. The catalog keeps Kafka's 1, which still applies to the topics from before.
pub const DEFAULT_MIN_ISR: i64 = 2;

/// Kafka's sample files omit this setting, so a properties file gets Kafka's default of 3000.
pub const REBALANCE_DELAY: &str = "group.initial.rebalance.delay.ms";

/// The reason for rejecting a static setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BadSetting {
    /// The key is unknown.
    Unknown {
        /// The key as it was written.
        name: String,
        /// A similar key that exists.
        nearest: Option<&'static str>,
    },
    /// The value is invalid.
    Value(BadValue),
}

impl fmt::Display for BadSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BadSetting::Unknown {
                name,
                nearest: Some(nearest),
            } => write!(f, "unknown setting {name}; did you mean {nearest}?"),
            BadSetting::Unknown { name, .. } => write!(f, "unknown setting {name}"),
            BadSetting::Value(bad) => bad.fmt(f),
        }
    }
}

impl std::error::Error for BadSetting {}

/// The static settings of one node: the operator's, and Ottla's own defaults. `Debug` hides
/// sensitive values.
#[derive(Clone, PartialEq, Eq)]
pub struct StaticConfig {
    pub(super) set: BTreeMap<String, String>,
    /// The keys of `set` that the operator chose, as opposed to Ottla's own defaults.
    explicit: BTreeSet<String>,
}

impl fmt::Debug for StaticConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set = self.set.iter();
        let shown = set.map(|(name, value)| (name, displayed(Scope::Broker, name, value)));
        f.debug_map().entries(shown).finish()
    }
}

impl Default for StaticConfig {
    fn default() -> StaticConfig {
        let shipped = SHIPPED.iter();
        StaticConfig {
            set: shipped
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect_btree(),
            explicit: BTreeSet::new(),
        }
    }
}

impl StaticConfig {
    /// Ottla's defaults for a single node.
    pub fn new() -> StaticConfig {
        StaticConfig::default()
    }

    /// Sets a value that the operator chose, replacing any earlier one.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), BadSetting> {
        self.set_default(name, value)?;
        self.explicit.insert(name.to_owned());
        Ok(())
    }

    /// Sets a value that Ottla chose, replacing any earlier one.
    pub fn set_default(&mut self, name: &str, value: &str) -> Result<(), BadSetting> {
        let Some(definition) = broker_key(name) else {
            return Err(BadSetting::Unknown {
                name: name.to_owned(),
                nearest: nearest(Scope::Broker, name),
            });
        };
        definition.check(value).map_err(BadSetting::Value)?;
        self.set
            .insert(name.to_owned(), definition.normalize(value));
        self.explicit.remove(name);
        Ok(())
    }

    /// Removes a setting, so that Kafka's default applies.
    pub fn unset(&mut self, name: &str) {
        self.set.remove(name);
        self.explicit.remove(name);
    }

    /// The value that the operator chose, if any.
    pub fn explicit(&self, name: &str) -> Option<&str> {
        self.configured(name)
            .filter(|_| self.explicit.contains(name))
    }

    /// These settings with the default replication factors of a cluster of `brokers`: one replica
    /// per broker, up to three.
    pub fn for_cluster_size(&self, brokers: usize) -> StaticConfig {
        let mut scaled = self.clone();
        let replicas = brokers.clamp(1, DEFAULT_REPLICAS).to_string();
        for name in [
            "default.replication.factor",
            "offsets.topic.replication.factor",
            "share.coordinator.state.topic.replication.factor",
            "transaction.state.log.replication.factor",
        ] {
            if !self.explicit.contains(name) && self.text(name) != Some(&replicas) {
                scaled.set.insert(name.to_owned(), replicas.clone());
            }
        }
        scaled
    }

    /// The value that the operator or Ottla set, ignoring Kafka's default.
    pub fn configured(&self, name: &str) -> Option<&str> {
        self.set.get(name).map(String::as_str)
    }

    /// Everything that is set, by name.
    pub fn all(&self) -> &BTreeMap<String, String> {
        &self.set
    }

    /// The settings that the operator chose and that have no effect. Security settings are left
    /// out, because they stop startup instead.
    pub fn without_effect(&self) -> Vec<&str> {
        let ignored =
            |name: &&str| broker_key(name).is_some_and(|key| !key.has_effect() && !key.security);
        let names = self.explicit.iter().map(String::as_str);
        names.filter(ignored).collect()
    }

    /// The effective value; `None` if the setting is unset and has no default.
    pub fn text(&self, name: &str) -> Option<&str> {
        let key = lookup(Scope::Broker, name);
        assert!(key.is_some(), "{name} is not a broker setting");
        self.configured(name)
            .or_else(|| key.and_then(|key| key.default()))
    }

    /// The effective value of an integer setting that is required or has a default.
    pub fn integer(&self, name: &str) -> i64 {
        let value = self.text(name).and_then(parse_integer);
        assert!(value.is_some(), "broker setting {name} is not an integer");
        value.unwrap_or_default()
    }

    /// The effective value of a boolean setting.
    pub fn is(&self, name: &str) -> bool {
        let value = self.text(name).and_then(parse_boolean);
        assert!(value.is_some(), "broker setting {name} is not a boolean");
        value.unwrap_or_default()
    }

    /// The entries of a list setting; empty if it has no value.
    pub fn list(&self, name: &str) -> Vec<&str> {
        self.text(name).map(entries).into_iter().flatten().collect()
    }

    /// The principals in `super.users`, which separates them with semicolons.
    pub fn super_users(&self) -> impl Iterator<Item = &str> {
        let users = self.text("super.users").unwrap_or_default().split(';');
        users.map(trimmed).filter(|user| !user.is_empty())
    }

    /// The key that signs delegation tokens. `None` if tokens are disabled.
    pub fn token_secret_key(&self) -> Option<&str> {
        self.text("delegation.token.secret.key")
            .filter(|key| !key.is_empty())
    }

    /// Whether `cordoned.log.dirs` keeps new partitions away from a log directory.
    pub fn cordons(&self, dir: &str) -> bool {
        let cordoned = self.list("cordoned.log.dirs");
        cordoned
            .into_iter()
            .any(|named| named == "*" || named == dir)
    }

    /// The static default of a topic config, in that config's unit, ignoring Kafka's defaults.
    pub(super) fn for_topic(&self, fallbacks: &[(&'static str, Unit)]) -> Option<String> {
        fallbacks.iter().find_map(|(name, unit)| {
            let text = self.configured(name)?;
            Some(converted(text, *unit))
        })
    }
}

/// Converts a broker setting to the topic config's unit. A negative time means no limit.
pub(super) fn converted(text: &str, unit: Unit) -> String {
    match (unit, parse_integer(text)) {
        (Unit::Same, _) | (_, None) => text.to_owned(),
        (_, Some(negative)) if negative < 0 => "-1".to_owned(),
        (_, Some(number)) => number.saturating_mul(unit.factor()).to_string(),
    }
}
