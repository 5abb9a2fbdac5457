//! `controller_mutation_rate`, directly and through a forwarding broker.

use ottla_controller::{CreatedTopic, Request, Response};
use ottla_machine::Conn;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode, Uuid, data};

use super::{CONTROLLER, EACH_CLIENT, EACH_USER, Harness, frame, limited, opened};

const MUTATIONS: &str = "controller_mutation_rate";
const THROTTLED: i16 = 89;

fn creation(version: i16, topics: &[(&str, i32)]) -> Vec<u8> {
    let topics = topics.iter().map(|(name, partitions)| CreatableTopic {
        name: (*name).into(),
        num_partitions: *partitions,
        replication_factor: 1,
        ..CreatableTopic::default()
    });
    let request = CreateTopicsRequest {
        topics: topics.collect(),
        ..CreateTopicsRequest::default()
    };
    frame("a", ApiKey::CreateTopics, version, |w, v| {
        request.encode(w, v)
    })
}

/// A controller that accepts every change, except a topic named `bad`.
fn accept(request: Request) -> Response {
    match request {
        Request::CreateTopics { topics, .. } => {
            let results = topics.into_iter().map(|it| {
                let created = CreatedTopic {
                    id: Uuid([1; 16]),
                    partitions: it.partitions,
                    replication_factor: 1,
                };
                match &*it.name {
                    "bad" => (it.name, Err((ErrorCode::InvalidConfig, String::new()))),
                    _ => (it.name, Ok(created)),
                }
            });
            Response::CreateTopics(results.collect())
        }
        Request::CreatePartitions { topics, .. } => {
            Response::CreatePartitions(topics.into_iter().map(|it| (it.name, Ok(()))).collect())
        }
        Request::DeleteTopics { topics } => Response::DeleteTopics(
            topics
                .into_iter()
                .map(|(name, id)| (name, id, Ok(())))
                .collect(),
        ),
        _ => unreachable!("these tests change only topics"),
    }
}

/// The error codes and the delay.
fn create(harness: &mut Harness, version: i16, topics: &[(&str, i32)]) -> (Vec<i16>, i32) {
    let conn = harness.connect();
    harness.send(conn, &creation(version, topics));
    harness.controller(accept);
    answered!(
        harness,
        conn,
        CreateTopics,
        version,
        CreateTopicsResponse,
        |it| {
            (
                it.topics.iter().map(|it| it.error_code).collect(),
                it.throttle_time_ms,
            )
        }
    )
}

#[test]
fn new_clients_are_rejected_and_old_ones_delayed() {
    // The burst is 11 partitions.
    let mut harness = limited(EACH_CLIENT, MUTATIONS, 1.0);
    assert_eq!(create(&mut harness, 6, &[("bad", 50)]), (vec![40], 0));
    let topics = [("a", 10), ("b", 5), ("c", 1)];
    assert_eq!(
        create(&mut harness, 6, &topics),
        (vec![0, 0, THROTTLED], 4_000)
    );
    assert_eq!(harness.sample("ottla_muted_connections"), 1);
    assert_eq!(create(&mut harness, 5, &[("c", 2)]), (vec![0], 6_000));
    harness.pass_ms(5_999);
    assert_eq!(create(&mut harness, 7, &[("d", 1)]), (vec![THROTTLED], 1));
    harness.pass_ms(1);
    assert_eq!(create(&mut harness, 7, &[("d", 1)]), (vec![0], 0));
}

#[test]
fn added_and_deleted_partitions_are_charged() {
    let mut harness = limited(EACH_CLIENT, MUTATIONS, 1.0);
    let expand = |harness: &mut Harness, version: i16| {
        let request = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic {
                name: "t".into(),
                count: 14,
                assignments: None,
            }],
            ..CreatePartitionsRequest::default()
        };
        let conn = harness.connect();
        harness.send(
            conn,
            &frame("a", ApiKey::CreatePartitions, version, |w, v| {
                request.encode(w, v)
            }),
        );
        harness.controller(accept);
        answered!(
            harness,
            conn,
            CreatePartitions,
            version,
            CreatePartitionsResponse,
            |it| (it.results[0].error_code, it.throttle_time_ms)
        )
    };
    assert_eq!(expand(&mut harness, 2), (0, 1_000));
    assert_eq!(expand(&mut harness, 3), (THROTTLED, 1_000));
    for (version, expected) in [(5, (THROTTLED, 1_000)), (4, (0, 3_000))] {
        let request = DeleteTopicsRequest {
            topic_names: vec!["t".into()],
            ..DeleteTopicsRequest::default()
        };
        let conn = harness.connect();
        harness.send(
            conn,
            &frame("a", ApiKey::DeleteTopics, version, |w, v| {
                request.encode(w, v)
            }),
        );
        if !harness.requests.is_empty() {
            harness.controller(accept);
        }
        let found = answered!(
            harness,
            conn,
            DeleteTopics,
            version,
            DeleteTopicsResponse,
            |it| (it.responses[0].error_code, it.throttle_time_ms)
        );
        assert_eq!(found, expected);
    }
}

#[test]
fn auto_creation_is_charged() {
    let mut harness = limited(EACH_CLIENT, MUTATIONS, 1.0);
    let topics = (0..20).map(|number| MetadataRequestTopic {
        name: Some(format!("new-{number}").into()),
        ..MetadataRequestTopic::default()
    });
    let request = MetadataRequest {
        topics: Some(topics.collect()),
        ..MetadataRequest::default()
    };
    let conn = harness.connect();
    harness.send(
        conn,
        &frame("a", ApiKey::Metadata, 9, |w, v| request.encode(w, v)),
    );
    let requested = &harness.requests[0].1;
    assert!(matches!(requested, Request::CreateTopics { topics, .. } if topics.len() == 12));
}

/// Creates a topic in an envelope, and returns the delay.
fn create_for(harness: &mut Harness, broker: Conn, user: &str, partitions: i32) -> i32 {
    let principal = DefaultPrincipalData {
        r#type: "User".into(),
        name: user.into(),
        token_authenticated: false,
    };
    let principal = data(|w| {
        w.i16(0);
        principal.encode(w, 0)
    });
    let (principal, inner) = (
        principal.expect("a principal"),
        creation(5, &[("a", partitions)]),
    );
    let request = EnvelopeRequest {
        request_data: inner[4..].into(),
        request_principal: Some((&*principal).into()),
        client_host_address: (&[127, 0, 0, 1]).into(),
    };
    harness.send(
        broker,
        &frame("node", ApiKey::Envelope, 0, |w, v| request.encode(w, v)),
    );
    harness.controller(accept);
    let inner = answered!(harness, broker, Envelope, 0, EnvelopeResponse, |it| it
        .response_data
        .expect("a response")
        .to_vec());
    let inner = inner.into();
    let (_, mut reader) = opened(ApiKey::CreateTopics, 5, &inner);
    let response = CreateTopicsResponse::decode(&mut reader, 5);
    response.expect("a response").throttle_time_ms
}

#[test]
fn controller_charges_the_client_and_does_not_mute_the_broker() {
    let mut harness = limited(EACH_USER, MUTATIONS, 1.0);
    harness.set_quota(EACH_USER, "request_percentage", Some(1e-6));
    let broker = harness.connect_to(CONTROLLER);
    assert_eq!(create_for(&mut harness, broker, "alice", 15), 4_000);
    assert_eq!(create_for(&mut harness, broker, "bob", 5), 0);
    assert_eq!(create_for(&mut harness, broker, "alice", 1), 5_000);
}

#[test]
fn forwarded_response_carries_the_larger_delay() {
    for (of_controller, expected) in [(300, 1_000), (7_000, 7_000)] {
        let mut harness = limited(EACH_USER, "request_percentage", 1e-6);
        harness.front.context.controller_is_elsewhere = true;
        let conn = harness.connect();
        harness.send(conn, &creation(7, &[("a", 1)]));
        let mut retry = harness.now;
        retry.mono = retry.mono.after_ms(100);
        let call = harness.front.context.forwarded.next(retry);
        let response = CreateTopicsResponse {
            throttle_time_ms: of_controller,
            ..CreateTopicsResponse::default()
        };
        let body = data(|w| response.encode(w, 7)).ok();
        (harness.front).on_forwarded(harness.now, call.expect("a forwarded request"), body);
        harness.turn();
        let delay_ms = answered!(harness, conn, CreateTopics, 7, CreateTopicsResponse, |it| {
            it.throttle_time_ms
        });
        let muted_ms = harness
            .front
            .context
            .connections
            .muted_ms(harness.now.mono, conn);
        assert_eq!((delay_ms, muted_ms), (expected, expected));
    }
}
