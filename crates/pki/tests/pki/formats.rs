//! Keys and trusted certificates in every supported format.

use std::fs;

use ottla_pki::{Usage, fuzz};

use crate::setup::{BROKER, TRUST, assert_fails, connect, identity, load, path, text};

#[test]
fn every_key_type_and_encoding_completes_a_handshake() {
    for key in [
        "rsa",
        "rsa-pkcs1",
        "ec",
        "ec-sec1",
        "ec-no-public",
        "p384",
        "ed25519",
        "ec-aes256",
        "ec-aes128-sha1",
        "ec-aes192-sha512",
        "ec-des3",
        "ec-pbe-3des",
    ] {
        let chain = format!("{}.pem", key.split('-').next().unwrap());
        let server = identity(&format!("{key}.key"), &chain) + "|key.password=key-pass";
        connect(&server, TRUST).expect(key);
    }
}

#[test]
fn keystores_provide_the_key_and_its_intermediate_certificate() {
    for (file, password) in [
        ("openssl.p12", "store-pass"),
        ("openssl-legacy.p12", "store-pass"),
        ("openssl-unicode.p12", "pässwörd"),
        ("openssl-empty.p12", ""),
        ("openssl-plain.p12", ""),
        ("keytool.p12", "store-pass"),
        ("keytool-legacy.p12", "store-pass"),
        ("keytool.jks", "store-pass|key.password=key-pass"),
    ] {
        let server =
            format!("keystore.type=JKS|keystore.location=@{file}|keystore.password={password}");
        connect(&server, TRUST).expect(file);
        assert_eq!(load(Usage::Listener, &server).unwrap().warnings(), []);
    }
}

#[test]
fn truststores_provide_the_ca() {
    for client in [
        "truststore.certificates=<self-signed.pem<ca.pem",
        "truststore.location=@keytool-trust.jks",
        "truststore.location=@keytool-trust.jks|truststore.password=store-pass",
        "truststore.location=@keytool-trust.p12|truststore.password=store-pass",
        "truststore.location=@keytool-trust-plain.p12",
        "truststore.location=@openssl-trust.p12|truststore.password=store-pass",
        "truststore.location=@ec.der",
        "ca.location=@ca.pem",
        "ca.pem=<ca.pem",
    ] {
        connect(BROKER, client).expect(client);
    }
}

#[test]
fn keystore_used_as_truststore_does_not_trust_its_issuers() {
    for file in ["keytool.jks", "keytool.p12", "openssl.p12"] {
        let client = format!("truststore.location=@{file}|truststore.password=store-pass");
        assert_fails(connect(BROKER, &client), "UnknownIssuer");
    }
}

#[test]
fn librdkafka_names_provide_a_client_certificate() {
    let server = format!("{BROKER}|{TRUST}|client.auth=required");
    for client in [
        "key.location=@ec-aes256.key|key.password=key-pass|certificate.location=@ec.pem",
        "key.location=@ec-key.der|certificate.location=@ec.der",
        "key.pem=<rsa.key|certificate.pem=<rsa.pem",
    ] {
        connect(&server, &format!("{TRUST}|{client}")).expect(client);
    }
}

#[test]
fn ca_directory_provides_its_hashed_certificates() {
    let directory = tempfile::tempdir().unwrap();
    let client = format!("ca.location={}", directory.path().display());
    fs::write(directory.path().join("ca.pem"), text("ca.pem")).unwrap();
    assert_fails(load(Usage::Client, &client), "openssl rehash");
    fs::write(directory.path().join("0a1b2c3d.0"), text("ca.pem")).unwrap();
    connect(BROKER, &client).unwrap();
}

#[test]
fn pem_survives_editors_and_properties_files() {
    let (key, chain) = (text("ec.key"), text("leaf.pem") + &text("intermediate.pem"));
    let pem = format!("{key}{chain}");
    let mut files = ["\r\n", "\r", " ", "", "\\n", " \\\n   "]
        .map(|it| pem.replace('\n', it).into_bytes())
        .to_vec();
    files.push(format!("\u{feff}{pem}").into());
    files.push(format!("0 Bag Attributes\n{chain}subject=é\n{key}end").into());
    files.push(
        format!("\u{feff}{pem}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect(),
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    for content in files {
        fs::write(&file, content).unwrap();
        connect(
            &format!("keystore.location={}", file.path().display()),
            TRUST,
        )
        .unwrap();
    }
}

#[test]
fn pkcs12_with_indefinite_lengths_is_read() {
    let der = fs::read(path("openssl-plain.p12")).unwrap();
    // The file is SEQUENCE { version, SEQUENCE { OID, [0] { OCTET STRING } } }.
    let (version, oid, data) = (&der[4..7], &der[11..22], &der[30..]);
    let mut ber = [
        &[0x30, 0x80],
        version,
        &[0x30, 0x80],
        oid,
        &[0xa0, 0x80, 0x24, 0x80],
    ]
    .concat();
    for chunk in data.chunks(100) {
        ber.extend([&[4, chunk.len() as u8], chunk].concat());
    }
    ber.extend([0; 8]);
    assert_eq!(
        fuzz::store(&ber, None).unwrap(),
        fuzz::store(&der, None).unwrap()
    );
}

#[test]
fn truncated_stores_are_rejected() {
    for file in ["keytool.jks", "openssl-plain.p12", "ec.pem"] {
        let bytes = fs::read(path(file)).unwrap();
        for length in 0..bytes.len() - 1 {
            let error = fuzz::store(&bytes[..length], None).expect_err(file);
            assert!(!error.contains("password"), "{file} at {length}: {error}");
        }
    }
}
