//! Reassignments, log directory moves and unregistering brokers: the controller requests and the
//! responses to clients.

use ottla_controller::{Reassignment, Request, Response};
use ottla_machine::NodeId;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode};

use super::harness::{Harness, opened, request};

#[test]
fn reassignments_go_to_the_controller() {
    use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    for version in 0..=1 {
        let mut harness = Harness::new();
        let conn = harness.connect();
        let partition = |index, replicas| ReassignablePartition {
            partition_index: index,
            replicas,
        };
        let asked = AlterPartitionReassignmentsRequest {
            allow_replication_factor_change: version == 0,
            topics: vec![ReassignableTopic {
                name: "t".into(),
                partitions: vec![partition(0, Some(vec![2, 3])), partition(1, None)],
            }],
            ..AlterPartitionReassignmentsRequest::default()
        };
        let key = ApiKey::AlterPartitionReassignments;
        let bytes = request(key, version, 42, |w, v| asked.encode(w, v));
        harness.send(conn, &bytes);
        harness.controller(|request| {
            let wanted = |index, replicas| Reassignment {
                topic: "t".to_owned(),
                index,
                replicas,
            };
            let expected = Request::AlterPartitionReassignments {
                partitions: vec![wanted(0, Some(vec![2, 3])), wanted(1, None)],
                factor_may_change: version == 0,
            };
            assert_eq!(request, expected);
            let idle = (ErrorCode::NoReassignmentInProgress, "idle".to_owned());
            Response::AlterPartitionReassignments(vec![Ok(()), Err(idle)])
        });
        answered!(
            harness,
            conn,
            AlterPartitionReassignments,
            version,
            AlterPartitionReassignmentsResponse,
            |it| {
                assert_eq!((it.error_code, it.error_message), (0, None));
                assert_eq!(it.allow_replication_factor_change, version == 0);
                let each = it.responses[0].partitions.iter();
                let each = each.map(|it| (it.error_code, it.error_message.as_deref()));
                assert!(each.eq([(0, None), (85, Some("idle"))]));
            }
        );
        harness.send(conn, &bytes);
        let refused = (ErrorCode::NotController, "no".to_owned());
        harness.controller(|_| Response::Refused(refused));
        harness.pass_ms(30_000);
        answered!(
            harness,
            conn,
            AlterPartitionReassignments,
            version,
            AlterPartitionReassignmentsResponse,
            |it| assert_eq!((it.error_code, it.responses.len()), (7, 1))
        );
    }
}

#[test]
fn ongoing_reassignments_are_listed() {
    use list_partition_reassignments_request::ListPartitionReassignmentsTopics;
    let mut harness = Harness::new();
    let conn = harness.connect();
    harness.topic("still", 1);
    let topic_id = harness.topic("t", 2);
    harness.apply(MetadataRecord::PartitionChange(PartitionChangeRecord {
        topic_id,
        partition_id: 1,
        replicas: Some(vec![2, 1]),
        adding_replicas: Some(vec![2]),
        removing_replicas: Some(vec![1]),
        ..PartitionChangeRecord::default()
    }));
    let named = |name: &'static str, indexes: &[i32]| ListPartitionReassignmentsTopics {
        name: name.into(),
        partition_indexes: indexes.to_vec(),
    };
    for (topics, found) in [
        (None, true),
        (
            Some(vec![named("none", &[0]), named("t", &[0, 1, 9])]),
            true,
        ),
        (Some(vec![named("t", &[0]), named("still", &[0])]), false),
    ] {
        let asked = ListPartitionReassignmentsRequest {
            topics,
            ..ListPartitionReassignmentsRequest::default()
        };
        ask!(
            harness,
            conn,
            ListPartitionReassignments,
            0,
            asked,
            ListPartitionReassignmentsResponse,
            |it| {
                assert_eq!((it.error_code, it.topics.len()), (0, usize::from(found)));
                for topic in &it.topics {
                    let [moving] = topic.partitions.as_slice() else {
                        panic!("{topic:?}")
                    };
                    assert_eq!((&*topic.name, moving.partition_index), ("t", 1));
                    assert_eq!(moving.replicas, [2, 1]);
                    assert_eq!(moving.adding_replicas, [2]);
                    assert_eq!(moving.removing_replicas, [1]);
                }
            }
        );
    }
}

#[test]
fn unregister_broker_goes_to_the_controller() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    let unknown = (ErrorCode::BrokerIdNotRegistered, "who".to_owned());
    for (result, code) in [(Ok(()), 0), (Err(unknown), 102)] {
        let asked = UnregisterBrokerRequest { broker_id: 7 };
        let key = ApiKey::UnregisterBroker;
        harness.send(conn, &request(key, 0, 42, |w, v| asked.encode(w, v)));
        harness.controller(|request| {
            assert_eq!(request, Request::UnregisterBroker(NodeId(7)));
            Response::UnregisterBroker(result)
        });
        answered!(
            harness,
            conn,
            UnregisterBroker,
            0,
            UnregisterBrokerResponse,
            |it| assert_eq!(it.error_code, code)
        );
    }
}

#[test]
fn replicas_move_between_local_log_directories() {
    use alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
    let mut harness = Harness::new();
    let conn = harness.connect();
    harness.topic("t", 2);
    let dir = |path: &'static str, name: &'static str, partitions: &[i32]| AlterReplicaLogDir {
        path: path.into(),
        topics: vec![AlterReplicaLogDirTopic {
            name: name.into(),
            partitions: partitions.to_vec(),
        }],
    };
    for version in 1..=2 {
        let asked = AlterReplicaLogDirsRequest {
            dirs: vec![
                dir("/two", "t", &[0, 9]),
                dir("/two", "none", &[0]),
                dir("/three", "t", &[1]),
            ],
        };
        ask!(
            harness,
            conn,
            AlterReplicaLogDirs,
            version,
            asked,
            AlterReplicaLogDirsResponse,
            |it| {
                let each = it.results.iter().map(|topic| {
                    let codes = topic.partitions.iter().map(|it| it.error_code);
                    (&*topic.topic_name, codes.collect::<Vec<_>>())
                });
                let expected = [("t", vec![0, 9]), ("none", vec![9]), ("t", vec![57])];
                assert!(each.eq(expected));
            }
        );
    }
}
