//! Handles expired deadlines, and settles each changed partition once at the end of the turn.
//!
//! - H4: a settle visits at most [`limits::VISITS`] partitions. The rest are handled by the next
//!   settle, which follows immediately.

use ottla_machine::{Effects, Emit, Now, Spend};
use ottla_protocol::ErrorCode;

use crate::{Shard, Timer, limits};

impl Shard {
    /// Deadlines that have come.
    pub(crate) fn expire(&mut self, now: Now, fx: &mut Effects<Shard>) {
        while let Some(timer) = self.schedule.timers.due(now.mono) {
            match timer {
                Timer::Log(slot) => self.mark_dirty(slot),
                Timer::Flush(slot) => {
                    if let Some(partition) = self.partitions.get_mut(slot) {
                        partition.flush_timer = false;
                        let written = partition.replica().map(|replica| replica.log().written());
                        if let Some(written) = written {
                            partition.unflushed.want(written);
                        }
                    }
                    self.mark_dirty(slot);
                }
                Timer::Checkpoint => self.schedule.checkpointing = true,
                Timer::Retention => self.schedule.retaining = Some(0),
                Timer::Opening => self.open_again(now),
                Timer::Cleaner => self.ask_cleanable(now),
                Timer::Coordinator(slot) => self.coordinators.due.push_back(slot),
                Timer::Room => self.look_for_room(now, fx),
                Timer::Isr => self.judge_all(now),
                Timer::Joining(slot) => self.stop_waiting(now, slot),
                Timer::Fetch => self.fetch_again(now),
                Timer::Relocation => self.wake_relocation(),
                Timer::Places => self.placing.again(),
            }
        }
    }

    /// Settles what is dirty (H4).
    pub(crate) fn settle_dirty(&mut self, now: Now, fx: &mut Effects<Shard>) {
        self.schedule.settled.clear();
        for _ in 0..limits::VISITS
            .of(self.switch)
            .min(self.schedule.dirty.len())
        {
            let Some(slot) = self.schedule.dirty.pop_front() else {
                return;
            };
            let Some(partition) = self.partitions.get_mut(slot) else {
                continue;
            };
            // A freed slot may stand here once for its last life and once for this one.
            if std::mem::take(&mut partition.dirty) {
                fx.spend(Spend::Partitions, 1);
                self.schedule.settled.push(slot);
                self.settle_partition(now, slot, fx);
            }
        }
    }

    /// One that is not served: nobody waits for it any more.
    pub(crate) fn settle_damaged(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        self.fail_waiters(slot, ErrorCode::KafkaStorageError, fx);
        if self
            .partitions
            .get(slot)
            .is_some_and(|partition| partition.leaving)
        {
            self.free(slot);
        }
    }

    /// One in a log directory that is offline: nobody waits for it any more.
    pub(crate) fn settle_offline(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        self.opened(slot);
        self.log_lost(slot);
        self.follow_nobody(slot);
        self.fail_waiters(slot, ErrorCode::KafkaStorageError, fx);
        let Some(partition) = self.partitions.get_mut(slot) else {
            return;
        };
        self.schedule.timers.set(crate::Timer::Log(slot), None);
        self.schedule.timers.set(crate::Timer::Flush(slot), None);
        if partition.leaving {
            self.free(slot);
        }
    }

    /// The partition settles when the turn ends (H4).
    pub(crate) fn mark_dirty(&mut self, slot: u32) {
        if let Some(partition) = self.partitions.get_mut(slot)
            && !std::mem::replace(&mut partition.dirty, true)
        {
            self.schedule.dirty.push_back(slot);
        }
    }

    /// What the replica says of itself is no longer what the checkpoints say.
    pub(crate) fn offsets_moved(&mut self, slot: u32) {
        if let Some(partition) = self.partitions.get_mut(slot)
            && !std::mem::replace(&mut partition.offsets_changed, true)
        {
            self.schedule.offsets_changed.push_back(slot);
        }
    }
}
