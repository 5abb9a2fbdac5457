//! Removes a file, or a directory recursively, on the bulk lane.
//!
//! A file is only unlinked, so open handles and socket buffers keep its data. A symbolic link is
//! removed without its target.
//!
//! | Stage | Call | Next stage |
//! |---|---|---|
//! | `Lookup` | `Lookup` | `Unlink` (file), `List` (directory), done |
//! | `Unlink` | `Unlinkat` | the next entry |
//! | `List` | `ListDir` | the next entry (`Lookup` for a directory), or `RemoveDir` if the directory is empty |
//! | `RemoveDir` | `Rmdir` | the next entry |

use std::collections::VecDeque;

use ottla_machine::{DirEntry, Fault, Kind, Switch};

use crate::call::{CallDone, Errno, FileCall, Path};
use crate::limits::REMOVE_ENTRIES;

#[derive(Clone, Debug)]
struct Level {
    path: Path,
    entries: VecDeque<DirEntry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RemovalStage {
    Lookup,
    Unlink,
    List,
    RemoveDir,
}

/// The next step of a removal.
#[derive(Debug)]
pub(crate) enum RemovalStep {
    Call(FileCall),
    Done(Result<(), Fault>),
}

#[derive(Clone, Debug)]
pub(crate) struct Removal {
    switch: Switch,
    /// The current entry.
    path: Path,
    levels: Vec<Level>,
    stage: RemovalStage,
}

impl Removal {
    pub(crate) fn new(path: Path, switch: Switch) -> (Removal, FileCall) {
        let call = FileCall::Lookup { path: path.clone() };
        let removal = Removal {
            switch,
            path,
            levels: Vec::new(),
            stage: RemovalStage::Lookup,
        };
        (removal, call)
    }

    /// Handles the completion of the outstanding call.
    pub(crate) fn back(&mut self, done: CallDone) -> RemovalStep {
        match (self.stage, done) {
            (RemovalStage::Lookup, CallDone::Stat(Ok(kind))) => self.remove(kind),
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
            (RemovalStage::Unlink | RemovalStage::RemoveDir, CallDone::Plain(Ok(()))) => {
                self.entry()
            }
            (stage, done) => self.failed(stage, &done),
        }
    }

    fn failed(&mut self, stage: RemovalStage, done: &CallDone) -> RemovalStep {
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
            (_, Errno::NotFound) => self.entry(),
            (_, errno) => RemovalStep::Done(Err(errno.fault())),
        }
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

    /// Starts removing the current entry.
    fn remove(&mut self, kind: Kind) -> RemovalStep {
        if kind == Kind::Dir {
            return self.list(self.path.clone());
        }
        self.stage = RemovalStage::Unlink;
        RemovalStep::Call(FileCall::Unlinkat {
            path: self.path.clone(),
        })
    }

    /// Moves on to the next entry, now that the current one is removed.
    fn entry(&mut self) -> RemovalStep {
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
        if entry.kind == Kind::Dir {
            // A listing follows symbolic links, and a lookup does not.
            self.stage = RemovalStage::Lookup;
            let path = self.path.clone();
            return RemovalStep::Call(FileCall::Lookup { path });
        }
        self.remove(entry.kind)
    }
}
