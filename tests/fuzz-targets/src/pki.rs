//! Targets for keystores, certificates, distinguished names and principal mapping rules.

use ottla_pki::{Certificate, PrincipalMapper, fuzz};

/// A JKS file after its magic number. Without a password, no digest hides the entries.
pub fn jks(bytes: &[u8]) {
    store(&[&[0xfe, 0xed, 0xfe, 0xed], bytes].concat());
}

/// Text with PEM blocks.
pub fn pem(bytes: &[u8]) {
    store(&[b"-----BEGIN", bytes].concat());
}

/// A binary file: PKCS#12, a certificate or a key.
pub fn pkcs12(bytes: &[u8]) {
    store(&[&[0x30], bytes].concat());
}

fn store(bytes: &[u8]) {
    for der in fuzz::store(bytes, None).unwrap_or_default() {
        let _ = Certificate::from_der(&der);
    }
}

/// A DER-encoded distinguished name.
pub fn name(bytes: &[u8]) {
    if let Some(name) = fuzz::name(bytes) {
        assert!(!name.contains('\0'), "NUL is escaped");
    }
}

/// Mapping rules, a NUL byte, and a name.
pub fn mapping(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let (rules, name) = text.split_once('\0').unwrap_or((&text, "CN=a,O=b"));
    if let Ok(mapper) = PrincipalMapper::new(rules) {
        let _ = mapper.map(name);
    }
}
