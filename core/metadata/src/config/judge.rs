//! Judges what a client wants to set on a resource, together with what is set on it already: names, values, and what contradicts what.
//! A broker's configs are judged one by one, for its metadata may hold what only a plugin of Kafka's could read.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use super::check::{entries, parse_whole, trimmed};
use super::describe::group_default;
use super::statics::{broker_key, converted};
use super::{
    BadValue, Layers, Mode, Scope, StaticConfig, definitions, lookup, nearest, topic_synonyms,
};

/// Why configs are refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BadConfig {
    /// There is no such key.
    Unknown(Scope, String),
    /// It was given no value at all.
    Null(String),
    /// The same key twice.
    Twice(String),
    /// The key has no such value.
    Value(BadValue),
    /// Two values, or a value and the cluster, contradict each other.
    Conflict(String),
}

impl fmt::Display for BadConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BadConfig::Unknown(scope, name) => {
                let of = match scope {
                    Scope::Topic => "topic config name",
                    Scope::Group => "group config name",
                    Scope::Broker => "broker config name",
                    Scope::ClientMetrics => "client metrics configuration",
                };
                write!(f, "Unknown {of}: {name}")?;
                match nearest(*scope, name) {
                    Some(nearest) => write!(f, " (did you mean {nearest}?)"),
                    None => Ok(()),
                }
            }
            BadConfig::Null(name) => {
                write!(f, "Null value not supported for topic configs: {name}")
            }
            BadConfig::Twice(name) => write!(f, "Duplicate config: {name}"),
            BadConfig::Value(bad) => write!(
                f,
                "Invalid value {} for configuration {}: expected {}",
                bad.value, bad.name, bad.allowed
            ),
            BadConfig::Conflict(sentence) => f.write_str(sentence),
        }
    }
}

impl std::error::Error for BadConfig {}

/// Collects and normalizes the configs of a new topic. Rejects duplicates and null values.
pub fn given(wanted: &[(String, Option<String>)]) -> Result<BTreeMap<String, String>, BadConfig> {
    let mut taken = BTreeMap::new();
    for (name, value) in wanted {
        let Some(value) = value else {
            return Err(BadConfig::Null(name.clone()));
        };
        let value = normalize(Scope::Topic, name, value);
        if taken.insert(name.clone(), value).is_some() {
            return Err(BadConfig::Twice(name.clone()));
        }
    }
    Ok(taken)
}

/// The form in which a config is stored in the metadata; see [`super::Definition::normalize`].
pub fn normalize(scope: Scope, name: &str, value: &str) -> String {
    let key = match scope {
        Scope::Broker => broker_key(name),
        _ => lookup(scope, name),
    };
    key.map_or_else(|| value.to_owned(), |key| key.normalize(value))
}

/// Judges everything that is to be set on a topic, over what holds for every topic.
pub fn check_topic(layers: &Layers<'_>) -> Result<(), BadConfig> {
    each(Scope::Topic, layers.topic.into_iter().flatten())?;
    let (least, most) = (
        layers.whole("min.compaction.lag.ms"),
        layers.whole("max.compaction.lag.ms"),
    );
    if least > most {
        return Err(BadConfig::Conflict(format!(
            "conflict topic config setting min.compaction.lag.ms ({least}) > max.compaction.lag.ms ({most})"
        )));
    }
    if layers.is("remote.storage.enable") {
        return Err(BadConfig::Conflict(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage."
                .to_owned(),
        ));
    }
    Ok(())
}

/// Judges what is to be set for a broker, or for all of them, while they run.
pub fn check_broker(name: &str, value: &str, for_all: bool) -> Result<(), BadConfig> {
    let conflict = |why: String| Err(BadConfig::Conflict(why));
    let Some(key) = broker_key(name) else {
        return Err(BadConfig::Unknown(Scope::Broker, name.to_owned()));
    };
    let for_listener = name != key.name;
    if key.mode == Mode::ReadOnly {
        return conflict(format!("Cannot update these configs dynamically: [{name}]"));
    }
    if key.security {
        return conflict(match for_listener {
            true => format!("Cannot set {name}: Ottla does not support TLS, SASL or ACLs"),
            false => format!(
                "These security configs can be dynamically updated only per-listener using the listener prefix: [{name}]"
            ),
        });
    }
    key.check(value).map_err(BadConfig::Value)?;
    if for_all && key.mode == Mode::PerBroker {
        return conflict(format!(
            "Cannot update these configs at default cluster level, broker id must be specified: [{name}]"
        ));
    }
    if key.mode == Mode::PerBroker && name.starts_with("listener") {
        return conflict(format!(
            "Cannot update {name} dynamically: change the broker's configuration and restart it"
        ));
    }
    // Whatever holds for topics must be a value that a topic can have.
    for topic_key in definitions(Scope::Topic) {
        let synonyms = topic_synonyms(topic_key.name);
        if let Some((_, unit)) = synonyms.iter().find(|(synonym, _)| *synonym == name) {
            let bad = topic_key.check(&converted(value, *unit)).err();
            bad.map_or(Ok(()), |bad| {
                Err(BadConfig::Value(BadValue {
                    name: key.name,
                    ..bad
                }))
            })?;
        }
    }
    Ok(())
}

/// Judges everything that is to be set on a group: within the bounds that the brokers' configuration has for all of them.
pub fn check_group(
    values: &BTreeMap<String, String>,
    statics: &StaticConfig,
) -> Result<(), BadConfig> {
    each(Scope::Group, values.iter())?;
    let conflict = |why: String| Err(BadConfig::Conflict(why));
    let number = |name: &str| {
        let value = values.get(name).and_then(|text| parse_whole(trimmed(text)));
        value.or_else(|| parse_whole(group_default(name, statics)?))
    };
    for name in values.keys() {
        let Some((kind, what)) = name.split_once('.') else {
            continue;
        };
        for (bound, order, said) in [
            ("min", Ordering::Less, "greater than or equal to"),
            ("max", Ordering::Greater, "less than or equal to"),
        ] {
            let limit = format!("group.{kind}.{bound}.{}", what.trim_start_matches("num."));
            let bounded = lookup(Scope::Broker, &limit).is_some();
            if bounded && number(name).map(|it| it.cmp(&statics.whole(&limit))) == Some(order) {
                return conflict(format!("{name} must be {said} {limit}"));
            }
        }
    }
    for kind in ["consumer", "share", "streams"] {
        let (session, heartbeat) = (
            format!("{kind}.session.timeout.ms"),
            format!("{kind}.heartbeat.interval.ms"),
        );
        if number(&session) <= number(&heartbeat) {
            return conflict(format!("{session} must be greater than {heartbeat}"));
        }
    }
    Ok(())
}

/// Judges everything that is to be set on a client metrics subscription.
pub fn check_client_metrics(values: &BTreeMap<String, String>) -> Result<(), BadConfig> {
    each(Scope::ClientMetrics, values.iter())?;
    let interval = values.get("interval.ms");
    let interval = interval.and_then(|text| parse_whole(trimmed(text)));
    if let Some(given) = interval.filter(|given| !(100..=3_600_000).contains(given)) {
        return Err(BadConfig::Conflict(format!(
            "Invalid value {given} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
        )));
    }
    let patterns = values.get("match").map(|text| entries(text));
    for pattern in patterns.into_iter().flatten() {
        let parts: Vec<&str> = pattern.split('=').collect();
        let known = matches!(parts.as_slice(), [name, expression]
            if CLIENT_ATTRIBUTES.contains(&trimmed(name)) && is_expression(trimmed(expression)));
        if !known {
            return Err(BadConfig::Value(BadValue {
                name: "match",
                value: pattern.to_owned(),
                allowed: format!(
                    "a regular expression for one of {}, like client_id=app-.*",
                    CLIENT_ATTRIBUTES.join(", ")
                ),
            }));
        }
    }
    Ok(())
}

/// What clients can be chosen by.
const CLIENT_ATTRIBUTES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// Whether brackets are closed and repetitions have something to repeat. Nobody here runs it; a broker of Kafka's that takes over the directory
/// must be able to compile it.
fn is_expression(text: &str) -> bool {
    let (mut depth, mut in_class, mut repeatable) = (0_i32, false, false);
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' if letters.next().is_none() => return false,
            ']' if in_class => in_class = false,
            _ if in_class => {}
            '[' => in_class = true,
            '(' => depth += 1,
            ')' => depth -= 1,
            '*' | '+' if !repeatable => return false,
            _ => {}
        }
        if depth < 0 {
            return false;
        }
        repeatable = !matches!(letter, '(' | '|');
    }
    depth == 0 && !in_class && !text.is_empty()
}

/// Each is a key of the scope, and its value one of that key.
fn each<'a>(
    scope: Scope,
    values: impl Iterator<Item = (&'a String, &'a String)>,
) -> Result<(), BadConfig> {
    for (name, value) in values {
        match lookup(scope, name) {
            Some(key) => key.check(value).map_err(BadConfig::Value)?,
            None => return Err(BadConfig::Unknown(scope, name.clone())),
        }
    }
    Ok(())
}
