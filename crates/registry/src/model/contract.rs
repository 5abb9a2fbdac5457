//! The metadata and rules of a data contract. The registry stores them, and clients apply them.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest, Md5};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::error::{Code, Result, quoted};

/// The property that repeats a schema's version, so that each version gets its own id.
const VERSION_PROPERTY: &str = "confluent:version";

/// The property that lists the field names which no version may use.
const RESERVED_PROPERTY: &str = "confluent:reserved";

/// Reads `null` as an empty value, because clients send either.
pub fn or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// Reads a map of strings in which numbers and booleans stand for their text.
fn strings<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, String>, D::Error> {
    let entries = or_default::<D, BTreeMap<String, Value>>(input)?.into_iter();
    let text = |(name, value): (String, Value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Bool(_) | Value::Number(_) => Ok((name, value.to_string())),
        _ => Err(serde::de::Error::custom(format!(
            "the value of {} must be a string",
            quoted(&name)
        ))),
    };
    entries.map(text).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Metadata {
    #[serde(
        deserialize_with = "or_default",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(
        deserialize_with = "strings",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub properties: BTreeMap<String, String>,
    #[serde(
        deserialize_with = "or_default",
        skip_serializing_if = "BTreeSet::is_empty"
    )]
    pub sensitive: BTreeSet<String>,
}

impl Metadata {
    /// Combines the layers that exist. A later one overrides the entries of an earlier one.
    pub fn merge(layers: [&Option<Metadata>; 3]) -> Option<Metadata> {
        let layers = layers.into_iter().flatten().cloned();
        layers.reduce(|mut merged, layer| {
            merged.tags.extend(layer.tags);
            merged.properties.extend(layer.properties);
            merged.sensitive.extend(layer.sensitive);
            merged
        })
    }

    pub fn reserved_fields(&self) -> BTreeSet<&str> {
        let list = self.properties.get(RESERVED_PROPERTY).map_or("", |it| it);
        list.split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty())
            .collect()
    }

    pub fn has_version(&self) -> bool {
        self.properties.contains_key(VERSION_PROPERTY)
    }

    pub fn set_version(&mut self, version: i32) {
        self.properties
            .insert(VERSION_PROPERTY.into(), version.to_string());
    }

    /// Whether a request with `wanted` finds a schema with `stored`. The version property counts
    /// only if the request has a positive one.
    pub fn finds(wanted: &Option<Metadata>, stored: &Option<Metadata>) -> bool {
        let split = |metadata: &Option<Metadata>| {
            let mut rest = metadata.clone().unwrap_or_default();
            (rest.properties.remove(VERSION_PROPERTY), rest)
        };
        let ((version, wanted), (stored_version, stored)) = (split(wanted), split(stored));
        let version = version.filter(|it| it.parse().is_ok_and(|it: i32| 0 < it));
        wanted == stored && (version.is_none() || version == stored_version)
    }

    pub(super) fn digest(&self, md5: &mut Md5) {
        for (path, tags) in &self.tags {
            md5.update(path);
            tags.iter().for_each(|it| md5.update(it));
        }
        digest_pairs(&self.properties, md5);
        self.sensitive.iter().for_each(|it| md5.update(it));
    }
}

fn digest_pairs(pairs: &BTreeMap<String, String>, md5: &mut Md5) {
    for (name, value) in pairs {
        md5.update(name);
        md5.update(value);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSet {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_at: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    #[serde(deserialize_with = "or_default")]
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<String>,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    executor: Option<String>,
    #[serde(
        deserialize_with = "or_default",
        skip_serializing_if = "BTreeSet::is_empty"
    )]
    tags: BTreeSet<String>,
    #[serde(
        deserialize_with = "strings",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    params: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_success: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_failure: Option<String>,
    #[serde(deserialize_with = "or_default")]
    disabled: bool,
}

impl RuleSet {
    /// Combines the layers that exist. A later rule replaces an earlier one with its name.
    pub fn merge(layers: [&Option<RuleSet>; 3]) -> Option<RuleSet> {
        let extend = |rules: &mut Vec<Rule>, later: Vec<Rule>| {
            let names: BTreeSet<_> = later.iter().map(|it| &it.name).collect();
            rules.retain(|it| !names.contains(&it.name));
            rules.extend(later);
        };
        let layers = layers.into_iter().flatten().cloned();
        layers.reduce(|mut merged, layer| {
            extend(&mut merged.migration_rules, layer.migration_rules);
            extend(&mut merged.domain_rules, layer.domain_rules);
            extend(&mut merged.encoding_rules, layer.encoding_rules);
            merged.enable_at = layer.enable_at.or(merged.enable_at);
            merged
        })
    }

    /// Fills in the kind and the mode that Confluent's registry gives a rule without them. Stored
    /// rules stay as they are, because they are part of a GUID.
    pub fn with_defaults(mut self) -> RuleSet {
        for rule in self.domain_rules.iter_mut().chain(&mut self.encoding_rules) {
            rule.mode.get_or_insert_with(|| "WRITEREAD".into());
        }
        let all = [
            &mut self.migration_rules,
            &mut self.domain_rules,
            &mut self.encoding_rules,
        ];
        for rule in all.into_iter().flatten() {
            rule.kind.get_or_insert_with(|| "TRANSFORM".into());
        }
        self
    }

    /// Whether any rule has this `type`.
    pub fn has_type(&self, executor: &str) -> bool {
        self.all()
            .any(|it| it.executor.as_deref() == Some(executor))
    }

    fn all(&self) -> impl Iterator<Item = &Rule> {
        let all = [
            &self.migration_rules,
            &self.domain_rules,
            &self.encoding_rules,
        ];
        all.into_iter().flatten()
    }

    /// Rejects rules that clients could not read back.
    pub fn validate(&self) -> Result<()> {
        let on_records = ["WRITE", "READ", "WRITEREAD"];
        for (rules, modes) in [
            (&self.migration_rules, ["UPGRADE", "DOWNGRADE", "UPDOWN"]),
            (&self.domain_rules, on_records),
            (&self.encoding_rules, on_records),
        ] {
            let mut names = BTreeSet::new();
            for rule in rules {
                let is_any = |value: &Option<String>, all: &[&str]| {
                    value.as_deref().is_none_or(|it| all.contains(&it))
                };
                let why = if rule.name.is_empty() || !names.insert(&rule.name) {
                    "each rule needs its own name".to_owned()
                } else if !is_any(&rule.kind, &["TRANSFORM", "CONDITION"]) {
                    "its kind must be TRANSFORM or CONDITION".to_owned()
                } else if !is_any(&rule.mode, &modes) {
                    format!("its mode must be one of {}", modes.join(", "))
                } else {
                    continue;
                };
                let name = quoted(&rule.name);
                return Err(Code::InvalidRuleSet.with(format!("Invalid rule {name}: {why}")));
            }
        }
        Ok(())
    }

    pub(super) fn digest(&self, md5: &mut Md5) {
        for rule in self.all() {
            md5.update(&rule.name);
            let before = [&rule.doc, &rule.kind, &rule.mode, &rule.executor];
            before
                .into_iter()
                .flatten()
                .chain(&rule.tags)
                .for_each(|it| md5.update(it));
            digest_pairs(&rule.params, md5);
            let after = [&rule.expr, &rule.on_success, &rule.on_failure];
            after.into_iter().flatten().for_each(|it| md5.update(it));
            if rule.disabled {
                md5.update([1]);
            }
        }
        self.enable_at.iter().for_each(|it| md5.update(it));
    }
}
