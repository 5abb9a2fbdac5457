//! Wire-level tests of the APIs that have no test file of their own.

use ottla_controller::{Request, Response};
use ottla_machine::Conn;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode, Uuid};

use super::harness::{Harness, opened, request};

#[test]
fn api_versions_lists_the_served_apis() {
    let mut harness = Harness::new();
    harness.front.context.quorum.kraft_version = 1;
    let conn = harness.connect();
    for version in 0..=5 {
        let named = ApiVersionsRequest {
            client_software_name: "t".into(),
            client_software_version: "1".into(),
            ..Default::default()
        };
        let asked = if version < 3 {
            ApiVersionsRequest::default()
        } else {
            named
        };
        ask!(
            harness,
            conn,
            ApiVersions,
            version,
            asked,
            ApiVersionsResponse,
            |answer| {
                assert_eq!((answer.error_code, answer.throttle_time_ms), (0, 0));
                let produce = answer
                    .api_keys
                    .iter()
                    .find(|api| api.api_key == 0)
                    .expect("Produce");
                assert_eq!(
                    (produce.min_version, produce.max_version),
                    (0, 13),
                    "librdkafka wants to see 0"
                );
                let keys: Vec<i16> = answer.api_keys.iter().map(|api| api.api_key).collect();
                assert_eq!(
                    keys,
                    [
                        0, 1, 2, 3, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23,
                        24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42,
                        43, 44, 45, 46, 47, 48, 49, 50, 51, 55, 57, 60, 61, 64, 65, 66, 68, 69, 74,
                        75, 76, 77, 78, 79, 80, 81, 83, 84, 85, 86, 87, 88, 89, 90, 91, 92
                    ]
                );
                if version >= 3 {
                    let mut levels: Vec<(String, i16, i16)> = answer
                        .finalized_features
                        .iter()
                        .map(|f| (f.name.to_string(), f.min_version_level, f.max_version_level))
                        .collect();
                    levels.sort();
                    assert_eq!(
                        levels,
                        [
                            ("kraft.version".into(), 1, 1),
                            ("metadata.version".into(), 30, 30)
                        ]
                    );
                    assert_eq!(
                        answer.finalized_features_epoch,
                        harness.front.context.image.offset.0
                    );
                    let zero = answer.supported_features.iter().any(|f| f.min_version == 0);
                    assert_eq!(
                        zero,
                        version >= 4,
                        "version 3 cannot say that level 0 is supported"
                    );
                }
            }
        );
    }
}

#[test]
fn unsupported_api_versions_request_gets_a_version_0_response() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    for version in [6i16, 9, i16::MAX] {
        let mut bytes = vec![0, 0, 0, 15, 0, 18];
        bytes.extend_from_slice(&version.to_be_bytes());
        bytes.extend_from_slice(&[0, 0, 0, 77, 0xff, 0xff, 0, 2, b'a', 2, b'1']);
        harness.send(conn, &bytes);
        let frames = harness.frames(conn);
        assert_eq!(
            *frames[0],
            [0, 0, 0, 77, 0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5]
        );
    }
    assert!(!harness.closed(conn));
}

#[test]
fn api_versions_validates_the_software_name() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    for (name, good) in [
        ("", false),
        ("no spaces", false),
        ("-a", false),
        ("a-", false),
        ("a", true),
        ("apache-kafka-java", true),
    ] {
        for (client_software_name, client_software_version) in [(name, "1"), ("a", name)] {
            let asked = ApiVersionsRequest {
                client_software_name: client_software_name.into(),
                client_software_version: client_software_version.into(),
                ..Default::default()
            };
            ask!(
                harness,
                conn,
                ApiVersions,
                4,
                asked,
                ApiVersionsResponse,
                |answer| {
                    assert_eq!(answer.error_code, if good { 0 } else { 42 }, "{name:?}");
                    assert_eq!(answer.api_keys.is_empty(), !good);
                }
            );
        }
    }
}

/// The expected values are Apache Kafka 4.4.0's responses to the same requests.
#[test]
fn api_versions_reports_a_misrouted_client() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    let here = harness.front.context.cluster_id.to_string();
    for (cluster, node, code) in [
        (None, -1, 0),
        (Some(&*here), 1, 0),
        (Some(&*here), 2, 129),
        (Some("other"), 1, 129),
        (Some(&*here), -1, 42),
        (Some("other"), -1, 42),
        (None, 1, 42),
    ] {
        let asked = ApiVersionsRequest {
            client_software_name: "a".into(),
            client_software_version: "1".into(),
            cluster_id: cluster.map(|id| id.to_owned().into()),
            node_id: node,
        };
        ask!(
            harness,
            conn,
            ApiVersions,
            5,
            asked,
            ApiVersionsResponse,
            |answer| {
                assert_eq!(answer.error_code, code, "{cluster:?} {node}");
                assert_eq!(answer.api_keys.is_empty(), code != 0);
            }
        );
    }
    assert!(!harness.closed(conn));
}

#[test]
fn find_coordinator_returns_the_error_for_each_key_type() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    for version in 0..=6 {
        for (key_type, code) in [(0, 15), (1, 15), (2, 42), (99, 42), (-1, 42)] {
            if version == 0 && key_type != 0 {
                continue;
            }
            let old = version < 4;
            let asked = FindCoordinatorRequest {
                key: if old { "some".into() } else { "".into() },
                key_type,
                coordinator_keys: if old {
                    Vec::new()
                } else {
                    vec!["some".into(), "".into()]
                },
            };
            ask!(
                harness,
                conn,
                FindCoordinator,
                version,
                asked,
                FindCoordinatorResponse,
                |answer| {
                    if old {
                        assert_eq!((answer.error_code, answer.node_id), (code, -1));
                        assert_eq!(
                            answer.error_message.is_some_and(|why| !why.is_empty()),
                            version >= 1
                        );
                    } else {
                        let said: Vec<_> = answer
                            .coordinators
                            .iter()
                            .map(|c| (&*c.key, c.error_code, c.node_id))
                            .collect();
                        assert_eq!(said, [("some", code, -1), ("", code, -1)]);
                        assert!(
                            answer
                                .coordinators
                                .iter()
                                .all(|c| c.error_message.is_some())
                        );
                    }
                }
            );
        }
    }
}

/// aiokafka and kafkajs look for the group's coordinator afterwards.
#[test]
fn add_offsets_to_txn_creates_the_offsets_topic() {
    let mut harness = Harness::new();
    harness.topic("__transaction_state", 1);
    let conn = harness.connect();
    let asked = AddOffsetsToTxnRequest {
        transactional_id: "writer".into(),
        group_id: "readers".into(),
        ..Default::default()
    };
    ask!(
        harness,
        conn,
        AddOffsetsToTxn,
        0,
        asked,
        AddOffsetsToTxnResponse,
        |answer| {
            assert_eq!(
                answer.error_code,
                ErrorCode::NotCoordinator.code(),
                "the transaction's coordinator was asked, whom nobody has elected"
            );
        }
    );
    let created = harness.requests.iter().any(|(_, request)| {
        matches!(request, Request::CreateTopics { topics, .. } if topics[0].name == "__consumer_offsets")
    });
    assert!(created);
}

fn init(harness: &mut Harness, conn: Conn, transactional_id: Option<&str>) {
    let asked = InitProducerIdRequest {
        transactional_id: transactional_id.map(Into::into),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    harness.send(
        conn,
        &request(ApiKey::InitProducerId, 4, 42, |w, v| asked.encode(w, v)),
    );
}

#[test]
fn producer_ids_come_from_leased_blocks() {
    let mut harness = Harness::new();
    let conns: Vec<_> = (0..3).map(|_| harness.connect()).collect();
    for conn in &conns {
        init(&mut harness, *conn, None);
        assert!(harness.frames(*conn).is_empty());
    }
    assert_eq!(harness.requests.len(), 1, "one lease for all");
    harness.controller(|_| Response::AllocateProducerIds(Ok(100..110)));
    for (conn, id) in conns.iter().zip(100..) {
        answered!(
            harness,
            *conn,
            InitProducerId,
            4,
            InitProducerIdResponse,
            |answer| {
                assert_eq!(
                    (answer.error_code, answer.producer_id, answer.producer_epoch),
                    (0, id, 0)
                );
            }
        );
    }
    for id in 103..110 {
        init(&mut harness, conns[0], None);
        answered!(
            harness,
            conns[0],
            InitProducerId,
            4,
            InitProducerIdResponse,
            |answer| assert_eq!(answer.producer_id, id)
        );
    }
    assert_eq!(
        harness.requests.len(),
        1,
        "the next block is leased before this one is used up"
    );
    harness.controller(|_| Response::AllocateProducerIds(Ok(500..510)));
    init(&mut harness, conns[0], None);
    answered!(
        harness,
        conns[0],
        InitProducerId,
        4,
        InitProducerIdResponse,
        |answer| assert_eq!(answer.producer_id, 500)
    );
}

#[test]
fn init_producer_id_is_retriable_without_a_block() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    init(&mut harness, conn, None);
    harness.controller(|_| {
        Response::AllocateProducerIds(Err((ErrorCode::NotController, "not here".to_owned())))
    });
    answered!(
        harness,
        conn,
        InitProducerId,
        4,
        InitProducerIdResponse,
        |answer| {
            assert_eq!(
                (answer.error_code, answer.producer_id, answer.producer_epoch),
                (14, -1, -1)
            );
        }
    );
    init(&mut harness, conn, None);
    harness.pass_ms(crate::limits::INTERNAL_TIMEOUT_MS + 1);
    answered!(
        harness,
        conn,
        InitProducerId,
        4,
        InitProducerIdResponse,
        |answer| assert_eq!(answer.error_code, 14)
    );
}

#[test]
fn transactional_init_producer_id_goes_to_the_coordinator() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    for (id, code) in [("", 42), ("tx", 16)] {
        init(&mut harness, conn, Some(id));
        if !id.is_empty() {
            harness.controller(|_| Response::AllocateProducerIds(Ok(100..110)));
        }
        answered!(
            harness,
            conn,
            InitProducerId,
            4,
            InitProducerIdResponse,
            |answer| assert_eq!((answer.error_code, answer.producer_id), (code, -1))
        );
    }
}

#[test]
fn producer_id_without_an_epoch_is_rejected() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    for (producer_id, producer_epoch) in [(5, -1), (-1, 5)] {
        let asked = InitProducerIdRequest {
            producer_id,
            producer_epoch,
            ..Default::default()
        };
        ask!(
            harness,
            conn,
            InitProducerId,
            4,
            asked,
            InitProducerIdResponse,
            |answer| assert_eq!((answer.error_code, answer.producer_id), (42, -1))
        );
    }
}

#[test]
fn invalid_consumer_heartbeats_are_rejected_before_the_coordinator_is_found() {
    type Change = fn(&mut ConsumerGroupHeartbeatRequest<'static>);
    let cases: [(Change, i16, &str); 11] = [
        (|it| it.member_id = "".into(), 42, "MemberId"),
        (|it| it.group_id = " ".into(), 42, "GroupId"),
        (|it| it.instance_id = Some("".into()), 42, "InstanceId"),
        (|it| it.rack_id = Some("".into()), 42, "RackId"),
        (|it| it.rebalance_timeout_ms = -1, 42, "RebalanceTimeoutMs"),
        (|it| it.topic_partitions = None, 42, "TopicPartitions"),
        (|it| it.subscribed_topic_names = None, 42, "SubscribedTopic"),
        (|it| it.member_epoch = -2, 42, "InstanceId"),
        (|it| it.member_epoch = -3, 42, "MemberEpoch"),
        (
            |it| it.server_assignor = Some("x".into()),
            112,
            "uniform, range",
        ),
        (|_| {}, 16, ""),
    ];
    let mut harness = Harness::new();
    harness.feature("group.version", 1);
    let conn = harness.connect();
    for (change, error, text) in cases {
        let mut asked = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 1_000,
            subscribed_topic_names: Some(Vec::new()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        change(&mut asked);
        ask!(
            harness,
            conn,
            ConsumerGroupHeartbeat,
            1,
            asked,
            ConsumerGroupHeartbeatResponse,
            |answer| {
                assert_eq!(answer.error_code, error, "{text}");
                assert!(answer.error_message.unwrap_or_default().contains(text));
            }
        );
    }
}

#[test]
fn duplicate_partition_gets_one_error() {
    let mut harness = Harness::new();
    harness.topic("t", 3);
    let conn = harness.connect();
    let topic = |indexes: &[i32]| list_offsets_request::ListOffsetsTopic {
        name: "t".into(),
        partitions: indexes
            .iter()
            .map(|index| list_offsets_request::ListOffsetsPartition {
                partition_index: *index,
                timestamp: -1,
                ..Default::default()
            })
            .collect(),
    };
    let asked = ListOffsetsRequest {
        topics: vec![topic(&[0, 1, 0]), topic(&[2, 1])],
        ..Default::default()
    };
    ask!(
        harness,
        conn,
        ListOffsets,
        9,
        asked,
        ListOffsetsResponse,
        |answer| {
            let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            let said: Vec<_> = partitions
                .map(|it| (it.partition_index, it.error_code))
                .collect();
            assert_eq!(said, [(0, 42), (1, 42), (2, 0)]);
        }
    );
}

#[test]
fn list_offsets_accepts_the_special_timestamps_of_its_version() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    for version in 1..=11 {
        for (timestamp, first) in [
            (-1, 1),
            (-2, 1),
            (5, 1),
            (-3, 7),
            (-4, 8),
            (-5, 9),
            (-6, 11),
            (-7, 99),
        ] {
            let partition = list_offsets_request::ListOffsetsPartition {
                timestamp,
                ..Default::default()
            };
            let topic = |name: &'static str| list_offsets_request::ListOffsetsTopic {
                name: name.into(),
                partitions: vec![partition.clone()],
            };
            let asked = ListOffsetsRequest {
                replica_id: -1,
                topics: vec![topic("t"), topic("nowhere")],
                ..Default::default()
            };
            ask!(
                harness,
                conn,
                ListOffsets,
                version,
                asked,
                ListOffsetsResponse,
                |answer| {
                    let said = &answer.topics[0].partitions[0];
                    let code = if version >= first { 0 } else { 35 };
                    assert_eq!(said.error_code, code, "{timestamp} in version {version}");
                    assert_eq!(answer.topics[1].partitions[0].error_code, 3);
                    assert_eq!(answer.topics[1].partitions[0].offset, -1);
                }
            );
        }
    }
}

#[test]
fn old_list_offsets_version_gets_leader_not_available() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    harness.refuses = Some(ErrorCode::OffsetNotAvailable);
    let conn = harness.connect();
    for version in 1..=11 {
        let asked = ListOffsetsRequest {
            topics: vec![list_offsets_request::ListOffsetsTopic {
                name: "t".into(),
                partitions: vec![list_offsets_request::ListOffsetsPartition {
                    timestamp: -1,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        };
        ask!(
            harness,
            conn,
            ListOffsets,
            version,
            asked,
            ListOffsetsResponse,
            |answer| {
                let code = if version < 5 { 5 } else { 78 };
                assert_eq!(answer.topics[0].partitions[0].error_code, code);
            }
        );
    }
}

#[test]
fn request_for_many_partitions_reaches_the_shard_in_slices() {
    let mut harness = Harness::new();
    harness.topic("t", 1_000);
    let conn = harness.connect();
    let of = |partition_index| list_offsets_request::ListOffsetsPartition {
        partition_index,
        timestamp: -1,
        ..Default::default()
    };
    let topic = list_offsets_request::ListOffsetsTopic {
        name: "t".into(),
        partitions: (0..1_001).map(of).collect(),
    };
    let asked = ListOffsetsRequest {
        topics: vec![topic],
        ..Default::default()
    };
    ask!(
        harness,
        conn,
        ListOffsets,
        5,
        asked,
        ListOffsetsResponse,
        |answer| {
            let said = answer.topics[0].partitions.iter().enumerate();
            assert!(
                said.clone()
                    .all(|(at, said)| said.partition_index == at as i32)
            );
            let refused: Vec<_> = said
                .filter(|(_, said)| said.error_code != 0)
                .map(|(at, _)| at)
                .collect();
            assert_eq!(refused, [1_000]);
        }
    );
}

#[test]
fn offset_for_leader_epoch_queries_the_shard() {
    let mut harness = Harness::new();
    harness.topic("t", 1);
    let conn = harness.connect();
    for version in 2..=4 {
        let partition = offset_for_leader_epoch_request::OffsetForLeaderPartition {
            leader_epoch: 3,
            ..Default::default()
        };
        let topic = |topic: &'static str| offset_for_leader_epoch_request::OffsetForLeaderTopic {
            topic: topic.into(),
            partitions: vec![partition.clone()],
        };
        let asked = OffsetForLeaderEpochRequest {
            topics: vec![topic("t"), topic("nowhere")],
            ..Default::default()
        };
        ask!(
            harness,
            conn,
            OffsetForLeaderEpoch,
            version,
            asked,
            OffsetForLeaderEpochResponse,
            |answer| {
                let (found, lost) = (
                    &answer.topics[0].partitions[0],
                    &answer.topics[1].partitions[0],
                );
                assert_eq!(
                    (found.error_code, found.leader_epoch, found.end_offset),
                    (0, 3, 0)
                );
                assert_eq!(
                    (lost.error_code, lost.leader_epoch, lost.end_offset),
                    (3, -1, -1)
                );
            }
        );
    }
}

#[test]
fn sasl_requests_get_illegal_sasl_state() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    let code = ErrorCode::IllegalSaslState.code();
    for version in 0..=1 {
        let asked = SaslHandshakeRequest {
            mechanism: "PLAIN".into(),
        };
        ask!(
            harness,
            conn,
            SaslHandshake,
            version,
            asked,
            SaslHandshakeResponse,
            |answer| assert_eq!((answer.error_code, answer.mechanisms), (code, Vec::new()))
        );
    }
    for version in 0..=2 {
        let asked = SaslAuthenticateRequest {
            auth_bytes: b"\0name\0secret".into(),
        };
        ask!(
            harness,
            conn,
            SaslAuthenticate,
            version,
            asked,
            SaslAuthenticateResponse,
            |answer| {
                assert_eq!((answer.error_code, answer.session_lifetime_ms), (code, 0));
                assert!(answer.error_message.is_some() && answer.auth_bytes.is_empty());
            }
        );
    }
    assert!(!harness.closed(conn));
}

#[test]
fn describe_cluster_on_a_client_listener_lists_only_brokers() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    for version in 0..=2 {
        ask!(
            harness,
            conn,
            DescribeCluster,
            version,
            DescribeClusterRequest::default(),
            DescribeClusterResponse,
            |answer| {
                assert_eq!(
                    (answer.error_code, answer.controller_id, &*answer.cluster_id),
                    (0, 1, "a-cluster")
                );
                assert_eq!(answer.brokers.len(), 1);
                assert_eq!(answer.cluster_authorized_operations, i32::MIN);
            }
        );
    }
    for (endpoint_type, code) in [(2, 114), (3, 115)] {
        let asked = DescribeClusterRequest {
            endpoint_type,
            ..Default::default()
        };
        ask!(
            harness,
            conn,
            DescribeCluster,
            1,
            asked,
            DescribeClusterResponse,
            |answer| assert_eq!(answer.error_code, code)
        );
    }
}

#[test]
fn describe_configs_returns_values_sources_and_synonyms() {
    let mut harness = Harness::with(&[
        ("log.retention.ms", "7000"),
        ("socket.request.max.bytes", "20000000"),
    ]);
    harness.topic("t", 1);
    harness.apply(MetadataRecord::Config(ConfigRecord {
        resource_type: 2,
        resource_name: "t".into(),
        name: "retention.ms".into(),
        value: Some("5000".into()),
    }));
    let conn = harness.connect();
    let of = |resource_type, name: &'static str, keys: Option<Vec<&'static str>>| {
        DescribeConfigsRequest {
            resources: vec![describe_configs_request::DescribeConfigsResource {
                resource_type,
                resource_name: name.into(),
                configuration_keys: keys.map(|keys| keys.into_iter().map(Into::into).collect()),
            }],
            include_synonyms: true,
            include_documentation: false,
        }
    };
    for version in 1..=4 {
        ask!(
            harness,
            conn,
            DescribeConfigs,
            version,
            of(2, "t", None),
            DescribeConfigsResponse,
            |answer| {
                let find = |name: &str| {
                    answer.results[0]
                        .configs
                        .iter()
                        .find(|config| config.name == name)
                        .expect("a key")
                };
                let set = find("retention.ms");
                assert_eq!(
                    (set.value.as_deref(), set.config_source, set.read_only),
                    (Some("5000"), 1, false)
                );
                let chain: Vec<_> = set
                    .synonyms
                    .iter()
                    .map(|s| (&*s.name, s.value.as_deref(), s.source))
                    .collect();
                assert_eq!(
                    chain[..2],
                    [
                        ("retention.ms", Some("5000"), 1),
                        ("log.retention.ms", Some("7000"), 4)
                    ]
                );
                assert_eq!(
                    (
                        find("cleanup.policy").value.as_deref(),
                        find("cleanup.policy").config_source
                    ),
                    (Some("delete"), 5)
                );
            }
        );
    }
    ask!(
        harness,
        conn,
        DescribeConfigs,
        4,
        of(2, "t", Some(vec!["segment.bytes"])),
        DescribeConfigsResponse,
        |answer| {
            assert_eq!(answer.results[0].configs.len(), 1);
        }
    );
    ask!(
        harness,
        conn,
        DescribeConfigs,
        4,
        of(4, "1", Some(vec!["socket.request.max.bytes"])),
        DescribeConfigsResponse,
        |answer| {
            let said = &answer.results[0].configs[0];
            assert_eq!(
                (said.value.as_deref(), said.config_source),
                (Some("20000000"), 4)
            );
        }
    );
    for (kind, name, code) in [
        (4, "99", 42),
        (4, "x", 42),
        (2, "nowhere", 3),
        (2, "a/../b", 17),
        (77, "", 42),
    ] {
        ask!(
            harness,
            conn,
            DescribeConfigs,
            4,
            of(kind, name, None),
            DescribeConfigsResponse,
            |answer| {
                assert_eq!(
                    (
                        answer.results[0].error_code,
                        answer.results[0].configs.len()
                    ),
                    (code, 0),
                    "{kind} {name}"
                );
            }
        );
    }
}

#[test]
fn describe_quorum_describes_only_the_metadata_partition() {
    let mut harness = Harness::new();
    harness.front.context.quorum = crate::QuorumView {
        leader_id: 1,
        leader_epoch: 3,
        high_watermark: 20,
        voters: vec![crate::QuorumReplica {
            id: 1,
            directory_id: Uuid([9; 16]),
            log_end_offset: 20,
            last_fetch_ms: 5,
            last_caught_up_ms: 5,
        }],
        observers: Vec::new(),
        kraft_version: 1,
        nodes: vec![crate::QuorumNode {
            id: 1,
            listeners: vec![("CONTROLLER".into(), "localhost".into(), 9094)],
            endpoint: None,
        }],
    };
    let conn = harness.connect();
    for version in 0..=2 {
        let topic =
            |topic_name: &'static str, partition_index| describe_quorum_request::TopicData {
                topic_name: topic_name.into(),
                partitions: vec![describe_quorum_request::PartitionData { partition_index }],
            };
        let asked = DescribeQuorumRequest {
            topics: vec![
                topic("__cluster_metadata", 0),
                topic("__cluster_metadata", 1),
                topic("t", 0),
            ],
        };
        ask!(
            harness,
            conn,
            DescribeQuorum,
            version,
            asked,
            DescribeQuorumResponse,
            |answer| {
                let said: Vec<_> = answer
                    .topics
                    .iter()
                    .map(|t| (t.partitions[0].error_code, t.partitions[0].high_watermark))
                    .collect();
                assert_eq!(said, [(0, 20), (3, 0), (3, 0)]);
                assert_eq!(
                    answer.topics[0].partitions[0].current_voters[0].log_end_offset,
                    20
                );
                assert_eq!(answer.nodes.len(), usize::from(version >= 2));
            }
        );
    }
}
