//! One transactional id: its producer and the status of its transaction.
//!
//! | status | event | next |
//! |---|---|---|
//! | (none) | InitProducerId | Empty |
//! | Empty, CompleteCommit, CompleteAbort | InitProducerId | Empty, with the next epoch |
//! | Empty, CompleteCommit, CompleteAbort | a partition is added | Ongoing |
//! | Ongoing | a partition is added | Ongoing |
//! | Ongoing | EndTxn | PrepareCommit or PrepareAbort: the outcome is final |
//! | Ongoing | it times out, or another producer takes the id | PrepareAbort, with the next epoch |
//! | PrepareCommit, PrepareAbort | every partition has its marker | CompleteCommit, CompleteAbort |
//! | Empty, CompleteCommit, CompleteAbort | unused for `transactional.id.expiration.ms` | (none) |
//!
//! - Final outcome: the outcome of a prepared transaction never changes.
//! - Unique epochs: an epoch never decreases, and no two producers get the same id and epoch.
//! - Last epoch: no producer gets an epoch above [`LAST_EPOCH`]. Only markers use epoch 32767; the
//!   next request that needs an epoch moves the transactional id to a new producer id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_machine::{Offset, ProducerId};

/// The highest epoch that a producer can get. One more is reserved for fencing it.
pub const LAST_EPOCH: i16 = i16::MAX - 1;

/// Kafka's value for an absent producer id.
pub(super) const NO_PRODUCER: ProducerId = ProducerId(-1);

/// The partitions of a transaction, by topic.
pub type Partitions = BTreeMap<Arc<str>, BTreeSet<i32>>;

/// The status of a transaction, with Kafka's names and numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionStatus {
    /// The producer has not added a partition yet.
    Empty,
    /// The transaction has partitions and no outcome.
    Ongoing,
    /// The commit is final, and its markers are being written.
    PrepareCommit,
    /// The abort is final, and its markers are being written.
    PrepareAbort,
    /// Every partition has its commit marker.
    CompleteCommit,
    /// Every partition has its abort marker.
    CompleteAbort,
}

impl TransactionStatus {
    /// All statuses that a log can contain, indexed by Kafka's numbers.
    pub const ALL: [TransactionStatus; 6] = [
        TransactionStatus::Empty,
        TransactionStatus::Ongoing,
        TransactionStatus::PrepareCommit,
        TransactionStatus::PrepareAbort,
        TransactionStatus::CompleteCommit,
        TransactionStatus::CompleteAbort,
    ];

    /// Kafka's name for the status.
    pub fn name(self) -> &'static str {
        match self {
            TransactionStatus::Empty => "Empty",
            TransactionStatus::Ongoing => "Ongoing",
            TransactionStatus::PrepareCommit => "PrepareCommit",
            TransactionStatus::PrepareAbort => "PrepareAbort",
            TransactionStatus::CompleteCommit => "CompleteCommit",
            TransactionStatus::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether the markers are being written.
    pub fn is_prepared(self) -> bool {
        matches!(
            self,
            TransactionStatus::PrepareCommit | TransactionStatus::PrepareAbort
        )
    }

    /// Whether the transaction was committed or aborted, with or without its markers.
    pub(super) fn has_outcome(self) -> bool {
        !matches!(self, TransactionStatus::Empty | TransactionStatus::Ongoing)
    }

    /// The prepared status for an outcome.
    pub(super) fn prepare(commit: bool) -> TransactionStatus {
        match commit {
            true => TransactionStatus::PrepareCommit,
            false => TransactionStatus::PrepareAbort,
        }
    }
}

/// The stored state of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub epoch: i16,
    /// The previous producer id, or -1.
    pub previous_producer_id: ProducerId,
    /// The producer id that replaces an exhausted one once the markers are written, or -1.
    pub next_producer_id: ProducerId,
    /// The transaction timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The transaction's status.
    pub status: TransactionStatus,
    /// The partitions that the transaction may have written to.
    pub partitions: Partitions,
    /// The wall time at which the transaction started in milliseconds, or -1.
    pub started_ms: i64,
    /// The wall time of this record, in milliseconds.
    pub updated_ms: i64,
    /// The `transaction.version` that the client uses.
    pub version: i16,
    /// The offset of the record. It is set on replay and not stored.
    pub at: Offset,
}

impl Transaction {
    /// The state of a new transactional id.
    pub(super) fn new(producer_id: ProducerId, timeout_ms: i32, now_ms: i64) -> Transaction {
        Transaction {
            producer_id,
            epoch: 0,
            previous_producer_id: NO_PRODUCER,
            next_producer_id: NO_PRODUCER,
            timeout_ms,
            status: TransactionStatus::Empty,
            partitions: Partitions::new(),
            started_ms: -1,
            updated_ms: now_ms,
            version: 0,
            at: Offset(-1),
        }
    }

    /// Whether the producer id has no further epoch for a client. Earlier releases could store an
    /// epoch that had wrapped around to a negative value.
    pub fn is_exhausted(&self) -> bool {
        !(0..LAST_EPOCH).contains(&self.epoch)
    }

    /// Whether a client may use the current producer id and epoch.
    pub(super) fn has_usable_epoch(&self) -> bool {
        (0..=LAST_EPOCH).contains(&self.epoch)
    }

    /// Whether `producer_id` replaces the current id as soon as the markers are written. The client
    /// learns the new id from EndTxn, so it can use it before then.
    pub(super) fn is_rotating_to(&self, producer_id: ProducerId) -> bool {
        producer_id != NO_PRODUCER && producer_id == self.next_producer_id
    }

    /// Whether `producer` is the exhausted predecessor of the current producer id.
    pub(super) fn was_rotated_from(&self, (producer_id, epoch): (ProducerId, i16)) -> bool {
        producer_id != NO_PRODUCER
            && producer_id == self.previous_producer_id
            && epoch >= LAST_EPOCH
    }

    /// The same state under a new producer id, at epoch 0.
    pub(super) fn rotated(&self, producer_id: ProducerId, now_ms: i64) -> Transaction {
        Transaction {
            producer_id,
            epoch: 0,
            previous_producer_id: self.producer_id,
            updated_ms: now_ms,
            ..self.clone()
        }
    }

    /// The same state at the next epoch, or under the id `fresh` if the epochs are exhausted.
    pub(super) fn bumped(&self, fresh: ProducerId, now_ms: i64) -> Transaction {
        match self.is_exhausted() {
            true => self.rotated(fresh, now_ms),
            false => Transaction {
                epoch: self.epoch + 1,
                ..self.clone()
            },
        }
    }

    /// Whether the transaction includes all of `partitions`.
    pub(super) fn contains_all(&self, partitions: &Partitions) -> bool {
        partitions.iter().all(|(topic, indexes)| {
            let known = self.partitions.get(topic);
            known.is_some_and(|known| indexes.is_subset(known))
        })
    }

    /// The same producer id and epoch with no transaction.
    pub(super) fn emptied(&self, timeout_ms: i32, now_ms: i64) -> Transaction {
        Transaction {
            previous_producer_id: self.previous_producer_id,
            epoch: self.epoch,
            version: self.version,
            ..Transaction::new(self.producer_id, timeout_ms, now_ms)
        }
    }

    /// The state after adding `partitions`, which starts a transaction if none is ongoing.
    pub(super) fn with_partitions(
        &self,
        partitions: &Partitions,
        version: i16,
        now_ms: i64,
    ) -> Transaction {
        let mut next = self.clone();
        if self.status != TransactionStatus::Ongoing {
            next.partitions.clear();
            next.started_ms = now_ms;
        }
        for (topic, indexes) in partitions {
            let known = next.partitions.entry(Arc::clone(topic)).or_default();
            known.extend(indexes);
        }
        Transaction {
            status: TransactionStatus::Ongoing,
            updated_ms: now_ms,
            version,
            ..next
        }
    }

    /// The state with its outcome fixed. From `transaction.version` 2 every transaction bumps the
    /// epoch; before that, only an abort that fences the producer does.
    pub(super) fn prepared(
        &self,
        commit: bool,
        bump_epoch: bool,
        next_producer_id: ProducerId,
        now_ms: i64,
    ) -> Transaction {
        Transaction {
            status: TransactionStatus::prepare(commit),
            // Kafka and earlier releases could start a transaction at epoch 32767. Partitions
            // accept its marker at the same epoch.
            epoch: self.epoch.saturating_add(i16::from(bump_epoch)),
            next_producer_id,
            updated_ms: now_ms,
            ..self.clone()
        }
    }

    /// The state after every partition has its marker.
    pub(super) fn completed(&self, now_ms: i64) -> Transaction {
        let rotates = self.next_producer_id != NO_PRODUCER;
        let (producer_id, epoch) = self.next_producer();
        Transaction {
            producer_id,
            epoch,
            previous_producer_id: match rotates {
                true => self.producer_id,
                false => self.previous_producer_id,
            },
            next_producer_id: NO_PRODUCER,
            status: match self.status {
                TransactionStatus::PrepareCommit => TransactionStatus::CompleteCommit,
                _ => TransactionStatus::CompleteAbort,
            },
            partitions: Partitions::new(),
            updated_ms: now_ms,
            ..self.clone()
        }
    }

    /// The id and epoch with which the producer continues.
    pub(super) fn next_producer(&self) -> (ProducerId, i16) {
        match self.next_producer_id {
            NO_PRODUCER => (self.producer_id, self.epoch),
            next => (next, 0),
        }
    }
}
