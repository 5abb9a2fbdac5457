//! Loads the trusted certificates, and verifies peers against them.
//!
//! rustls verifies chains, names and handshake signatures. This module adds rules from Java. A
//! peer whose own certificate is in the truststore is trusted without a chain. A trusted
//! certificate that is not a CA cannot vouch for any other certificate. Key usages apply, and
//! anyExtendedKeyUsage allows every role. A wildcard may be part of a label. The length of a chain
//! is limited.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, RootCertStore,
    SignatureScheme,
};

use crate::certificate::{AltName, Certificate, Purpose};
use crate::contents::Password;
use crate::error::Error;
use crate::settings::Source;
use crate::{limits, protocols, store, unsupported};

#[derive(Debug)]
pub struct Trust {
    /// The setting and the file, for messages.
    pub label: String,
    /// Empty for the system's roots.
    pub certificates: Vec<Certificate>,
    roots: Arc<RootCertStore>,
    /// `None` if no trusted certificate is a CA.
    client_chains: Option<Arc<dyn ClientCertVerifier>>,
    subjects: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub fn load(source: &Source, password: Password<'_>) -> Result<Trust, Error> {
        let fail = |cause| source.error(cause);
        let contents = store::parse(&source.bytes, password).map_err(fail)?;
        let certificates = store::certificates(&contents.trusted).map_err(fail)?;
        if certificates.is_empty() {
            return Err(fail(
                "it has no trusted certificate; add the CA's certificate".to_owned(),
            ));
        }
        let mut roots = RootCertStore::empty();
        for issuer in certificates.iter().filter(|it| it.may_issue()) {
            roots.add(issuer.der[..].into()).map_err(|error| {
                fail(format!(
                    "{issuer:?} cannot be used ({error}); remove or reissue it"
                ))
            })?;
        }
        Ok(Trust::new(source.label.clone(), certificates, roots))
    }

    /// The operating system's roots, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    pub fn system() -> Result<Trust, Error> {
        let label = "the system's root certificates";
        let found = rustls_native_certs::load_native_certs();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(found.certs);
        if roots.is_empty() {
            let reason = found.errors.first().map(|error| format!(" ({error})"));
            let cause = format!(
                "none found{}; install the ca-certificates package, or set ssl.truststore.location",
                reason.unwrap_or_default()
            );
            return Err(Error::new(label, cause));
        }
        Ok(Trust::new(label.to_owned(), Vec::new(), roots))
    }

    /// `base` and the certificates of a node's own chain.
    pub fn with_chain(base: Option<&Trust>, chain: &[Certificate]) -> Trust {
        let mut roots = base.map_or_else(RootCertStore::empty, |it| (*it.roots).clone());
        let issuers = chain.iter().skip(1).filter(|it| it.may_issue());
        roots.add_parsable_certificates(issuers.map(|it| it.der[..].into()));
        let trusted = base.into_iter().flat_map(|it| &it.certificates);
        let label = "the listener's truststore and keystore".to_owned();
        Trust::new(label, trusted.chain(chain).cloned().collect(), roots)
    }

    fn new(label: String, certificates: Vec<Certificate>, roots: RootCertStore) -> Trust {
        let (roots, provider) = (Arc::new(roots), Arc::new(protocols::provider()));
        let mut subjects: Vec<_> = certificates
            .iter()
            .map(|it| it.subject_der.clone())
            .collect();
        // The list has a 16-bit length in the handshake. An empty list allows any issuer.
        if subjects.iter().map(|it| it.len() + 2).sum::<usize>() > 30_000 {
            subjects.clear();
        }
        Trust {
            label,
            certificates,
            subjects: subjects.into_iter().map(DistinguishedName::from).collect(),
            algorithms: provider.signature_verification_algorithms,
            client_chains: WebPkiClientVerifier::builder_with_provider(roots.clone(), provider)
                .build()
                .ok(),
            roots,
        }
    }

    fn pinned(&self, der: &[u8]) -> Option<&Certificate> {
        self.certificates.iter().find(|it| it.der == der)
    }

    /// Verifies everything but the host name.
    pub fn verify(
        &self,
        purpose: Purpose,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let candidates = &candidates(leaf, issuers).map_err(rejection)?;
        let result = ParsedCertificate::try_from(leaf).and_then(|parsed| {
            if let Some(pinned) = self.pinned(leaf) {
                pinned.check_validity(now.as_secs(), 0).map_err(rejection)?;
                return pinned.check_purpose(purpose).map_err(rejection);
            }
            let verified = match (purpose, &self.client_chains) {
                (Purpose::Server, _) => {
                    let (roots, all) = (&self.roots, self.algorithms.all);
                    verify_server_cert_signed_by_trust_anchor(&parsed, roots, candidates, now, all)
                }
                (Purpose::Client, Some(it)) => {
                    it.verify_client_cert(leaf, candidates, now).map(drop)
                }
                (Purpose::Client, None) => Err(CertificateError::UnknownIssuer.into()),
            };
            let own = || {
                let own = Certificate::parse(leaf).map_err(|_| CertificateError::BadEncoding)?;
                own.check_purpose(purpose).map_err(rejection)
            };
            match verified {
                Err(rustls::Error::InvalidCertificate(
                    CertificateError::InvalidPurposeContext { .. },
                )) => {
                    own().and_then(|()| self.verify_for_any_usage(purpose, leaf, candidates, now))
                }
                // rustls ignores the key usage.
                Ok(()) if purpose == Purpose::Client => own(),
                other => other,
            }
        });
        result.map_err(|error| self.explained(error, leaf, issuers))
    }

    /// Repeats the search for a path, with anyExtendedKeyUsage standing for the purpose.
    fn verify_for_any_usage(
        &self,
        purpose: Purpose,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let (all, roots) = (self.algorithms.all, &self.roots.roots);
        let verified = webpki::EndEntityCert::try_from(leaf).and_then(|it| {
            let path = it.verify_for_usage(all, roots, issuers, now, purpose, None, None);
            path.map(drop)
        });
        verified.map_err(|error| {
            match error {
            webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer.into(),
            webpki::Error::ExtensionValueInvalid => rejection(
                "the extended key usage of an issuer does not allow the peer's role; use an issuer \
                 with extendedKeyUsage=serverAuth,clientAuth"
                    .to_owned(),
            ),
            other => CertificateError::Other(OtherError(Arc::new(other))).into(),
        }
        })
    }

    /// Replaces an obscure error with its likely cause.
    fn explained(
        &self,
        error: rustls::Error,
        leaf: &[u8],
        issuers: &[CertificateDer<'_>],
    ) -> rustls::Error {
        let Ok(parsed) = Certificate::parse(leaf) else {
            return error;
        };
        if matches!(
            error,
            rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { .. })
        ) {
            return error;
        }
        let issuers = issuers.iter().filter_map(|it| Certificate::parse(it).ok());
        let sent: Vec<Certificate> = [parsed].into_iter().chain(issuers).collect();
        let has_issued = |it: &&Certificate| sent.iter().any(|of| of.issuer_der == it.subject_der);
        let anchors: Vec<&Certificate> = self.certificates.iter().filter(has_issued).collect();
        let mut defects = sent.iter().enumerate();
        let defect = defects.find_map(|(at, it)| it.defect(at == 0));
        let cause = defect.or_else(|| match &error {
            rustls::Error::InvalidCertificate(error) => unsupported::cause(error, &sent, &anchors),
            _ => None,
        });
        match cause {
            Some(cause) => rejection(cause),
            // rustls would complain about CA:TRUE in a self-signed certificate.
            None if sent[0].is_self_issued() && self.pinned(leaf).is_none() => {
                CertificateError::UnknownIssuer.into()
            }
            None => error,
        }
    }

    /// Java falls back to the common name if a certificate has no DNS name. Here that applies only
    /// to a certificate in the truststore, because it would bypass a CA's name constraints.
    pub fn verify_host(
        trust: Option<&Trust>,
        leaf: &[u8],
        host: &ServerName<'_>,
    ) -> Result<(), rustls::Error> {
        let verified = verify_server_name(&ParsedCertificate::try_from(&leaf.into())?, host);
        // As in Java, public CAs get the strict rules.
        let is_public = trust.is_some_and(|it| it.certificates.is_empty());
        let (Err(_), ServerName::DnsName(host), false) = (&verified, host, is_public) else {
            return verified;
        };
        let own = Certificate::parse(leaf).map_err(|_| CertificateError::BadEncoding)?;
        let is_pinned = trust.is_some_and(|it| it.pinned(leaf).is_some());
        let common_name = (own.common_name.iter()).filter(|_| is_pinned && !own.has_dns_name());
        let wildcards = own.alt_names().iter().filter_map(|it| match it {
            AltName::Dns(name) if name.contains('*') => Some(name),
            _ => None,
        });
        match common_name
            .chain(wildcards)
            .any(|it| covers(it, host.as_ref()))
        {
            true => Ok(()),
            false => verified,
        }
    }
}

/// Whether a certificate's name covers a host. Unlike rustls, Java accepts a wildcard over a domain
/// of one label, and one that is only a part of the first label, as in `kafka-*.example`.
fn covers(name: &str, host: &str) -> bool {
    let (name, host) = (name.to_ascii_lowercase(), host.to_ascii_lowercase());
    let host = host.trim_end_matches('.');
    let (Some((pattern, domain)), Some((label, parent))) =
        (name.split_once('.'), host.split_once('.'))
    else {
        return name == host;
    };
    let is_match = |(start, end)| {
        label
            .strip_prefix(start)
            .is_some_and(|it| it.ends_with(end))
    };
    domain == parent && pattern.split_once('*').map_or(pattern == label, is_match)
}

impl webpki::ExtendedKeyUsageValidator for Purpose {
    fn validate(&self, usages: webpki::KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let own: &[usize] = match self {
            Purpose::Server => &[1, 3, 6, 1, 5, 5, 7, 3, 1],
            Purpose::Client => &[1, 3, 6, 1, 5, 5, 7, 3, 2],
        };
        let usages = usages.map(|it| Ok(it?.to_decoded_oid()));
        let usages = usages.collect::<Result<Vec<_>, webpki::Error>>()?;
        let allows = |it: &Vec<usize>| it == own || *it == [2, 5, 29, 37, 0];
        match usages.is_empty() || usages.iter().any(allows) {
            true => Ok(()),
            false => Err(webpki::Error::ExtensionValueInvalid),
        }
    }
}

/// The certificates of a peer's chain that the search for a path may use.
fn candidates<'a>(
    leaf: &[u8],
    issuers: &'a [CertificateDer<'_>],
) -> Result<Vec<CertificateDer<'a>>, String> {
    let (count, max_count) = (1 + issuers.len(), limits::CHAIN_CERTIFICATES);
    let bytes = leaf.len() + issuers.iter().map(|it| it.len()).sum::<usize>();
    if count > max_count || bytes > limits::CHAIN_BYTES {
        return Err(format!(
            "the chain has {count} certificates and {bytes} bytes, but the limits are {max_count} \
             and {}; remove the certificates that are not its issuers",
            limits::CHAIN_BYTES
        ));
    }
    let mut subjects = Vec::new();
    let usable = issuers.iter().filter(|der| {
        let Some(issuer) = Certificate::parse(der).ok().filter(Certificate::may_issue) else {
            return false;
        };
        let earlier = subjects
            .iter()
            .filter(|it| **it == issuer.subject_der)
            .count();
        subjects.push(issuer.subject_der);
        earlier < limits::ISSUERS_PER_SUBJECT
    });
    Ok(usable.map(|der| CertificateDer::from(&der[..])).collect())
}

fn rejection(cause: String) -> rustls::Error {
    CertificateError::Other(OtherError(Arc::new(Error::plain(cause)))).into()
}

/// Verifies servers for a client.
#[derive(Debug)]
pub struct ServerVerifier {
    pub trust: Arc<Trust>,
    pub checks_host: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.trust.verify(Purpose::Server, leaf, issuers, now)?;
        if self.checks_host {
            Trust::verify_host(Some(&self.trust), leaf, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, leaf, signature, &self.trust.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, leaf, signature, &self.trust.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// Verifies clients for a listener.
#[derive(Debug)]
pub struct ClientVerifier {
    pub trust: Arc<Trust>,
    pub is_required: bool,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.trust.verify(Purpose::Client, leaf, issuers, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, leaf, signature, &self.trust.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, leaf, signature, &self.trust.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
