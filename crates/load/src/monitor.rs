//! The caller's thread during a run: reports progress, decides when the run is over, and sums it up.

use std::time::Duration;

use crate::report::{Flow, Limit, Phase, Progress, Summary};
use crate::shared::{CHECK_INTERVAL, Shared};
use crate::usage::{Sample, Usage};

const PROGRESS_INTERVAL_US: u64 = 1_000_000;
/// After an interruption, the run waits this long for its outstanding records.
const INTERRUPTED_DRAIN_US: u64 = 1_000_000;
/// The producers have kept a fixed rate if this share of it was acknowledged in the measured time.
const KEPT_RATE: f64 = 0.95;

pub(crate) struct Monitor<'a> {
    shared: &'a Shared<'a>,
    is_interrupted: &'a dyn Fn() -> bool,
    on_progress: &'a mut dyn FnMut(&Progress),
    interrupted_us: Option<u64>,
    reported_us: u64,
    usage: Option<Usage>,
}

impl<'a> Monitor<'a> {
    pub(crate) fn new(
        shared: &'a Shared<'a>,
        is_interrupted: &'a dyn Fn() -> bool,
        on_progress: &'a mut dyn FnMut(&Progress),
    ) -> Monitor<'a> {
        Monitor {
            shared,
            is_interrupted,
            on_progress,
            interrupted_us: None,
            reported_us: 0,
            usage: None,
        }
    }

    /// Returns when all records have arrived, the rest has timed out, or a thread has failed.
    pub(crate) fn watch(&mut self) {
        self.follow(Phase::WarmUp, 0);
        let before = Sample::take();
        self.follow(Phase::Measuring, self.shared.window().start);
        self.usage = before.and_then(|before| Sample::take()?.since(&before));
        self.drain();
    }

    /// Reports progress from the start of a phase, `tick_us`, to its end.
    fn follow(&mut self, phase: Phase, mut tick_us: u64) {
        while tick_us < self.end_us(phase) && !self.shared.is_over() {
            let next_us = self.end_us(phase).min(tick_us + PROGRESS_INTERVAL_US);
            match next_us.saturating_sub(self.shared.now_us()) {
                0 => {
                    self.report(phase);
                    tick_us = next_us;
                }
                left_us => self.sleep(Duration::from_micros(left_us)),
            }
        }
    }

    fn end_us(&self, phase: Phase) -> u64 {
        let window = self.shared.window();
        match phase {
            Phase::WarmUp => window.start.min(window.end),
            _ => window.end,
        }
    }

    fn drain(&mut self) {
        let plan = self.shared.plan;
        let (mut outstanding, mut changed_us) = (None, self.shared.now_us());
        while !self.shared.is_over() {
            let (now_us, latest) = (self.shared.now_us(), self.outstanding());
            if latest != outstanding {
                (outstanding, changed_us) = (latest, now_us);
            }
            let is_stalled = plan.stall_timeout <= Duration::from_micros(now_us - changed_us);
            let is_cancelled =
                (self.interrupted_us).is_some_and(|it| it + INTERRUPTED_DRAIN_US <= now_us);
            if outstanding.is_some_and(|it| it == (0, 0) || is_stalled || is_cancelled) {
                return;
            }
            if self.reported_us + PROGRESS_INTERVAL_US <= now_us {
                self.report(Phase::Draining);
            }
            self.sleep(CHECK_INTERVAL);
        }
    }

    /// The unacknowledged and the unconsumed records, once all producers have stopped sending.
    fn outstanding(&self) -> Option<(u64, u64)> {
        let (plan, totals) = (self.shared.plan, self.shared.totals());
        let reads = totals.acknowledged * (plan.consumers.min(1) * plan.fan_out) as u64;
        (totals.stopped_producers == plan.producers).then(|| {
            let unacknowledged = totals.sent - totals.acknowledged;
            (unacknowledged, reads.saturating_sub(totals.reached))
        })
    }

    fn sleep(&mut self, at_most: Duration) {
        std::thread::sleep(at_most.min(CHECK_INTERVAL));
        if self.interrupted_us.is_none() && (self.is_interrupted)() {
            self.interrupted_us = Some(self.shared.now_us());
            self.shared.close_window();
        }
    }

    fn report(&mut self, phase: Phase) {
        let (plan, mut totals) = (self.shared.plan, self.shared.totals());
        let now_us = self.shared.now_us();
        let produced = std::mem::take(&mut totals.produced.recent);
        let consumed = std::mem::take(&mut totals.consumed.recent);
        drop(totals);
        let elapsed_us = now_us - std::mem::replace(&mut self.reported_us, now_us);
        (self.on_progress)(&Progress {
            phase,
            seconds: now_us as f64 / 1e6,
            produced: produced.flow(plan.record_bytes, elapsed_us),
            consumed: (0 < plan.consumers).then(|| consumed.flow(plan.record_bytes, elapsed_us)),
        });
    }

    /// Returns `None` if the run was interrupted before the measured time.
    pub(crate) fn summary(&self) -> Option<Summary> {
        let (plan, window) = (self.shared.plan, self.shared.window());
        let elapsed_us = window.end.checked_sub(window.start).filter(|it| 0 < *it)?;
        let (unacknowledged, unconsumed) = self.outstanding()?;
        let (seconds, totals) = (elapsed_us as f64 / 1e6, self.shared.totals());
        let produced = totals.produced.measured.flow(plan.record_bytes, elapsed_us);
        let consumed = totals.consumed.measured.flow(plan.record_bytes, elapsed_us);
        Some(Summary {
            topic: plan.topic.clone(),
            partitions: plan.partitions,
            seconds,
            interrupted: self.interrupted_us.is_some(),
            produced,
            consumed: (0 < plan.consumers).then_some(consumed),
            records_per_batch: (0 < totals.batches)
                .then(|| produced.records as f64 / totals.batches as f64),
            limit: self.limit(&produced, seconds),
            generator: self.usage,
            unsent: totals.unsent,
            unacknowledged,
            unconsumed,
            out_of_sequence: totals.out_of_sequence,
        })
    }

    fn limit(&self, produced: &Flow, seconds: f64) -> Limit {
        let is_kept = |rate| (KEPT_RATE * rate as f64 * seconds) as u64 <= produced.records;
        match self.usage {
            _ if self.shared.plan.rate.is_some_and(is_kept) => Limit::Rate,
            Some(usage) if usage.is_saturated() => Limit::Generator,
            Some(_) => Limit::Cluster,
            None => Limit::Unknown,
        }
    }
}
