//! Admin changes: the controller requests, local validation, and the responses to clients.

use ottla_controller::{ConfigChange, FeatureChange, Request, Response};
use ottla_machine::Conn;
use ottla_metadata::Resource;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode};

use super::harness::{Harness, opened, request};

use alter_configs_request as legacy;
use incremental_alter_configs_request as incremental;

/// A resource with its configs: key, operation and value.
fn wanted<'a>(
    resource_type: i8,
    name: &'a str,
    configs: &[(&'a str, i8, Option<&'a str>)],
) -> incremental::AlterConfigsResource<'a> {
    let configs = configs
        .iter()
        .map(|(name, operation, value)| incremental::AlterableConfig {
            name: (*name).into(),
            config_operation: *operation,
            value: value.map(Into::into),
        });
    incremental::AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: configs.collect(),
    }
}

fn send(
    harness: &mut Harness,
    conn: Conn,
    version: i16,
    resources: Vec<incremental::AlterConfigsResource<'_>>,
) {
    let asked = IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    };
    let key = ApiKey::IncrementalAlterConfigs;
    harness.send(conn, &request(key, version, 42, |w, v| asked.encode(w, v)));
}

/// The name, error code and message of each resource in a response.
fn told(harness: &mut Harness, conn: Conn, version: i16) -> Vec<(String, i16, Option<String>)> {
    answered!(
        harness,
        conn,
        IncrementalAlterConfigs,
        version,
        IncrementalAlterConfigsResponse,
        |it| {
            let each = it.responses.iter().map(|said| {
                let why = said.error_message.as_deref().map(str::to_owned);
                (said.resource_name.to_string(), said.error_code, why)
            });
            each.collect()
        }
    )
}

#[test]
fn configs_are_changed_by_the_controller() {
    for version in 0..=1 {
        let mut harness = Harness::new();
        let conn = harness.connect();
        let configs = [
            ("retention.ms", 0, Some("5")),
            ("segment.ms", 1, None),
            ("cleanup.policy", 2, Some("compact")),
            ("cleanup.policy.", 3, Some("delete")),
        ];
        send(
            &mut harness,
            conn,
            version,
            vec![wanted(2, "t", &configs), wanted(2, "u", &[])],
        );
        harness.controller(|request| {
            let Request::AlterConfigs {
                resources,
                validate_only: false,
            } = request
            else {
                panic!("{request:?}")
            };
            assert_eq!(resources[0].resource, Resource::topic("t"));
            assert!(!resources[0].replaces);
            let changes: Vec<ConfigChange> =
                resources[0].changes.iter().map(|it| it.1.clone()).collect();
            assert_eq!(
                changes,
                [
                    ConfigChange::Set("5".to_owned()),
                    ConfigChange::Delete,
                    ConfigChange::Append("compact".to_owned()),
                    ConfigChange::Subtract("delete".to_owned()),
                ]
            );
            let refused = Err((ErrorCode::InvalidConfig, "no".to_owned()));
            Response::AlterConfigs(vec![Ok(()), refused])
        });
        let said = told(&mut harness, conn, version);
        assert_eq!(said[0], ("t".to_owned(), 0, None));
        assert_eq!(said[1], ("u".to_owned(), 40, Some("no".to_owned())));
        assert!(
            harness
                .notes
                .iter()
                .any(|note| note.contains("of topic t changed by"))
        );
    }
}

#[test]
fn invalid_config_change_never_reaches_the_controller() {
    let mut harness = Harness::new();
    let conn = harness.connect();
    let same = || wanted(2, "same", &[("retention.ms", 0, Some("5"))]);
    let refused = vec![
        same(),
        same(),
        wanted(2, "null", &[("retention.ms", 0, None)]),
        wanted(2, "operation", &[("retention.ms", 9, Some("5"))]),
        wanted(
            2,
            "twice",
            &[("retention.ms", 0, Some("5")), ("retention.ms", 1, None)],
        ),
        wanted(4, "2", &[("log.retention.ms", 0, Some("5"))]),
        wanted(4, "x", &[("log.retention.ms", 0, Some("5"))]),
    ];
    let count = refused.len();
    send(&mut harness, conn, 1, refused);
    assert!(harness.requests.is_empty());
    let said = told(&mut harness, conn, 1);
    assert_eq!(said.len(), count);
    for (name, code, why) in said {
        assert_eq!(code, ErrorCode::InvalidRequest.code(), "{name}");
        assert!(why.is_some(), "{name}");
    }
    // A rejected resource does not affect the others.
    send(
        &mut harness,
        conn,
        1,
        vec![
            wanted(4, "2", &[]),
            wanted(4, "1", &[("log.retention.ms", 0, Some("5"))]),
        ],
    );
    harness.controller(|_| Response::AlterConfigs(vec![Ok(())]));
    let codes: Vec<i16> = told(&mut harness, conn, 1).iter().map(|it| it.1).collect();
    assert_eq!(codes, [42, 0]);
}

#[test]
fn alter_configs_replaces_all_configs() {
    for version in 0..=2 {
        let mut harness = Harness::new();
        let conn = harness.connect();
        let config = legacy::AlterableConfig {
            name: "retention.ms".into(),
            value: Some("5".into()),
        };
        let asked = AlterConfigsRequest {
            resources: vec![legacy::AlterConfigsResource {
                resource_type: 2,
                resource_name: "t".into(),
                configs: vec![config],
            }],
            validate_only: true,
        };
        harness.send(
            conn,
            &request(ApiKey::AlterConfigs, version, 42, |w, v| asked.encode(w, v)),
        );
        harness.controller(|request| {
            let Request::AlterConfigs {
                resources,
                validate_only: true,
            } = request
            else {
                panic!("{request:?}")
            };
            assert!(resources[0].replaces);
            Response::AlterConfigs(vec![Ok(())])
        });
        answered!(
            harness,
            conn,
            AlterConfigs,
            version,
            AlterConfigsResponse,
            |it| {
                assert_eq!((it.responses.len(), it.responses[0].error_code), (1, 0));
            }
        );
    }
}

#[test]
fn partitions_are_added_by_the_controller() {
    for version in 0..=3 {
        let mut harness = Harness::new();
        let conn = harness.connect();
        let topic = |name, assignments| create_partitions_request::CreatePartitionsTopic {
            name,
            count: 3,
            assignments,
        };
        let placed = create_partitions_request::CreatePartitionsAssignment {
            broker_ids: vec![1],
        };
        let asked = CreatePartitionsRequest {
            topics: vec![
                topic("t".into(), None),
                topic("u".into(), Some(vec![placed])),
            ],
            timeout_ms: 5_000,
            validate_only: false,
        };
        harness.send(
            conn,
            &request(ApiKey::CreatePartitions, version, 42, |w, v| {
                asked.encode(w, v)
            }),
        );
        harness.controller(|request| {
            let Request::CreatePartitions {
                topics,
                validate_only: false,
            } = request
            else {
                panic!("{request:?}")
            };
            assert_eq!((topics[0].count, topics[0].assignments.clone()), (3, None));
            assert_eq!(topics[1].assignments, Some(vec![vec![1]]));
            let refused = Err((ErrorCode::InvalidPartitions, "no".to_owned()));
            Response::CreatePartitions(vec![("t".to_owned(), Ok(())), ("u".to_owned(), refused)])
        });
        answered!(
            harness,
            conn,
            CreatePartitions,
            version,
            CreatePartitionsResponse,
            |it| {
                let codes: Vec<i16> = it.results.iter().map(|said| said.error_code).collect();
                assert_eq!(codes, [0, 37]);
            }
        );
    }
}

#[test]
fn feature_updates_go_to_the_controller() {
    for version in 0..=2 {
        let mut harness = Harness::new();
        let conn = harness.connect();
        let update = |feature, level| UpdateFeaturesRequest {
            feature_updates: vec![update_features_request::FeatureUpdateKey {
                feature,
                max_version_level: level,
                allow_downgrade: version == 0,
                upgrade_type: if version == 0 { 1 } else { 2 },
            }],
            ..UpdateFeaturesRequest::default()
        };
        let asked = update("eligible.leader.replicas.version".into(), 0);
        harness.send(
            conn,
            &request(ApiKey::UpdateFeatures, version, 42, |w, v| {
                asked.encode(w, v)
            }),
        );
        harness.controller(|request| {
            let Request::UpdateFeatures { updates, .. } = request else {
                panic!("{request:?}")
            };
            assert_eq!(updates[0].change, FeatureChange::SafeDowngrade);
            Response::UpdateFeatures(Ok(()))
        });
        answered!(
            harness,
            conn,
            UpdateFeatures,
            version,
            UpdateFeaturesResponse,
            |it| {
                assert_eq!(
                    (it.error_code, it.results.len()),
                    (0, usize::from(version < 2))
                );
            }
        );
    }
}

#[test]
fn elect_leaders_goes_to_the_controller() {
    for version in 0..=2 {
        let mut harness = Harness::new();
        let conn = harness.connect();
        let ask = |harness: &mut Harness, election_type| {
            let asked = ElectLeadersRequest {
                election_type,
                topic_partitions: Some(vec![elect_leaders_request::TopicPartitions {
                    topic: "t".into(),
                    partitions: vec![0, 1],
                }]),
                timeout_ms: 9,
            };
            let key = ApiKey::ElectLeaders;
            harness.send(conn, &request(key, version, 42, |w, v| asked.encode(w, v)));
        };
        let told = |harness: &mut Harness| {
            answered!(
                harness,
                conn,
                ElectLeaders,
                version,
                ElectLeadersResponse,
                |it| {
                    let topics = it.replica_election_results.iter();
                    let each = topics.flat_map(|topic| &topic.partition_result);
                    let each = each.map(|one| one.error_code);
                    (it.error_code, each.collect::<Vec<i16>>())
                }
            )
        };
        ask(&mut harness, 0);
        harness.controller(|request| {
            let Request::ElectLeaders { partitions, .. } = request else {
                panic!("{request:?}")
            };
            let named = partitions.expect("they are named").into_iter();
            let refused = (ErrorCode::ElectionNotNeeded, "idle".to_owned());
            let each = named.map(|(topic, index)| (topic, index, Err(refused.clone())));
            Response::ElectLeaders(each.collect())
        });
        let idle = ErrorCode::ElectionNotNeeded.code();
        assert_eq!(told(&mut harness), (0, vec![idle; 2]));
        ask(&mut harness, 0);
        let refused = (ErrorCode::NotController, "no".to_owned());
        harness.controller(|_| Response::Refused(refused));
        harness.pass_ms(30_000);
        let nobody = if version > 0 {
            (7, vec![7; 2])
        } else {
            (0, vec![7; 2])
        };
        assert_eq!(told(&mut harness), nobody);
        if version > 0 {
            ask(&mut harness, 7);
            assert_eq!(told(&mut harness), (42, vec![42; 2]));
        }
    }
}
