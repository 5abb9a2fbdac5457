//! Decodes what a successful response between two nodes promises to its receiver.

use ottla_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AllocateProducerIdsResponse,
    AlterPartitionResponse, AssignReplicasToDirsResponse, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerRegistrationResponse, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use ottla_protocol::{ApiKey, DecodeError, Reader, Uuid};

use super::NodeId;
use crate::ids::Partition;

/// The APIs whose responses promise something.
pub(super) const APIS: [ApiKey; 7] = [
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
    ApiKey::AlterPartition,
    ApiKey::AllocateProducerIds,
    ApiKey::AssignReplicasToDirs,
    ApiKey::AddPartitionsToTxn,
    ApiKey::WriteTxnMarkers,
];

/// A fact that the receiver of a response acts on, so it must be committed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// The broker is registered with this epoch.
    Registered(NodeId, i64),
    /// The broker is unfenced in this epoch.
    Unfenced(NodeId, i64),
    /// The partition has this ISR in this partition epoch.
    Isr(Partition, i32, Vec<NodeId>),
    /// The block of producer ids that ends here is reserved.
    ProducerIds(i64),
    /// The broker's replica is assigned to this log directory.
    Directory(NodeId, Partition, Uuid),
    /// The transaction of this producer id and epoch includes the topic's partition.
    InTransaction((i64, i16), String, i32),
    /// The topic's partition has a marker of this producer id and epoch.
    Marker((i64, i16), String, i32),
    /// The topic has at least this many partitions.
    Partitions(String, i32),
    /// The config of a resource, by its type and name, has this value.
    Config((i8, String), String, String),
}

/// The promises of a response to `from`, given the bodies of the request and the response.
pub(super) fn decode(
    from: NodeId,
    (key, version): (ApiKey, i16),
    request: &mut Reader<'_>,
    response: &mut Reader<'_>,
) -> Result<Vec<Promise>, DecodeError> {
    let mut promises = Vec::new();
    match key {
        ApiKey::BrokerRegistration => {
            let it = BrokerRegistrationResponse::decode(response, version)?;
            promises
                .extend((it.error_code == 0).then_some(Promise::Registered(from, it.broker_epoch)));
        }
        ApiKey::BrokerHeartbeat => {
            let epoch = BrokerHeartbeatRequest::decode(request, version)?.broker_epoch;
            let it = BrokerHeartbeatResponse::decode(response, version)?;
            let is_unfenced = it.error_code == 0 && !it.is_fenced;
            promises.extend(is_unfenced.then_some(Promise::Unfenced(from, epoch)));
        }
        ApiKey::AllocateProducerIds => {
            let it = AllocateProducerIdsResponse::decode(response, version)?;
            let end = it.producer_id_start + i64::from(it.producer_id_len);
            promises.extend((it.error_code == 0).then_some(Promise::ProducerIds(end)));
        }
        ApiKey::AlterPartition => {
            for topic in AlterPartitionResponse::decode(response, version)?.topics {
                for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
                    let partition = Partition::new(topic.topic_id.0, it.partition_index);
                    let isr = it.isr.iter().copied().map(NodeId).collect();
                    promises.push(Promise::Isr(partition, it.partition_epoch, isr));
                }
            }
        }
        ApiKey::AssignReplicasToDirs => {
            for dir in AssignReplicasToDirsResponse::decode(response, version)?.directories {
                for topic in &dir.topics {
                    for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
                        let partition = Partition::new(topic.topic_id.0, it.partition_index);
                        promises.push(Promise::Directory(from, partition, dir.id));
                    }
                }
            }
        }
        ApiKey::AddPartitionsToTxn => return added_partitions(version, request, response),
        ApiKey::WriteTxnMarkers => return written_markers(version, request, response),
        _ => {}
    }
    Ok(promises)
}

fn added_partitions(
    version: i16,
    request: &mut Reader<'_>,
    response: &mut Reader<'_>,
) -> Result<Vec<Promise>, DecodeError> {
    let transactions = AddPartitionsToTxnRequest::decode(request, version)?.transactions;
    let results = AddPartitionsToTxnResponse::decode(response, version)?.results_by_transaction;
    let mut promises = Vec::new();
    for (transaction, result) in transactions.iter().zip(&results) {
        assert_eq!(transaction.transactional_id, result.transactional_id);
        let producer = (transaction.producer_id, transaction.producer_epoch);
        for topic in &result.topic_results {
            let partitions = topic.results_by_partition.iter();
            let added = partitions.filter(|it| it.partition_error_code == 0);
            promises.extend(added.map(|it| {
                Promise::InTransaction(producer, topic.name.to_string(), it.partition_index)
            }));
        }
    }
    Ok(promises)
}

fn written_markers(
    version: i16,
    request: &mut Reader<'_>,
    response: &mut Reader<'_>,
) -> Result<Vec<Promise>, DecodeError> {
    let markers = WriteTxnMarkersRequest::decode(request, version)?.markers;
    let results = WriteTxnMarkersResponse::decode(response, version)?.markers;
    let mut promises = Vec::new();
    for (marker, result) in markers.iter().zip(&results) {
        assert_eq!(marker.producer_id, result.producer_id);
        let producer = (marker.producer_id, marker.producer_epoch);
        for topic in &result.topics {
            for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
                let name = topic.name.to_string();
                promises.push(Promise::Marker(producer, name, it.partition_index));
            }
        }
    }
    Ok(promises)
}
