//! Errors and warnings for settings and certificates that cannot work.

use std::time::{Duration, UNIX_EPOCH};

use ottla_pki::{Tls, Usage};

use crate::setup::{BROKER, TRUST, assert_fails, identity, load, lookup, path, text};

#[test]
fn unusable_keystore_names_the_setting_the_file_and_the_cause() {
    for (file, password, expected) in [
        ("keytool.jks", "wrong", "wrong password for the JKS file"),
        (
            "keytool.jks",
            "store-pass",
            "is encrypted; set ssl.key.password",
        ),
        (
            "keytool.jks",
            "store-pass|key.password=wrong",
            "check ssl.key.password",
        ),
        ("keytool.p12", "wrong", "check ssl.keystore.password"),
        ("missing.p12", "", "cannot read it"),
        ("openssl-legacy.p12", "", "set ssl.keystore.password"),
        ("keytool-trust.jks", "store-pass", "no private key"),
        (
            "keytool-two-keys.jks",
            "store-pass",
            "2 private keys; keep one of [",
        ),
        ("keytool-dsa.jks", "store-pass", "is a DSA key"),
        ("ec.key", "", "no certificate"),
        ("ec-legacy.key", "key-pass", "openssl pkcs8 -topk8"),
        ("ec-scrypt.key", "key-pass", "unsupported algorithm"),
        ("ec-slow.key", "key-pass", "2000001 iterations"),
        ("names.txt", "", "not recognized"),
        ("", "", "not a regular file"),
    ] {
        let settings = format!("keystore.location=@{file}|keystore.password={password}");
        let result = load(Usage::Listener, &settings);
        assert_fails(result.clone(), expected);
        assert_fails(result, &format!("ssl.keystore.location ({})", path(file)));
    }
}

#[test]
fn unusable_key_and_chain_are_rejected() {
    for (key, chain, expected) in [
        ("ec.key", "rsa.pem", "does not match"),
        ("rsa.key", "ec.pem", "does not match"),
        ("ec.key", "ca.pem", "does not match"),
        ("p521.key", "p521.pem", "unsupported curve"),
        ("ec.key<rsa.key", "ec.pem", "2 private keys"),
        ("ec.key", "intermediate.pem<leaf.pem", "out of order"),
        ("ec.key", "client-only.pem", "does not include serverAuth"),
    ] {
        assert_fails(load(Usage::Listener, &identity(key, chain)), expected);
    }
}

#[test]
fn certificate_outside_its_validity_is_rejected() {
    let at = |time| Tls::load(Usage::Listener, &lookup(BROKER), time);
    let expiry = load(Usage::Listener, BROKER).unwrap().expiry().unwrap();
    at(expiry).unwrap();
    assert_fails(at(expiry + Duration::from_secs(1)), "expired at 21");
    assert_fails(at(UNIX_EPOCH), "is not valid before 20");
}

#[test]
fn some_defects_matter_only_between_nodes() {
    for (chain, warning, error) in [
        ("v1.pem", true, "X.509 version 1"),
        ("sha1.pem", true, "signed with SHA-1"),
        ("ca-leaf.pem", true, "CA:FALSE"),
        ("server-only.pem", false, "does not include clientAuth"),
        (
            "leaf.pem",
            false,
            "its issuer \"CN=intermediate\" is not a CA in ssl.truststore",
        ),
        ("self-signed.pem", false, "is not a CA in ssl.truststore"),
    ] {
        let settings = format!("{}|{TRUST}|client.auth=required", identity("ec.key", chain));
        let warnings = format!("{:?}", load(Usage::Listener, &settings).unwrap().warnings());
        assert_eq!(warnings.contains(error), warning, "{chain}: {warnings}");
        assert_fails(load(Usage::InterBroker, &settings), error);
    }
    let server_only = identity("ec.key", "server-only.pem");
    load(Usage::InterBroker, &format!("{server_only}|{TRUST}")).unwrap();
}

#[test]
fn issuers_out_of_order_cause_a_warning() {
    let settings = identity("ec.key", "leaf.pem<ca.pem<intermediate.pem");
    let tls = load(Usage::InterBroker, &format!("{settings}|{TRUST}")).unwrap();
    assert!(tls.warnings()[0].to_string().contains("out of order"));
}

#[test]
fn advertised_host_must_be_an_alternative_name() {
    let tls = load(Usage::Listener, BROKER).unwrap();
    tls.check_host("localhost").unwrap();
    tls.check_host("127.0.0.1").unwrap();
    assert_fails(tls.check_host("other"), "[DNS:localhost, IP:127.0.0.1]");
    assert_fails(tls.check_host("[::1]"), "subjectAltName=IP:::1");
    let settings = identity("ec.key", "cn-only.pem");
    let check = |settings: &str| {
        load(Usage::Listener, settings)
            .unwrap()
            .check_host("localhost")
    };
    assert_fails(check(&settings), "only in the CN");
    check(&(settings + "|endpoint.identification.algorithm=")).unwrap();
}

#[test]
fn settings_that_cannot_be_honored_are_rejected() {
    for (setting, expected) in [
        (
            "engine.factory.class=com.example.Factory",
            "ssl.engine.factory.class",
        ),
        ("provider=BCJSSE", "ssl.provider"),
        ("security.providers=x", "security.providers"),
        ("keystore.type=PKCS11", "ssl.keystore.type"),
        ("client.auth=true", "ssl.client.auth"),
        ("client.auth=", "ssl.client.auth"),
        ("client.auth=requested", "need a truststore"),
        ("enabled.protocols=TLSv1.1", "ssl.enabled.protocols"),
        ("enabled.protocols=TLSv1.2,TLS1.3", "\"TLS1.3\""),
        ("protocol=TLSv1", "ssl.protocol"),
        (
            "cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA",
            "choose from TLS_AES_",
        ),
        ("cipher.suites=TLS_AES_128_GCM_SHA256,!aNULL", "!aNULL"),
        (
            "cipher.suites=TLS_AES_128_GCM_SHA256|enabled.protocols=TLSv1.2",
            "no suite works",
        ),
        (
            "cipher.suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
            "ECDSA key",
        ),
        ("endpoint.identification.algorithm=ldaps", "identification"),
        (
            "keystore.location=@openssl.p12",
            "ssl.keystore.key is also set",
        ),
        ("truststore.location=@ec.key", "no trusted certificate"),
        (
            "truststore.location=@keytool-trust.jks|truststore.password=x",
            "wrong password",
        ),
        ("principal.mapping.rules=x", "rule 1"),
    ] {
        assert_fails(
            load(Usage::Listener, &format!("{BROKER}|{setting}")),
            expected,
        );
    }
    assert_fails(
        load(Usage::Listener, TRUST),
        "needs a key and a certificate",
    );
    for setting in [
        "crl.location=x",
        "enable.ssl.certificate.verification=false",
    ] {
        assert_fails(load(Usage::Client, setting), "does not support");
    }
}

#[test]
fn oversized_file_is_rejected() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(5 << 20).unwrap();
    let settings = format!("truststore.location={}", file.path().display());
    assert_fails(load(Usage::Client, &settings), "larger than 4 MiB");
}

#[test]
fn secrets_stay_out_of_messages() {
    let key = text("ec.key");
    let secret = key.lines().nth(1).unwrap();
    for settings in [
        BROKER.to_owned(),
        "keystore.location=<ec.key".to_owned(),
        format!("keystore.key={}", key.replace("END", "")),
        format!("keystore.location=@keytool.p12|keystore.password={secret}"),
    ] {
        let printed = format!("{:?}", load(Usage::Listener, &settings));
        assert!(!printed.contains(secret), "{printed}");
    }
}
