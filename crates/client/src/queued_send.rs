//! Waits for the sends in the backlog: each for its caller, and all before a commit, flush or close.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_client_core::{Error, ErrorKind, Outgoing, RecordHeader};

use crate::delivery::Delivery;
use crate::link::{Link, Owner};
use crate::state::{State, Waiting};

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
