//! Loads the keys of each TLS listener, and serves them to the driver.
//!
//! A listener that uses TLS always gets a TLS configuration: without keys, its handshakes fail.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::{SystemTime, UNIX_EPOCH};

use ottla_broker::{Destination, SecurityConfig, SecurityProtocol};
use ottla_machine::{Inspect, Transport};
use ottla_metadata::config::{ListenerLevel, Scope, StaticConfig, lookup};
use ottla_pki::rustls::pki_types::CertificateDer;
use ottla_pki::rustls::server::ResolvesServerCertUsingSni;
use ottla_pki::rustls::{ClientConfig, ServerConfig};
use ottla_pki::{Certificate, ClientKeys, ServerKeys, Tls, Usage};

use super::inputs::Inputs;

pub(super) const CLIENT_AUTH: &str = "ssl.client.auth";

/// The static settings, and the same with the last known dynamic stores.
type Candidates<'a> = (&'a StaticConfig, Option<&'a StaticConfig>);

/// The keys for one listener: the node's own, or one of other nodes that it connects to.
#[derive(Clone, Debug)]
pub(super) struct TlsEntry {
    pub index: u16,
    pub name: String,
    protocol: SecurityProtocol,
    pub tls: Tls,
    /// Whether other nodes need this listener to load their metadata.
    is_controller: bool,
    /// Whether the listener rejects every handshake, because it has never had the stores that the
    /// dynamic settings name.
    pub is_closed: bool,
    /// Why the last reload failed.
    pub error: Option<ottla_pki::Error>,
}

impl TlsEntry {
    fn load(
        (index, name, protocol): (u16, &str, SecurityProtocol),
        usage: Usage,
        (statics, dynamic): Candidates<'_>,
    ) -> Result<TlsEntry, String> {
        let load = |settings: &StaticConfig| {
            let lookup = |key: &str| setting(settings, name, protocol, key);
            Tls::load(usage, &lookup, SystemTime::now())
        };
        // With its static stores, the node can read its metadata, and an operator can repair the
        // dynamic ones. The first reload reports them.
        let dynamic = dynamic.and_then(|it| load(it).ok());
        let tls = dynamic.map_or_else(|| load(statics), Ok);
        Ok(TlsEntry {
            index,
            name: name.to_owned(),
            protocol,
            tls: tls.map_err(|error| format!("listener {name}: {error}"))?,
            is_controller: false,
            is_closed: false,
            error: None,
        })
    }

    /// Reloads the keys if the settings or their files have changed, and returns whether it did.
    /// `is_first` means that no client has been served, so the static stores must not stay in use.
    pub fn reload(&mut self, statics: &StaticConfig, is_first: bool) -> bool {
        let lookup = |key: &str| setting(statics, &self.name, self.protocol, key);
        let is_unused = is_first || self.is_closed;
        let result = match is_unused {
            true => self.tls.replace(&lookup, SystemTime::now()),
            false => self.tls.reload(&lookup, SystemTime::now()),
        };
        // Without the controller listener, nobody could correct the settings.
        self.is_closed = is_unused && result.is_err() && !self.is_controller;
        let is_reloaded = result == Ok(true);
        self.error = result.err();
        is_reloaded
    }

    /// Why the listener could not change to these settings, if it could not.
    pub fn check(&self, settings: &StaticConfig) -> Result<(), String> {
        let mut trial = self.clone();
        trial.reload(settings, false);
        let failed = |error| Err(format!("listener {}: {error}", self.name));
        trial.error.map_or(Ok(()), failed)
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let warnings = self.tls.warnings().iter();
        warnings.map(|warning| format!("listener {}: {warning}", self.name))
    }
}

/// The value of a listener's `ssl.*` setting, unless it is Kafka's default.
pub(crate) fn setting(
    statics: &StaticConfig,
    listener: &str,
    protocol: SecurityProtocol,
    key: &str,
) -> Option<String> {
    lookup(Scope::Broker, key)?;
    let found = statics.for_listener(listener, None, key)?;
    // As in Kafka, a SASL listener requests client certificates only through its own setting.
    let is_inherited = !(key == CLIENT_AUTH && protocol.uses_sasl());
    let applies = found.is_prefixed() || (found.level == ListenerLevel::Broker && is_inherited);
    applies.then(|| found.value.to_owned())
}

/// Loads the keys for the node's listeners and for its connections to other nodes.
pub(super) fn load(
    inputs: Inputs<'_>,
    config: &SecurityConfig,
    statics: Candidates<'_>,
    warnings: &mut Vec<String>,
) -> Result<Vec<TlsEntry>, String> {
    let has_peers = inputs.quorum.names_others();
    let mut routes = Vec::new();
    for to in Destination::ALL {
        if let Some(route) = config.route(to)
            && let Transport::Tls(index) = route.transport
            && inputs.quorum.settings.is_multi_node()
        {
            routes.push((to, (index, &*route.listener, route.protocol)));
        }
    }
    let mut entries = Vec::new();
    for served in inputs.served() {
        let (index, name, host) = (served.index, served.name, served.host);
        let listener = (index, name, config.protocol(index));
        if !listener.2.uses_tls() {
            continue;
        }
        let is_dialed = routes.iter().any(|(_, route)| route.0 == index);
        let usage = if is_dialed {
            Usage::InterBroker
        } else {
            Usage::Listener
        };
        let entry = match TlsEntry::load(listener, usage, statics) {
            Err(why) if is_dialed && !has_peers => {
                warnings.push(format!(
                    "{why}. Other nodes cannot join until this is fixed"
                ));
                TlsEntry::load(listener, Usage::Listener, statics)?
            }
            entry => entry?,
        };
        // The node corrects its copy of the dynamic stores only while it runs, so that copy must
        // not stop a start.
        let entry = match is_dialed && has_peers && entry.tls.check_host(&host).is_err() {
            true => TlsEntry::load(listener, usage, (statics.0, None)).unwrap_or(entry),
            false => entry,
        };
        let checked = entry.tls.check_host(&host);
        match checked.map_err(|it| format!("listener {name}: {it}")) {
            Err(why) if is_dialed && has_peers => return Err(why),
            checked => warnings.extend(checked.err()),
        }
        entries.push(entry);
    }
    for (to, route) in routes {
        if entries.iter().all(|entry| entry.index != route.0) {
            match TlsEntry::load(route, Usage::Client, statics) {
                Ok(entry) => entries.push(entry),
                // A dedicated controller connects to brokers only to speed up a failover.
                Err(_) if to == Destination::Broker && inputs.quorum.without_clients => {}
                Err(why) => return Err(why),
            }
        }
    }
    for entry in &mut entries {
        entry.is_controller = usize::from(entry.index) >= inputs.listeners.client.len();
    }
    warnings.extend(entries.iter().flat_map(TlsEntry::warnings));
    let of_own_clients = |entry| own_clients_warning(inputs, entry);
    warnings.extend(entries.iter().filter_map(of_own_clients));
    Ok(entries)
}

/// Warns if the console and the APIs may be unable to verify the other brokers.
fn own_clients_warning(inputs: Inputs<'_>, entry: &TlsEntry) -> Option<String> {
    let is_on = |key: &&str| inputs.settings.value(key).is_some_and(|it| !it.is_empty());
    let client = ["console", "http", "schema-registry"]
        .into_iter()
        .find(is_on)?;
    let is_affected = inputs.quorum.names_others() && !entry.is_controller;
    (is_affected && entry.tls.has_no_authority()).then(|| {
        format!(
            "listener {}: its stores have no CA, so with a private CA, `{client}` cannot verify a \
             broker that has another certificate: append the CA's certificate to the keystore, or \
             set ssl.truststore.location",
            entry.name
        )
    })
}

/// The current keys of a running node.
pub(crate) struct TlsListeners {
    config: Arc<SecurityConfig>,
    entries: RwLock<Vec<TlsEntry>>,
    /// A configuration without a certificate.
    closed: Arc<ServerConfig>,
}

impl TlsListeners {
    pub(super) fn new(config: Arc<SecurityConfig>, entries: Vec<TlsEntry>) -> TlsListeners {
        let closed = ServerConfig::builder_with_provider(Arc::new(ottla_pki::provider()))
            .with_safe_default_protocol_versions()
            .expect("the default provider supports the default versions")
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new()));
        TlsListeners {
            config,
            entries: RwLock::new(entries),
            closed: Arc::new(closed),
        }
    }

    /// Makes new connections use these keys.
    pub(super) fn replace(&self, entries: Vec<TlsEntry>) {
        *self.entries.write().unwrap_or_else(PoisonError::into_inner) = entries;
    }

    /// Reports when the certificates expire, and whether a reload has failed.
    pub fn inspect(&self, metrics: &mut dyn Inspect) {
        for entry in &*self.entries.read().unwrap_or_else(PoisonError::into_inner) {
            let (labels, has_failed) = ([("listener", &*entry.name)], entry.error.is_some());
            metrics.gauge("ottla_tls_reload_failed", &labels, has_failed.into());
            let trusted = entry.tls.trusted_certificates().iter();
            let trusted = trusted.map(Certificate::expiry).min();
            for (store, expiry) in [("keystore", entry.tls.expiry()), ("truststore", trusted)] {
                let Some(expiry) = expiry else { continue };
                let seconds = expiry
                    .duration_since(UNIX_EPOCH)
                    .unwrap_or_default()
                    .as_secs();
                let labels = [("listener", &*entry.name), ("store", store)];
                let name = "ottla_certificate_expiry_timestamp_seconds";
                metrics.gauge(name, &labels, i64::try_from(seconds).unwrap_or(i64::MAX));
            }
        }
    }

    /// The keys of a listener, which follow its reloads.
    pub fn server_keys(self: Arc<Self>, index: u16) -> ServerKeys {
        Arc::new(move || self.server_config(index))
    }

    /// The keys of the node's own clients for a listener, which follow its reloads. Even if this
    /// node's listener is closed, those of other nodes may work.
    pub fn client_keys(self: Arc<Self>, index: u16, is_node: bool) -> ClientKeys {
        ClientKeys::new(move || {
            let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
            let entry = entries.iter().find(|entry| entry.index == index)?;
            entry.tls.own_client_config(is_node)
        })
    }

    /// The keys of the first open listener, for callers who log in with a password.
    pub fn server_config_for_passwords(&self) -> Option<Arc<ServerConfig>> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let mut open = entries.iter().filter(|entry| !entry.is_closed);
        open.find_map(|entry| entry.tls.server_config_without_client_auth())
    }

    /// Why a listener rejects every connection, if one does. The probes show it to everyone, so only
    /// the log names the listener.
    pub fn closed_listener(&self) -> Option<String> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let why = "a listener cannot load the stores of its dynamic configs; see the node's log";
        (entries.iter().any(|entry| entry.is_closed)).then(|| why.to_owned())
    }

    fn server_config(&self, index: u16) -> Arc<ServerConfig> {
        let current = self.with(index, Tls::server_config);
        current.unwrap_or_else(|| self.closed.clone())
    }

    fn with<T>(&self, index: u16, read: impl FnOnce(&Tls) -> Option<T>) -> Option<T> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let entry = entries.iter().find(|entry| entry.index == index);
        read(&entry.filter(|it| !it.is_closed)?.tls)
    }
}

impl ottla_io::Tls for TlsListeners {
    fn server(&self, listener: u16) -> Option<Arc<ServerConfig>> {
        let uses_tls = self.config.protocol(listener).uses_tls();
        uses_tls.then(|| self.server_config(listener))
    }

    fn client(&self, index: u16) -> Option<Arc<ClientConfig>> {
        self.with(index, Tls::client_config)
    }

    fn user(
        &self,
        listener: u16,
        chain: &[CertificateDer<'_>],
    ) -> Result<Option<Box<str>>, String> {
        if self.config.protocol(listener).uses_sasl() {
            return Ok(None);
        }
        let name = self.with(listener, |tls| Some(tls.principal(chain.first()?)));
        let name = name.ok_or("the listener has no keys")?;
        Ok(Some(name.map_err(|error| error.to_string())?.into()))
    }
}
