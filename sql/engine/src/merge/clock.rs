//! The watermark: the minimum, over the active stream partitions, of their greatest event time. It
//! never decreases.

use super::partition::{Head, Partition};

/// The time of a partition that does not hold the watermark back.
const INACTIVE: i64 = i64::MAX;
/// A partition that is less far behind the others is merely slow, and may never become idle.
const STRAGGLER_MS: i64 = 60_000;

pub(super) struct Clock {
    /// `i64::MIN` until there is a watermark.
    pub(super) watermark_ms: i64,
    idle_timeout_ms: Option<i64>,
    /// The greatest event time of each partition, or `INACTIVE`.
    times: Vec<i64>,
    /// The wall clock of the last step, if all partitions were idle.
    idle_at_ms: Option<i64>,
}

impl Clock {
    pub(super) fn new(idle_timeout_ms: Option<i64>) -> Clock {
        Clock {
            watermark_ms: i64::MIN,
            idle_timeout_ms,
            times: Vec::new(),
            idle_at_ms: None,
        }
    }

    /// Decides which partitions are idle. If all are, the watermark follows the elapsed time.
    /// With `looks_ahead`, a partition counts as having reached the time of its next row.
    pub(super) fn on_step(&mut self, partitions: &mut [Partition], now_ms: i64, looks_ahead: bool) {
        self.times.clear();
        let mut greatest = self.watermark_ms;
        for partition in partitions {
            let since = partition.drained_since_ms.unwrap_or(now_ms);
            partition.drained_since_ms = partition.is_drained().then_some(since);
            let is_over = |timeout: i64| timeout <= now_ms.saturating_sub(since);
            let is_idle = partition.is_drained() && self.idle_timeout_ms.is_some_and(is_over);
            let time = partition.progress.greatest_ms;
            let reached = match partition.head(false) {
                Head::Row(next) if looks_ahead => next.max(time),
                _ => time,
            };
            self.times.push(if partition.is_stream && !is_idle {
                reached
            } else {
                INACTIVE
            });
            if partition.is_stream {
                greatest = greatest.max(time);
            }
        }
        if self.holder().is_some() || greatest == i64::MIN {
            self.idle_at_ms = None;
            return self.follow_partitions();
        }
        // A wall clock that steps back must not count the same time twice.
        let last = self.idle_at_ms.unwrap_or(now_ms);
        self.watermark_ms = greatest.saturating_add(now_ms.saturating_sub(last).max(0));
        self.idle_at_ms = Some(now_ms.max(last));
    }

    /// Whether the watermark is far behind, because of a partition that is about to become idle.
    pub(super) fn awaits_idleness(&self, partitions: &[Partition]) -> bool {
        let holder = self.holder().filter(|it| partitions[*it].is_drained());
        let (Some(holder), Some(_)) = (holder, self.idle_timeout_ms) else {
            return false;
        };
        let far_ahead = self.times[holder].saturating_add(STRAGGLER_MS)..INACTIVE;
        self.times.iter().any(|it| far_ahead.contains(it))
    }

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
        let least = self
            .times
            .iter()
            .copied()
            .min()
            .filter(|it| *it != INACTIVE);
        self.watermark_ms = self.watermark_ms.max(least.unwrap_or(i64::MIN));
    }

    /// The index of the active partition with the lowest time.
    pub(super) fn holder(&self) -> Option<usize> {
        let active = self.times.iter().enumerate().filter(|it| *it.1 != INACTIVE);
        active.min_by_key(|it| it.1).map(|it| it.0)
    }
}
