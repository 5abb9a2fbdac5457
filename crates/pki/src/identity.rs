//! Loads and validates our own private key and certificate chain.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::sign::{CertifiedKey, SigningKey};

use crate::asn1::Value;
use crate::certificate::Certificate;
use crate::contents::StoredKey;
use crate::error::Error;
use crate::key::PrivateKey;
use crate::limits::{CLOCK_SKEW_SECONDS, KEYSTORE_CERTIFICATES};
use crate::settings::Snapshot;
use crate::{name, store};

#[derive(Debug)]
pub struct Identity {
    /// The setting and the file of the chain, for messages.
    label: String,
    /// Never empty. The first certificate matches the key.
    pub chain: Vec<Certificate>,
    pub key: Arc<CertifiedKey>,
}

impl Identity {
    /// Returns `None` if no keystore is configured.
    pub fn load(settings: &Snapshot) -> Result<Option<Identity>, Error> {
        let (key, chain) = (settings.key.as_ref(), settings.chain.as_ref());
        let (Some(key_source), Some(chain_source)) = (key.or(chain), chain.or(key)) else {
            return Ok(None);
        };
        let store_password = settings.password("ssl.keystore.password");
        let contents = store::parse(&key_source.bytes, store_password);
        let mut contents = contents.map_err(|cause| key_source.error(cause))?;
        let key = private_key(&contents.keys, settings).map_err(|cause| key_source.error(cause))?;
        let fail = |cause| chain_source.error(cause);
        if key_source.label != chain_source.label {
            contents = store::parse(&chain_source.bytes, store_password).map_err(fail)?;
        }
        if contents.certificates.len() > KEYSTORE_CERTIFICATES {
            return Err(fail(format!(
                "it has more than {KEYSTORE_CERTIFICATES} certificates; keep only the key's chain"
            )));
        }
        let certificates = store::certificates(&contents.certificates).map_err(fail)?;
        let (key, chain) = pair(&key, certificates, contents.is_unordered).map_err(fail)?;
        let encoded = chain.iter().map(|it| it.der.clone().into()).collect();
        Ok(Some(Identity {
            label: chain_source.label.clone(),
            key: Arc::new(CertifiedKey::new(encoded, key)),
            chain,
        }))
    }

    pub fn leaf(&self) -> &Certificate {
        &self.chain[0]
    }

    pub fn error(&self, cause: String) -> Error {
        Error::new(&self.label, cause)
    }

    /// Fails if every peer would reject the chain, and warns if some would.
    pub fn validate(&self, now: u64, warnings: &mut Vec<Error>) -> Result<(), Error> {
        let validity = self.leaf().check_validity(now, CLOCK_SKEW_SECONDS);
        validity.map_err(|cause| self.error(cause))?;
        let mut causes = Vec::from_iter(self.leaf().defect(true));
        for (previous, next) in self.chain.iter().zip(&self.chain[1..]) {
            // A peer may not need this certificate, if it has another path to a root.
            causes.extend(next.check_validity(now, CLOCK_SKEW_SECONDS).err());
            causes.extend(next.defect(false));
            if previous.issuer_der != next.subject_der {
                causes.push(format!(
                    "the chain is out of order: {next:?} did not issue {previous:?}; put each \
                     issuer directly after the certificate that it signed"
                ));
            }
        }
        warnings.extend(causes.into_iter().map(|cause| self.error(cause)));
        Ok(())
    }

    /// Applies `ssl.allow.dn.changes` and `ssl.allow.san.changes` to a replacement for `old`.
    pub fn check_replaces(&self, old: &Identity, allowed: Changes) -> Result<(), Error> {
        let (new, old) = (self.leaf(), old.leaf());
        if !allowed.dn && new.subject().to_lowercase() != old.subject().to_lowercase() {
            return Err(self.error(format!(
                "the distinguished name would change from {:?} to {:?}; restart, or set \
                 ssl.allow.dn.changes=true",
                old.subject(),
                new.subject()
            )));
        }
        if !allowed.san
            && !old
                .alt_names()
                .iter()
                .all(|it| new.alt_names().contains(it))
        {
            return Err(self.error(format!(
                "the subject alternative names would change from {} to {}; keep all existing \
                 names, restart, or set ssl.allow.san.changes=true",
                old.listed_alt_names(),
                new.listed_alt_names()
            )));
        }
        Ok(())
    }
}

/// As in Java, a client presents its chain only to a server that names one of its issuers, or none
/// at all (RFC 8446, 4.4.2.3). A server that merely requests a certificate would reject another.
impl ResolvesClientCert for Identity {
    fn resolve(&self, accepted: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        // CAs encode the same name with different string types.
        let names = accepted.iter().map(|it| name::rfc2253(Value::parse(it)?));
        let is_ours = |name: String| {
            let mut ours = self.chain.iter().flat_map(|it| [&*it.issuer, it.subject()]);
            ours.any(|it| it.eq_ignore_ascii_case(&name))
        };
        (accepted.is_empty() || names.flatten().any(is_ours)).then(|| self.key.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// The names that a reload may change.
#[derive(Clone, Copy)]
pub struct Changes {
    pub dn: bool,
    pub san: bool,
}

fn private_key(keys: &[StoredKey], settings: &Snapshot) -> Result<PrivateKey, String> {
    match keys {
        [] => Err(
            "it has no private key; provide the key with its certificate, and check that \
                   the keystore and the truststore are not swapped"
                .to_owned(),
        ),
        [key] => {
            // keytool ignores `-keypass` for PKCS#12, so the store's password is the fallback.
            let passwords = ["ssl.key.password", "ssl.keystore.password"];
            PrivateKey::open(key, &passwords.map(|name| settings.password(name)))
        }
        _ => {
            let aliases: Vec<_> = keys.iter().filter_map(|it| it.alias.as_ref()).collect();
            let fix = match aliases[..] {
                [] => "remove all but one".to_owned(),
                _ => format!("keep one of {aliases:?} and remove the rest with `keytool -delete`"),
            };
            Err(format!("it has {} private keys; {fix}", keys.len()))
        }
    }
}

/// Finds the key's certificate, and returns the chain that starts with it.
fn pair(
    key: &PrivateKey,
    mut certificates: Vec<Certificate>,
    is_unordered: bool,
) -> Result<(Arc<dyn SigningKey>, Vec<Certificate>), String> {
    if certificates.is_empty() {
        return Err(
            "it has no certificate; add the key's certificate chain to it, or set \
                    ssl.keystore.certificate.chain"
                .to_owned(),
        );
    }
    if is_unordered {
        // A renewed certificate takes precedence over its predecessor.
        certificates.sort_by_key(|it| u64::MAX - it.not_after);
    }
    let mut candidates = certificates.iter().enumerate();
    let found = candidates.find_map(|(index, it)| Some((index, key.paired_with(it)?)));
    let (index, signer) = found.ok_or_else(|| key.mismatch(&certificates))?;
    if is_unordered {
        let mut chain = vec![certificates.remove(index)];
        while let Some(last) = chain.last().filter(|it| !it.is_self_issued())
            && let Some(next) = certificates
                .iter()
                .position(|it| it.subject_der == last.issuer_der)
        {
            chain.push(certificates.remove(next));
        }
        return Ok((signer, chain));
    }
    if index > 0 {
        return Err(format!(
            "the chain is out of order: the key belongs to {:?} at position {}; put that \
             certificate first, followed by its issuers",
            certificates[index],
            index + 1
        ));
    }
    Ok((signer, certificates))
}
