//! Session expiry and re-authentication (KIP-368).

use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

use super::*;

const LIFETIME_MS: i64 = 60_000;

/// A broker whose sessions expire, and a connection on which alice has just logged in.
fn with_session() -> (Harness, Conn) {
    let mut harness = secured(&[("connections.max.reauth.ms", "60000")]);
    let conn = harness.connect_to(SECURED);
    assert_eq!(harness.log_in(conn, &alice()), Ok(LIFETIME_MS));
    (harness, conn)
}

#[test]
fn lifetime_is_set_per_listener_and_mechanism() {
    let mut harness = secured(&[
        ("connections.max.reauth.ms", "3000"),
        ("listener.name.other.connections.max.reauth.ms", "2000"),
        (
            "listener.name.other.plain.connections.max.reauth.ms",
            "1000",
        ),
    ]);
    for (listener, credentials, lifetime_ms) in [
        (SECURED, alice(), 1000),
        (SECURED, password(SCRAM, "bob", "bob-secret"), 2000),
        (CONTROLLER, alice(), 3000),
    ] {
        let conn = harness.connect_to(listener);
        assert_eq!(harness.log_in(conn, &credentials), Ok(lifetime_ms));
    }
}

#[test]
fn request_after_expiry_closes_the_connection() {
    let (mut harness, conn) = with_session();
    harness.pass_ms(LIFETIME_MS - 1);
    assert!(harness.can_produce(conn));
    harness.pass_ms(1);
    assert!(!harness.closed(conn));
    assert!(!harness.can_produce(conn));
    assert!(harness.closed(conn));
    assert_eq!(harness.outcomes("expired"), 1);
}

#[test]
fn large_frame_needs_a_valid_session() {
    for (wait_ms, reauthenticates, is_read) in [
        (LIFETIME_MS - 1, false, true),
        (LIFETIME_MS, false, false),
        (LIFETIME_MS, true, false),
    ] {
        let (mut harness, conn) = with_session();
        harness.pass_ms(wait_ms);
        if reauthenticates {
            harness.handshake(conn, 1, PLAIN);
        }
        harness.send(conn, &(90_i32 << 20).to_be_bytes());
        assert_eq!(harness.closed(conn), !is_read);
        harness.send(conn, &[0; crate::limits::SMALL_FRAME.most()]);
        assert_eq!(harness.page()["ottla_request_bytes_held"] > 0, is_read);
    }
}

#[test]
fn reauthentication_renews_a_session_even_after_its_expiry() {
    let (mut harness, conn) = with_session();
    for wait_ms in [LIFETIME_MS / 2, 2 * LIFETIME_MS] {
        harness.pass_ms(wait_ms);
        assert_eq!(harness.log_in(conn, &alice()), Ok(LIFETIME_MS));
        harness.pass_ms(LIFETIME_MS - 1);
        assert!(harness.can_produce(conn));
    }
    assert_eq!(harness.outcomes("reauthenticated"), 2);
}

#[test]
fn reauthentication_cannot_change_the_principal_or_the_mechanism() {
    let (mut harness, conn) = with_session();
    let error = harness.log_in(conn, &password(PLAIN, "eve", "eve-secret"));
    let expected = "Cannot change principals during re-authentication from User.alice: User.eve";
    assert_eq!(error, Err(expected.to_owned()));

    let conn = harness.try_login(&alice()).unwrap();
    harness.send(conn, &handshake_frame(1, SCRAM.name()));
    harness.pass_ms(FAILURE_DELAY_MS);
    let code = ErrorCode::UnsupportedSaslMechanism.code();
    assert_eq!(
        harness.handshake_response(conn),
        (code, vec!["PLAIN".to_owned()])
    );
    assert!(harness.closed(conn));
}

#[test]
fn nothing_runs_during_or_after_a_failed_reauthentication() {
    for token in [Vec::new(), token_frame(b"\0alice\0wrong")] {
        let (mut harness, conn) = with_session();
        let frames = [
            handshake_frame(1, "PLAIN"),
            token,
            produce_frame(b"value").repeat(3),
        ];
        harness.send(conn, &frames.concat());
        harness.pass_ms(FAILURE_DELAY_MS);
        assert!(harness.closed(conn));
        assert_eq!((harness.appended(), harness.outcomes("failed")), (0, 1));
    }
}

#[test]
fn abandoned_reauthentication_times_out() {
    let (mut harness, conn) = with_session();
    harness.handshake(conn, 1, PLAIN);
    harness.pass_ms(TIMEOUT_MS);
    assert!(harness.closed(conn));
}

#[test]
fn handshake_is_illegal_without_a_lifetime_or_within_a_second_of_the_last() {
    let (mut limited, conn) = with_session();
    assert_eq!(limited.log_in(conn, &alice()), Ok(LIFETIME_MS));
    let mut unlimited = secured(&[]);
    let other = unlimited.try_login(&alice()).unwrap();
    for (mut harness, conn) in [(limited, conn), (unlimited, other)] {
        harness.send(conn, &handshake_frame(1, "PLAIN"));
        assert_eq!(
            harness.handshake_response(conn).0,
            ErrorCode::IllegalSaslState.code()
        );
        assert!(harness.can_produce(conn));
    }
}

#[test]
fn overlapping_produces_from_before_the_expiry_get_their_responses() {
    let (mut harness, conn) = with_session();
    harness.pass_ms(LIFETIME_MS - 1);
    harness.held = Some(Default::default());
    harness.send(conn, &produce_frame(b"early").repeat(2));
    assert_eq!(harness.appended(), 2);
    harness.pass_ms(1);
    harness.send(conn, &produce_frame(b"late").repeat(2));
    assert!(!harness.closed(conn));
    harness.release(true);
    assert_eq!((harness.frames(conn).len(), harness.appended()), (2, 2));
    assert!(harness.closed(conn));
    assert_eq!(harness.outcomes("expired"), 1);
}

#[test]
fn reauthentication_waits_for_a_fetch_that_outlasts_the_session() {
    let (mut harness, conn) = with_session();
    let partition = FetchPartition {
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let fetch = FetchRequest {
        max_wait_ms: 2 * LIFETIME_MS as i32,
        min_bytes: 1,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: "t".into(),
            partitions: [partition].into(),
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let fetch = request(ApiKey::Fetch, 11, 42, |w, v| fetch.encode(w, v));
    let token = token_frame(b"\0alice\0alice-secret");
    harness.send(conn, &[fetch, handshake_frame(1, "PLAIN"), token].concat());
    harness.pass_ms(2 * LIFETIME_MS - 1);
    assert!(harness.frames(conn).is_empty());
    harness.pass_ms(1);
    assert_eq!(harness.frames(conn).len(), 3);
    assert!(harness.can_produce(conn));
}
