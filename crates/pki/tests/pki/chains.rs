//! Client chains that are too long, ambiguous, or lack a key usage.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_pki::Usage;
use ottla_pki::rustls::pki_types::PrivatePkcs8KeyDer;
use ottla_pki::rustls::sign::{CertifiedKey, SingleCertAndKey};
use ottla_pki::rustls::{ClientConnection, ServerConnection};
use rcgen::KeyUsagePurpose::{self, CrlSign, DigitalSignature, KeyAgreement, KeyCertSign};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use crate::setup::{BROKER, TRUST, assert_fails, complete, load};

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
