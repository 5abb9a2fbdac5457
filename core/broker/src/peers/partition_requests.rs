//! The requests that brokers send each other for their partitions and coordinators:
//! WriteTxnMarkers, AddPartitionsToTxn, the share state RPCs, and Produce for dead letters.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::share;
use ottla_coordinator::transaction::Markers;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use ottla_protocol::{ApiKey, EncodeError, Records, Uuid, Writer};
use ottla_shard::{AddPartition, PartitionId};

use super::share_state_codec;
use crate::limits;

/// A request that is encoded once the receiver's version is known.
#[derive(Clone, Debug)]
pub(crate) enum PartitionRequest {
    /// The markers of one or more transactions, for partitions that the receiver leads.
    WriteMarkers(Vec<Markers>),
    /// Adds a partition to a transaction, or verifies that it was added.
    AddPartition(AddPartition),
    /// One or more requests to share coordinators, with the same group and kind of operation.
    ShareState(Vec<share::Request>),
    /// A record batch for a partition of the topic with this name.
    Produce(Arc<str>, PartitionId, Bytes),
}

impl PartitionRequest {
    pub fn key(&self) -> ApiKey {
        match self {
            PartitionRequest::WriteMarkers(_) => ApiKey::WriteTxnMarkers,
            PartitionRequest::AddPartition(_) => ApiKey::AddPartitionsToTxn,
            PartitionRequest::ShareState(all) => share_state_codec::api_key(&all[0].operation),
            PartitionRequest::Produce(..) => ApiKey::Produce,
        }
    }

    /// The versions that can carry the request.
    pub fn versions(&self) -> RangeInclusive<i16> {
        match self {
            // Kafka 4.1 and older have version 1 only. It omits the transaction version.
            PartitionRequest::WriteMarkers(_) => 1..=2,
            // Versions below 4 are for clients.
            PartitionRequest::AddPartition(_) => 4..=5,
            PartitionRequest::ShareState(_) | PartitionRequest::Produce(..) => {
                ottla_protocol::versions(self.key())
            }
        }
    }

    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        match self {
            PartitionRequest::WriteMarkers(all) => {
                let markers = all.iter().map(marker).collect();
                WriteTxnMarkersRequest { markers }.encode(w, version)
            }
            PartitionRequest::AddPartition(add) => add_partition(add).encode(w, version),
            PartitionRequest::ShareState(all) => share_state_codec::encode_request(all, w, version),
            PartitionRequest::Produce(topic, partition, batch) => {
                produce(topic, *partition, batch, version).encode(w, version)
            }
        }
    }
}

fn marker(markers: &Markers) -> WritableTxnMarker<'_> {
    let (producer_id, producer_epoch) = markers.producer;
    let topics = markers.partitions.iter();
    let topics = topics.map(|(topic, indexes)| WritableTxnMarkerTopic {
        name: (&**topic).into(),
        partition_indexes: indexes.iter().copied().collect(),
    });
    WritableTxnMarker {
        producer_id: producer_id.0,
        producer_epoch,
        transaction_result: markers.commit,
        topics: topics.collect(),
        coordinator_epoch: markers.coordinator_epoch,
        transaction_version: i8::try_from(markers.version).unwrap_or_default(),
    }
}

fn produce<'a>(
    topic: &'a str,
    id: PartitionId,
    batch: &'a [u8],
    version: i16,
) -> ProduceRequest<'a> {
    const FIRST_WITH_TOPIC_IDS: i16 = 13;
    let (name, topic_id) = match version {
        FIRST_WITH_TOPIC_IDS.. => ("", id.topic_id),
        _ => (topic, Uuid::ZERO),
    };
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: limits::DEAD_LETTER_REPLICATION_TIMEOUT_MS,
        topic_data: vec![TopicProduceData {
            name: name.into(),
            topic_id,
            partition_data: vec![PartitionProduceData {
                index: id.index,
                records: Some(Records::Bytes(batch)),
            }]
            .into(),
        }],
    }
}

fn add_partition(add: &AddPartition) -> AddPartitionsToTxnRequest<'_> {
    AddPartitionsToTxnRequest {
        transactions: vec![AddPartitionsToTxnTransaction {
            transactional_id: (&*add.transactional_id).into(),
            producer_id: add.producer_id.0,
            producer_epoch: add.producer_epoch,
            verify_only: add.verify_only,
            topics: vec![AddPartitionsToTxnTopic {
                name: (&*add.topic).into(),
                partitions: vec![add.partition],
            }],
        }],
        ..AddPartitionsToTxnRequest::default()
    }
}
