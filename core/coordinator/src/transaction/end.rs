//! Ends a transaction, on EndTxn, on a timeout or to fence its producer, and completes it once the
//! markers are written.
//!
//! From `transaction.version` 2, EndTxn bumps the producer epoch and is handled as follows:
//!
//! | Transaction | Commit | Abort |
//! |---|---|---|
//! | Ongoing | prepared | prepared |
//! | Empty | INVALID_TXN_STATE | bumps the epoch |
//! | ended; the request is a retry | succeeds if it committed | succeeds if it aborted |
//! | ended; nothing written since | INVALID_TXN_STATE | bumps the epoch after the markers |
//!
//! Older clients keep their epoch, so the coordinator cannot recognize their retries. It accepts
//! any request that matches the last outcome, but only after writing that outcome again: the
//! request may be for a later transaction, which a newer coordinator has started.

use std::sync::Arc;

use ottla_machine::{Emit, Now, ProducerId, Release, plant, sometimes};
use ottla_protocol::ErrorCode;

use super::limits;
use super::messages::{Markers, Producer, Response};
use super::soft::TransactionSoftState;
use super::state::{LAST_EPOCH, NO_PRODUCER, Transaction, TransactionStatus};
use super::turn::{Disposition, Turn};
use super::view::Timer;

/// The `transaction.version` from which every transaction has its own producer epoch.
pub(super) const EPOCH_PER_TRANSACTION: i16 = 2;

/// The fields of [`Request::End`](super::Request::End).
pub(super) struct EndTxn<'a> {
    pub id: &'a Arc<str>,
    pub producer: Producer,
    pub commit: bool,
    pub version: i16,
    pub fresh: Option<ProducerId>,
}

impl EndTxn<'_> {
    fn bumps_epoch(&self) -> bool {
        self.version >= EPOCH_PER_TRANSACTION
    }

    /// Whether the request repeats the one that ended `transaction`. A client that bumps its epoch
    /// never retries an older client's transaction: it would get the epoch of the producer that
    /// fenced it.
    fn is_retry_of(&self, transaction: &Transaction) -> bool {
        let (producer_id, epoch) = self.producer;
        let same_id = producer_id == transaction.producer_id;
        if !transaction.status.has_outcome() {
            return false;
        }
        if !self.bumps_epoch() {
            return same_id && epoch == transaction.epoch;
        }
        let bumped = same_id && i32::from(epoch) + 1 == i32::from(transaction.epoch);
        let rotated = transaction.was_rotated_from(self.producer) && transaction.epoch == 0;
        transaction.version >= EPOCH_PER_TRANSACTION && (bumped || rotated)
    }

    /// The error for a producer id that does not belong to the transactional id.
    fn wrong_id_error(&self, transaction: &Transaction) -> ErrorCode {
        match self.bumps_epoch() && transaction.was_rotated_from(self.producer) {
            true => ErrorCode::ProducerFenced,
            false => ErrorCode::InvalidProducerIdMapping,
        }
    }
}

pub(super) fn end_txn<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    request: &EndTxn<'_>,
) -> Result<Disposition, ErrorCode> {
    let transaction = turn.hard.get(request.id);
    let transaction = transaction.ok_or(ErrorCode::InvalidProducerIdMapping)?;
    if request.is_retry_of(transaction) {
        return confirm_outcome(turn, transaction, request);
    }
    let (producer_id, epoch) = request.producer;
    let is_next_id = transaction.is_rotating_to(producer_id);
    if is_next_id {
        return Ok(await_markers(turn));
    }
    if producer_id != transaction.producer_id {
        return Err(request.wrong_id_error(transaction));
    }
    plant!(turn.fx, "end-of-an-old-epoch-taken" => let epoch = transaction.epoch);
    if epoch != transaction.epoch {
        return Err(ErrorCode::ProducerFenced);
    }
    let has_pending_markers = transaction.status.is_prepared();
    if has_pending_markers {
        return Ok(await_markers(turn));
    }
    sometimes!(turn.fx, "a transaction was about to be prepared");
    prepare(soft, turn, transaction, request)
}

/// Writes the outcome that the producer requested.
fn prepare<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    transaction: &Transaction,
    request: &EndTxn<'_>,
) -> Result<Disposition, ErrorCode> {
    let bumps = request.bumps_epoch();
    let is_ongoing = transaction.status == TransactionStatus::Ongoing;
    if !is_ongoing && (request.commit || !bumps) {
        return Err(ErrorCode::InvalidTxnState);
    }
    let next_id = match bumps && transaction.is_exhausted() {
        true => request.fresh.ok_or(ErrorCode::CoordinatorLoadInProgress)?,
        false => NO_PRODUCER,
    };
    let now = turn.wall();
    let mut ended = transaction.prepared(request.commit, bumps, next_id, now);
    ended.version = request.version;
    let response = Response::Producer(ended.next_producer());
    if !is_ongoing {
        // No partition needs a marker.
        sometimes!(turn.fx, "an empty transaction was aborted");
        ended.started_ms = now;
        ended = ended.completed(now);
    }
    if bumps {
        soft.set_last_producer(request.id, Some(request.producer));
    }
    turn.store(request.id, ended);
    Ok(Disposition::Respond(response, Release::WithRecords))
}

fn await_markers<E: Emit>(turn: &mut Turn<'_, E>) -> Disposition {
    sometimes!(turn.fx, "EndTxn waited for markers");
    Disposition::AwaitMarkers
}

/// Repeats the original response to a retry that requests the same outcome.
fn confirm_outcome<E: Emit>(
    turn: &mut Turn<'_, E>,
    transaction: &Transaction,
    request: &EndTxn<'_>,
) -> Result<Disposition, ErrorCode> {
    let committed = matches!(
        transaction.status,
        TransactionStatus::PrepareCommit | TransactionStatus::CompleteCommit
    );
    if committed != request.commit {
        return Err(ErrorCode::InvalidTxnState);
    }
    let next = transaction.next_producer();
    if !request.bumps_epoch() {
        // A request that waited for the markers could end the next transaction instead.
        if transaction.status.is_prepared() {
            // If the record never commits, the timeout makes the client look for the coordinator.
            let busy = Response::Refused(ErrorCode::ConcurrentTransactions);
            return Ok(Disposition::Respond(busy, Release::After(transaction.at)));
        }
        turn.store(request.id, transaction.clone());
        return Ok(Disposition::Respond(
            Response::Producer(next),
            Release::WithRecords,
        ));
    }
    let needs_new_id = next.1 > LAST_EPOCH;
    if !needs_new_id {
        let release = Release::After(transaction.at);
        return Ok(Disposition::Respond(Response::Producer(next), release));
    }
    // The coordinator fenced the producer at its last epoch, when it had no new id at hand.
    if transaction.status.is_prepared() {
        return Ok(await_markers(turn));
    }
    let fresh = request.fresh.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
    turn.store(request.id, transaction.rotated(fresh, turn.wall()));
    let response = Response::Producer((fresh, 0));
    Ok(Disposition::Respond(response, Release::WithRecords))
}

/// Aborts an ongoing transaction and bumps the epoch, which fences its producer.
pub(super) fn fence<E: Emit>(turn: &mut Turn<'_, E>, id: &Arc<str>, transaction: &Transaction) {
    let mut aborted = transaction.prepared(false, true, NO_PRODUCER, turn.wall());
    // The markers have a new epoch whatever the client's version is, so partitions can reject a
    // late duplicate.
    aborted.version = aborted.version.max(turn.view.transaction_version());
    turn.store(id, aborted);
}

/// The milliseconds until the transaction times out.
pub(super) fn time_left(transaction: &Transaction, now: Now) -> i64 {
    let timeout_ms = i64::from(transaction.timeout_ms);
    let age_ms = now.without_gap().age_ms(transaction.started_ms);
    timeout_ms.saturating_sub(age_ms).clamp(0, timeout_ms)
}

/// Aborts a transaction whose timer has expired. The wall clock is not checked again, because it
/// may have been set back since the timer was started.
pub(super) fn on_timeout<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    id: &Arc<str>,
) {
    let Some(transaction) = turn.hard.get(id) else {
        return;
    };
    let is_ongoing = transaction.status == TransactionStatus::Ongoing;
    if !is_ongoing {
        return;
    }
    sometimes!(turn.fx, "a transaction timed out");
    // As in Kafka, the producer may resume with InitProducerId only from `transaction.version` 2.
    let may_resume = turn.view.transaction_version() >= EPOCH_PER_TRANSACTION;
    let producer = (transaction.producer_id, transaction.epoch);
    soft.set_last_producer(id, may_resume.then_some(producer));
    fence(turn, id, transaction);
    turn.schedule(Timer::Timeout(Arc::clone(id)), limits::RETRY_MS);
}

/// Completes a transaction, now that every partition has its marker.
pub(super) fn on_markers_written<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    markers: &Markers,
) {
    soft.markers_written
        .insert(Arc::clone(&markers.id), markers.at);
    complete(soft, turn, &markers.id);
}

/// Writes CompleteCommit or CompleteAbort, unless the log already has it.
pub(super) fn complete<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    id: &Arc<str>,
) {
    let prepared = turn.hard.get(id).filter(|it| it.status.is_prepared());
    let written = soft.markers_written.get(id).copied();
    let Some(transaction) = prepared.filter(|it| Some(it.at) == written) else {
        soft.markers_written.remove(id);
        return;
    };
    sometimes!(turn.fx, "all markers of a transaction were written");
    let completed = transaction.completed(turn.wall());
    turn.store(id, completed);
    // Tries again if the append is rejected.
    turn.schedule(Timer::Completion(Arc::clone(id)), limits::RETRY_MS);
    if soft.waiting.contains_key(id) {
        turn.continue_next_turn(Timer::Resume(Arc::clone(id)));
    }
}
