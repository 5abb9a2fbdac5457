//! Saves the records that a truncation removes, as segments in a directory beside the log's.
//!
//! ```text
//! Creating -> NamingDirectory -> Opening -> (Reading -> Writing)* -> Syncing -> Closing
//!   -> Moving* -> NamingFiles
//! ```
//!
//! The end of the truncated segment is copied, and later segments are moved.
//!
//! Invariants:
//! - Saved before truncated: the truncation starts once the directory is durable.

use bytes::Bytes;
use ottla_machine::{Dir, DiskOp, DiskOutput, Emit, Fault, File, Level, Mode, Name, sometimes};

use crate::disk::file_names::name;
use crate::disk::ops::PendingOp;
use crate::limits::{PAGE_BYTES, SLICE_BYTES};
use crate::open::{Opening, OpeningStage};
use crate::{Log, LogEvent};

/// The progress of saving the truncated records.
#[derive(Clone, Debug)]
pub(crate) struct SetAside {
    name: Name,
    dir: Dir,
    step: Step,
    tail: Option<Tail>,
    /// The base offsets of the segments that are still to be moved.
    segments: Vec<i64>,
    bytes: u64,
}

/// The part of the truncated segment that is still to be copied.
#[derive(Clone, Copy, Debug)]
struct Tail {
    source: File,
    copy: File,
    /// The first offset that is removed.
    base: i64,
    /// The position at which the segment is truncated.
    from: u64,
    at: u64,
    to: u64,
    /// The end of the last slice whose read has failed. It is copied page by page.
    probes_to: u64,
}

impl Tail {
    /// The size of the next read.
    fn slice_bytes(&self, log: &Log) -> u64 {
        let most = match self.at < self.probes_to {
            true => PAGE_BYTES - self.at % PAGE_BYTES,
            false => SLICE_BYTES.of(log.switch) as u64,
        };
        most.min(self.to - self.at)
    }
}

/// The outstanding operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Creating,
    NamingDirectory,
    Opening,
    Reading,
    Writing,
    Syncing,
    Closing,
    Moving,
    NamingFiles,
}

impl SetAside {
    /// The copy, while it is open.
    pub(super) fn open_file(&self) -> Option<File> {
        let is_open = matches!(self.step, Step::Reading | Step::Writing | Step::Syncing);
        self.tail.filter(|_| is_open).map(|tail| tail.copy)
    }

    /// The output that replaces a failed read. It repeats the read by pages, or zeroes one page.
    pub(super) fn skip_unreadable(&mut self, log: &Log) -> DiskOutput {
        let tail = self.tail.as_mut().expect("only the tail is read");
        let len = tail.slice_bytes(log);
        if tail.at < tail.probes_to {
            return DiskOutput::Read(Bytes::from(vec![0; len as usize]));
        }
        tail.probes_to = tail.at + len;
        self.step = Step::Writing;
        DiskOutput::Done
    }

    /// The operation that follows a completed one, or `None` after the last.
    fn next(&mut self, output: DiskOutput, log: &Log) -> Result<Option<(Step, DiskOp)>, Fault> {
        let dir = self.dir;
        let next = match (self.step, &mut self.tail, output) {
            // A power loss could otherwise take the moved segments away with their directory.
            (Step::Creating, ..) => (Step::NamingDirectory, DiskOp::SyncDir(log.directory.parent)),
            (Step::NamingDirectory, Some(tail), _) => {
                let open = DiskOp::Open {
                    dir,
                    name: name(tail.base, "log"),
                    file: tail.copy,
                    mode: Mode::Fresh,
                };
                (Step::Opening, open)
            }
            (Step::Opening | Step::Writing, Some(tail), _) if tail.at < tail.to => {
                let read = DiskOp::Read {
                    file: tail.source,
                    at: tail.at,
                    len: tail.slice_bytes(log) as u32,
                };
                (Step::Reading, read)
            }
            (Step::Reading, Some(tail), DiskOutput::Read(bytes)) if !bytes.is_empty() => {
                let at = tail.at - tail.from;
                tail.at += bytes.len() as u64;
                let write = DiskOp::Write {
                    file: tail.copy,
                    at,
                    bytes: vec![bytes],
                };
                (Step::Writing, write)
            }
            (Step::Reading, ..) => return Err(Fault::Broken),
            (Step::Writing, Some(tail), _) => (Step::Syncing, DiskOp::Sync(tail.copy)),
            (Step::Syncing, Some(tail), _) => (Step::Closing, DiskOp::Close(tail.copy)),
            (Step::NamingFiles, ..) => return Ok(None),
            // The newest segment moves first, so that a crash leaves no gap in the log.
            _ => match self.segments.pop() {
                Some(base) => {
                    let from = (log.directory.dir, name(base, "log"));
                    let to = (dir, name(base, "log"));
                    (Step::Moving, DiskOp::Rename { from, to })
                }
                None => (Step::NamingFiles, DiskOp::SyncDir(dir)),
            },
        };
        Ok(Some(next))
    }
}

impl Opening {
    /// Starts saving the records that the scan has excluded, if they may be needed.
    /// Returns whether it did.
    pub(super) fn begin_set_aside(&mut self, fx: &mut impl Emit) -> bool {
        let Some(name) = self.aside.take() else {
            return false;
        };
        let copy = self.log.new_file();
        let len_of = |base: i64| self.len_of(base);
        let tail = self.log.active().and_then(|active| {
            Some(Tail {
                source: active.file()?,
                copy,
                base: active.end.0,
                from: active.size,
                at: active.size,
                to: len_of(active.base),
                probes_to: 0,
            })
        });
        let tail = tail.filter(|it| it.from < it.to);
        let mut segments = self.removed.clone();
        segments.sort_unstable();
        segments.retain(|base| len_of(*base) > 0);
        let moved_bytes: u64 = segments.iter().map(|base| len_of(*base)).sum();
        let bytes = moved_bytes + tail.map_or(0, |it| it.to - it.from);
        if bytes == 0 {
            return false;
        }
        let dir = self.log.names.dir();
        let op = DiskOp::MakeDir {
            dir: self.log.directory.parent,
            name: name.clone(),
            made: dir,
        };
        self.log.ops.issue(PendingOp::Opening, op, fx);
        self.stage = OpeningStage::SettingAside(Box::new(SetAside {
            name,
            dir,
            step: Step::Creating,
            tail,
            segments,
            bytes,
        }));
        true
    }

    /// Handles a completed operation, and continues the truncation after the last one.
    pub(super) fn on_set_aside(
        &mut self,
        mut aside: Box<SetAside>,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
        out: &mut Vec<LogEvent>,
    ) -> Result<(), Fault> {
        match result.and_then(|output| aside.next(output, &self.log)) {
            Ok(Some((step, op))) => {
                aside.step = step;
                self.log.ops.issue(PendingOp::Opening, op, fx);
                self.stage = OpeningStage::SettingAside(aside);
            }
            Ok(None) => {
                sometimes!(fx, "truncated records were set aside");
                let text = format!(
                    "saved the {} truncated bytes in {}. Read them with ottla log dump",
                    aside.bytes, aside.name
                );
                self.log.note(Level::Warn, &text, fx);
                out.push(LogEvent::SetAside(aside.name.clone(), aside.bytes));
                self.complete(fx);
            }
            Err(fault) => {
                if let (Some(file), Some(tail)) = (aside.open_file(), aside.tail) {
                    // The partial copy must not keep the disk full until the next attempt.
                    self.log.files_to_close.push(file);
                    let op = DiskOp::Remove {
                        dir: aside.dir,
                        name: name(tail.base, "log"),
                    };
                    let purpose = PendingOp::Background("removing a partial copy");
                    self.log.ops.issue(purpose, op, fx);
                }
                return Err(fault);
            }
        }
        Ok(())
    }
}

impl Log {
    /// Makes a log that [`Log::open_truncated`] has just returned save the removed records in a new
    /// directory with this name, beside its own.
    pub fn set_aside_in(&mut self, name: Name) {
        if let Some(opening) = &mut self.opening {
            opening.aside = Some(name);
        }
    }
}
