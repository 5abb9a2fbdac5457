//! Retention. Every `log.retention.check.interval.ms`, all logs are checked for expired segments,
//! one slice per settle. The check repeats shortly afterwards if a deletion had to wait, and runs
//! immediately when a topic's configuration changes.
//!
//! The log decides what to delete: never data at or above the high watermark, and nothing by age or
//! size in a compact-only topic.

use ottla_machine::{Effects, Emit, Now, Spend, plant};
use ottla_replica::Promise;

use crate::partition::Partition;
use crate::{Shard, Timer, limits};

impl Shard {
    /// Whether a pass needs another settle at once. One that falls due before the directories are read waits for that; one that falls
    /// due while the shard stops is not made.
    pub(crate) fn retention_goes_on(&self) -> bool {
        self.stage == crate::Stage::Running && self.schedule.retaining.is_some()
    }

    /// A slice of the pass that is under way.
    pub(crate) fn retain_some(&mut self, now: Now, fx: &mut Effects<Shard>) {
        let Some(from) = self.schedule.retaining.filter(|_| self.retention_goes_on()) else {
            return;
        };
        let until = from
            .saturating_add(limits::SLICE.of(self.switch) as u32)
            .min(self.partitions.bound());
        for slot in from..until {
            fx.spend(Spend::Partitions, 1);
            let Some(partition) = self
                .partitions
                .get_mut(slot)
                .filter(|partition| partition.is_open())
            else {
                continue;
            };
            if self.dirs[partition.dir].offline || partition.leaving {
                continue;
            }
            let mut events = Vec::new();
            if let Some(replica) = Partition::replica_mut(partition) {
                replica.log_mut().retain(now, fx, &mut events);
                self.schedule.retention_waits |= replica.log().retention_waits();
                // With acks=1 nobody else may ever want it durable; the next pass finds it below the high watermark.
                let taken = replica.taken();
                if replica.promise() == Promise::Flushed {
                    partition.unflushed.want(taken);
                }
            }
            if !events.is_empty() {
                self.on_log_events(now, slot, events, fx);
            }
            self.mark_dirty(slot);
        }
        self.schedule.retaining = (until < self.partitions.bound()).then_some(until);
        plant!(fx, "retention-looks-once" => return);
        if self.schedule.retaining.is_none()
            && let Some(start) = &self.start
        {
            let interval = match std::mem::take(&mut self.schedule.retention_waits) {
                true => start
                    .retention_check_interval_ms
                    .min(limits::RETENTION_PAUSE_MS),
                false => start.retention_check_interval_ms,
            };
            self.schedule
                .timers
                .set(Timer::Retention, Some(now.mono.after_ms(interval)));
        }
    }
}
