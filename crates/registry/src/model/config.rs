//! Compatibility levels, modes and the other settings of a subject or of the whole registry.

use ottla_schemas::Policy;
use serde::{Deserialize, Serialize};

use super::contract::{Metadata, RuleSet};

/// Which earlier versions a new one must be compatible with, and in which direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl Level {
    pub fn name(self) -> &'static str {
        match self {
            Level::None => "NONE",
            Level::Backward => "BACKWARD",
            Level::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Level::Forward => "FORWARD",
            Level::ForwardTransitive => "FORWARD_TRANSITIVE",
            Level::Full => "FULL",
            Level::FullTransitive => "FULL_TRANSITIVE",
        }
    }

    /// Whether the new version must read the data of earlier ones.
    pub fn is_backward(self) -> bool {
        !matches!(
            self,
            Level::None | Level::Forward | Level::ForwardTransitive
        )
    }

    /// Whether earlier versions must read the data of the new one.
    pub fn is_forward(self) -> bool {
        !matches!(
            self,
            Level::None | Level::Backward | Level::BackwardTransitive
        )
    }

    /// Whether all earlier versions count, instead of the latest.
    pub fn is_transitive(self) -> bool {
        matches!(
            self,
            Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive
        )
    }
}

/// Which changes the registry accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum Mode {
    #[default]
    #[serde(rename = "READWRITE")]
    ReadWrite,
    #[serde(rename = "READONLY")]
    ReadOnly,
    /// As the global mode, it also applies to subjects that have their own.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    #[serde(rename = "IMPORT")]
    Import,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Config {
    /// The subject that requests for this one are redirected to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_fields: Option<bool>,
    /// Rejects every defect of a new schema if true, and none if false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_new_schemas: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_rules: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_level: Option<Level>,
    /// A string, because Confluent's registry may have stored a policy that Ottla lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_policy: Option<String>,
    /// A metadata property. Only versions with the same value for it are compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_group: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_rule_set: Option<RuleSet>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_rule_set: Option<RuleSet>,
}

impl Config {
    /// The compatibility policy, or `None` if it is unknown.
    pub fn policy(&self) -> Option<Policy> {
        match self.compatibility_policy.as_deref() {
            None | Some("STRICT") => Some(Policy::Strict),
            Some("LENIENT") => Some(Policy::Lenient),
            Some(_) => None,
        }
    }

    /// Fills in what is not set. An alias is never inherited.
    pub fn or(self, global: Config) -> Config {
        Config {
            alias: self.alias,
            normalize: self.normalize.or(global.normalize),
            validate_fields: self.validate_fields.or(global.validate_fields),
            validate_new_schemas: self.validate_new_schemas.or(global.validate_new_schemas),
            compatibility_policy: self.compatibility_policy.or(global.compatibility_policy),
            validate_rules: self.validate_rules.or(global.validate_rules),
            compatibility_level: self.compatibility_level.or(global.compatibility_level),
            compatibility_group: self.compatibility_group.or(global.compatibility_group),
            default_metadata: self.default_metadata.or(global.default_metadata),
            override_metadata: self.override_metadata.or(global.override_metadata),
            default_rule_set: self.default_rule_set.or(global.default_rule_set),
            override_rule_set: self.override_rule_set.or(global.override_rule_set),
        }
    }
}
