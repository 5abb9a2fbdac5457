//! Removes a file, or a directory recursively, without delaying concurrent syncs.
//!
//! - R1: a large file is durably unlinked first, and then truncated in slices through an open
//!   descriptor. A file that still has its name after a crash or power failure therefore still has
//!   its data. The removal does not wait for the truncation, which the `file` module performs.
//! - R2: a file that is open elsewhere keeps its data until its last user closes it.
//! - R3: a file is truncated only at multiples of the slice size, which are page boundaries for any
//!   page size. Truncating within a page makes the kernel zero the rest of that page, which a
//!   connection may still be sending.
//!
//! | Stage | Call | Next stage |
//! |---|---|---|
//! | look | `Lookup` | name (small file), open (large file), list (directory), done (not found) |
//! | open | `Openat` | name |
//! | name | `Unlinkat` | settle if the file was opened, otherwise the next entry |
//! | settle | `FsyncDir` | the next entry |
//! | list | `ListDir` | the next entry, or leave if the directory is empty |
//! | leave | `Rmdir` | the next entry |

use std::collections::VecDeque;

use ottla_machine::{DirEntry, Fault, Kind, Mode, Switch};

use crate::call::{CallDone, Errno, Fd, FileCall, Opened, Path};
use crate::limits::{REMOVE_ENTRIES, remove_slice};

#[derive(Clone, Debug)]
struct Level {
    path: Path,
    entries: VecDeque<DirEntry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Look,
    Open,
    Name,
    Settle,
    List,
    Leave,
}

/// The length of a file longer than one slice after its last slice is truncated (R3).
pub(crate) fn shorter(len: u64, slice: u64) -> u64 {
    (len - 1) / slice * slice
}

/// The interface between a removal and the table of open files.
pub(crate) trait OpenNodes {
    /// Returns whether the inode is open. If so, the file is truncated when it is closed.
    fn adopt(&mut self, node: u64) -> bool;
    /// Allocates a descriptor slot, unless too many files are already being truncated.
    fn place(&mut self) -> Option<Fd>;
    /// Frees a descriptor slot.
    fn release(&mut self, file: Fd);
    /// Takes over an unlinked file: truncates its `opened.len` bytes in slices, then frees its
    /// slot.
    fn strip(&mut self, file: Fd, opened: Opened);
}

/// The next step of a removal.
#[derive(Debug)]
pub(crate) enum Step {
    Call(FileCall),
    /// Too many files are being truncated. Restart the removal when a slot becomes free.
    Later,
    Done(Result<(), Fault>),
}

#[derive(Clone, Debug)]
pub(crate) struct Removal {
    switch: Switch,
    /// The current entry.
    path: Path,
    levels: Vec<Level>,
    stage: Stage,
    /// A large file that was opened for truncation.
    file: Option<(Fd, Opened)>,
    fault: Option<Fault>,
}

impl Removal {
    pub(crate) fn new(path: Path, switch: Switch) -> (Removal, FileCall) {
        let call = FileCall::Lookup { path: path.clone() };
        let removal = Removal {
            switch,
            path,
            levels: Vec::new(),
            stage: Stage::Look,
            file: None,
            fault: None,
        };
        (removal, call)
    }

    /// Handles the completion of the outstanding call.
    pub(crate) fn back(&mut self, done: CallDone, nodes: &mut impl OpenNodes) -> Step {
        match (self.stage, done) {
            (Stage::Look, CallDone::Stat(Ok(looked))) => match looked.kind {
                Kind::Dir => self.list(self.path.clone()),
                _ if looked.len <= self.slice() || looked.links > 1 => self.unlink(),
                _ => {
                    let Some(file) = nodes.place() else {
                        return Step::Later;
                    };
                    let (len, node) = (looked.len, looked.node);
                    self.file = Some((file, Opened { len, node }));
                    self.open(file)
                }
            },
            (Stage::Open, CallDone::Opened(Ok(_))) => self.unlink(),
            (Stage::Open, CallDone::Opened(Err(Errno::Interrupted))) => {
                let (file, ..) = self.file.expect("R1: a place was taken");
                self.open(file)
            }
            // Then it is not shortened, that is all.
            (Stage::Open, CallDone::Opened(Err(_))) => {
                if let Some((file, ..)) = self.file.take() {
                    nodes.release(file);
                }
                self.unlink()
            }
            (Stage::Name, CallDone::Plain(Ok(()))) => self.settle(),
            (Stage::Settle, CallDone::Plain(Err(Errno::Interrupted))) => self.settle(),
            (Stage::Settle, CallDone::Plain(settled)) => {
                if let Some((file, mut opened)) = self.file.take() {
                    if settled.is_err() || nodes.adopt(opened.node) {
                        opened.len = 0;
                    }
                    nodes.strip(file, opened);
                }
                self.entry()
            }
            (Stage::List, CallDone::Listed(Ok(entries))) => {
                let path = self.path.clone();
                if entries.is_empty() {
                    self.stage = Stage::Leave;
                    return Step::Call(FileCall::Rmdir { path });
                }
                let entries = entries.into();
                self.levels.push(Level { path, entries });
                self.entry()
            }
            (Stage::Leave, CallDone::Plain(Ok(()))) => self.entry(),
            (stage, done) => self.failed(stage, &done, nodes),
        }
    }

    fn failed(&mut self, stage: Stage, done: &CallDone, nodes: &mut impl OpenNodes) -> Step {
        let errno = match done {
            CallDone::Stat(Err(errno))
            | CallDone::Plain(Err(errno))
            | CallDone::Listed(Err(errno)) => *errno,
            other => panic!("R1: {other:?} is no answer at {stage:?}"),
        };
        let path = self.path.clone();
        match (stage, errno) {
            (Stage::Look, Errno::Interrupted) => Step::Call(FileCall::Lookup { path }),
            (Stage::Name, Errno::Interrupted) => Step::Call(FileCall::Unlinkat { path }),
            (Stage::List, Errno::Interrupted) => self.list(path),
            (Stage::Leave, Errno::Interrupted) => Step::Call(FileCall::Rmdir { path }),
            (_, errno) => {
                // What was opened may have another name by now, or still has its own.
                if let Some((file, opened)) = self.file.take() {
                    nodes.strip(file, Opened { len: 0, ..opened });
                }
                if errno != Errno::NotFound {
                    self.fault = Some(errno.fault());
                }
                self.entry()
            }
        }
    }

    fn slice(&self) -> u64 {
        remove_slice(self.switch)
    }

    fn list(&mut self, path: Path) -> Step {
        self.stage = Stage::List;
        self.path = path.clone();
        Step::Call(FileCall::ListDir {
            path,
            after: None,
            most: REMOVE_ENTRIES.of(self.switch) as u32,
        })
    }

    fn open(&mut self, file: Fd) -> Step {
        self.stage = Stage::Open;
        Step::Call(FileCall::Openat {
            file,
            path: self.path.clone(),
            mode: Mode::Write,
            again: false,
        })
    }

    fn unlink(&mut self) -> Step {
        self.stage = Stage::Name;
        Step::Call(FileCall::Unlinkat {
            path: self.path.clone(),
        })
    }

    /// Syncs the parent directory before a file is truncated (R1).
    fn settle(&mut self) -> Step {
        if self.file.is_none() {
            return self.entry();
        }
        self.stage = Stage::Settle;
        let path = self.path.parent();
        Step::Call(FileCall::FsyncDir { path })
    }

    /// Moves on to the next entry, now that the current one is removed.
    fn entry(&mut self) -> Step {
        if let Some(fault) = self.fault {
            return Step::Done(Err(fault));
        }
        let Some(level) = self.levels.last_mut() else {
            return Step::Done(Ok(()));
        };
        let Some(entry) = level.entries.pop_front() else {
            // More may be there than was listed.
            let path = level.path.clone();
            self.levels.pop();
            return self.list(path);
        };
        self.path = level.path.join(entry.name.as_str());
        match entry.kind {
            Kind::Dir => self.list(self.path.clone()),
            _ if entry.len <= self.slice() => self.unlink(),
            _ => {
                self.stage = Stage::Look;
                Step::Call(FileCall::Lookup {
                    path: self.path.clone(),
                })
            }
        }
    }
}
