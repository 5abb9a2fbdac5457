//! AddPartitionsToTxn, and verification that a partition is in a transaction (KIP-890).

use std::sync::Arc;

use ottla_machine::{Emit, Release, sometimes};
use ottla_protocol::ErrorCode;

use super::end::{EPOCH_PER_TRANSACTION, time_left};
use super::messages::{Producer, Response};
use super::state::{Partitions, Transaction, TransactionStatus};
use super::turn::{Disposition, Turn};
use super::view::Timer;

pub(super) fn add<E: Emit>(
    turn: &mut Turn<'_, E>,
    id: &Arc<str>,
    producer: Producer,
    partitions: &Partitions,
    version: i16,
) -> Result<Disposition, ErrorCode> {
    let transaction = owned_transaction(turn, id, producer)?;
    let is_prepared = transaction.status.is_prepared();
    if is_prepared {
        sometimes!(turn.fx, "AddPartitionsToTxn waited for markers");
        return Ok(Disposition::AwaitMarkers);
    }
    let is_ongoing = transaction.status == TransactionStatus::Ongoing;
    // An older client may mean a later transaction, which only a write rules out: a coordinator
    // that has been replaced cannot commit one.
    if is_ongoing && version >= EPOCH_PER_TRANSACTION && transaction.contains_all(partitions) {
        let release = Release::After(transaction.at);
        return Ok(Disposition::Respond(Response::Added, release));
    }
    let may_start = transaction.has_usable_epoch();
    if !is_ongoing && !may_start {
        return Err(ErrorCode::ProducerFenced);
    }
    let next = transaction.with_partitions(partitions, version, turn.wall());
    if !is_ongoing {
        turn.schedule(Timer::Timeout(Arc::clone(id)), time_left(&next, turn.now));
    }
    turn.store(id, next);
    Ok(Disposition::Respond(Response::Added, Release::WithRecords))
}

pub(super) fn verify<E: Emit>(
    turn: &mut Turn<'_, E>,
    id: &str,
    producer: Producer,
    partitions: &Partitions,
) -> Result<Disposition, ErrorCode> {
    let transaction = owned_transaction(turn, id, producer)?;
    if transaction.status.is_prepared() {
        sometimes!(turn.fx, "a partition verification waited for markers");
        return Ok(Disposition::AwaitMarkers);
    }
    let contains = |topic: &Arc<str>, index: i32| {
        let added = transaction.partitions.get(topic);
        added.is_some_and(|added| added.contains(&index))
    };
    let results = partitions.iter().flat_map(|(topic, indexes)| {
        let indexes = indexes.iter();
        indexes.map(|index| (Arc::clone(topic), *index, contains(topic, *index)))
    });
    let response = Response::Verified(results.collect());
    let release = Release::After(transaction.at);
    Ok(Disposition::Respond(response, release))
}

/// The transaction of a producer that still owns the transactional id. While the id rotates, the
/// new producer id owns it too; the status is then prepared, so the request waits for the markers.
fn owned_transaction<'a, E: Emit>(
    turn: &Turn<'a, E>,
    id: &str,
    (producer_id, epoch): Producer,
) -> Result<&'a Transaction, ErrorCode> {
    let transaction = turn.hard.get(id);
    let transaction = transaction.ok_or(ErrorCode::InvalidProducerIdMapping)?;
    let is_next_id = transaction.is_rotating_to(producer_id);
    if is_next_id {
        return Ok(transaction);
    }
    if producer_id != transaction.producer_id {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if epoch != transaction.epoch {
        return Err(ErrorCode::ProducerFenced);
    }
    Ok(transaction)
}
