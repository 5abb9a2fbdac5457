//! Removes a file, or a directory recursively, without delaying concurrent syncs.
//!
//! - Unlink before truncation: a large file is durably unlinked first, and then truncated in slices
//!   through an open descriptor. A file that still has its name after a crash or power failure
//!   therefore still has its data. The removal does not wait for the truncation, which the `file`
//!   module performs.
//! - Open files keep their data: a file that is open elsewhere keeps its data until its last user
//!   closes it.
//! - Aligned truncation: a file is truncated only at multiples of the slice size, which are page
//!   boundaries for any page size. Truncating within a page makes the kernel zero the rest of that
//!   page, which a connection may still be sending.
//!
//! | Stage | Call | Next stage |
//! |---|---|---|
//! | `Lookup` | `Lookup` | `Unlink` (small file), `Open` (large file), `List` (directory), done |
//! | `Open` | `Openat` | `Unlink` |
//! | `Unlink` | `Unlinkat` | `SyncDir` if the file was opened, otherwise the next entry |
//! | `SyncDir` | `FsyncDir` | the next entry |
//! | `List` | `ListDir` | the next entry, or `RemoveDir` if the directory is empty |
//! | `RemoveDir` | `Rmdir` | the next entry |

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
enum RemovalStage {
    Lookup,
    Open,
    Unlink,
    SyncDir,
    List,
    RemoveDir,
}

/// The length of a file longer than one slice after its last slice is truncated.
pub(crate) fn shorter(len: u64, slice: u64) -> u64 {
    (len - 1) / slice * slice
}

/// The interface between a removal and the table of open files.
pub(crate) trait OpenNodes {
    /// Returns whether the inode is open. If so, the file is truncated when it is closed.
    fn adopt(&mut self, node: u64) -> bool;
    /// Allocates a descriptor slot, unless too many files are already being truncated.
    fn slot(&mut self) -> Option<Fd>;
    /// Frees a descriptor slot.
    fn release(&mut self, file: Fd);
    /// Takes over an unlinked file: truncates its `opened.len` bytes in slices, then frees its
    /// slot.
    fn truncate_in_slices(&mut self, file: Fd, opened: Opened);
}

/// The next step of a removal.
#[derive(Debug)]
pub(crate) enum RemovalStep {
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
    stage: RemovalStage,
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
            stage: RemovalStage::Lookup,
            file: None,
            fault: None,
        };
        (removal, call)
    }

    /// Handles the completion of the outstanding call.
    pub(crate) fn back(&mut self, done: CallDone, nodes: &mut impl OpenNodes) -> RemovalStep {
        match (self.stage, done) {
            (RemovalStage::Lookup, CallDone::Stat(Ok(stat))) => match stat.kind {
                Kind::Dir => self.list(self.path.clone()),
                _ if stat.len <= self.slice() || stat.links > 1 => self.unlink(),
                _ => {
                    let Some(file) = nodes.slot() else {
                        return RemovalStep::Later;
                    };
                    let (len, node) = (stat.len, stat.node);
                    self.file = Some((file, Opened { len, node }));
                    self.open(file)
                }
            },
            (RemovalStage::Open, CallDone::Opened(Ok(_))) => self.unlink(),
            (RemovalStage::Open, CallDone::Opened(Err(Errno::Interrupted))) => {
                let (file, ..) = self.file.expect("the removal has reserved a slot");
                self.open(file)
            }
            // If the file cannot be opened, unlink it without truncating it in slices.
            (RemovalStage::Open, CallDone::Opened(Err(_))) => {
                if let Some((file, ..)) = self.file.take() {
                    nodes.release(file);
                }
                self.unlink()
            }
            (RemovalStage::Unlink, CallDone::Plain(Ok(()))) => self.sync_parent(),
            (RemovalStage::SyncDir, CallDone::Plain(Err(Errno::Interrupted))) => self.sync_parent(),
            (RemovalStage::SyncDir, CallDone::Plain(settled)) => {
                if let Some((file, mut opened)) = self.file.take() {
                    if settled.is_err() || nodes.adopt(opened.node) {
                        opened.len = 0;
                    }
                    nodes.truncate_in_slices(file, opened);
                }
                self.entry()
            }
            (RemovalStage::List, CallDone::Listed(Ok(entries))) => {
                let path = self.path.clone();
                if entries.is_empty() {
                    self.stage = RemovalStage::RemoveDir;
                    return RemovalStep::Call(FileCall::Rmdir { path });
                }
                let entries = entries.into();
                self.levels.push(Level { path, entries });
                self.entry()
            }
            (RemovalStage::RemoveDir, CallDone::Plain(Ok(()))) => self.entry(),
            (stage, done) => self.failed(stage, &done, nodes),
        }
    }

    fn failed(
        &mut self,
        stage: RemovalStage,
        done: &CallDone,
        nodes: &mut impl OpenNodes,
    ) -> RemovalStep {
        let errno = match done {
            CallDone::Stat(Err(errno))
            | CallDone::Plain(Err(errno))
            | CallDone::Listed(Err(errno)) => *errno,
            other => panic!("removal stage {stage:?} returned {other:?}"),
        };
        let path = self.path.clone();
        match (stage, errno) {
            (RemovalStage::Lookup, Errno::Interrupted) => {
                RemovalStep::Call(FileCall::Lookup { path })
            }
            (RemovalStage::Unlink, Errno::Interrupted) => {
                RemovalStep::Call(FileCall::Unlinkat { path })
            }
            (RemovalStage::List, Errno::Interrupted) => self.list(path),
            (RemovalStage::RemoveDir, Errno::Interrupted) => {
                RemovalStep::Call(FileCall::Rmdir { path })
            }
            (_, errno) => {
                // Do not truncate the opened file: it may still be linked under some name.
                if let Some((file, opened)) = self.file.take() {
                    nodes.truncate_in_slices(file, Opened { len: 0, ..opened });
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

    fn list(&mut self, path: Path) -> RemovalStep {
        self.stage = RemovalStage::List;
        self.path = path.clone();
        RemovalStep::Call(FileCall::ListDir {
            path,
            after: None,
            most: REMOVE_ENTRIES.of(self.switch) as u32,
        })
    }

    fn open(&mut self, file: Fd) -> RemovalStep {
        self.stage = RemovalStage::Open;
        RemovalStep::Call(FileCall::Openat {
            file,
            path: self.path.clone(),
            mode: Mode::Write,
            again: false,
        })
    }

    fn unlink(&mut self) -> RemovalStep {
        self.stage = RemovalStage::Unlink;
        RemovalStep::Call(FileCall::Unlinkat {
            path: self.path.clone(),
        })
    }

    /// Syncs the parent directory, so that the unlink is durable before the file is truncated.
    fn sync_parent(&mut self) -> RemovalStep {
        if self.file.is_none() {
            return self.entry();
        }
        self.stage = RemovalStage::SyncDir;
        let path = self.path.parent();
        RemovalStep::Call(FileCall::FsyncDir { path })
    }

    /// Moves on to the next entry, now that the current one is removed.
    fn entry(&mut self) -> RemovalStep {
        if let Some(fault) = self.fault {
            return RemovalStep::Done(Err(fault));
        }
        let Some(level) = self.levels.last_mut() else {
            return RemovalStep::Done(Ok(()));
        };
        let Some(entry) = level.entries.pop_front() else {
            // List again, because the directory may have more entries than one listing returns.
            let path = level.path.clone();
            self.levels.pop();
            return self.list(path);
        };
        self.path = level.path.join(entry.name.as_str());
        match entry.kind {
            Kind::Dir => self.list(self.path.clone()),
            _ if entry.len <= self.slice() => self.unlink(),
            _ => {
                self.stage = RemovalStage::Lookup;
                RemovalStep::Call(FileCall::Lookup {
                    path: self.path.clone(),
                })
            }
        }
    }
}
