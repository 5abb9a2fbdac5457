//! The settings of a node's Schema Registry and HTTP API, and how they reach the cluster.
//!
//! - No anonymous access to a cluster that identifies its clients: callers log in through a SASL
//!   listener, or the node does not start.
//! - No password in the clear beyond loopback, unless `http-plaintext` allows it.

use std::path::PathBuf;

use ottla_broker::{Destination, SecurityProtocol};
use ottla_metadata::config::StaticConfig;
use ottla_sasl::{Credentials, JaasEntry, LoginModule};
use ottla_settings::routes::{ApiRoutes, PLAINTEXT};

use crate::address::Address;
use crate::console::{ClientRoute, has_acls};
use crate::listeners::Listeners;
use crate::paths;
use crate::security::{Security, jaas, tls_setting};
use crate::settings::{Misuse, Settings};

pub use ottla_settings::routes::ApiRoute;

/// The setting that names a file with the registry's own client settings.
pub const REGISTRY_CLIENT_CONFIG: &str = "schema-registry-client-config";

/// The `ssl.*` settings with which a client verifies the brokers.
const TRUST: [&str; 5] = [
    "ssl.endpoint.identification.algorithm",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The settings with which a node gets its own OAuth token.
const TOKEN: [&str; 4] = [
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.endpoint.url",
];

/// The settings of both APIs, each with its description for messages.
#[derive(Clone, Debug, Default)]
pub struct ApiSettings {
    /// `schema-registry`: where the registry listens.
    pub registry: Option<(Address, String)>,
    /// [`REGISTRY_CLIENT_CONFIG`].
    pub registry_client: Option<(PathBuf, String)>,
    /// `http`: where the HTTP API listens.
    pub proxy: Option<(Address, String)>,
    /// `http-plaintext`: whether both serve HTTP without TLS, on any address.
    pub plaintext: bool,
}

impl ApiSettings {
    pub(crate) fn read(settings: &Settings, warnings: &mut Vec<String>) -> Result<Self, Misuse> {
        let find = |key| settings.find(key).filter(|it| !it.value.is_empty());
        let address = |key| {
            let parsed = find(key).map(|it| match Address::parse(&it.value) {
                Ok(address) => Ok((address, it.said(key))),
                Err(why) => Err(it.wrong(key, &why)),
            });
            parsed.transpose()
        };
        let key = REGISTRY_CLIENT_CONFIG;
        let file = find(key).map(|it| match paths::expand(it.value.as_ref()) {
            Ok(path) => Ok((path, it.said(key))),
            Err(why) => Err(it.wrong(key, &why)),
        });
        let flag = |key| {
            find(key).map_or(Ok(false), |it| {
                let parsed = it.value.to_ascii_lowercase().parse();
                parsed.map_err(|_| it.wrong(key, "expected true or false"))
            })
        };
        let apis = ApiSettings {
            registry: address("schema-registry")?,
            registry_client: file.transpose()?,
            proxy: address("http")?,
            plaintext: flag(PLAINTEXT)?,
        };
        let serves_http = apis.any().is_some() || find("metrics").is_some();
        for (key, needs, has) in [
            (key, "schema-registry", apis.registry.is_some()),
            (PLAINTEXT, "schema-registry, http or metrics", serves_http),
        ] {
            let said = find(key).filter(|_| !has).map(|it| it.said(key));
            warnings.extend(said.map(|it| format!("{it} has no effect without {needs}")));
        }
        Ok(apis)
    }

    /// The description of a setting that turns an API on, if there is one.
    pub fn any(&self) -> Option<&str> {
        let (_, by) = self.registry.as_ref().or(self.proxy.as_ref())?;
        Some(by)
    }
}

/// The parts of a node's configuration that determine a route.
#[derive(Clone, Copy)]
pub struct Access<'a> {
    /// The listeners.
    pub listeners: &'a Listeners,
    /// Their protocols and logins.
    pub security: &'a Security,
    /// Kafka's settings.
    pub statics: &'a StaticConfig,
}

impl ApiRoutes for Access<'_> {
    /// Prefers SASL, then TLS.
    fn api_route(self, first: usize, plaintext: bool) -> Result<ApiRoute, String> {
        let all = first..self.listeners.client.len();
        let asks_for = |at: usize, levels: &[&str]| {
            let value = self.tls_setting(at, "ssl.client.auth").unwrap_or_default();
            self.protocol(at).uses_tls() && levels.contains(&&*value.to_ascii_lowercase())
        };
        let usable = all.clone().filter(|at| !asks_for(*at, &["required"]));
        let rank = |at: &usize| {
            let (protocol, is_inter_broker) = (self.protocol(*at), *at == self.inter_broker());
            // Every node reaches the inter-broker listener, but with SASL its users may be few.
            let is_second = is_inter_broker == protocol.uses_sasl();
            (!protocol.uses_sasl(), !protocol.uses_tls(), is_second)
        };
        let identifies = has_acls(self.statics)
            || all
                .clone()
                .any(|at| asks_for(at, &["required", "requested"]));
        let chosen = usable.clone().min_by_key(rank);
        let chosen = chosen.filter(|at| self.protocol(*at).uses_sasl() || !identifies);
        let chosen = chosen.ok_or(
            "the cluster uses ACLs or client certificates, so HTTP callers must log in: add a SASL \
             listener that does not require a client certificate",
        )?;
        let client = ClientRoute::to(chosen, self.listeners, self.security, self.statics);
        // An API takes a route without mechanisms for a cluster without logins.
        if self.protocol(chosen).uses_sasl() && client.mechanisms.is_empty() {
            return Err("HTTP callers cannot log in: set sasl.enabled.mechanisms".to_owned());
        }
        let mut with_tls = [chosen].into_iter().chain(usable);
        Ok(ApiRoute {
            client,
            https: with_tls.find(|at| !plaintext && self.protocol(*at).uses_tls()),
            creates_topics: (self.statics.text("auto.create.topics.enable"))
                .is_none_or(|it| it.trim().eq_ignore_ascii_case("true")),
            allows_plaintext: plaintext,
        })
    }
}

impl Access<'_> {
    fn protocol(self, listener: usize) -> SecurityProtocol {
        (self.listeners).protocol(&self.listeners.client[listener].name)
    }

    fn tls_setting(self, listener: usize, key: &str) -> Option<String> {
        let name = &self.listeners.client[listener].name;
        tls_setting(self.statics, name, self.protocol(listener), key)
    }

    fn inter_broker(self) -> usize {
        let route = self.security.config.route(Destination::Broker);
        let named = self.statics.all().get("inter.broker.listener.name");
        let name = route.map(|it| &*it.listener).or(named.map(|it| &**it));
        let mut listeners = self.listeners.client.iter();
        let found = listeners.position(|it| it.name.eq_ignore_ascii_case(name.unwrap_or("")));
        found.unwrap_or(0)
    }

    /// The static settings of a listener's truststore, for a client that has its own keystore.
    pub fn trust(self, listener: usize) -> Vec<(String, String)> {
        let keys = TRUST
            .into_iter()
            .filter(|_| self.protocol(listener).uses_tls());
        keys.filter_map(|key| Some((key.to_owned(), self.tls_setting(listener, key)?)))
            .collect()
    }

    /// The route of a client that is the node itself: the inter-broker listener, with the node's
    /// login.
    pub fn own_route(self) -> Result<ClientRoute, String> {
        let at = self.inter_broker();
        let mut own = ClientRoute::to(at, self.listeners, self.security, self.statics);
        let mut set = |key: &str, value: &str| own.settings.push((key.into(), value.into()));
        if !self.protocol(at).uses_sasl() {
            return Ok(own);
        }
        let name = &self.listeners.client[at].name;
        let route = self.security.config.route(Destination::Broker);
        match route.and_then(|it| it.credentials.as_ref()) {
            Some(Credentials::Plain { user, password }) => {
                set("sasl.mechanism", "PLAIN");
                set("sasl.username", user);
                set("sasl.password", password.expose());
            }
            Some(all @ Credentials::Scram { user, password, .. }) => {
                set("sasl.mechanism", all.mechanism().name());
                set("sasl.username", user);
                set("sasl.password", password.expose());
            }
            Some(Credentials::OAuthBearer(_)) => {
                set("sasl.mechanism", "OAUTHBEARER");
                for key in TOKEN {
                    let found = self.statics.for_listener(name, Some("oauthbearer"), key);
                    found.inspect(|it| set(key, it.value));
                }
                if let Some(JaasEntry { options, .. }) =
                    route.and_then(|it| it.oauth_entry.as_ref())
                {
                    let options = options.iter().map(|(key, value)| (key, value.expose()));
                    set("sasl.jaas.config", &jaas(LoginModule::OAuthBearer, options));
                }
            }
            None => {
                return Err(format!(
                    "the registry needs its own login, and the node has none for its inter-broker \
                     listener {name}: set {REGISTRY_CLIENT_CONFIG} to a file with client settings"
                ));
            }
        }
        Ok(own)
    }
}
