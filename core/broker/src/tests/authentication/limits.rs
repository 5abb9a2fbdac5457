//! The time, memory and metrics that a peer gets before it has authenticated.

use ottla_machine::Rng;

use super::*;
use crate::limits;
use crate::tests::overload::leader;
use crate::tests::quotas::frame;

const MAX_RECEIVE_SIZE: i32 = 512 << 10;

#[test]
fn timeout_covers_the_tls_handshake_and_the_login_together() {
    let mut harness = secured(&[(MAP, "OTHER:SASL_SSL,CONTROLLER:SSL")]);
    let [silent, slow] = [(); 2].map(|()| harness.connect_to(SECURED));
    harness.pass_ms(TIMEOUT_MS - 1);
    harness.front.on_secured(slow, None);
    harness.handshake(slow, 1, PLAIN);
    assert!(!harness.closed(silent) && !harness.closed(slow));
    assert_eq!(harness.front.deadline(), Some(harness.now.mono.after_ms(1)));
    harness.pass_ms(1);
    assert!(harness.closed(silent) && harness.closed(slow));
    assert_eq!(harness.outcomes("timed_out"), 2);
    assert_eq!(harness.page()["ottla_unauthenticated_connections"], 0);
}

#[test]
fn timeout_starts_when_the_listener_is_served() {
    let mut harness = Harness::starting(&settings(&[]));
    let [client, silent] = [(); 2].map(|()| harness.connect_to(SECURED));
    let node = harness.connect_to(CONTROLLER);
    harness.pass_ms(2 * TIMEOUT_MS);
    harness.front.serve_nodes(harness.now, &mut harness.fx);
    harness.pass_ms(TIMEOUT_MS - 1);
    assert!(!harness.closed(node));
    harness.front.serve(harness.now, &mut harness.fx);
    harness.pass_ms(TIMEOUT_MS - 1);
    assert!(harness.closed(node) && !harness.closed(silent));
    assert_eq!(harness.log_in(client, &alice()), Ok(0));
    harness.pass_ms(1);
    assert!(harness.closed(silent) && !harness.closed(client));
}

#[test]
fn oversized_frame_is_not_read() {
    let mut harness = secured(&[]);
    for length in [MAX_RECEIVE_SIZE + 1, i32::MAX, -1, 0] {
        let conn = harness.connect_to(SECURED);
        harness.send(conn, &length.to_be_bytes());
        assert!(harness.closed(conn) && harness.client(conn).want.is_none());
    }
    let warning = ["closed the connection", "sasl.server.max.receive.size"];
    assert_eq!(harness.lines_with(&warning), 1);
}

#[test]
fn tls_client_on_a_sasl_plaintext_listener_gets_the_right_advice() {
    let mut harness = secured(&[]);
    let conn = harness.connect_to(SECURED);
    harness.send(conn, &[0x16, 3, 1, 2]);
    assert_eq!(
        harness.lines_with(&["TLS", "security.protocol=SASL_PLAINTEXT"]),
        1
    );
}

#[test]
fn unfinished_frames_block_neither_logins_nor_authenticated_clients() {
    let mut harness = secured(&[("queued.max.request.bytes", "100000")]);
    let established = harness.try_login(&alice()).unwrap();
    let hoarders: Vec<Conn> = (0..50).map(|_| harness.connect_to(SECURED)).collect();
    for conn in &hoarders {
        harness.send(*conn, &MAX_RECEIVE_SIZE.to_be_bytes());
        let held = harness.page()["ottla_unauthenticated_bytes_held"];
        assert!(held as usize <= limits::UNAUTHENTICATED_BYTES);
    }
    assert!(harness.closed(hoarders[0]) && !harness.closed(hoarders[49]));
    assert_eq!(harness.page()["ottla_request_bytes_held"], 0);
    assert!(harness.can_produce(established));
    let newcomer = harness.try_login(&alice()).unwrap();
    assert!(harness.can_produce(newcomer));
    harness.pass_ms(TIMEOUT_MS);
    assert_eq!(harness.page()["ottla_unauthenticated_bytes_held"], 0);
}

#[test]
fn old_unfinished_frames_give_way_to_a_larger_login_of_their_listener() {
    const HOARDED: usize = 100_000;
    let mut harness = secured(&[]);
    let mut announce = |listener, length: usize, wait_ms| {
        harness.pass_ms(wait_ms);
        let conn = harness.connect_to(listener);
        harness.send(conn, &(length as i32).to_be_bytes());
        conn
    };
    let node = announce(CONTROLLER, 5 * HOARDED, 0);
    let count = limits::UNAUTHENTICATED_BYTES / HOARDED;
    let hoarders: Vec<Conn> = (0..count).map(|_| announce(SECURED, HOARDED, 0)).collect();
    let login = announce(SECURED, 2 * HOARDED, 100);
    assert!(harness.closed(hoarders[0]) && !harness.closed(login) && !harness.closed(node));
}

#[test]
fn number_of_unauthenticated_connections_is_limited() {
    let mut harness = secured(&[]);
    let established = harness.try_login(&alice()).unwrap();
    let (node, oldest) = (harness.connect_to(CONTROLLER), harness.connect_to(SECURED));
    harness.pass_ms(1);
    for number in 0..limits::UNAUTHENTICATED_CONNECTIONS as u64 {
        let peer = ottla_machine::Peer {
            listener: SECURED,
            address: "a client".into(),
        };
        (harness.front).on_opened(harness.now, Conn(1000 + 2 * number), peer, &mut harness.fx);
    }
    harness.turn();
    assert!(harness.closed(oldest) && !harness.closed(node) && harness.can_produce(established));
}

#[test]
fn connection_of_an_unknown_listener_is_closed() {
    let mut harness = secured(&[]);
    let conn = harness.connect_to(CONTROLLER + 1);
    assert!(harness.closed(conn));
}

#[test]
fn api_versions_cannot_be_repeated_without_end() {
    let mut harness = secured(&[]);
    let conn = harness.connect_to(SECURED);
    harness.send(conn, &api_versions_frame().repeat(100));
    harness.pass_ms(FAILURE_DELAY_MS);
    assert_eq!(
        harness.frames(conn).len(),
        usize::from(limits::API_VERSIONS_BEFORE_LOGIN)
    );
    assert!(harness.closed(conn));
}

#[test]
fn client_names_appear_in_metrics_only_after_a_login() {
    let mut harness = secured(&[]);
    let has = |harness: &Harness, name| harness.page().keys().any(|key| key.contains(name));
    let conn = harness.connect_to(SECURED);
    harness.send(conn, &api_versions_frame());
    harness.frames(conn);
    assert!(
        harness
            .try_login(&password(PLAIN, "alice", "wrong"))
            .is_err()
    );
    assert!(!has(&harness, " tests") && !has(&harness, " software 1"));
    assert_eq!(harness.log_in(conn, &alice()), Ok(0));
    assert!(harness.can_produce(conn));
    assert!(has(&harness, " tests") && has(&harness, " software 1 Produce"));
}

#[test]
fn shutdown_does_not_wait_for_logins() {
    let mut harness = secured(&[]);
    let [idle, failed] = [(); 2].map(|()| harness.connect_to(SECURED));
    harness.send(failed, &handshake_frame(1, "GSSAPI"));
    harness.front.stop();
    harness.pass_ms(FAILURE_DELAY_MS);
    assert!(harness.closed(idle) && harness.closed(failed) && harness.front.has_no_clients());
}

#[test]
fn corrupted_frames_without_a_valid_password_never_reach_the_shard() {
    let frames = [
        api_versions_frame(),
        handshake_frame(0, "PLAIN"),
        handshake_frame(1, "PLAIN"),
        handshake_frame(1, SCRAM.name()),
        token_frame(b"\0alice\0wrong"),
        token_frame(b"n,,n=bob,r=nonce"),
        token_frame(b""),
        produce_frame(b"value"),
    ];
    let (mut harness, mut rng) = (secured(&[]), Rng::new([5; 32]));
    for _ in 0..500 {
        let conn = harness.connect_to(SECURED);
        for _ in 0..5 {
            let mut frame = frames[rng.below(frames.len() as u64) as usize].clone();
            if rng.below(4) == 0 {
                let at = rng.below(frame.len() as u64) as usize;
                frame[at] = rng.next_u64() as u8;
            }
            harness.send(conn, &frame);
        }
        harness.pass_ms(TIMEOUT_MS);
        assert!(harness.closed(conn));
        harness.clients.remove(&conn);
    }
    assert_eq!(
        (harness.appended(), harness.outcomes("authenticated")),
        (0, 0)
    );
    assert_eq!(harness.page()["ottla_unauthenticated_bytes_held"], 0);
}

#[test]
fn only_a_node_logs_in_beyond_a_connection_limit() {
    let login = USERS.replace(';', r#" username="alice" password="alice-secret";"#);
    let mut harness = leader(&settings(&[
        ("inter.broker.listener.name", "OTHER"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("listener.name.other.plain.sasl.jaas.config", &login),
        ("listener.name.other.max.connections", "0"),
    ]));
    let responses = |harness: &mut Harness, conn, client_id, password| {
        let (mechanism, token) = ("PLAIN".into(), format!("\0alice\0{password}"));
        let handshake = SaslHandshakeRequest { mechanism };
        let auth_bytes = token.as_bytes().into();
        let token = SaslAuthenticateRequest { auth_bytes };
        let frames = [
            frame(client_id, ApiKey::SaslHandshake, 1, |w, v| {
                handshake.encode(w, v)
            }),
            frame(client_id, ApiKey::SaslAuthenticate, 2, |w, v| {
                token.encode(w, v)
            }),
        ];
        harness.send(conn, &frames.concat());
        harness.frames(conn).len()
    };
    let [client, forged, parallel] = [(); 3].map(|()| harness.connect_to(SECURED));
    assert_eq!(responses(&mut harness, client, "a", "alice-secret"), 0);
    assert_eq!(responses(&mut harness, forged, "broker-2", "guess"), 1);
    for conn in [parallel, harness.connect_to(SECURED)] {
        assert_eq!(responses(&mut harness, conn, "broker-2", "guess"), 0);
    }
    assert_eq!(
        harness.page()["ottla_connections_rejected_total max.connections"],
        4
    );
    harness.pass_ms(limits::CANDIDATE_MS);
    let node = harness.connect_to(SECURED);
    assert_eq!(responses(&mut harness, node, "broker-2", "alice-secret"), 2);
}
