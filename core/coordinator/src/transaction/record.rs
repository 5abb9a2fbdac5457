//! Owned records of `__transaction_state`, converted from and to Kafka's keys and values.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::{Offset, ProducerId};
use ottla_protocol::messages::transaction_log_value::{PartitionsSchema, TransactionLogValue};
use ottla_protocol::messages::{TransactionLogKey, TransactionRecord};
use ottla_protocol::{DecodeError, EncodeError};

use super::state::{Partitions, Transaction, TransactionStatus};

/// The state of a transactional id, or its tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The transactional id; `None` for an unknown record type.
    pub id: Option<Arc<str>>,
    /// The transaction's state.
    pub transaction: Option<Arc<Transaction>>,
    /// The record version: 0 below `transaction.version` 1.
    pub version: i16,
}

impl Record {
    /// Decodes a record.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, DecodeError> {
        let version = value
            .and_then(<[u8]>::first_chunk)
            .map_or(0, |it| i16::from_be_bytes(*it));
        let (id, transaction) = match TransactionRecord::decode(key, value)? {
            TransactionRecord::TransactionLog(key, value) => {
                let transaction = value.as_ref().map(read).transpose()?;
                (
                    Some((*key.transactional_id).into()),
                    transaction.map(Arc::new),
                )
            }
            TransactionRecord::Unknown(..) => (None, None),
        };
        Ok(Record {
            id,
            transaction,
            version,
        })
    }

    /// Encodes the key and the value.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let key = TransactionLogKey {
            transactional_id: self.id.as_deref().unwrap_or_default().into(),
        };
        let value = self.transaction.as_deref().map(written);
        TransactionRecord::TransactionLog(key, value).encode(self.version)
    }
}

fn read(value: &TransactionLogValue<'_>) -> Result<Transaction, DecodeError> {
    let status = usize::try_from(value.transaction_status).ok();
    let status = status.and_then(|number| TransactionStatus::ALL.get(number).copied());
    let mut partitions = Partitions::new();
    for topic in value.transaction_partitions.iter().flatten() {
        let known: &mut BTreeSet<i32> = partitions.entry((*topic.topic).into()).or_default();
        known.extend(&topic.partition_ids);
    }
    Ok(Transaction {
        producer_id: ProducerId(value.producer_id),
        epoch: value.producer_epoch,
        previous_producer_id: ProducerId(value.previous_producer_id),
        next_producer_id: ProducerId(value.next_producer_id),
        timeout_ms: value.transaction_timeout_ms,
        status: status.ok_or(DecodeError::Key {
            key: value.transaction_status.into(),
        })?,
        partitions,
        started_ms: value.transaction_start_timestamp_ms,
        updated_ms: value.transaction_last_update_timestamp_ms,
        version: value.client_transaction_version,
        at: Offset(-1),
    })
}

fn written(transaction: &Transaction) -> TransactionLogValue<'_> {
    let partitions = transaction.partitions.iter();
    let partitions = partitions.map(|(topic, indexes)| PartitionsSchema {
        topic: (&**topic).into(),
        partition_ids: indexes.iter().copied().collect(),
    });
    TransactionLogValue {
        producer_id: transaction.producer_id.0,
        previous_producer_id: transaction.previous_producer_id.0,
        next_producer_id: transaction.next_producer_id.0,
        producer_epoch: transaction.epoch,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.status as i8,
        // Kafka writes null for an empty transaction.
        transaction_partitions: (transaction.status != TransactionStatus::Empty)
            .then(|| partitions.collect()),
        transaction_last_update_timestamp_ms: transaction.updated_ms,
        transaction_start_timestamp_ms: transaction.started_ms,
        client_transaction_version: transaction.version,
        ..TransactionLogValue::default()
    }
}
