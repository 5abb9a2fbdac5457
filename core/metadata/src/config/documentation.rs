//! Describes what a setting does in Ottla, for DescribeConfigs and the manual.

use super::keys::LISTENER_PREFIX;
use super::{Definition, Scope, Unit, UpdateMode, definitions, topic_synonyms};

impl Definition {
    /// Whether Ottla acts on this setting.
    pub fn has_effect(&self) -> bool {
        self.description.is_some() || self.topic_setting().is_some_and(Definition::has_effect)
    }

    /// Whether a dynamic config can change this broker setting. Unlike Kafka, Ottla sets up its
    /// listeners and threads before it reads the metadata.
    pub fn is_dynamic(&self) -> bool {
        self.mode != UpdateMode::ReadOnly
            && !self.name.starts_with("listener")
            && !matches!(
                self.name,
                "config.providers" | "num.io.threads" | "num.network.threads"
            )
            && (!self.security || self.is_key_material())
    }

    /// Whether a dynamic config takes effect under `name`, which is this setting's key with or
    /// without a listener prefix.
    pub(super) fn is_dynamic_for(&self, name: &str) -> bool {
        if name == self.name {
            return self.mode != UpdateMode::ReadOnly && !self.security;
        }
        let qualifier = name.strip_prefix(LISTENER_PREFIX);
        let listener = qualifier.and_then(|rest| rest.strip_suffix(self.name)?.strip_suffix('.'));
        listener.is_some_and(|listener| !listener.is_empty() && !listener.contains('.'))
            && (self.is_key_material() || self.name.starts_with("max.connection"))
    }

    /// Whether this setting locates or unlocks a keystore or a truststore.
    fn is_key_material(&self) -> bool {
        let prefixes = ["ssl.keystore.", "ssl.truststore.", "ssl.key."];
        prefixes.iter().any(|prefix| self.name.starts_with(prefix))
    }

    /// The topic setting whose default this broker setting supplies.
    pub fn topic_setting(&self) -> Option<&'static Definition> {
        if self.scope != Scope::Broker {
            return None;
        }
        definitions(Scope::Topic).iter().find(|topic| {
            let mut synonyms = topic_synonyms(topic.name).iter();
            synonyms.any(|(name, _)| *name == self.name)
        })
    }

    /// Describes the setting's effect, or states that it has none.
    pub fn documentation(&self) -> String {
        if let Some(description) = self.description {
            return description.to_owned();
        }
        if let Some(topic) = self.topic_setting().filter(|topic| topic.has_effect()) {
            return self.document_default_of(topic);
        }
        if self.security {
            return "Ottla does not support this security setting. A value other than the default \
                    stops startup."
                .to_owned();
        }
        "Has no effect: Ottla accepts it for compatibility with Kafka.".to_owned()
    }

    fn document_default_of(&self, topic: &Definition) -> String {
        let synonyms = topic_synonyms(topic.name);
        let stronger = synonyms.iter().take_while(|(name, _)| *name != self.name);
        let stronger: Vec<String> = stronger.map(|(name, _)| format!("`{name}`")).collect();
        let Some(first) = stronger.first() else {
            let description = topic.documentation();
            return format!("{description} A topic's `{}` overrides it.", topic.name);
        };
        let unit = match synonyms[stronger.len()].1 {
            Unit::Hours => ", in hours",
            Unit::Minutes => ", in minutes",
            Unit::Same | Unit::Millis => "",
        };
        let stronger = stronger.join(" or ");
        format!("The same as {first}{unit}. Ignored if {stronger} is set.")
    }
}
