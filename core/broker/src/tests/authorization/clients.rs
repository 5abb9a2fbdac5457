//! Clients that claim more than they may: replica ids, transactions, other principals' fetch
//! sessions, auto-creation and listings.

use std::sync::Arc;

use bytes::Bytes;
use ottla_controller::{CreatedTopic, Request, Response};
use ottla_machine::{Conn, Part};
use ottla_metadata::acl::Operation::*;
use ottla_metadata::acl::ResourceType::{Cluster, Group, Topic, TransactionalId};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode, Records, data};
use ottla_record::{Builder, BuilderSettings};
use ottla_shard::{Answer, ShardReply};

use super::*;
use crate::api::{self, ApiOutcome};
use crate::network::connection::Reply;
use crate::request::caller::{Caller, Principal, Proof};
use crate::request::pending_request::{ApiCall, ReplyTarget};
use crate::tests::harness::{batch, opened, request};

fn broker(acls: &[Acl]) -> (Harness, Conn) {
    let mut harness = secured(&[]);
    harness.topic("t", 1);
    harness.topic("secret", 1);
    harness.set_acls(acls);
    let conn = harness.connect();
    (harness, conn)
}

fn fetch(session_id: i32, session_epoch: i32) -> FetchRequest<'static> {
    let topic = message!(fetch_request::FetchTopic {
        topic: "t".into(),
        partitions: [message!(fetch_request::FetchPartition {
            partition_max_bytes: 1000
        })]
        .into(),
    });
    let topics = if session_epoch <= 0 {
        vec![topic]
    } else {
        Vec::new()
    };
    message!(FetchRequest {
        session_id: session_id,
        session_epoch: session_epoch,
        topics: topics
    })
}

/// The session id, and the error and the number of record bytes of each partition.
fn fetched(harness: &mut Harness, conn: Conn) -> (i32, Vec<(i16, usize)>) {
    answered!(harness, conn, Fetch, 12, FetchResponse, |it| {
        let partitions = it.responses.iter().flat_map(|it| &it.partitions);
        let results = partitions.map(|it| (it.error_code, it.records.map_or(0, |it| it.len())));
        (it.session_id, results.collect())
    })
}

fn send_fetch(harness: &mut Harness, conn: Conn, fetch: &FetchRequest<'_>) {
    harness.send(
        conn,
        &request(ApiKey::Fetch, 12, 42, |w, v| fetch.encode(w, v)),
    );
}

fn produce(harness: &mut Harness, id: Option<&str>, records: &[u8]) -> i16 {
    let partition = message!(produce_request::PartitionProduceData {
        records: Some(Records::Bytes(records))
    });
    let topic = message!(produce_request::TopicProduceData {
        name: "t".into(),
        partition_data: [partition].into()
    });
    let produce = message!(ProduceRequest {
        acks: 1,
        transactional_id: id.map(Into::into),
        topic_data: vec![topic]
    });
    let conn = harness.connect();
    ask!(harness, conn, Produce, 9, produce, ProduceResponse, |it| {
        it.responses[0].partition_responses[0].error_code
    })
}

/// CVE-2018-1288.
#[test]
fn fetch_with_a_replica_id_needs_cluster_action() {
    let cases = [
        (allow(All, Topic), TOPIC_DENIED),
        (allow(ClusterAction, Cluster), 0),
    ];
    for (acl, expected) in cases {
        let (mut harness, conn) = broker(&[acl]);
        send_fetch(
            &mut harness,
            conn,
            &FetchRequest {
                replica_id: 2,
                ..fetch(0, 0)
            },
        );
        assert_eq!(fetched(&mut harness, conn).1, [(expected, 0)]);
        let context = &harness.front.context;
        let connection = context.connections.get(conn).expect("it is open");
        assert_eq!(connection.peer().broker().is_some(), expected == 0);
        assert_eq!(context.sessions.counts().0, usize::from(expected == 0));
    }
}

/// CVE-2018-17196.
#[test]
fn transactional_batch_needs_write_on_its_transactional_id() {
    let mut builder = Builder::new(message!(BuilderSettings {
        transactional: true,
        producer_id: 7,
        producer_epoch: 0,
        base_sequence: 0
    }));
    builder.append(0, None, Some(b"value"), &[]);
    let transactional = builder.finish();
    let (mut harness, _) = broker(&[allow(Write, Topic), allow(Write, TransactionalId)]);
    assert_eq!(
        produce(&mut harness, None, &transactional),
        TRANSACTION_DENIED
    );
    assert_eq!(
        produce(&mut harness, Some("other"), &transactional),
        TRANSACTION_DENIED
    );
    assert_eq!(harness.commands, 0);
    assert_eq!(produce(&mut harness, Some("x"), &transactional), 0);
    assert_eq!(produce(&mut harness, Some("other"), &batch(b"plain")), 0);
}

#[test]
fn idempotent_producer_needs_idempotent_write_or_write_on_some_topic() {
    for (acl, passes) in [
        (allow(Read, Topic), false),
        (allow(Write, Topic), true),
        (allow(IdempotentWrite, Cluster), true),
    ] {
        let (mut harness, conn) = broker(&[acl]);
        let init = message!(InitProducerIdRequest {
            transactional_id: None
        });
        harness.send(
            conn,
            &request(ApiKey::InitProducerId, 4, 42, |w, v| init.encode(w, v)),
        );
        assert_eq!(harness.requests.len(), usize::from(passes));
        if !passes {
            answered!(
                harness,
                conn,
                InitProducerId,
                4,
                InitProducerIdResponse,
                |it| assert_eq!(it.error_code, CLUSTER_DENIED)
            );
        }
    }
}

#[test]
fn revoked_reader_gets_nothing_more_from_its_session() {
    for is_parked in [false, true] {
        let (mut harness, conn) = broker(&[allow(All, Topic)]);
        send_fetch(&mut harness, conn, &fetch(0, 0));
        let (session, _) = fetched(&mut harness, conn);
        let next = FetchRequest {
            min_bytes: 1,
            max_wait_ms: 500,
            ..fetch(session, 1)
        };
        if is_parked {
            send_fetch(&mut harness, conn, &next);
            harness.set_acls(&[allow(Write, Topic)]);
            assert_eq!(produce(&mut harness, None, &batch(b"too late")), 0);
        } else {
            harness.set_acls(&[]);
            send_fetch(&mut harness, conn, &next);
        }
        harness.pass_ms(500);
        assert_eq!(
            fetched(&mut harness, conn),
            (session, vec![(TOPIC_DENIED, 0)])
        );
        assert_eq!(harness.audit_lines().len(), 1);
    }
}

#[test]
fn fetch_session_does_not_exist_for_another_principal() {
    let everyone = Acl {
        principal: "User:*".to_owned(),
        ..allow(Read, Topic)
    };
    let (mut harness, conn) = broker(&[everyone]);
    send_fetch(&mut harness, conn, &fetch(0, 0));
    let (session, _) = fetched(&mut harness, conn);
    let mut as_stranger = |epoch| {
        let call = ApiCall {
            reply_to: ReplyTarget::Internal,
            caller: Arc::new(Caller {
                principal: Principal::user("eve"),
                address: None,
                proof: Proof::Credential,
            }),
            key: ApiKey::Fetch,
            version: 12,
            since: harness.now.mono,
            correlation_id: 1,
            listener: 0,
            head: Bytes::new(),
            body: data(|w| fetch(session, epoch).encode(w, 12)).expect("a request"),
            pins: 0,
        };
        api::start(&mut harness.front.context, harness.now, call).expect("a request")
    };
    let ApiOutcome::Now(Reply::Parts(parts)) = as_stranger(1) else {
        panic!("the session was continued");
    };
    let [Part::Bytes(frame)] = &parts.0[..] else {
        panic!("{parts:?}");
    };
    let frame = frame.slice(4..);
    let response = FetchResponse::decode(&mut opened(ApiKey::Fetch, 12, &frame).1, 12);
    assert_eq!(
        response.expect("a response").error_code,
        ErrorCode::FetchSessionIdNotFound.code()
    );
    // A full fetch closes the session that it names, but only its own.
    as_stranger(-1);
    send_fetch(&mut harness, conn, &fetch(session, 1));
    assert_eq!(fetched(&mut harness, conn).0, session);
}

/// A fetch of partition 0 of each topic.
fn fetch_of(names: &[&str], session: (i32, i32)) -> FetchRequest<'static> {
    let topic = |name: &&str| fetch_request::FetchTopic {
        topic: (*name).to_owned().into(),
        ..fetch(0, 0).topics.remove(0)
    };
    FetchRequest {
        topics: names.iter().map(topic).collect(),
        ..fetch(session.0, session.1)
    }
}

#[test]
fn denied_fetches_and_impossible_names_are_not_cached() {
    let (mut harness, conn) = broker(&[allow(Read, Topic)]);
    let long = "x".repeat(250);
    let mut session_of = |names: &[&str], session| {
        send_fetch(&mut harness, conn, &fetch_of(names, session));
        let (session, _) = fetched(&mut harness, conn);
        (session, harness.front.context.sessions.counts().1)
    };
    assert_eq!(session_of(&["secret"], (0, 0)), (0, 0));
    assert_eq!(session_of(&["t", &long], (0, 0)), (0, 0));
    let (session, partitions) = session_of(&["secret", "t"], (0, 0));
    assert_eq!(partitions, 2);
    assert_eq!(session_of(&[&long], (session, 1)), (0, 0));
}

#[test]
fn follower_evicts_consumers_at_the_limit_of_cached_partitions() {
    let (mut harness, conn) = broker(&[allow(Read, Topic), allow(ClusterAction, Cluster)]);
    harness.front.context.sessions.limit_partitions(3);
    let mut session_of = |replica_id, names: &[&str], session| {
        let fetch = FetchRequest {
            replica_id,
            ..fetch_of(names, session)
        };
        send_fetch(&mut harness, conn, &fetch);
        fetched(&mut harness, conn).0
    };
    assert_ne!(session_of(-1, &["t", "a", "b"], (0, 0)), 0);
    assert_eq!(session_of(-1, &["t"], (0, 0)), 0);
    let follower = session_of(2, &["t"], (0, 0));
    assert_ne!(follower, 0);
    assert_ne!(session_of(-1, &["t", "a"], (0, 0)), 0);
    assert_eq!(session_of(2, &["secret"], (follower, 1)), follower);
    assert_eq!(harness.front.context.sessions.counts(), (1, 2, 2));
}

#[test]
fn auto_creation_needs_describe_and_create() {
    let (describe, create) = (allow(Describe, Topic), allow(Create, Topic));
    for (acls, creates) in [
        (vec![describe.clone()], false),
        (vec![create.clone()], false),
        (vec![describe.clone(), create], true),
        (vec![describe, allow(Create, Cluster)], true),
    ] {
        let mut harness = secured(&[]);
        harness.set_acls(&acls);
        let conn = harness.connect();
        let topic = message!(metadata_request::MetadataRequestTopic {
            name: Some("t".into())
        });
        let metadata = message!(MetadataRequest {
            topics: Some(vec![topic])
        });
        harness.send(
            conn,
            &request(ApiKey::Metadata, 12, 42, |w, v| metadata.encode(w, v)),
        );
        assert_eq!(harness.requests.len(), usize::from(creates), "{acls:?}");
        if !creates {
            answered!(harness, conn, Metadata, 12, MetadataResponse, |it| {
                assert_eq!(it.topics[0].error_code, TOPIC_DENIED)
            });
        }
    }
}

#[test]
fn creating_an_automatic_dead_letter_topic_needs_alter_configs_on_its_source() {
    for (acl, creates) in [
        (allow(Create, Cluster), false),
        (allow(Create, Topic), false),
        (allow(Operation::AlterConfigs, Topic), true),
    ] {
        let (mut harness, conn) = broker(&[acl]);
        let create = message!(CreateTopicsRequest {
            topics: vec![message!(create_topics_request::CreatableTopic {
                name: "ottla-dlq.t.g".into()
            })]
        });
        harness.send(
            conn,
            &request(ApiKey::CreateTopics, 7, 42, |w, v| create.encode(w, v)),
        );
        assert_eq!(harness.requests.len(), usize::from(creates));
    }
}

#[test]
fn topic_listings_omit_denied_topics_and_report_the_allowed_operations() {
    let (mut harness, conn) = broker(&[allow(Read, Topic), allow(Create, Cluster)]);
    let read_and_describe = 1 << 3 | 1 << 8;
    let all = message!(MetadataRequest {
        topics: None,
        include_topic_authorized_operations: true,
        include_cluster_authorized_operations: true
    });
    ask!(harness, conn, Metadata, 10, all, MetadataResponse, |it| {
        let topics = it
            .topics
            .iter()
            .map(|it| (it.name.as_deref(), it.topic_authorized_operations));
        assert_eq!(topics.collect::<Vec<_>>(), [(Some("t"), read_and_describe)]);
        assert_eq!(it.cluster_authorized_operations, 0);
    });
    let all = DescribeTopicPartitionsRequest::default();
    ask!(
        harness,
        conn,
        DescribeTopicPartitions,
        0,
        all,
        DescribeTopicPartitionsResponse,
        |it| {
            let topics = it
                .topics
                .iter()
                .map(|it| (it.name.as_deref(), it.topic_authorized_operations));
            assert_eq!(topics.collect::<Vec<_>>(), [(Some("t"), read_and_describe)]);
        }
    );
    assert_eq!(harness.audit_lines(), [""; 0]);
}

#[test]
fn denied_topic_id_does_not_reveal_its_name() {
    let (mut harness, conn) = broker(&[]);
    let id = harness
        .front
        .context
        .image
        .topic_named("secret")
        .expect("a topic")
        .id;
    let topic = message!(metadata_request::MetadataRequestTopic {
        topic_id: id,
        name: None
    });
    let metadata = message!(MetadataRequest {
        topics: Some(vec![topic])
    });
    ask!(
        harness,
        conn,
        Metadata,
        12,
        metadata,
        MetadataResponse,
        |it| {
            assert_eq!(
                (it.topics[0].error_code, &it.topics[0].name),
                (TOPIC_DENIED, &None)
            )
        }
    );
    let topic = message!(delete_topics_request::DeleteTopicState { topic_id: id });
    let delete = message!(DeleteTopicsRequest {
        topics: vec![topic]
    });
    ask!(
        harness,
        conn,
        DeleteTopics,
        6,
        delete,
        DeleteTopicsResponse,
        |it| {
            assert_eq!(
                (it.responses[0].error_code, &it.responses[0].name),
                (TOPIC_DENIED, &None)
            )
        }
    );
}

#[test]
fn only_allowed_topics_are_created_and_their_configs_need_describe_configs() {
    let (mut harness, conn) = broker(&[allow(Create, Topic)]);
    let topics = ["secret", "t"]
        .map(|name| message!(create_topics_request::CreatableTopic { name: name.into() }));
    let create = message!(CreateTopicsRequest {
        topics: topics.into()
    });
    harness.send(
        conn,
        &request(ApiKey::CreateTopics, 7, 42, |w, v| create.encode(w, v)),
    );
    // The response reports the decisions that were made at the start.
    harness.set_acls(&[]);
    harness.controller(|request| {
        assert!(matches!(&request, Request::CreateTopics { topics, .. } if topics.len() == 1 && topics[0].name == "t"));
        let created = CreatedTopic { id: Uuid([1; 16]), partitions: 1, replication_factor: 1 };
        Response::CreateTopics(vec![("t".to_owned(), Ok(created))])
    });
    answered!(harness, conn, CreateTopics, 7, CreateTopicsResponse, |it| {
        let results = it
            .topics
            .iter()
            .map(|it| (it.error_code, it.topic_config_error_code));
        assert_eq!(
            results.collect::<Vec<_>>(),
            [(TOPIC_DENIED, 0), (0, TOPIC_DENIED)]
        );
        assert!(it.topics[1].configs.as_ref().is_none_or(Vec::is_empty));
    });
}

/// Sends a request, and replaces the coordinator's response.
fn with_answer(harness: &mut Harness, conn: Conn, frame: &[u8], answer: Answer) {
    harness.held = Some(Default::default());
    harness.send(conn, frame);
    let Some(ShardReply::Answer(_, held)) = harness.held.iter_mut().flatten().next() else {
        panic!("no coordinator was called");
    };
    *held = answer;
    harness.release(false);
}

#[test]
fn group_listings_omit_denied_groups_and_topics() {
    use ottla_coordinator::{GroupListing, GroupType, Response};
    let (mut harness, conn) = broker(&[]);
    harness.topic("__consumer_offsets", 1);
    for (acl, expected) in [
        (allow(Read, Group), &["g"][..]),
        (allow(Describe, Cluster), &["g", "h"]),
    ] {
        harness.set_acls(&[acl]);
        let groups = ["g", "h"].map(|name| GroupListing {
            group: name.into(),
            protocol_type: "".into(),
            state: "Empty",
            kind: GroupType::Classic,
        });
        let frame = request(ApiKey::ListGroups, 5, 42, |w, v| {
            ListGroupsRequest::default().encode(w, v)
        });
        with_answer(
            &mut harness,
            conn,
            &frame,
            Answer::Group(Response::Listed(groups.into())),
        );
        answered!(harness, conn, ListGroups, 5, ListGroupsResponse, |it| {
            assert_eq!(
                it.groups.iter().map(|it| &*it.group_id).collect::<Vec<_>>(),
                expected
            )
        });
    }
    harness.set_acls(&[allow(Read, Group), allow(Read, Topic)]);
    let all = message!(OffsetFetchRequest {
        group_id: "g".into(),
        topics: None
    });
    let frame = request(ApiKey::OffsetFetch, 7, 42, |w, v| all.encode(w, v));
    let offsets = ["secret", "t"].map(|name| (name.into(), Vec::new()));
    with_answer(
        &mut harness,
        conn,
        &frame,
        Answer::Group(Response::Offsets(offsets.into())),
    );
    answered!(harness, conn, OffsetFetch, 7, OffsetFetchResponse, |it| {
        assert_eq!(
            it.topics.iter().map(|it| &*it.name).collect::<Vec<_>>(),
            ["t"]
        )
    });
}

#[test]
fn coordinator_lookup_checks_each_key_type() {
    let (mut harness, conn) = broker(&[allow(Describe, Group)]);
    for (key_type, expected) in [(1, TRANSACTION_DENIED), (2, CLUSTER_DENIED)] {
        let find = message!(FindCoordinatorRequest {
            key_type: key_type,
            coordinator_keys: vec!["g".into()]
        });
        ask!(
            harness,
            conn,
            FindCoordinator,
            6,
            find,
            FindCoordinatorResponse,
            |it| assert_eq!(it.coordinators[0].error_code, expected)
        );
    }
    assert!(harness.requests.is_empty());
}
