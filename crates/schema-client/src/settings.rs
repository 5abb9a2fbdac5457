//! How to reach a registry.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use ottla_sasl::Secret;

use crate::error::{Error, ErrorKind, Result};

/// The caller's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// HTTP Basic authentication.
    Basic {
        /// The user name, which cannot contain a colon.
        user: String,
        /// The password.
        password: Secret,
    },
    /// An OAuth access token.
    Bearer(Secret),
}

/// The settings of a [`Registry`](crate::Registry). `Debug` prints no secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The URLs of the registry's servers, separated by commas. A URL may have a path, and
    /// percent-encoded credentials as in `https://user:password@host`.
    pub urls: Secret,
    /// The credentials for URLs that have none.
    pub credentials: Option<Credentials>,
    /// Kafka's or librdkafka's `ssl.*` settings. By default, HTTPS trusts the system's CAs.
    pub ssl: BTreeMap<String, Secret>,
    /// Replaces `ssl`, for a client inside a node.
    pub keys: Option<ottla_pki::ClientKeys>,
    /// The limit for one request, including its retries.
    pub timeout: Duration,
    /// How often a request is repeated after it has failed on every server.
    pub retries: u32,
    /// The entries of each cache.
    pub cache_capacity: usize,
    /// How long a serializer uses a subject's latest version before it requests that again.
    pub latest_ttl: Duration,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings::new("")
    }
}

impl Settings {
    /// The defaults, with these URLs.
    pub fn new(urls: &str) -> Settings {
        Settings {
            urls: urls.into(),
            credentials: None,
            ssl: BTreeMap::new(),
            keys: None,
            timeout: Duration::from_secs(30),
            retries: 2,
            cache_capacity: 1000,
            latest_ttl: Duration::from_secs(300),
        }
    }

    /// Changes a setting by its name in Confluent's clients, with or without the prefix
    /// `schema.registry.`. An error does not repeat the value.
    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let invalid = |why: &str| Error::new(ErrorKind::Settings, format!("{name}: {why}"));
        let is_any = |values: &[&str]| values.iter().any(|it| it.eq_ignore_ascii_case(value));
        match name.strip_prefix("schema.registry.").unwrap_or(name) {
            "url" => self.urls = value.into(),
            "basic.auth.user.info" => {
                let pair = value.split_once(':');
                let (user, password) = pair.ok_or_else(|| invalid("write USER:PASSWORD"))?;
                self.credentials = Some(Credentials::Basic {
                    user: user.into(),
                    password: password.into(),
                });
            }
            "bearer.auth.token" => self.credentials = Some(Credentials::Bearer(value.into())),
            "basic.auth.credentials.source" if is_any(&["URL", "USER_INFO"]) => {}
            "bearer.auth.credentials.source" if is_any(&["STATIC_TOKEN"]) => {}
            "basic.auth.credentials.source" | "bearer.auth.credentials.source" => {
                return Err(invalid(
                    "this source is not supported; set basic.auth.user.info or bearer.auth.token",
                ));
            }
            "timeout.ms" => self.timeout = Duration::from_millis(integer(name, value)?),
            "max.retries" => self.retries = integer(name, value)?,
            "cache.capacity" => self.cache_capacity = integer(name, value)?,
            "cache.latest.ttl.sec" if value == "-1" => self.latest_ttl = Duration::MAX,
            "cache.latest.ttl.sec" => self.latest_ttl = Duration::from_secs(integer(name, value)?),
            name if is_ssl(name) => drop(self.ssl.insert(name.into(), value.into())),
            _ => {
                return Err(invalid(
                    "unknown Schema Registry setting; use url, basic.auth.user.info, \
                     bearer.auth.token, ssl.*, timeout.ms, max.retries, cache.capacity or \
                     cache.latest.ttl.sec",
                ));
            }
        }
        Ok(())
    }
}

fn is_ssl(name: &str) -> bool {
    ottla_pki::SETTINGS.contains(&name) || ottla_pki::LIBRDKAFKA_SETTINGS.contains(&name)
}

fn integer<T: FromStr>(name: &str, value: &str) -> Result<T> {
    let message = || format!("{name} must be an integer that is not negative");
    let parsed = value.trim().parse();
    parsed.map_err(|_| Error::new(ErrorKind::Settings, message()))
}
