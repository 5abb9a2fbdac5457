//! The settings with which commands reach a Schema Registry, under Confluent's names.
//!
//! Invariants:
//! - Credentials that were given together with a URL are never sent to another one.
//! - Kafka's credentials are sent only with `SASL_INHERIT`, and only over HTTPS or loopback.

use std::collections::BTreeMap;

use ottla_sasl::JaasEntry;
use ottla_schema_client::{Credentials, Error, ErrorKind, Result, Settings, Url};

/// The setting with the registry's URLs.
pub const URL: &str = "schema.registry.url";
/// The setting with `USER:PASSWORD`.
pub const USER_INFO: &str = "basic.auth.user.info";
/// The setting with an OAuth token.
pub const TOKEN: &str = "bearer.auth.token";
const SOURCE: &str = "basic.auth.credentials.source";
const PREFIX: &str = "schema.registry.";

const NAMES: [&str; 25] = [
    URL,
    USER_INFO,
    TOKEN,
    SOURCE,
    "bearer.auth.credentials.source",
    "schema.registry.ssl.ca.location",
    "schema.registry.ssl.ca.pem",
    "schema.registry.ssl.certificate.location",
    "schema.registry.ssl.certificate.pem",
    "schema.registry.ssl.cipher.suites",
    "schema.registry.ssl.enabled.protocols",
    "schema.registry.ssl.endpoint.identification.algorithm",
    "schema.registry.ssl.key.location",
    "schema.registry.ssl.key.password",
    "schema.registry.ssl.key.pem",
    "schema.registry.ssl.keystore.certificate.chain",
    "schema.registry.ssl.keystore.key",
    "schema.registry.ssl.keystore.location",
    "schema.registry.ssl.keystore.password",
    "schema.registry.ssl.keystore.type",
    "schema.registry.ssl.protocol",
    "schema.registry.ssl.truststore.certificates",
    "schema.registry.ssl.truststore.location",
    "schema.registry.ssl.truststore.password",
    "schema.registry.ssl.truststore.type",
];

/// How to reach a registry. Without a URL, there is none.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Access(BTreeMap<&'static str, String>);

impl Access {
    /// The usual name of a registry's setting, or `None` for any other setting.
    pub fn find(name: &str) -> Option<&'static str> {
        let is_named = |it: &&str| *it == name || name.strip_prefix(PREFIX) == Some(it);
        NAMES.into_iter().find(is_named)
    }

    /// Sets a setting by the name that [`Access::find`] has returned.
    pub fn set(&mut self, name: &'static str, value: String) {
        self.0.insert(name, value);
    }

    /// Applies settings of higher precedence. If they name another registry, they replace all.
    pub fn overlay(&mut self, above: Access) {
        fn plain(url: &str) -> &str {
            url.trim().trim_end_matches('/')
        }
        let urls = self.url().zip(above.0.get(URL));
        if urls.is_some_and(|(old, new)| plain(old) != plain(new)) {
            self.0.clear();
        }
        if [USER_INFO, TOKEN].iter().any(|it| above.0.contains_key(it)) || above.inherits() {
            self.0.retain(|name, _| !name.contains(".auth."));
        }
        self.0.extend(above.0);
    }

    /// The URLs, which may contain credentials.
    pub fn url(&self) -> Option<&str> {
        let url = self.0.get(URL).map(String::as_str);
        url.filter(|it| !it.trim().is_empty())
    }

    /// Whether the registry gets the user name and password that the brokers get.
    pub fn inherits(&self) -> bool {
        let source = self.0.get(SOURCE);
        source.is_some_and(|it| it.trim().eq_ignore_ascii_case("SASL_INHERIT"))
    }

    /// Removes the registry's own passwords and tokens.
    pub fn forget_credentials(&mut self) {
        self.0
            .retain(|name, _| *name == SOURCE || !name.contains(".auth."));
        // No client sends anything to URLs that do not parse.
        if let Some(Ok(urls)) = self.url().map(Url::parse_list) {
            let public: Vec<String> = urls.into_iter().map(|it| it.public).collect();
            self.set(URL, public.join(","));
        }
    }

    /// Removes the client certificate for the registry.
    pub(crate) fn forget_key(&mut self) {
        self.0.retain(|name, _| !is_client_key(name));
    }

    /// The settings of a client. `kafka` has those of the cluster's clients.
    pub(crate) fn settings(&self, kafka: &BTreeMap<&str, String>) -> Result<Option<Settings>> {
        let Some(urls) = self.url() else {
            return Ok(None);
        };
        let mut settings = Settings::default();
        for (name, value) in &self.0 {
            if !(*name == SOURCE && self.inherits()) {
                settings.set(name, value)?;
            }
        }
        if !self.inherits() {
            return Ok(Some(settings));
        }
        if !Url::parse_list(urls)?.iter().all(Url::is_private) {
            return Err(invalid(format!(
                "{SOURCE}=SASL_INHERIT would send the Kafka password without encryption: use an \
                 https:// URL, or set {USER_INFO}"
            )));
        }
        settings.credentials = password(kafka)?;
        if settings.ssl.is_empty() {
            let is_trust =
                |name: &str| name.starts_with("ssl.truststore.") || name.contains(".ca.");
            for (name, value) in kafka.iter().filter(|it| is_trust(it.0)) {
                settings.set(name, value)?;
            }
        }
        Ok(Some(settings))
    }
}

/// Whether a setting of the clients or of the registry is part of a client certificate.
pub(crate) fn is_client_key(name: &str) -> bool {
    let name = name.strip_prefix(PREFIX).unwrap_or(name);
    let starts = ["ssl.keystore.", "ssl.key.", "ssl.certificate."];
    starts.iter().any(|it| name.starts_with(it))
}

fn password(kafka: &BTreeMap<&str, String>) -> Result<Option<Credentials>> {
    let jaas = kafka.get("sasl.jaas.config").map(|it| JaasEntry::parse(it));
    let jaas = jaas.transpose();
    let jaas = jaas.map_err(|why| invalid(format!("sasl.jaas.config: {why}")))?;
    let value = |name: &str| {
        let own = kafka.get(&*format!("sasl.{name}")).map(String::as_str);
        own.or_else(|| jaas.as_ref()?.option(name))
    };
    let pair = value("username").zip(value("password"));
    Ok(pair.map(|(user, password)| Credentials::Basic {
        user: user.to_owned(),
        password: password.into(),
    }))
}

fn invalid(message: String) -> Error {
    Error::new(ErrorKind::Settings, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(pairs: &[(&'static str, &str)]) -> Access {
        Access(pairs.iter().map(|it| (it.0, it.1.to_owned())).collect())
    }

    #[test]
    fn credentials_stay_with_their_url() {
        for (url, is_kept) in [("https://a/", true), ("https://b", false)] {
            let mut below = access(&[(URL, "https://a"), (USER_INFO, "u:p")]);
            below.overlay(access(&[(URL, url)]));
            assert_eq!(below.0.contains_key(USER_INFO), is_kept, "{url}");
        }
        let mut both = access(&[(URL, "https://u:p@a,http://b"), (TOKEN, "t")]);
        both.forget_credentials();
        assert!(both == access(&[(URL, "https://a,http://b")]));
    }

    #[test]
    fn kafka_password_is_sent_only_if_intended_and_private() {
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
        let jaas = format!(r#"{module} required username="u" password="p";"#);
        let kafka = BTreeMap::from([("sasl.jaas.config", jaas)]);
        let sends = |pairs: &[_]| {
            let settings = access(pairs).settings(&kafka).ok()?;
            Some(settings?.credentials.is_some())
        };
        assert_eq!(sends(&[(URL, "https://a")]), Some(false));
        for (url, expected) in [
            ("https://a", Some(true)),
            (
                "http://localhost:1,http://[::1]:1,http://127.0.0.1",
                Some(true),
            ),
            ("http://a", None),
            ("https://a,http://b", None),
            ("http://localhost:1@a", None),
            ("http://localhost.example", None),
        ] {
            let found = sends(&[(URL, url), (SOURCE, "SASL_INHERIT")]);
            assert_eq!(found, expected, "{url}");
        }
    }
}
