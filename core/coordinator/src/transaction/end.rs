//! The end of a transaction: EndTxn, a time that is up, a producer that is fenced; the markers that are written; and that it is over.
//!
//! | a client of `transaction.version` 2 | commits | aborts |
//! |---|---|---|
//! | Ongoing | decided | decided |
//! | Empty | INVALID_TXN_STATE | gets the next epoch |
//! | ended, and it asks again | what it was told, if it committed | what it was told, if it aborted |
//! | ended, and it has not written since | INVALID_TXN_STATE | gets the next epoch, once all markers of the last one are there |
//!
//! Older clients keep their epoch: whether they ask again cannot be seen, so whoever asks for what it was is told that.

use std::sync::Arc;

use ottla_machine::{Emit, Now, Offset, Ticket, planted, sometimes};
use ottla_protocol::ErrorCode;

use super::limits;
use super::messages::{Markers, Producer, Request, Response};
use super::soft::TransactionSoftState;
use super::state::{LAST_EPOCH, NO_PRODUCER, Transaction, TransactionStatus};
use super::turn::Turn;
use super::view::Timer;

/// From this `transaction.version` on every transaction has an epoch of its own.
const EPOCH_PER_TRANSACTION: i16 = 2;

pub(super) fn end<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    request: Request,
) {
    let Request::End {
        ref id,
        producer,
        commit,
        version,
        fresh,
    } = request
    else {
        return;
    };
    let Some(transaction) = turn.hard.get(id) else {
        return turn.refuse(ticket, ErrorCode::InvalidProducerIdMapping);
    };
    let bumps = version >= EPOCH_PER_TRANSACTION;
    if is_again(transaction, producer, bumps) {
        return confirm(soft, turn, ticket, transaction, request);
    }
    if transaction.is_rotating_to(producer.0) {
        return after_markers(soft, turn, ticket, request);
    }
    if producer.0 != transaction.producer_id {
        return turn.refuse(ticket, wrong_id_error(transaction, producer, bumps));
    }
    if producer.1 != transaction.epoch && !planted!(turn.fx, "end-of-an-old-epoch-taken") {
        return turn.refuse(ticket, ErrorCode::ProducerFenced);
    }
    if transaction.status.is_prepared() && !planted!(turn.fx, "markers-forgotten-for-an-abort") {
        return after_markers(soft, turn, ticket, request);
    }
    let is_open = transaction.status == TransactionStatus::Ongoing;
    if !is_open && (commit || !bumps) {
        return turn.refuse(ticket, ErrorCode::InvalidTxnState);
    }
    let next = match fresh {
        Some(fresh) if bumps && transaction.is_exhausted() => fresh,
        None if bumps && transaction.is_exhausted() => {
            return turn.refuse(ticket, ErrorCode::CoordinatorLoadInProgress);
        }
        _ => NO_PRODUCER,
    };
    let now = turn.wall();
    let mut ended = transaction.prepared(commit, bumps, next, now);
    ended.version = version;
    let answer = Response::Producer(ended.next_producer());
    if !is_open {
        // It has no partition that would have to know.
        sometimes!(
            turn.fx,
            "a transaction was aborted that had written nothing"
        );
        ended.started_ms = now;
        ended = ended.completed(now);
    }
    if bumps {
        soft.set_last_producer(id, Some(producer));
    }
    turn.store(id, ended);
    if planted!(turn.fx, "end-answered-before-durable") {
        return turn.answer_after(ticket, Offset(-1), answer);
    }
    turn.answer(ticket, answer);
}

/// The error for a producer id that the transactional id does not have.
fn wrong_id_error(transaction: &Transaction, producer: Producer, bumps: bool) -> ErrorCode {
    match bumps && transaction.was_rotated_from(producer) {
        true => ErrorCode::ProducerFenced,
        false => ErrorCode::InvalidProducerIdMapping,
    }
}

/// What ended last is not over yet.
fn after_markers<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    request: Request,
) {
    let Request::End { ref id, .. } = request else {
        return;
    };
    sometimes!(
        turn.fx,
        "a transaction without records ended before all markers of the last one were there"
    );
    let id = Arc::clone(id);
    turn.wait(soft, &id, ticket, request);
}

/// A client that asks again is told what it was told, if it asks for the same.
fn confirm<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    transaction: &Transaction,
    request: Request,
) {
    let Request::End {
        ref id,
        commit,
        version,
        fresh,
        ..
    } = request
    else {
        return;
    };
    let was_so = matches!(
        (transaction.status, commit),
        (
            TransactionStatus::PrepareCommit | TransactionStatus::CompleteCommit,
            true
        ) | (
            TransactionStatus::PrepareAbort | TransactionStatus::CompleteAbort,
            false
        )
    );
    if !was_so && !planted!(turn.fx, "end-of-a-timed-out-transaction-confirmed") {
        return turn.refuse(ticket, ErrorCode::InvalidTxnState);
    }
    let next = transaction.next_producer();
    if next.1 <= LAST_EPOCH || version < EPOCH_PER_TRANSACTION {
        return turn.answer_after(ticket, transaction.at, Response::Producer(next));
    }
    // The coordinator fenced the producer at its last epoch, when it had no new id at hand (T5).
    if transaction.status.is_prepared() {
        return after_markers(soft, turn, ticket, request);
    }
    let Some(fresh) = fresh else {
        return turn.refuse(ticket, ErrorCode::CoordinatorLoadInProgress);
    };
    turn.store(id, transaction.rotated(fresh, turn.wall()));
    turn.answer(ticket, Response::Producer((fresh, 0)));
}

/// Whether a client asks again for what was decided already. Of an older client's transaction no newer one does: it would be given the epoch
/// of the producer that has fenced it.
fn is_again(transaction: &Transaction, (producer_id, epoch): Producer, bumps: bool) -> bool {
    let is_ended = !matches!(
        transaction.status,
        TransactionStatus::Empty | TransactionStatus::Ongoing
    ) && (!bumps || transaction.version >= EPOCH_PER_TRANSACTION);
    let is_its = producer_id == transaction.producer_id;
    let rotated = transaction.was_rotated_from((producer_id, epoch)) && transaction.epoch == 0;
    is_ended
        && match bumps {
            true => is_its && i32::from(epoch) + 1 == i32::from(transaction.epoch) || rotated,
            false => is_its && epoch == transaction.epoch,
        }
}

/// What a producer has open is aborted, and it may not go on.
pub(super) fn fence<E: Emit>(turn: &mut Turn<'_, E>, id: &Arc<str>, transaction: &Transaction) {
    let fenced = !planted!(turn.fx, "timed-out-producer-goes-on");
    let mut aborted = transaction.prepared(false, fenced, NO_PRODUCER, turn.wall());
    if fenced {
        // The markers have a new epoch whatever the client's version is, so partitions can reject
        // a late copy.
        aborted.version = aborted.version.max(turn.view.transaction_version());
    }
    turn.store(id, aborted);
}

/// How long a transaction may go on, milliseconds.
pub(super) fn time_left(transaction: &Transaction, now: Now) -> i64 {
    let end = transaction
        .started_ms
        .saturating_add(transaction.timeout_ms.into());
    end.saturating_sub(now.wall.0)
        .clamp(0, transaction.timeout_ms.into())
}

/// A transaction has lasted for too long: its timer was set when it began, or by the leader term that found it. The date is not asked again, for it
/// may have been put back.
pub(super) fn timed_out<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    id: &Arc<str>,
) {
    let lasts = |it: &&Transaction| {
        let decided = it.status.is_prepared() && planted!(turn.fx, "decided-transaction-timed-out");
        it.status == TransactionStatus::Ongoing || decided
    };
    let Some(transaction) = turn.hard.get(id).filter(lasts) else {
        return;
    };
    sometimes!(turn.fx, "a transaction was aborted because its time was up");
    // As in Kafka, the producer may resume with InitProducerId only from `transaction.version` 2.
    let may_resume = turn.view.transaction_version() >= EPOCH_PER_TRANSACTION;
    let producer = (transaction.producer_id, transaction.epoch);
    soft.set_last_producer(id, may_resume.then_some(producer));
    fence(turn, id, transaction);
    turn.set(Timer::Timeout(Arc::clone(id)), limits::AGAIN_MS);
}

/// Every partition has its marker.
pub(super) fn marked<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    markers: &Markers,
) {
    soft.marked.insert(Arc::clone(&markers.id), markers.at);
    complete(soft, turn, &markers.id);
}

/// Says that a transaction is over, if it is not said already.
pub(super) fn complete<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    id: &Arc<str>,
) {
    let decided: Option<Offset> = soft.marked.get(id).copied();
    let transaction = turn.hard.get(id);
    let any = decided.is_some() && planted!(turn.fx, "markers-of-the-one-before-counted");
    let is_it = |it: &&Transaction| it.status.is_prepared() && (any || Some(it.at) == decided);
    let Some(transaction) = transaction.filter(is_it) else {
        soft.marked.remove(id);
        return;
    };
    let completed = transaction.completed(turn.wall());
    turn.store(id, completed);
    // Should it not get written.
    turn.set(Timer::Completion(Arc::clone(id)), limits::AGAIN_MS);
    if soft.waiting.contains_key(id) {
        turn.go_on(Timer::Resume(Arc::clone(id)));
    }
}
