//! Begins, commits and aborts transactions.

use std::mem::MaybeUninit;
use std::sync::{Mutex, PoisonError};

use ottla::client::{Ended, Error, Transaction};

use crate::batch::OttlaBatch;
use crate::error::{OttlaError, call, release};
use crate::handles::{OttlaConsumer, OttlaProducer, OttlaTransaction};
use crate::operation::{OttlaOperation, OttlaResult, Task, block, start};
use crate::pointers::given;

fn begin(
    producer: Option<&OttlaProducer>,
    consumer: Option<&OttlaConsumer>,
    batch: Option<&OttlaBatch>,
) -> Result<Task, OttlaError> {
    let producer = given(producer, "the producer")?;
    let input = match (consumer, batch) {
        (None, None) => None,
        (Some(consumer), batch) => {
            let batch = batch.map(|it| it.polled_from(consumer)).transpose()?;
            Some((consumer.client.clone(), batch.cloned()))
        }
        (None, Some(_)) => {
            let why = "pass both a consumer and its batch, only a consumer, or NULL for both";
            return Err(Error::invalid(why).into());
        }
    };
    let (client, signal) = (producer.client.clone(), producer.signal.clone());
    Task::new(&producer.signal, || async move {
        let open = Mutex::new(Some(match &input {
            Some((consumer, Some(batch))) => client.begin_with(consumer, batch).await?,
            Some((consumer, None)) => client.begin_for(consumer).await?,
            None => client.begin().await?,
        }));
        let transaction = Some(Box::new(OttlaTransaction { open, signal }));
        Ok(OttlaResult {
            transaction,
            ..OttlaResult::default()
        })
    })
}

/// Begins a transaction, which takes all records that the producer sends until it ends. The producer
/// needs a `transactional.id`.
///
/// `consumer`, `batch`: both NULL, or a batch whose offsets the transaction commits. If it does not
/// commit, the consumer returns the batch's records again. With only a consumer, it can span polls,
/// and commits the offsets from `ottla_transaction_send_offsets` or else rewinds to the group's.
/// `transaction`: output. Free it with `ottla_transaction_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_begin(
    producer: Option<&OttlaProducer>,
    consumer: Option<&OttlaConsumer>,
    batch: Option<&OttlaBatch>,
    transaction: Option<&mut MaybeUninit<Option<Box<OttlaTransaction>>>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let place = given(transaction, "the output pointer for the transaction")?.write(None);
        *place = begin(producer, consumer, batch)?.wait()?.transaction;
        Ok(())
    })
}

/// Like `ottla_producer_begin`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_producer_begin_start(
    producer: Option<&OttlaProducer>,
    consumer: Option<&OttlaConsumer>,
    batch: Option<&OttlaBatch>,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || begin(producer, consumer, batch))
}

fn take(transaction: &OttlaTransaction) -> Result<Transaction, Error> {
    let mut open = transaction
        .open
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    open.take()
        .ok_or_else(|| Error::invalid("the transaction has already ended: begin another"))
}

fn commit(transaction: Option<&OttlaTransaction>) -> Result<Task, OttlaError> {
    let transaction = given(transaction, "the transaction")?;
    Task::new(&transaction.signal, || {
        let open = take(transaction);
        async {
            let committed = open?.commit().await? == Ended::Committed;
            Ok(OttlaResult {
                committed,
                ..OttlaResult::default()
            })
        }
    })
}

/// Delivers the records and commits, within `default.api.timeout.ms`. After an error, the transaction
/// is aborted if the outcome is `OTTLA_OUTCOME_NOT_WRITTEN`, and may still commit otherwise.
///
/// `committed`: optional output. It is `false` without an error if the consumer's group has
/// rebalanced: the transaction is aborted, and the owners of the batch's partitions read it again.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_transaction_commit(
    transaction: Option<&OttlaTransaction>,
    committed: Option<&mut MaybeUninit<bool>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let place = committed.map(|place| place.write(false));
        let result = commit(transaction)?.wait()?;
        if let Some(place) = place {
            *place = result.committed;
        }
        Ok(())
    })
}

/// Like `ottla_transaction_commit`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_transaction_commit_start(
    transaction: Option<&OttlaTransaction>,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || commit(transaction))
}

fn abort(transaction: Option<&OttlaTransaction>) -> Result<Task, OttlaError> {
    let transaction = given(transaction, "the transaction")?;
    Task::new(&transaction.signal, || {
        let open = take(transaction);
        async { open?.abort().await }
    })
}

/// Aborts, and waits until the coordinator has confirmed that. Even after an error, the transaction
/// never commits.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_transaction_abort(
    transaction: Option<&OttlaTransaction>,
) -> Option<Box<OttlaError>> {
    block(|| abort(transaction))
}

/// Like `ottla_transaction_abort`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_transaction_abort_start(
    transaction: Option<&OttlaTransaction>,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || abort(transaction))
}

/// Frees a transaction. If it is still open, it is aborted in the background. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_transaction_free(transaction: Option<Box<OttlaTransaction>>) {
    match transaction {
        // A forked child may have inherited the producer's lock in a held state.
        Some(inherited) if inherited.signal.check_process().is_err() => std::mem::forget(inherited),
        own => release(own),
    }
}
