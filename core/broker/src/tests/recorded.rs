//! Requests that real clients sent to Apache Kafka 4.3.1 (`tests/vectors/kafka-4.3.1`). Each gets a
//! response in its own version, and its connection stays open.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_controller::Response;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, DecodeError, ErrorCode, Reader};

use super::harness::{Harness, opened};
use crate::api;

const EXCHANGES: &str = include_str!("../../../../tests/vectors/kafka-4.3.1/exchanges.jsonl");

struct Exchange {
    key: ApiKey,
    version: i16,
    request: Vec<u8>,
    response: Bytes,
}

fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let (_, rest) = line
        .split_once(&format!("\"{name}\":"))
        .expect("a field of every line");
    let rest = rest.trim_start_matches([' ', '"']);
    rest.split([',', '"', '}']).next().unwrap_or("")
}

fn bytes(hex: &str) -> Vec<u8> {
    let digit = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex");
    (0..hex.len()).step_by(2).map(digit).collect()
}

/// The recorded broker requests that Ottla serves.
fn exchanges() -> Vec<Exchange> {
    let served = |line: &str| {
        let key = ApiKey::from_i16(field(line, "api_key").parse().ok()?)?;
        let version = field(line, "api_version").parse().ok()?;
        let asked = field(line, "listener") == "broker" && api::serves(key, version, false);
        asked.then(|| Exchange {
            key,
            version,
            request: bytes(field(line, "request")),
            response: bytes(field(line, "response")).into(),
        })
    };
    EXCHANGES.lines().filter_map(served).collect()
}

fn decode(key: ApiKey, version: i16, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    match key {
        ApiKey::Produce => ProduceResponse::decode(r, version).map(drop),
        ApiKey::Fetch => FetchResponse::decode(r, version).map(drop),
        ApiKey::ListOffsets => ListOffsetsResponse::decode(r, version).map(drop),
        ApiKey::Metadata => MetadataResponse::decode(r, version).map(drop),
        ApiKey::FindCoordinator => FindCoordinatorResponse::decode(r, version).map(drop),
        ApiKey::SaslHandshake => SaslHandshakeResponse::decode(r, version).map(drop),
        ApiKey::SaslAuthenticate => SaslAuthenticateResponse::decode(r, version).map(drop),
        ApiKey::ApiVersions => ApiVersionsResponse::decode(r, version).map(drop),
        ApiKey::CreateTopics => CreateTopicsResponse::decode(r, version).map(drop),
        ApiKey::DeleteTopics => DeleteTopicsResponse::decode(r, version).map(drop),
        ApiKey::DeleteRecords => DeleteRecordsResponse::decode(r, version).map(drop),
        ApiKey::InitProducerId => InitProducerIdResponse::decode(r, version).map(drop),
        ApiKey::OffsetForLeaderEpoch => OffsetForLeaderEpochResponse::decode(r, version).map(drop),
        ApiKey::DescribeAcls => DescribeAclsResponse::decode(r, version).map(drop),
        ApiKey::CreateAcls => CreateAclsResponse::decode(r, version).map(drop),
        ApiKey::DeleteAcls => DeleteAclsResponse::decode(r, version).map(drop),
        ApiKey::AlterPartitionReassignments => {
            AlterPartitionReassignmentsResponse::decode(r, version).map(drop)
        }
        ApiKey::ListPartitionReassignments => {
            ListPartitionReassignmentsResponse::decode(r, version).map(drop)
        }
        ApiKey::UnregisterBroker => UnregisterBrokerResponse::decode(r, version).map(drop),
        ApiKey::ElectLeaders => ElectLeadersResponse::decode(r, version).map(drop),
        ApiKey::DescribeConfigs => DescribeConfigsResponse::decode(r, version).map(drop),
        ApiKey::AlterConfigs => AlterConfigsResponse::decode(r, version).map(drop),
        ApiKey::IncrementalAlterConfigs => {
            IncrementalAlterConfigsResponse::decode(r, version).map(drop)
        }
        ApiKey::ListConfigResources => ListConfigResourcesResponse::decode(r, version).map(drop),
        ApiKey::AlterReplicaLogDirs => AlterReplicaLogDirsResponse::decode(r, version).map(drop),
        ApiKey::DescribeLogDirs => DescribeLogDirsResponse::decode(r, version).map(drop),
        ApiKey::DescribeTopicPartitions => {
            DescribeTopicPartitionsResponse::decode(r, version).map(drop)
        }
        ApiKey::CreatePartitions => CreatePartitionsResponse::decode(r, version).map(drop),
        ApiKey::UpdateFeatures => UpdateFeaturesResponse::decode(r, version).map(drop),
        ApiKey::DescribeQuorum => DescribeQuorumResponse::decode(r, version).map(drop),
        ApiKey::DescribeCluster => DescribeClusterResponse::decode(r, version).map(drop),
        ApiKey::OffsetCommit => OffsetCommitResponse::decode(r, version).map(drop),
        ApiKey::OffsetFetch => OffsetFetchResponse::decode(r, version).map(drop),
        ApiKey::JoinGroup => JoinGroupResponse::decode(r, version).map(drop),
        ApiKey::Heartbeat => HeartbeatResponse::decode(r, version).map(drop),
        ApiKey::LeaveGroup => LeaveGroupResponse::decode(r, version).map(drop),
        ApiKey::SyncGroup => SyncGroupResponse::decode(r, version).map(drop),
        ApiKey::DescribeGroups => DescribeGroupsResponse::decode(r, version).map(drop),
        ApiKey::ListGroups => ListGroupsResponse::decode(r, version).map(drop),
        ApiKey::DeleteGroups => DeleteGroupsResponse::decode(r, version).map(drop),
        ApiKey::OffsetDelete => OffsetDeleteResponse::decode(r, version).map(drop),
        ApiKey::AddPartitionsToTxn => AddPartitionsToTxnResponse::decode(r, version).map(drop),
        ApiKey::AddOffsetsToTxn => AddOffsetsToTxnResponse::decode(r, version).map(drop),
        ApiKey::EndTxn => EndTxnResponse::decode(r, version).map(drop),
        ApiKey::WriteTxnMarkers => WriteTxnMarkersResponse::decode(r, version).map(drop),
        ApiKey::TxnOffsetCommit => TxnOffsetCommitResponse::decode(r, version).map(drop),
        ApiKey::DescribeProducers => DescribeProducersResponse::decode(r, version).map(drop),
        ApiKey::DescribeTransactions => DescribeTransactionsResponse::decode(r, version).map(drop),
        ApiKey::ListTransactions => ListTransactionsResponse::decode(r, version).map(drop),
        ApiKey::ConsumerGroupHeartbeat => {
            ConsumerGroupHeartbeatResponse::decode(r, version).map(drop)
        }
        ApiKey::ConsumerGroupDescribe => {
            ConsumerGroupDescribeResponse::decode(r, version).map(drop)
        }
        other => decode_share_or_streams(other, version, r),
    }
}

fn decode_share_or_streams(key: ApiKey, v: i16, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    match key {
        ApiKey::ShareGroupHeartbeat => ShareGroupHeartbeatResponse::decode(r, v).map(drop),
        ApiKey::ShareGroupDescribe => ShareGroupDescribeResponse::decode(r, v).map(drop),
        ApiKey::ShareFetch => ShareFetchResponse::decode(r, v).map(drop),
        ApiKey::ShareAcknowledge => ShareAcknowledgeResponse::decode(r, v).map(drop),
        ApiKey::InitializeShareGroupState => {
            InitializeShareGroupStateResponse::decode(r, v).map(drop)
        }
        ApiKey::ReadShareGroupState => ReadShareGroupStateResponse::decode(r, v).map(drop),
        ApiKey::WriteShareGroupState => WriteShareGroupStateResponse::decode(r, v).map(drop),
        ApiKey::DeleteShareGroupState => DeleteShareGroupStateResponse::decode(r, v).map(drop),
        ApiKey::ReadShareGroupStateSummary => {
            ReadShareGroupStateSummaryResponse::decode(r, v).map(drop)
        }
        ApiKey::StreamsGroupHeartbeat => StreamsGroupHeartbeatResponse::decode(r, v).map(drop),
        ApiKey::StreamsGroupDescribe => StreamsGroupDescribeResponse::decode(r, v).map(drop),
        ApiKey::DescribeShareGroupOffsets => {
            DescribeShareGroupOffsetsResponse::decode(r, v).map(drop)
        }
        ApiKey::AlterShareGroupOffsets => AlterShareGroupOffsetsResponse::decode(r, v).map(drop),
        ApiKey::DeleteShareGroupOffsets => DeleteShareGroupOffsetsResponse::decode(r, v).map(drop),
        other => decode_security(other, v, r),
    }
}

fn decode_security(key: ApiKey, version: i16, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    match key {
        ApiKey::DescribeClientQuotas => DescribeClientQuotasResponse::decode(r, version).map(drop),
        ApiKey::AlterClientQuotas => AlterClientQuotasResponse::decode(r, version).map(drop),
        ApiKey::DescribeUserScramCredentials => {
            DescribeUserScramCredentialsResponse::decode(r, version).map(drop)
        }
        ApiKey::AlterUserScramCredentials => {
            AlterUserScramCredentialsResponse::decode(r, version).map(drop)
        }
        ApiKey::CreateDelegationToken => {
            CreateDelegationTokenResponse::decode(r, version).map(drop)
        }
        ApiKey::RenewDelegationToken => RenewDelegationTokenResponse::decode(r, version).map(drop),
        ApiKey::ExpireDelegationToken => {
            ExpireDelegationTokenResponse::decode(r, version).map(drop)
        }
        ApiKey::DescribeDelegationToken => {
            DescribeDelegationTokenResponse::decode(r, version).map(drop)
        }
        other => panic!("{other} is served: its answers must be read here"),
    }
}

#[test]
fn every_recorded_request_gets_a_response() {
    let mut seen: BTreeMap<ApiKey, usize> = BTreeMap::new();
    for exchange in exchanges() {
        let Exchange {
            key,
            version,
            request,
            ..
        } = exchange;
        *seen.entry(key).or_default() += 1;
        let mut harness = Harness::new();
        let conn = harness.connect();
        let mut frame = (request.len() as i32).to_be_bytes().to_vec();
        frame.extend_from_slice(&request);
        harness.send(conn, &frame);
        while !harness.requests.is_empty() {
            let why = "there is no controller here".to_owned();
            harness.controller(|_| Response::Refused((ErrorCode::NotController, why)));
        }
        // Long polls.
        harness.pass_ms(120_000);
        assert!(
            !harness.closed(conn),
            "{key} {version}: {:?}",
            harness.notes
        );
        let frames = harness.frames(conn);
        assert_eq!(frames.len(), 1, "{key} {version}");
        let (correlation, mut reader) = opened(key, version, &frames[0]);
        assert_eq!(correlation.to_be_bytes(), request[4..8], "{key} {version}");
        decode(key, version, &mut reader)
            .unwrap_or_else(|error| panic!("{key} {version}: {error}"));
        assert_eq!(reader.left(), 0, "{key} {version}");
    }
    let least = [
        ApiKey::Produce,
        ApiKey::Fetch,
        ApiKey::Metadata,
        ApiKey::ListOffsets,
        ApiKey::ApiVersions,
    ];
    assert!(least.iter().all(|key| seen.contains_key(key)), "{seen:?}");
}

#[test]
fn advertised_versions_match_kafkas() {
    let recorded = exchanges()
        .into_iter()
        .filter(|exchange| exchange.key == ApiKey::ApiVersions);
    for Exchange {
        version,
        request,
        response,
        ..
    } in recorded
    {
        let mut harness = Harness::new();
        let conn = harness.connect();
        let mut frame = (request.len() as i32).to_be_bytes().to_vec();
        frame.extend_from_slice(&request);
        harness.send(conn, &frame);
        let frames = harness.frames(conn);
        let versions = |frame: &Bytes| -> BTreeMap<i16, (i16, i16)> {
            let (_, mut reader) = opened(ApiKey::ApiVersions, version, frame);
            let said = ApiVersionsResponse::decode(&mut reader, version).expect("a response");
            said.api_keys
                .iter()
                .map(|api| (api.api_key, (api.min_version, api.max_version)))
                .collect()
        };
        let (ours, kafkas) = (versions(&frames[0]), versions(&response));
        assert!(!ours.is_empty());
        for (key, (first, last)) in ours {
            // Apache Kafka 4.4 has one version more of these than the recorded 4.3.1.
            let newer = [
                ApiKey::ApiVersions,
                ApiKey::DeleteGroups,
                ApiKey::StreamsGroupDescribe,
                ApiKey::StreamsGroupHeartbeat,
                ApiKey::TxnOffsetCommit,
            ]
            .map(ApiKey::code);
            let recorded = last - i16::from(newer.contains(&key));
            assert_eq!(kafkas.get(&key), Some(&(first, recorded)), "key {key}");
        }
    }
}
