//! `producer_byte_rate` and `consumer_byte_rate`, their buckets, and muted connections.

use ottla_machine::Conn;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, Records};

use super::{EACH_CLIENT, EACH_USER, Entity, Harness, frame, limited, opened, produce};
use crate::limits;
use crate::network::quota::Payer;
use crate::request::caller::Principal;

const PRODUCED: &str = "producer_byte_rate";
const CONSUMED: &str = "consumer_byte_rate";

#[test]
fn produce_is_accepted_and_then_delays_the_next_request() {
    let mut harness = limited(EACH_CLIENT, PRODUCED, 1_000.0);
    let conn = harness.connect();
    // The burst is ten seconds' worth, and the length prefix is not charged.
    let excess = produce("a", 1, 0, 12_000).len() as i32 - 4 - 10_000;
    assert_eq!(harness.produce_delay(conn, "a", 12_000), excess);
    harness.send(conn, &produce("a", 1, 0, 1));
    harness.pass_ms(i64::from(excess) - 1);
    assert_eq!(harness.batches(), 1);
    let series = "ottla_throttle_time_milliseconds_total producer_byte_rate";
    assert_eq!(harness.sample(series), i64::from(excess));
    assert_eq!(
        harness.sample("ottla_throttled_requests_total producer_byte_rate"),
        1
    );
    harness.pass_ms(1);
    assert_eq!(harness.batches(), 2);
}

#[test]
fn pipelined_producers_that_ignore_delays_get_their_shared_quota() {
    for acks in [0, -1] {
        let mut harness = limited(EACH_USER, PRODUCED, 10_000.0);
        let size = produce("a", acks, 0, 2_000).len();
        for client_id in ["a", "b", "c"] {
            let conn = harness.connect();
            harness.send(conn, &produce(client_id, acks, 0, 2_000).repeat(600));
        }
        (0..1_000).for_each(|_| harness.pass_ms(100));
        // The burst and 100 seconds. Each connection may be one request ahead.
        let excess = (harness.batches() * (size - 4)) as i64 - 110 * 10_000;
        assert!((0..=3 * size as i64).contains(&excess), "{excess}");
    }
}

#[test]
fn buckets_are_shared_as_the_entity_says() {
    let others = [("alice", "b"), ("bob", "a"), ("alice", "a")];
    let cases: [(Entity<'_>, [bool; 3]); 5] = [
        (EACH_USER, [true, false, true]),
        (&[("user", Some("alice"))], [true, false, true]),
        (EACH_CLIENT, [false, true, true]),
        (&[("client-id", Some("a"))], [false, true, true]),
        (&[("user", None), ("client-id", None)], [false, false, true]),
    ];
    for (entity, expected) in cases {
        let mut harness = limited(entity, PRODUCED, 1_000.0);
        let first = harness.connect_as("alice");
        assert!(harness.produce_delay(first, "a", 20_000) > 0);
        let delayed = others.map(|(user, client_id)| {
            let conn = harness.connect_as(user);
            harness.produce_delay(conn, client_id, 1) > 0
        });
        assert_eq!(delayed, expected, "{entity:?}");
    }
}

#[test]
fn raising_or_removing_a_quota_ends_its_delay() {
    for (value, appended) in [(Some(1e6), 2), (None, 2), (Some(5.0), 1)] {
        let mut harness = limited(EACH_CLIENT, PRODUCED, 10.0);
        let conn = harness.connect();
        harness.send(conn, &produce("a", 0, 0, 1_000).repeat(2));
        harness.set_quota(EACH_USER, CONSUMED, Some(1.0));
        assert_eq!(harness.batches(), 1);
        harness.set_quota(EACH_CLIENT, PRODUCED, value);
        assert_eq!(harness.batches(), appended);
    }
}

#[test]
fn muted_connection_is_not_idle_and_blocks_neither_others_nor_shutdown() {
    let mut harness = Harness::with(&[
        ("connections.max.idle.ms", "5000"),
        ("queued.max.request.bytes", "20000"),
        ("quota.window.num", "2"),
    ]);
    harness.topic("t", 1);
    harness.set_quota(&[("client-id", Some("a"))], PRODUCED, Some(100.0));
    let muted = harness.connect();
    harness.send(muted, &produce("a", 0, 0, 10_000).repeat(10));
    assert_eq!(harness.sample("ottla_request_bytes_held"), 0);
    let other = harness.connect();
    assert_eq!(harness.produce_delay(other, "b", 15_000), 0);
    (0..99).for_each(|_| harness.pass_ms(1_000));
    assert_eq!((harness.closed(muted), harness.batches()), (false, 2));
    harness.pass_ms(2_000);
    assert_eq!((harness.closed(muted), harness.batches()), (false, 3));
    harness.front.stop();
    harness.turn();
    assert!(harness.front.has_no_clients());
    assert_eq!(harness.sample("ottla_muted_bytes_held"), 0);
    assert_eq!(harness.sample("ottla_muted_connections"), 0);
}

#[test]
fn muted_connections_have_a_memory_limit() {
    let mut harness = limited(EACH_USER, PRODUCED, 1.0);
    let conns = [harness.connect(), harness.connect()];
    for (conn, mib) in conns.into_iter().zip([70, 60]) {
        harness.produce_delay(conn, "a", 100);
        let bytes = vec![1; mib << 20].into();
        harness
            .client(conn)
            .want
            .take()
            .expect("a read for the close");
        harness.front.on_received(harness.now, conn, bytes);
        harness.turn();
    }
    assert_eq!(conns.map(|it| harness.closed(it)), [true, false]);
}

#[test]
fn many_client_ids_neither_reset_a_bucket_nor_stay_in_memory() {
    let mut harness = limited(&[("user", None), ("client-id", None)], PRODUCED, 1_000.0);
    let conn = harness.connect_as("alice");
    assert!(harness.produce_delay(conn, "a", 20_000) > 0);
    let (context, principal) = (&mut harness.front.context, Principal::user("eve"));
    for number in 0..limits::QUOTA_BUCKETS + 100 {
        let payer = Payer {
            principal: &principal,
            client_id: number.to_string().into(),
        };
        let key = ottla_metadata::quota::QuotaKey::ProducerByteRate;
        let (now, quotas) = (harness.now.mono, context.image.quotas());
        let account = context.usage.account(now, quotas, &payer, key);
        account.expect("a quota").charge(1_000.0);
    }
    let buckets = harness.sample("ottla_quota_buckets");
    assert_eq!(buckets, limits::QUOTA_BUCKETS as i64 + 1);
    for (user, id, is_delayed) in [
        ("alice", "a", true),
        ("eve", "x", true),
        ("bob", "x", false),
    ] {
        let conn = harness.connect_as(user);
        assert_eq!(harness.produce_delay(conn, id, 1) > 0, is_delayed, "{user}");
    }
    harness.pass_ms(200_000);
    harness.produce_delay(conn, "a", 1);
    assert_eq!(harness.sample("ottla_quota_buckets"), 1);
}

/// A consumer of both partitions, which follows the session protocol as the Java client does.
struct Consumer {
    conn: Conn,
    replica_id: i32,
    session: (i32, i32),
    offsets: [i64; 2],
    /// The offsets that the session knows.
    sent: [i64; 2],
    bytes: usize,
}

impl Consumer {
    /// Fills both partitions with records of this size.
    fn new(harness: &mut Harness, records: usize, size: usize) -> Consumer {
        let conn = harness.connect();
        for partition in 0..2 {
            harness.send(conn, &produce("p", 0, partition, size).repeat(records));
        }
        Consumer {
            conn,
            replica_id: -1,
            session: (0, 0),
            offsets: [0; 2],
            sent: [0; 2],
            bytes: 0,
        }
    }

    fn request(&self) -> Vec<u8> {
        let is_full = self.session.1 == 0;
        let changed = (0..2).filter(|at| is_full || self.sent[*at] != self.offsets[*at]);
        let partitions = changed.map(|at| FetchPartition {
            partition: at as i32,
            fetch_offset: self.offsets[at],
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        });
        let request = FetchRequest {
            replica_id: self.replica_id,
            max_bytes: 50 << 20,
            session_id: self.session.0,
            session_epoch: self.session.1,
            topics: vec![FetchTopic {
                topic: "t".into(),
                partitions: partitions.collect(),
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        frame("c", ApiKey::Fetch, 11, |w, v| request.encode(w, v))
    }

    /// Fetches once, and returns the delay.
    fn fetch(&mut self, harness: &mut Harness) -> i32 {
        harness.send(self.conn, &self.request());
        self.sent = self.offsets;
        answered!(harness, self.conn, Fetch, 11, FetchResponse, |it| {
            assert_eq!(it.error_code, 0);
            assert!(it.throttle_time_ms == 0 || it.responses.is_empty());
            self.session = (
                it.session_id,
                if it.session_id == 0 {
                    0
                } else {
                    self.session.1 + 1
                },
            );
            for partition in it.responses.iter().flat_map(|it| &it.partitions) {
                let Some(Records::Bytes(records)) = partition.records else {
                    continue;
                };
                let size = harness.logs.values().next().expect("a log").batches[0]
                    .2
                    .len();
                self.offsets[partition.partition_index as usize] += (records.len() / size) as i64;
                self.bytes += records.len();
            }
            it.throttle_time_ms
        })
    }
}

#[test]
fn throttled_consumer_gets_every_record_at_its_quota() {
    // The larger records exceed the burst.
    for (records, size) in [(100, 1_000), (5, 30_000)] {
        let mut harness = limited(EACH_CLIENT, CONSUMED, 1_000.0);
        let mut consumer = Consumer::new(&mut harness, records, size);
        let (mut waited_ms, mut fetches) = (0, 0);
        while consumer.offsets != [records as i64; 2] {
            let delay_ms = consumer.fetch(&mut harness);
            harness.pass_ms(delay_ms.into());
            waited_ms += delay_ms as usize;
            fetches += 1;
            assert!(fetches < 100, "no progress at {:?}", consumer.offsets);
        }
        // One byte takes one millisecond. The last fetch is not waited for.
        let expected = consumer.bytes - (size + 100).max(10_000);
        assert!(waited_ms.abs_diff(expected) < expected / 50, "{waited_ms}");
        let delivered: usize = harness.delivered.iter().map(|it| it.bytes).sum();
        assert_eq!(delivered, consumer.bytes);
    }
}

#[test]
fn consumers_that_share_a_quota_take_turns() {
    let mut harness = limited(EACH_CLIENT, CONSUMED, 1_000.0);
    let mut consumers = [200, 0, 0].map(|records| (Consumer::new(&mut harness, records, 1_000), 0));
    for now_ms in (0..300_000).step_by(500) {
        for (consumer, due_ms) in &mut consumers {
            while *due_ms <= now_ms {
                let delay_ms = consumer.fetch(&mut harness);
                *due_ms = now_ms + delay_ms;
            }
        }
        harness.pass_ms(500);
    }
    let bytes = consumers.map(|it| it.0.bytes);
    assert!(bytes.iter().all(|it| *it > 80_000), "{bytes:?}");
    // The burst and 300 seconds. Each connection may be one fetch ahead.
    assert!(bytes.iter().sum::<usize>() <= 340_000, "{bytes:?}");
}

#[test]
fn turns_of_many_connections_do_not_multiply_the_quota() {
    let mut harness = limited(EACH_CLIENT, CONSUMED, 1_000.0);
    let mut consumers = vec![Consumer::new(&mut harness, 200, 1_000)];
    consumers.extend((1..100).map(|_| Consumer::new(&mut harness, 0, 1_000)));
    for _ in 0..2 {
        for consumer in &mut consumers {
            consumer.fetch(&mut harness);
        }
        harness.pass_ms(15_000);
    }
    let bytes: usize = consumers.iter().map(|it| it.bytes).sum();
    assert!((500_000..650_000).contains(&bytes), "{bytes}");
}

#[test]
fn throttled_full_fetch_opens_no_session_and_is_not_charged() {
    let mut harness = limited(EACH_CLIENT, CONSUMED, 1_000.0);
    let mut first = Consumer::new(&mut harness, 20, 1_000);
    assert_eq!(first.fetch(&mut harness), 0);
    let delays = [(); 2].map(|()| {
        let mut other = Consumer::new(&mut harness, 0, 0);
        (other.fetch(&mut harness), other.session)
    });
    assert!(delays[0].0 > 0 && delays[0].1 == (0, 0) && delays[0] == delays[1]);
    assert_eq!(harness.sample("ottla_fetch_sessions"), 1);
}

#[test]
fn follower_is_exempt() {
    let mut harness = limited(EACH_CLIENT, CONSUMED, 10.0);
    harness.set_quota(EACH_USER, "request_percentage", Some(1e-6));
    let mut follower = Consumer::new(&mut harness, 20, 1_000);
    follower.replica_id = 2;
    assert_eq!([(); 3].map(|()| follower.fetch(&mut harness)), [0; 3]);
    assert_eq!(follower.offsets, [20; 2]);
}

#[test]
fn consumer_progresses_under_a_tiny_request_quota() {
    let mut harness = limited(EACH_CLIENT, "request_percentage", 1e-6);
    let mut consumer = Consumer::new(&mut harness, 1, 10);
    assert_eq!(consumer.fetch(&mut harness), 0);
    let delays = [(); 11].map(|()| {
        let delay_ms = consumer.fetch(&mut harness);
        harness.pass_ms(delay_ms.into());
        delay_ms
    });
    assert_eq!((delays[0], delays[10]), (1_000, 0));
}
