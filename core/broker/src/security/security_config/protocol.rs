//! Kafka's security protocols, and which one each listener uses.

use std::fmt;

use ottla_metadata::config::StaticConfig;

const MAP: &str = "listener.security.protocol.map";

/// How a listener protects its connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SecurityProtocol {
    /// Neither encryption nor authentication.
    #[default]
    Plaintext = 0,
    /// TLS, with optional client certificates.
    Ssl = 1,
    /// SASL without encryption.
    SaslPlaintext = 2,
    /// SASL over TLS.
    SaslSsl = 3,
}

impl SecurityProtocol {
    /// Finds a protocol by its name, ignoring case.
    pub fn from_name(name: &str) -> Option<SecurityProtocol> {
        let all = [
            Self::Plaintext,
            Self::Ssl,
            Self::SaslPlaintext,
            Self::SaslSsl,
        ];
        let mut all = all.into_iter();
        all.find(|it| it.name().eq_ignore_ascii_case(name))
    }

    /// The name in settings.
    pub fn name(self) -> &'static str {
        match self {
            SecurityProtocol::Plaintext => "PLAINTEXT",
            SecurityProtocol::Ssl => "SSL",
            SecurityProtocol::SaslPlaintext => "SASL_PLAINTEXT",
            SecurityProtocol::SaslSsl => "SASL_SSL",
        }
    }

    /// The code in registrations.
    pub fn code(self) -> i16 {
        self as i16
    }

    /// Whether connections are encrypted.
    pub fn uses_tls(self) -> bool {
        matches!(self, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    }

    /// Whether clients must log in.
    pub fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// Whether the protocol is not PLAINTEXT.
    pub fn is_secured(self) -> bool {
        self != SecurityProtocol::Plaintext
    }
}

impl fmt::Display for SecurityProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The protocol that the map assigns to a listener, or else the protocol of the listener's name.
pub(super) fn mapped(
    settings: &StaticConfig,
    listener: &str,
) -> Result<Option<SecurityProtocol>, String> {
    let entries = settings.configured(MAP).unwrap_or("").split(',');
    let mut found = None;
    for entry in entries.map(str::trim).filter(|it| !it.is_empty()) {
        let (name, protocol) = entry.split_once(':').unwrap_or((entry, ""));
        let Some(protocol) = SecurityProtocol::from_name(protocol.trim()) else {
            return Err(format!(
                "{MAP} has the invalid entry {entry:?}: write LISTENER:PROTOCOL, with PLAINTEXT, \
                 SSL, SASL_PLAINTEXT or SASL_SSL"
            ));
        };
        if name.trim().eq_ignore_ascii_case(listener)
            && found.replace(protocol).is_some_and(|it| it != protocol)
        {
            return Err(format!(
                "{MAP} has two protocols for the listener {listener}: remove one"
            ));
        }
    }
    Ok(found.or_else(|| SecurityProtocol::from_name(listener)))
}

/// The protocols of a node's listeners, each given with whether it is in use. A listener without a
/// protocol is PLAINTEXT only if no other one is secured, so that an omission opens no back door.
pub(super) fn of_listeners(
    settings: &StaticConfig,
    listeners: &[(&str, bool)],
) -> Result<Vec<SecurityProtocol>, String> {
    let protocols = listeners.iter().map(|(name, _)| mapped(settings, name));
    let protocols = protocols.collect::<Result<Vec<_>, _>>()?;
    let is_any_secured = protocols.iter().flatten().any(|it| it.is_secured());
    let resolve = |(&(name, is_used), protocol)| match protocol {
        None if is_any_secured && is_used => Err(format!(
            "the listener {name} has no security protocol, although other listeners are secured: \
             add it to {MAP}, for example as {name}:SSL or {name}:PLAINTEXT"
        )),
        protocol => Ok(Option::unwrap_or_default(protocol)),
    };
    listeners.iter().zip(protocols).map(resolve).collect()
}
