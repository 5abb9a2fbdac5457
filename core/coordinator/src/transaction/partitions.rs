//! AddPartitionsToTxn, and verification that a partition is in a transaction (KIP-890).

use std::sync::Arc;

use ottla_machine::{Emit, Ticket, planted, sometimes};
use ottla_protocol::ErrorCode;

use super::end::time_left;
use super::messages::{Producer, Request, Response};
use super::soft::TransactionSoftState;
use super::state::{Transaction, TransactionStatus};
use super::turn::Turn;
use super::view::Timer;

pub(super) fn add<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    request: Request,
) {
    let Request::AddPartitions {
        id,
        producer,
        partitions,
        version,
    } = &request
    else {
        return;
    };
    let transaction = match of_producer(turn, id, *producer) {
        Ok(transaction) => transaction,
        Err(error) => return turn.refuse(ticket, error),
    };
    if transaction.status.is_prepared()
        && !planted!(turn.fx, "partition-added-to-a-decided-transaction")
    {
        sometimes!(
            turn.fx,
            "a transaction began before all markers of the last one were there"
        );
        let id = id.clone();
        return turn.wait(soft, &id, ticket, request);
    }
    if transaction.status == TransactionStatus::Ongoing && transaction.holds(partitions) {
        return turn.answer_after(ticket, transaction.at, Response::Added);
    }
    if transaction.status != TransactionStatus::Ongoing && !transaction.has_usable_epoch() {
        return turn.refuse(ticket, ErrorCode::ProducerFenced);
    }
    let now = turn.wall();
    let mut grown = transaction.grown(partitions, *version, now);
    if planted!(turn.fx, "only-newest-partitions-remembered") {
        grown.partitions.clone_from(partitions);
    }
    if transaction.status != TransactionStatus::Ongoing {
        turn.set(Timer::Timeout(Arc::clone(id)), time_left(&grown, turn.now));
    }
    turn.store(id, grown);
    turn.answer(ticket, Response::Added);
}

pub(super) fn verify<E: Emit>(
    soft: &mut TransactionSoftState,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    request: Request,
) {
    let Request::Verify {
        id,
        producer,
        partitions,
    } = &request
    else {
        return;
    };
    let transaction = match of_producer(turn, id, *producer) {
        Ok(transaction) => transaction,
        Err(error) => return turn.refuse(ticket, error),
    };
    if transaction.status.is_prepared() {
        sometimes!(
            turn.fx,
            "a partition was asked for while its transaction ended"
        );
        let id = id.clone();
        return turn.wait(soft, &id, ticket, request);
    }
    let of_topic = |topic: &Arc<str>, index: i32| {
        let known = transaction.partitions.get(topic);
        known.is_some_and(|known| known.contains(&index))
    };
    let verified = partitions.iter().flat_map(|(topic, indexes)| {
        let indexes = indexes.iter();
        indexes.map(|index| (Arc::clone(topic), *index, of_topic(topic, *index)))
    });
    let verified = Response::Verified(verified.collect());
    turn.answer_after(ticket, transaction.at, verified);
}

/// The transaction of a producer that still owns the transactional id. While the id rotates, the
/// new producer id owns it too; the status is then prepared, so the request waits for the markers.
pub(super) fn of_producer<'a, E: Emit>(
    turn: &Turn<'a, E>,
    id: &str,
    (producer_id, epoch): Producer,
) -> Result<&'a Transaction, ErrorCode> {
    let transaction = turn.hard.get(id);
    if let Some(rotating) = transaction.filter(|it| it.is_rotating_to(producer_id)) {
        return Ok(rotating);
    }
    let transaction = transaction.filter(|it| it.producer_id == producer_id);
    let transaction = transaction.ok_or(ErrorCode::InvalidProducerIdMapping)?;
    match transaction.epoch == epoch {
        true => Ok(transaction),
        false => Err(ErrorCode::ProducerFenced),
    }
}
