//! Retention. Every `log.retention.check.interval.ms`, all logs are checked for expired segments,
//! one slice per settle. The check repeats shortly afterwards if a deletion had to wait, and runs
//! immediately when a topic's configuration changes.
//!
//! The log decides what to delete: never data at or above the high watermark, and nothing by age or
//! size in a compact-only topic. Only a leader moves the log start offset.

use std::ops::Range;

use ottla_log::LogEvent;
use ottla_machine::{Emit, Now};

use crate::log_dirs::log_dir::LogDirs;
use crate::partition::Partitions;
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{ShardEffects, Start, limits};

/// The progress of the retention check.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetentionCheck {
    interval_ms: i64,
    /// The slot at which the current pass resumes.
    next: Option<u32>,
    /// Whether a log had to postpone a deletion in this pass.
    postponed: bool,
}

impl RetentionCheck {
    pub fn start(&mut self, now: Now, start: &Start, timers: &mut ShardTimers) {
        self.interval_ms = start.retention_check_interval_ms;
        timers.set(
            ShardTimer::Retention,
            Some(now.mono.after_ms(self.interval_ms)),
        );
    }

    /// Starts a pass from the first slot.
    pub fn restart(&mut self) {
        self.next = Some(0);
    }

    pub fn has_work(&self) -> bool {
        self.next.is_some()
    }

    /// The slots to check in this settle, if a pass is in progress.
    pub fn slice(&self, partitions: &Partitions, fx: &ShardEffects) -> Option<Range<u32>> {
        Some(partitions.slice(self.next?, limits::SLICE.of(fx.switch())))
    }

    /// Lets a log delete its expired segments. Returns its events, or `None` if it is not in
    /// service.
    pub fn check(
        &mut self,
        now: Now,
        slot: u32,
        partitions: &mut Partitions,
        dirs: &mut LogDirs,
        fx: &mut ShardEffects,
    ) -> Option<Vec<LogEvent>> {
        let partition = partitions.get_mut(slot);
        let partition = partition.filter(|it| it.is_open() && !dirs[it.dir].offline)?;
        if partition.settings.log.tiered {
            // Its files do not show its start, so even a new segment must wait for the inventory.
            partition.record_offsets(dirs, fx);
        }
        let replica = partition.replica_mut()?;
        let mut events = Vec::new();
        let follows = replica.leader().is_none();
        replica.log_mut().set_follows(follows);
        let start = replica.log().start_offset();
        replica.log_mut().retain(now, fx, &mut events);
        let has_moved = replica.log().start_offset() != start;
        self.postponed |= replica.log().retention_waits();
        // With acks=1, nothing else may ever flush these records. The next pass then finds them
        // below the high watermark.
        let accepted = replica.accepted_end();
        partition.request_promise(accepted);
        // The followers of an idle partition would not learn of the new start.
        if has_moved {
            partitions.wake_followers(slot, fx);
        }
        Some(events)
    }

    /// Records that the slots below `end` are checked. Schedules the next pass after the last one.
    pub fn on_checked(
        &mut self,
        now: Now,
        end: u32,
        partitions: &Partitions,
        timers: &mut ShardTimers,
    ) {
        self.next = (end < partitions.bound()).then_some(end);
        if self.next.is_none() {
            let delay_ms = match std::mem::take(&mut self.postponed) {
                true => self.interval_ms.min(limits::RETENTION_BACKOFF_MS),
                false => self.interval_ms,
            };
            timers.set(ShardTimer::Retention, Some(now.mono.after_ms(delay_ms)));
        }
    }
}
