//! Schedules checkpoints: every `log.flush.offset.checkpoint.interval.ms`, on request
//! ([`LogDirs::request_checkpoint`]) and at shutdown. Changed offsets are collected one slice per
//! settle. Then each log directory rewrites the files that changed.

use std::collections::BTreeSet;

use ottla_log::Rewrite;
use ottla_machine::{DiskOutput, Emit, Fault, Level, Now, Spend, sometimes};

use crate::log_dir::{LogDir, LogDirs};
use crate::metadata_cache::MetadataCache;
use crate::operations::Operations;
use crate::partition::Partitions;
use crate::timers::{ShardTimer, ShardTimers};
use crate::{ShardEffects, Start, limits};

/// Saves the offset checkpoints of all log directories.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpointer {
    /// `None` until the shard is started.
    interval_ms: Option<i64>,
    /// Slots with a DeleteRecords request that waits for a save.
    deletions: BTreeSet<u32>,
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
        dirs.is_checkpoint_due() && (partitions.has_changed_offsets() || dirs.can_save())
    }

    /// Collects one slice of changed offsets for a due checkpoint. Returns whether all are
    /// collected, so that [`Checkpointer::save_all`] can follow.
    pub fn collect_some(
        &self,
        partitions: &mut Partitions,
        dirs: &mut LogDirs,
        metadata: &MetadataCache,
        fx: &mut ShardEffects,
    ) -> bool {
        if !dirs.is_checkpoint_due() {
            return false;
        }
        for _ in 0..limits::SLICE.of(fx.switch()) {
            let Some(slot) = partitions.take_changed_offsets() else {
                break;
            };
            fx.spend(Spend::Partitions, 1);
            if let Some(partition) = partitions.get_mut(slot) {
                partition.record_offsets(dirs, fx);
            }
        }
        if partitions.has_changed_offsets() {
            return false;
        }
        // The records in an image are committed, and therefore durable.
        if let (Some(image), Some(dir)) = (metadata.image(), dirs.iter_mut().next()) {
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
        for (at, dir) in dirs
            .iter_mut()
            .enumerate()
            .filter(|(_, dir)| dir.can_save())
        {
            dir.is_final_save = stopping;
            save_from(0, at, dir, operations, fx);
        }
        dirs.on_checkpoint_started();
        self.schedule_within(now, i64::MAX, timers);
    }

    /// Handles a completed operation of the save in log directory `at`.
    pub fn on_done(
        &self,
        at: usize,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        dirs: &mut LogDirs,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) -> SaveOutcome {
        let dir = &mut dirs[at];
        if dir.offline {
            return SaveOutcome::Pending;
        }
        match dir.checkpoints.on_done(seq, result, fx) {
            None => SaveOutcome::Pending,
            Some(Ok(file)) => {
                if save_from(file + 1, at, dir, operations, fx) {
                    return SaveOutcome::Pending;
                }
                finish_save(at, dirs, fx);
                SaveOutcome::Durable
            }
            Some(Err(Fault::Broken)) => SaveOutcome::DiskFailed,
            Some(Err(fault)) => {
                sometimes!(fx, "the checkpoints could not be written");
                dir.final_save_failed = dir.is_final_save;
                let text = format!(
                    "cannot write the offset checkpoints in log directory {}: {fault}. The write \
                     will be retried; until then, recovery after a crash takes longer",
                    dir.name
                );
                fx.note(Level::Warn, text);
                SaveOutcome::Deferred
            }
        }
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

fn finish_save(at: usize, dirs: &mut LogDirs, fx: &mut ShardEffects) {
    dirs[at].checkpoints.on_saved();
    // An entry that became stale during the save blocks its name until another one.
    if dirs[at].checkpoints.has_stale() {
        sometimes!(fx, "a directory name waited for a second checkpoint save");
        dirs.request_checkpoint();
    }
}

/// Starts replacing the first changed file at or after `file`. Returns whether there is one.
fn save_from(
    file: usize,
    at: usize,
    dir: &mut LogDir,
    operations: &mut Operations,
    fx: &mut ShardEffects,
) -> bool {
    let number = operations.reserve(Rewrite::SEQS);
    dir.checkpoints
        .save(file, (at, dir.dir), number, &mut operations.names, fx)
}
