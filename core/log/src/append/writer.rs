//! Writes appended batches to disk.
//!
//! The writer creates the directory and the segment file, preallocates space, and then issues one
//! write at a time. It reports written data to the owner as dirty, one file at a time.
//!
//! ```text
//! Idle -> Making -> Idle             durably create the directory and partition.metadata
//! Idle -> Clearing -> Idle           remove the active segment's stale index files
//! Idle -> Rolling -> Idle            create the next segment's file
//! Idle -> Granting -> Idle           preallocate space for the write
//! Idle -> Writing -> Idle            write the batches
//! Writing -Full-> Cutting -> Idle    undo the appends, truncate the file to the written size
//! ```
//!
//! Invariants:
//! - A2: at most one write is outstanding, and it starts after all earlier writes. Its space was
//!   preallocated, unless [`LogConfig::writes_without_preallocation`](crate::LogConfig::insists) is set.
//! - B1: only written data is reported as dirty. A sync that starts after the report therefore
//!   covers that data, regardless of which appends are undone later.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use ottla_machine::{
    DiskOp, DiskOutput, Emit, Fault, File, Level, Name, Offset, planted, sometimes,
};

use crate::disk::DirectoryState;
use crate::disk::ops::Waiting;
use crate::limits::{FIRST_GRANT, GRANT_STEP, LARGE_BATCH, PIN_SHARE, WRITE_BYTES};
use crate::read::tail_cache::{Cached, Held};
use crate::{Dirty, Log, LogEvent, LogPhase};

/// The operation that the writer is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteStep {
    /// No operation is in progress.
    Idle,
    /// Creating the directory.
    Making,
    /// Removing stale index files; holds the number of outstanding removals.
    Clearing(usize),
    /// Creating the next segment's file.
    Rolling,
    /// Preallocating disk space.
    Granting,
    /// Writing this many batches from the front of the append queue.
    Writing(usize),
    /// Truncating the file after a failed write.
    Cutting,
}

/// The state of the write path.
#[derive(Clone, Debug)]
pub(crate) struct Writer {
    pub(crate) step: WriteStep,
    /// Index files of the active segment that become stale at its next write.
    pub(crate) stale_indexes: Vec<Name>,
    /// Whether to roll the active segment without an append, so that it can be deleted.
    pub(crate) roll_wanted: bool,
    /// Files with writes that may not have been synced, oldest first.
    pub(crate) unsynced: VecDeque<Unsynced>,
}

impl Default for Writer {
    fn default() -> Writer {
        Writer {
            step: WriteStep::Idle,
            stale_indexes: Vec::new(),
            roll_wanted: false,
            unsynced: VecDeque::new(),
        }
    }
}

/// A file with writes that may not have been synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unsynced {
    pub(crate) file: File,
    /// The offset up to which a sync issued now would make the log durable.
    pub(crate) to: Offset,
    /// The last offset reported to the owner as dirty.
    pub(crate) told: Option<Offset>,
    /// Whether the file's directory entry is durable.
    pub(crate) named: bool,
}

impl Log {
    /// Whether `settle` has a write step to perform.
    pub(crate) fn can_write(&self) -> bool {
        let wanted = !self.queue.batches.is_empty() || self.writer.roll_wanted;
        wanted && self.writer.step == WriteStep::Idle && !self.waits_for_room()
    }

    /// Whether the next write needs space that is still being preallocated in the background.
    fn waits_for_room(&self) -> bool {
        let ahead = self
            .ops
            .any(|waiting| matches!(waiting, Waiting::Granted { needed: false, .. }));
        let rolls = self
            .queue
            .batches
            .front()
            .is_none_or(|front| front.roll.is_some());
        ahead && !rolls && self.run().1 > self.granted()
    }

    fn granted(&self) -> u64 {
        self.active().map_or(0, |active| active.granted)
    }

    /// The number of batches in the next write, and the file position at which it ends.
    fn run(&self) -> (usize, u64) {
        let mut bytes = 0;
        let mut count = 0;
        for pending in &self.queue.batches {
            let len = pending.header.size();
            let rolls = pending.roll.is_some() && count > 0;
            if count > 0 && (rolls || bytes + len > WRITE_BYTES.of(self.switch)) {
                break;
            }
            bytes += len;
            count += 1;
        }
        (count, self.queue.written.size + bytes as u64)
    }

    /// Starts the next step of the write path.
    pub(crate) fn settle_writing(&mut self, fx: &mut impl Emit) {
        if !self.can_write() {
            return;
        }
        if self.directory.state != DirectoryState::There {
            return self.make_directory(fx);
        }
        if !self.writer.stale_indexes.is_empty() {
            sometimes!(fx, "indexes of an earlier life were in the way of a write");
            let stale = std::mem::take(&mut self.writer.stale_indexes);
            self.writer.step = WriteStep::Clearing(stale.len());
            for name in stale {
                let op = DiskOp::Remove {
                    dir: self.directory.dir,
                    name,
                };
                self.ops.issue(Waiting::StaleRemoved, op, fx);
            }
            return;
        }
        self.modified = true;
        let base = match self.queue.batches.front() {
            Some(front) => front.roll.is_some().then_some(front.after.base),
            None => Some(self.written.0),
        };
        if let Some(base) = base {
            return self.roll(base, fx);
        }
        let (count, end) = self.run();
        if end > self.granted() {
            let to = end.max(self.queue.written.size + self.grant_step(self.queue.written.size));
            self.writer.step = WriteStep::Granting;
            return self.grant(to, true, fx);
        }
        self.write(count, end, fx);
        // Room for the next ones is asked for while this one is on its way.
        let step = self.grant_step(end);
        let ahead = self
            .ops
            .any(|waiting| matches!(waiting, Waiting::Granted { .. }));
        if self.granted() - end < step / 2 && end < self.config.segment_bytes && !ahead {
            self.grant(end + step, false, fx);
        }
    }

    fn grant(&mut self, to: u64, needed: bool, fx: &mut impl Emit) {
        let Some(file) = self.active().and_then(|active| active.file()) else {
            return;
        };
        let op = DiskOp::Allocate { file, to };
        self.ops
            .issue(Waiting::Granted { file, to, needed }, op, fx);
    }

    /// Writes the first `count` pending batches. Small batches, and batches that pin a much larger
    /// buffer, are copied into one shared buffer. The others are written without copying, after a
    /// separate 16-byte prefix with their base offset and leader epoch.
    fn write(&mut self, count: usize, end: u64, fx: &mut impl Emit) {
        let Some(file) = self.active().and_then(|active| active.file()) else {
            return;
        };
        let at = self.queue.written.size;
        let mut bytes: Vec<Bytes> = Vec::with_capacity(2);
        let mut from = 0;
        while from < count {
            let copied = self
                .queue
                .batches
                .range(from..count)
                .take_while(|p| self.is_copied(p));
            let copied = copied.count();
            if copied > 0 {
                let len = self.queue.batches.range(from..from + copied);
                let len = len.map(|p| p.records.len()).sum();
                let mut shared = BytesMut::with_capacity(len);
                for pending in self.queue.batches.range(from..from + copied) {
                    shared.extend_from_slice(&pending.head);
                    shared.extend_from_slice(&pending.records[16..]);
                }
                let shared = shared.freeze();
                let mut at = 0;
                for pending in self.queue.batches.range_mut(from..from + copied) {
                    let len = pending.records.len();
                    let buffer = shared.clone();
                    pending.held = Some(Held::Shared { buffer, at, len });
                    pending.records = Bytes::new();
                    at += len;
                }
                bytes.push(shared);
                from += copied;
            } else {
                let pending = &mut self.queue.batches[from];
                let head = Bytes::copy_from_slice(&pending.head);
                let rest = std::mem::take(&mut pending.records).slice(16..);
                bytes.push(head.clone());
                bytes.push(rest.clone());
                pending.held = Some(if rest.len() + 16 >= LARGE_BATCH.of(self.switch) {
                    Held::Place
                } else {
                    let pins = pending.pins.max(rest.len() + 16);
                    Held::Pair { head, rest, pins }
                });
                from += 1;
            }
        }
        assert!(
            end <= self.granted() && self.writer.step == WriteStep::Idle,
            "A2: a write to {end} with room to {}",
            self.granted()
        );
        self.writer.step = WriteStep::Writing(count);
        let op = DiskOp::Write { file, at, bytes };
        self.ops.issue(Waiting::Written, op, fx);
    }

    /// Handles the completion of a write-path operation.
    pub(crate) fn on_writer(
        &mut self,
        waiting: Waiting,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) {
        match (waiting, result) {
            (Waiting::Granted { file, to, needed }, Ok(_)) => self.on_granted(file, to, needed),
            // Nothing waits for it; what does will ask again.
            (Waiting::Granted { needed: false, .. }, Err(Fault::Full | Fault::Busy)) => {}
            (Waiting::Granted { file, to, .. }, Err(Fault::Full)) => {
                self.on_no_room(file, to, fx, out);
            }
            (Waiting::Written, result)
                if result.is_ok() || planted!(fx, "append-after-io-error") =>
            {
                self.on_written(out)
            }
            (Waiting::Written, Err(Fault::Full | Fault::Busy)) => {
                self.give_up_writing(fx, out);
                self.cut_back(fx);
            }
            (Waiting::CutBack(file), Ok(_)) => {
                self.ops
                    .issue(Waiting::CutBackSynced, DiskOp::Sync(file), fx);
            }
            (Waiting::CutBackSynced, Ok(_)) => {
                self.writer.step = WriteStep::Idle;
                let size = self.queue.written.size;
                if let Some(active) = self.active_mut() {
                    active.granted = size;
                }
            }
            (Waiting::StaleRemoved, Ok(_)) => {
                self.writer.step = match self.writer.step {
                    WriteStep::Clearing(more) if more > 1 => WriteStep::Clearing(more - 1),
                    _ => WriteStep::Idle,
                };
            }
            (Waiting::Made(dir), Ok(_)) => self.on_made(dir, fx),
            (Waiting::ParentSynced, Ok(_)) => self.on_parent_synced(),
            (Waiting::Sealed { base, to }, Ok(_)) => {
                self.on_durable(to);
                self.roll(base, fx);
            }
            (Waiting::Rolled { base, file }, Ok(_)) => self.on_rolled(base, file, fx),
            (Waiting::Named(file), Ok(_)) => self.on_named(file, fx),
            (
                Waiting::Granted { .. } | Waiting::Made(_) | Waiting::Rolled { .. },
                Err(Fault::Full | Fault::Busy),
            ) => self.on_refused(fx, out),
            (waiting, Err(fault)) => self.offline(fault, &format!("{waiting:?}"), out),
            (waiting, Ok(_)) => {
                // Every other kind was dispatched before.
                assert!(
                    self.phase != LogPhase::Open,
                    "A2: {waiting:?} is not writing"
                );
            }
        }
    }

    fn on_named(&mut self, file: File, fx: &mut impl Emit) {
        for unsynced in &mut self.writer.unsynced {
            unsynced.named |= unsynced.file == file;
        }
        self.remove_dropped(fx);
    }

    /// Handles a full disk when preallocating up to `to` for the next write.
    fn on_no_room(&mut self, file: File, to: u64, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        let least = self.run().1;
        if to > least {
            sometimes!(fx, "there was no room ahead, but for what was appended");
            self.grant(least, true, fx);
        } else if self.config.writes_without_preallocation {
            self.write_without_room(file, to, fx);
        } else {
            self.on_refused(fx, out);
        }
    }

    /// Attempts the write although preallocation failed. The write itself reports a full disk.
    fn write_without_room(&mut self, file: File, to: u64, fx: &mut impl Emit) {
        sometimes!(
            fx,
            "a log was written to although no room could be set aside"
        );
        self.on_granted(file, to, true);
    }

    /// Handles a lack of disk space or file descriptors while preparing the next write.
    fn on_refused(&mut self, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        if !planted!(fx, "full-disk-not-healing") {
            self.writer.step = WriteStep::Idle;
        }
        self.give_up_writing(fx, out);
    }

    /// Records preallocated space. A background allocation may complete after a roll, in which case
    /// it does not apply to the new active segment.
    fn on_granted(&mut self, file: File, to: u64, needed: bool) {
        if let Some(active) = self.active_mut().filter(|a| a.file() == Some(file)) {
            active.granted = active.granted.max(to);
        }
        if needed {
            self.writer.step = WriteStep::Idle;
        }
    }

    /// Undoes all unwritten appends because the disk is full.
    pub(crate) fn give_up_writing(&mut self, fx: &mut impl Emit, out: &mut Vec<LogEvent>) {
        self.writer.roll_wanted = false;
        if self.undo() {
            let from = self.written;
            sometimes!(fx, "a full disk undid appends");
            // Its owner tells the operator, once for all logs of a disk.
            self.note(
                Level::Debug,
                &format!("the disk is full; appends from offset {from} on were refused"),
                fx,
            );
            out.push(LogEvent::Undone { from });
        }
    }

    /// Truncates the active segment to its written size, because a failed write may have left
    /// complete batches beyond it. This also releases the preallocated space.
    fn cut_back(&mut self, fx: &mut impl Emit) {
        let Some(file) = self.active().and_then(|active| active.file()) else {
            return;
        };
        sometimes!(fx, "a write that failed was cut back");
        self.writer.step = WriteStep::Cutting;
        let len = self.queue.written.size;
        self.ops
            .issue(Waiting::CutBack(file), DiskOp::Truncate { file, len }, fx);
    }

    fn on_written(&mut self, out: &mut Vec<LogEvent>) {
        let WriteStep::Writing(count) = self.writer.step else {
            return;
        };
        self.writer.step = WriteStep::Idle;
        let interval = self.config.index_interval_bytes;
        for pending in self.queue.batches.drain(..count) {
            let Some(active) = self.segments.last_entry() else {
                break;
            };
            let active = active.into_mut();
            let position = active.size;
            active.add(&pending.header, interval);
            self.queue.written = pending.after;
            self.written = pending.after.offset;
            if let (Some(held), Some(file)) = (pending.held, active.file()) {
                let batch = Cached {
                    base: Offset(pending.header.base_offset),
                    next: self.written,
                    file,
                    position,
                    len: pending.header.size() as u32,
                    held,
                };
                self.cache.push(batch, self.switch);
            }
        }
        if let Some(last) = self.writer.unsynced.back_mut() {
            last.to = self.written;
        }
        out.push(LogEvent::Written(self.written));
    }

    /// Whether to copy a batch instead of keeping a reference to its request buffer.
    fn is_copied(&self, pending: &crate::append::Pending) -> bool {
        let len = pending.records.len();
        len < SMALL || (len < LARGE_BATCH.of(self.switch) && len * PIN_SHARE < pending.pins)
    }

    /// The amount of space to preallocate for a file of this size.
    fn grant_step(&self, size: u64) -> u64 {
        let [least, most] = [FIRST_GRANT, GRANT_STEP].map(|limit| limit.of(self.switch) as u64);
        size.next_power_of_two().clamp(least, most)
    }

    /// Returns the file that the owner should sync next. Files are synced in order, because data in
    /// a later file does not count as durable until the earlier files are.
    pub(crate) fn dirty(&mut self) -> Option<Dirty> {
        let at = self.first_dirty()?;
        let dirty = &mut self.writer.unsynced[at];
        dirty.told = Some(dirty.to);
        Some(Dirty {
            file: dirty.file,
            to: dirty.to,
        })
    }

    pub(crate) fn has_dirty(&self) -> bool {
        self.first_dirty().is_some()
    }

    fn first_dirty(&self) -> Option<usize> {
        let believed = matches!(self.phase, LogPhase::Open | LogPhase::Closing);
        let at = self
            .writer
            .unsynced
            .iter()
            .position(|u| u.to > self.flushed)?;
        let first = &self.writer.unsynced[at];
        let news = first.told.is_none_or(|told| told < first.to);
        (believed && first.named && news).then_some(at)
    }

    /// Reports that the owner has synced a [`Dirty`] file, which made the log durable up to `to`.
    pub fn on_durable(&mut self, to: Offset) {
        // B1: no more was told than is written.
        self.flushed = self.flushed.max(to.min(self.written));
        while self.writer.unsynced.len() > 1 && self.writer.unsynced[0].to <= self.flushed {
            self.writer.unsynced.pop_front();
        }
    }
}

/// Batches smaller than this are coalesced, so that they form one allocation and one part of a
/// response instead of many.
const SMALL: usize = 4 << 10;
