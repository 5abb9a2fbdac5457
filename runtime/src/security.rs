//! Finds the settings that request TLS, SASL or ACLs, which Ottla does not support. Their values
//! may be secrets and are never reported.
//!
//! A security setting is never ignored silently. Either startup fails, or the operator has
//! passed an empty `authorizer.class.name` and a warning lists the ignored settings.

use ottla_metadata::config::{Scope, lookup};

use crate::listeners::Listeners;
use crate::settings::{Setting, Settings, Source};

/// Overriding this key with an empty value disables security.
pub const AUTHORIZER: &str = "authorizer.class.name";

/// Settings of Kafka's standard authorizer, which are not broker settings.
const OF_THE_AUTHORIZER: [&str; 2] = ["super.users", "allow.everyone.if.no.acl.found"];

/// Whether this key and value request security.
pub fn asks(key: &str, value: &str) -> bool {
    if OF_THE_AUTHORIZER.contains(&key) {
        return true;
    }
    if let Some(own) = listener_key(key) {
        return own.contains("ssl.") || own.contains("sasl.") || is_protection(own, value);
    }
    is_protection(key, value)
}

fn is_protection(key: &str, value: &str) -> bool {
    lookup(Scope::Broker, key)
        .is_some_and(|key| key.security && key.default().unwrap_or_default() != value)
}

/// What follows `listener.name.<listener>.` in a key.
pub fn listener_key(key: &str) -> Option<&str> {
    Some(key.strip_prefix("listener.name.")?.split_once('.')?.1)
}

/// Whether the operator has explicitly disabled security.
pub fn is_given_up(settings: &Settings) -> bool {
    let on_purpose = |source: &Source| matches!(source, Source::Override | Source::Program);
    let disables = |setting: &Setting| on_purpose(&setting.source) && setting.value.is_empty();
    settings.find(AUTHORIZER).is_some_and(disables)
}

/// Every setting that requests security, with its source.
pub fn asked(settings: &Settings, listeners: &Listeners) -> Vec<String> {
    let keys = settings
        .iter()
        .filter(|(key, setting)| asks(key, &setting.value))
        .map(|(key, setting)| format!("{key} ({})", setting.source));
    let protocols = listeners
        .secured
        .iter()
        .map(|(place, protocol, by)| format!("{protocol} {place}, by {by}"));
    keys.chain(protocols).collect()
}

#[cfg(test)]
mod tests {
    use super::asks;

    #[test]
    fn security_keys_are_recognized_with_and_without_listener_prefix() {
        for key in [
            "authorizer.class.name",
            "super.users",
            "ssl.keystore.location",
            "sasl.enabled.mechanisms",
            "listener.name.internal.ssl.keystore.location",
            "listener.name.internal.scram-sha-256.sasl.jaas.config",
            "listener.name.internal.principal.builder.class",
        ] {
            assert!(asks(key, "x"), "{key}");
        }
    }

    #[test]
    fn default_values_do_not_request_security() {
        assert!(!asks("authorizer.class.name", ""));
        assert!(!asks("ssl.client.auth", "none"));
        assert!(!asks("num.partitions", "3"));
        assert!(!asks("listener.name.internal.max.connections", "3"));
    }
}
