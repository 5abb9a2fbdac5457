//! Certificates and TLS settings for the tests.

use std::sync::{Arc, Mutex};

use ottla_io::Tls;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

pub type Versions<'a> = &'a [&'static SupportedProtocolVersion];

/// A certificate chain and its key.
pub type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

#[allow(deprecated, reason = "ring has no post-quantum key exchange")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

pub struct Ca(CertifiedIssuer<'static, KeyPair>);

impl Ca {
    pub fn new(name: &str) -> Ca {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Ca(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub fn issue(&self, host: &str) -> Identity {
        self.issue_with(host, |_| {})
    }

    pub fn issue_with(&self, host: &str, change: fn(&mut CertificateParams)) -> Identity {
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        (vec![certificate.der().clone()], key.into())
    }

    fn roots(&self) -> Arc<RootCertStore> {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).unwrap();
        Arc::new(roots)
    }

    /// A client that trusts this CA.
    pub fn client(&self, identity: Option<Identity>, versions: Versions<'_>) -> Arc<ClientConfig> {
        let builder = ClientConfig::builder_with_provider(provider());
        let builder = builder.with_protocol_versions(versions).unwrap();
        let builder = builder.with_root_certificates(self.roots());
        Arc::new(match identity {
            Some((chain, key)) => builder.with_client_auth_cert(chain, key).unwrap(),
            None => builder.with_no_client_auth(),
        })
    }
}

/// A server that requires a client certificate from `clients`, if that is set.
pub fn server(
    identity: Identity,
    clients: Option<&Ca>,
    versions: Versions<'_>,
) -> Arc<ServerConfig> {
    let builder = ServerConfig::builder_with_provider(provider());
    let builder = builder.with_protocol_versions(versions).unwrap();
    let verifier = match clients {
        Some(ca) => WebPkiClientVerifier::builder_with_provider(ca.roots(), provider())
            .build()
            .unwrap(),
        None => WebPkiClientVerifier::no_client_auth(),
    };
    let builder = builder.with_client_cert_verifier(verifier);
    Arc::new(builder.with_single_cert(identity.0, identity.1).unwrap())
}

/// Listeners 0 and 1 use TLS, and any others do not.
pub struct Keys {
    pub server: Mutex<Arc<ServerConfig>>,
    pub client: Arc<ClientConfig>,
}

impl Keys {
    pub fn new(server: Arc<ServerConfig>, client: Arc<ClientConfig>) -> Arc<Keys> {
        let server = Mutex::new(server);
        Arc::new(Keys { server, client })
    }

    /// A server for `localhost`, and a client that trusts it.
    pub fn matching(versions: Versions<'_>) -> Arc<Keys> {
        let ca = Ca::new("ca");
        let server = server(ca.issue("localhost"), None, versions);
        Keys::new(server, ca.client(None, versions))
    }
}

impl Tls for Keys {
    fn server(&self, listener: u16) -> Option<Arc<ServerConfig>> {
        (listener < 2).then(|| self.server.lock().unwrap().clone())
    }

    fn client(&self, index: u16) -> Option<Arc<ClientConfig>> {
        (index == 0).then(|| self.client.clone())
    }

    /// Only a certificate for `alice.test` has a user.
    fn user(&self, _: u16, chain: &[CertificateDer<'_>]) -> Result<Option<Box<str>>, String> {
        if chain[0].windows(10).any(|name| name == b"alice.test") {
            return Ok(Some("alice".into()));
        }
        Err("no rule matches".to_owned())
    }
}
