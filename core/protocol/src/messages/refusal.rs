//! Error responses for undecoded requests of any API. Generated from `specs/`.
//!
//! Kafka calls this `getErrorResponse`.

use crate::wire::{DecodeError, EncodeError, Reader, Writer};
use crate::{ApiKey, Uuid};

use super::*;

/// Writes the body of the response that rejects an entire request with one error code.
pub fn refuse(
    key: ApiKey,
    version: i16,
    body: &[u8],
    error: i16,
    w: &mut Writer,
) -> Result<Result<(), EncodeError>, DecodeError> {
    let r = &mut Reader::of_request(body);
    Ok(match key {
        ApiKey::Produce => ProduceRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::Fetch => FetchRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ListOffsets => ListOffsetsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::Metadata => MetadataRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::OffsetCommit => OffsetCommitRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::OffsetFetch => OffsetFetchRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::FindCoordinator => FindCoordinatorRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::JoinGroup => JoinGroupRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::Heartbeat => HeartbeatRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::LeaveGroup => LeaveGroupRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::SyncGroup => SyncGroupRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeGroups => DescribeGroupsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ListGroups => ListGroupsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::SaslHandshake => SaslHandshakeRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ApiVersions => ApiVersionsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::CreateTopics => CreateTopicsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DeleteTopics => DeleteTopicsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DeleteRecords => DeleteRecordsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::InitProducerId => InitProducerIdRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::OffsetForLeaderEpoch => OffsetForLeaderEpochRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AddPartitionsToTxn => AddPartitionsToTxnRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AddOffsetsToTxn => AddOffsetsToTxnRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::EndTxn => EndTxnRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::WriteTxnMarkers => WriteTxnMarkersRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::TxnOffsetCommit => TxnOffsetCommitRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeAcls => DescribeAclsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::CreateAcls => CreateAclsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DeleteAcls => DeleteAclsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeConfigs => DescribeConfigsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AlterConfigs => AlterConfigsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AlterReplicaLogDirs => AlterReplicaLogDirsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeLogDirs => DescribeLogDirsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::SaslAuthenticate => SaslAuthenticateRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::CreatePartitions => CreatePartitionsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::CreateDelegationToken => CreateDelegationTokenRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::RenewDelegationToken => RenewDelegationTokenRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ExpireDelegationToken => ExpireDelegationTokenRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeDelegationToken => DescribeDelegationTokenRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DeleteGroups => DeleteGroupsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ElectLeaders => ElectLeadersRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::IncrementalAlterConfigs => IncrementalAlterConfigsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AlterPartitionReassignments => {
            AlterPartitionReassignmentsRequest::decode(r, version)?
                .refused(version, error)
                .encode(w, version)
        }
        ApiKey::ListPartitionReassignments => {
            ListPartitionReassignmentsRequest::decode(r, version)?
                .refused(version, error)
                .encode(w, version)
        }
        ApiKey::OffsetDelete => OffsetDeleteRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeClientQuotas => DescribeClientQuotasRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AlterClientQuotas => AlterClientQuotasRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeUserScramCredentials => {
            DescribeUserScramCredentialsRequest::decode(r, version)?
                .refused(version, error)
                .encode(w, version)
        }
        ApiKey::AlterUserScramCredentials => AlterUserScramCredentialsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::Vote => VoteRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::BeginQuorumEpoch => BeginQuorumEpochRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::EndQuorumEpoch => EndQuorumEpochRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeQuorum => DescribeQuorumRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AlterPartition => AlterPartitionRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::UpdateFeatures => UpdateFeaturesRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::Envelope => EnvelopeRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::FetchSnapshot => FetchSnapshotRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeCluster => DescribeClusterRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeProducers => DescribeProducersRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::BrokerRegistration => BrokerRegistrationRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::BrokerHeartbeat => BrokerHeartbeatRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::UnregisterBroker => UnregisterBrokerRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeTransactions => DescribeTransactionsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ListTransactions => ListTransactionsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AllocateProducerIds => AllocateProducerIdsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ConsumerGroupHeartbeat => ConsumerGroupHeartbeatRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ConsumerGroupDescribe => ConsumerGroupDescribeRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ControllerRegistration => ControllerRegistrationRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::GetTelemetrySubscriptions => GetTelemetrySubscriptionsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::PushTelemetry => PushTelemetryRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AssignReplicasToDirs => AssignReplicasToDirsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ListConfigResources => ListConfigResourcesRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeTopicPartitions => DescribeTopicPartitionsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ShareGroupHeartbeat => ShareGroupHeartbeatRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ShareGroupDescribe => ShareGroupDescribeRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ShareFetch => ShareFetchRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ShareAcknowledge => ShareAcknowledgeRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AddRaftVoter => AddRaftVoterRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::RemoveRaftVoter => RemoveRaftVoterRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::UpdateRaftVoter => UpdateRaftVoterRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::InitializeShareGroupState => InitializeShareGroupStateRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ReadShareGroupState => ReadShareGroupStateRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::WriteShareGroupState => WriteShareGroupStateRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DeleteShareGroupState => DeleteShareGroupStateRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::ReadShareGroupStateSummary => {
            ReadShareGroupStateSummaryRequest::decode(r, version)?
                .refused(version, error)
                .encode(w, version)
        }
        ApiKey::StreamsGroupHeartbeat => StreamsGroupHeartbeatRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::StreamsGroupDescribe => StreamsGroupDescribeRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeShareGroupOffsets => DescribeShareGroupOffsetsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AlterShareGroupOffsets => AlterShareGroupOffsetsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DeleteShareGroupOffsets => DeleteShareGroupOffsetsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::StreamsGroupTopologyDescriptionUpdate => {
            StreamsGroupTopologyDescriptionUpdateRequest::decode(r, version)?
                .refused(version, error)
                .encode(w, version)
        }
        ApiKey::UnregisterController => UnregisterControllerRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AppendStandby => AppendStandbyRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeHoles => DescribeHolesRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::AcceptLoss => AcceptLossRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeCorruption => DescribeCorruptionRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
        ApiKey::DescribeLogEnds => DescribeLogEndsRequest::decode(r, version)?
            .refused(version, error)
            .encode(w, version),
    })
}

/// Whether `is` accepts any topic in a request. An absent name is empty, and an absent id is zero.
pub fn is_about(
    key: ApiKey,
    version: i16,
    body: &[u8],
    is: &dyn Fn(&str, Uuid) -> bool,
) -> Result<bool, DecodeError> {
    let r = &mut Reader::of_request(body);
    Ok(match key {
        ApiKey::Produce => ProduceRequest::decode(r, version)?.is_about(is),
        ApiKey::Fetch => FetchRequest::decode(r, version)?.is_about(is),
        ApiKey::ListOffsets => ListOffsetsRequest::decode(r, version)?.is_about(is),
        ApiKey::Metadata => MetadataRequest::decode(r, version)?.is_about(is),
        ApiKey::OffsetCommit => OffsetCommitRequest::decode(r, version)?.is_about(is),
        ApiKey::OffsetFetch => OffsetFetchRequest::decode(r, version)?.is_about(is),
        ApiKey::CreateTopics => CreateTopicsRequest::decode(r, version)?.is_about(is),
        ApiKey::DeleteTopics => DeleteTopicsRequest::decode(r, version)?.is_about(is),
        ApiKey::DeleteRecords => DeleteRecordsRequest::decode(r, version)?.is_about(is),
        ApiKey::OffsetForLeaderEpoch => {
            OffsetForLeaderEpochRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::AddPartitionsToTxn => AddPartitionsToTxnRequest::decode(r, version)?.is_about(is),
        ApiKey::WriteTxnMarkers => WriteTxnMarkersRequest::decode(r, version)?.is_about(is),
        ApiKey::TxnOffsetCommit => TxnOffsetCommitRequest::decode(r, version)?.is_about(is),
        ApiKey::AlterReplicaLogDirs => AlterReplicaLogDirsRequest::decode(r, version)?.is_about(is),
        ApiKey::DescribeLogDirs => DescribeLogDirsRequest::decode(r, version)?.is_about(is),
        ApiKey::CreatePartitions => CreatePartitionsRequest::decode(r, version)?.is_about(is),
        ApiKey::ElectLeaders => ElectLeadersRequest::decode(r, version)?.is_about(is),
        ApiKey::AlterPartitionReassignments => {
            AlterPartitionReassignmentsRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::ListPartitionReassignments => {
            ListPartitionReassignmentsRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::OffsetDelete => OffsetDeleteRequest::decode(r, version)?.is_about(is),
        ApiKey::Vote => VoteRequest::decode(r, version)?.is_about(is),
        ApiKey::BeginQuorumEpoch => BeginQuorumEpochRequest::decode(r, version)?.is_about(is),
        ApiKey::EndQuorumEpoch => EndQuorumEpochRequest::decode(r, version)?.is_about(is),
        ApiKey::DescribeQuorum => DescribeQuorumRequest::decode(r, version)?.is_about(is),
        ApiKey::AlterPartition => AlterPartitionRequest::decode(r, version)?.is_about(is),
        ApiKey::FetchSnapshot => FetchSnapshotRequest::decode(r, version)?.is_about(is),
        ApiKey::DescribeProducers => DescribeProducersRequest::decode(r, version)?.is_about(is),
        ApiKey::ConsumerGroupHeartbeat => {
            ConsumerGroupHeartbeatRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::AssignReplicasToDirs => {
            AssignReplicasToDirsRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::DescribeTopicPartitions => {
            DescribeTopicPartitionsRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::ShareGroupHeartbeat => ShareGroupHeartbeatRequest::decode(r, version)?.is_about(is),
        ApiKey::ShareFetch => ShareFetchRequest::decode(r, version)?.is_about(is),
        ApiKey::ShareAcknowledge => ShareAcknowledgeRequest::decode(r, version)?.is_about(is),
        ApiKey::InitializeShareGroupState => {
            InitializeShareGroupStateRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::ReadShareGroupState => ReadShareGroupStateRequest::decode(r, version)?.is_about(is),
        ApiKey::WriteShareGroupState => {
            WriteShareGroupStateRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::DeleteShareGroupState => {
            DeleteShareGroupStateRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::ReadShareGroupStateSummary => {
            ReadShareGroupStateSummaryRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::DescribeShareGroupOffsets => {
            DescribeShareGroupOffsetsRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::AlterShareGroupOffsets => {
            AlterShareGroupOffsetsRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::DeleteShareGroupOffsets => {
            DeleteShareGroupOffsetsRequest::decode(r, version)?.is_about(is)
        }
        ApiKey::AppendStandby => AppendStandbyRequest::decode(r, version)?.is_about(is),
        ApiKey::DescribeHoles => DescribeHolesRequest::decode(r, version)?.is_about(is),
        ApiKey::AcceptLoss => AcceptLossRequest::decode(r, version)?.is_about(is),
        ApiKey::DescribeLogEnds => DescribeLogEndsRequest::decode(r, version)?.is_about(is),
        _ => false,
    })
}
