//! Resolves the settings of one listener: `listener.name.LISTENER.MECHANISM.KEY`, then
//! `listener.name.LISTENER.KEY`, then `KEY`, then the default.
//!
//! Kafka ignores a prefix that is not in lower case. Ottla accepts it, because ignoring a setting
//! such as `ssl.client.auth` would leave the listener unprotected.

use std::fmt;

use ottla_formats::properties::entries;

use super::check::{parse_boolean, parse_integer};
use super::keys::{LISTENER_PREFIX, broker_key};
use super::{Definition, Scope, StaticConfig, lookup};

/// Where a listener's setting comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerLevel {
    /// `listener.name.LISTENER.MECHANISM.KEY`.
    Mechanism,
    /// `listener.name.LISTENER.KEY`.
    Listener,
    /// `KEY`, which all listeners inherit.
    Broker,
    /// The default of `KEY`.
    Default,
}

/// The value of a setting for one listener. `Debug` omits the value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ListenerSetting<'a> {
    /// The key as the operator wrote it, for error messages.
    pub key: &'a str,
    /// The value, which is valid and normalized.
    pub value: &'a str,
    /// Where it comes from.
    pub level: ListenerLevel,
}

impl<'a> ListenerSetting<'a> {
    /// Whether the value is set for this listener rather than inherited.
    pub fn is_prefixed(&self) -> bool {
        matches!(
            self.level,
            ListenerLevel::Mechanism | ListenerLevel::Listener
        )
    }

    /// The value of an integer setting.
    pub fn integer(&self) -> i64 {
        let value = parse_integer(self.value);
        assert!(value.is_some(), "setting {} is not an integer", self.key);
        value.unwrap_or_default()
    }

    /// The value of a boolean setting.
    pub fn is_true(&self) -> bool {
        let value = parse_boolean(self.value);
        assert!(value.is_some(), "setting {} is not a boolean", self.key);
        value.unwrap_or_default()
    }

    /// The entries of a list setting.
    pub fn list(&self) -> Vec<&'a str> {
        entries(self.value).collect()
    }
}

impl fmt::Debug for ListenerSetting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListenerSetting")
            .field("key", &self.key)
            .field("level", &self.level)
            .finish_non_exhaustive()
    }
}

impl StaticConfig {
    /// The effective value of `name` for a listener, and for a SASL mechanism if one is given.
    /// `None` if the setting is unset and has no default. Names are case-insensitive.
    pub fn for_listener(
        &self,
        listener: &str,
        mechanism: Option<&str>,
        name: &str,
    ) -> Option<ListenerSetting<'_>> {
        let definition = lookup(Scope::Broker, name);
        assert!(definition.is_some(), "{name} is not a broker setting");
        let find = |wanted: &str, level| {
            // Lower case sorts last, so Kafka's spelling wins if there are several.
            let mut set = self.set.iter().rev();
            let (key, value) = set.find(|(key, _)| key.eq_ignore_ascii_case(wanted))?;
            Some(ListenerSetting { key, value, level })
        };
        let prefix = format!("{LISTENER_PREFIX}{listener}");
        mechanism
            .and_then(|it| find(&format!("{prefix}.{it}.{name}"), ListenerLevel::Mechanism))
            .or_else(|| find(&format!("{prefix}.{name}"), ListenerLevel::Listener))
            .or_else(|| find(name, ListenerLevel::Broker))
            .or_else(|| {
                Some(ListenerSetting {
                    key: definition?.name,
                    value: definition?.default()?,
                    level: ListenerLevel::Default,
                })
            })
    }

    /// The keys that have a listener prefix, each with its `LISTENER[.MECHANISM]` part and its
    /// definition. The caller can use them to find settings for listeners that do not exist.
    pub fn listener_keys(&self) -> impl Iterator<Item = (&str, &str, &'static Definition)> {
        self.set.keys().filter_map(|key| {
            let (rest, definition) = (key.strip_prefix(LISTENER_PREFIX)?, broker_key(key)?);
            let qualifier = rest.strip_suffix(definition.name)?.strip_suffix('.')?;
            Some((key.as_str(), qualifier, definition))
        })
    }
}
