//! Reads PKCS#12 files (RFC 7292) that are protected by a password or not at all.
//!
//! As in Java, the MAC is checked only if there is a password, and a key may have its own password.

use crate::asn1::{Malformed, SEQUENCE, SET, Value};
use crate::contents::{Contents, Password, StoredKey};
use crate::limits::PKCS12_SECTIONS;
use crate::pbe;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const SHROUDED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
const JAVA_TRUSTED_USAGE: &str = "2.16.840.1.113894.746875.1.1";
const OBJECT: &str = "the PKCS#12 file";

pub fn parse(file: Value<'_>, password: Password<'_>) -> Result<Contents, String> {
    let [_version, info] = file.fields()?;
    let [_type, data] = info.fields()?;
    let data = data.explicit()?.octets()?;
    if let Some(mac) = file.members(SEQUENCE)?.get(2)
        && password.value.is_some()
        && !pbe::mac_matches(*mac, &data, password)?
    {
        return Err(password.rejected(OBJECT));
    }
    let sections = Value::parse(&data)?.members(SEQUENCE)?;
    if sections.len() > PKCS12_SECTIONS {
        return Err(format!(
            "{OBJECT} has more than {PKCS12_SECTIONS} sections; convert it with \
             `keytool -importkeystore`"
        ));
    }
    let mut contents = Contents {
        is_unordered: true,
        ..Contents::default()
    };
    for section in sections {
        for bag in Value::parse(&open(section, password)?)?.members(SEQUENCE)? {
            read_bag(bag, &mut contents)?;
        }
    }
    // `openssl pkcs12 -export -nokeys` does not mark certificates as trusted.
    if contents.keys.is_empty() && contents.trusted.is_empty() {
        contents.trusted = contents.certificates.clone();
    }
    Ok(contents)
}

fn open(section: Value<'_>, password: Password<'_>) -> Result<Vec<u8>, String> {
    let [kind, content] = section.fields()?;
    match kind.oid()?.as_str() {
        DATA => Ok(content.explicit()?.octets()?),
        ENCRYPTED_DATA => {
            let [_version, info] = content.explicit()?.fields()?;
            let [_type, algorithm, data] = info.fields()?;
            let plain = pbe::decrypt(algorithm, &data.octets()?, password)?;
            plain.ok_or_else(|| password.rejected(OBJECT))
        }
        _ => Err(format!(
            "{OBJECT} is encrypted with a public key; export it with a password"
        )),
    }
}

fn read_bag(bag: Value<'_>, contents: &mut Contents) -> Result<(), Malformed> {
    let [kind, value] = bag.fields()?;
    let (mut alias, mut is_trusted) = (None, false);
    if let Some(attributes) = bag.members(SEQUENCE)?.get(2) {
        for attribute in attributes.members(SET)? {
            let [oid, values] = attribute.fields()?;
            match oid.oid()?.as_str() {
                FRIENDLY_NAME => {
                    let (pairs, _) = Value::parse(values.content)?.content.as_chunks();
                    let units: Vec<u16> = pairs.iter().copied().map(u16::from_be_bytes).collect();
                    alias = Some(String::from_utf16_lossy(&units));
                }
                // Java trusts a key's own certificate, but not the rest of its chain.
                LOCAL_KEY_ID | JAVA_TRUSTED_USAGE => is_trusted = true,
                _ => {}
            }
        }
    }
    match kind.oid()?.as_str() {
        KEY_BAG | SHROUDED_KEY_BAG => {
            let der = value.explicit()?.encoded.to_vec();
            contents.keys.push(StoredKey { alias, der });
        }
        CERTIFICATE_BAG => {
            let [_type, certificate] = value.explicit()?.fields()?;
            let certificate = certificate.explicit()?.octets()?;
            if is_trusted {
                contents.trusted.push(certificate.clone());
            }
            contents.certificates.push(certificate);
        }
        _ => {}
    }
    Ok(())
}
