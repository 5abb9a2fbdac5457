//! One producer's thread: sends the records that are due, and times their acknowledgements.
//!
//! The thread never awaits a [`Delivery`], because that would end the batch's linger. It checks the
//! oldest batch of each partition whenever the client reports progress.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use ottla_client::{Delivery, Error, Outgoing, Producer};

use crate::plan::{Plan, Schedule};
use crate::shared::{CHECK_INTERVAL, Shared};
use crate::stamp::Stamp;
use crate::tally::Arrivals;

/// The most records between two checks of the clock and of the acknowledgements.
const BURST: usize = 64;
/// A producer that is behind its schedule at the end has this long to catch up.
const GRACE_US: u64 = 1_000_000;

/// A partition's unacknowledged records, oldest first.
#[derive(Default)]
struct Partition {
    sequence: u32,
    due_us: VecDeque<u64>,
    /// Each batch's last record, and its number of records.
    batches: VecDeque<(Delivery, usize)>,
}

/// Tells the thread that the client has made progress.
struct Signal {
    thread: Thread,
    is_set: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

pub(crate) struct Sender {
    pub(crate) producer: Producer,
    index: usize,
    run: u64,
    schedule: Option<Schedule>,
    /// Random values, one after another. A partition's records cycle through them.
    values: Vec<u8>,
    partitions: Vec<Partition>,
    /// The partitions that have unacknowledged records.
    active: Vec<usize>,
    arrivals: Arrivals,
    sent: u64,
}

impl Sender {
    pub(crate) fn new(
        producer: Producer,
        index: usize,
        run: u64,
        values: Vec<u8>,
        plan: &Plan,
    ) -> Sender {
        Sender {
            producer,
            index,
            run,
            schedule: plan.schedule(index),
            values,
            partitions: (0..plan.partitions).map(|_| Partition::default()).collect(),
            active: Vec::new(),
            arrivals: Arrivals::default(),
            sent: 0,
        }
    }

    /// Sends an unstamped record to each partition, so that the run does not measure connecting,
    /// logging in, or a new topic's elections. The caller flushes.
    pub(crate) async fn prime(&self, plan: &Plan) -> Result<(), Error> {
        for partition in 0..plan.partitions {
            let value = &self.values[..plan.record_bytes];
            let record = outgoing(value, partition, Producer::now_ms());
            self.producer.send_outgoing(&plan.topic, &record).await?;
        }
        Ok(())
    }

    pub(crate) fn run(&mut self, shared: &Shared<'_>) -> Result<(), Error> {
        let signal = Arc::new(Signal {
            thread: thread::current(),
            is_set: AtomicBool::new(true),
        });
        let (producer, waker) = (self.producer.clone(), Waker::from(signal.clone()));
        let mut progress = pin!(producer.wait_until(Duration::MAX, "send records", || false));
        let mut is_sending = true;
        while !shared.is_over() {
            if signal.is_set.swap(false, Ordering::Acquire) {
                // Polling first means that no acknowledgement after the check goes unnoticed.
                if let Poll::Ready(ended) = progress.as_mut().poll(&mut Context::from_waker(&waker))
                {
                    return ended;
                }
                self.collect(shared)?;
            }
            let now_us = shared.now_us();
            if is_sending && self.is_finished(now_us, shared.window().end) {
                is_sending = false;
                self.report_end(shared, now_us);
            }
            let pause = match is_sending {
                true => self.send_due(shared.plan, now_us, shared.window().end)?,
                false => CHECK_INTERVAL,
            };
            if !pause.is_zero() {
                thread::park_timeout(pause.min(CHECK_INTERVAL));
            }
        }
        Ok(())
    }

    fn next_due_us(&self, now_us: u64) -> u64 {
        self.schedule.map_or(now_us, |it| it.due_us(self.sent))
    }

    fn is_finished(&self, now_us: u64, until_us: u64) -> bool {
        until_us <= self.next_due_us(now_us) || until_us + GRACE_US <= now_us
    }

    /// Returns how long there is nothing to send, unless the client makes progress.
    fn send_due(&mut self, plan: &Plan, now_us: u64, until_us: u64) -> Result<Duration, Error> {
        let timestamp = Producer::now_ms();
        for _ in 0..BURST {
            let due_us = self.next_due_us(now_us);
            if now_us < due_us || until_us <= due_us {
                return Ok(Duration::from_micros(due_us.saturating_sub(now_us)));
            }
            if !self.offer(plan, due_us, timestamp)? {
                return Ok(CHECK_INTERVAL);
            }
        }
        Ok(Duration::ZERO)
    }

    /// Returns false if the producer's buffer is full.
    fn offer(&mut self, plan: &Plan, due_us: u64, timestamp: i64) -> Result<bool, Error> {
        let index = plan.partition(self.index, self.sent);
        let partition = &mut self.partitions[index];
        let slot = partition.sequence as usize % (self.values.len() / plan.record_bytes);
        let value = &mut self.values[slot * plan.record_bytes..][..plan.record_bytes];
        let stamp = Stamp {
            run: self.run,
            due_us,
            producer: self.index as u32,
            sequence: partition.sequence,
        };
        stamp.write(value);
        let record = outgoing(value, index, timestamp);
        let Some(delivery) = self.producer.offer(&plan.topic, &record)? else {
            return Ok(false);
        };
        if partition.batches.is_empty() {
            self.active.push(index);
        }
        match partition.batches.back_mut() {
            Some(last) if last.0.batch() == delivery.batch() => *last = (delivery, last.1 + 1),
            _ => partition.batches.push_back((delivery, 1)),
        }
        partition.due_us.push_back(due_us);
        partition.sequence = partition.sequence.wrapping_add(1);
        self.sent += 1;
        Ok(true)
    }

    /// Counts the batches that have been acknowledged. A partition's batches complete in order.
    fn collect(&mut self, shared: &Shared<'_>) -> Result<(), Error> {
        let mut batches = 0;
        for index in &self.active {
            let partition = &mut self.partitions[*index];
            while let Some((delivery, records)) = partition.batches.front()
                && let Some(result) = delivery.result()
            {
                result?;
                for due_us in partition.due_us.drain(..*records) {
                    self.arrivals.push(due_us);
                }
                partition.batches.pop_front();
                batches += 1;
            }
        }
        (self.active).retain(|index| !self.partitions[*index].batches.is_empty());
        let (now_us, window, mut totals) = (shared.now_us(), shared.window(), shared.totals());
        totals.acknowledged += totals.produced.add(&mut self.arrivals, now_us, &window);
        if window.contains(&now_us) {
            totals.batches += batches;
        }
        Ok(())
    }

    /// Reports the number of records sent. Leaving the unsent ones out of the latencies would hide
    /// the longest waits, so they count with the time that they have waited.
    fn report_end(&self, shared: &Shared<'_>, now_us: u64) {
        let (window, mut totals) = (shared.window(), shared.totals());
        totals.stopped_producers += 1;
        totals.sent += self.sent;
        let Some(schedule) = self.schedule else {
            return;
        };
        let mut next = self.sent.max(schedule.due_before(window.start));
        while next < schedule.due_before(window.end) {
            let due_us = schedule.due_us(next);
            let count = schedule.due_before(due_us + 1) - next;
            let waited_us = now_us.saturating_sub(due_us);
            totals.produced.measured.add_latency(waited_us, count);
            let reads = count * shared.plan.fan_out as u64;
            totals.consumed.measured.add_latency(waited_us, reads);
            totals.unsent += count;
            next += count;
        }
    }
}

fn outgoing(value: &[u8], partition: usize, timestamp: i64) -> Outgoing<'_> {
    Outgoing {
        value: Some(value),
        timestamp,
        partition: Some(partition as i32),
        ..Outgoing::default()
    }
}
