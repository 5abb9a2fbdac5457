//! Where a node gets the key sets that verify OAUTHBEARER tokens, and its own tokens for other
//! nodes. The URLs come only from static settings.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ottla_broker::{BrokerCommand, Destination, Route, SecurityConfig};
use ottla_metadata::config::{ListenerLevel, StaticConfig};
use ottla_oauth::{
    ClientCredentials, Endpoint, Error, HttpSettings, RefreshSettings, fetch_jwks, fetch_token,
    retry_backoff_ms,
};
use ottla_pki::ClientKeys;
use ottla_sasl::{BearerToken, Credentials, JaasEntry, JaasFile, LoginModule, unsigned_token};

use super::inputs::Inputs;

const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
const RETRIEVERS: [&str; 3] = [
    "DefaultJwtRetriever",
    "ClientCredentialsJwtRetriever",
    "FileJwtRetriever",
];

/// The shortest time between two scheduled fetches of a key set.
const MIN_JWKS_REFRESH_MS: i64 = 100;

/// The longest time between two reads of a key set in a file.
const JWKS_FILE_REFRESH_MS: i64 = 500;

/// Something that the node fetches again and again.
#[derive(Clone, Debug)]
pub(super) struct OAuthSource {
    /// The listener whose settings describe it.
    pub listener: String,
    kind: Kind,
    /// The first and the longest delay of a retry.
    backoff_ms: (i64, i64),
}

#[derive(Clone, Debug)]
enum Kind {
    Jwks {
        index: u16,
        provider: (Endpoint, HttpSettings),
        refresh_ms: i64,
    },
    Token {
        to: Destination,
        /// Without a provider, the node creates an unsigned token.
        provider: Option<(Endpoint, HttpSettings)>,
        credentials: Option<ClientCredentials>,
        entry: JaasEntry,
        refresh: RefreshSettings,
    },
}

impl OAuthSource {
    /// The index of the listener, if this is its key set.
    pub fn jwks_listener(&self) -> Option<u16> {
        match self.kind {
            Kind::Jwks { index, .. } => Some(index),
            Kind::Token { .. } => None,
        }
    }

    /// Whether a failed fetch means that the configuration is wrong. Files must exist at the start,
    /// but a provider may be down, and its proxy may then serve any page with any certificate.
    /// Without keys, the listener only rejects tokens.
    pub fn is_misuse(&self, error: &Error) -> bool {
        let is_rejected = !error.is_retriable && self.jwks_listener().is_none();
        is_rejected || self.endpoint().is_some_and(Endpoint::is_file)
    }

    /// Fetches once, and returns the command for the broker and the time until the next fetch.
    pub fn fetch(&self, random: u64) -> Result<(BrokerCommand, Duration), Error> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now_ms = now.unwrap_or_default().as_millis() as i64;
        let invalid = |error: ottla_sasl::ConfigError| Error {
            message: error.0,
            is_retriable: false,
        };
        let (command, delay_ms) = match &self.kind {
            Kind::Jwks {
                index,
                provider,
                refresh_ms,
            } => {
                let (listener, keys) = (*index, fetch_jwks(&provider.0, &provider.1)?);
                (BrokerCommand::Jwks { listener, keys }, *refresh_ms)
            }
            Kind::Token {
                to,
                provider,
                credentials,
                entry,
                refresh,
            } => {
                let (token, expiry) = match provider {
                    None => unsigned_token(entry, now_ms).map(|(token, at)| (token, Some(at))),
                    Some((endpoint, http)) => {
                        let token = fetch_token(endpoint, credentials.as_ref(), http, now_ms)?;
                        let extensions = entry.options_with_prefix("extension_");
                        BearerToken::new(token.value, extensions)
                            .map(|it| (it, token.expires_at_ms))
                    }
                }
                .map_err(invalid)?;
                let command = BrokerCommand::OAuthToken { to: *to, token };
                (command, refresh.delay_ms(now_ms, expiry, random))
            }
        };
        Ok((command, milliseconds(delay_ms)))
    }

    /// The time until the next attempt after this many consecutive failures.
    pub fn backoff(&self, failures: u32) -> Duration {
        milliseconds(retry_backoff_ms(
            failures,
            self.backoff_ms.0,
            self.backoff_ms.1,
        ))
    }

    pub fn warning(&self) -> Option<String> {
        let endpoint = self
            .endpoint()
            .filter(|it| !it.is_file() && !it.is_https())?;
        let url = endpoint.to_string();
        let host = url.split(['/', ':']).nth(3).unwrap_or_default();
        (!["localhost", "127.0.0.1"].contains(&host)).then(|| {
            format!(
                "listener {}: {url} is not encrypted, so anyone on the network path can forge or \
                 steal tokens: use https",
                self.listener
            )
        })
    }

    fn endpoint(&self) -> Option<&Endpoint> {
        match &self.kind {
            Kind::Jwks { provider, .. } => Some(&provider.0),
            Kind::Token { provider, .. } => provider.as_ref().map(|it| &it.0),
        }
    }
}

fn milliseconds(ms: i64) -> Duration {
    // A year is as good as never, and cannot overflow a clock.
    Duration::from_millis(ms.clamp(0, 365 * 86_400_000) as u64)
}

/// Validates the settings of every key set and token that the node needs.
pub(super) fn sources(
    inputs: Inputs<'_>,
    config: &SecurityConfig,
    statics: &StaticConfig,
    jaas_file: Option<&str>,
) -> Result<Vec<OAuthSource>, String> {
    for (key, class) in statics.all().iter().filter(|it| it.0.ends_with(RETRIEVER)) {
        if !(class.strip_prefix(PACKAGE)).is_some_and(|it| RETRIEVERS.contains(&it)) {
            let known = RETRIEVERS.join(", ");
            return Err(format!(
                "{key}={class} is not supported: use one of Kafka's {known}"
            ));
        }
    }
    let mut sources = Vec::new();
    for (index, listener) in config.jwks_listeners() {
        let source = ListenerSettings { statics, listener }.jwks(index, jaas_file);
        sources.push(source.map_err(|why| format!("listener {listener}: {why}"))?);
    }
    for to in Destination::ALL {
        let needs_token = |it: &&Route| it.credentials == Some(Credentials::OAuthBearer(None));
        let route = config.route(to).filter(needs_token);
        let Some(route) = route.filter(|_| inputs.quorum.settings.is_multi_node()) else {
            continue;
        };
        let is_probe = to == Destination::Broker && inputs.quorum.without_clients;
        let listener = &*route.listener;
        match (ListenerSettings { statics, listener }).token(to, route) {
            Ok(source) => sources.push(source),
            Err(_) if is_probe || !inputs.quorum.names_others() => {}
            Err(why) => {
                return Err(format!(
                    "cannot log in to the listener {listener} of other nodes: {why}"
                ));
            }
        }
    }
    Ok(sources)
}

/// The OAUTHBEARER settings of one listener.
#[derive(Clone, Copy)]
struct ListenerSettings<'a> {
    statics: &'a StaticConfig,
    listener: &'a str,
}

impl<'a> ListenerSettings<'a> {
    fn jwks(self, index: u16, jaas_file: Option<&str>) -> Result<OAuthSource, String> {
        let provider = self.provider(JWKS_URL, self.server_entry(jaas_file).as_ref())?;
        let mut refresh_ms: i64 = self.number("sasl.oauthbearer.jwks.endpoint.refresh.ms");
        if provider.as_ref().is_some_and(|it| it.0.is_file()) {
            refresh_ms = refresh_ms.min(JWKS_FILE_REFRESH_MS);
        }
        Ok(OAuthSource {
            listener: self.listener.to_owned(),
            kind: Kind::Jwks {
                index,
                provider: provider.ok_or_else(|| format!("set {JWKS_URL}"))?,
                refresh_ms: MIN_JWKS_REFRESH_MS.max(refresh_ms),
            },
            backoff_ms: (
                self.number("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
                self.number("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
            ),
        })
    }

    fn token(self, to: Destination, route: &Route) -> Result<OAuthSource, String> {
        let entry = route.oauth_entry.clone().unwrap_or(JaasEntry {
            module: LoginModule::OAuthBearer,
            options: Default::default(),
        });
        let provider = self.provider(TOKEN_URL, Some(&entry))?;
        let allows_unsigned = self.text("sasl.oauthbearer.allow.unsigned.tokens");
        if provider.is_none() && !allows_unsigned.is_some_and(|it| it.eq_ignore_ascii_case("true"))
        {
            return Err(format!("this node has no token: set {TOKEN_URL}"));
        }
        let either = |key, option| self.text(key).or_else(|| entry.option(option));
        let id = either("sasl.oauthbearer.client.credentials.client.id", "clientId");
        let secret = either(
            "sasl.oauthbearer.client.credentials.client.secret",
            "clientSecret",
        );
        let credentials = id.zip(secret).map(|(id, secret)| ClientCredentials {
            client_id: id.to_owned(),
            client_secret: secret.into(),
            scope: either("sasl.oauthbearer.scope", "scope").map(str::to_owned),
            urlencode_header: false,
        });
        let seconds = |key| u32::try_from(self.number::<i64>(key)).unwrap_or(u32::MAX);
        let refresh = RefreshSettings {
            window_factor: self.number("sasl.login.refresh.window.factor"),
            window_jitter: self.number("sasl.login.refresh.window.jitter"),
            min_period_seconds: seconds("sasl.login.refresh.min.period.seconds"),
            buffer_seconds: seconds("sasl.login.refresh.buffer.seconds"),
        };
        refresh.validate().map_err(|error| error.message)?;
        Ok(OAuthSource {
            listener: self.listener.to_owned(),
            kind: Kind::Token {
                to,
                provider,
                credentials,
                entry,
                refresh,
            },
            backoff_ms: (
                self.number("sasl.login.retry.backoff.ms"),
                self.number("sasl.login.retry.backoff.max.ms"),
            ),
        })
    }

    /// As in Kafka, the `ssl.*` options of the JAAS entry configure HTTPS.
    fn provider(
        self,
        key: &str,
        entry: Option<&JaasEntry>,
    ) -> Result<Option<(Endpoint, HttpSettings)>, String> {
        let Some(url) = self.text(key) else {
            return Ok(None);
        };
        let endpoint = Endpoint::parse(url).map_err(|error| format!("{key}: {error}"))?;
        let mut http = HttpSettings::default();
        if endpoint.is_https() {
            let option = |name: &str| Some(entry?.option(name)?.to_owned());
            // A failed reload shows in the fetch's error, once the old keys stop working.
            let keys = ClientKeys::load(&option, |_| {});
            http.tls = Some(keys.map_err(|error| format!("{key}: {error}"))?);
        }
        for (key, timeout) in [
            ("sasl.login.connect.timeout.ms", &mut http.connect_timeout),
            ("sasl.login.read.timeout.ms", &mut http.read_timeout),
        ] {
            if let ms @ 1.. = self.number::<i64>(key) {
                *timeout = milliseconds(ms);
            }
        }
        Ok(Some((endpoint, http)))
    }

    /// The listener's JAAS entry, which the broker's configuration has already validated.
    fn server_entry(self, jaas_file: Option<&str>) -> Option<JaasEntry> {
        let setting =
            (self.statics).for_listener(self.listener, Some("oauthbearer"), "sasl.jaas.config");
        if let Some(setting) = setting.filter(|it| it.level == ListenerLevel::Mechanism) {
            return JaasEntry::parse(setting.value).ok();
        }
        let file = JaasFile::parse(jaas_file?).ok()?;
        let own = format!("{}.KafkaServer", self.listener.to_ascii_lowercase());
        let entries = [&*own, "KafkaServer"]
            .into_iter()
            .find_map(|it| file.section(it).ok()?)?;
        entries
            .iter()
            .find(|it| it.module == LoginModule::OAuthBearer)
            .cloned()
    }

    fn text(self, key: &str) -> Option<&'a str> {
        let found = self
            .statics
            .for_listener(self.listener, Some("oauthbearer"), key);
        found.map(|it| it.value).filter(|it| !it.is_empty())
    }

    /// A validated number, or zero if the setting has no value.
    fn number<T: std::str::FromStr + Default>(self, key: &str) -> T {
        self.text(key)
            .and_then(|it| it.parse().ok())
            .unwrap_or_default()
    }
}
