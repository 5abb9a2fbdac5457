//! Finds the JAAS entries of a listener and mechanism, in Kafka's order: the setting
//! `listener.name.LISTENER.MECHANISM.sasl.jaas.config`, then the JAAS file's section
//! `LISTENER.KafkaServer`, then its section `KafkaServer`.

use ottla_metadata::config::{ListenerLevel, StaticConfig};
use ottla_sasl::{JaasEntry, JaasFile, LoginModule, Mechanism};

pub(super) const SETTING: &str = "sasl.jaas.config";
const SECTION: &str = "KafkaServer";

/// The places that can have JAAS entries.
#[derive(Clone, Copy)]
pub(super) struct JaasSources<'a> {
    pub settings: &'a StaticConfig,
    pub file: Option<&'a str>,
}

/// The entries of one place.
pub(super) struct JaasContext {
    pub entries: Vec<JaasEntry>,
    /// The place, for error messages. Without entries, it is the setting that would supply them.
    pub origin: String,
}

impl JaasSources<'_> {
    pub fn context(&self, listener: &str, mechanism: Mechanism) -> Result<JaasContext, String> {
        let found = (self.settings).for_listener(listener, Some(mechanism.name()), SETTING);
        if let Some(setting) = found.filter(|it| it.level == ListenerLevel::Mechanism) {
            let origin = setting.key.to_owned();
            let entry = JaasEntry::parse(setting.value).map_err(|it| format!("{origin}: {it}"))?;
            let entries = vec![entry];
            return Ok(JaasContext { entries, origin });
        }
        let invalid = |error| format!("the JAAS file is invalid: {error}");
        let file = self.file.map(JaasFile::parse).transpose();
        let file = file.map_err(invalid)?.unwrap_or_default();
        let listener = listener.to_ascii_lowercase();
        for section in [&format!("{listener}.{SECTION}"), SECTION] {
            if let Some(entries) = file.section(section).map_err(invalid)? {
                return Ok(JaasContext {
                    entries: entries.to_vec(),
                    origin: format!("the section {section} of the JAAS file"),
                });
            }
        }
        let mechanism = mechanism.name().to_ascii_lowercase();
        Ok(JaasContext {
            entries: Vec::new(),
            origin: format!("listener.name.{listener}.{mechanism}.{SETTING}"),
        })
    }
}

impl JaasContext {
    /// The entries of a mechanism's login module.
    pub fn of(&self, mechanism: Mechanism) -> impl Iterator<Item = &JaasEntry> {
        let module = LoginModule::of(mechanism);
        self.entries.iter().filter(move |it| it.module == module)
    }

    /// Advice to add an entry with these options.
    pub fn advice(&self, mechanism: Mechanism, options: &str) -> String {
        let class = LoginModule::of(mechanism).class();
        format!("write `{class} required {options};` in {}", self.origin)
    }
}
