//! A request about a leader that has just failed waits for the next leader.

use ottla_machine::{Conn, NodeId};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::register_broker_record::BrokerEndpoint;
use ottla_protocol::messages::{
    ApiVersionsRequest, BrokerRegistrationChangeRecord, FindCoordinatorRequest,
    FindCoordinatorResponse, MetadataRecord, MetadataRequest, MetadataResponse,
    PartitionChangeRecord, RegisterBrokerRecord,
};
use ottla_protocol::{ApiKey, Uuid};

use super::harness::{Harness, opened, request};
use crate::limits;

/// Node 2 leads `t` and the groups, and has just become unreachable.
fn lost() -> (Harness, Conn, [Uuid; 2]) {
    let mut harness = Harness::new();
    harness.apply(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
        broker_id: 2,
        end_points: vec![BrokerEndpoint {
            name: "PLAINTEXT".into(),
            host: "three.example".into(),
            port: 9092,
            security_protocol: 0,
        }],
        fenced: false,
        ..RegisterBrokerRecord::default()
    }));
    let led = ["t", "__consumer_offsets"].map(|name| harness.topic_on(&[2, 1], name, 1));
    harness.topic("own", 1);
    let conn = harness.connect();
    let now = harness.now.mono;
    let departures = &mut harness.front.context.departures;
    departures.on_fetched(now, NodeId(2), false);
    (harness, conn, led)
}

/// Node 1 leads, node 2 is fenced.
fn elect(harness: &mut Harness, led: [Uuid; 2]) {
    for topic_id in led {
        harness.apply(MetadataRecord::PartitionChange(PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            leader: 1,
            isr: Some(vec![1]),
            ..PartitionChangeRecord::default()
        }));
    }
    harness.apply(MetadataRecord::BrokerRegistrationChange(
        BrokerRegistrationChangeRecord {
            broker_id: 2,
            fenced: 1,
            ..BrokerRegistrationChangeRecord::default()
        },
    ));
    harness.turn();
}

fn ask(harness: &mut Harness, conn: Conn, topic: Option<&'static str>) {
    let topics = topic.map(|name| {
        vec![MetadataRequestTopic {
            name: Some(name.into()),
            ..MetadataRequestTopic::default()
        }]
    });
    let asked = MetadataRequest {
        topics,
        ..MetadataRequest::default()
    };
    harness.send(
        conn,
        &request(ApiKey::Metadata, 12, 1, |w, v| asked.encode(w, v)),
    );
}

/// The leader of the first topic and the brokers, or `None` if there is no response.
fn told(harness: &mut Harness, conn: Conn) -> Option<(i32, Vec<i32>)> {
    let frames = harness.frames(conn);
    let (_, mut reader) = opened(ApiKey::Metadata, 12, frames.first()?);
    let answer = MetadataResponse::decode(&mut reader, 12).expect("a response");
    let brokers = answer.brokers.iter().map(|broker| broker.node_id);
    let leader = answer.topics[0].partitions[0].leader_id;
    Some((leader, brokers.collect()))
}

#[test]
fn metadata_request_waits_for_the_next_leader() {
    for topic in [Some("t"), None] {
        let (mut harness, conn, led) = lost();
        ask(&mut harness, conn, topic);
        assert_eq!(told(&mut harness, conn), None);
        elect(&mut harness, led);
        assert_eq!(told(&mut harness, conn), Some((1, vec![1, 2])));
        harness.pass_ms(limits::FENCED_BROKER_LISTED_MS);
        ask(&mut harness, conn, topic);
        assert_eq!(told(&mut harness, conn), Some((1, vec![1])));
    }
}

#[test]
fn fenced_broker_is_not_listed_for_ottlas_client() {
    let (mut harness, conn, led) = lost();
    let hello = ApiVersionsRequest {
        client_software_name: "ottla".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    let key = ApiKey::ApiVersions;
    harness.send(conn, &request(key, 3, 1, |w, v| hello.encode(w, v)));
    assert_eq!(harness.frames(conn).len(), 1);
    elect(&mut harness, led);
    ask(&mut harness, conn, Some("t"));
    assert_eq!(told(&mut harness, conn), Some((1, vec![1])));
}

#[test]
fn find_coordinator_waits_for_the_next_coordinator() {
    for version in [3, 4] {
        let (mut harness, conn, led) = lost();
        let asked = FindCoordinatorRequest {
            key: if version == 3 { "a group" } else { "" }.into(),
            coordinator_keys: if version == 3 {
                vec![]
            } else {
                vec!["a group".into()]
            },
            ..FindCoordinatorRequest::default()
        };
        let key = ApiKey::FindCoordinator;
        harness.send(conn, &request(key, version, 1, |w, v| asked.encode(w, v)));
        assert!(harness.frames(conn).is_empty());
        elect(&mut harness, led);
        let frames = harness.frames(conn);
        let (_, mut reader) = opened(key, version, &frames[0]);
        let answer = FindCoordinatorResponse::decode(&mut reader, version).expect("a response");
        let named = answer.coordinators.first().map(|it| it.node_id);
        assert_eq!(named.unwrap_or(answer.node_id), 1);
    }
}

#[test]
fn request_waits_only_while_an_election_can_help() {
    let (mut harness, conn, _) = lost();
    ask(&mut harness, conn, Some("own"));
    assert_eq!(told(&mut harness, conn), Some((1, vec![1, 2])));

    ask(&mut harness, conn, Some("t"));
    assert_eq!(told(&mut harness, conn), None);
    harness.pass_ms(limits::ELECTION_MS);
    assert_eq!(told(&mut harness, conn), Some((2, vec![1, 2])));
    ask(&mut harness, conn, Some("t"));
    assert_eq!(told(&mut harness, conn), Some((2, vec![1, 2])));
}

#[test]
fn leader_that_responds_again_ends_the_wait() {
    let (mut harness, conn, _) = lost();
    ask(&mut harness, conn, Some("t"));
    let now = harness.now.mono;
    let departures = &mut harness.front.context.departures;
    departures.on_fetched(now, NodeId(2), true);
    harness.turn();
    assert_eq!(told(&mut harness, conn), Some((2, vec![1, 2])));
}

#[test]
fn shutdown_completes_requests_that_wait_for_an_election() {
    let (mut harness, conn, _) = lost();
    ask(&mut harness, conn, Some("t"));
    harness.front.stop();
    harness.turn();
    assert_eq!(told(&mut harness, conn), Some((2, vec![1, 2])));
}
