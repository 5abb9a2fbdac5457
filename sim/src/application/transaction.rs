//! Sends records and runs transactions as `crates/client/src/transaction.rs` does, and tells the oracles
//! what the application is told.

use std::collections::BTreeMap;

use ottla_client_core::{
    Batch, Error, ErrorKind, GroupOffsets, OffsetCommit, Outcome, Outgoing, Recovery,
};

use super::handle::Handle;
use super::oracle::deliveries::Origin;
use crate::script::applications::Topic;
use crate::script::{MS, Nanos};

/// The number of different keys, which is small so that compaction finds work.
const KEYS: u64 = 12;

/// Sends `count` records with one call, and returns the id of the first.
pub async fn send(
    producer: &Handle,
    (topic, partition): (Topic, Option<i32>),
    origin: Origin,
    count: usize,
) -> Result<usize, Error> {
    let env = &producer.env;
    let timeout = producer.config.max_block_ms as u64 * MS;
    let keys: Vec<_> = (0..count).map(|_| [env.random(KEYS) as u8]).collect();
    let needs_key = env.oracles().logs.is_compacted(topic.name());
    producer.count_calls(count);
    let sent = producer.within("send", timeout, |client| {
        let mut oracles = env.oracles();
        let first = oracles.deliveries.next_id();
        let values: Vec<_> = (first..first + count)
            .map(|id| value_of(id, origin.bytes))
            .collect();
        let records = keys.iter().zip(&values).map(|(key, value)| Outgoing {
            key: (needs_key || *key != [0]).then_some(&key[..]),
            value: Some(value),
            headers: &[],
            timestamp: oracles.wall,
            partition,
        });
        let records: Vec<_> = records.collect();
        let queued = match &records[..] {
            [record] => (client.producer().send(topic.name(), record)?).map(|it| vec![it]),
            records => client.producer().send_together(topic.name(), records)?,
        };
        let Some(queued) = queued else {
            return Ok(None);
        };
        for (index, at) in queued.iter().enumerate() {
            let is_joined = queued[..index].iter().any(|it| it.batch == at.batch);
            let origin = Origin {
                is_joined,
                ..origin
            };
            let id = first + index;
            oracles.trace(env.script.id, || format!("record {id}: {at:?}, {origin:?}"));
            (oracles.deliveries).on_sent(producer.key, &env.script, *at, origin);
        }
        Ok(Some(first))
    });
    sent.await
        .inspect_err(|error| report(producer, "send", error))
}

fn value_of(id: usize, bytes: usize) -> Vec<u8> {
    let mut value = (id as u64).to_be_bytes().to_vec();
    value.resize(bytes.max(value.len()), id as u8);
    value
}

/// Traces an error. Faults cause many kinds, but never a malformed response.
fn report(client: &Handle, call: &str, error: &Error) {
    client.env.trace(|| format!("{call} failed: {error:?}"));
    if error.kind() == ErrorKind::Broken {
        client.env.oracles().on_unexpected(call, error);
    }
}

/// The consumer and the batch whose offsets a transaction commits.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    consumer: &'a Handle,
    pub batch: &'a Batch,
    /// Whether the application passes the offsets instead of the batch.
    is_explicit: bool,
    ownership: Option<u64>,
}

impl<'a> Input<'a> {
    pub fn new(consumer: &'a Handle, batch: &'a Batch, is_explicit: bool) -> Input<'a> {
        Input {
            consumer,
            batch,
            is_explicit,
            ownership: consumer.with(|it| it.consumer().ownership()),
        }
    }

    fn offsets(self) -> Result<GroupOffsets, Error> {
        let consumer = self.consumer;
        if self.is_explicit {
            let mut ends = BTreeMap::new();
            for record in self.batch {
                ends.insert(record.topic_partition().clone(), record.next_offset());
            }
            let ends: Vec<OffsetCommit> = ends.into_iter().map(Into::into).collect();
            let ownership = self.ownership;
            return consumer
                .with(|it| it.consumer().explicit_transaction_offsets(ownership, &ends));
        }
        let offsets = consumer.with(|it| it.consumer().transaction_offsets(self.batch))?;
        (consumer.env).check(|it| it.consumers.on_transaction_offsets(consumer.key));
        Ok(offsets)
    }

    fn rewind(self, outcome: Outcome) {
        let consumer = self.consumer;
        let now = consumer.env.now();
        let consumers = &mut consumer.env.oracles().consumers;
        if self.is_explicit {
            consumer.with(|it| it.consumer().rewind_to_committed());
            let owned = consumer.with(|it| it.consumer().assignment());
            consumers.on_rewind_to_committed(now, consumer.key, &owned);
        } else {
            consumer.with(|it| it.consumer().rewind(self.batch, outcome));
            consumers.on_rewind(now, consumer.key, outcome);
        }
    }
}

/// An open transaction.
pub struct Transaction<'a> {
    /// Its number in the oracles.
    pub number: usize,
    producer: &'a Handle,
    input: Option<Input<'a>>,
}

impl<'a> Transaction<'a> {
    pub async fn begin(
        producer: &'a Handle,
        input: Option<Input<'a>>,
    ) -> Result<Transaction<'a>, Error> {
        let transaction = Transaction {
            number: producer.env.oracles().deliveries.on_begin(),
            producer,
            input,
        };
        let begun = match transaction.offsets() {
            Err(error) if !error.is_rebalance() => Err(error),
            _ => transaction.start().await,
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

    async fn start(&self) -> Result<(), Error> {
        let timeout = self.producer.api_timeout();
        if let Some(input) = self.input {
            let prepare = input.consumer.within("end its commits", timeout, |it| {
                Ok(it.consumer().prepare_transaction()?.then_some(()))
            });
            prepare.await?;
        }
        let begin = self.producer.within("begin", timeout, |it| {
            Ok(it.producer().begin_transaction()?.then_some(()))
        });
        begin.await
    }

    fn offsets(&self) -> Result<Option<GroupOffsets>, Error> {
        self.input.map(Input::offsets).transpose()
    }

    fn rewind(&self, outcome: Outcome) {
        if let Some(input) = self.input {
            input.rewind(outcome);
        }
    }

    fn on_outcome(&self, has_committed: bool) {
        let (env, number) = (&self.producer.env, self.number);
        env.trace(|| format!("transaction {number} has committed: {has_committed}"));
        env.check(|it| (it.deliveries).on_outcome(number, has_committed, "the producer"));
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
