//! Finds the settings that request TLS, SASL or ACLs, and those among them that would be ignored.
//! Their values may be secrets and are never reported.

use ottla_metadata::config::{Definition, Scope, broker_key, lookup};

use super::inputs::Inputs;
use crate::listeners::{Listeners, MAP, protocol_map};
use crate::settings::{Setting, Settings, Source};

/// Overriding this key with an empty value disables ACLs, and lets a node start with unusable
/// security settings.
pub const AUTHORIZER: &str = "authorizer.class.name";

/// The settings that only an authorizer reads.
pub(super) const OF_THE_AUTHORIZER: [&str; 2] = ["super.users", "allow.everyone.if.no.acl.found"];

/// The features that Ottla lacks, by the prefix of their settings.
const UNSUPPORTED: [(&str, &str); 2] = [
    ("sasl.kerberos.", "Kerberos"),
    ("sasl.oauthbearer.assertion.", "the JWT bearer grant"),
];

/// Prefixes of the settings that cannot differ between listeners.
const OF_THE_NODE: [&str; 7] = [
    "allow.everyone.",
    "authorizer.",
    "delegation.",
    "sasl.mechanism.",
    "sasl.scram.",
    "security.",
    "super.",
];

/// Prefixes of the settings that can differ between the mechanisms of a listener.
const OF_A_MECHANISM: [&str; 6] = [
    "connections.max.reauth.",
    "sasl.client.",
    "sasl.jaas.",
    "sasl.login.",
    "sasl.oauthbearer.",
    "sasl.server.callback.",
];

/// Settings that only tune TLS, and that are common in the files of plaintext nodes.
const WITHOUT_PROTECTION: [&str; 6] = [
    "ssl.endpoint.identification.algorithm",
    "ssl.keymanager.algorithm",
    "ssl.keystore.type",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
    "ssl.truststore.type",
];

const MECHANISMS: [&str; 4] = ["plain", "scram-sha-256", "scram-sha-512", "oauthbearer"];

/// Whether this key and value request security.
pub fn asks(key: &str, value: &str) -> bool {
    let own = listener_key(key);
    OF_THE_AUTHORIZER.contains(&key)
        || own.is_some_and(|own| own.contains("ssl.") || own.contains("sasl."))
        || broker_key(key).is_some_and(|it| it.security && !is_default(it, value))
}

/// Whether an unknown key may be a misspelled setting for TLS or SASL.
pub fn resembles(key: &str) -> bool {
    let own = key.strip_prefix("listener.name.").unwrap_or(key);
    own.starts_with("ssl.") || own.starts_with("sasl.")
}

fn is_default(definition: &Definition, value: &str) -> bool {
    definition.default().unwrap_or_default() == value
}

/// What follows `listener.name.<listener>.` in a key.
pub fn listener_key(key: &str) -> Option<&str> {
    Some(key.strip_prefix("listener.name.")?.split_once('.')?.1)
}

/// Whether the operator has explicitly emptied [`AUTHORIZER`]. An empty value in a file or in the
/// environment is only Kafka's default.
pub fn is_given_up(settings: &Settings) -> bool {
    let on_purpose = |source: &Source| matches!(source, Source::Override | Source::Program);
    let disables = |setting: &Setting| on_purpose(&setting.source) && setting.value.is_empty();
    settings.find(AUTHORIZER).is_some_and(disables)
}

/// Every setting that requests security, with its source, and every secured listener.
pub fn asked(settings: &Settings, listeners: &Listeners) -> Vec<String> {
    let protocols = listeners.protocols.iter().filter(|it| it.1.is_secured());
    let protocols = protocols.map(|(name, protocol)| format!("{protocol} for the listener {name}"));
    requests(settings, |_| true)
        .into_iter()
        .chain(protocols)
        .collect()
}

/// The settings that request security and whose name without a prefix matches, with their sources.
pub(super) fn requests(settings: &Settings, matches: impl Fn(&str) -> bool) -> Vec<String> {
    requests_with(settings, |name, _| matches(name))
}

/// Like [`requests`], but `matches` also gets the value.
fn requests_with(settings: &Settings, matches: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let name = |key| broker_key(key).map_or(key, |it| it.name);
    let found = settings.iter();
    let found = found.filter(|(key, it)| asks(key, &it.value) && matches(name(key), &it.value));
    found
        .map(|(key, it)| format!("{key} ({})", it.source))
        .collect()
}

/// Whether a node that ignores this setting is less protected than the operator expects.
fn protects(name: &str, value: &str) -> bool {
    let opens = [
        ("allow.everyone.if.no.acl.found", "true"),
        ("ssl.client.auth", "none"),
    ];
    let opens = (opens.iter()).any(|it| it.0 == name && it.1.eq_ignore_ascii_case(value));
    !opens && !value.is_empty() && !WITHOUT_PROTECTION.contains(&name)
}

pub(super) fn has_authorizer(settings: &Settings) -> bool {
    settings.value(AUTHORIZER).is_some_and(|it| !it.is_empty())
}

/// An error message for each way in which the node would be less protected than its settings say.
pub(super) fn problems(inputs: Inputs<'_>) -> Vec<String> {
    let mut known = protocol_map(inputs.settings)
        .ok()
        .flatten()
        .unwrap_or_default();
    known.extend(inputs.listeners.protocols.clone());
    let known: Vec<String> = known.keys().map(|it| it.to_ascii_lowercase()).collect();
    let mut problems = Vec::new();
    for (key, setting) in inputs.settings.iter() {
        if let Some(definition) = broker_key(key).filter(|it| it.security)
            && let Some(why) = unsupported(definition, &setting.value)
                .or_else(|| misplaced(key, definition, &known))
                .filter(|_| asks(key, &setting.value))
        {
            problems.push(format!("{key} ({}): {why}", setting.source));
        }
    }
    problems.extend(unprotected(inputs).or_else(|| without_protocol(inputs)));
    problems
}

fn unsupported(definition: &Definition, value: &str) -> Option<String> {
    let mut features = UNSUPPORTED.iter();
    let (_, feature) = features.find(|(prefix, _)| definition.name.starts_with(prefix))?;
    (!is_default(definition, value))
        .then(|| format!("Ottla does not support {feature}: remove the setting"))
}

/// Why no listener would read a key with this prefix. Nodes may share a file, so any listener in
/// the protocol map counts.
fn misplaced(key: &str, definition: &Definition, known: &[String]) -> Option<String> {
    let name = definition.name;
    let prefix = key.strip_prefix("listener.name.")?.strip_suffix(name)?;
    let prefix = prefix.trim_end_matches('.').to_ascii_lowercase();
    let is_in = |prefixes: &[&str]| prefixes.iter().any(|it| name.starts_with(it));
    if is_in(&OF_THE_NODE) {
        return Some(format!("this cannot differ between listeners: set {name}"));
    }
    if known.contains(&prefix) {
        return None;
    }
    let parts = prefix.rsplit_once('.');
    match parts.filter(|it| known.iter().any(|name| name == it.0) && MECHANISMS.contains(&it.1)) {
        Some(_) if is_in(&OF_A_MECHANISM) => None,
        Some((listener, _)) => Some(format!(
            "this cannot differ between mechanisms: set listener.name.{listener}.{name}"
        )),
        None => Some(format!(
            "{prefix} is not LISTENER or LISTENER.MECHANISM: the listeners are {}, and the \
             mechanisms are {}. In an environment variable, write __ for _ and ___ for -",
            known.join(", "),
            MECHANISMS.join(", ")
        )),
    }
}

/// Reports security settings on a node that would be open to everyone.
fn unprotected(inputs: Inputs<'_>) -> Option<String> {
    let Inputs {
        settings,
        listeners,
        ..
    } = inputs;
    if !inputs.secured().is_empty() {
        return None;
    }
    // A dedicated controller may share its settings with the brokers, and needs some of them.
    let map = protocol_map(settings).ok().flatten().unwrap_or_default();
    if inputs.quorum.without_clients && map.contains_key(&listeners.controller_name) {
        return None;
    }
    let is_of_acls = |name: &str| name == AUTHORIZER || OF_THE_AUTHORIZER.contains(&name);
    let unused = requests_with(settings, |name, value| {
        protects(name, value) && !(is_of_acls(name) && has_authorizer(settings))
    });
    let is_of_listeners = |name: &str, value: &str| protects(name, value) && !is_of_acls(name);
    let what = match requests_with(settings, is_of_listeners).is_empty() {
        true => format!("{AUTHORIZER} is not set"),
        false => format!("every listener in {} is PLAINTEXT", listeners.by),
    };
    (!unused.is_empty()).then(|| {
        format!(
            "these settings would protect nothing, because {what}: {}. Complete the configuration, \
             remove them, or set {} to run without them",
            unused.join("; "),
            settings.asker.empties(AUTHORIZER)
        )
    })
}

/// Beside secured listeners, a listener is PLAINTEXT only if its name or the map says so.
fn without_protocol(inputs: Inputs<'_>) -> Option<String> {
    let listeners = inputs.listeners;
    let name = listeners
        .without_protocol
        .iter()
        .find(|it| inputs.uses(it))?;
    (!inputs.secured().is_empty()).then(|| {
        format!(
            "{}: the listener {name} has no security protocol, although other listeners are \
             secured: write each address as NAME://HOST:PORT, and add {name}:PROTOCOL to {MAP}",
            listeners.by
        )
    })
}

/// Whether a setting may carry a listener prefix in a node's validated settings.
pub(crate) fn is_per_listener(name: &str) -> bool {
    name.starts_with("max.connection")
        || name.starts_with("connection.failed.authentication.")
        || lookup(Scope::Broker, name).is_some_and(|it| it.security)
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
