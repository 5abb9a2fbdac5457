//! A client that contacts the wrong broker learns the current leader, its epoch, and its address on
//! the client's listener.

use std::borrow::Cow;

use ottla_machine::Conn;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    FetchRequest, FetchResponse, MetadataRecord, PartitionChangeRecord, ProduceRequest,
    ProduceResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Records, Uuid};

use super::harness::{Harness, batch, opened, request};

/// The leader and epoch of each partition in a response, and the addresses.
type Pointed = (Vec<(i32, i32)>, Vec<(i32, String, i32, Option<String>)>);

/// A topic with two partitions, whose leader is node 1 in epoch 0.
const PARTITIONS: [i32; 2] = [0, 1];

fn nowhere() -> Pointed {
    (vec![(-1, -1); 2], Vec::new())
}

fn to(host: &str, port: i32) -> Pointed {
    let address = (1, host.to_owned(), port, Some("r1".to_owned()));
    (vec![(1, 0); 2], vec![address])
}

fn harness(refuses: ErrorCode) -> (Harness, Uuid) {
    let mut harness = Harness::new();
    let topic_id = harness.topic("t", 2);
    for partition_id in PARTITIONS {
        harness.apply(MetadataRecord::PartitionChange(PartitionChangeRecord {
            partition_id,
            topic_id,
            leader: 1,
            ..PartitionChangeRecord::default()
        }));
    }
    harness.refuses = Some(refuses);
    (harness, topic_id)
}

/// Identifies a topic as this version requires.
fn named(version: i16, id: Uuid) -> (Cow<'static, str>, Uuid) {
    if version >= 13 {
        ("".into(), id)
    } else {
        ("t".into(), Uuid::ZERO)
    }
}

fn produce(harness: &mut Harness, conn: Conn, version: i16, id: Uuid) -> Pointed {
    let records = batch(b"v");
    let data = |index| PartitionProduceData {
        index,
        records: Some(Records::Bytes(&records)),
    };
    let (name, topic_id) = named(version, id);
    let asked = ProduceRequest {
        acks: 1,
        timeout_ms: 1_000,
        topic_data: vec![TopicProduceData {
            name,
            topic_id,
            partition_data: PARTITIONS.map(data).into(),
        }],
        ..ProduceRequest::default()
    };
    harness.send(
        conn,
        &request(ApiKey::Produce, version, 1, |w, v| asked.encode(w, v)),
    );
    let frames = harness.frames(conn);
    let (_, mut reader) = opened(ApiKey::Produce, version, &frames[0]);
    let answer = ProduceResponse::decode(&mut reader, version).expect("a response");
    let said = answer.responses[0].partition_responses.iter();
    let leaders = said.map(|said| &said.current_leader);
    let endpoints = answer.node_endpoints.into_iter().map(|at| {
        let rack = at.rack.map(Cow::into_owned);
        (at.node_id, at.host.into_owned(), at.port, rack)
    });
    (
        leaders.map(|it| (it.leader_id, it.leader_epoch)).collect(),
        endpoints.collect(),
    )
}

fn fetch(harness: &mut Harness, conn: Conn, version: i16, id: Uuid) -> Pointed {
    let (topic, topic_id) = named(version, id);
    let wanted = |partition| FetchPartition {
        partition,
        partition_max_bytes: 1_000,
        ..FetchPartition::default()
    };
    let asked = FetchRequest {
        session_epoch: -1,
        max_bytes: 1_000,
        topics: vec![FetchTopic {
            topic,
            topic_id,
            partitions: PARTITIONS.map(wanted).into(),
        }],
        ..FetchRequest::default()
    };
    harness.send(
        conn,
        &request(ApiKey::Fetch, version, 1, |w, v| asked.encode(w, v)),
    );
    let frames = harness.frames(conn);
    let (_, mut reader) = opened(ApiKey::Fetch, version, &frames[0]);
    let answer = FetchResponse::decode(&mut reader, version).expect("a response");
    let said = answer.responses[0].partitions.iter();
    let leaders = said.map(|said| &said.current_leader);
    let endpoints = answer.node_endpoints.into_iter().map(|at| {
        let rack = at.rack.map(Cow::into_owned);
        (at.node_id, at.host.into_owned(), at.port, rack)
    });
    (
        leaders.map(|it| (it.leader_id, it.leader_epoch)).collect(),
        endpoints.collect(),
    )
}

#[test]
fn produce_error_names_the_leader_on_the_clients_listener() {
    let (mut harness, id) = harness(ErrorCode::NotLeaderOrFollower);
    for (listener, host, port) in [(0, "one.example", 9092), (1, "two.example", 19093)] {
        let conn = harness.connect_to(listener);
        for version in 3..=13 {
            let expected = if version >= 10 {
                to(host, port)
            } else {
                nowhere()
            };
            let found = produce(&mut harness, conn, version, id);
            assert_eq!(found, expected, "listener {listener} version {version}");
        }
    }
}

#[test]
fn fetch_error_names_the_leader_on_the_clients_listener() {
    for code in [ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch] {
        let (mut harness, id) = harness(code);
        for (listener, host, port) in [(0, "one.example", 9092), (1, "two.example", 19093)] {
            let conn = harness.connect_to(listener);
            for version in 4..=18 {
                let expected = if version >= 16 {
                    to(host, port)
                } else {
                    nowhere()
                };
                let found = fetch(&mut harness, conn, version, id);
                assert_eq!(found, expected, "{code} at {listener} version {version}");
            }
        }
    }
}

#[test]
fn other_errors_name_no_leader() {
    let (mut harness, id) = harness(ErrorCode::KafkaStorageError);
    let conn = harness.connect();
    assert_eq!(produce(&mut harness, conn, 13, id), nowhere());
    assert_eq!(fetch(&mut harness, conn, 18, id), nowhere());
}
