//! The requests that brokers send each other for transactions: WriteTxnMarkers from a coordinator
//! to a leader, and AddPartitionsToTxn from a leader to a coordinator.

use std::ops::RangeInclusive;

use ottla_coordinator::transaction::Markers;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use ottla_protocol::{ApiKey, EncodeError, Writer};
use ottla_shard::AddPartition;

/// A request that is encoded once the receiver's version is known.
#[derive(Clone, Debug)]
pub(crate) enum TransactionRequest {
    /// The markers of one or more transactions, for partitions that the receiver leads.
    WriteMarkers(Vec<Markers>),
    /// Adds a partition to a transaction, or verifies that it was added.
    AddPartition(AddPartition),
}

impl TransactionRequest {
    pub fn key(&self) -> ApiKey {
        match self {
            TransactionRequest::WriteMarkers(_) => ApiKey::WriteTxnMarkers,
            TransactionRequest::AddPartition(_) => ApiKey::AddPartitionsToTxn,
        }
    }

    /// The versions that can carry the request.
    pub fn versions(&self) -> RangeInclusive<i16> {
        match self {
            // Kafka 4.1 and older have version 1 only. It omits the transaction version.
            TransactionRequest::WriteMarkers(_) => 1..=2,
            // Versions below 4 are for clients.
            TransactionRequest::AddPartition(_) => 4..=5,
        }
    }

    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        match self {
            TransactionRequest::WriteMarkers(all) => {
                let markers = all.iter().map(marker).collect();
                WriteTxnMarkersRequest { markers }.encode(w, version)
            }
            TransactionRequest::AddPartition(add) => add_partition(add).encode(w, version),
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
