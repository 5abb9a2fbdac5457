//! The first login of a connection, with SASL or a certificate.

use ottla_machine::TlsFailure;

use super::*;

#[test]
fn plain_and_scram_users_log_in_and_are_audited() {
    let mut harness = secured(&[]);
    for (credentials, principal) in [
        (alice(), "User:alice"),
        (password(SCRAM, "bob", "bob-secret"), "User:bob"),
    ] {
        let conn = harness.connect_to(SECURED);
        harness.send(conn, &api_versions_frame());
        assert_eq!(harness.frames(conn).len(), 1);
        assert_eq!(harness.log_in(conn, &credentials), Ok(0));
        assert_eq!(harness.caller_of(conn), (principal, Proof::Credential));
        harness.pass_ms(2 * TIMEOUT_MS);
        assert!(harness.can_produce(conn));
        let mechanism = credentials.mechanism().name();
        assert_eq!(
            harness.lines_with(&["event=login ", principal, mechanism]),
            1
        );
    }
    assert_eq!(harness.outcomes("authenticated"), 2);
    let open = harness.connect();
    assert!(harness.can_produce(open));
}

#[test]
fn wrong_password_and_unknown_user_get_the_same_error() {
    let mut harness = secured(&[]);
    for (mechanism, user) in [(PLAIN, "alice"), (SCRAM, "bob")] {
        let wrong = harness.try_login(&password(mechanism, user, "not-the-secret"));
        let unknown = harness.try_login(&password(mechanism, "mallory", "not-the-secret"));
        assert!(wrong.is_err());
        assert_eq!(wrong, unknown);
    }
    assert_eq!(
        (
            harness.outcomes("failed"),
            harness.outcomes("authenticated")
        ),
        (4, 0)
    );
    assert_eq!(harness.lines_with(&["event=login-failed", "mallory"]), 2);
    assert_eq!(
        harness.lines_with(&["closed the connection", "login as"]),
        1
    );
    assert_eq!(harness.lines_with(&["secret"]), 0);
}

#[test]
fn salt_of_an_unknown_user_depends_only_on_the_cluster() {
    let salt = |cluster_id: &str, seed: u8| {
        let mut harness = secured(&[]);
        let context = &harness.front.context;
        harness.front = crate::front::Front::new(
            context.config.clone(),
            cluster_id.into(),
            context.image.clone(),
            ottla_machine::Rng::new([seed; 32]),
            context.switch,
        );
        harness.front.serve(harness.now, &mut harness.fx);
        let conn = harness.connect_to(SECURED);
        harness.handshake(conn, 1, SCRAM);
        let (challenge, _) = harness.exchange(conn, b"n,,n=mallory,r=nonce").unwrap();
        let challenge = String::from_utf8(challenge).unwrap();
        challenge.split_once(",s=").unwrap().1.to_owned()
    };
    assert_eq!(salt("one", 1), salt("one", 2));
    assert_ne!(salt("one", 1), salt("another", 1));
}

#[test]
fn scram_password_is_valid_for_no_other_mechanism_and_until_it_is_removed() {
    let mut harness = secured(&[]);
    assert!(
        harness
            .try_login(&password(PLAIN, "bob", "bob-secret"))
            .is_err()
    );
    let name = "bob".into();
    let removal = RemoveUserScramCredentialRecord { name, mechanism: 1 };
    harness.apply(MetadataRecord::RemoveUserScramCredential(removal));
    assert!(
        harness
            .try_login(&password(SCRAM, "bob", "bob-secret"))
            .is_err()
    );
}

#[test]
fn user_cannot_act_as_another() {
    let mut harness = secured(&[]);
    let conn = harness.connect_to(SECURED);
    harness.handshake(conn, 1, PLAIN);
    let error = harness
        .exchange(conn, b"alice\0eve\0eve-secret")
        .unwrap_err();
    assert!(error.contains("authorization id"), "{error}");
}

#[test]
fn recorded_scram_login_cannot_be_replayed() {
    let mut harness = secured(&[]);
    let bob = password(SCRAM, "bob", "bob-secret");
    let (mut client, first) = ClientExchange::start(&bob, [3; 16]).unwrap();
    let [original, replay] = [(); 2].map(|()| harness.connect_to(SECURED));
    harness.handshake(original, 1, SCRAM);
    let (challenge, _) = harness.exchange(original, first.expose()).unwrap();
    let Ok(ClientStep::Send(proof)) = client.step(&challenge, &mut Default::default()) else {
        panic!("SCRAM has two rounds");
    };
    assert!(harness.exchange(original, proof.expose()).is_ok());
    harness.handshake(replay, 1, SCRAM);
    assert!(harness.exchange(replay, first.expose()).is_ok());
    assert!(harness.exchange(replay, proof.expose()).is_err());
}

#[test]
fn no_request_runs_at_any_point_before_the_login() {
    let steps = [
        api_versions_frame(),
        handshake_frame(1, SCRAM.name()),
        token_frame(b"n,,n=bob,r=nonce"),
    ];
    let mut harness = secured(&[]);
    for done in 0..=steps.len() {
        let conn = harness.connect_to(SECURED);
        harness.send(conn, &steps[..done].concat());
        assert_eq!(harness.frames(conn).len(), done);
        harness.send(conn, &produce_frame(b"value").repeat(2));
        harness.pass_ms(FAILURE_DELAY_MS);
        assert!(harness.closed(conn) && harness.frames(conn).is_empty());
    }
    assert_eq!(harness.appended(), 0);
    let advice = [
        "Produce",
        "security.protocol=SASL_PLAINTEXT",
        "PLAIN, SCRAM-SHA-256",
    ];
    assert_eq!(
        harness.lines_with(&advice),
        3,
        "two audit lines and one warning"
    );
}

#[test]
fn pipelined_requests_run_only_behind_a_successful_login() {
    let mut harness = secured(&[]);
    let large = produce_frame(&vec![0; 600 << 10]);
    for (secret, appended) in [("wrong", 0), ("alice-secret", 2)] {
        let conn = harness.connect_to(SECURED);
        let token = token_frame(format!("\0alice\0{secret}").as_bytes());
        let retry = match appended {
            0 => token_frame(b"\0alice\0alice-secret"),
            _ => Vec::new(),
        };
        let frames = [
            handshake_frame(1, "PLAIN"),
            token,
            retry,
            produce_frame(b"a"),
            large.clone(),
        ];
        harness.send(conn, &frames.concat());
        harness.pass_ms(FAILURE_DELAY_MS);
        assert_eq!(harness.frames(conn).len(), 2 + appended);
        assert_eq!(
            (harness.appended(), harness.closed(conn)),
            (appended, appended == 0)
        );
    }
}

#[test]
fn tokens_are_plain_frames_after_handshake_version_0() {
    let raw = |token: &[u8]| [&(token.len() as i32).to_be_bytes(), token].concat();
    let mut harness = secured(&[]);
    let conn = harness.connect_to(SECURED);
    harness.handshake(conn, 0, PLAIN);
    harness.send(conn, &raw(b"\0alice\0alice-secret"));
    assert_eq!(harness.frames(conn), [&b""[..]]);
    assert!(harness.can_produce(conn));

    // A Produce request is not a token, and does not overlap with the one behind it.
    let conn = harness.connect_to(SECURED);
    harness.handshake(conn, 0, PLAIN);
    harness.send(conn, &produce_frame(b"value").repeat(2));
    harness.pass_ms(FAILURE_DELAY_MS);
    assert!(harness.closed(conn) && harness.frames(conn).is_empty());
    assert_eq!(harness.appended(), 1);
}

#[test]
fn disabled_mechanism_is_rejected_with_the_enabled_ones() {
    let mut harness = secured(&[]);
    for mechanism in ["GSSAPI", "OAUTHBEARER", "plain\nforged"] {
        let conn = harness.connect_to(SECURED);
        harness.send(conn, &handshake_frame(1, mechanism));
        harness.pass_ms(FAILURE_DELAY_MS);
        let (code, enabled) = harness.handshake_response(conn);
        assert_eq!(code, ErrorCode::UnsupportedSaslMechanism.code());
        assert_eq!(enabled, ["PLAIN", "SCRAM-SHA-256"]);
        assert!(harness.closed(conn));
    }
    assert_eq!(
        harness.lines_with(&["closed the connection", "sasl.mechanism"]),
        1
    );
    assert_eq!(harness.lines_with(&["\n"]), 0);
}

#[test]
fn controller_listener_requires_and_serves_a_login() {
    let mut harness = secured(&[]);
    let describe = DescribeClusterRequest::default();
    let describe = request(ApiKey::DescribeCluster, 1, 42, |w, v| describe.encode(w, v));
    for logs_in in [false, true] {
        let conn = harness.connect_to(CONTROLLER);
        if logs_in {
            assert_eq!(harness.log_in(conn, &alice()), Ok(0));
        }
        harness.send(conn, &describe);
        harness.pass_ms(FAILURE_DELAY_MS);
        assert_eq!(harness.frames(conn).len(), usize::from(logs_in));
    }
}

#[test]
fn certificate_names_the_principal_on_an_ssl_listener() {
    let mut harness = secured(&[(MAP, "OTHER:SSL,CONTROLLER:SSL")]);
    for (user, caller) in [
        (Some("CN=app"), ("User:CN=app", Proof::Credential)),
        (None, ("User:ANONYMOUS", Proof::None)),
    ] {
        let conn = harness.connect_to(SECURED);
        harness.front.on_secured(conn, user);
        harness.pass_ms(2 * TIMEOUT_MS);
        assert_eq!(harness.caller_of(conn), caller);
        assert!(harness.can_produce(conn));
    }
    let unsecured = harness.connect_to(SECURED);
    assert!(!harness.can_produce(unsecured));
    harness.front.on_secured(unsecured, Some("CN=app"));
    assert!(!harness.can_produce(unsecured));
    let rejected = harness.connect_to(SECURED);
    harness
        .front
        .on_tls_failed(rejected, TlsFailure::UnknownIssuer);
    harness.hang_up(rejected);
    assert_eq!(
        (
            harness.outcomes("authenticated"),
            harness.outcomes("failed")
        ),
        (2, 2)
    );
}

#[test]
fn certificate_does_not_replace_the_login_on_sasl_ssl() {
    let mut harness = secured(&[(MAP, "OTHER:SASL_SSL,CONTROLLER:SSL")]);
    let [without, with] = [(); 2].map(|()| harness.connect_to(SECURED));
    harness.front.on_secured(without, Some("CN=admin"));
    harness.front.on_secured(with, Some("CN=admin"));
    assert!(!harness.can_produce(without));
    assert_eq!(harness.log_in(with, &alice()), Ok(0));
    assert_eq!(harness.caller_of(with).0, "User:alice");
}
