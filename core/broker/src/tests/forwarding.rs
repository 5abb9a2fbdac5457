//! Admin requests on a broker whose controller is another node.

use bytes::Bytes;
use ottla_channel::Versions;
use ottla_machine::Conn;
use ottla_metadata::resource_type::{BROKER, TOPIC};
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode, data};

use super::harness::{Harness, opened, request};
use crate::api::admin::forwarded;
use crate::request::forwarding::Forwarded;

use incremental_alter_configs_request as incremental;

fn broker() -> (Harness, Conn) {
    let mut harness = Harness::new();
    harness.front.context.controller_is_elsewhere = true;
    let conn = harness.connect();
    (harness, conn)
}

/// Sends a request, and returns what the broker forwards of it.
fn forward(harness: &mut Harness, conn: Conn, frame: &[u8]) -> Option<Forwarded> {
    harness.client(conn).want = None;
    let (now, front) = (harness.now, &mut harness.front);
    front.on_received(now, conn, Bytes::copy_from_slice(frame));
    front.work(now, &mut harness.fx);
    let call = front.context.forwarded.next(now)?;
    forwarded::prepare(&mut front.context, now, call)
}

/// Resource type and name, config name and value.
type Change = (i8, &'static str, &'static str, &'static str);

fn set(changes: &[Change]) -> IncrementalAlterConfigsRequest<'static> {
    let resources =
        changes.iter().map(
            |(kind, resource, name, value)| incremental::AlterConfigsResource {
                resource_type: *kind,
                resource_name: (*resource).into(),
                configs: vec![incremental::AlterableConfig {
                    name: (*name).into(),
                    config_operation: 0,
                    value: Some((*value).into()),
                }],
            },
        );
    IncrementalAlterConfigsRequest {
        resources: resources.collect(),
        validate_only: false,
    }
}

#[test]
fn only_valid_resources_are_forwarded_and_the_response_keeps_their_order() {
    let changes = [
        (TOPIC, "t", "retention.ms", "5"),
        (BROKER, "", "log.retention.ms", "abc"),
        (BROKER, "1", "log.retention.ms", "5"),
        (BROKER, "2", "log.retention.ms", "5"),
    ];
    for version in 0..=1 {
        let (mut harness, conn) = broker();
        let key = ApiKey::IncrementalAlterConfigs;
        let frame = request(key, version, 42, |w, v| set(&changes).encode(w, v));
        let sent = forward(&mut harness, conn, &frame).expect("two resources are valid");
        let valid = set(&[changes[0], changes[2]]);
        assert_eq!(Ok(&sent.body), data(|w| valid.encode(w, version)).as_ref());

        let responses = valid.resources.iter().map(|it| {
            incremental_alter_configs_response::AlterConfigsResourceResponse {
                resource_type: it.resource_type,
                resource_name: it.resource_name.clone(),
                ..Default::default()
            }
        });
        let response = IncrementalAlterConfigsResponse {
            throttle_time_ms: 0,
            responses: responses.collect(),
        };
        let body = data(|w| response.encode(w, version)).expect("a response");
        let body = forwarded::complete(&sent, body);
        harness.front.on_forwarded(harness.now, sent.call, body);
        harness.turn();
        answered!(
            harness,
            conn,
            IncrementalAlterConfigs,
            version,
            IncrementalAlterConfigsResponse,
            |it| {
                let results = it
                    .responses
                    .iter()
                    .map(|it| (&*it.resource_name, it.error_code));
                let invalid = ErrorCode::InvalidRequest.code();
                let expected = [("t", 0), ("", invalid), ("1", 0), ("2", invalid)];
                assert_eq!(results.collect::<Vec<_>>(), expected);
            }
        );
    }
}

#[test]
fn invalid_broker_config_never_reaches_the_controller() {
    for (name, value) in [
        ("log.retention.ms", "abc"),
        ("node.id", "7"),
        ("no.such.key", "1"),
    ] {
        for version in 0..=2 {
            let (mut harness, conn) = broker();
            let asked = AlterConfigsRequest {
                resources: vec![alter_configs_request::AlterConfigsResource {
                    resource_type: BROKER,
                    resource_name: "".into(),
                    configs: vec![alter_configs_request::AlterableConfig {
                        name: name.into(),
                        value: Some(value.into()),
                    }],
                }],
                validate_only: false,
            };
            let frame = request(ApiKey::AlterConfigs, version, 42, |w, v| asked.encode(w, v));
            assert!(forward(&mut harness, conn, &frame).is_none());
            harness.turn();
            answered!(
                harness,
                conn,
                AlterConfigs,
                version,
                AlterConfigsResponse,
                |it| {
                    assert_eq!(
                        it.responses[0].error_code,
                        ErrorCode::InvalidRequest.code(),
                        "{name}"
                    );
                }
            );
        }
    }
}

#[test]
fn malformed_request_is_not_forwarded() {
    let (mut harness, conn) = broker();
    let frame = request(ApiKey::CreateTopics, 7, 42, |w, _| {
        w.i16(-1);
        Ok(())
    });
    assert!(forward(&mut harness, conn, &frame).is_none());
    harness.turn();
    assert!(harness.client(conn).closed.is_some());
}

#[test]
fn forwarded_apis_are_advertised_in_the_versions_that_the_controller_has() {
    let offer = |(key, min_version, max_version): (ApiKey, i16, i16)| ApiVersion {
        api_key: key.code(),
        min_version,
        max_version,
    };
    let offers = [
        (ApiKey::AlterPartitionReassignments, 0, 0),
        (ApiKey::CreateTopics, 0, 99),
        (ApiKey::Fetch, 0, 17),
    ];
    let controller = ApiVersionsResponse {
        api_keys: offers.map(offer).into(),
        ..ApiVersionsResponse::default()
    };
    let (mut harness, conn) = broker();
    harness.front.context.controller_versions = Some(Versions::new(&controller));
    let mut advertised = |is_elsewhere| {
        harness.front.context.controller_is_elsewhere = is_elsewhere;
        let asked = ApiVersionsRequest::default();
        ask!(
            harness,
            conn,
            ApiVersions,
            0,
            asked,
            ApiVersionsResponse,
            |it| Versions::new(&it)
        )
    };
    let (narrowed, own) = (advertised(true), advertised(false));
    assert_eq!(
        narrowed.offered(ApiKey::AlterPartitionReassignments),
        Some((0, 0))
    );
    assert_eq!(
        own.offered(ApiKey::AlterPartitionReassignments),
        Some((0, 1))
    );
    assert_eq!(narrowed.offered(ApiKey::AddRaftVoter), None);
    for key in [ApiKey::CreateTopics, ApiKey::Fetch] {
        assert_eq!(narrowed.offered(key), own.offered(key));
    }
}

#[test]
fn controller_listener_describes_configs() {
    let mut harness = Harness::new();
    let conn = harness.connect_to(2);
    let asked = DescribeConfigsRequest {
        resources: vec![describe_configs_request::DescribeConfigsResource {
            resource_type: BROKER,
            resource_name: "1".into(),
            configuration_keys: Some(vec!["node.id".into()]),
        }],
        ..DescribeConfigsRequest::default()
    };
    ask!(
        harness,
        conn,
        DescribeConfigs,
        4,
        asked,
        DescribeConfigsResponse,
        |it| {
            assert_eq!(it.results[0].configs[0].value.as_deref(), Some("1"));
        }
    );
}
