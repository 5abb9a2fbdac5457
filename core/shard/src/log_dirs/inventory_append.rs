//! Replacing a large inventory for each change would cost quadratic time, so `checkpoints` appends
//! the changed entries to it. They take effect with the length in the file's header. A torn append
//! thus never looks like corruption, nor corruption like an older version.
//!
//! ```text
//! Opening -> Writing -> Syncing -> Committing -> SyncingCommit -> Closing
//! any step after Opening, on a fault -> Closing
//! ```

use bytes::Bytes;
use ottla_log::inventory::InventoryFile;
use ottla_machine::{Dir, DiskOp, DiskOutput, Fault, File, Mode, Name};

/// An append in progress.
#[derive(Clone, Debug)]
pub(super) struct Append {
    file: File,
    /// The length of the file.
    at: u64,
    changes: Bytes,
    step: Step,
}

/// The outstanding operation.
#[derive(Clone, Copy, Debug)]
enum Step {
    Opening,
    Writing,
    Syncing,
    Committing,
    SyncingCommit,
    Closing(Result<(), Fault>),
}

/// The state of an append after one of its operations.
pub(super) enum AppendProgress {
    Next(DiskOp),
    /// After a fault, the file may have the changes or not.
    Ended(Result<(), Fault>),
}

impl Append {
    /// Returns an append to the file with this name and length, and its first operation.
    pub fn begin(dir: Dir, name: Name, file: File, at: u64, changes: Bytes) -> (Append, DiskOp) {
        let append = Append {
            file,
            at,
            changes,
            step: Step::Opening,
        };
        let open = DiskOp::Open {
            dir,
            name,
            file,
            mode: Mode::Write,
        };
        (append, open)
    }

    pub fn on_done(&mut self, result: Result<DiskOutput, Fault>) -> AppendProgress {
        let file = self.file;
        let write = |at, bytes| DiskOp::Write {
            file,
            at,
            bytes: vec![bytes],
        };
        let close = |result| (Step::Closing(result), DiskOp::Close(file));
        let (step, op) = match (self.step, result) {
            (Step::Closing(result), _) => return AppendProgress::Ended(result),
            (Step::Opening, Err(fault)) => return AppendProgress::Ended(Err(fault)),
            (_, Err(fault)) => close(Err(fault)),
            (Step::Opening, Ok(DiskOutput::Opened { len })) if len == self.at => {
                (Step::Writing, write(self.at, self.changes.clone()))
            }
            // Another program has changed the file.
            (Step::Opening, Ok(_)) => close(Err(Fault::Gone)),
            (Step::Writing, Ok(_)) => (Step::Syncing, DiskOp::Sync(file)),
            (Step::Syncing, Ok(_)) => {
                let header = InventoryFile::header(self.at + self.changes.len() as u64);
                (Step::Committing, write(0, Bytes::from(header)))
            }
            (Step::Committing, Ok(_)) => (Step::SyncingCommit, DiskOp::Sync(file)),
            (Step::SyncingCommit, Ok(_)) => close(Ok(())),
        };
        self.step = step;
        AppendProgress::Next(op)
    }
}
