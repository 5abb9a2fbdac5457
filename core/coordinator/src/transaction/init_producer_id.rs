//! InitProducerId: a producer acquires a transactional id. The previous holder is fenced, and its
//! open transaction is aborted first.

use ottla_machine::{Emit, Ticket, planted, sometimes};
use ottla_protocol::ErrorCode;

use super::end::fence;
use super::messages::{Producer, Request, Response};
use super::soft::TransactionSoftState;
use super::state::{Transaction, TransactionStatus};
use super::turn::Turn;

pub(super) fn init_producer_id<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    request: Request,
) {
    let Request::InitProducerId {
        id,
        timeout_ms,
        known,
        fresh,
    } = &request
    else {
        return;
    };
    if *timeout_ms <= 0 || *timeout_ms > turn.view.settings.max_timeout_ms {
        return turn.refuse(ticket, ErrorCode::InvalidTransactionTimeout);
    }
    let now = turn.wall();
    let Some(transaction) = turn.hard.get(id) else {
        turn.store(id, Transaction::new(*fresh, *timeout_ms, now));
        return turn.answer(ticket, Response::Producer((*fresh, 0)));
    };
    let current = (transaction.producer_id, transaction.epoch);
    let missed_bump = known.is_some() && *known == soft.last_producers.get(id).copied();
    let owns_id = |known: Producer| {
        known.0 == transaction.producer_id
            || transaction.is_rotating_to(known.0)
            || transaction.was_rotated_from(known)
    };
    if !missed_bump && !known.is_none_or(owns_id) {
        return turn.refuse(ticket, ErrorCode::ProducerFenced);
    }
    let may_bump = known.is_none_or(|known| known == current);
    match transaction.status {
        TransactionStatus::PrepareCommit | TransactionStatus::PrepareAbort => {
            let id = id.clone();
            return turn.wait(soft, &id, ticket, request);
        }
        TransactionStatus::Ongoing
            if !planted!(turn.fx, "open-transaction-dropped-by-the-next-producer") =>
        {
            if !may_bump {
                return turn.refuse(ticket, ErrorCode::ProducerFenced);
            }
            sometimes!(turn.fx, "a producer took an id whose transaction was open");
            soft.set_last_producer(id, *known);
            fence(turn, id, transaction);
            let id = id.clone();
            return turn.wait(soft, &id, ticket, request);
        }
        TransactionStatus::Empty
        | TransactionStatus::Ongoing
        | TransactionStatus::CompleteCommit
        | TransactionStatus::CompleteAbort => {}
    }
    // `may_bump` takes precedence: the last producer is also recorded for a bump whose append fails.
    if !may_bump && !missed_bump {
        return turn.refuse(ticket, ErrorCode::ProducerFenced);
    }
    soft.set_last_producer(id, *known);
    let mut next = transaction.emptied(*timeout_ms, now);
    if (may_bump || !next.has_usable_epoch()) && !planted!(turn.fx, "zombie-not-fenced") {
        next = next.bumped(*fresh, now);
    }
    let producer = (next.producer_id, next.epoch);
    turn.store(id, next);
    turn.answer(ticket, Response::Producer(producer));
}
