//! The log cleaner. Every `log.cleaner.backoff.ms` it checks how dirty each compacted log is, one
//! slice per settle. It compacts the dirtiest, then immediately checks again. The log decides what
//! to compact and how.
//!
//! | state | event | next |
//! |---|---|---|
//! | Resting | the backoff has elapsed, and there are compacted topics | Asking from the first slot on |
//! | Asking | all were checked, none is dirty enough | Resting |
//! | Asking | all were checked | Compacting the dirtiest |
//! | Compacting | compaction ends | Asking; Resting if it was aborted |
//!
//! - J1: one log is compacted at a time, with one map and one chunk in memory.
//! - J2: tombstones and transaction markers are removed only while every assigned replica is in
//!   sync.

use ottla_log::{Deletions, LogProduct};
use ottla_machine::{Effects, Emit, Now, Offset, Spend, plant};

use crate::operations::OpKind;
use crate::partition::Partition;
use crate::{Shard, Timer, limits};

/// See above.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Cleaner {
    #[default]
    Resting,
    /// The next slot to be asked, and the dirtiest so far: how dirty, and its slot.
    Asking(u32, Option<(u32, u32)>),
    /// Slot and generation, and how far it was compacted before.
    Compacting(u32, u32, Offset),
}

impl Partition {
    /// Whether every assigned replica has all records below the high watermark. A follower needs
    /// this as much as the leader does: it may be the leader when the absent replica returns.
    fn is_fully_replicated(&self) -> bool {
        // The leader acts on a smaller ISR before the metadata image shows it.
        let leader = self.replica().and_then(|replica| replica.leader());
        self.metadata.replicas.iter().all(|node| {
            self.metadata.isr.contains(node)
                && leader.is_none_or(|leader| leader.isr().any(|member| member == *node))
        })
    }
}

impl Shard {
    /// Whether asking needs another settle at once.
    pub(crate) fn cleaner_goes_on(&self) -> bool {
        self.stage == crate::Stage::Running && matches!(self.cleaner, Cleaner::Asking(..))
    }

    /// The time has come; or a look whether the log that is compacted is still served.
    pub(crate) fn ask_cleanable(&mut self, now: Now) {
        if let Cleaner::Compacting(slot, generation, _) = self.cleaner
            && self.partitions.generation(slot) == generation
            && self.compacted(slot).is_some()
        {
            return self.wake_cleaner(now);
        }
        let any = self.settings.values().any(|topic| topic.log.compact);
        if any {
            self.cleaner = Cleaner::Asking(0, None);
        } else {
            self.rest_cleaner(now);
        }
    }

    /// A slice of asking.
    pub(crate) fn clean_some(&mut self, now: Now, fx: &mut Effects<Shard>) {
        let Cleaner::Asking(from, mut dirtiest) = self.cleaner else {
            return;
        };
        // The two share what a settle may look at.
        if !self.cleaner_goes_on() || self.retention_goes_on() {
            return;
        }
        let until = from
            .saturating_add(limits::SLICE.of(self.switch) as u32)
            .min(self.partitions.bound());
        for slot in from..until {
            fx.spend(Spend::Partitions, 1);
            let Some(log) = self.compacted(slot) else {
                continue;
            };
            let dirty = log.cleanable(now, fx).map(|dirty| (dirty, slot));
            dirtiest = dirtiest.max(dirty);
        }
        if until < self.partitions.bound() {
            self.cleaner = Cleaner::Asking(until, dirtiest);
            return;
        }
        let bytes = self.start.as_ref().map_or(0, |start| start.cleaner_bytes);
        let partition = dirtiest.and_then(|(_, slot)| self.partitions.get(slot));
        let deletions = match partition.is_some_and(Partition::is_fully_replicated) {
            true => Deletions::Expire,
            false => Deletions::Retain, // J2
        };
        plant!(fx, "markers-compacted-while-replica-out-of-isr" => let deletions = Deletions::Expire);
        match dirtiest.and_then(|(_, slot)| Some((slot, self.compacted(slot)?))) {
            Some((slot, log)) => {
                let before = log.cleaned();
                log.clean(now, bytes, deletions, fx);
                let generation = self.partitions.generation(slot);
                self.mark_dirty(slot);
                self.cleaner = Cleaner::Compacting(slot, generation, before);
                self.wake_cleaner(now);
            }
            None => self.rest_cleaner(now),
        }
    }

    /// The open log in a slot, if its topic is compacted.
    fn compacted(&mut self, slot: u32) -> Option<&mut ottla_log::Log> {
        // Its files are being copied.
        if self.relocations.takes(slot) {
            return None;
        }
        let partition = self.partitions.get_mut(slot)?;
        let served = partition.is_open() && !partition.leaving && !self.dirs[partition.dir].offline;
        let compacted = served && partition.settings.log.compact;
        let replica = Partition::replica_mut(partition).filter(|_| compacted)?;
        Some(replica.log_mut())
    }

    /// Whether the log in a slot is being compacted.
    pub(crate) fn is_compacting(&self, slot: u32) -> bool {
        matches!(self.cleaner, Cleaner::Compacting(at, ..) if at == slot)
    }

    fn rest_cleaner(&mut self, now: Now) {
        self.cleaner = Cleaner::Resting;
        self.wake_cleaner(now);
    }

    pub(crate) fn wake_cleaner(&mut self, now: Now) {
        if let Some(start) = self.start.as_ref().filter(|start| start.cleaner_enable) {
            let at = now.mono.after_ms(start.cleaner_backoff_ms);
            self.schedule.timers.set(Timer::Cleaner, Some(at));
        }
    }

    /// The compaction of a log is over, or the log is no more.
    pub(crate) fn on_cleaned(&mut self, now: Now, slot: u32) {
        let Cleaner::Compacting(at_work, generation, before) = self.cleaner else {
            return;
        };
        if at_work != slot || generation != self.partitions.generation(slot) {
            return;
        }
        self.rest_cleaner(now);
        let partition = self.partitions.get(slot);
        let cleaned = partition
            .and_then(|partition| partition.replica())
            .map(|replica| replica.log().cleaned());
        if cleaned.is_some_and(|cleaned| cleaned > before) {
            self.offsets_moved(slot);
            self.ask_cleanable(now);
        }
    }

    /// Hands out what the log in a slot wants done for its compaction.
    pub(crate) fn work_for_cleaner(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        let partition = self.partitions.get_mut(slot);
        let replica = partition.and_then(|partition| partition.replica_mut());
        if let Some(job) = replica.and_then(|replica| replica.log_mut().take_work()) {
            let number = self.begin_for(slot, OpKind::Compaction);
            self.work(OpKind::Compaction, number, job, fx);
        }
    }

    /// A chunk is done.
    pub(crate) fn on_cleaner_product(
        &mut self,
        seq: u64,
        product: LogProduct,
        fx: &mut Effects<Shard>,
    ) {
        let begun = self.ended(seq);
        if !self.lives(begun) {
            return; // its topic was deleted meanwhile
        }
        let slot = begun.slot;
        let partition = self.partitions.get_mut(slot);
        if let Some(replica) = partition.and_then(|partition| partition.replica_mut()) {
            replica.log_mut().on_product(product, fx);
        }
        self.mark_dirty(slot);
    }
}
