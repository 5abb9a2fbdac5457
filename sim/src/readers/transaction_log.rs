//! An independent replay of `__transaction_state`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Reader;
use ottla_protocol::messages::{TransactionLogKey, TransactionLogValue};
use ottla_record::Batch;

use crate::environment::storage::Storage;
use crate::readers::observer::StoredBatch;
use crate::readers::on_disk;

/// Kafka's codes for the states in which a transaction has open partitions.
pub const ONGOING: i8 = 1;
/// See [`ONGOING`].
pub const PREPARE_COMMIT: i8 = 2;
/// See [`ONGOING`].
pub const PREPARE_ABORT: i8 = 3;
/// Kafka's code for a transaction whose commit markers are written.
pub const COMPLETE_COMMIT: i8 = 4;
/// Kafka's code for a transaction whose abort markers are written.
pub const COMPLETE_ABORT: i8 = 5;

/// The last record of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedTransaction {
    /// The producer id and epoch.
    pub producer: (i64, i16),
    /// Kafka's code for its state.
    pub status: i8,
    /// Its topics and partitions.
    pub partitions: BTreeSet<(String, i32)>,
    /// The previous and the next producer id, or -1.
    pub other_ids: (i64, i64),
    /// Its timeout.
    pub timeout_ms: i32,
    /// The wall time at which it started, or -1.
    pub started_ms: i64,
    /// The wall time of the record.
    pub updated_ms: i64,
    /// The client's transaction version.
    pub version: i16,
}

/// The state of each transactional id.
pub type TransactionLog = BTreeMap<String, LoggedTransaction>;

/// The state of a transactional id before and after one record.
pub type Transition = (Option<LoggedTransaction>, Option<LoggedTransaction>);

/// Applies batches of `__transaction_state`. An error describes a record that cannot be decoded.
pub fn replay(
    log: &mut TransactionLog,
    media: &Storage,
    batches: &[StoredBatch],
) -> Result<Vec<Transition>, String> {
    let mut transitions = Vec::new();
    for stored in batches {
        let bytes = stored.bytes(media);
        let batch = Batch::parse(&bytes).map_err(|why| format!("{why:?}"))?;
        on_disk::each_record(&batch, |record| {
            let applied = apply(log, record.key.unwrap_or_default(), record.value);
            transitions.push(applied.map_err(|why| why.to_string())?);
            Ok(())
        })?;
    }
    Ok(transitions)
}

fn apply(
    log: &mut TransactionLog,
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<Transition, ottla_protocol::DecodeError> {
    let mut key = Reader::new(key);
    let version = key.i16()?;
    let id = TransactionLogKey::decode(&mut key, version)?
        .transactional_id
        .into_owned();
    let Some(mut value) = value.map(Reader::new) else {
        return Ok((log.remove(&id), None));
    };
    let version = value.i16()?;
    let value = TransactionLogValue::decode(&mut value, version)?;
    let topics = value.transaction_partitions.iter().flatten();
    let partitions = topics.flat_map(|it| {
        it.partition_ids
            .iter()
            .map(|index| (it.topic.to_string(), *index))
    });
    let transaction = LoggedTransaction {
        producer: (value.producer_id, value.producer_epoch),
        status: value.transaction_status,
        partitions: partitions.collect(),
        other_ids: (value.previous_producer_id, value.next_producer_id),
        timeout_ms: value.transaction_timeout_ms,
        started_ms: value.transaction_start_timestamp_ms,
        updated_ms: value.transaction_last_update_timestamp_ms,
        version: value.client_transaction_version,
    };
    Ok((log.insert(id, transaction.clone()), Some(transaction)))
}
