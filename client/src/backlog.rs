//! Sends that wait for metadata or buffer space. A commit, a flush or a close hands the earlier
//! ones to the producer itself, so it does not depend on their callers being scheduled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_client_core::{Error, ErrorKind, Outgoing, Recovery};

use crate::RecordHeader;
use crate::delivery::Delivery;
use crate::link::{Link, Owner};
use crate::state::{Completion, State};

/// A record's batch and its index there, or the reason the producer did not accept it.
type Accepted = Result<(Arc<Completion>, u32), Error>;

struct Waiting {
    topic: String,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    timestamp: i64,
    partition: Option<i32>,
    since: Instant,
    /// Whether the caller may never look at the result.
    is_detached: bool,
}

#[derive(Default)]
pub(crate) struct Backlog {
    waiting: BTreeMap<u64, Waiting>,
    results: BTreeMap<u64, Accepted>,
    next: u64,
    /// A commit, a flush or a close has waited for the sends below this number.
    awaited_below: u64,
    /// The first failure among those sends that has not been reported.
    pub(crate) failure: Option<Error>,
}

impl State {
    /// Offers a waiting record to the producer. Returns whether it has stopped waiting.
    fn offer_waiting(&mut self, number: u64) -> bool {
        let Some(it) = self.backlog.waiting.get(&number) else {
            return true;
        };
        let headers = it.headers.iter().map(|(key, value)| RecordHeader {
            key,
            value: value.as_deref(),
        });
        let record = Outgoing {
            key: it.key.as_deref(),
            value: it.value.as_deref(),
            headers: &headers.collect::<Vec<_>>(),
            timestamp: it.timestamp,
            partition: it.partition,
        };
        let Some(queued) = self.client.producer().send(&it.topic, &record).transpose() else {
            return false;
        };
        let result = queued.map(|it| (self.completion(it.batch).clone(), it.index));
        self.end_waiting(number, result);
        true
    }

    fn end_waiting(&mut self, number: u64, result: Accepted) {
        let Some(waiting) = self.backlog.waiting.remove(&number) else {
            return;
        };
        if let Err(error) = &result {
            let is_awaited = number < self.backlog.awaited_below;
            if is_awaited || waiting.is_detached {
                self.client.producer().fail_transaction(error);
            }
            if is_awaited {
                self.backlog.failure.get_or_insert_with(|| error.clone());
            }
        }
        self.backlog.results.insert(number, result);
    }

    /// Fails the waiting sends, which must not become part of the next transaction.
    pub(crate) fn discard_waiting(&mut self) {
        self.backlog.failure = None;
        for number in std::mem::take(&mut self.backlog.waiting).into_keys() {
            let why = "the transaction ended before the producer accepted the record";
            let error = Error::new(ErrorKind::Stopped, why).with_recovery(Recovery::Abort);
            self.backlog.results.insert(number, Err(error));
        }
    }
}

impl Link {
    /// Waits until a send is accepted or has failed. Returns `false` after the timeout.
    async fn settle_send(&self, number: u64, timeout: Duration) -> Result<bool, Error> {
        let find = |state: &mut State| {
            let waiting = state.backlog.waiting.get(&number);
            Ok(waiting.map(|it| (it.since, format!("send to topic {}", it.topic))))
        };
        let Some((since, what)) = self.with(find)? else {
            return Ok(true);
        };
        let max_block = Duration::from_millis(self.config.max_block_ms as u64);
        let left = max_block.saturating_sub(since.elapsed());
        let offer = |state: &mut State| Ok(state.offer_waiting(number).then_some(()));
        if self.until(left.min(timeout), offer).await?.is_some() {
            return Ok(true);
        }
        if timeout < left {
            return Ok(false);
        }
        let error = self.timed_out(&what, max_block);
        self.broadcast(|state| {
            state.end_waiting(number, Err(error));
            Ok(true)
        })
    }

    /// Waits until all sends so far are accepted or have failed. Returns the rest of the timeout.
    pub(crate) async fn drain(&self, timeout: Duration, what: &str) -> Result<Duration, Error> {
        let start = Instant::now();
        // Whole milliseconds, so that a later error can name the original timeout.
        let elapsed = || Duration::from_millis(start.elapsed().as_millis() as u64);
        let end = self.with(|state| {
            state.backlog.awaited_below = state.backlog.next;
            Ok(state.backlog.next)
        })?;
        let first = |state: &mut State| {
            let first = state.backlog.waiting.range(..end).next();
            Ok(first.map(|(number, _)| *number))
        };
        while let Some(number) = self.with(first)? {
            let left = timeout.saturating_sub(elapsed());
            if !self.settle_send(number, left).await? {
                return Err(self.timed_out(what, timeout));
            }
        }
        Ok(timeout.saturating_sub(elapsed()))
    }
}

/// A record from [`crate::Producer::queue`]. Dropping it recalls the record if it is still waiting.
pub struct QueuedSend {
    producer: Arc<Owner>,
    number: u64,
}

impl QueuedSend {
    pub(crate) fn new(
        producer: Arc<Owner>,
        topic: &str,
        record: &Outgoing<'_>,
        is_detached: bool,
    ) -> Result<QueuedSend, Error> {
        let copy = |it: &RecordHeader<'_>| (it.key.to_vec(), it.value.map(<[u8]>::to_vec));
        let waiting = Waiting {
            topic: topic.to_owned(),
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: record.headers.iter().map(copy).collect(),
            timestamp: record.timestamp,
            partition: record.partition,
            since: Instant::now(),
            is_detached,
        };
        let number = producer.with(|State { backlog, .. }| {
            backlog.waiting.insert(backlog.next, waiting);
            backlog.next += 1;
            Ok(backlog.next - 1)
        })?;
        Ok(QueuedSend { producer, number })
    }

    /// Waits until the producer accepts the record, for up to `max.block.ms` since it was queued.
    pub async fn accepted(self) -> Result<Delivery, Error> {
        let (producer, number) = (&self.producer, self.number);
        producer.settle_send(number, Duration::MAX).await?;
        let result = producer.with(|state| Ok(state.backlog.results.remove(&number)))?;
        let (completion, index) = result.expect("a send that has stopped waiting has a result")?;
        Ok(Delivery::new(Arc::clone(producer), completion, index))
    }
}

impl Drop for QueuedSend {
    fn drop(&mut self) {
        let recall = |state: &mut State| {
            state.backlog.results.remove(&self.number);
            let waiting = state.backlog.waiting.remove(&self.number);
            if waiting.as_ref().is_some_and(|it| it.is_detached) {
                let error = Error::new(ErrorKind::Stopped, "a send was cancelled");
                state.client.producer().fail_transaction(&error);
            }
            Ok(waiting.is_some())
        };
        // These fail only if the producer is unusable, and then nothing waits for the record.
        if self.producer.with(recall) == Ok(true) {
            let _ = self.producer.broadcast(|_| Ok(()));
        }
    }
}
