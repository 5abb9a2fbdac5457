//! Validates the TLS and SASL settings, and derives the credentials. The owner of the client reads
//! the files and fetches the tokens that they name.
//!
//! Invariants:
//! - Nothing ignored: a setting that the protocol or the mechanism would not use is an error.
//! - No secrets in output: errors and `Debug` show the names of these settings, never credentials.

use std::collections::BTreeMap;

use ottla_machine::Transport;
use ottla_sasl::{BearerToken, Credentials, JaasEntry, Mechanism, Secret};

use super::table;
use crate::error::Error;

/// The values of `security.protocol`.
pub(super) const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

const JAAS: &str = "sasl.jaas.config";
const PASSWORD_SETTINGS: [&str; 2] = ["sasl.username", "sasl.password"];

/// How the client protects its connections.
#[derive(Clone, Debug)]
pub struct Security {
    pub(crate) transport: Transport,
    pub(crate) credentials: Option<Credentials>,
    /// The SASL extensions that accompany every token.
    pub(crate) extensions: BTreeMap<String, Secret>,
    jaas: Option<JaasEntry>,
    values: BTreeMap<&'static str, Secret>,
}

impl Security {
    pub(super) fn parse(
        protocol: &str,
        given: &BTreeMap<&'static str, &str>,
    ) -> Result<Security, Error> {
        let (uses_tls, uses_sasl) = (protocol.ends_with("SSL"), protocol.starts_with("SASL"));
        let mut values = BTreeMap::new();
        for (&name, &value) in given {
            let (is_used, protocols) = match table::find(name)?.role {
                "tls" => (uses_tls, "SSL or SASL_SSL"),
                "sasl" | "oauth" => (uses_sasl, "SASL_SSL or SASL_PLAINTEXT"),
                _ => continue,
            };
            if !is_used && !value.is_empty() {
                return Err(Error::invalid(format!(
                    "{name} is set, but security.protocol is {protocol}, which would ignore it: \
                     set security.protocol to {protocols}, or remove the setting"
                )));
            }
            values.insert(name, Secret::from(value));
        }
        let mut security = Security {
            transport: if uses_tls {
                Transport::Tls(0)
            } else {
                Transport::Plaintext
            },
            credentials: None,
            extensions: BTreeMap::new(),
            jaas: None,
            values,
        };
        if uses_sasl {
            let jaas = security.value(JAAS).map(JaasEntry::parse).transpose();
            security.jaas = jaas.map_err(|why| Error::invalid(format!("{JAAS}: {why}")))?;
            security.credentials = Some(security.credentials()?);
            security.extensions = security.extensions()?;
        }
        Ok(security)
    }

    /// Whether connections use TLS.
    pub fn uses_tls(&self) -> bool {
        self.transport != Transport::Plaintext
    }

    /// Whether the client logs in with OAUTHBEARER, so that its owner has to supply tokens.
    pub fn uses_tokens(&self) -> bool {
        matches!(self.credentials, Some(Credentials::OAuthBearer(_)))
    }

    /// The value of a TLS or SASL setting, which may be empty. It may be a secret.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(Secret::expose)
    }

    /// Like [`Security::get`], but an empty value counts as not set.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    /// `sasl.jaas.config`.
    pub fn jaas(&self) -> Option<&JaasEntry> {
        self.jaas.as_ref()
    }

    fn credentials(&self) -> Result<Credentials, Error> {
        let name = self.value("sasl.mechanism").unwrap_or("GSSAPI");
        let mechanism = Mechanism::from_setting("sasl.mechanism", name);
        let mechanism = mechanism.map_err(|why| Error::invalid(why.0))?;
        let uses_tokens = mechanism == Mechanism::OAuthBearer;
        for name in self.values.keys().filter(|it| self.value(it).is_some()) {
            let is_password = PASSWORD_SETTINGS.contains(name);
            let is_oauth = table::find(name)?.role == "oauth";
            if is_password && uses_tokens || is_oauth && !uses_tokens {
                return Err(Error::invalid(format!(
                    "{name} is set, but sasl.mechanism is {mechanism}, which would ignore it: \
                     change the mechanism, or remove the setting"
                )));
            }
            if is_password && self.jaas.is_some() {
                let why = format!("{name} and {JAAS} are both set: remove one of them");
                return Err(Error::invalid(why));
            }
        }
        match (&self.jaas, PASSWORD_SETTINGS.map(|name| self.value(name))) {
            (Some(entry), _) => (entry.credentials(mechanism))
                .map_err(|why| Error::invalid(format!("{JAAS}: {}", why.0))),
            (None, _) if uses_tokens => Ok(Credentials::OAuthBearer(None)),
            (None, [Some(user), Some(password)]) => {
                Credentials::password(mechanism, user, password.into())
                    .map_err(|why| Error::invalid(why.0))
            }
            (None, _) => Err(Error::invalid(format!(
                "sasl.mechanism {mechanism} needs credentials: set sasl.username and \
                 sasl.password, or {JAAS}"
            ))),
        }
    }

    fn extensions(&self) -> Result<BTreeMap<String, Secret>, Error> {
        let name = "sasl.oauthbearer.extensions";
        let entry = self.jaas.as_ref().filter(|_| self.uses_tokens());
        let options = entry.map(|it| it.options_with_prefix("extension_"));
        let mut extensions = options.unwrap_or_default();
        for pair in self.value(name).into_iter().flat_map(|it| it.split(',')) {
            let malformed = || Error::invalid(format!("{name} must be NAME=VALUE,NAME=VALUE"));
            let (key, value) = pair.split_once('=').ok_or_else(malformed)?;
            extensions.insert(key.trim().to_owned(), value.trim().into());
        }
        // An invalid extension would otherwise surface only with the first token.
        BearerToken::new("token".into(), extensions.clone())
            .map_err(|why| Error::invalid(why.0))?;
        Ok(extensions)
    }
}
