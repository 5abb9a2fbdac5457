//! Logins with delegation tokens and with OAUTHBEARER.

use ottla_sasl::{BearerToken, JaasEntry, Jwks, delegation_token_password, unsigned_token};

use super::*;

const SECRET_KEY: (&str, &str) = ("delegation.token.secret.key", "cluster-key");

/// An ES256 key, and a token that OpenSSL has signed with it. The claims are `iss=idp`,
/// `aud=kafka`, `sub=carol`, and an expiry one minute after the harness starts.
const JWKS: &str = r#"{"keys":[{"kty":"EC","crv":"P-256","kid":"k1",
    "x":"Sx87CVKBlRi9_Q39uOtR8RaEOUVTlVmZqR-k281X1N4",
    "y":"eReOJIYDPenpOO8o5xTINiBmAc4YU76mTCZBIgK8bR8"}]}"#;
const JWT: &str = "eyJhbGciOiJFUzI1NiIsImtpZCI6ImsxIn0.\
    eyJpc3MiOiJpZHAiLCJhdWQiOiJrYWZrYSIsInN1YiI6ImNhcm9sIiwiZXhwIjoxNzAwMDAwMDYwfQ.\
    XQXG8Sszqlej72kA5zrLC5DToMreNmBVesKrCOIBxFlaR2n1yHbzUs0aKMvuJycoX53iXDZaf8-1PyfLHoiD9A";

/// Creates a token of `User:owner` that expires in a minute, and returns its credentials.
fn issue(harness: &mut Harness, id: &str) -> Credentials {
    let now = harness.now.wall.0;
    harness.apply(MetadataRecord::DelegationToken(DelegationTokenRecord {
        owner: "User:owner".into(),
        requester: "User:admin".into(),
        renewers: Vec::new(),
        issue_timestamp: now,
        max_timestamp: now + 600_000,
        expiration_timestamp: now + 60_000,
        token_id: id.into(),
    }));
    Credentials::Scram {
        mechanism: ScramMechanism::Sha256,
        user: id.to_owned(),
        password: delegation_token_password(&SECRET_KEY.1.into(), id),
        is_delegation_token: true,
    }
}

#[test]
fn delegation_token_logs_in_as_its_owner_until_it_expires() {
    let mut harness = secured(&[SECRET_KEY]);
    let token = issue(&mut harness, "id");
    let conn = harness.connect_to(SECURED);
    assert_eq!(harness.log_in(conn, &token), Ok(60_000));
    assert_eq!(harness.caller_of(conn), ("User:owner", Proof::Token));
    harness.pass_ms(60_000);
    assert!(!harness.can_produce(conn));
    assert!(harness.try_login(&token).is_err());
}

#[test]
fn removed_token_is_rejected_although_its_keys_are_cached() {
    let mut harness = secured(&[SECRET_KEY]);
    let token = issue(&mut harness, "id");
    assert!(harness.try_login(&token).is_ok());
    let token_id = "id".into();
    let removal = RemoveDelegationTokenRecord { token_id };
    harness.apply(MetadataRecord::RemoveDelegationToken(removal));
    assert!(harness.try_login(&token).is_err());
}

#[test]
fn token_needs_the_key_that_issued_it() {
    for more in [&[][..], &[(SECRET_KEY.0, "")], &[(SECRET_KEY.0, "other")]] {
        let mut harness = secured(more);
        let token = issue(&mut harness, "id");
        assert!(harness.try_login(&token).is_err());
    }
}

#[test]
fn each_turn_derives_the_keys_of_one_token() {
    let mut harness = secured(&[SECRET_KEY]);
    let ids = ["a", "b", "c"];
    for id in ids {
        issue(&mut harness, id);
    }
    for expected in [&[1, 2, 3][..], &[3]] {
        let conns = ids.map(|id| {
            let conn = harness.connect_to(SECURED);
            harness.handshake(conn, 1, SCRAM);
            (
                conn,
                token_frame(format!("n,,n={id},r=x,tokenauth=true").as_bytes()),
            )
        });
        for (conn, frame) in &conns {
            harness.client(*conn).to_broker.extend(frame);
        }
        harness.one_turn(); // reads the length prefixes
        for count in expected {
            harness.one_turn();
            let has_challenge =
                |(conn, _): &&(Conn, _)| !harness.clients[conn].from_broker.is_empty();
            assert_eq!(conns.iter().filter(has_challenge).count(), *count);
        }
    }
}

fn with_oauth(issuer: &str, audience: &str) -> Harness {
    secured(&[
        ("listener.name.other.sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:///keys.json"),
        ("sasl.oauthbearer.expected.issuer", issuer),
        ("sasl.oauthbearer.expected.audience", audience),
        // A listener with a key set never accepts unsigned tokens.
        ("sasl.oauthbearer.allow.unsigned.tokens", "true"),
    ])
}

fn supply_keys(harness: &mut Harness, listener: u16) {
    let keys = Jwks::parse(JWKS.as_bytes()).expect("a key set");
    harness.front.authenticator.set_jwks(listener, keys);
}

fn bearer(token: &str) -> Credentials {
    let token = BearerToken::new(token.into(), BTreeMap::new());
    Credentials::OAuthBearer(Some(token.expect("a token")))
}

#[test]
fn signed_token_is_accepted_once_the_listener_has_its_key() {
    let mut harness = with_oauth("idp", "other,kafka");
    supply_keys(&mut harness, CONTROLLER);
    let error = harness.try_login(&bearer(JWT));
    assert_eq!(error, Err(r#"{"status":"invalid_token"}"#.to_owned()));
    assert_eq!(harness.front.authenticator.unknown_key_ids(SECURED), 1);
    assert_eq!(harness.outcomes("failed"), 1);
    supply_keys(&mut harness, SECURED);
    let conn = harness.connect_to(SECURED);
    assert_eq!(
        harness.log_in(conn, &bearer(JWT)),
        Ok(60_000 - FAILURE_DELAY_MS)
    );
    assert_eq!(harness.caller_of(conn), ("User:carol", Proof::Credential));
    assert_eq!(harness.lines_with(&["eyJ"]), 0);
}

#[test]
fn token_with_a_wrong_signature_issuer_or_audience_is_rejected() {
    let entry = JaasEntry::parse(
        r#"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required
        unsecuredLoginStringClaim_sub="carol" unsecuredLoginStringClaim_iss="idp"
        unsecuredLoginStringClaim_aud="kafka";"#,
    );
    let (unsigned, _) = unsigned_token(&entry.unwrap(), 1_700_000_000_000).unwrap();
    for (issuer, audience, token) in [
        ("other", "kafka", JWT),
        ("idp", "other", JWT),
        ("idp", "kafka", &JWT.replace(".XQXG", ".XQXH")),
        ("idp", "kafka", unsigned.value().expose()),
    ] {
        let mut harness = with_oauth(issuer, audience);
        supply_keys(&mut harness, SECURED);
        assert!(harness.try_login(&bearer(token)).is_err());
    }
}

#[test]
fn rejected_token_admits_no_request_in_place_of_the_acknowledgement() {
    let mut harness = with_oauth("idp", "kafka");
    let conn = harness.connect_to(SECURED);
    harness.handshake(conn, 1, Mechanism::OAuthBearer);
    assert!(
        harness
            .exchange(conn, b"n,,\x01auth=Bearer x\x01\x01")
            .is_ok()
    );
    assert!(!harness.can_produce(conn));
}

/// KAFKA-13848
#[test]
fn token_that_expired_within_the_clock_skew_gets_no_unlimited_session() {
    let mut harness = with_oauth("idp", "kafka");
    supply_keys(&mut harness, SECURED);
    harness.pass_ms(70_000);
    let conn = harness.connect_to(SECURED);
    assert_eq!(harness.log_in(conn, &bearer(JWT)), Ok(1));
    harness.pass_ms(1);
    assert!(!harness.can_produce(conn));
}
