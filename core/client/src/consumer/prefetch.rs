//! Shares the prefetch buffer between partitions during concurrent processing. A poll takes records
//! in the order of their arrival, but the scheduler skips the partitions of slow keys, whose backlog
//! would fill the buffer and stop all fetches.
//!
//! | partition | event | next |
//! |---|---|---|
//! | fetched | its backlog is larger than the free space | withheld |
//! | withheld | its backlog is smaller again | fetched |
//! | any | the buffer stays full while a handler could run another partition | evicted: its backlog is dropped |
//! | evicted | the scheduler can take half a window of its records | fetched |

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ottla_machine::{CollectBTree, Time};

use super::assignment::{Assignment, Backlog, Partition, Withholding};
use super::scheduler::Scheduler;
use crate::context::Context;
use crate::limits::{EVICTION_DELAY_MS, MAX_PREFETCHED_CHUNKS};

#[derive(Debug, Default)]
pub(super) struct Prefetch {
    /// The leases of the evicted partitions.
    evicted: BTreeSet<u64>,
    /// When to evict, unless the buffer has space before that.
    evict_at: Option<Time>,
    /// Whether the fetches leave a partition out, so that a shrinking backlog needs a turn.
    pub(super) is_withholding: bool,
}

impl Prefetch {
    /// Decides which partitions this turn may fetch. The buffer holds `limit` bytes.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        assignment: &mut Assignment,
        scheduler: &Scheduler,
        limit: usize,
    ) {
        if !scheduler.is_active() && !self.is_withholding {
            return;
        }
        self.evicted.retain(|lease| !scheduler.is_short(*lease));
        let is_full = scheduler.is_active() && limit <= assignment.buffered_bytes;
        let next = cx.now.after_ms(EVICTION_DELAY_MS);
        if !is_full {
            self.evict_at = None;
        } else if cx.is_due(*self.evict_at.get_or_insert(next)) {
            self.evict(assignment, scheduler, limit);
            self.evict_at = Some(next);
        }
        if is_full || !self.evicted.is_empty() {
            cx.is_due(next);
        }
        self.withhold(assignment, scheduler, limit);
    }

    /// Whether an evicted partition may be fetched again.
    pub(super) fn can_resume(&self, scheduler: &Scheduler) -> bool {
        self.evicted.iter().any(|lease| scheduler.is_short(*lease))
    }

    fn withhold(&mut self, assignment: &mut Assignment, scheduler: &Scheduler, limit: usize) {
        let backlogs = assignment.backlogs();
        let free = limit.saturating_sub(assignment.buffered_bytes);
        let has_enough = |own: &Backlog| free <= own.bytes || MAX_PREFETCHED_CHUNKS <= own.chunks;
        for (slot, _) in backlogs.iter().filter(|(_, own)| has_enough(own)) {
            assignment.partitions.mark(*slot);
        }
        self.is_withholding = false;
        // An eviction marks its partition, and a partition stays marked while it is withheld.
        assignment.partitions.for_each_marked(|slot, it| {
            let backlog = backlogs.get(&slot);
            let is_withheld = scheduler.is_active() && backlog.is_some_and(has_enough)
                || self.evicted.contains(&it.lease);
            it.withholding = match it.withholding {
                _ if is_withheld => Withholding::Active,
                Withholding::None => Withholding::None,
                Withholding::Active | Withholding::Ended => Withholding::Ended,
            };
            // The broker may be holding a fetch for the other partitions.
            it.is_new |= it.withholding == Withholding::Ended && backlog.is_none();
            self.is_withholding |= it.withholding != Withholding::None;
        });
    }

    /// Drops the largest backlogs that no handler can take, if another partition needs the space.
    fn evict(&mut self, assignment: &mut Assignment, scheduler: &Scheduler, limit: usize) {
        let backlogs = assignment.backlogs();
        let has_quota = |it: &Partition| 0 < scheduler.quota(it.lease).records;
        let is_starved = |(slot, it): (usize, &Partition)| {
            it.is_fetchable() && !backlogs.contains_key(&slot) && has_quota(it)
        };
        if !scheduler.wants_records() || !assignment.partitions.iter().any(is_starved) {
            return;
        }
        let blocked = backlogs.iter().filter_map(|(slot, backlog)| {
            let partition = &assignment.partitions[*slot];
            (!has_quota(partition)).then_some((Reverse(backlog.bytes), partition.lease))
        });
        for (_, lease) in blocked.collect_btree::<BTreeSet<_>>() {
            if assignment.buffered_bytes < limit {
                break;
            }
            assignment.discard(|it| it.lease == lease);
            self.evicted.insert(lease);
        }
    }
}
