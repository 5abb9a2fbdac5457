//! Client chains that are too long, ambiguous, lack a key usage, or are beyond rustls.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_pki::Usage;
use ottla_pki::rustls::pki_types::PrivatePkcs8KeyDer;
use ottla_pki::rustls::sign::{CertifiedKey, SingleCertAndKey};
use ottla_pki::rustls::{ClientConnection, ServerConnection};
use rcgen::KeyUsagePurpose::{self, CrlSign, DigitalSignature, KeyAgreement, KeyCertSign};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use crate::setup::{
    BROKER, TRUST, assert_fails, complete, connect, handshake, identity, load, text,
};

struct Made {
    der: Vec<u8>,
    issuer: Issuer<'static, KeyPair>,
}

/// A name that starts with `CA` makes a CA. Without an issuer, it is self-signed.
fn make(name: &str, usage: KeyUsagePurpose, by: Option<&Made>) -> Made {
    let (mut parameters, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.key_usages = vec![usage];
    parameters.is_ca = match name.starts_with("CA") {
        true => IsCa::Ca(BasicConstraints::Unconstrained),
        false => IsCa::ExplicitNoCa,
    };
    let certificate = match by {
        Some(by) => parameters.signed_by(&key, &by.issuer),
        None => parameters.self_signed(&key),
    };
    Made {
        der: certificate.unwrap().der().to_vec(),
        issuer: Issuer::new(parameters, key),
    }
}

/// Presents a chain to a listener that trusts one certificate.
fn present(trusted: &Made, chain: &[&Made]) -> Result<(), String> {
    let pem = STANDARD.encode(&trusted.der);
    let pem = format!("-----BEGIN CERTIFICATE-----\n{pem}\n-----END CERTIFICATE-----");
    let settings = format!("{BROKER}|truststore.certificates={pem}|client.auth=required");
    let server = load(Usage::Listener, &settings).unwrap().server_config();
    let key = PrivatePkcs8KeyDer::from(chain[0].issuer.key().serialize_der());
    let key = ottla_pki::provider()
        .key_provider
        .load_private_key(key.into());
    let chain = chain.iter().map(|it| it.der.clone().into()).collect();
    let mut client = load(Usage::Client, TRUST).unwrap().client_config().unwrap();
    Arc::make_mut(&mut client).client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(
        CertifiedKey::new(chain, key.unwrap()),
    ));
    let client = ClientConnection::new(client, "localhost".try_into().unwrap()).unwrap();
    complete(ServerConnection::new(server.unwrap()).unwrap(), client).map(drop)
}

#[test]
fn search_for_a_path_is_bounded() {
    let root = make("CA root", KeyCertSign, None);
    let issuer = make("CA", KeyCertSign, Some(&root));
    let leaf = make("alice", DigitalSignature, Some(&issuer));
    let twins: Vec<Made> = (0..10).map(|_| make("CA", KeyCertSign, None)).collect();
    let with = |before: usize, after: usize| {
        let mut chain = vec![&leaf];
        chain.extend(
            twins[..before]
                .iter()
                .chain([&issuer])
                .chain(&twins[..after]),
        );
        present(&root, &chain)
    };
    with(1, 7).unwrap();
    // A third certificate with the same subject is not tried.
    assert_fails(with(2, 0), "UnknownIssuer");
    assert_fails(with(8, 0), "UnknownIssuer");
    assert_fails(with(0, 9), "the chain has 11 certificates");
    let large = make(&"x".repeat(20_000), DigitalSignature, None);
    assert_fails(present(&root, &[&leaf, &issuer, &large]), "the chain has 3");
}

#[test]
fn key_usages_of_a_client_chain_apply() {
    let root = make("CA root", KeyCertSign, None);
    let of_crls = make("CA for CRLs", CrlSign, Some(&root));
    let leaf = make("admin", DigitalSignature, Some(&of_crls));
    assert_fails(present(&root, &[&leaf, &of_crls]), "keyCertSign");
    let leaf = make("admin", KeyAgreement, Some(&root));
    assert_fails(present(&root, &[&leaf]), "digitalSignature");
    assert_fails(present(&leaf, &[&leaf]), "digitalSignature");
}

/// The settings of a peer with a chain from `chains.sh`, and those that trust only its root.
fn fixture(name: &str) -> (String, String) {
    let file = format!("chains/{name}.pem");
    let all = text(&file);
    let root = &all[all.rfind("-----BEGIN").unwrap()..];
    (
        identity("ec.key", &file),
        format!("truststore.certificates={root}"),
    )
}

/// The results for a chain as a server's and as a client's.
fn in_both_roles(name: &str) -> [Result<(), String>; 2] {
    let (own, trust) = fixture(name);
    let listener = format!("{BROKER}|{trust}|client.auth=required");
    [
        connect(&own, &trust),
        connect(&listener, &format!("{own}|{TRUST}")),
    ]
    .map(|it| it.map(drop))
}

#[test]
fn rejection_names_the_exact_property() {
    for (name, expected) in [
        ("p521-ca", "\"CN=root\" has a key of type P-521"),
        ("short-rsa-ca", "RSA-1024"),
        ("long-salt", "RSA-PSS with a salt"),
        ("ecdsa-sha512", "ECDSA with SHA-512"),
        (
            "critical-policies",
            "critical extension certificatePolicies",
        ),
        (
            "policy-constraints",
            "\"CN=issuer\" has the critical extension policyConstraints",
        ),
        (
            "directory-constraints",
            "nameConstraints for directory names",
        ),
        ("uri-constraints", "nameConstraints for URIs"),
        ("violated-constraints", "violate the nameConstraints"),
        ("issuer-for-mail", "extended key usage of an issuer"),
    ] {
        for result in in_both_roles(name) {
            assert_fails(result, expected);
        }
    }
}

#[test]
fn any_extended_key_usage_allows_both_roles() {
    assert_eq!(in_both_roles("any-usage"), [Ok(()), Ok(())]);
    let (own, _) = fixture("any-usage");
    assert!(connect(&own, &fixture("uri-constraints").1).is_err());
}

#[test]
fn wildcard_covers_one_label_within_the_constraints() {
    let dial = |name, host| {
        let (own, trust) = fixture(name);
        let (server, client) = (load(Usage::Listener, &own), load(Usage::Client, &trust));
        handshake(&server.unwrap(), &client.unwrap(), host).is_ok()
    };
    for host in ["a.nodes", "A.Nodes.", "kafka-0.example.test"] {
        assert!(dial("wildcards", host), "{host}");
    }
    for host in ["nodes", "a.b.nodes", "a.other", "zk-0.example.test"] {
        assert!(!dial("wildcards", host), "{host}");
    }
    assert!(!dial("constrained-wildcard", "a.nodes"));
}

#[test]
fn own_clients_trust_the_keystore_and_only_the_node_presents_it() {
    let chain = identity("ec.key", "leaf.pem<intermediate.pem");
    let connects = |server: &str, own: &str, is_node| {
        let server = load(Usage::Listener, server).unwrap().server_config();
        let client = load(Usage::Listener, own)
            .unwrap()
            .own_client_config(is_node);
        let client = ClientConnection::new(client.unwrap(), "localhost".try_into().unwrap());
        complete(
            ServerConnection::new(server.unwrap()).unwrap(),
            client.unwrap(),
        )
        .is_ok()
    };
    assert!(connects(BROKER, BROKER, false));
    assert!(connects(
        &chain,
        &identity("rsa.key", "rsa.pem<ca.pem"),
        false
    ));
    assert!(!connects(BROKER, &chain, false));
    let mutual = format!("{BROKER}|{TRUST}|client.auth=required");
    assert!(connects(&mutual, &mutual, true) && !connects(&mutual, &mutual, false));
}
