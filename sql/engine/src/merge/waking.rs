//! The end of idleness. A query learns of it with a delay, from a fetch or from a writer's report.
//! The first rows to arrive must not move the watermark past those that are still on their way.

use super::partition::Partition;

/// The time for which idle partitions count again after the first new row.
const WAKING_MS: i64 = 1000;

pub(super) struct Waking {
    /// The wall clock at which all partitions were last idle, unless a row has followed.
    asleep_at_ms: Option<i64>,
    /// No partition is idle before this wall clock.
    awake_until_ms: i64,
    /// The greatest event time of the rows that were read before the reports of all idle writers.
    covered_ms: i64,
    /// The wall clock of a later read, and the greatest event time up to it.
    uncovered: Option<(i64, i64)>,
}

impl Waking {
    pub(super) fn new() -> Waking {
        Waking {
            asleep_at_ms: None,
            awake_until_ms: i64::MIN,
            covered_ms: i64::MIN,
            uncovered: None,
        }
    }

    pub(super) fn on_all_idle(&mut self, now_ms: i64) {
        self.asleep_at_ms = Some(now_ms);
    }

    /// Whether partitions may be idle. If one gets rows after all were idle, the others probably
    /// get rows of the same age.
    pub(super) fn allows_idleness(
        &mut self,
        partitions: &[Partition],
        now_ms: i64,
        idle_timeout_ms: i64,
    ) -> bool {
        let has_read = |since_ms: &mut i64| partitions.iter().any(|it| *since_ms <= it.read_ms);
        if self.asleep_at_ms.take_if(has_read).is_some() {
            self.awake_until_ms = now_ms.saturating_add(idle_timeout_ms.min(WAKING_MS));
        }
        self.awake_until_ms <= now_ms
    }

    /// Notes the writers' reports. It precedes [`Waking::limit`].
    pub(super) fn follow_reports(&mut self, partitions: &[Partition]) {
        let (mut idle_at_ms, mut read_ms, mut greatest_ms) = (i64::MAX, i64::MIN, i64::MIN);
        for partition in partitions.iter().filter(|it| it.rules.sets_watermark) {
            idle_at_ms = idle_at_ms.min(partition.hold.promise.idle_at_ms);
            read_ms = read_ms.max(partition.read_ms);
            greatest_ms = greatest_ms.max(partition.progress.greatest_ms);
        }
        if let Some((_, time_ms)) = self.uncovered.take_if(|it| it.0 <= idle_at_ms) {
            self.covered_ms = time_ms;
        }
        self.uncovered.get_or_insert((read_ms, greatest_ms));
    }

    /// The limit for a partition whose rows may come from a writer that has last reported as idle.
    pub(super) fn limit(&self, partition: &Partition) -> i64 {
        let promise = &partition.hold.promise;
        match promise.idle_at_ms < partition.read_ms {
            true => promise.firm_watermark_ms.max(self.covered_ms),
            false => i64::MAX,
        }
    }
}
