//! Full pools and limits slow clients down, and never block the requests that drain them. Clients
//! and nodes share one listener here.

use ottla_machine::{CloseMode, Conn};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, Uuid};

use super::harness::{Harness, batch, opened};
use super::produces::{fetch_at, produce_as};
use super::quotas::frame;
use super::share_fetches::{set_share_version, share_fetch};

const FOLLOWER: &str = "broker-2";
const SMALL_POOLS: [(&str, &str); 2] = [
    ("queued.max.request.bytes", "1000000"),
    ("queued.max.response.bytes", "1000000"),
];

/// The leader of `t` in a cluster of two brokers.
pub fn leader(settings: &[(&str, &str)]) -> Harness {
    let mut harness = Harness::with(settings);
    harness.apply(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
        broker_id: 2,
        log_dirs: vec![Uuid([9; 16])],
        ..RegisterBrokerRecord::default()
    }));
    harness.topic_on(&[1, 2], "t", 1);
    harness
}

fn produce(bytes: usize) -> Vec<u8> {
    produce_as(
        9,
        42,
        ("t", Uuid::ZERO),
        0,
        -1,
        Some(&batch(&vec![7; bytes])),
    )
}

fn versions(client_id: &str) -> Vec<u8> {
    frame(client_id, ApiKey::ApiVersions, 0, |w, v| {
        ApiVersionsRequest::default().encode(w, v)
    })
}

fn heartbeat() -> Vec<u8> {
    frame("a", ApiKey::Heartbeat, 4, |w, v| {
        HeartbeatRequest::default().encode(w, v)
    })
}

fn metadata() -> Vec<u8> {
    frame("a", ApiKey::Metadata, 5, |w, v| {
        MetadataRequest::default().encode(w, v)
    })
}

/// A fetch of about 100 kB. Its topic is unknown, so its response does not need the shard.
fn replica_fetch(client_id: &str, version: i16) -> Vec<u8> {
    let partition = |partition| FetchPartition {
        partition,
        ..FetchPartition::default()
    };
    let mut request = FetchRequest {
        topics: vec![FetchTopic {
            partitions: (0..3_000).map(partition).collect(),
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    match version {
        15.. => {
            request.replica_state = ReplicaState {
                replica_id: 2,
                replica_epoch: 0,
            }
        }
        _ => request.replica_id = 2,
    }
    frame(client_id, ApiKey::Fetch, version, |w, v| {
        request.encode(w, v)
    })
}

/// Extends a request with bytes that the broker ignores.
fn padded(mut request: Vec<u8>, size: usize) -> Vec<u8> {
    request.resize(size, 0);
    request[..4].copy_from_slice(&(size as i32 - 4).to_be_bytes());
    request
}

impl Harness {
    /// Sends the same bytes on each of `count` new connections.
    fn flood(&mut self, count: usize, bytes: &[u8]) -> Vec<Conn> {
        let conns: Vec<Conn> = (0..count).map(|_| self.connect()).collect();
        conns.iter().for_each(|conn| self.send(*conn, bytes));
        conns
    }

    /// The same from clients that do not read.
    fn flood_unread(&mut self, count: usize, bytes: &[u8]) -> Vec<Conn> {
        let conns = self.flood(count, &[]);
        for conn in &conns {
            self.client(*conn).stuffed = true;
            self.send(*conn, bytes);
        }
        conns
    }

    /// Whether a request on a new connection gets its response without any time passing.
    fn responds_to(&mut self, request: &[u8]) -> bool {
        let conn = self.flood(1, request)[0];
        self.frames(conn).len() == 1
    }

    fn assert_cluster_continues(&mut self) {
        assert!(self.responds_to(&versions(FOLLOWER)));
        for (client_id, version) in [
            (FOLLOWER, 17),
            ("broker-2-fetcher-0", 17),
            ("", 11),
            ("", 12),
        ] {
            assert!(self.responds_to(&replica_fetch(client_id, version)));
        }
        let markers = frame("", ApiKey::WriteTxnMarkers, 1, |w, v| {
            WriteTxnMarkersRequest::default().encode(w, v)
        });
        assert!(self.responds_to(&padded(markers, 100_000)));
        assert!(self.responds_to(&heartbeat()));
        let controller = self.connect_to(2);
        self.send(controller, &padded(versions("a"), 100_000));
        assert_eq!(self.frames(controller).len(), 1);
    }

    fn used(&self, pool: &str) -> i64 {
        self.sample(&format!("ottla_memory_pool_used_bytes {pool}"))
    }
}

#[test]
fn waiting_producers_block_neither_nodes_nor_operators() {
    let mut harness = leader(&SMALL_POOLS);
    harness.held = Some(Default::default());
    let producers = harness.flood(30, &produce(100_000));
    harness.assert_cluster_continues();
    assert!(harness.responds_to(&padded(metadata(), 100_000)));
    assert!(harness.batches() < 10);
    harness.release(false);
    assert!(producers.iter().all(|it| harness.frames(*it).len() == 1));
    assert_eq!(harness.used("produce_requests"), 0);
}

#[test]
fn stalled_frames_block_neither_nodes_nor_smaller_requests() {
    let mut harness = leader(&SMALL_POOLS);
    for size in [10_000_000, 200_000] {
        for request in [produce(1), metadata(), versions(FOLLOWER)] {
            harness.flood(10, &padded(request, size)[..20_000]);
        }
    }
    harness.assert_cluster_continues();
    assert!(harness.responds_to(&padded(metadata(), 20_000)));
    assert!(harness.responds_to(&produce(20_000)));
    assert!(harness.used("node_requests") <= 16 << 20);
}

#[test]
fn client_id_of_a_node_needs_cluster_action() {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let mut harness = leader(&[("authorizer.class.name", authorizer)]);
    harness.flood(1, &replica_fetch(FOLLOWER, 17)[..20_000]);
    assert!(harness.used("node_requests") == 0 && 0 < harness.used("client_requests"));
}

#[test]
fn written_batches_leave_the_pool_while_they_wait_for_followers() {
    let mut harness = leader(&SMALL_POOLS);
    (harness.held, harness.are_held_written) = (Some(Default::default()), true);
    let producers = harness.flood(1, &produce(100_000).repeat(20));
    assert!(harness.batches() < 10);
    (0..3).for_each(|_| harness.pass_ms(100));
    assert_eq!(harness.batches(), 20);
    harness.release(false);
    let offset = |frame| {
        let response = ProduceResponse::decode(&mut opened(ApiKey::Produce, 9, &frame).1, 9);
        response.expect("a response").responses[0].partition_responses[0].base_offset
    };
    assert!(
        harness
            .frames(producers[0])
            .into_iter()
            .map(offset)
            .eq(0..20)
    );
    assert!(2_000_000 < harness.front.context.counters.produced_bytes);
}

#[test]
fn unwritten_batches_stay_charged_after_a_timeout_or_a_close() {
    for closes in [false, true] {
        let mut harness = leader(&SMALL_POOLS);
        harness.held = Some(Default::default());
        for _ in 0..30 {
            let conn = harness.flood(1, &produce(100_000))[0];
            if closes {
                harness.hang_up(conn);
            }
            harness.pass_ms(1_000);
        }
        assert!(harness.batches() < 10);
        harness.release(false);
        harness.pass_ms(100);
        assert_eq!(harness.used("produce_requests"), 0);
    }
}

#[test]
fn frame_in_a_shared_buffer_is_copied_or_charged_for_all_of_it() {
    let mut harness = leader(&[("queued.max.request.bytes", "4000000")]);
    harness.held = Some(Default::default());
    let request = produce(20_000);
    harness.flood(1, &request.repeat(10));
    assert_eq!(
        (harness.pins[0], harness.pins[9]),
        (256 << 10, request.len())
    );
    assert!(harness.pins.iter().sum::<usize>() as i64 <= harness.used("produce_requests"));
}

#[test]
fn waiting_joins_and_fetches_leave_memory_for_the_next_ones() {
    let mut harness = leader(&SMALL_POOLS);
    harness.topic("__consumer_offsets", 1);
    harness.held = Some(Default::default());
    let join = frame("a", ApiKey::JoinGroup, 5, |w, v| {
        JoinGroupRequest::default().encode(w, v)
    });
    for request in [join, fetch_at(1, "t", 0, 60_000)] {
        harness.flood(20, &padded(request, 300_000));
    }
    assert_eq!(harness.commands, 40);
}

#[test]
fn share_fetch_of_a_closed_connection_leaves_no_lease() {
    let mut harness = Harness::new();
    set_share_version(&mut harness, 1);
    let topic_id = harness.topic("t", 1);
    let fetch = frame("a", ApiKey::ShareFetch, 1, |w, v| {
        share_fetch(topic_id, 0).encode(w, v)
    });
    let conn = harness.flood(1, &padded(fetch, 300_000))[0];
    assert!(harness.frames(conn).is_empty(), "the fetch waits");
    harness.hang_up(conn);
    assert_eq!(harness.used("client_requests"), 0);
}

#[test]
fn stalled_consumers_share_a_budget_and_give_way_to_healthy_ones() {
    let mut harness = leader(&SMALL_POOLS);
    let fetch = fetch_at(1, "t", 0, 60_000);
    let stalled = harness.flood_unread(20, &fetch);
    assert!(harness.responds_to(&produce(100_000)));
    let unsent: u64 = stalled.iter().map(|it| harness.client(*it).queued).sum();
    assert!(unsent < 1_200_000, "{unsent}");
    harness.assert_cluster_continues();
    let healthy = harness.flood(1, &fetch)[0];
    (0..3).for_each(|_| harness.pass_ms(2_000));
    assert_eq!(harness.frames(healthy).len(), 1);
    assert!(harness.closed(stalled[0]) && !harness.closed(healthy));
}

#[test]
fn responses_of_every_api_count_and_wait_without_loss() {
    let mut harness = leader(&[("queued.max.response.bytes", "20000")]);
    let slow = harness.flood_unread(10, &metadata().repeat(100));
    let unsent: u64 = slow.iter().map(|it| harness.client(*it).queued).sum();
    assert!(unsent < 20_000, "{unsent}");
    assert!(harness.responds_to(&metadata()));
    slow.iter().for_each(|it| harness.unstuff(*it));
    assert!(slow.iter().all(|it| harness.frames(*it).len() == 100));
    assert_eq!(harness.used("responses"), 0);
}

#[test]
fn draining_connection_is_closed_when_its_peer_does_not_read() {
    let mut harness = leader(&[("connections.max.idle.ms", "1000")]);
    let conn = harness.flood_unread(1, &[metadata(), vec![0xff; 4]].concat())[0];
    assert_eq!(harness.client(conn).closed, Some(CloseMode::Drained));
    harness.pass_ms(1_000);
    assert_eq!(harness.client(conn).closed, Some(CloseMode::Now));
}

#[test]
fn follower_connects_beyond_the_limits_of_a_shared_listener() {
    for limit in ["max.connections", "max.connection.creation.rate"] {
        let mut harness = leader(&[(&format!("listener.name.plaintext.{limit}"), "1")]);
        let silent = harness.flood(200, &[]);
        assert!(!harness.responds_to(&versions("a")));
        let follower = harness.flood(1, &versions(FOLLOWER))[0];
        assert_eq!(harness.frames(follower).len(), 1, "{limit}");
        harness.pass_ms(10_000);
        assert!(harness.closed(silent[199]) && !harness.closed(follower));
    }
}

#[test]
fn follower_connects_while_clients_exhaust_the_quota_of_its_user() {
    let mut harness = leader(&[]);
    harness.set_quota(&[("user", None)], "request_percentage", Some(0.001));
    harness.flood(20, &metadata());
    let state = frame("", ApiKey::ReadShareGroupState, 0, |w, v| {
        ReadShareGroupStateRequest::default().encode(w, v)
    });
    let requests = [versions(FOLLOWER), state, replica_fetch(FOLLOWER, 17)];
    let follower = harness.flood(1, &requests.concat())[0];
    assert_eq!(harness.frames(follower).len(), 3);
}

#[test]
fn slow_senders_do_not_starve_a_larger_frame() {
    let mut harness = leader(&SMALL_POOLS);
    harness.flood(12, &produce(50_000)[..20_000]);
    assert!(harness.responds_to(&produce(240_000)));
}

#[test]
fn stalled_consumers_delay_neither_new_producers_nor_group_members() {
    let mut harness = leader(&SMALL_POOLS);
    harness.flood_unread(20, &fetch_at(1, "t", 0, 60_000));
    assert!(harness.responds_to(&produce(100_000)));
    let find = frame("a", ApiKey::FindCoordinator, 4, |w, v| {
        FindCoordinatorRequest::default().encode(w, v)
    });
    let join = frame("a", ApiKey::JoinGroup, 5, |w, v| {
        JoinGroupRequest::default().encode(w, v)
    });
    assert!(harness.responds_to(&find) && harness.responds_to(&join));
}

#[test]
fn metadata_has_the_last_quarter_of_the_response_pool() {
    let mut harness = leader(&SMALL_POOLS);
    assert!(harness.responds_to(&produce(100_000)));
    harness.flood_unread(20, &fetch_at(1, "t", 0, 60_000));
    assert!(harness.responds_to(&metadata()));
}

#[test]
fn requests_behind_stalled_readers_stay_open_and_brief_ones_go_first() {
    let mut harness = leader(&[SMALL_POOLS[0], ("queued.max.response.bytes", "10")]);
    harness.flood_unread(10, &padded(metadata(), 10_000));
    let large = harness.flood(10, &padded(metadata(), 200_000));
    let brief = harness.flood(1, &metadata())[0];
    harness.pass_ms(2_000);
    assert_eq!(harness.frames(brief).len(), 1);
    (0..10).for_each(|_| harness.pass_ms(2_000));
    assert!(large.iter().all(|it| harness.frames(*it).len() == 1));
}

#[test]
fn deferred_fetches_resume_in_order() {
    let mut harness = leader(&[("queued.max.response.bytes", "10000")]);
    let [late, early] =
        [200, 100].map(|wait| harness.flood_unread(1, &fetch_at(1, "t", 0, wait))[0]);
    harness.topic("wide", 1_000);
    let all = frame("a", ApiKey::Metadata, 5, |w, v| {
        MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        }
        .encode(w, v)
    });
    let stalled = harness.flood_unread(1, &all)[0];
    (0..2).for_each(|_| harness.pass_ms(100));
    assert!(harness.responds_to(&produce(20_000)));
    harness.unstuff(stalled);
    assert!(0 < harness.client(early).queued && harness.client(late).queued == 0);
}

#[test]
fn idle_connections_leave_read_ahead_for_busy_ones() {
    let mut harness = leader(&[("queued.max.request.bytes", "8388608")]);
    harness.flood(10, &produce(20_000));
    let busy = harness.flood(1, &produce(20_000)[..10_000])[0];
    let want = harness.client(busy).want.as_ref().expect("a read");
    assert_eq!(want.most, 256 << 10);
}
