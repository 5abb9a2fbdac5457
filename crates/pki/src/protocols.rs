//! Selects protocol versions and cipher suites from Java's names.
//!
//! Both settings list what is allowed. An entry that rustls does not implement causes a warning,
//! because using less than the list still honors it. A list with no usable entry is an error.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use crate::error::Error;
use crate::settings::Snapshot;

const ENABLED: &str = "ssl.enabled.protocols";
pub const SUITES: &str = "ssl.cipher.suites";

/// A provider that has only the cipher suites of the enabled versions, for a server and a client.
pub struct Providers {
    pub server: Arc<CryptoProvider>,
    pub client: Arc<CryptoProvider>,
}

/// All algorithms of ring.
#[allow(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but it is small"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

pub fn select(settings: &Snapshot, warnings: &mut Vec<Error>) -> Result<Providers, Error> {
    let versions = versions(settings, warnings)?;
    let mut server = provider();
    server.cipher_suites = suites(settings, server.cipher_suites, warnings)?;
    server
        .cipher_suites
        .retain(|it| versions.contains(&it.version()));
    if server.cipher_suites.is_empty() {
        let cause = format!("no suite works with the versions in {ENABLED}; extend either list");
        return Err(Error::new(SUITES, cause));
    }
    // As in Java, `ssl.protocol` limits only the version that a client offers.
    let mut client = server.clone();
    let choices = [
        ("TLSv1.3", true),
        ("TLSv1.2", false),
        ("TLS", true),
        ("SSL", true),
    ];
    if !settings.choice("ssl.protocol", &choices)? {
        client.cipher_suites.retain(|it| it.version() == &TLS12);
    }
    Ok(Providers {
        server: Arc::new(server),
        client: Arc::new(client),
    })
}

/// The versions for which `provider` has a cipher suite.
pub fn versions_of(provider: &CryptoProvider) -> Vec<&'static SupportedProtocolVersion> {
    let mut versions = vec![&TLS13, &TLS12];
    versions.retain(|version| {
        provider
            .cipher_suites
            .iter()
            .any(|it| it.version() == *version)
    });
    versions
}

fn versions(
    settings: &Snapshot,
    warnings: &mut Vec<Error>,
) -> Result<Vec<&'static SupportedProtocolVersion>, Error> {
    let names = settings.list(ENABLED);
    if names.is_empty() {
        return Ok(vec![&TLS13, &TLS12]);
    }
    let unsupported = |name: &str| {
        Error::new(
            ENABLED,
            format!("{name:?} is not supported; use TLSv1.2 and TLSv1.3"),
        )
    };
    let mut versions = Vec::new();
    for name in &names {
        match *name {
            "TLSv1.3" => versions.push(&TLS13),
            "TLSv1.2" => versions.push(&TLS12),
            "TLSv1.1" | "TLSv1" | "SSLv3" | "SSLv2Hello" => warnings.push(unsupported(name)),
            _ => return Err(unsupported(name)),
        }
    }
    if versions.is_empty() {
        return Err(unsupported(names[0]));
    }
    Ok(versions)
}

fn suites(
    settings: &Snapshot,
    all: Vec<SupportedCipherSuite>,
    warnings: &mut Vec<Error>,
) -> Result<Vec<SupportedCipherSuite>, Error> {
    let names = settings.list(SUITES);
    if names.is_empty() {
        return Ok(all);
    }
    let java_name = |it: &SupportedCipherSuite| format!("{:?}", it.suite()).replace("TLS13", "TLS");
    let (mut selected, mut unknown) = (Vec::new(), Vec::new());
    for name in names {
        match all.iter().find(|it| java_name(it) == name) {
            Some(suite) if selected.contains(suite) => {}
            Some(suite) => selected.push(*suite),
            None => unknown.push(name),
        }
    }
    if !unknown.is_empty() {
        let supported = all.iter().map(java_name).collect::<Vec<_>>().join(", ");
        let cause = format!("Ottla does not support {unknown:?}; choose from {supported}");
        let is_java_name = |name: &&str| name.starts_with("TLS_") || name.starts_with("SSL_");
        if selected.is_empty() || !unknown.iter().all(is_java_name) {
            return Err(Error::new(SUITES, cause));
        }
        warnings.push(Error::new(SUITES, cause));
    }
    Ok(selected)
}
