//! Validates the configs that a client sets on a resource, together with those already set.
//!
//! Broker configs are validated one at a time, because the metadata may hold configs that only a
//! Kafka plugin understands.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use ottla_formats::properties::{entries, trimmed};

use super::check::parse_integer;
use super::describe::group_default;
use super::keys::broker_key;
use super::statics::converted;
use super::{
    BadValue, Layers, Scope, StaticConfig, TieringConfig, UpdateMode, definitions, lookup, nearest,
    topic_synonyms,
};

/// The reason for rejecting configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BadConfig {
    /// The key is unknown.
    Unknown(Scope, String),
    /// The value is null.
    Null(String),
    /// The key occurs twice.
    Twice(String),
    /// The value is invalid.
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
            BadConfig::Conflict(message) => f.write_str(message),
        }
    }
}

impl std::error::Error for BadConfig {}

/// Collects and normalizes the configs of a new topic. Rejects duplicates and null values.
pub fn given(configs: &[(String, Option<String>)]) -> Result<BTreeMap<String, String>, BadConfig> {
    let mut taken = BTreeMap::new();
    for (name, value) in configs {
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

/// Validates all configs of a topic, combined with the broker defaults.
pub fn check_topic(layers: &Layers<'_>) -> Result<(), BadConfig> {
    each(Scope::Topic, layers.topic.into_iter().flatten())?;
    check_compaction_lag(layers)?;
    TieringConfig::resolve(layers)
        .check(layers)
        .map_err(BadConfig::Conflict)
}

/// Checks that the effective minimum compaction lag does not exceed the maximum.
pub fn check_compaction_lag(layers: &Layers<'_>) -> Result<(), BadConfig> {
    let (least, most) = (
        layers.integer("min.compaction.lag.ms"),
        layers.integer("max.compaction.lag.ms"),
    );
    if least > most {
        return Err(BadConfig::Conflict(format!(
            "conflict topic config setting min.compaction.lag.ms ({least}) > max.compaction.lag.ms ({most})"
        )));
    }
    Ok(())
}

/// Validates a dynamic config for one broker or for all of them.
pub fn check_broker(name: &str, value: &str, for_all: bool) -> Result<(), BadConfig> {
    let conflict = |why: String| Err(BadConfig::Conflict(why));
    let Some(key) = broker_key(name) else {
        return Err(BadConfig::Unknown(Scope::Broker, name.to_owned()));
    };
    let for_listener = name != key.name;
    if key.mode == UpdateMode::ReadOnly {
        return conflict(format!("Cannot update these configs dynamically: [{name}]"));
    }
    if key.security && !for_listener {
        return conflict(format!(
            "These security configs can be dynamically updated only per-listener using the listener prefix: [{name}]"
        ));
    }
    if key.security && !key.is_dynamic_for(name) {
        return conflict(format!(
            "Cannot update {name} dynamically: of the security configs, only a listener's ssl.keystore.*, \
             ssl.truststore.* and ssl.key.password change without a restart. Change the broker's \
             configuration and restart it"
        ));
    }
    key.check(value).map_err(BadConfig::Value)?;
    if for_all && key.mode == UpdateMode::PerBroker {
        return conflict(format!(
            "Cannot update these configs at default cluster level, broker id must be specified: [{name}]"
        ));
    }
    if !key.is_dynamic() || key.mode == UpdateMode::PerBroker && !key.is_dynamic_for(name) {
        return conflict(format!(
            "Cannot update {name} dynamically: change the broker's configuration and restart it"
        ));
    }
    // A default for topics must also be valid as a topic config.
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

/// Validates all configs of a group, including the bounds that the broker settings impose.
pub fn check_group(
    values: &BTreeMap<String, String>,
    statics: &StaticConfig,
) -> Result<(), BadConfig> {
    each(Scope::Group, values.iter())?;
    let conflict = |why: String| Err(BadConfig::Conflict(why));
    let number = |name: &str| {
        let value = values
            .get(name)
            .and_then(|text| parse_integer(trimmed(text)));
        value.or_else(|| parse_integer(group_default(name, statics)?))
    };
    for name in values.keys() {
        let Some((kind, what)) = name.split_once('.') else {
            continue;
        };
        for (bound, order, relation) in [
            ("min", Ordering::Less, "greater than or equal to"),
            ("max", Ordering::Greater, "less than or equal to"),
        ] {
            let limit = format!("group.{kind}.{bound}.{}", what.trim_start_matches("num."));
            let bounded = lookup(Scope::Broker, &limit).is_some();
            if bounded && number(name).map(|it| it.cmp(&statics.integer(&limit))) == Some(order) {
                return conflict(format!("{name} must be {relation} {limit}"));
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

/// Validates all configs of a client metrics subscription.
pub fn check_client_metrics(values: &BTreeMap<String, String>) -> Result<(), BadConfig> {
    each(Scope::ClientMetrics, values.iter())?;
    let interval = values.get("interval.ms");
    let interval = interval.and_then(|text| parse_integer(trimmed(text)));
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

/// The client attributes that a subscription can match on.
const CLIENT_ATTRIBUTES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// A rough syntax check of a regular expression. Ottla never evaluates it, but Kafka must be able
/// to compile it after taking over the directory.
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

/// Checks that each key exists in the scope and that its value is valid.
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
