//! Wire-level tests of Metadata.

use ottla_controller::{CreatedTopic, Request, Response};
use ottla_machine::Conn;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode, Uuid};

use super::harness::{Harness, opened, request};
use crate::limits;

fn topics<'a>(names: &[&'a str]) -> Option<Vec<metadata_request::MetadataRequestTopic<'a>>> {
    let topic = |name: &&'a str| metadata_request::MetadataRequestTopic {
        name: Some((*name).into()),
        ..Default::default()
    };
    Some(names.iter().map(topic).collect())
}

#[test]
fn metadata_of_all_none_and_one() {
    let mut harness = Harness::new();
    harness.topic("t", 2);
    harness.topic("u", 1);
    let conn = harness.connect();
    for version in 0..=13 {
        let all = if version == 0 { topics(&[]) } else { None };
        ask!(
            harness,
            conn,
            Metadata,
            version,
            MetadataRequest {
                topics: all,
                ..Default::default()
            },
            MetadataResponse,
            |answer| {
                let names: Vec<_> = answer
                    .topics
                    .iter()
                    .map(|topic| topic.name.as_deref())
                    .collect();
                assert_eq!(names, [Some("t"), Some("u")], "version {version}");
            }
        );
        if version > 0 {
            let none = MetadataRequest {
                topics: topics(&[]),
                ..Default::default()
            };
            ask!(
                harness,
                conn,
                Metadata,
                version,
                none,
                MetadataResponse,
                |answer| assert!(answer.topics.is_empty())
            );
        }
        let one = MetadataRequest {
            topics: topics(&["t", "t"]),
            ..Default::default()
        };
        ask!(
            harness,
            conn,
            Metadata,
            version,
            one,
            MetadataResponse,
            |answer| {
                assert_eq!(answer.topics.len(), 1, "each once");
                let broker = &answer.brokers[0];
                assert_eq!(
                    (broker.node_id, &*broker.host, broker.port),
                    (1, "one.example", 9092)
                );
                let topic = &answer.topics[0];
                assert_eq!((topic.error_code, topic.partitions.len()), (0, 2));
                let partition = &topic.partitions[1];
                assert_eq!(
                    (
                        partition.leader_id,
                        &*partition.replica_nodes,
                        &*partition.isr_nodes
                    ),
                    (1, &[1][..], &[1][..])
                );
                if version >= 1 {
                    assert_eq!(
                        (answer.controller_id, broker.rack.as_deref()),
                        (1, Some("r1"))
                    );
                }
                if version >= 2 {
                    assert_eq!(answer.cluster_id.as_deref(), Some("a-cluster"));
                }
            }
        );
    }
}

/// Any other broker may already be down.
#[test]
fn responding_broker_is_reported_as_the_controller() {
    let mut harness = Harness::new();
    harness.apply(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
        broker_id: 0,
        end_points: vec![register_broker_record::BrokerEndpoint {
            name: "PLAINTEXT".into(),
            host: "zero.example".into(),
            port: 9092,
            security_protocol: 0,
        }],
        fenced: false,
        ..RegisterBrokerRecord::default()
    }));
    let conn = harness.connect();
    let expect = |harness: &mut Harness, controller: i32| {
        let asked = MetadataRequest::default();
        ask!(
            harness,
            conn,
            Metadata,
            12,
            asked,
            MetadataResponse,
            |answer| assert_eq!(answer.controller_id, controller)
        );
    };
    expect(&mut harness, 1);
    // It is about to stop.
    harness.apply(MetadataRecord::BrokerRegistrationChange(
        BrokerRegistrationChangeRecord {
            broker_id: 1,
            in_controlled_shutdown: 1,
            ..BrokerRegistrationChangeRecord::default()
        },
    ));
    expect(&mut harness, 0);
}

#[test]
fn hosts_are_those_of_the_requests_listener() {
    let mut harness = Harness::new();
    let conn = harness.connect_to(1);
    ask!(
        harness,
        conn,
        Metadata,
        9,
        MetadataRequest {
            topics: topics(&[]),
            ..Default::default()
        },
        MetadataResponse,
        |answer| {
            assert_eq!(
                (&*answer.brokers[0].host, answer.brokers[0].port),
                ("two.example", 19093)
            );
        }
    );
    ask!(
        harness,
        conn,
        DescribeCluster,
        0,
        DescribeClusterRequest::default(),
        DescribeClusterResponse,
        |answer| {
            assert_eq!(
                (&*answer.brokers[0].host, answer.brokers[0].port),
                ("two.example", 19093)
            );
        }
    );
}

#[test]
fn metadata_rejects_invalid_topic_names() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    for bad in [
        "a/../b",
        "",
        "..",
        ".",
        "with space",
        "na\u{ef}ve",
        &"x".repeat(250),
    ] {
        let asked = MetadataRequest {
            topics: topics(&[bad]),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        ask!(
            harness,
            conn,
            Metadata,
            9,
            asked,
            MetadataResponse,
            |answer| assert_eq!(answer.topics[0].error_code, 17, "{bad}")
        );
    }
    assert!(harness.requests.is_empty());
}

#[test]
fn metadata_by_id() {
    let mut harness = Harness::new();
    let id = harness.topic("t", 1);
    let conn = harness.connect();
    let by = |topic_id, name: Option<&'static str>| MetadataRequest {
        topics: Some(vec![metadata_request::MetadataRequestTopic {
            topic_id,
            name: name.map(Into::into),
        }]),
        ..Default::default()
    };
    let unknown = Uuid([4; 16]);
    for (topic_id, name, code, said) in [
        (id, None, 0, Some("t")),
        (id, Some("another"), 0, Some("t")),
        (unknown, None, 100, None),
        (Uuid::ZERO, None, 42, None),
    ] {
        ask!(
            harness,
            conn,
            Metadata,
            12,
            by(topic_id, name),
            MetadataResponse,
            |answer| {
                assert_eq!(
                    (
                        answer.topics[0].error_code,
                        answer.topics[0].name.as_deref()
                    ),
                    (code, said)
                );
                assert_eq!(answer.topics[0].topic_id, topic_id);
            }
        );
    }
    for version in [10, 11] {
        ask!(
            harness,
            conn,
            Metadata,
            version,
            by(id, Some("")),
            MetadataResponse,
            |answer| {
                assert_eq!(
                    (
                        answer.topics[0].error_code,
                        answer.brokers.len(),
                        answer.cluster_id.is_none()
                    ),
                    (42, 0, true)
                );
            }
        );
    }
}

/// Requests one topic's metadata, and returns its error and partition count.
fn told(harness: &mut Harness, conn: Conn, version: i16) -> (i16, usize) {
    answered!(
        harness,
        conn,
        Metadata,
        version,
        MetadataResponse,
        |answer| {
            assert_eq!(answer.topics.len(), 1);
            let topic = &answer.topics[0];
            (topic.error_code, topic.partitions.len())
        }
    )
}

fn ask_for_new(harness: &mut Harness, conn: Conn, version: i16) {
    let asked = MetadataRequest {
        topics: topics(&["new", "new"]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let bytes = request(ApiKey::Metadata, version, 42, |w, v| asked.encode(w, v));
    harness.send(conn, &bytes);
}

#[test]
fn response_waits_for_auto_created_topics() {
    for version in 0..=13 {
        let mut harness = Harness::new();
        let conns = [harness.connect(), harness.connect()];
        for conn in conns {
            ask_for_new(&mut harness, conn, version);
            assert!(harness.frames(conn).is_empty());
        }
        assert_eq!(harness.requests.len(), 1, "asked for once");
        let id = harness.topic("new", 3);
        harness.controller(|request| {
            let Request::CreateTopics { topics, .. } = request else {
                panic!("topics")
            };
            assert_eq!(topics.len(), 1);
            let created = CreatedTopic {
                id,
                partitions: 3,
                replication_factor: 1,
            };
            Response::CreateTopics(vec![("new".into(), Ok(created))])
        });
        for conn in conns {
            assert_eq!(told(&mut harness, conn, version), (0, 3));
        }
    }
}

#[test]
fn topic_that_is_not_created_in_time_is_unknown() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    ask_for_new(&mut harness, conn, 9);
    harness.pass_ms(limits::CREATION_MS);
    assert_eq!(told(&mut harness, conn, 9), (3, 0));
    ask_for_new(&mut harness, conn, 9);
    assert_eq!(harness.requests.len(), 1, "it is still being created");
    let why = "no broker is there";
    let refused = Err((ErrorCode::InvalidReplicationFactor, why.to_owned()));
    harness.controller(|_| Response::CreateTopics(vec![("new".into(), refused)]));
    assert_eq!(told(&mut harness, conn, 9), (3, 0));
    assert!(harness.notes.iter().any(|note| note.contains(why)));
    ask_for_new(&mut harness, conn, 9);
    assert_eq!(harness.requests.len(), 1, "it is asked for again");
    harness.hang_up(conn);
    harness.controller(|_| Response::CreateTopics(Vec::new()));
}

#[test]
fn no_topic_is_created_when_auto_creation_is_off() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    let asked = MetadataRequest {
        topics: topics(&["new"]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    ask!(
        harness,
        conn,
        Metadata,
        9,
        asked,
        MetadataResponse,
        |answer| assert_eq!(answer.topics[0].error_code, 3)
    );
    let internal = MetadataRequest {
        topics: topics(&["__consumer_offsets"]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    ask!(
        harness,
        conn,
        Metadata,
        9,
        internal,
        MetadataResponse,
        |answer| assert_eq!(answer.topics[0].error_code, 3)
    );
    assert!(harness.requests.is_empty());
    let mut harness = Harness::with(&[("auto.create.topics.enable", "false")]);
    let conn = harness.connect();
    let asked = MetadataRequest {
        topics: topics(&["new"]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    ask!(
        harness,
        conn,
        Metadata,
        9,
        asked,
        MetadataResponse,
        |answer| assert_eq!(answer.topics[0].error_code, 3)
    );
    assert!(harness.requests.is_empty());
}

#[test]
fn authorized_operations_are_returned_on_request() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    for (asked, operations) in [(false, i32::MIN), (true, 3576)] {
        let request = MetadataRequest {
            topics: topics(&["t"]),
            include_topic_authorized_operations: asked,
            ..Default::default()
        };
        ask!(
            harness,
            conn,
            Metadata,
            8,
            request,
            MetadataResponse,
            |answer| {
                assert_eq!(answer.topics[0].topic_authorized_operations, operations);
                assert_eq!(answer.cluster_authorized_operations, i32::MIN);
            }
        );
    }
}

/// Registers a broker with these listeners and one log directory.
fn register(harness: &mut Harness, id: i32, listeners: &[&str], dir: Uuid, fenced: bool) {
    let endpoint = |name: &&str| register_broker_record::BrokerEndpoint {
        name: (*name).to_owned().into(),
        host: "other.example".into(),
        port: 9092,
        security_protocol: 0,
    };
    harness.apply(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
        broker_id: id,
        end_points: listeners.iter().map(endpoint).collect(),
        fenced,
        log_dirs: vec![dir],
        ..RegisterBrokerRecord::default()
    }));
}

/// The error, leader and offline replicas of the first partition. Metadata and
/// DescribeTopicPartitions must agree on the last two.
fn availability(harness: &mut Harness, conn: Conn, version: i16) -> (i16, i32, Vec<i32>) {
    let all = MetadataRequest {
        topics: None,
        ..MetadataRequest::default()
    };
    let listed = ask!(
        harness,
        conn,
        Metadata,
        version,
        all,
        MetadataResponse,
        |it| it.topics[0].partitions[0].clone()
    );
    let all = DescribeTopicPartitionsRequest::default();
    let described = ask!(
        harness,
        conn,
        DescribeTopicPartitions,
        0,
        all,
        DescribeTopicPartitionsResponse,
        |it| it.topics[0].partitions[0].clone()
    );
    assert_eq!(described.leader_id, listed.leader_id);
    assert_eq!(described.offline_replicas, listed.offline_replicas);
    (listed.error_code, listed.leader_id, listed.offline_replicas)
}

#[test]
fn replicas_on_unusable_brokers_and_directories_are_offline() {
    let mut harness = Harness::new();
    let assigned = Uuid([9; 16]);
    register(&mut harness, 2, &["PLAINTEXT"], assigned, false);
    register(&mut harness, 3, &["PLAINTEXT"], assigned, true);
    register(&mut harness, 4, &["PLAINTEXT"], Uuid([4; 16]), false);
    register(&mut harness, 5, &["OTHER"], assigned, false);
    let topic_id = harness.topic_on(&[1, 2, 3, 4, 5, 6], "t", 1);
    let conn = harness.connect();
    assert_eq!(
        availability(&mut harness, conn, 13),
        (0, 1, vec![3, 4, 5, 6])
    );

    // The replica on broker 2 is lost, and the one on broker 4 has no directory yet.
    let lost = ottla_metadata::Partition::LOST;
    harness.apply(MetadataRecord::PartitionChange(PartitionChangeRecord {
        topic_id,
        partition_id: 0,
        directories: Some(vec![
            assigned,
            lost,
            assigned,
            Uuid::ONE,
            assigned,
            assigned,
        ]),
        ..PartitionChangeRecord::default()
    }));
    assert_eq!(
        availability(&mut harness, conn, 13),
        (0, 1, vec![2, 3, 5, 6])
    );
}

#[test]
fn leader_without_the_clients_listener_is_not_named() {
    let mut harness = Harness::new();
    register(&mut harness, 2, &["OTHER"], Uuid([9; 16]), false);
    harness.topic_on(&[2, 1], "t", 1);
    let (plaintext, other) = (harness.connect(), harness.connect_to(1));
    assert_eq!(availability(&mut harness, other, 13), (0, 2, vec![]));
    for (version, error) in [
        (5, ErrorCode::LeaderNotAvailable),
        (6, ErrorCode::ListenerNotFound),
    ] {
        let found = availability(&mut harness, plaintext, version);
        assert_eq!(found, (error.code(), -1, vec![2]));
    }
}
