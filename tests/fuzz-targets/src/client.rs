//! Runs a producer, a consumer, a share consumer or an admin client against a scripted broker. The
//! broker starts from valid responses, so that the client gets far, and the input corrupts some.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_client_core::admin::{DescribeGroup, ListOffsets, ListTopics};
use ottla_client_core::{Acknowledgement, Client, Config, Outgoing, Polled, Role, Start};
use ottla_machine::{Effect, Effects, Event, Job, Machine, Now, Output, Peer, Rng};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, EncodeError, Reader, Records, Uuid, Writer};
use ottla_record::{ABORT, Builder, BuilderSettings, Compression, RecordHeader, control_batch};

use crate::Chooser;

/// A batch may decompress to 128 MiB, and the chunk holds a copy and an index.
pub const MEMORY: u64 = 1 << 30;

const TURNS: usize = 60;

/// The role, the transactional id and the group protocol of each mode.
const MODES: [(Role, &str, &str); 6] = [
    (Role::Consumer, "", "classic"),
    (Role::Producer, "", "auto"),
    (Role::Producer, "x", "auto"),
    (Role::Admin, "", "auto"),
    (Role::Consumer, "", "consumer"),
    (Role::ShareConsumer, "", "auto"),
];

/// Version 0 of the consumer protocol: a subscription to `t`, and an assignment of `t-0`.
const SUBSCRIPTION: &[u8] = b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff";
const ASSIGNMENT: &[u8] = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\xff\xff\xff\xff";

pub fn client(bytes: &[u8]) {
    progress(bytes);
}

/// Returns how many records or results the application got.
fn progress(bytes: &[u8]) -> usize {
    let mut chooser = Chooser(bytes);
    let (role, transactional_id, protocol) = MODES[usize::from(chooser.byte()) % MODES.len()];
    let settings = [
        ("bootstrap.servers", "host:1"),
        ("group.id", "g"),
        ("group.protocol", protocol),
        ("check.crcs", "false"),
        ("auto.commit.interval.ms", "100"),
        ("heartbeat.interval.ms", "100"),
        ("transactional.id", transactional_id),
    ];
    let config = Config::parse(settings).expect("the settings are valid");
    let mut client = Client::new(role, config, Rng::new([0; 32]));
    let (mut fx, mut events) = (Effects::new(), VecDeque::new());
    let (mut now, mut results) = (Now::default(), 0);
    for _ in 0..TURNS {
        now.mono = now.mono.after_ms(40);
        results += application(&mut client, role);
        events
            .drain(..)
            .for_each(|event| client.step(now, event, &mut fx));
        client.settle(now, &mut fx);
        for effect in fx.drain() {
            match effect {
                Effect::Connect(conn, ..) => {
                    let peer = Peer {
                        listener: 0,
                        address: "host:1".into(),
                    };
                    events.push_back(Event::Opened(conn, peer));
                }
                Effect::Send(conn, parts) => {
                    let response = respond(&parts.leading_bytes(), &mut chooser);
                    events.push_back(Event::Received(conn, response));
                }
                Effect::Work(op, job) => {
                    events.push_back(Event::Done(op, Ok(Output::Product(job.run()))))
                }
                Effect::Reply(ottla_client_core::Reply::Delivered(it)) => {
                    results += usize::from(it.result.is_ok())
                }
                Effect::Reply(ottla_client_core::Reply::Done(_, it)) => {
                    results += usize::from(it.is_ok())
                }
                _ => {}
            }
        }
        client.status();
    }
    results
}

/// Uses the client as an application would, and ignores errors. Returns the records consumed.
fn application(client: &mut Client, role: Role) -> usize {
    match role {
        Role::Consumer => {
            let _ = client.consumer().subscribe(["t"]);
            if let Ok(Some(Polled::Records(batch))) = client.consumer().poll_batch(2) {
                for record in &batch {
                    let _ = (
                        record.key(),
                        record.value(),
                        record.headers().count(),
                        record.next_offset(),
                    );
                }
                return batch.len();
            }
        }
        Role::ShareConsumer => {
            let queue = client.share_consumer();
            let _ = queue.subscribe(["t"]);
            if let Ok(Some(record)) = queue.poll_record() {
                let _ = (record.key(), record.value(), record.headers().count());
                let kind = [Acknowledgement::Renew, Acknowledgement::Release];
                let kind = kind[record.offset() as usize % 2];
                let _ = queue.acknowledge(record.topic_partition(), record.offset(), kind);
                return 1;
            }
        }
        Role::Producer => {
            let producer = client.producer();
            let _ = producer.begin_transaction();
            if let Ok(Some(_)) = producer.send("t", &Outgoing::default()) {
                let _ = producer.commit_transaction(None);
            } else if producer.check_transaction().is_err() {
                let _ = producer.abort_transaction();
            }
        }
        Role::Admin => {
            let _ = client.run(ListTopics::default());
            let _ = client.run(DescribeGroup { group: "g".into() });
            let _ = client.run(ListOffsets {
                topic: "t".into(),
                at: Start::Latest,
                read_committed: false,
            });
        }
    }
    0
}

/// A valid response to a request, which the next bytes of the input may corrupt.
fn respond(request: &[u8], chooser: &mut Chooser<'_>) -> Bytes {
    let header = RequestHeader::read(&mut Reader::new(&request[4..])).expect("a valid request");
    let key = ApiKey::from_i16(header.request_api_key).expect("a known API");
    let version = header.request_api_version;
    let frame = ottla_protocol::response(key, version, header.correlation_id, |w| {
        body(key, w, version)
    });
    let mut frame = frame.expect("a valid response").bytes.to_vec();
    let how = chooser.byte();
    if how % 4 == 3 {
        let at = chooser.below(frame.len());
        let end = frame.len().min(at + 1 + usize::from(how / 4 % 8));
        frame[at..end].fill_with(|| chooser.byte());
    }
    frame.into()
}

fn body(key: ApiKey, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
    match key {
        ApiKey::ApiVersions => {
            let api = |key: &ApiKey| api_versions_response::ApiVersion {
                api_key: key.code(),
                min_version: 0,
                max_version: 99,
            };
            let api_keys = ApiKey::ALL.iter().map(api).collect();
            ApiVersionsResponse {
                api_keys,
                ..Default::default()
            }
            .encode(w, version)
        }
        ApiKey::Metadata => metadata().encode(w, version),
        ApiKey::FindCoordinator => FindCoordinatorResponse {
            host: "host".into(),
            port: 1,
            ..Default::default()
        }
        .encode(w, version),
        ApiKey::Fetch => fetch(&batches()).encode(w, version),
        ApiKey::ListOffsets => {
            let partition = list_offsets_response::ListOffsetsPartitionResponse {
                offset: 0,
                ..Default::default()
            };
            let topics = vec![list_offsets_response::ListOffsetsTopicResponse {
                name: "t".into(),
                partitions: vec![partition],
            }];
            ListOffsetsResponse {
                topics,
                ..Default::default()
            }
            .encode(w, version)
        }
        ApiKey::Produce => {
            let topic = produce_response::TopicProduceResponse {
                name: "t".into(),
                partition_responses: vec![Default::default()],
                ..Default::default()
            };
            ProduceResponse {
                responses: vec![topic],
                ..Default::default()
            }
            .encode(w, version)
        }
        ApiKey::InitProducerId => InitProducerIdResponse {
            producer_id: 1,
            ..Default::default()
        }
        .encode(w, version),
        ApiKey::AddPartitionsToTxn => {
            let topic = add_partitions_to_txn_response::AddPartitionsToTxnTopicResult {
                name: "t".into(),
                results_by_partition: vec![Default::default()],
            };
            AddPartitionsToTxnResponse {
                results_by_topic_v3_and_below: vec![topic],
                ..Default::default()
            }
            .encode(w, version)
        }
        ApiKey::EndTxn => EndTxnResponse::default().encode(w, version),
        _ => group_body(key, w, version),
    }
}

fn group_body(key: ApiKey, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
    match key {
        ApiKey::JoinGroup => {
            let member = join_group_response::JoinGroupResponseMember {
                member_id: "m".into(),
                metadata: SUBSCRIPTION.into(),
                ..Default::default()
            };
            let response = JoinGroupResponse {
                generation_id: 1,
                protocol_name: Some("cooperative-sticky".into()),
                leader: "m".into(),
                member_id: "m".into(),
                members: vec![member],
                ..Default::default()
            };
            response.encode(w, version)
        }
        ApiKey::SyncGroup => SyncGroupResponse {
            assignment: ASSIGNMENT.into(),
            ..Default::default()
        }
        .encode(w, version),
        ApiKey::OffsetFetch => no_offset(version).encode(w, version),
        ApiKey::DescribeGroups => {
            let member = describe_groups_response::DescribedGroupMember {
                member_assignment: ASSIGNMENT.into(),
                ..Default::default()
            };
            let group = describe_groups_response::DescribedGroup {
                protocol_type: "consumer".into(),
                members: vec![member],
                ..Default::default()
            };
            DescribeGroupsResponse {
                groups: vec![group],
                ..Default::default()
            }
            .encode(w, version)
        }
        ApiKey::OffsetCommit => OffsetCommitResponse::default().encode(w, version),
        ApiKey::Heartbeat => HeartbeatResponse::default().encode(w, version),
        _ => modern_group_body(key, w, version),
    }
}

/// From version 8 on, the response lists groups.
fn no_offset(version: i16) -> OffsetFetchResponse<'static> {
    let mut response = OffsetFetchResponse::default();
    if version < 8 {
        let partition = offset_fetch_response::OffsetFetchResponsePartition {
            committed_offset: -1,
            ..Default::default()
        };
        response.topics = vec![offset_fetch_response::OffsetFetchResponseTopic {
            name: "t".into(),
            partitions: vec![partition],
        }];
        return response;
    }
    let partition = offset_fetch_response::OffsetFetchResponsePartitions {
        committed_offset: -1,
        ..Default::default()
    };
    let topic = offset_fetch_response::OffsetFetchResponseTopics {
        name: "t".into(),
        topic_id: Uuid::ONE,
        partitions: vec![partition],
    };
    response.groups = vec![offset_fetch_response::OffsetFetchResponseGroup {
        group_id: "g".into(),
        topics: vec![topic],
        ..Default::default()
    }];
    response
}

fn modern_group_body(key: ApiKey, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
    match key {
        // The two responses have the same fields.
        ApiKey::ConsumerGroupHeartbeat | ApiKey::ShareGroupHeartbeat => {
            let topic_partitions = vec![consumer_group_heartbeat_response::TopicPartitions {
                topic_id: Uuid::ONE,
                partitions: vec![0],
            }];
            ConsumerGroupHeartbeatResponse {
                member_epoch: 1,
                heartbeat_interval_ms: 100,
                assignment: Some(consumer_group_heartbeat_response::Assignment {
                    topic_partitions,
                }),
                ..Default::default()
            }
            .encode(w, version)
        }
        ApiKey::ShareFetch => {
            let records = batches();
            let acquired = |(first_offset, last_offset)| share_fetch_response::AcquiredRecords {
                first_offset,
                last_offset,
                delivery_count: 1,
            };
            let partitions = vec![share_fetch_response::PartitionData {
                records: Some(Records::Bytes(&records)),
                acquired_records: [(0, 1), (3, 5)].map(acquired).into(),
                ..Default::default()
            }];
            ShareFetchResponse {
                acquisition_lock_timeout_ms: 1_000,
                responses: vec![share_fetch_response::ShareFetchableTopicResponse {
                    topic_id: Uuid::ONE,
                    partitions,
                }],
                ..Default::default()
            }
            .encode(w, version)
        }
        ApiKey::ShareAcknowledge => ShareAcknowledgeResponse::default().encode(w, version),
        _ => Ok(()),
    }
}

fn metadata() -> MetadataResponse<'static> {
    let topic = metadata_response::MetadataResponseTopic {
        name: Some("t".into()),
        topic_id: Uuid::ONE,
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let broker = metadata_response::MetadataResponseBroker {
        host: "host".into(),
        port: 1,
        ..Default::default()
    };
    MetadataResponse {
        brokers: vec![broker],
        topics: vec![topic],
        ..Default::default()
    }
}

fn fetch(records: &[u8]) -> FetchResponse<'_> {
    let aborted = fetch_response::AbortedTransaction {
        producer_id: 1,
        first_offset: 0,
    };
    let partition = fetch_response::PartitionData {
        aborted_transactions: Some(vec![aborted]),
        records: Some(Records::Bytes(records)),
        ..Default::default()
    };
    let topic = fetch_response::FetchableTopicResponse {
        topic: "t".into(),
        topic_id: Uuid::ONE,
        partitions: vec![partition],
    };
    FetchResponse {
        session_id: 1,
        responses: vec![topic],
        ..Default::default()
    }
}

/// An abort marker, and then batches without and with compression.
fn batches() -> Vec<u8> {
    let settings = BuilderSettings {
        producer_id: 1,
        transactional: true,
        ..Default::default()
    };
    let mut bytes = control_batch(settings, 0, &[(ABORT, &[0; 6])]).to_vec();
    for (base_offset, compression) in [(1, Compression::None), (3, Compression::Snappy)] {
        let mut builder = Builder::new(BuilderSettings {
            base_offset,
            compression,
            ..settings
        });
        builder.append(
            0,
            Some(b"key"),
            None,
            &[RecordHeader {
                key: b"h",
                value: Some(b"1"),
            }],
        );
        builder.append(0, None, Some(b"value"), &[]);
        bytes.extend(builder.finish());
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_role_makes_progress_with_valid_responses() {
        assert!((0..MODES.len() as u8).all(|mode| 4 <= progress(&[mode])));
    }

    #[test]
    fn seeded_corruptions_do_not_panic() {
        let mut rng = Rng::new([1; 32]);
        let extremes = [0, 0, 0xff, 0x7f, 0x80];
        let runs = if std::env::var_os("OTTLA_TEST_ALL").is_some() {
            30_000
        } else {
            300
        };
        for _ in 0..runs {
            let byte = |_| {
                extremes
                    .get(rng.below(9) as usize)
                    .copied()
                    .unwrap_or(rng.below(256) as u8)
            };
            let mut input: Vec<u8> = (0..120).map(byte).collect();
            // Start with valid responses, so that later states are reached.
            input[1..=rng.below(16) as usize].fill(0);
            client(&input);
        }
    }
}
