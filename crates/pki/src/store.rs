//! Detects the format of a keystore or truststore from its content, and parses it.

use crate::asn1::{BIT_STRING, INTEGER, Malformed, OCTET_STRING, OID, SEQUENCE, Value};
use crate::certificate::Certificate;
use crate::contents::{Contents, Password, StoredKey};
use crate::{jks, p12, pem};

const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

pub fn parse(bytes: &[u8], password: Password<'_>) -> Result<Contents, String> {
    match bytes {
        _ if bytes.starts_with(&jks::MAGIC) => return jks::parse(bytes, password),
        _ if bytes.starts_with(&JCEKS_MAGIC) => {
            return Err("the JCEKS format is not supported; convert it with \
                        `keytool -importkeystore -srcstoretype JCEKS -deststoretype PKCS12`"
                .to_owned());
        }
        // The tag is the character `0`, but in UTF-8 no such byte can follow it.
        [SEQUENCE, 0x80..=0x84, ..] => return binary(Value::parse(bytes)?, password),
        _ => {}
    }
    // Without its zero bytes, the UTF-16 that PowerShell writes is ASCII.
    let text = String::from_utf8_lossy(bytes).replace('\0', "");
    if text.contains(pem::BEGIN) {
        return pem::parse(&text);
    }
    let cause = match (Value::parse(bytes), text.trim()) {
        (Ok(value), _) if value.tag == SEQUENCE && value.encoded == bytes => {
            return binary(value, password);
        }
        (_, "") => "it is empty; provide PEM, PKCS#12 or JKS",
        (_, text)
            if ["LS0t", "MI", "/u3+7"]
                .iter()
                .any(|it| text.starts_with(it)) =>
        {
            "it is Base64 without a PEM header; decode it with `base64 -d`"
        }
        _ => "the format is not recognized; provide PEM, PKCS#12 or JKS",
    };
    Err(cause.to_owned())
}

fn binary(value: Value<'_>, password: Password<'_>) -> Result<Contents, String> {
    let mut contents = Contents::default();
    let der = value.encoded.to_vec();
    let [first, second] = value.fields()?;
    let third = value.members(SEQUENCE)?.get(2).map(|it| it.tag);
    match (first.tag, second.tag, third) {
        (INTEGER, SEQUENCE, _) if first.content == [3] => return p12::parse(value, password),
        (SEQUENCE, SEQUENCE, Some(BIT_STRING)) => {
            contents.trusted.push(der.clone());
            contents.certificates.push(der);
        }
        (INTEGER, ..) | (SEQUENCE, OCTET_STRING, None) => {
            contents.keys.push(StoredKey { alias: None, der });
        }
        (OID, ..) => {
            return Err("it is PKCS#7; convert it with \
                        `openssl pkcs7 -inform DER -print_certs -in FILE`"
                .to_owned());
        }
        _ => return Err(Malformed.into()),
    }
    Ok(contents)
}

/// Parses the certificates of a store.
pub fn certificates(encoded: &[Vec<u8>]) -> Result<Vec<Certificate>, String> {
    let parsed = encoded.iter().enumerate().map(|(index, der)| {
        let invalid = |_| {
            format!(
                "certificate {} is not valid X.509; export it again",
                index + 1
            )
        };
        Certificate::parse(der).map_err(invalid)
    });
    parsed.collect()
}
