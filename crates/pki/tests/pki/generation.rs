//! Generated authorities and certificates.

use std::time::{Duration, SystemTime};

use ottla_pki::{Authority, Usage};

use crate::setup::{assert_fails, handshake, load, text};

const DAY: Duration = Duration::from_secs(86_400);

#[test]
fn restored_authority_issues_certificates_for_mutual_tls() {
    let now = SystemTime::now();
    let first = Authority::generate("CA", now, DAY).unwrap();
    let restored = Authority::from_pem(first.certificate(), first.key()).unwrap();
    let broker = first
        .issue("broker", &["*.example.com", "[::1]"], now, DAY)
        .unwrap();
    let alice = restored.issue("Doe, Alice", &[], now, DAY).unwrap();
    let [broker, alice] = [broker, alice].map(|it| {
        let (ca, keystore) = (first.certificate(), it.keystore());
        format!("client.auth=required|truststore.certificates={ca}|keystore.key={keystore}")
    });
    assert_fails(load(Usage::Listener, &alice), "serverAuth");
    let broker = load(Usage::InterBroker, &broker).unwrap();
    assert_eq!(broker.warnings(), []);
    for host in ["a.example.com", "::1"] {
        let server = handshake(&broker, &load(Usage::Client, &alice).unwrap(), host).unwrap();
        let principal = broker.principal(&server.peer_certificates().unwrap()[0]);
        assert_eq!(principal.unwrap(), "CN=Doe\\, Alice");
    }
}

#[test]
fn invalid_requests_are_rejected() {
    let now = SystemTime::now();
    let ca = Authority::generate("CA", now, DAY).unwrap();
    assert_fails(ca.issue("", &[], now, DAY), "1 to 64 characters");
    assert_fails(ca.issue("CA", &[], now, DAY), "same name");
    assert_fails(ca.issue("a", &["host:9092"], now, DAY), "omit any port");
    assert_fails(ca.issue("a", &[], now, Duration::MAX), "9999");
    assert_fails(
        Authority::from_pem(ca.certificate(), &text("ec.key")),
        "cannot load the CA",
    );
}
