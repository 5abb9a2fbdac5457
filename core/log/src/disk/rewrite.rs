//! Atomically replaces a small file: writes and syncs `<name>.tmp`, renames it over the old file,
//! and syncs the directory. Used for every file that is read in full and must never be seen
//! partially written.
//!
//! ```text
//! Opening -> Writing -> Syncing -> Closing -> Renaming -> SyncingDir -> (Done)
//! any stage, on a fault -> (Failed), which leaves either the old file or the new one
//! ```
//!
//! Invariants:
//! - Atomic replacement: the file has either its old contents or its complete, durable new
//!   contents.
//! - One operation at a time: one operation is outstanding at a time; its sequence number is
//!   `first_seq` plus the stage.

use bytes::Bytes;
use ottla_machine::{
    Dir, DiskOp, DiskOutput, Emit, Fault, File, Mode, Name, Names, Owner, plant, sometimes,
};

/// The status of a [`Rewrite`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The replacement is still in progress.
    Pending,
    /// The new file is in place and durable.
    Done,
    /// The replacement failed. The old file is unchanged, unless the fault occurred in the last
    /// step.
    Failed(Fault),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RewriteStage {
    Opening,
    Writing,
    Syncing,
    Closing,
    Renaming,
    SyncingDir,
    Ended,
}

/// An in-progress atomic replacement of a file.
#[derive(Clone, Debug)]
pub struct Rewrite {
    owner: Owner,
    first_seq: u64,
    stage: RewriteStage,
    dir: Dir,
    name: Name,
    tmp: Name,
    file: File,
    bytes: Bytes,
}

impl Rewrite {
    /// The number of operation sequence numbers that a rewrite uses, starting at `first_seq`.
    pub const SEQS: u64 = 6;

    /// Starts replacing the file `name` in `dir`. `name` must be at most 251 bytes long, so that
    /// `<name>.tmp` is a valid name.
    pub fn begin(
        owner: Owner,
        first_seq: u64,
        dir: Dir,
        name: Name,
        bytes: Bytes,
        names: &mut Names,
        fx: &mut impl Emit,
    ) -> Rewrite {
        let tmp =
            Name::new(&format!("{name}.tmp")).expect("the file name is at most 251 bytes long");
        let rewrite = Rewrite {
            owner,
            first_seq,
            stage: RewriteStage::Opening,
            dir,
            name,
            tmp,
            file: names.file(),
            bytes,
        };
        rewrite.emit(fx);
        rewrite
    }

    /// Returns the file name and contents, for a retry.
    pub(crate) fn into_parts(self) -> (Name, Bytes) {
        (self.name, self.bytes)
    }

    /// Whether the operation `seq` belongs to this rewrite.
    pub fn owns(&self, seq: u64) -> bool {
        (self.first_seq..self.first_seq + Rewrite::SEQS).contains(&seq)
    }

    /// Cancels the rewrite and leaves `<name>.tmp` in place. If that file is still being opened,
    /// returns the operation and the file, which the caller must close if the open succeeds.
    #[must_use]
    pub fn abandon(self, fx: &mut impl Emit) -> Option<(u64, File)> {
        sometimes!(
            fx,
            "a directory was removed while a file was being replaced"
        );
        if matches!(self.stage, RewriteStage::Writing | RewriteStage::Syncing) {
            fx.disk(
                self.owner.op(self.first_seq + RewriteStage::Closing as u64),
                DiskOp::Close(self.file),
            );
        }
        matches!(self.stage, RewriteStage::Opening).then_some((self.first_seq, self.file))
    }

    /// Handles the completion of the outstanding operation.
    pub fn on_done(
        &mut self,
        seq: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut impl Emit,
    ) -> Progress {
        assert_eq!(
            seq,
            self.first_seq + self.stage as u64,
            "one operation at a time: the completion belongs to the current stage"
        );
        if let Err(fault) = result {
            sometimes!(fx, "a file could not be replaced");
            if matches!(self.stage, RewriteStage::Writing | RewriteStage::Syncing) {
                // Nothing waits for this close. The owner drops this rewrite and ignores unknown
                // completions.
                fx.disk(
                    self.owner.op(self.first_seq + RewriteStage::Closing as u64),
                    DiskOp::Close(self.file),
                );
            }
            self.stage = RewriteStage::Ended;
            return Progress::Failed(fault);
        }
        self.stage = match self.stage {
            RewriteStage::Opening => RewriteStage::Writing,
            RewriteStage::Writing => RewriteStage::Syncing,
            RewriteStage::Syncing => RewriteStage::Closing,
            RewriteStage::Closing => RewriteStage::Renaming,
            RewriteStage::Renaming => RewriteStage::SyncingDir,
            RewriteStage::SyncingDir | RewriteStage::Ended => RewriteStage::Ended,
        };
        plant!(fx, "vote-not-synced" => if self.stage == RewriteStage::Syncing && self.name.as_str() == "quorum-state" { self.stage = RewriteStage::Closing });
        if self.stage == RewriteStage::Ended {
            return Progress::Done;
        }
        self.emit(fx);
        Progress::Pending
    }

    fn emit(&self, fx: &mut impl Emit) {
        let op = match self.stage {
            RewriteStage::Opening => DiskOp::Open {
                dir: self.dir,
                name: self.tmp.clone(),
                file: self.file,
                mode: Mode::Fresh,
            },
            RewriteStage::Writing => DiskOp::Write {
                file: self.file,
                at: 0,
                bytes: vec![self.bytes.clone()],
            },
            RewriteStage::Syncing => DiskOp::Sync(self.file),
            RewriteStage::Closing => DiskOp::Close(self.file),
            RewriteStage::Renaming => DiskOp::Rename {
                from: (self.dir, self.tmp.clone()),
                to: (self.dir, self.name.clone()),
            },
            RewriteStage::SyncingDir => DiskOp::SyncDir(self.dir),
            RewriteStage::Ended => return,
        };
        fx.disk(self.owner.op(self.first_seq + self.stage as u64), op);
    }
}
