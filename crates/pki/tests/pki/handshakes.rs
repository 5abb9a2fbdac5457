//! Which peers the configurations accept, and what they negotiate.

use std::sync::Arc;

use ottla_pki::Usage;
use ottla_pki::rustls::sign::{CertifiedKey, SingleCertAndKey};
use ottla_pki::rustls::{
    CipherSuite, ClientConnection, HandshakeKind, ProtocolVersion, ServerConnection,
};

use crate::setup::{BROKER, TRUST, assert_fails, complete, connect, handshake, identity, load};

#[test]
fn empty_identification_algorithm_disables_only_the_host_check() {
    let server = load(Usage::Listener, BROKER).unwrap();
    let to_other =
        |client: &str| handshake(&server, &load(Usage::Client, client).unwrap(), "other");
    assert_fails(to_other(TRUST), "not valid for name");
    let off = "endpoint.identification.algorithm=";
    to_other(&format!("{TRUST}|{off}")).unwrap();
    assert_fails(
        to_other(&format!("truststore.location=@self-signed.pem|{off}")),
        "UnknownIssuer",
    );
}

#[test]
fn client_auth_modes_follow_kafka() {
    let trusted = format!("{TRUST}|{}", identity("rsa.key", "rsa.pem"));
    let untrusted = format!("{TRUST}|{}", identity("ec.key", "self-signed.pem"));
    for version in ["TLSv1.2", "TLSv1.3"] {
        for (mode, expected) in [
            ("none", [Some(false), Some(false), Some(false)]),
            ("requested", [Some(false), Some(true), Some(false)]),
            ("REQUIRED", [None, Some(true), None]),
        ] {
            let server = format!("{BROKER}|{TRUST}|client.auth={mode}|enabled.protocols={version}");
            let has_certificate = [TRUST, &trusted, &untrusted]
                .map(|client| Some(connect(&server, client).ok()?.peer_certificates().is_some()));
            assert_eq!(has_certificate, expected, "{mode} with {version}");
        }
    }
}

#[test]
fn client_certificate_is_mapped_and_verified_on_every_connection() {
    let rules = "principal.mapping.rules=RULE:^CN=(.*),O=Ottla$/$1/U";
    let settings = format!("{BROKER}|{TRUST}|client.auth=required|{rules}");
    let tls = load(Usage::InterBroker, &settings).unwrap();
    for _ in 0..2 {
        let server = handshake(&tls, &tls, "127.0.0.1").unwrap();
        assert_eq!(server.handshake_kind(), Some(HandshakeKind::Full));
        let principal = tls.principal(&server.peer_certificates().unwrap()[0]);
        assert_eq!(principal.unwrap(), "BROKER");
    }
}

#[test]
fn self_signed_certificate_in_the_truststore_is_trusted() {
    let openssl = identity("ec.key", "self-signed.pem") + "|truststore.location=@self-signed.pem";
    let keytool = "keystore.location=@keytool-self-signed.p12|keystore.password=store-pass|\
                   truststore.location=@keytool-self-signed.p12|truststore.password=store-pass";
    let [openssl, keytool] = [&openssl, keytool].map(|settings| {
        let tls = load(
            Usage::InterBroker,
            &format!("{settings}|client.auth=required"),
        )
        .unwrap();
        tls.check_host("localhost").unwrap();
        handshake(&tls, &tls, "localhost").unwrap();
        assert_fails(handshake(&tls, &tls, "other"), "not valid for name");
        tls
    });
    // The subjects are equal, but the keys are not.
    assert_fails(handshake(&openssl, &keytool, "localhost"), "UnknownIssuer");
    assert_fails(handshake(&keytool, &openssl, "localhost"), "UnknownIssuer");
}

#[test]
fn trusted_certificate_without_its_key_is_rejected() {
    let key_of = |settings: &str| {
        let config = load(Usage::Client, &format!("{TRUST}|{settings}"))
            .unwrap()
            .client_config();
        config
            .unwrap()
            .client_auth_cert_resolver
            .resolve(&[], &[])
            .unwrap()
    };
    let pinned = "keystore.location=@keytool-self-signed.p12|keystore.password=store-pass";
    let mismatched = CertifiedKey::new(key_of(pinned).cert.clone(), key_of(BROKER).key.clone());
    let mismatched = Arc::new(SingleCertAndKey::from(mismatched));
    for version in ["TLSv1.2", "TLSv1.3"] {
        let trust = pinned.replace("keystore", "truststore");
        let settings = format!("{pinned}|{trust}|client.auth=required|enabled.protocols={version}");
        let tls = load(Usage::InterBroker, &settings).unwrap();
        for side in ["client", "server"] {
            let (mut server, mut client) =
                (tls.server_config().unwrap(), tls.client_config().unwrap());
            match side {
                "client" => Arc::make_mut(&mut server).cert_resolver = mismatched.clone(),
                _ => Arc::make_mut(&mut client).client_auth_cert_resolver = mismatched.clone(),
            }
            let client = ClientConnection::new(client, "localhost".try_into().unwrap()).unwrap();
            let result = complete(ServerConnection::new(server).unwrap(), client);
            assert_fails(
                result,
                &format!("{side}: invalid peer certificate: BadSignature"),
            );
        }
    }
}

#[test]
fn trusted_leaf_cannot_issue_certificates() {
    let issued = identity("p384.key", "issued-by-leaf.pem");
    let trust = "truststore.location=@ec.pem";
    assert_fails(connect(&issued, trust), "UnknownIssuer");
    let server = format!("{BROKER}|{trust}|client.auth=required");
    assert_fails(connect(&server, &format!("{TRUST}|{issued}")), "server: ");
}

#[test]
fn rejected_peer_certificate_is_explained() {
    let server = format!("{BROKER}|{TRUST}|client.auth=required");
    for (chain, expected) in [("v1.pem", "X.509 version 1"), ("sha1.pem", "SHA-1")] {
        let peer = identity("ec.key", chain);
        assert_fails(connect(&peer, TRUST), expected);
        assert_fails(connect(&server, &format!("{TRUST}|{peer}")), expected);
    }
    assert_fails(
        connect(&identity("ec.key", "cn-only.pem"), TRUST),
        "not valid for name",
    );
}

#[test]
fn versions_and_suites_are_restricted() {
    let connect = |server: &str, client: &str| {
        connect(&format!("{BROKER}|{server}"), &format!("{TRUST}|{client}"))
    };
    let version = |server, client| connect(server, client).unwrap().protocol_version().unwrap();
    assert_eq!(version("protocol=TLSv1.2", ""), ProtocolVersion::TLSv1_3);
    assert_eq!(version("", "protocol=TLSv1.2"), ProtocolVersion::TLSv1_2);
    assert_eq!(
        version("enabled.protocols=TLSv1.2, TLSv1.1", ""),
        ProtocolVersion::TLSv1_2
    );
    assert_fails(
        connect("enabled.protocols=TLSv1.3", "protocol=TLSv1.2"),
        "incompatible",
    );
    for (name, expected) in [
        (
            "TLS_CHACHA20_POLY1305_SHA256",
            CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
        ),
        (
            "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
            CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        ),
    ] {
        let server = connect(&format!("cipher.suites=TLS_RSA_WITH_NULL_SHA,{name}"), "").unwrap();
        assert_eq!(server.negotiated_cipher_suite().unwrap().suite(), expected);
    }
}
