//! Connection behavior that is independent of the API: framing, response order, the memory budget
//! and idle timeouts.

use ottla_protocol::ApiKey;
use ottla_protocol::messages::{ApiVersionsRequest, ConfigRecord, MetadataRecord, MetadataRequest};

use super::harness::{Harness, request};
use super::produces::{fetch_at, produce};
use crate::limits;

fn versions(correlation_id: i32) -> Vec<u8> {
    request(ApiKey::ApiVersions, 0, correlation_id, |w, v| {
        ApiVersionsRequest::default().encode(w, v)
    })
}

fn metadata(correlation_id: i32) -> Vec<u8> {
    request(ApiKey::Metadata, 5, correlation_id, |w, v| {
        MetadataRequest {
            topics: Some(Vec::new()),
            ..MetadataRequest::default()
        }
        .encode(w, v)
    })
}

fn correlations(harness: &mut Harness, conn: ottla_machine::Conn) -> Vec<i32> {
    let frames = harness.frames(conn);
    frames
        .iter()
        .map(|frame| i32::from_be_bytes(*frame.first_chunk().expect("a header")))
        .collect()
}

#[test]
fn a_frame_may_come_byte_by_byte() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    for byte in versions(5) {
        assert!(harness.frames(conn).is_empty());
        harness.send(conn, &[byte]);
    }
    assert_eq!(correlations(&mut harness, conn), [5]);
}

#[test]
fn many_frames_may_come_at_once() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    let count = 3 * limits::REQUESTS_AT_ONCE.most() as i32 + 7;
    let bytes: Vec<u8> = (0..count).flat_map(versions).collect();
    harness.send(conn, &bytes);
    assert_eq!(
        correlations(&mut harness, conn),
        (0..count).collect::<Vec<_>>()
    );
}

#[test]
fn frame_larger_than_the_read_ahead_is_read_in_full() {
    let mut harness = Harness::with(&[("socket.request.max.bytes", "1000000")]);
    let conn = harness.connect();
    let mut frame = versions(1);
    let body = vec![7; 900_000];
    frame.extend_from_slice(&body);
    let length = (frame.len() - 4) as i32;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    harness.send(conn, &frame[..20_000]);
    let want = harness.client(conn).want.clone().expect("it is read on");
    assert_eq!(
        (want.least, want.carry.len()),
        (frame.len(), limits::SMALL_FRAME.most())
    );
    harness.send(conn, &frame[20_000..]);
    assert_eq!(
        correlations(&mut harness, conn),
        [1],
        "an ApiVersions body of junk is passed over"
    );
}

#[test]
fn invalid_lengths_close_the_connection_without_allocating() {
    for length in [-1, 0, 1001, i32::MAX, i32::MIN] {
        let mut harness = Harness::with(&[("socket.request.max.bytes", "1000")]);
        let conn = harness.connect();
        harness.send(conn, &length.to_be_bytes());
        assert!(harness.closed(conn), "{length}");
        assert_eq!(harness.notes.len(), 1);
        assert!(harness.frames(conn).is_empty());
    }
}

#[test]
fn invalid_length_closes_the_connection_after_earlier_responses() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    harness.held = Some(Default::default());
    let mut bytes = produce(1, "t", 0, -1);
    bytes.extend_from_slice(&i32::MAX.to_be_bytes());
    harness.send(conn, &bytes);
    assert!(!harness.closed(conn));
    assert!(
        harness.client(conn).want.is_none(),
        "nothing is read towards a bad frame"
    );
    harness.release(false);
    assert_eq!(correlations(&mut harness, conn), [1]);
    assert!(harness.closed(conn));
}

#[test]
fn unsupported_request_closes_the_connection() {
    let unserved: [(i16, i16); 12] = [
        (999, 0),
        (-1, 0),
        (4, 0),
        (5, 0),
        (6, 0),
        (7, 0),
        (0, 2),
        (0, 14),
        (1, 3),
        (1, 19),
        (3, 99),
        (52, 0),
    ];
    for (key, version) in unserved {
        let mut harness = Harness::new();
        let conn = harness.connect();
        let mut bytes = 30i32.to_be_bytes().to_vec();
        bytes.extend_from_slice(&key.to_be_bytes());
        bytes.extend_from_slice(&version.to_be_bytes());
        bytes.extend_from_slice(&[0; 26]);
        harness.send(conn, &bytes);
        assert!(harness.closed(conn), "key {key} version {version}");
        assert!(harness.frames(conn).is_empty());
    }
}

#[test]
fn impossible_array_length_closes_the_connection() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    let mut bytes = vec![0, 0, 0, 16, 0, 3, 0, 8, 0, 0, 0, 1, 0, 2, b'm', b'e'];
    bytes.extend_from_slice(&[0x7f, 0xff, 0xff, 0xff]);
    harness.send(conn, &bytes);
    assert!(harness.closed(conn));
}

#[test]
fn unusual_but_valid_requests_keep_the_connection_open() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    let mut junk = metadata(1);
    junk.extend_from_slice(b"behind the body");
    let length = (junk.len() - 4) as i32;
    junk[..4].copy_from_slice(&length.to_be_bytes());
    harness.send(conn, &junk);
    // A null client id, and an unknown tagged field in the header.
    harness.send(conn, &[0, 0, 0, 10, 0, 3, 0, 5, 0, 0, 0, 2, 0xff, 0xff]);
    harness.client(conn).to_broker.clear();
    harness.hang_up(conn);
    let conn = harness.connect();
    harness.send(
        conn,
        &[
            0, 0, 0, 15, 0, 3, 0, 5, 0, 0, 0, 2, 0xff, 0xff, 0, 0, 0, 0, 1,
        ],
    );
    harness.send(
        conn,
        &[
            0, 0, 0, 20, 0, 18, 0, 3, 0, 0, 0, 3, 0xff, 0xff, 1, 99, 2, 7, 7, 2, b'a', 2, b'1', 0,
        ],
    );
    assert_eq!(correlations(&mut harness, conn), [2, 3]);
    assert!(!harness.closed(conn));
}

#[test]
fn responses_are_sent_in_request_order() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    let mut bytes = fetch_at(1, "t", 0, 500);
    bytes.extend(metadata(2));
    bytes.extend(versions(3));
    harness.send(conn, &bytes);
    assert!(
        harness.frames(conn).is_empty(),
        "a parked fetch holds up the rest of its connection"
    );
    let other = harness.connect();
    harness.send(other, &metadata(9));
    assert_eq!(correlations(&mut harness, other), [9], "and nobody else's");
    harness.pass_ms(501);
    assert_eq!(correlations(&mut harness, conn), [1, 2, 3]);
}

#[test]
fn consecutive_produces_overlap_and_complete_in_order() {
    let mut harness = Harness::new();
    harness.topic("t", 3);
    let conn = harness.connect();
    harness.held = Some(Default::default());
    let mut bytes: Vec<u8> = (0..3).flat_map(|at| produce(at, "t", at, -1)).collect();
    bytes.extend(metadata(3));
    bytes.extend(produce(4, "t", 0, -1));
    harness.send(conn, &bytes);
    assert_eq!(
        harness.held.as_ref().map(|held| held.len()),
        Some(3),
        "the fourth waits behind the metadata"
    );
    harness.release(true);
    assert_eq!(correlations(&mut harness, conn), [0, 1, 2, 3, 4]);
    assert_eq!(harness.logs.values().map(|log| log.end()).sum::<i64>(), 4);
}

#[test]
fn concurrent_produces_are_bounded() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    harness.held = Some(Default::default());
    let many = limits::OVERLAP.most() as i32 + 10;
    let bytes: Vec<u8> = (0..many).flat_map(|at| produce(at, "t", 0, 1)).collect();
    harness.send(conn, &bytes);
    assert_eq!(
        harness.held.as_ref().map(|held| held.len()),
        Some(limits::OVERLAP.most())
    );
    harness.release(false);
    assert_eq!(correlations(&mut harness, conn).len(), many as usize);
}

#[test]
fn client_that_does_not_read_gets_no_further_responses() {
    let mut harness = Harness::new();
    let id = harness.topic("t", 1);
    let log = harness.logs.values_mut().next().expect("a log");
    for at in 0..20 {
        log.batches
            .push((at, at + 1, super::harness::batch(&[1; 100_000])));
    }
    assert!(!id.is_zero());
    let conn = harness.connect();
    harness.client(conn).stuffed = true;
    let bytes: Vec<u8> = (0..4).flat_map(|at| fetch_at(at, "t", 0, 0)).collect();
    harness.send(conn, &bytes);
    assert_eq!(
        correlations(&mut harness, conn).len(),
        1,
        "two megabytes are not taken: no second answer"
    );
    harness.unstuff(conn);
    assert_eq!(correlations(&mut harness, conn), [1, 2, 3]);
}

#[test]
fn idle_connections_are_closed_but_busy_ones_are_not() {
    let mut harness = Harness::with(&[("connections.max.idle.ms", "1000")]);
    harness.topic("t", 1);
    let (silent, waiting) = (harness.connect(), harness.connect());
    harness.send(waiting, &fetch_at(1, "t", 0, 2_500));
    harness.pass_ms(999);
    assert!(!harness.closed(silent));
    harness.send(silent, &versions(1));
    harness.pass_ms(999);
    assert!(!harness.closed(silent), "it was heard of in between");
    harness.pass_ms(2);
    assert!(harness.closed(silent) && !harness.closed(waiting));
    harness.pass_ms(600);
    assert_eq!(correlations(&mut harness, waiting), [1]);
    harness.pass_ms(1_001);
    assert!(harness.closed(waiting));
}

#[test]
fn late_response_restarts_the_idle_timeout() {
    let mut harness = Harness::with(&[("connections.max.idle.ms", "1000")]);
    harness.topic("t", 1);
    let waiting = harness.connect();
    harness.client(waiting).stuffed = true;
    harness.send(waiting, &fetch_at(1, "t", 0, 2_500));
    for _ in 0..34 {
        harness.pass_ms(100);
    }
    assert!(!harness.closed(waiting), "it was answered 900 ms ago");
    harness.pass_ms(101);
    assert!(harness.closed(waiting), "nobody takes the answer");
}

#[test]
fn partial_frames_do_not_deadlock() {
    let mut harness = Harness::with(&[
        ("queued.max.request.bytes", "2000"),
        ("socket.request.max.bytes", "100000"),
    ]);
    let conns: Vec<_> = (0..4).map(|_| harness.connect()).collect();
    let mut frame = versions(1);
    frame.extend_from_slice(&[0; 30_000]);
    let length = (frame.len() - 4) as i32;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    for conn in &conns {
        harness.send(*conn, &frame[..10_000]);
    }
    for conn in &conns {
        harness.send(*conn, &frame[10_000..]);
    }
    for conn in &conns {
        assert_eq!(correlations(&mut harness, *conn), [1]);
    }
}

#[test]
fn stalled_frame_is_closed_when_others_wait_for_memory() {
    let mut harness = Harness::with(&[
        ("queued.max.request.bytes", "2000"),
        ("socket.request.max.bytes", "100000"),
    ]);
    let (slow, other) = (harness.connect(), harness.connect());
    let mut frame = versions(2);
    frame.resize(50_004, 0);
    frame[..4].copy_from_slice(&50_000i32.to_be_bytes());
    harness.send(slow, &frame[..10_000]);
    harness.send(other, &frame);
    assert!(harness.frames(other).is_empty());
    harness.pass_ms(limits::FRAME_STALL_MS - limits::STALL_CHECK_MS);
    assert!(!harness.closed(slow));
    harness.pass_ms(limits::STALL_CHECK_MS);
    harness.pass_ms(limits::STALL_CHECK_MS);
    assert!(harness.closed(slow));
    assert_eq!(correlations(&mut harness, other), [2]);
}

#[test]
fn closed_connection_releases_its_resources() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    harness.held = Some(Default::default());
    let conn = harness.connect();
    harness.send(
        conn,
        &(0..10)
            .flat_map(|at| produce(at, "t", 0, -1))
            .collect::<Vec<u8>>(),
    );
    harness.hang_up(conn);
    assert_eq!(harness.forgotten.len(), 10);
    assert_eq!(harness.front.context.pending.len(), 0);
    harness.release(false);
    harness.pass_ms(limits::STALL_CHECK_MS);
    assert_eq!(harness.sample("ottla_request_bytes_held"), 0);
}

#[test]
fn max_connections_is_enforced() {
    let mut harness = Harness::with(&[("max.connections", "2")]);
    let conns: Vec<_> = (0..3).map(|_| harness.connect_to(1)).collect();
    assert!(!harness.closed(conns[0]) && !harness.closed(conns[1]) && harness.closed(conns[2]));
}

#[test]
fn max_connections_can_change_at_runtime() {
    let mut harness = Harness::new();
    let first = harness.connect();
    for (most, refused) in [("1", true), ("2", false)] {
        harness.apply(MetadataRecord::Config(ConfigRecord {
            resource_type: 4,
            resource_name: "".into(),
            name: "max.connections".into(),
            value: Some(most.into()),
        }));
        let next = harness.connect_to(1);
        assert_eq!(harness.closed(next), refused, "{most}");
    }
    assert!(!harness.closed(first));
}

#[test]
fn heavy_pipelining_does_not_starve_other_connections() {
    let mut harness = Harness::new();
    let (many, one) = (harness.connect(), harness.connect());
    let bytes: Vec<u8> = (0..5_000).flat_map(versions).collect();
    harness.client(many).to_broker.extend_from_slice(&bytes);
    harness
        .client(one)
        .to_broker
        .extend_from_slice(&versions(7));
    // Both have arrived before the first turn, which ends long before the thousands are served.
    harness.one_turn();
    assert_eq!(correlations(&mut harness, one), [7]);
    assert!(correlations(&mut harness, many).len() < 5_000);
}
