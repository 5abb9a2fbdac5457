//! Transactions as one partition sees them: the first batch of a producer opens one, a marker ends it. What was aborted goes to the
//! transaction index, so that a reader of committed records can leave it out.
//!
//! - X1: a transaction that has ended holds up the last stable offset until its marker is below the high watermark.
//! - X2: a marker that is undone leaves the transaction open, as it was.

use ottla_machine::{LeaderEpoch, Now, Offset, ProducerId, planted};
use ottla_record::{
    ABORT, Batch, BuilderSettings, COMMIT, Header, control_batch, control_kind,
    end_transaction_epoch, end_transaction_value,
};

use crate::indexes::Aborted;
use crate::producer_state::{Marker, Producer, ValidationResult};
use crate::{Appended, Log, Origin, Refusal};

/// From this `transaction.version` on a marker has a later epoch than the records before it (KIP-890).
const EPOCH_PER_TRANSACTION: i16 = 2;

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndTransaction {
    /// Whose it is.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// Committed, or aborted.
    pub commit: bool,
    /// The leader epoch of the coordinator that has decided it.
    pub coordinator_epoch: i32,
    /// By which `transaction.version`.
    pub version: i16,
}

/// What a client's batch would do that begins a transaction in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BeginTransaction {
    /// Whose it is.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The batch's first sequence number, if the log has no state of the producer to check it with.
    pub unchecked_sequence: Option<i32>,
}

/// A transaction whose marker is in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EndedTransaction {
    /// Its first offset.
    first: i64,
    /// The marker's.
    marker: i64,
}

impl Log {
    /// Which transaction a client's batch would begin here; `None` when it is of none, or of one that is open.
    pub fn begins_transaction(&self, records: &[u8]) -> Option<BeginTransaction> {
        let header = Header::parse(records).ok()?;
        if !header.is_transactional() || !header.has_producer_id() {
            return None;
        }
        let (producer_id, producer_epoch) = (ProducerId(header.producer_id), header.producer_epoch);
        let came_before = matches!(
            self.producers.validate(&header, self.switch),
            Ok(ValidationResult::Duplicate { .. })
        );
        let is_open = self
            .producers
            .is_in_transaction(producer_id, producer_epoch);
        (!came_before && !is_open).then_some(BeginTransaction {
            producer_id,
            producer_epoch,
            unchecked_sequence: (!self.producers.knows(producer_id))
                .then_some(header.base_sequence),
        })
    }

    /// Whether this producer has a transaction open here.
    pub fn is_in_transaction(&self, id: ProducerId, epoch: i16) -> bool {
        self.producers.is_in_transaction(id, epoch)
    }

    /// Appends the marker of a transaction's end. One that came before is appended again, and changes nothing.
    pub fn end_transaction(
        &mut self,
        now: Now,
        end: EndTransaction,
        epoch: LeaderEpoch,
    ) -> Result<Appended, Refusal> {
        self.producers
            .validate_end(&end, end.version >= EPOCH_PER_TRANSACTION)?;
        let settings = BuilderSettings {
            producer_id: end.producer_id.0,
            producer_epoch: end.producer_epoch,
            transactional: true,
            ..BuilderSettings::default()
        };
        let kind = if end.commit { COMMIT } else { ABORT };
        let value = end_transaction_value(end.coordinator_epoch);
        let batch = control_batch(settings, now.wall.0, &[(kind, &value)]);
        self.append(now, batch, epoch, Origin::Node)
    }

    /// The first offset that a reader of committed records must not reach yet, because it is of a transaction that may go either way.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let open = self.producers.first_unstable(self.start);
        let ended = self
            .ended_transactions
            .iter()
            .map(|it| Offset(it.first).max(self.start));
        open.into_iter().chain(ended).min()
    }

    /// What a batch says of its producer, offsets stamped. Answers what was known before.
    pub(crate) fn remember_producer(
        &mut self,
        header: &Header,
        records: &[u8],
    ) -> Option<Producer> {
        match marker(header, records) {
            Some(marker) => {
                let (before, first) = self.end_of(header, marker);
                let ended = first.map(|first| EndedTransaction {
                    first,
                    marker: header.base_offset,
                });
                self.ended_transactions.extend(ended);
                before
            }
            None => self.producers.apply(header, self.switch),
        }
    }

    /// A marker ends the transaction of its producer. Answers what was known before, and the transaction's first offset.
    pub(crate) fn end_of(
        &mut self,
        header: &Header,
        marker: Marker,
    ) -> (Option<Producer>, Option<i64>) {
        let (before, first) = self.producers.end(header, marker);
        if let Some(first) = first.filter(|_| !marker.commit) {
            let stable = self.producers.first_unstable(self.start);
            self.aborted.add(Aborted {
                producer_id: header.producer_id,
                first,
                last: header.base_offset,
                last_stable: stable.map_or(header.next_offset(), |first| first.0),
            });
        }
        (before, first)
    }

    /// X1.
    pub(crate) fn settle_transactions(&mut self) {
        let stable = match planted!(self.switch, "marker-counts-before-it-is-committed") {
            true => i64::MAX,
            false => self.high_watermark.0,
        };
        while self
            .ended_transactions
            .pop_front_if(|it| it.marker < stable)
            .is_some()
        {}
    }

    /// X2: what lies at `from` and behind it never happened.
    pub(crate) fn undo_ends(&mut self, from: Offset) {
        self.ended_transactions.retain(|it| it.marker < from.0);
        self.aborted.forget(from, Offset(i64::MAX));
    }
}

/// The end of a transaction, if the batch is one.
pub(crate) fn marker(header: &Header, bytes: &[u8]) -> Option<Marker> {
    if !header.is_control() {
        return None;
    }
    let batch = Batch::parse(bytes).ok()?;
    let records = batch.records(bytes.len()).ok()?;
    let record = records.iter().next()?.ok()?;
    let kind = control_kind(record.key).ok()?;
    if kind != COMMIT && kind != ABORT {
        return None;
    }
    Some(Marker {
        coordinator_epoch: end_transaction_epoch(record.value).ok()?,
        commit: kind == COMMIT,
    })
}
