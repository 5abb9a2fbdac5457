//! Follows each staged record to its result. JavaScript cannot block in `send`, so a record that
//! the producer cannot accept yet waits here in its topic's queue.
//!
//! | state | event | next |
//! |---|---|---|
//! | queued | the producer accepts it | in flight |
//! | queued | it is invalid, `max.block.ms` has passed, or its transaction is aborted | finished |
//! | in flight | its batch has a result | finished |
//!
//! Invariant: the producer accepts the records of a topic in the order of the `send` calls.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use napi::bindgen_prelude::Float64Array;
use napi_derive::napi;
use ottla::client::{Delivery, Error, ErrorKind, Position, Producer};

use super::handle::Detached;
use super::staged::Staged;
use super::task::Local;
use crate::call::error_json;

/// Replaces the partition in the result of a record that failed after the producer accepted it.
const FAILED: f64 = -1.0;
/// Replaces the partition in the result of a record that the producer never accepted.
const REJECTED: f64 = -2.0;

/// The news for JavaScript.
#[napi(object, object_from_js = false)]
pub struct Progress {
    /// Five numbers for each run of consecutive records: the number of their buffer, the index of
    /// the first in it, their count, their partition, and the first offset. If the partition is
    /// negative, the offset is an index into `errors`.
    pub runs: Option<Float64Array>,
    /// Errors, as JSON.
    pub errors: Option<Vec<String>>,
    /// The memory of the records that the producer has not accepted yet.
    pub queued_bytes: f64,
}

/// Identifies a record by the number of its buffer and its index in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Id {
    buffer: u64,
    index: u32,
}

impl Id {
    /// The ids of `count` records, starting with this one.
    fn run(self, count: usize) -> impl Iterator<Item = Id> {
        let indexes = (self.index..).take(count);
        indexes.map(move |index| Id { index, ..self })
    }
}

/// One record, or several that are sent together.
struct Queued {
    id: Id,
    count: usize,
    bytes: Box<[u8]>,
    now_ms: i64,
    since: Instant,
}

impl Queued {
    fn size(&self) -> usize {
        size_of::<Queued>() + self.bytes.len()
    }
}

#[derive(Default)]
struct Finished {
    runs: Vec<[f64; 5]>,
    errors: Vec<Error>,
}

impl Finished {
    fn succeed(&mut self, id: Id, Position { partition, offset }: Position) {
        self.push(id, partition.into(), offset as f64);
    }

    fn fail(&mut self, id: Id, how: f64, error: &Error) {
        if self.errors.last() != Some(error) {
            self.errors.push(error.clone());
        }
        self.push(id, how, (self.errors.len() - 1) as f64);
    }

    fn reject(&mut self, first: Id, count: usize, error: &Error) {
        for id in first.run(count) {
            self.fail(id, REJECTED, error);
        }
    }

    fn push(&mut self, id: Id, partition: f64, offset: f64) {
        let (buffer, index) = (id.buffer as f64, f64::from(id.index));
        if let Some(run) = self.runs.last_mut() {
            let step = if partition < 0.0 { 0.0 } else { run[2] };
            let next = [run[0], run[1] + run[2], run[3], run[4] + step];
            if next == [buffer, index, partition, offset] && 0.0 <= run[4] {
                run[2] += 1.0;
                return;
            }
        }
        self.runs.push([buffer, index, 1.0, partition, offset]);
    }
}

#[derive(Default)]
pub(super) struct Outbox {
    queues: BTreeMap<String, VecDeque<Queued>>,
    queued_bytes: usize,
    /// The accepted records, by the number of their batch.
    in_flight: BTreeMap<u64, VecDeque<(Id, Delivery)>>,
    finished: Finished,
    /// The number of buffers so far.
    buffers: u64,
    /// Wakes JavaScript after any change, and when the oldest queued record expires.
    watch: Option<Local<()>>,
}

impl Outbox {
    /// Adds the records of a buffer. Returns whether [`Outbox::advance`] has to be called.
    pub(super) fn add(
        &mut self,
        producer: &Producer,
        topics: &[String],
        mut rest: &[u8],
        together: bool,
    ) -> Result<bool, Error> {
        let (now_ms, since, queues) = (Producer::now_ms(), Instant::now(), self.queues.len());
        let mut id = Id {
            buffer: self.buffers,
            index: 0,
        };
        self.buffers += 1;
        let mut records = Vec::new();
        let mut start = rest;
        while !rest.is_empty() {
            let record = Staged::parse(&mut rest).filter(|it| it.topic < topics.len());
            let record = record.ok_or_else(|| {
                let why = "a staged record is malformed; please report this bug";
                Error::new(ErrorKind::Broken, why).unknown_if(true)
            })?;
            let topic = &topics[record.topic];
            records.push(record);
            if together && !rest.is_empty() {
                continue;
            }
            if self.queues.contains_key(topic) || !self.offer(producer, topic, id, &records, now_ms)
            {
                let queued = Queued {
                    id,
                    count: records.len(),
                    bytes: start[..start.len() - rest.len()].into(),
                    now_ms,
                    since,
                };
                self.queued_bytes += queued.size();
                let queue = self.queues.entry(topic.clone()).or_default();
                queue.push_back(queued);
            }
            id.index += records.len() as u32;
            records.clear();
            start = rest;
        }
        Ok(self.watch.is_none() || queues < self.queues.len())
    }

    /// Offers records together. Returns false if they have to wait.
    #[inline]
    fn offer(
        &mut self,
        producer: &Producer,
        topic: &str,
        first: Id,
        records: &[Staged<'_>],
        now_ms: i64,
    ) -> bool {
        let accepted = if let [record] = records {
            let offered = producer.offer(topic, &record.outgoing(now_ms));
            offered.map(|it| it.map(|delivery| self.follow(first, [delivery])))
        } else {
            let outgoing: Vec<_> = records.iter().map(|it| it.outgoing(now_ms)).collect();
            let offered = producer.offer_together(topic, &outgoing);
            offered.map(|it| it.map(|deliveries| self.follow(first, deliveries)))
        };
        if let Err(error) = &accepted {
            self.finished.reject(first, records.len(), error);
        }
        !matches!(accepted, Ok(None))
    }

    #[inline]
    fn follow(&mut self, first: Id, deliveries: impl IntoIterator<Item = Delivery>) {
        for (delivery, id) in deliveries.into_iter().zip(first.run(usize::MAX)) {
            let batch = self.in_flight.entry(delivery.batch()).or_default();
            batch.push_back((id, delivery));
        }
    }

    /// Offers the queued records again and collects results. `waker` is woken when there is more.
    pub(super) fn advance(&mut self, producer: &Rc<Detached<Producer>>, waker: &Waker) {
        // Watching starts first, so that no change between a check and the wait is missed.
        self.watch(producer, waker, Duration::MAX);
        self.offer_queued(producer);
        self.in_flight.retain(|_, records| {
            while let Some((id, delivery)) = records.front()
                && let Some(result) = delivery.result()
            {
                match result {
                    Ok(position) => self.finished.succeed(*id, position),
                    Err(error) => self.finished.fail(*id, FAILED, &error),
                }
                records.pop_front();
            }
            !records.is_empty()
        });
        if let Some(since) = self.heads().map(|it| it.since).min() {
            let left = producer.max_block().saturating_sub(since.elapsed());
            self.watch(producer, waker, left);
        } else if self.in_flight.is_empty() {
            self.watch = None;
        }
    }

    fn watch(&mut self, producer: &Rc<Detached<Producer>>, waker: &Waker, timeout: Duration) {
        let producer = producer.clone();
        let mut watch: Local<()> =
            Box::pin(async move { producer.wait_until(timeout, "send", || false).await });
        match watch.as_mut().poll(&mut Context::from_waker(waker)) {
            Poll::Ready(Err(error)) if error.kind() != ErrorKind::TimedOut => {
                // The client has panicked, so these records would never get a result.
                for (id, _) in std::mem::take(&mut self.in_flight).into_values().flatten() {
                    self.finished.fail(id, FAILED, &error);
                }
            }
            Poll::Ready(_) => waker.wake_by_ref(),
            Poll::Pending => {}
        }
        self.watch = Some(watch);
    }

    fn offer_queued(&mut self, producer: &Producer) {
        let mut queues = Vec::from_iter(std::mem::take(&mut self.queues));
        // The oldest records go first, so that no topic starves while the buffer is full.
        queues.sort_by_key(|(_, queue)| queue.front().map(|it| it.id));
        for (topic, mut queue) in queues {
            let mut expired = None;
            while let Some(head) = queue.front() {
                let mut rest = &*head.bytes;
                let records: Vec<_> = std::iter::from_fn(|| Staged::parse(&mut rest)).collect();
                assert_eq!(records.len(), head.count, "they have been parsed before");
                if !self.offer(producer, &topic, head.id, &records, head.now_ms) {
                    if head.since.elapsed() < producer.max_block() {
                        break;
                    }
                    let error = expired.get_or_insert_with(|| timed_out(producer, &topic));
                    self.finished.reject(head.id, head.count, error);
                }
                self.queued_bytes -= head.size();
                queue.pop_front();
            }
            if !queue.is_empty() {
                self.queues.insert(topic, queue);
            }
        }
    }

    /// Fails the records that the producer has not accepted.
    pub(super) fn discard_queued(&mut self, error: &Error) {
        for record in std::mem::take(&mut self.queues).into_values().flatten() {
            self.finished.reject(record.id, record.count, error);
        }
        self.queued_bytes = 0;
    }

    fn heads(&self) -> impl Iterator<Item = &Queued> {
        self.queues.values().filter_map(VecDeque::front)
    }

    /// The number of buffers so far.
    pub(super) fn buffers(&self) -> u64 {
        self.buffers
    }

    /// Whether no record of the first `buffers` buffers is queued.
    pub(super) fn has_offered(&self, buffers: u64) -> bool {
        self.heads().all(|it| buffers <= it.id.buffer)
    }

    pub(super) fn take_progress(&mut self) -> Progress {
        let Finished { runs, errors } = std::mem::take(&mut self.finished);
        let errors: Vec<_> = errors
            .into_iter()
            .map(|it| error_json(&it.into()))
            .collect();
        Progress {
            runs: (!runs.is_empty()).then(|| Float64Array::new(runs.into_flattened())),
            errors: (!errors.is_empty()).then_some(errors),
            queued_bytes: self.queued_bytes as f64,
        }
    }
}

fn timed_out(producer: &Producer, topic: &str) -> Error {
    let ms = producer.max_block().as_millis();
    let what = format!("cannot send to topic {topic} within {ms} ms (max.block.ms)");
    match producer.status() {
        Ok(status) => Error::timed_out(&what, status.waiting.as_deref()),
        Err(error) => error,
    }
}
