//! Fetches and their sessions.

use bytes::Bytes;
use ottla_machine::Conn;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::{ApiKey, Records, Uuid};

use super::harness::{Harness, batch, opened, request};
use crate::limits;

mod backlogs;
mod waiting;

/// The parameters of a fetch.
#[derive(Clone)]
struct Ask {
    version: i16,
    session: (i32, i32),
    wait: i32,
    least: i32,
    most: i32,
    partition_most: i32,
    isolation: i8,
    /// The follower's id, or -1 for a consumer.
    replica: i32,
    /// Topic, its id, partition, offset.
    of: Vec<(&'static str, Uuid, i32, i64)>,
    forget: Vec<&'static str>,
}

impl Ask {
    fn of(of: &[(&'static str, i32, i64)]) -> Ask {
        Ask {
            version: 11,
            session: (0, -1),
            wait: 0,
            least: 1,
            most: 10_000_000,
            partition_most: 1_000_000,
            isolation: 0,
            replica: -1,
            of: of
                .iter()
                .map(|(topic, partition, offset)| (*topic, Uuid::ZERO, *partition, *offset))
                .collect(),
            forget: Vec::new(),
        }
    }

    fn session(id: i32, epoch: i32, of: &[(&'static str, i32, i64)]) -> Ask {
        Ask {
            session: (id, epoch),
            least: 0,
            ..Ask::of(of)
        }
    }

    fn bytes(&self) -> Vec<u8> {
        let by_id = self.version >= 13;
        request(ApiKey::Fetch, self.version, 1, |w, v| {
            let topics = self
                .of
                .iter()
                .map(|(topic, id, partition, fetch_offset)| FetchTopic {
                    topic: if by_id { "".into() } else { (*topic).into() },
                    topic_id: *id,
                    partitions: [FetchPartition {
                        partition: *partition,
                        fetch_offset: *fetch_offset,
                        partition_max_bytes: self.partition_most,
                        ..FetchPartition::default()
                    }]
                    .into(),
                });
            let forgotten = self.forget.iter().map(|topic| ForgottenTopic {
                topic: (*topic).into(),
                partitions: [0].into(),
                ..ForgottenTopic::default()
            });
            FetchRequest {
                replica_id: self.replica,
                max_wait_ms: self.wait,
                min_bytes: self.least,
                max_bytes: self.most,
                isolation_level: self.isolation,
                session_id: self.session.0,
                session_epoch: self.session.1,
                topics: topics.collect(),
                forgotten_topics_data: forgotten.collect(),
                ..FetchRequest::default()
            }
            .encode(w, v)
        })
    }
}

/// One partition of a response: topic, partition, error, high watermark and records.
type Said = (String, i32, i16, i64, Bytes);

#[derive(Debug, PartialEq)]
struct Told {
    error: i16,
    session: i32,
    said: Vec<Said>,
}

impl Told {
    fn names(&self) -> Vec<(String, usize)> {
        self.said
            .iter()
            .map(|said| (format!("{}-{}", said.0, said.1), said.4.len()))
            .collect()
    }
}

fn told(harness: &mut Harness, conn: Conn, version: i16) -> Option<Told> {
    let frames = harness.frames(conn);
    assert!(frames.len() <= 1);
    let frame = frames.first()?;
    let (_, mut reader) = opened(ApiKey::Fetch, version, frame);
    let response = FetchResponse::decode(&mut reader, version).expect("a response");
    assert_eq!(reader.left(), 0);
    let said = response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|p| {
            let records = match p.records {
                Some(Records::Bytes(bytes)) => Bytes::copy_from_slice(bytes),
                _ => Bytes::new(),
            };
            (
                topic.topic.to_string(),
                p.partition_index,
                p.error_code,
                p.high_watermark,
                records,
            )
        })
    });
    Some(Told {
        error: response.error_code,
        session: response.session_id,
        said: said.collect(),
    })
}

fn ask(harness: &mut Harness, conn: Conn, ask: &Ask) -> Told {
    harness.send(conn, &ask.bytes());
    told(harness, conn, ask.version).expect("an answer at once")
}

/// Another client produces `value`.
fn produce(harness: &mut Harness, topic: &str, partition: i32, size: usize) {
    use ottla_protocol::messages::ProduceRequest;
    use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    let records = batch(&vec![5; size]);
    let conn = harness.connect();
    let bytes = request(ApiKey::Produce, 9, 1, |w, v| {
        let partition_data = [PartitionProduceData {
            index: partition,
            records: Some(Records::Bytes(&records)),
        }];
        let topic_data = vec![TopicProduceData {
            name: topic.into(),
            partition_data: partition_data.into(),
            ..TopicProduceData::default()
        }];
        ProduceRequest {
            acks: 1,
            timeout_ms: 1_000,
            topic_data,
            ..ProduceRequest::default()
        }
        .encode(w, v)
    });
    harness.send(conn, &bytes);
    assert_eq!(harness.frames(conn).len(), 1);
    harness.hang_up(conn);
}

fn size_of(value: usize) -> usize {
    batch(&vec![5; value]).len()
}

#[test]
fn every_version_returns_the_produced_records() {
    for version in 4..=18 {
        let mut harness = Harness::new();
        let id = harness.topic("t", 1);
        produce(&mut harness, "t", 0, 10);
        let conn = harness.connect();
        let mut one = Ask {
            version,
            ..Ask::of(&[("t", 0, 0)])
        };
        one.of[0].1 = id;
        let got = ask(&mut harness, conn, &one);
        let (error, watermark, records) = (got.said[0].2, got.said[0].3, got.said[0].4.clone());
        assert_eq!(
            (error, watermark, records),
            (0, 1, batch(&[5; 10])),
            "version {version}"
        );
    }
}

#[test]
fn response_joins_the_parts_of_a_read() {
    use ottla_machine::{Offset, Part, Parts};
    use ottla_shard::{Answer, ReadAnswer, ShardReply};
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    harness.held = Some(Default::default());
    harness.send(conn, &Ask::of(&[("t", 0, 0)]).bytes());
    let Some(ShardReply::Answer(ticket, _)) =
        harness.held.take().and_then(|mut held| held.pop_front())
    else {
        panic!("a read was asked");
    };
    let records = Parts(["head", "tail"].map(|it| Part::Bytes(it.into())).into());
    let read = ReadAnswer {
        awaits_store: false,
        has_more: false,
        high_watermark: Offset(9),
        last_stable_offset: Offset(9),
        log_start_offset: Offset(0),
        erased_offset: None,
        diverging: None,
        aborted: None,
        preferred: None,
        available: 0,
        caught_up: false,
        next: Offset(9),
        records,
    };
    harness.tell(vec![ShardReply::Answer(ticket, Answer::Read(read))]);
    harness.turn();
    let got = told(&mut harness, conn, 11).expect("a response");
    assert_eq!(got.said[0].4, Bytes::from_static(b"headtail"));
}

#[test]
fn partition_errors_complete_the_fetch_immediately() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    let long = Ask {
        wait: 60_000,
        ..Ask::of(&[("t", 0, 99)])
    };
    assert_eq!(ask(&mut harness, conn, &long).said[0].2, 1);
    let got = ask(
        &mut harness,
        conn,
        &Ask {
            wait: 60_000,
            ..Ask::of(&[("nowhere", 0, 0), ("t", 7, 0)])
        },
    );
    assert_eq!(
        got.said
            .iter()
            .map(|said| (said.2, said.3))
            .collect::<Vec<_>>(),
        [(3, -1), (3, -1)]
    );
    let mut by_id = Ask {
        version: 13,
        wait: 60_000,
        ..Ask::of(&[("t", 0, 0)])
    };
    by_id.of[0].1 = Uuid([8; 16]);
    assert_eq!(ask(&mut harness, conn, &by_id).said[0].2, 100);
}

#[test]
fn only_the_first_batch_may_exceed_the_limits() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    for _ in 0..3 {
        produce(&mut harness, "t", 0, 5_000);
    }
    let conn = harness.connect();
    let one = size_of(5_000);
    for (most, partition_most, bytes) in [
        (1, 1_000_000, one),
        (1_000_000, 1, one),
        (1, 1, one),
        (1_000_000, 11_000, 2 * one),
        (1_000_000, 1_000_000, 3 * one),
    ] {
        let got = ask(
            &mut harness,
            conn,
            &Ask {
                most,
                partition_most,
                ..Ask::of(&[("t", 0, 0)])
            },
        );
        assert_eq!(got.said[0].4.len(), bytes, "{most} {partition_most}");
    }
}

#[test]
fn bytes_are_shared_among_partitions() {
    let mut harness = Harness::new();
    harness.topic("t", 3);
    (0..3).for_each(|partition| produce(&mut harness, "t", partition, 4_000));
    let conn = harness.connect();
    let one = size_of(4_000);
    let all = Ask {
        most: 5_000,
        partition_most: 5_000,
        ..Ask::of(&[("t", 0, 0), ("t", 1, 0), ("t", 2, 0)])
    };
    let got = ask(&mut harness, conn, &all);
    assert_eq!(
        got.said
            .iter()
            .map(|said| (said.1, said.4.len()))
            .collect::<Vec<_>>(),
        [(0, one), (1, 0), (2, 0)]
    );
    let more = Ask {
        most: 2 * one as i32,
        ..all
    };
    let got = ask(&mut harness, conn, &more);
    assert_eq!(
        got.said.iter().map(|said| said.4.len()).collect::<Vec<_>>(),
        [one, one, 0]
    );
}

#[test]
fn a_full_partition_does_not_starve_the_others_of_its_session() {
    let mut harness = Harness::new();
    harness.topic("t", 3);
    (0..3).for_each(|partition| produce(&mut harness, "t", partition, 4_000));
    let conn = harness.connect();
    let one = size_of(4_000);
    let mut next = Ask {
        most: 5_000,
        partition_most: 5_000,
        ..Ask::session(0, 0, &[("t", 0, 0), ("t", 1, 0), ("t", 2, 0)])
    };
    let first = ask(&mut harness, conn, &next);
    let with_data = |told: &Told| -> Vec<i32> {
        told.said
            .iter()
            .filter(|said| !said.4.is_empty())
            .map(|said| said.1)
            .collect()
    };
    assert_eq!(with_data(&first), [0]);
    // Partition 0 always has more; the client reads on from where it was.
    let mut seen = Vec::new();
    let mut offsets = [1, 0, 0];
    let mut last = 0;
    for epoch in 1..=5 {
        produce(&mut harness, "t", 0, 4_000);
        let of = [("t", last, offsets[last as usize])];
        next = Ask {
            session: (first.session, epoch),
            of: Ask::of(&of).of,
            ..next
        };
        let got = ask(&mut harness, conn, &next);
        assert_eq!(got.said.iter().map(|said| said.4.len()).sum::<usize>(), one);
        last = with_data(&got)[0];
        offsets[last as usize] += 1;
        seen.push(last);
    }
    assert!(seen[..3].contains(&1) && seen[..3].contains(&2), "{seen:?}");
}

#[test]
fn a_long_poll_is_woken_by_an_append() {
    let mut harness = Harness::new();
    harness.topic("t", 2);
    let conn = harness.connect();
    harness.send(
        conn,
        &Ask {
            wait: 30_000,
            ..Ask::of(&[("t", 0, 0), ("t", 1, 0)])
        }
        .bytes(),
    );
    assert_eq!(told(&mut harness, conn, 11), None);
    harness.reads.clear();
    produce(&mut harness, "t", 1, 10);
    let got = told(&mut harness, conn, 11).expect("woken");
    assert_eq!(
        got.said.iter().map(|said| said.2).collect::<Vec<_>>(),
        [0, 0],
        "both are answered for"
    );
    assert_eq!(
        got.names().into_iter().find(|said| said.0 == "t-1"),
        Some(("t-1".into(), size_of(10)))
    );
    assert_eq!(harness.reads.len(), 1, "only the ready one is read again");
    assert!(
        harness.logs.values().all(|log| log.watches.is_empty()),
        "no watch outlives its request"
    );
}

#[test]
fn a_long_poll_waits_for_min_bytes_over_all_partitions() {
    let mut harness = Harness::new();
    harness.topic("t", 2);
    let conn = harness.connect();
    harness.send(
        conn,
        &Ask {
            wait: 30_000,
            least: 2_500,
            ..Ask::of(&[("t", 0, 0), ("t", 1, 0)])
        }
        .bytes(),
    );
    produce(&mut harness, "t", 0, 1_000);
    assert_eq!(told(&mut harness, conn, 11), None);
    produce(&mut harness, "t", 1, 1_000);
    assert_eq!(told(&mut harness, conn, 11), None);
    produce(&mut harness, "t", 0, 1_000);
    let got = told(&mut harness, conn, 11).expect("enough");
    assert_eq!(
        got.said.iter().map(|said| said.4.len()).sum::<usize>(),
        3 * size_of(1_000)
    );
}

#[test]
fn long_poll_times_out_with_the_available_data() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    harness.send(
        conn,
        &Ask {
            wait: 500,
            least: 5_000,
            ..Ask::of(&[("t", 0, 0)])
        }
        .bytes(),
    );
    produce(&mut harness, "t", 0, 1_000);
    harness.pass_ms(499);
    assert_eq!(told(&mut harness, conn, 11), None);
    harness.pass_ms(2);
    assert_eq!(
        told(&mut harness, conn, 11).map(|got| got.names()),
        Some(vec![("t-0".into(), size_of(1_000))])
    );
}

/// One log is still opening when the wait expires. The other was found empty long before.
#[test]
fn data_that_arrives_during_a_slow_read_is_returned() {
    let mut harness = Harness::new();
    harness.topic("t", 2);
    let conn = harness.connect();
    harness.held = Some(Default::default());
    let poll = Ask {
        wait: 500,
        ..Ask::of(&[("t", 0, 0), ("t", 1, 0)])
    };
    harness.send(conn, &poll.bytes());
    let mut answers = harness.held.take().expect("two reads");
    harness.tell(answers.pop_front().into_iter().collect());
    produce(&mut harness, "t", 0, 1_000);
    harness.pass_ms(8_000);
    assert_eq!(told(&mut harness, conn, 11), None, "the other is not read");
    harness.tell(answers.into());
    harness.turn();
    let got = told(&mut harness, conn, 11).expect("its time is up");
    let names = vec![("t-0".into(), size_of(1_000)), ("t-1".into(), 0)];
    assert_eq!(got.names(), names);
}

#[test]
fn incremental_fetch_reads_only_ready_partitions() {
    let mut harness = Harness::new();
    for name in ["a", "b", "c"] {
        harness.topic(name, 1);
    }
    let conn = harness.connect();
    let first = ask(
        &mut harness,
        conn,
        &Ask::session(0, 0, &[("a", 0, 0), ("b", 0, 0), ("c", 0, 0)]),
    );
    assert!(
        first.error == 0 && first.session > 0 && first.said.len() == 3,
        "a full fetch answers for every partition"
    );
    let id = first.session;
    harness.reads.clear();
    assert_eq!(ask(&mut harness, conn, &Ask::session(id, 1, &[])).said, []);
    assert!(
        harness.reads.is_empty(),
        "nothing is ready: nothing is read"
    );
    produce(&mut harness, "b", 0, 10);
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(id, 2, &[])).names(),
        [("b-0".into(), size_of(10))]
    );
    assert_eq!(harness.reads.len(), 1);
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(id, 3, &[])).names(),
        [("b-0".into(), size_of(10))],
        "who does not read on gets it again"
    );
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(id, 4, &[("b", 0, 1)])).said,
        []
    );
    let forget = Ask {
        forget: vec!["b"],
        ..Ask::session(id, 5, &[])
    };
    assert_eq!(ask(&mut harness, conn, &forget).said, []);
    produce(&mut harness, "b", 0, 10);
    produce(&mut harness, "c", 0, 10);
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(id, 6, &[])).names(),
        [("c-0".into(), size_of(10))]
    );
    let watches: usize = harness.logs.values().map(|log| log.watches.len()).sum();
    assert!(watches <= 2, "one watch per partition of the session");
}

fn by_replica(id: i32, epoch: i32, of: &[(&'static str, i32, i64)]) -> Ask {
    Ask {
        replica: 2,
        ..Ask::session(id, epoch, of)
    }
}

#[test]
fn idle_partitions_of_a_follower_are_not_read() {
    let mut harness = Harness::with(&[("replica.lag.time.max.ms", "10000")]);
    harness.topic("t", 50);
    let conn = harness.connect();
    let all: Vec<_> = (0..50).map(|index| ("t", index, 0)).collect();
    let id = ask(&mut harness, conn, &by_replica(0, 0, &all)).session;
    produce(&mut harness, "t", 7, 10);
    harness.reads.clear();
    assert_eq!(
        ask(&mut harness, conn, &by_replica(id, 1, &[])).said.len(),
        1
    );
    ask(&mut harness, conn, &by_replica(id, 2, &[("t", 7, 1)]));
    assert_eq!(harness.reads.len(), 2);
    harness.reads.clear();
    harness.pass_ms(10_000);
    assert_eq!(ask(&mut harness, conn, &by_replica(id, 3, &[])).said, []);
    assert_eq!(harness.reads.len(), 0);
}

#[test]
fn a_large_batch_reaches_a_replica_beside_a_busy_partition() {
    let mut harness = Harness::new();
    harness.topic("t", 2);
    produce(&mut harness, "t", 1, 5_000);
    let conn = harness.connect();
    let (mut id, mut large) = (0, false);
    for epoch in 0..2 {
        produce(&mut harness, "t", 0, 10);
        let both = [("t", 0, epoch.into()), ("t", 1, 0)];
        let fetch = Ask {
            partition_most: 1_000,
            ..by_replica(id, epoch, &both[..2 - epoch as usize])
        };
        let got = ask(&mut harness, conn, &fetch);
        id = got.session;
        large |= got.said.iter().any(|said| said.4.len() > 5_000);
    }
    assert!(large);
}

#[test]
fn after_an_election_replicas_wait_only_briefly() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    let waiting = Ask {
        wait: 500,
        least: 1,
        ..by_replica(0, 0, &[("t", 0, 0)])
    };
    let is_answered_soon = |harness: &mut Harness, tells| {
        harness.send(conn, &waiting.bytes());
        harness.tell(tells);
        harness.pass_ms(limits::BRIEF_WAIT_MS);
        told(harness, conn, waiting.version).is_some()
    };
    assert!(is_answered_soon(
        &mut harness,
        vec![ottla_shard::ShardReply::Elected]
    ));
    assert!(is_answered_soon(&mut harness, vec![]));
    harness.pass_ms(limits::AFTER_ELECTION_MS);
    assert!(!is_answered_soon(&mut harness, vec![]));
}

#[test]
fn follower_sessions_evict_consumer_sessions_but_not_vice_versa() {
    let mut harness = Harness::with(&[("max.incremental.fetch.session.cache.slots", "1")]);
    harness.topic("t", 2);
    let conn = harness.connect();
    let consumer = Ask::session(0, 0, &[("t", 0, 0), ("t", 1, 0)]);
    assert_ne!(ask(&mut harness, conn, &consumer).session, 0);
    let id = ask(&mut harness, conn, &by_replica(0, 0, &[("t", 0, 0)])).session;
    harness.pass_ms(limits::SESSION_IDLE_MS + 1);
    assert_eq!(ask(&mut harness, conn, &by_replica(id, 1, &[])).error, 0);
    assert_eq!(ask(&mut harness, conn, &consumer).session, 0);
}

#[test]
fn wrong_session_epoch_is_rejected() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    let id = ask(&mut harness, conn, &Ask::session(0, 0, &[("t", 0, 0)])).session;
    for (session, code) in [
        ((id, 9), 71),
        ((id % 0x7fff_ffff + 1, 1), 70),
        ((0, 1), 70),
        ((77, 1), 70),
    ] {
        let got = ask(
            &mut harness,
            conn,
            &Ask {
                session,
                ..Ask::of(&[])
            },
        );
        assert_eq!(
            got,
            Told {
                error: code,
                session: 0,
                said: Vec::new()
            },
            "{session:?}"
        );
    }
    let by_id = Ask {
        version: 13,
        session: (id, 1),
        ..Ask::of(&[])
    };
    assert_eq!(
        ask(&mut harness, conn, &by_id).error,
        106,
        "names and ids do not mix"
    );
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(id, 1, &[])).error,
        0,
        "it goes on all the same"
    );
    let emptied = Ask {
        forget: vec!["t"],
        ..Ask::session(id, 2, &[])
    };
    assert_eq!(
        ask(&mut harness, conn, &emptied),
        Told {
            error: 0,
            session: 0,
            said: Vec::new()
        }
    );
    assert_eq!(ask(&mut harness, conn, &Ask::session(id, 3, &[])).error, 70);
}

#[test]
fn a_session_is_renewed_and_closed() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    let id = ask(&mut harness, conn, &Ask::session(0, 0, &[("t", 0, 0)])).session;
    let renewed = ask(&mut harness, conn, &Ask::session(id, 0, &[("t", 0, 0)])).session;
    assert!(renewed != 0 && renewed != id);
    assert_eq!(ask(&mut harness, conn, &Ask::session(id, 1, &[])).error, 70);
    assert_eq!(
        ask(
            &mut harness,
            conn,
            &Ask::session(renewed, -1, &[("t", 0, 0)])
        )
        .session,
        0
    );
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(renewed, 1, &[])).error,
        70
    );
    assert_eq!(harness.front.context.sessions.counts().0, 0);
    assert!(harness.logs.values().all(|log| log.watches.is_empty()));
}

#[test]
fn larger_session_evicts_a_smaller_one() {
    let mut harness = Harness::with(&[("max.incremental.fetch.session.cache.slots", "2")]);
    harness.topic("t", 3);
    let conn = harness.connect();
    let small = [("t", 0, 0)];
    let large = [("t", 0, 0), ("t", 1, 0)];
    let first = ask(&mut harness, conn, &Ask::session(0, 0, &small)).session;
    let second = ask(&mut harness, conn, &Ask::session(0, 0, &large)).session;
    assert!(first > 0 && second > 0);
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(0, 0, &large)).session,
        0,
        "no place, and the others are young"
    );
    harness.pass_ms(limits::SESSION_IDLE_MS);
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(first, 1, &[])).error,
        0
    );
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(second, 1, &[])).error,
        0
    );
    harness.pass_ms(1);
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(0, 0, &small)).session,
        0,
        "nobody is idle or smaller"
    );
    assert!(
        ask(&mut harness, conn, &Ask::session(0, 0, &large)).session > 0,
        "a smaller one gives way"
    );
    assert_eq!(
        ask(&mut harness, conn, &Ask::session(first, 2, &[])).error,
        70
    );
    harness.pass_ms(limits::SESSION_IDLE_MS + 1);
    assert!(
        ask(&mut harness, conn, &Ask::session(0, 0, &small)).session > 0,
        "an idle one gives way"
    );
    assert_eq!(harness.front.context.sessions.counts().0, 2);
}

#[test]
fn partition_error_is_repeated_until_it_clears() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    let id = ask(
        &mut harness,
        conn,
        &Ask::session(0, 0, &[("t", 0, 0), ("later", 0, 0)]),
    )
    .session;
    for epoch in 1..3 {
        let got = ask(&mut harness, conn, &Ask::session(id, epoch, &[]));
        assert_eq!(
            got.said
                .iter()
                .map(|said| (said.0.as_str(), said.2))
                .collect::<Vec<_>>(),
            [("later", 3)]
        );
    }
    harness.topic("later", 1);
    let got = ask(&mut harness, conn, &Ask::session(id, 3, &[]));
    assert_eq!(
        got.said
            .iter()
            .map(|said| (said.0.as_str(), said.2))
            .collect::<Vec<_>>(),
        [("later", 0)]
    );
    assert_eq!(ask(&mut harness, conn, &Ask::session(id, 4, &[])).said, []);
}

#[test]
fn connection_closed_during_a_fetch_leaves_no_watch() {
    let mut harness = Harness::new();
    harness.topic("t", 2);
    let conn = harness.connect();
    harness.send(
        conn,
        &Ask {
            wait: 30_000,
            ..Ask::session(0, 0, &[("t", 0, 0), ("t", 1, 0)])
        }
        .bytes(),
    );
    harness.send(
        conn,
        &Ask {
            wait: 30_000,
            least: 1,
            ..Ask::session(0, 0, &[("t", 0, 0), ("t", 1, 0)])
        }
        .bytes(),
    );
    assert!(harness.logs.values().any(|log| !log.watches.is_empty()));
    harness.hang_up(conn);
    assert!(harness.logs.values().all(|log| log.watches.len() <= 1));
    let watched: usize = harness.logs.values().map(|log| log.watches.len()).sum();
    assert_eq!(
        watched,
        harness.front.context.sessions.counts().1,
        "a watch for each partition of a session that lives"
    );
}

#[test]
fn thousands_of_partitions_are_read_in_slices() {
    let mut harness = Harness::new();
    harness.topic("t", 1_000);
    let conn = harness.connect();
    let of: Vec<_> = (0..1_000).map(|partition| ("t", partition, 0)).collect();
    let first = ask(&mut harness, conn, &Ask::session(0, 0, &of));
    assert_eq!(first.said.len(), 1_000);
    assert_eq!(harness.reads.len(), 1_000);
    harness.reads.clear();
    produce(&mut harness, "t", 777, 10);
    let got = ask(&mut harness, conn, &Ask::session(first.session, 1, &[]));
    assert_eq!(got.names(), [("t-777".into(), size_of(10))]);
    assert_eq!(harness.reads.len(), 1, "O(changed)");
}

#[test]
fn order_of_read_results_does_not_change_the_response() {
    let mut harness = Harness::new();
    harness.topic("t", 4);
    (0..4).for_each(|partition| produce(&mut harness, "t", partition, 100));
    let conn = harness.connect();
    harness.held = Some(Default::default());
    harness.send(
        conn,
        &Ask::of(&[("t", 0, 0), ("t", 1, 0), ("t", 2, 0), ("t", 3, 0)]).bytes(),
    );
    assert_eq!(told(&mut harness, conn, 11), None);
    harness.release(true);
    let got = told(&mut harness, conn, 11).expect("a response");
    assert_eq!(
        got.names(),
        (0..4)
            .map(|at| (format!("t-{at}"), size_of(100)))
            .collect::<Vec<_>>()
    );
}

#[test]
fn fetch_without_partitions_completes_immediately() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    let got = ask(
        &mut harness,
        conn,
        &Ask {
            wait: 60_000,
            ..Ask::of(&[])
        },
    );
    assert_eq!(
        got,
        Told {
            error: 0,
            session: 0,
            said: Vec::new()
        }
    );
}
