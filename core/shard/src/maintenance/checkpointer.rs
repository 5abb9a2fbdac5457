//! Schedules checkpoints: every `log.flush.offset.checkpoint.interval.ms`, on request
//! ([`LogDirs::request_checkpoint`]) and at shutdown. The inventory alone is saved shortly after any
//! change, and before a segment is deleted or compacted. Changed offsets are collected one slice
//! per settle. Then each log directory rewrites the files that changed.

use std::collections::BTreeSet;

use ottla_machine::{DiskOutput, Emit, Fault, Level, Now, Spend, sometimes};

use crate::log_dirs::checkpoints::SaveScope;
use crate::log_dirs::log_dir::{FinalSave, LogDir, LogDirs};
use crate::partition::{Partition, Partitions};
use crate::state::metadata_cache::MetadataCache;
use crate::state::operations::Operations;
use crate::state::timers::{ShardTimer, ShardTimers};
use crate::{ShardEffects, Start, limits};

/// Saves the offset checkpoints of all log directories.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpointer {
    /// `None` until the shard is started.
    interval_ms: Option<i64>,
    /// Slots with a DeleteRecords request that waits for a save.
    deletions: BTreeSet<u32>,
    /// Slots whose logs wait for a new inventory.
    pinned: BTreeSet<u32>,
    /// The number of queued changes that the due save has yet to collect.
    uncollected: Option<usize>,
}

/// The state of a log directory's save after one of its operations.
pub(crate) enum SaveOutcome {
    Pending,
    /// All changed files are replaced and durable.
    Durable,
    /// A transient fault ended the save. The next checkpoint repeats it.
    Deferred,
    DiskFailed,
}

impl Checkpointer {
    pub fn start(&mut self, now: Now, start: &Start, timers: &mut ShardTimers) {
        self.interval_ms = Some(start.checkpoint_interval_ms);
        self.schedule_within(now, i64::MAX, timers);
    }

    pub fn has_work(&self, partitions: &Partitions, dirs: &LogDirs) -> bool {
        dirs.due_save().is_some() && (partitions.has_changed_offsets() || dirs.can_save())
    }

    /// Schedules a save of the inventories if one is outdated. A large save delays the next one.
    pub fn schedule_inventory(
        &self,
        now: Now,
        partitions: &Partitions,
        dirs: &LogDirs,
        timers: &mut ShardTimers,
    ) {
        if timers.has(ShardTimer::Inventory) {
            return;
        }
        let online = || dirs.iter().filter(|dir| !dir.offline);
        let has_changed = online().any(|dir| dir.checkpoints.has_changed_inventory());
        if has_changed || partitions.has_changed_offsets() {
            let bytes = online().map(|dir| dir.checkpoints.inventory_bytes()).max();
            let paced_ms = bytes.unwrap_or(0) / limits::INVENTORY_BYTES_PER_MS;
            let delay_ms = limits::INVENTORY_DELAY_MS.max(paced_ms as i64);
            timers.set(ShardTimer::Inventory, Some(now.mono.after_ms(delay_ms)));
        }
    }

    /// Lets a log write, delete or compact segments as soon as no stored inventory is in the way.
    pub fn unpin(
        &mut self,
        slot: u32,
        partitions: &mut Partitions,
        dirs: &mut LogDirs,
        fx: &mut ShardEffects,
    ) {
        let waits = |it: &&mut Partition| it.awaits_inventory() && !self.pinned.contains(&slot);
        let Some(partition) = partitions.get_mut(slot).filter(waits) else {
            return;
        };
        partition.record_offsets(dirs, fx);
        partition.unpin(dirs, fx);
        if partition.awaits_inventory() {
            self.pinned.insert(slot);
            dirs.request_save(SaveScope::Inventory);
        }
    }

    /// Resumes the logs that wait for an inventory, as far as the stored ones allow.
    fn resume_pinned(
        &mut self,
        partitions: &mut Partitions,
        dirs: &LogDirs,
        fx: &mut ShardEffects,
    ) {
        self.pinned.retain(|slot| {
            let Some(partition) = partitions.get_mut(*slot) else {
                return false;
            };
            partition.unpin(dirs, fx);
            let waits = partition.awaits_inventory() && !dirs[partition.dir].offline;
            // A log may have dropped further segments since it was recorded.
            partitions.mark_offsets_changed(*slot);
            partitions.mark_dirty(*slot);
            waits
        });
    }

    /// Fails the appends that wait for the inventory of the full log directory `at`.
    fn reject_writes(&self, at: usize, partitions: &mut Partitions) {
        for slot in &self.pinned {
            let partition = partitions.get_mut(*slot).filter(|it| it.dir == at);
            if let Some(log) = partition.and_then(Partition::open_log_mut) {
                log.on_inventory_rejected();
            }
        }
    }

    /// Collects one slice of the offsets that had changed when a save became due. Returns whether
    /// all are collected, so that [`Checkpointer::save_all`] can follow.
    pub fn collect_some(
        &mut self,
        partitions: &mut Partitions,
        dirs: &mut LogDirs,
        metadata: &MetadataCache,
        fx: &mut ShardEffects,
    ) -> bool {
        if dirs.due_save().is_none() {
            return false;
        }
        // Later changes wait for the next save, because a busy shard never runs out of them.
        let uncollected = self.uncollected.unwrap_or(partitions.offset_changes());
        let slice = uncollected.min(limits::SLICE.of(fx.switch()));
        for _ in 0..slice {
            let slot = (partitions.take_changed_offsets()).expect("only this loop takes changes");
            fx.spend(Spend::Partitions, 1);
            let Some(partition) = partitions.get_mut(slot) else {
                continue;
            };
            let deadline = |it: &Partition| it.open_log().and_then(|log| log.deadline());
            let before = deadline(partition);
            partition.record_offsets(dirs, fx);
            // A save that is still in progress may have stored the inventory that a roll waits for.
            if deadline(partition) != before {
                partitions.mark_dirty(slot);
            }
        }
        self.uncollected = Some(uncollected - slice).filter(|it| *it > 0);
        if self.uncollected.is_some() {
            return false;
        }
        // The records in an image are committed, and therefore durable.
        if dirs.due_save() == Some(SaveScope::All)
            && let (Some(image), Some(dir)) = (metadata.image(), dirs.iter_mut().next())
        {
            dir.checkpoints.put_metadata(image.offset.plus(1));
        }
        true
    }

    /// Starts a save in each log directory that needs one, and schedules the next checkpoint.
    pub fn save_all(
        &self,
        now: Now,
        stopping: bool,
        dirs: &mut LogDirs,
        operations: &mut Operations,
        timers: &mut ShardTimers,
        fx: &mut ShardEffects,
    ) {
        let scope = dirs.take_due_save().expect("a save is due");
        for (at, dir) in dirs.iter_mut().enumerate() {
            if dir.can_save() && dir.checkpoints.save(scope, (at, dir.dir), operations, fx) {
                if stopping {
                    dir.final_save = FinalSave::Started;
                }
                dir.saving = scope;
            } else if dir.checkpoints.is_saving() {
                dir.next_save = dir.next_save.max(Some(scope));
            }
        }
        if scope == SaveScope::All {
            self.schedule_within(now, i64::MAX, timers);
        }
    }

    /// Handles a completed operation of the save in log directory `at`.
    pub fn on_done(
        &mut self,
        at: usize,
        done: (u64, Result<DiskOutput, Fault>),
        partitions: &mut Partitions,
        dirs: &mut LogDirs,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) -> SaveOutcome {
        let dir = &mut dirs[at];
        if dir.offline {
            return SaveOutcome::Pending;
        }
        let is_here = |slot: &u32| partitions.get(*slot).is_some_and(|it| it.dir == at);
        // A full disk must keep neither a deletion nor a returning replica waiting.
        let is_urgent = |partition: &Partition| {
            let log = partition.open_log();
            log.is_some_and(|it| it.frees_space_after_inventory())
                || partition.partners.awaits_save()
        };
        let mut waiting = self.pinned.iter().chain(&self.deletions);
        let uses_spare =
            waiting.any(|it| is_here(it) && partitions.get(*it).is_some_and(is_urgent));
        let outcome = match dir.checkpoints.on_done(done, uses_spare, operations, fx) {
            None => return SaveOutcome::Pending,
            Some(Ok(())) => SaveOutcome::Durable,
            Some(Err(Fault::Broken)) => return SaveOutcome::DiskFailed,
            Some(Err(fault)) => {
                if fault == Fault::Full {
                    self.reject_writes(at, partitions);
                }
                on_save_failed(dir, fault, fx);
                SaveOutcome::Deferred
            }
        };
        let mut next = dir.next_save.take();
        let is_durable = matches!(outcome, SaveOutcome::Durable);
        // An entry that became stale during the save blocks its name until another one.
        if is_durable && dir.checkpoints.has_stale() {
            sometimes!(fx, "a directory name waited for a second checkpoint save");
            next = Some(SaveScope::All);
        }
        self.resume_pinned(partitions, dirs, fx);
        let is_here = |slot: &u32| partitions.get(*slot).is_some_and(|it| it.dir == at);
        if is_durable && self.pinned.iter().any(is_here) {
            next = next.max(Some(SaveScope::Inventory));
        }
        if let Some(scope) = next {
            dirs.request_save(scope);
        }
        outcome
    }

    /// Repeats a failed save early, because other work waits for it.
    pub fn retry_soon(&self, now: Now, timers: &mut ShardTimers) {
        self.schedule_within(now, limits::CHECKPOINT_BACKOFF_MS, timers);
    }

    fn schedule_within(&self, now: Now, limit_ms: i64, timers: &mut ShardTimers) {
        if let Some(interval_ms) = self.interval_ms {
            let at = now.mono.after_ms(interval_ms.min(limit_ms));
            timers.set(ShardTimer::Checkpoint, Some(at));
        }
    }

    /// Requests a save for a DeleteRecords request on the partition in `slot`.
    pub fn add_deletion(&mut self, slot: u32, dirs: &mut LogDirs) {
        self.deletions.insert(slot);
        dirs.request_checkpoint();
    }

    pub fn has_deletions(&self) -> bool {
        !self.deletions.is_empty()
    }

    pub fn take_deletions(&mut self) -> BTreeSet<u32> {
        std::mem::take(&mut self.deletions)
    }
}

fn on_save_failed(dir: &mut LogDir, fault: Fault, fx: &mut ShardEffects) {
    sometimes!(fx, "the checkpoints could not be written");
    if dir.final_save == FinalSave::Started {
        dir.final_save = FinalSave::Failed;
    }
    let text = format!(
        "cannot write the offset checkpoints in log directory {}: {fault}. The write will be \
         retried; until then, recovery after a crash takes longer",
        dir.name
    );
    // The inventory is retried far more often than the log should repeat this.
    let level = match dir.saving {
        SaveScope::Inventory => Level::Debug,
        SaveScope::All => Level::Warn,
    };
    fx.note(level, text);
}
