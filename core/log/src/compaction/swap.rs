//! Replaces the old segments of a group with the new one; see the `swap` row in [`super`]. Each
//! step completes, and is made durable where necessary, before the next one starts.

use std::collections::VecDeque;

use ottla_machine::{DiskOp, Emit, Name, Now, Offset, sometimes};

use super::{CleanerStep, Compaction, Group};
use crate::disk::file_names::name;
use crate::disk::ops::PendingOp;
use crate::{Log, LogPhase};

impl Compaction {
    /// Resumes after a pause, or starts the swap once nothing else uses the old segments.
    pub(super) fn settle(&mut self, log: &mut Log, now: Now, fx: &mut impl Emit) {
        if self.resume_at.take_if(|at| *at <= now.mono).is_some() {
            return match self.step {
                CleanerStep::Throttling => self.read_chunk(log, fx),
                step => self.take_step(log, step, fx),
            };
        }
        if self.step == CleanerStep::Ready && log.is_dropping() {
            self.release_readers(log);
        }
        if self.step == CleanerStep::Ready && self.can_commit(log) {
            sometimes!(fx, "a compacted segment's swap began");
            self.take_step(log, CleanerStep::Committing, fx);
        }
    }

    /// Whether no index of the old segments is being loaded or written, no stored inventory lists
    /// them, and no crash can restore a deleted segment.
    pub(super) fn can_commit(&self, log: &Log) -> bool {
        let warming = |base: &i64| {
            log.sealed
                .loading
                .iter()
                .any(|warming| warming.base() == *base)
        };
        // Its records may belong to a transaction whose index entry the swap removes.
        if log.is_dropping() {
            return false;
        }
        if !log.erased.is_stored() {
            return false;
        }
        let group = self.group.as_ref();
        let indexed = |base: &i64| log.rewrites.has_index(*base);
        group.is_some_and(|group| {
            let mut bases = group.bases.iter();
            !bases.any(|base| warming(base) || indexed(base) || !log.pins.allow_compaction(*base))
        })
    }

    /// Starts the step that follows `done`.
    pub(super) fn on_step(&mut self, log: &mut Log, done: CleanerStep, fx: &mut impl Emit) {
        let next = match done {
            CleanerStep::Syncing => CleanerStep::RenamingToSwap,
            CleanerStep::RenamingToSwap => CleanerStep::SyncingSwapName,
            CleanerStep::SyncingSwapName => CleanerStep::Ready,
            CleanerStep::Committing => CleanerStep::SyncingCommit,
            CleanerStep::SyncingCommit => {
                self.replace_segments(log);
                CleanerStep::RemovingOld
            }
            CleanerStep::RemovingOld if self.has_more_to_remove() => CleanerStep::RemovingOld,
            CleanerStep::RemovingOld => CleanerStep::SyncingRemovals,
            CleanerStep::Discarding if self.has_more_to_remove() => CleanerStep::Discarding,
            CleanerStep::Discarding => {
                sometimes!(fx, "an abandoned output was removed before the next swap");
                log.compaction.abandoned = None;
                return self.group_from(log, self.next, fx);
            }
            CleanerStep::SyncingRemovals => CleanerStep::RenamingToLog,
            CleanerStep::RenamingToLog => CleanerStep::SyncingLogName,
            CleanerStep::SyncingLogName => return self.on_group_replaced(log, fx),
            CleanerStep::Creating
            | CleanerStep::Opening
            | CleanerStep::Reading
            | CleanerStep::Working
            | CleanerStep::Writing
            | CleanerStep::SyncingPart
            | CleanerStep::Throttling
            | CleanerStep::Ready
            | CleanerStep::Over => return,
        };
        self.take_step(log, next, fx);
    }

    /// Records that a file was removed, and returns whether more remain.
    fn has_more_to_remove(&mut self) -> bool {
        self.to_remove.pop_front();
        !self.to_remove.is_empty()
    }

    /// Issues the operation of `step`.
    pub(super) fn take_step(&mut self, log: &mut Log, step: CleanerStep, fx: &mut impl Emit) {
        let dir = log.directory.dir;
        let remove = |name: Name| DiskOp::Remove { dir, name };
        let to_remove = self.to_remove.front().cloned().map(remove);
        let op = match (step, &self.group) {
            (CleanerStep::Discarding | CleanerStep::RemovingOld, _) => to_remove,
            (_, None) => None,
            (step, Some(group)) => {
                let named = |suffix: &str| name(group.made.base, suffix);
                let rename = |from: &str, to: &str| DiskOp::Rename {
                    from: (dir, named(from)),
                    to: (dir, named(to)),
                };
                match step {
                    CleanerStep::SyncingPart | CleanerStep::Syncing => {
                        Some(DiskOp::SyncAside(group.file))
                    }
                    CleanerStep::RenamingToSwap => Some(rename("log.cleaned", "log.swap")),
                    CleanerStep::Committing => Some(remove(named("log"))),
                    CleanerStep::RenamingToLog => Some(rename("log.swap", "log")),
                    CleanerStep::SyncingSwapName
                    | CleanerStep::SyncingCommit
                    | CleanerStep::SyncingRemovals
                    | CleanerStep::SyncingLogName => Some(DiskOp::SyncDir(dir)),
                    _ => None,
                }
            }
        };
        sometimes!(fx, "a compacted segment was about to be renamed", if matches!(step, CleanerStep::RenamingToSwap | CleanerStep::RenamingToLog));
        self.step = step;
        if let Some(op) = op {
            log.ops.issue(PendingOp::Cleaning, op, fx);
        }
    }

    /// Puts the new segment into effect and queues the old segments' remaining files for removal.
    pub(super) fn replace_segments(&mut self, log: &mut Log) {
        let Some(Group {
            bases,
            made,
            erased,
            ..
        }) = self.group.clone()
        else {
            return;
        };
        log.erased.raise(erased);
        let base = made.base;
        // Retain the newest snapshot until there is a newer one. It may be the only record of
        // producers whose batches were removed.
        let newest = log.snapshots.last().copied();
        for old in &bases {
            let Some(segment) = log.segments.remove(old) else {
                continue;
            };
            log.sealed.open.retain(|warm| warm != old);
            log.aborted.forget(Offset(*old), segment.end);
            log.cache.forget(segment.end);
            if let Some(opened) = segment.opened {
                log.writer
                    .unsynced
                    .retain(|unsynced| unsynced.file != opened.file);
                log.files_to_close.push(opened.file);
            }
            if *old != base && Some(*old) != newest {
                log.snapshots.remove(old);
            }
        }
        log.segments.insert(base, made);
        log.scrub.replacements += 1;
        log.sealed.open.push_back(base);
        let mut to_remove = VecDeque::new();
        for old in bases {
            let all = ["index", "timeindex", "txnindex", "log", "snapshot"];
            let suffixes = match old {
                _ if old == base => &all[..3],
                _ if Some(old) == newest => &all[..4],
                _ => &all[..],
            };
            to_remove.extend(suffixes.iter().map(|suffix| name(old, suffix)));
        }
        self.to_remove = to_remove;
    }

    /// Finishes a swap after the new segment has its final name.
    pub(super) fn on_group_replaced(&mut self, log: &mut Log, fx: &mut impl Emit) {
        let base = self.group.take().map_or(0, |group| group.made.base);
        self.release_readers(log);
        log.write_indexes(base);
        log.cool(fx);
        if log.phase == LogPhase::Closing {
            return self.end(log, None);
        }
        self.group_from(log, base + 1, fx);
    }
}
