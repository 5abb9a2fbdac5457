//! Decrypts a private key, and pairs it with a certificate.

use std::sync::Arc;

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SigningKey;

use crate::asn1::{self, EXPLICIT, INTEGER, Malformed, OCTET_STRING, SEQUENCE, Value};
use crate::certificate::Certificate;
use crate::contents::{Password, StoredKey};
use crate::pbe;

const RSA: &str = "1.2.840.113549.1.1.1";
const EC: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";
/// P-256 and P-384, with the length of their scalars.
const CURVES: [(&str, usize); 2] = [("1.2.840.10045.3.1.7", 32), ("1.3.132.0.34", 48)];

pub enum PrivateKey {
    Complete(Arc<dyn SigningKey>),
    /// Java stores an EC key without the public point, which ring requires. The certificate has it.
    EcScalar(Vec<u8>),
}

impl PrivateKey {
    /// Tries the passwords in order. An error names the first.
    pub fn open(key: &StoredKey, passwords: &[Password<'_>]) -> Result<PrivateKey, String> {
        let [algorithm, data] = Value::parse(&key.der)?.fields()?;
        if algorithm.tag != SEQUENCE {
            return PrivateKey::parse(&key.der);
        }
        for password in passwords {
            if let Some(plain) = pbe::decrypt(algorithm, &data.octets()?, *password)? {
                return PrivateKey::parse(&plain);
            }
        }
        Err(passwords[0].rejected("the private key"))
    }

    fn parse(der: &[u8]) -> Result<PrivateKey, String> {
        let value = Value::parse(der)?;
        let [_version, second] = value.fields()?;
        let der = match second.tag {
            OCTET_STRING => return Ok(PrivateKey::EcScalar(second.content.to_vec())),
            INTEGER => PrivateKeyDer::Pkcs1(der.into()),
            _ => match second.fields::<1>()?[0].oid()?.as_str() {
                RSA | ED25519 => PrivateKeyDer::Pkcs8(der.into()),
                EC => {
                    let [_, _, inner] = value.fields()?;
                    let [_version, scalar] = Value::parse(inner.content)?.fields()?;
                    return Ok(PrivateKey::EcScalar(scalar.content.to_vec()));
                }
                "1.2.840.10040.4.1" => return Err(unsupported("is a DSA key")),
                other => return Err(unsupported(&format!("has the algorithm {other}"))),
            },
        };
        let key = any_supported_type(&der);
        let key = key.map_err(|_| unsupported("is corrupt or has an unsupported size or type"))?;
        Ok(PrivateKey::Complete(key))
    }

    /// The signing key, if `certificate` has the matching public key.
    pub fn paired_with(&self, certificate: &Certificate) -> Option<Arc<dyn SigningKey>> {
        let key = match self {
            PrivateKey::Complete(key) => key.clone(),
            PrivateKey::EcScalar(scalar) => {
                // ring rejects the result unless the point belongs to the scalar.
                let der = ec_pkcs8(scalar, &certificate.public_key).ok()?;
                any_supported_type(&PrivateKeyDer::Pkcs8(der.into())).ok()?
            }
        };
        let matches = key.public_key()?.as_ref() == certificate.public_key;
        matches.then_some(key)
    }

    /// Why the key pairs with none of these certificates.
    pub fn mismatch(&self, certificates: &[Certificate]) -> String {
        let has_unknown_curve = |it: &Certificate| {
            let algorithm = Value::parse(&it.public_key).and_then(Value::fields::<1>);
            let oid = algorithm.and_then(|[it]| it.fields::<1>()?[0].oid());
            oid.is_ok_and(|oid| oid == EC) && scalar_length(&it.public_key).is_err()
        };
        if matches!(self, PrivateKey::EcScalar(_)) && certificates.iter().any(has_unknown_curve) {
            return unsupported("uses an unsupported curve");
        }
        format!(
            "the private key does not match {:?}; use the key that the certificate was issued for",
            certificates[0]
        )
    }
}

fn scalar_length(public_key: &[u8]) -> Result<usize, Malformed> {
    let [algorithm] = Value::parse(public_key)?.fields()?;
    let curve = algorithm.fields::<2>()?[1].oid()?;
    let known = CURVES.iter().find(|it| it.0 == curve);
    known.map(|it| it.1).ok_or(Malformed)
}

fn ec_pkcs8(scalar: &[u8], public_key: &[u8]) -> Result<Vec<u8>, Malformed> {
    let [algorithm, point] = Value::parse(public_key)?.fields()?;
    // Some tools encode the scalar as a signed integer of minimal length.
    let scalar = &scalar[scalar.iter().take_while(|it| **it == 0).count()..];
    let padding = scalar_length(public_key)?.checked_sub(scalar.len());
    let scalar = asn1::encode(OCTET_STRING, &[&vec![0; padding.ok_or(Malformed)?], scalar])?;
    let point = asn1::encode(EXPLICIT + 1, &[point.encoded])?;
    let sec1 = asn1::encode(SEQUENCE, &[&[INTEGER, 1, 1], &scalar, &point])?;
    let sec1 = asn1::encode(OCTET_STRING, &[&sec1])?;
    asn1::encode(SEQUENCE, &[&[INTEGER, 1, 0], algorithm.encoded, &sec1])
}

fn unsupported(cause: &str) -> String {
    format!(
        "the private key {cause}; use RSA with 2048, 3072 or 4096 bits, EC with P-256 or P-384, \
         or Ed25519"
    )
}
