//! Names the property for which rustls has rejected a chain that Java may accept. rustls reports
//! only a category, and not the certificate.

use rustls::CertificateError;

use crate::asn1::{BIT_STRING, Malformed, Value};
use crate::certificate::{AltName, Certificate};

const RSA: &str = "1.2.840.113549.1.1.1";
const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const EC: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";

/// P-256 and P-384.
const CURVES: [&str; 2] = ["1.2.840.10045.3.1.7", "1.3.132.0.34"];

/// RSA with SHA-256 to SHA-512, ECDSA with SHA-256 and SHA-384, and Ed25519.
const SIGNATURES: [&str; 6] = [
    "1.2.840.113549.1.1.11",
    "1.2.840.113549.1.1.12",
    "1.2.840.113549.1.1.13",
    "1.2.840.10045.4.3.2",
    "1.2.840.10045.4.3.3",
    ED25519,
];

/// The extensions that rustls understands, and therefore allows to be critical.
const EXTENSIONS: [&str; 6] = [
    "2.5.29.15",
    "2.5.29.17",
    "2.5.29.19",
    "2.5.29.30",
    "2.5.29.31",
    "2.5.29.37",
];

const NAMES: [(&str, &str); 14] = [
    ("1.2.840.10040.4.1", "DSA"),
    ("1.2.840.10045.4.3.1", "ECDSA with SHA-224"),
    ("1.2.840.10045.4.3.4", "ECDSA with SHA-512"),
    (RSA_PSS, "RSA-PSS"),
    ("1.2.840.113549.1.1.14", "RSA with SHA-224"),
    ("1.3.101.113", "Ed448"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.132.0.35", "P-521"),
    ("2.5.29.14", "subjectKeyIdentifier"),
    ("2.5.29.32", "certificatePolicies"),
    ("2.5.29.33", "policyMappings"),
    ("2.5.29.35", "authorityKeyIdentifier"),
    ("2.5.29.36", "policyConstraints"),
    ("2.5.29.54", "inhibitAnyPolicy"),
];

/// The cause of `error`. `sent` is the peer's chain, which starts with its own certificate, and
/// `anchors` are the trusted certificates that may have issued a part of it.
pub fn cause(
    error: &CertificateError,
    sent: &[Certificate],
    anchors: &[&Certificate],
) -> Option<String> {
    let all = || sent.iter().chain(anchors.iter().copied());
    let of_webpki = match error {
        CertificateError::Other(other) => other.0.downcast_ref(),
        _ => None,
    };
    match (error, of_webpki) {
        (
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
            _,
        ) => (all().skip(1).find_map(key)).or_else(|| sent.iter().find_map(signature)),
        // ring reports an RSA key that is too short in this way.
        (CertificateError::BadSignature, _) => all().skip(1).find_map(key),
        (_, Some(webpki::Error::UnsupportedCriticalExtension)) => sent.iter().find_map(extension),
        (_, Some(webpki::Error::NameConstraintViolation)) => {
            let leaf = sent.first()?;
            let violation = || {
                format!(
                    "the names {} of {leaf:?} violate the nameConstraints of an issuer; reissue \
                     it with permitted names",
                    leaf.listed_alt_names()
                )
            };
            let unsupported = all().skip(1).find_map(|it| constraint(it, leaf));
            Some(unsupported.unwrap_or_else(violation))
        }
        _ => None,
    }
}

fn name(oid: &str) -> &str {
    NAMES.iter().find(|it| it.0 == oid).map_or(oid, |it| it.1)
}

fn key(issuer: &Certificate) -> Option<String> {
    let kind = unsupported_key(&issuer.public_key).ok()??;
    Some(format!(
        "the issuing {issuer:?} has a key of type {kind}, which Ottla cannot verify with; use a CA \
         with RSA of 2048 to 8192 bits, P-256, P-384 or Ed25519"
    ))
}

fn unsupported_key(public_key: &[u8]) -> Result<Option<String>, Malformed> {
    let [algorithm, bits] = Value::parse(public_key)?.fields()?;
    Ok(match &*algorithm.fields::<1>()?[0].oid()? {
        ED25519 => None,
        EC => {
            let curve = algorithm.fields::<2>()?[1].oid()?;
            (!CURVES.contains(&&*curve)).then(|| name(&curve).to_owned())
        }
        RSA => {
            let key = bits.content_of(BIT_STRING)?.get(1..).ok_or(Malformed)?;
            let [modulus] = Value::parse(key)?.fields()?;
            let size = 8 * modulus.content.iter().skip_while(|it| **it == 0).count();
            (!(2048..=8192).contains(&size)).then(|| format!("RSA-{size}"))
        }
        other => Some(name(other).to_owned()),
    })
}

fn signature(certificate: &Certificate) -> Option<String> {
    let algorithm = match &*certificate.signature_algorithm {
        known if certificate.is_self_issued() || SIGNATURES.contains(&known) => return None,
        RSA_PSS => "RSA-PSS with a salt that is not as long as the digest",
        other => name(other),
    };
    Some(format!(
        "{certificate:?} is signed with {algorithm}, which Ottla cannot verify; reissue it with \
         SHA-256 or SHA-384, and for RSA-PSS with rsa_pss_saltlen:digest"
    ))
}

fn extension(certificate: &Certificate) -> Option<String> {
    let mut critical = certificate.critical.iter();
    let extension = name(critical.find(|it| !EXTENSIONS.contains(&it.as_str()))?);
    Some(format!(
        "{certificate:?} has the critical extension {extension}, which Ottla cannot enforce; \
         reissue it with that extension not critical"
    ))
}

fn constraint(issuer: &Certificate, leaf: &Certificate) -> Option<String> {
    let has = |is_kind: fn(&AltName) -> bool| leaf.alt_names().iter().any(is_kind);
    let kind = issuer.constrained.iter().find_map(|tag| match tag {
        0xa4 => Some("directory names (dirName)"),
        0x86 if has(|it| matches!(it, AltName::Uri(_))) => Some("URIs"),
        0x81 if has(|it| matches!(it, AltName::Email(_))) => Some("e-mail addresses"),
        _ => None,
    })?;
    Some(format!(
        "the issuing {issuer:?} has nameConstraints for {kind}, which Ottla cannot enforce; use an \
         issuer that constrains only DNS names and IP addresses"
    ))
}
