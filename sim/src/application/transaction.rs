//! Sends records and runs transactions as `crates/client/src/transaction.rs` does, and tells the oracles
//! what the application is told.

use ottla_client_core::{Batch, Error, ErrorKind, GroupOffsets, Outcome, Outgoing, Recovery};

use super::handle::Handle;
use super::oracle::deliveries::Origin;
use crate::script::applications::Topic;
use crate::script::{MS, Nanos};

/// The number of different keys, which is small so that compaction finds work.
const KEYS: u64 = 12;

/// Sends one record, and returns its id.
pub async fn send(
    producer: &Handle,
    (topic, partition): (Topic, Option<i32>),
    origin: Origin,
) -> Result<usize, Error> {
    let (env, timeout) = (&producer.env, producer.config.max_block_ms as u64 * MS);
    let key = [env.random(KEYS) as u8];
    let has_key = key != [0] || topic == Topic::Compacted;
    producer.count_calls(1);
    let sent = producer.within("send", timeout, |client| {
        let mut oracles = env.oracles();
        let id = oracles.deliveries.next_id();
        let mut value = (id as u64).to_be_bytes().to_vec();
        value.resize(origin.bytes.max(value.len()), id as u8);
        let record = Outgoing {
            key: has_key.then_some(&key),
            value: Some(&value),
            headers: &[],
            timestamp: oracles.wall,
            partition,
        };
        let queued = client.producer().send(topic.name(), &record)?;
        Ok(queued.map(|queued| {
            oracles.trace(env.script.id, || {
                format!("record {id}: {queued:?}, {origin:?}")
            });
            (oracles.deliveries).on_sent(producer.key, &env.script, queued, origin);
            id
        }))
    });
    sent.await
        .inspect_err(|error| report(producer, "send", error))
}

/// Traces an error. Faults cause many kinds, but never a malformed response.
fn report(client: &Handle, call: &str, error: &Error) {
    client.env.trace(|| format!("{call} failed: {error:?}"));
    if error.kind() == ErrorKind::Broken {
        client.env.oracles().on_unexpected(call, error);
    }
}

/// An open transaction.
pub struct Transaction<'a> {
    /// Its number in the oracles.
    pub number: usize,
    producer: &'a Handle,
    /// The consumer and the batch whose offsets it commits.
    input: Option<(&'a Handle, &'a Batch)>,
}

impl<'a> Transaction<'a> {
    pub async fn begin(
        producer: &'a Handle,
        input: Option<(&'a Handle, &'a Batch)>,
    ) -> Result<Transaction<'a>, Error> {
        let transaction = Transaction {
            number: producer.env.oracles().deliveries.on_begin(),
            producer,
            input,
        };
        let begun = match transaction.offsets() {
            Err(error) if !error.is_rebalance() => Err(error),
            _ => {
                let begin = producer.within("begin", producer.api_timeout(), |it| {
                    Ok(it.producer().begin_transaction()?.then_some(()))
                });
                begin.await
            }
        };
        if let Err(error) = begun {
            report(producer, "begin", &error);
            transaction.rewind(Outcome::NotWritten);
            return Err(error);
        }
        producer.count_calls(1);
        let number = transaction.number;
        producer
            .env
            .trace(|| format!("begins transaction {number}"));
        Ok(transaction)
    }

    fn offsets(&self) -> Result<Option<GroupOffsets>, Error> {
        let offsets = |(consumer, batch): (&Handle, &Batch)| {
            let offsets = consumer.with(|it| it.consumer().transaction_offsets(batch))?;
            let mut oracles = consumer.env.oracles();
            let verdict = oracles.consumers.on_transaction_offsets(consumer.key);
            oracles.note(verdict);
            Ok(offsets)
        };
        self.input.map(offsets).transpose()
    }

    fn rewind(&self, outcome: Outcome) {
        if let Some((consumer, batch)) = self.input {
            consumer.with(|it| it.consumer().rewind(batch, outcome));
            let now = consumer.env.now();
            (consumer.env.oracles().consumers).on_rewind(now, consumer.key, outcome);
        }
    }

    fn on_outcome(&self, has_committed: bool) {
        let (env, number) = (&self.producer.env, self.number);
        env.trace(|| format!("transaction {number} has committed: {has_committed}"));
        let mut oracles = env.oracles();
        let verdict = (oracles.deliveries).on_outcome(number, has_committed, "the producer");
        oracles.note(verdict);
    }

    async fn result(&self, timeout: Nanos) -> Result<(), Error> {
        let result = self.producer.within("end a transaction", timeout, |it| {
            Ok(it.producer().transaction_result())
        });
        result.await?
    }

    async fn try_commit(&self, timeout: Nanos) -> Result<(), Error> {
        let (offsets, producer) = (self.offsets()?, self.producer);
        (producer.env.oracles().deliveries).on_commit_requested(self.number);
        producer.with(|it| it.producer().commit_transaction(offsets))?;
        self.result(timeout).await
    }

    /// Commits. With `cancel_after`, the application drops the commit's future after that long.
    pub async fn commit(self, cancel_after: Option<Nanos>) -> Result<(), Error> {
        let timeout = cancel_after.unwrap_or(self.producer.api_timeout());
        let Err(error) = self.try_commit(timeout).await else {
            self.on_outcome(true);
            return Ok(());
        };
        report(self.producer, "commit", &error);
        let is_aborted = self.request_abort();
        Err(match error.recovery() {
            Recovery::Retry if is_aborted || cancel_after.is_some() => {
                error.with_recovery(Recovery::Abort)
            }
            Recovery::Retry => error.with_recovery(Recovery::Fatal),
            _ => error,
        })
    }

    /// Aborts, and waits until the coordinator has confirmed that.
    pub async fn abort(self) -> Result<(), Error> {
        self.request_abort();
        match self.result(self.producer.api_timeout()).await {
            Err(error) if error.recovery() == Recovery::Fatal => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns whether the transaction is certain not to commit.
    fn request_abort(&self) -> bool {
        let is_aborted = self.producer.with(|it| it.producer().abort_transaction()) == Ok(true);
        if is_aborted {
            self.on_outcome(false);
        }
        self.rewind(match is_aborted {
            true => Outcome::NotWritten,
            false => Outcome::Unknown,
        });
        is_aborted
    }
}
