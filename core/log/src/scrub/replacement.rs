//! Adopts a sealed segment's repaired file, which the owner has made durable.
//!
//! ```text
//! RemovingTimes -> RemovingIndex -> [Renaming] -> SyncingName -> (warmed and verified again)
//! ```
//!
//! The old indexes may lack the new batches, and later ones may have moved, so both go first.
//!
//! Invariants:
//! - Atomic replacement: a crash leaves the old file or the complete copy.
//! - Exclusive access: retention, compaction and warming leave the segment alone meanwhile.

use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, Offset, sometimes};

use super::SegmentFile;
use crate::disk::file_names::name;
use crate::disk::ops::PendingOp;
use crate::segments::Certainty;
use crate::{CorruptRange, Log, LogEvent};

/// A segment's file after a repair.
#[derive(Clone, Debug, Default)]
pub struct Patched {
    /// Whether it is a copy ([`SegmentFile::copy_name`]). Otherwise the file was written in place.
    pub is_copy: bool,
    /// Its size in bytes.
    pub size: u64,
    /// The holes that remain, in order.
    pub holes: Vec<CorruptRange>,
}

#[derive(Clone, Copy, Debug)]
enum ReplacementStep {
    RemovingTimes,
    RemovingIndex,
    Renaming,
    SyncingName,
}

#[derive(Clone, Debug)]
pub(super) struct Replacement {
    file: SegmentFile,
    patched: Patched,
    step: ReplacementStep,
}

impl Log {
    /// Whether the segment is sealed and durable, so that a copy of it stays complete.
    pub fn is_settled(&self, file: &SegmentFile) -> bool {
        let segment = self.segments.get(&file.base.0);
        let is_durable = segment.is_some_and(|it| it.end <= self.flushed && it.size == file.size);
        let is_sealed = file.base < self.written_position().0;
        // Without the marker, a crash after the repair would keep an incomplete producer state.
        is_durable && is_sealed && self.is_current(file) && !self.rewrites.has_marker()
    }

    /// Starts adopting a repaired file. Returns `false` if other work uses the segment.
    pub fn replace_segment(
        &mut self,
        file: SegmentFile,
        patched: &Patched,
        fx: &mut impl Emit,
    ) -> bool {
        let base = file.base.0;
        let is_busy = self.is_compacting()
            || self.is_replacing()
            || self.rewrites.has_index(base)
            || self.sealed.loading.iter().any(|it| it.base() == base);
        if is_busy || !self.is_settled(&file) {
            return false;
        }
        let replacement = Replacement {
            file,
            patched: patched.clone(),
            step: ReplacementStep::RemovingTimes,
        };
        self.issue_replacement_step(Box::new(replacement), fx);
        true
    }

    /// Whether a segment is being replaced with its repaired copy.
    pub fn is_replacing(&self) -> bool {
        self.scrub.replacing.is_some()
    }

    pub(crate) fn is_replacing_segment(&self, base: i64) -> bool {
        let replacement = self.scrub.replacing.as_ref();
        replacement.is_some_and(|it| it.file.base.0 == base)
    }

    fn issue_replacement_step(&mut self, replacement: Box<Replacement>, fx: &mut impl Emit) {
        let file = replacement.file;
        let op = match replacement.step {
            ReplacementStep::RemovingTimes => DiskOp::Remove {
                dir: file.dir,
                name: name(file.base.0, "timeindex"),
            },
            ReplacementStep::RemovingIndex => DiskOp::Remove {
                dir: file.dir,
                name: name(file.base.0, "index"),
            },
            ReplacementStep::Renaming => DiskOp::Rename {
                from: (file.dir, file.copy_name()),
                to: (file.dir, file.name()),
            },
            ReplacementStep::SyncingName => DiskOp::SyncDir(file.dir),
        };
        self.ops.issue(PendingOp::Replacing, op, fx);
        self.scrub.replacing = Some(replacement);
    }

    pub(crate) fn on_replacement_step(
        &mut self,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        let replacement = self.scrub.replacing.take();
        let mut replacement = replacement.expect("the operation belongs to a replacement");
        replacement.step = match (replacement.step, result) {
            (_, Err(fault @ Fault::Broken)) => {
                return self.offline(fault, "replacing a corrupt segment", out);
            }
            (ReplacementStep::RemovingTimes, Ok(_)) => ReplacementStep::RemovingIndex,
            (ReplacementStep::RemovingIndex, Ok(_)) if replacement.patched.is_copy => {
                ReplacementStep::Renaming
            }
            (ReplacementStep::RemovingIndex | ReplacementStep::Renaming, Ok(_)) => {
                sometimes!(fx, "a log adopted a repaired segment");
                self.adopt_copy(&replacement);
                ReplacementStep::SyncingName
            }
            // After a fault, the owner repairs any corruption that remains or returns.
            (ReplacementStep::SyncingName, _) | (_, Err(_)) => {
                let base = replacement.file.base;
                self.sealed.retry_readers.push(base.0);
                self.suspect(base);
                return self.warm(base, fx);
            }
        };
        self.issue_replacement_step(replacement, fx);
    }

    fn adopt_copy(&mut self, replacement: &Replacement) {
        let Offset(base) = replacement.file.base;
        let segment = self.segments.get_mut(&base);
        let segment = segment.expect("exclusive access: retention spares the segment");
        segment.corrupt.clone_from(&replacement.patched.holes);
        segment.size = replacement.patched.size;
        segment.allocated = segment.size;
        segment.certainty = segment.certainty.min(Certainty::Indexed);
        if let Some(opened) = segment.opened.take() {
            self.writer.unsynced.retain(|it| it.file != opened.file);
            self.files_to_close.push(opened.file);
        }
        let offsets = Offset(base)..segment.end;
        self.cache.forget(offsets.end);
        self.on_filled(offsets);
        self.sealed.open.retain(|open| *open != base);
        self.compaction.uncleanable = false;
        self.scrub.replacements += 1;
    }
}
