//! How the new segment takes the place of the old ones: the row `swap` of the table above it, one operation at a time, each made sure of
//! before the next.

use std::collections::VecDeque;

use ottla_machine::{DiskOp, Emit, Name, Now, Offset, planted, sometimes};

use super::{Compaction, Group, Step};
use crate::disk::file_names::name;
use crate::disk::ops::Waiting;
use crate::{Log, LogPhase};

impl Compaction {
    /// The swap goes on when it may, a compaction that rests when it has rested, and what there was no room for is tried again.
    pub(super) fn settle(&mut self, log: &mut Log, now: Now, fx: &mut impl Emit) {
        if self.goes_on_at.take_if(|at| *at <= now.mono).is_some() {
            return match self.step {
                Step::Resting => self.read_chunk(log, fx),
                step => self.take_step(log, step, fx),
            };
        }
        if self.step == Step::Ready && self.can_commit(log) {
            self.take_step(log, Step::Committing, fx);
        }
    }

    /// Whether nobody else is at work on the segments that are to be replaced.
    pub(super) fn can_commit(&self, log: &Log) -> bool {
        let warming = |base: &i64| {
            log.sealed
                .loading
                .iter()
                .any(|warming| warming.base() == *base)
        };
        let group = self.group.as_ref();
        let indexed = |base: &i64| log.rewrites.has_index(*base);
        group.is_some_and(|group| {
            let mut bases = group.bases.iter();
            !bases.any(|base| warming(base) || indexed(base))
        })
    }

    /// What comes after a step that is done.
    pub(super) fn on_step(&mut self, log: &mut Log, done: Step, fx: &mut impl Emit) {
        let named = !planted!(fx, "swap-name-not-synced");
        let next = match done {
            Step::Syncing => Step::Offering,
            Step::Offering if named => Step::Offered,
            Step::Offering => Step::Ready,
            Step::Offered => Step::Ready,
            Step::Committing if named => Step::Committed,
            Step::Committing | Step::Committed => {
                self.replace_segments(log);
                Step::Clearing
            }
            Step::Clearing if self.has_more_to_go() => Step::Clearing,
            Step::Clearing => Step::Cleared,
            Step::Discarding if self.has_more_to_go() => Step::Discarding,
            Step::Discarding => {
                sometimes!(
                    fx,
                    "a segment that was made in vain went before the next took its place"
                );
                log.compaction.unwanted = None;
                return self.group_from(log, self.next, fx);
            }
            Step::Cleared => Step::Naming,
            Step::Naming => Step::Named,
            Step::Named => return self.on_group_replaced(log, fx),
            Step::Making
            | Step::Opening
            | Step::Reading
            | Step::Working
            | Step::Writing
            | Step::Easing
            | Step::Resting
            | Step::Ready
            | Step::Over => return,
        };
        self.take_step(log, next, fx);
    }

    /// A file is gone; whether there are more.
    fn has_more_to_go(&mut self) -> bool {
        self.gone.pop_front();
        !self.gone.is_empty()
    }

    /// One operation of a swap.
    pub(super) fn take_step(&mut self, log: &mut Log, step: Step, fx: &mut impl Emit) {
        let dir = log.directory.dir;
        let remove = |name: Name| DiskOp::Remove { dir, name };
        let gone = self.gone.front().cloned().map(remove);
        let op = match (step, &self.group) {
            (Step::Discarding | Step::Clearing, _) => gone,
            (_, None) => None,
            (step, Some(group)) => {
                let named = |suffix: &str| name(group.made.base, suffix);
                let rename = |from: &str, to: &str| DiskOp::Rename {
                    from: (dir, named(from)),
                    to: (dir, named(to)),
                };
                match step {
                    Step::Easing | Step::Syncing => Some(DiskOp::SyncAside(group.file)),
                    Step::Offering => Some(rename("log.cleaned", "log.swap")),
                    Step::Committing => Some(remove(named("log"))),
                    Step::Naming => Some(rename("log.swap", "log")),
                    Step::Offered | Step::Committed | Step::Cleared | Step::Named => {
                        Some(DiskOp::SyncDir(dir))
                    }
                    _ => None,
                }
            }
        };
        self.step = step;
        if let Some(op) = op {
            log.ops.issue(Waiting::Cleaning, op, fx);
        }
    }

    /// The new segment counts from now on; what else is there of the old ones goes.
    pub(super) fn replace_segments(&mut self, log: &mut Log) {
        let Some(Group { bases, made, .. }) = self.group.clone() else {
            return;
        };
        let base = made.base;
        // It may be all that knows of producers whose batches are gone; it goes when there is a newer one.
        let newest = log.snapshots.last().copied();
        for old in &bases {
            let Some(segment) = log.segments.remove(old) else {
                continue;
            };
            log.sealed.open.retain(|warm| warm != old);
            log.retention.age_check = log
                .retention
                .age_check
                .take()
                .filter(|proof| proof.base != *old);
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
        log.sealed.open.push_back(base);
        let mut gone = VecDeque::new();
        for old in bases {
            let all = ["index", "timeindex", "txnindex", "log", "snapshot"];
            let suffixes = match old {
                _ if old == base => &all[..3],
                _ if Some(old) == newest => &all[..4],
                _ => &all[..],
            };
            gone.extend(suffixes.iter().map(|suffix| name(old, suffix)));
        }
        self.gone = gone;
    }

    /// A group's new segment has its name.
    pub(super) fn on_group_replaced(&mut self, log: &mut Log, fx: &mut impl Emit) {
        let base = self.group.take().map_or(0, |group| group.made.base);
        let asked = std::mem::take(&mut self.asked);
        log.sealed.ask_again.extend(asked);
        log.write_indexes(base);
        log.cool(fx);
        if log.phase == LogPhase::Closing {
            return self.end(log, None);
        }
        self.group_from(log, base + 1, fx);
    }
}
