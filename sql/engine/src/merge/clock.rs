//! The watermark: the minimum, over the active stream partitions, of their greatest event time. It
//! never decreases, and never passes the limit that the writers of the input topics set.

use super::partition::Partition;
use super::waking::Waking;
use crate::promise::MAX_FUTURE_MS;

/// The time of a partition that does not hold the watermark back.
const INACTIVE: i64 = i64::MAX;
/// A partition that is less far behind the others is merely slow, and may never become idle.
const STRAGGLER_MS: i64 = 60_000;
/// A stored watermark may be this far ahead, because the clocks of two workers differ.
const WORKER_SKEW_MS: i64 = 60_000;

pub(super) struct Clock {
    /// `i64::MIN` until there is a watermark.
    pub(super) watermark_ms: i64,
    /// The greatest watermark that the writers of the input topics allow.
    pub(super) limit_ms: i64,
    /// The partition with that limit.
    limiter: usize,
    /// Whether the watermark would be greater without the limit.
    is_limited: bool,
    /// The wall clock of the last step.
    pub(super) now_ms: i64,
    /// Whether the watermark is from the state topic, and no step has checked it.
    is_restored: bool,
    idle_timeout_ms: Option<i64>,
    /// The greatest event time of each partition, or `INACTIVE`.
    times: Vec<i64>,
    /// The wall clock of the last step, if all partitions were idle.
    idle_at_ms: Option<i64>,
    waking: Waking,
}

impl Clock {
    pub(super) fn new(idle_timeout_ms: Option<i64>) -> Clock {
        Clock {
            watermark_ms: i64::MIN,
            limit_ms: i64::MAX,
            limiter: 0,
            is_limited: false,
            now_ms: 0,
            is_restored: false,
            idle_timeout_ms,
            times: Vec::new(),
            idle_at_ms: None,
            waking: Waking::new(),
        }
    }

    pub(super) fn restore(&mut self, watermark_ms: i64) {
        self.watermark_ms = watermark_ms;
        self.is_restored = true;
    }

    pub(super) fn set_time(&mut self, partitions: &mut [Partition], now_ms: i64) {
        self.now_ms = now_ms;
        if std::mem::take(&mut self.is_restored) {
            self.forget_future(partitions);
        }
    }

    /// Decides which partitions are idle. If all are, the watermark follows the elapsed time.
    /// With `looks_ahead`, a partition counts as having reached the time of its next row.
    pub(super) fn on_step(&mut self, partitions: &mut [Partition], now_ms: i64, looks_ahead: bool) {
        self.set_time(partitions, now_ms);
        self.times.clear();
        let mut greatest = self.watermark_ms;
        let allows_idleness = |it: &i64| self.waking.allows_idleness(partitions, now_ms, *it);
        let idle_timeout_ms = self.idle_timeout_ms.filter(allows_idleness);
        for partition in partitions.iter_mut() {
            let quiet_ms = partition.on_step(now_ms);
            let is_idle = quiet_ms.zip(idle_timeout_ms).is_some_and(|it| it.1 <= it.0);
            if partition.rules.sets_watermark {
                greatest = greatest.max(partition.progress.greatest_ms);
            }
            self.times
                .push(if partition.rules.sets_watermark && !is_idle {
                    partition.reached_ms(looks_ahead)
                } else {
                    INACTIVE
                });
        }
        self.find_limit(partitions, looks_ahead);
        if self.is_idle() {
            self.waking.on_all_idle(now_ms);
        }
        if self.holder().is_some() || greatest == i64::MIN {
            self.idle_at_ms = None;
            return self.follow_partitions();
        }
        // A wall clock that steps back must not count the same time twice.
        let last = self.idle_at_ms.unwrap_or(now_ms);
        let elapsed_ms = now_ms.saturating_sub(last).max(0);
        self.raise(greatest.saturating_add(elapsed_ms).min(now_ms));
        self.idle_at_ms = Some(now_ms.max(last));
    }

    /// Moves the watermark as if all partitions without queued rows had reached this time.
    pub(super) fn advance(&mut self, partitions: &mut [Partition], watermark_ms: i64) {
        let waiting =
            (partitions.iter()).filter(|it| it.rules.sets_watermark && !it.chunks.is_empty());
        let watermark_ms = waiting.fold(watermark_ms, |least, it| least.min(it.reached_ms(true)));
        self.is_restored &= watermark_ms <= self.watermark_ms;
        self.find_limit(partitions, false);
        self.raise(watermark_ms);
    }

    /// Release 0.2.0 let a fast clock move the stored times up to an hour into the future.
    fn forget_future(&mut self, partitions: &mut [Partition]) {
        let ahead_ms = self.watermark_ms.saturating_sub(self.now_ms);
        if (WORKER_SKEW_MS..=MAX_FUTURE_MS + WORKER_SKEW_MS).contains(&ahead_ms) {
            self.watermark_ms -= MAX_FUTURE_MS;
        }
        for partition in partitions {
            partition.forget_future(self.now_ms);
        }
    }

    fn find_limit(&mut self, partitions: &mut [Partition], looks_ahead: bool) {
        self.limit_ms = i64::MAX;
        self.waking.follow_reports(partitions);
        let all = partitions.iter_mut().enumerate();
        for (index, partition) in all.filter(|(_, it)| it.rules.sets_watermark) {
            let reached_ms = partition.reached_ms(looks_ahead);
            let promised_ms = partition.hold.limit(partition.progress.offset, reached_ms);
            let limit_ms = promised_ms.min(self.waking.limit(partition).max(self.watermark_ms));
            if limit_ms < self.limit_ms {
                self.limit_ms = limit_ms;
                self.limiter = index;
            }
        }
    }

    fn raise(&mut self, wanted_ms: i64) {
        self.is_limited = self.limit_ms < wanted_ms;
        self.watermark_ms = self.watermark_ms.max(wanted_ms.min(self.limit_ms));
    }

    /// Whether the watermark is far behind, because of a partition that is about to become idle.
    pub(super) fn awaits_idleness(&self, partitions: &[Partition]) -> bool {
        let can_idle = |it: &Partition| it.is_drained() && it.rules.needs_time;
        let holder = self.holder().filter(|it| can_idle(&partitions[*it]));
        let (Some(holder), Some(_)) = (holder, self.idle_timeout_ms) else {
            return false;
        };
        let far_ahead = self.times[holder].saturating_add(STRAGGLER_MS)..INACTIVE;
        self.times.iter().any(|it| far_ahead.contains(it))
    }

    /// `time` is the partition's greatest event time after the row.
    pub(super) fn on_row(&mut self, partition: usize, time: i64) {
        let previous = self.times[partition];
        if previous < time {
            self.times[partition] = time;
            if previous <= self.watermark_ms && self.watermark_ms < time {
                self.follow_partitions();
            }
        }
    }

    fn follow_partitions(&mut self) {
        let least = self.times.iter().copied().min();
        self.raise(least.filter(|it| *it != INACTIVE).unwrap_or(i64::MIN));
    }

    /// The index of the active partition with the lowest time.
    pub(super) fn holder(&self) -> Option<usize> {
        let active = self.times.iter().enumerate().filter(|it| *it.1 != INACTIVE);
        active.min_by_key(|it| it.1).map(|it| it.0)
    }

    /// The index of the partition whose writers hold the watermark back.
    pub(super) fn limiter(&self) -> Option<usize> {
        self.is_limited.then_some(self.limiter)
    }

    /// Whether the last step has found all partitions idle.
    pub(super) fn is_idle(&self) -> bool {
        !self.times.is_empty() && self.holder().is_none()
    }
}
