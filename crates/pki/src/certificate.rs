//! The fields of an X.509 certificate that diagnostics and principals need.
//!
//! This module verifies no signatures. It also reads the certificates that rustls rejects, so that
//! an error can explain why.
//!
//! The crate `x509-cert` cannot replace it. It sorts the attributes of a multi-valued name, which
//! changes the principal from Java's, and it rejects certificates that truststores contain: those
//! with a date before 1970, or a serial number of more than 21 bytes.

use std::fmt;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::asn1::{BIT_STRING, BOOLEAN, EXPLICIT, Malformed, OCTET_STRING, SEQUENCE, Value};
use crate::error::Error;
use crate::name;

/// anyExtendedKeyUsage, which Java accepts for either side.
const ANY_USAGE: &str = "2.5.29.37.0";

/// A subject alternative name (SAN).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AltName {
    /// A host name, possibly with a wildcard.
    Dns(String),
    /// An IP address.
    Ip(IpAddr),
    /// An e-mail address.
    Email(String),
    /// A URI, such as a SPIFFE ID.
    Uri(String),
    /// Any other kind, in DER.
    Other(Vec<u8>),
}

impl fmt::Display for AltName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AltName::Dns(name) => write!(f, "DNS:{}", name.escape_debug()),
            AltName::Ip(address) => write!(f, "IP:{address}"),
            AltName::Email(address) => write!(f, "email:{}", address.escape_debug()),
            AltName::Uri(uri) => write!(f, "URI:{}", uri.escape_debug()),
            AltName::Other(_) => f.write_str("other"),
        }
    }
}

/// The side of a handshake that presents a certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Server,
    Client,
}

/// A parsed, unverified certificate.
#[derive(Clone, Default)]
pub struct Certificate {
    pub(crate) der: Vec<u8>,
    pub(crate) subject_der: Vec<u8>,
    pub(crate) issuer_der: Vec<u8>,
    pub(crate) issuer: String,
    pub(crate) common_name: Option<String>,
    /// The encoded SubjectPublicKeyInfo.
    pub(crate) public_key: Vec<u8>,
    /// Seconds since 1970.
    pub(crate) not_before: u64,
    pub(crate) not_after: u64,
    pub(crate) key_identifier: Vec<u8>,
    subject: String,
    alt_names: Vec<AltName>,
    is_v3: bool,
    is_ca: bool,
    pub(crate) signature_algorithm: String,
    /// The identifiers of the critical extensions.
    pub(crate) critical: Vec<String>,
    /// The tags of the kinds of names that its name constraints restrict.
    pub(crate) constrained: Vec<u8>,
    key_usage: Option<u8>,
    extended_key_usage: Option<Vec<String>>,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "certificate {:?}", self.subject)
    }
}

impl Certificate {
    /// Parses a DER-encoded certificate.
    pub fn from_der(der: &[u8]) -> Result<Certificate, Error> {
        Certificate::parse(der).map_err(|_| Error::new("certificate", "not valid X.509"))
    }

    /// The subject in Java's RFC 2253 form, which is the default principal name.
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// The subject alternative names.
    pub fn alt_names(&self) -> &[AltName] {
        &self.alt_names
    }

    /// The end of the validity period.
    pub fn expiry(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(self.not_after)
    }

    pub(crate) fn parse(der: &[u8]) -> Result<Certificate, Malformed> {
        let outer = Value::parse(der)?;
        let [body, algorithm, _signature] = outer.fields()?;
        let mut fields = body.members(SEQUENCE)?;
        let has_version = fields.first().is_some_and(|it| it.tag == EXPLICIT);
        let is_v3 = has_version && fields.remove(0).explicit()?.integer()? == 2;
        let [
            _serial,
            _,
            issuer,
            validity,
            subject,
            key,
            ref optional @ ..,
        ] = fields[..]
        else {
            return Err(Malformed);
        };
        let [not_before, not_after] = validity.fields()?;
        let mut certificate = Certificate {
            der: outer.encoded.to_vec(),
            subject_der: subject.encoded.to_vec(),
            issuer_der: issuer.encoded.to_vec(),
            subject: name::rfc2253(subject)?,
            issuer: name::rfc2253(issuer)?,
            common_name: name::common_name(subject)?,
            public_key: key.encoded.to_vec(),
            not_before: not_before.time()?,
            not_after: not_after.time()?,
            is_v3,
            signature_algorithm: algorithm.fields::<1>()?[0].oid()?,
            ..Certificate::default()
        };
        if let Some(extensions) = optional.iter().find(|it| it.tag == EXPLICIT + 3) {
            for extension in Value::parse(extensions.content)?.members(SEQUENCE)? {
                let [oid, ref flags @ .., value] = extension.members(SEQUENCE)?[..] else {
                    return Err(Malformed);
                };
                if flags.first().is_some_and(is_true) {
                    certificate.critical.push(oid.oid()?);
                }
                certificate.read_extension(&oid.oid()?, value.content_of(OCTET_STRING)?)?;
            }
        }
        Ok(certificate)
    }

    fn read_extension(&mut self, oid: &str, value: &[u8]) -> Result<(), Malformed> {
        let members = || Value::parse(value)?.members(SEQUENCE);
        match oid {
            "2.5.29.14" => self.key_identifier = value.to_vec(),
            "2.5.29.15" => {
                let bits = Value::parse(value)?.content_of(BIT_STRING)?;
                self.key_usage = Some(bits.get(1).copied().unwrap_or(0));
            }
            "2.5.29.17" => self.alt_names = members()?.into_iter().map(alt_name).collect(),
            "2.5.29.19" => self.is_ca = members()?.first().is_some_and(is_true),
            "2.5.29.30" => {
                for subtrees in members()? {
                    for subtree in subtrees.members(subtrees.tag)? {
                        self.constrained.push(subtree.fields::<1>()?[0].tag);
                    }
                }
            }
            "2.5.29.37" => {
                let usages = members()?.into_iter().map(Value::oid);
                self.extended_key_usage = Some(usages.collect::<Result<_, _>>()?);
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject_der == self.issuer_der
    }

    /// Whether Java accepts this certificate as the issuer of others.
    pub(crate) fn may_issue(&self) -> bool {
        const KEY_CERT_SIGN: u8 = 0x04;
        if !self.is_v3 {
            return self.is_self_issued();
        }
        self.is_ca && self.key_usage.is_none_or(|bits| bits & KEY_CERT_SIGN != 0)
    }

    pub(crate) fn has_dns_name(&self) -> bool {
        self.alt_names
            .iter()
            .any(|it| matches!(it, AltName::Dns(_)))
    }

    /// The alternative names, for a message.
    pub(crate) fn listed_alt_names(&self) -> String {
        let names: Vec<_> = self.alt_names.iter().map(AltName::to_string).collect();
        format!("[{}]", names.join(", "))
    }

    pub(crate) fn check_validity(&self, now: u64, skew: u64) -> Result<(), String> {
        if self.not_after < now {
            let end = date(self.not_after);
            return Err(format!("{self:?} expired at {end}; renew it"));
        }
        if now.saturating_add(skew) < self.not_before {
            let start = date(self.not_before);
            return Err(format!(
                "{self:?} is not valid before {start}; check the system clock"
            ));
        }
        Ok(())
    }

    pub(crate) fn check_purpose(&self, purpose: Purpose) -> Result<(), String> {
        const DIGITAL_SIGNATURE: u8 = 0x80;
        let may_sign = self
            .key_usage
            .is_none_or(|bits| bits & DIGITAL_SIGNATURE != 0);
        if purpose == Purpose::Client && !may_sign {
            return Err(format!(
                "the key usage of {self:?} does not include digitalSignature, which a client \
                 needs; reissue it with keyUsage=digitalSignature"
            ));
        }
        let (oid, usage) = match purpose {
            Purpose::Server => ("1.3.6.1.5.5.7.3.1", "serverAuth"),
            Purpose::Client => ("1.3.6.1.5.5.7.3.2", "clientAuth"),
        };
        match &self.extended_key_usage {
            Some(usages) if !usages.iter().any(|it| it == oid || it == ANY_USAGE) => Err(format!(
                "the extended key usage of {self:?} does not include {usage}; reissue it with \
                 extendedKeyUsage=serverAuth,clientAuth"
            )),
            _ => Ok(()),
        }
    }

    /// Why rustls cannot verify this certificate as part of a chain, although Java may.
    pub(crate) fn defect(&self, is_leaf: bool) -> Option<String> {
        let hash = match self.signature_algorithm.as_str() {
            "1.2.840.113549.1.1.4" => Some("MD5"),
            "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.3.14.3.2.29" => Some("SHA-1"),
            "1.2.840.10040.4.3" | "2.16.840.1.101.3.4.3.2" => Some("DSA"),
            _ => None,
        };
        // The signature of a self-signed certificate is never checked.
        let is_issued = !self.is_self_issued();
        if !self.is_v3 && (is_leaf || is_issued) {
            Some(format!(
                "{self:?} is X.509 version 1, which Ottla does not accept from a peer; reissue it \
                 with an extension, such as subjectAltName in `openssl x509 -req -extfile`"
            ))
        } else if let Some(hash) = hash.filter(|_| is_issued) {
            Some(format!(
                "{self:?} is signed with {hash}, which Ottla does not accept from a peer; reissue \
                 it with SHA-256 and an RSA or EC issuer"
            ))
        } else if is_leaf && is_issued && self.is_ca {
            Some(format!(
                "{self:?} is a CA certificate, which Ottla does not accept as a peer's own; \
                 reissue it with basicConstraints=CA:FALSE"
            ))
        } else if !is_leaf && self.is_ca && !self.may_issue() {
            Some(format!(
                "the key usage of {self:?} does not include keyCertSign, so it cannot issue \
                 certificates; reissue it with keyUsage=keyCertSign"
            ))
        } else {
            None
        }
    }
}

fn is_true(value: &Value<'_>) -> bool {
    value.tag == BOOLEAN && value.content != [0]
}

fn alt_name(value: Value<'_>) -> AltName {
    let text = || String::from_utf8_lossy(value.content).into_owned();
    let v4 = <[u8; 4]>::try_from(value.content).map(IpAddr::from);
    let address = v4.or_else(|_| <[u8; 16]>::try_from(value.content).map(IpAddr::from));
    match (value.tag, address) {
        (0x81, _) => AltName::Email(text()),
        (0x82, _) => AltName::Dns(text()),
        (0x86, _) => AltName::Uri(text()),
        (0x87, Ok(address)) => AltName::Ip(address),
        _ => AltName::Other(value.encoded.to_vec()),
    }
}

fn date(seconds: u64) -> String {
    let date = der::DateTime::from_unix_duration(Duration::from_secs(seconds));
    date.map_or_else(|_| seconds.to_string(), |date| date.to_string())
}
