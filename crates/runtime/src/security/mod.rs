//! Validates the settings for TLS, SASL and ACLs, and keeps keys and tokens current while the node
//! runs.
//!
//! - No ignored setting: one that Ottla cannot honor stops the start.
//! - No downgrade: a listener that is configured for TLS or SASL serves plaintext only if the
//!   operator has disabled all security, by overriding `authorizer.class.name` with an empty value.
//! - No secrets in errors or warnings.

mod dynamic_stores;
mod inputs;
mod jaas;
mod keys;
mod oauth;
mod refresher;
mod tls;
mod warnings;

use std::sync::Arc;

use ottla_broker::{SecurityConfig, SecuritySources};
use ottla_machine::Note;
use ottla_metadata::config::{StaticConfig, broker_key};
use ottla_settings::providers::read_text;

use crate::listeners::MAP;
use crate::settings::Misuse;

use dynamic_stores::DynamicStores;
pub(crate) use inputs::Inputs;
pub use jaas::jaas;
pub(crate) use keys::is_per_listener;
pub use keys::{AUTHORIZER, asked, asks, is_given_up, listener_key, resembles};
use oauth::OAuthSource;
pub use ottla_pki::ServerKeys;
pub(crate) use refresher::{Refresher, RefresherThread};
use tls::TlsEntry;
pub(crate) use tls::{TlsListeners, setting as tls_setting};

/// A node's validated security settings, with its keys. The default is PLAINTEXT everywhere.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// The broker's part: the listeners' protocols and the SASL logins.
    pub config: Arc<SecurityConfig>,
    /// Whether an anonymous client is kept from listing the topics and groups.
    pub(crate) hides_names: bool,
    tls: Vec<TlsEntry>,
    stores: DynamicStores,
    oauth: Vec<OAuthSource>,
}

impl Security {
    /// Validates the settings and loads their files. `problems` are the errors in security settings
    /// that the caller has found.
    pub(crate) fn read(
        inputs: Inputs<'_>,
        statics: &mut StaticConfig,
        mut problems: Vec<String>,
        warnings: &mut Vec<String>,
    ) -> Result<Security, Misuse> {
        if is_given_up(inputs.settings) {
            warnings.extend(warnings::of_waiver(inputs));
            return Security::open(inputs, statics).map_err(Misuse);
        }
        problems.extend(keys::problems(inputs));
        if !problems.is_empty() {
            return Err(Misuse(problems.join("\n")));
        }
        let (security, found) = Security::load(inputs, statics).map_err(Misuse)?;
        warnings.extend(found);
        Ok(security)
    }

    /// The keys for the driver, if any connection uses TLS.
    pub(crate) fn tls_listeners(&self) -> Option<Arc<TlsListeners>> {
        (self.config.uses_tls() || !self.tls.is_empty())
            .then(|| Arc::new(TlsListeners::new(self.config.clone(), self.tls.clone())))
    }

    /// See [`Refresher::prepare`].
    pub(crate) fn refresher(
        &self,
        tls: Option<Arc<TlsListeners>>,
        statics: &StaticConfig,
        notes: &mut Box<dyn FnMut(Note) + Send>,
    ) -> Result<Option<Refresher>, String> {
        Refresher::prepare((tls, &self.tls, &self.stores), &self.oauth, statics, notes)
    }

    fn load(inputs: Inputs<'_>, statics: &StaticConfig) -> Result<(Security, Vec<String>), String> {
        let jaas_file = jaas_file(inputs)?;
        let config = config(inputs, statics, jaas_file.as_deref())?;
        let mut warnings = Vec::new();
        let stores = DynamicStores::read(inputs.directory, &mut warnings);
        let dynamic = stores.over(statics);
        let tls = tls::load(inputs, &config, (statics, dynamic.as_ref()), &mut warnings)?;
        let oauth = oauth::sources(inputs, &config, statics, jaas_file.as_deref())?;
        warnings.extend(oauth.iter().filter_map(OAuthSource::warning));
        warnings.extend(warnings::find(inputs, &config, statics, &tls));
        let security = Security {
            hides_names: hides_names(inputs, &config, statics),
            config,
            tls,
            stores,
            oauth,
        };
        Ok((security, warnings))
    }

    /// Drops the security settings, and makes every listener plaintext.
    fn open(inputs: Inputs<'_>, statics: &mut StaticConfig) -> Result<Security, String> {
        for key in statics.all().clone().keys().filter(|it| *it != AUTHORIZER) {
            if broker_key(key).is_some_and(|it| it.security) {
                statics.unset(key);
            }
        }
        let map = (inputs.listeners.protocols.keys()).map(|name| format!("{name}:PLAINTEXT"));
        let map = map.collect::<Vec<_>>().join(",");
        statics.set(MAP, &map).map_err(|bad| bad.to_string())?;
        Ok(Security {
            config: config(inputs, statics, None)?,
            ..Security::default()
        })
    }
}

fn hides_names(inputs: Inputs<'_>, config: &SecurityConfig, statics: &StaticConfig) -> bool {
    let mut served = inputs.served();
    // A broker's controller listener is not meant for clients, and is often open behind a firewall.
    if !inputs.quorum.without_clients {
        served.truncate(inputs.listeners.client.len());
    }
    let is_open = served
        .iter()
        .any(|it| !warnings::authenticates(it, config, statics));
    keys::has_authorizer(inputs.settings) || !is_open
}

fn config(
    inputs: Inputs<'_>,
    statics: &StaticConfig,
    jaas_file: Option<&str>,
) -> Result<Arc<SecurityConfig>, String> {
    let names: Vec<&str> = inputs.listeners.client.iter().map(|it| &*it.name).collect();
    let config = SecurityConfig::new(SecuritySources {
        settings: statics,
        listeners: &names,
        controller_listener: &inputs.listeners.controller_name,
        quorum: &inputs.quorum.settings,
        jaas_file,
    });
    config.map(Arc::new)
}

/// Reads the JAAS file if the node may need it. Kafka's tools share `KAFKA_OPTS`, so the variable
/// alone does not request security.
fn jaas_file(inputs: Inputs<'_>) -> Result<Option<String>, String> {
    let Some(path) = &inputs.settings.jaas_file else {
        return Ok(None);
    };
    let is_needed = (inputs.secured().iter()).any(|it| inputs.listeners.protocol(it).uses_sasl());
    match read_text(path) {
        Err(error) if is_needed => Err(format!(
            "cannot read the JAAS file {} (java.security.auth.login.config in KAFKA_OPTS): {error}",
            path.display()
        )),
        // A dedicated controller may use it to probe the brokers.
        text => Ok(text.ok()),
    }
}
