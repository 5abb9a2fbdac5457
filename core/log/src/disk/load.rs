//! Reads a file into memory: open, read, close.
//!
//! ```text
//! Opening -> Reading -> Closing -> (Done)
//! Opening on a fault -> (Failed);  Reading on a fault -> Closing -> (Failed)
//! ```
//!
//! Invariants:
//! - Bounded size: at most `limit` bytes are read; a longer file results in `TooLong`.
//! - No leaks: every opened file is closed.

use bytes::Bytes;
use ottla_machine::{Dir, DiskOp, DiskOutput, Emit, Fault, File, Mode, Name, Names, Owner};

use crate::limits::LOAD_BYTES;

/// The status of a [`Load`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loading {
    /// The load is still in progress.
    Pending,
    /// The contents of the file.
    Done(Bytes),
    /// The file exceeds the limit; holds its length.
    TooLong(u64),
    /// The file could not be read. The fault is `Gone` if the file does not exist.
    Failed(Fault),
}

#[derive(Clone, Debug)]
enum LoadStage {
    Opening,
    /// Holds the bytes so far and the length of the file.
    Reading(Vec<u8>, u64),
    Closing(Loading),
    Ended,
}

/// An in-progress read of an entire file.
#[derive(Clone, Debug)]
pub struct Load {
    owner: Owner,
    first_seq: u64,
    file: File,
    limit: u64,
    stage: LoadStage,
}

impl Load {
    /// The number of operation sequence numbers that a load uses, starting at `first_seq`.
    pub const SEQS: u64 = 3;

    /// Starts reading the file `name` in `dir`.
    pub fn begin(
        owner: Owner,
        first_seq: u64,
        dir: Dir,
        name: Name,
        limit: impl Into<u64>,
        names: &mut Names,
        fx: &mut impl Emit,
    ) -> Load {
        let file = names.file();
        fx.disk(
            owner.op(first_seq),
            DiskOp::Open {
                dir,
                name,
                file,
                mode: Mode::Read,
            },
        );
        Load {
            owner,
            first_seq,
            file,
            limit: limit.into(),
            stage: LoadStage::Opening,
        }
    }

    /// Whether the operation `seq` belongs to this load.
    pub fn owns(&self, seq: u64) -> bool {
        (self.first_seq..self.first_seq + Load::SEQS).contains(&seq)
    }

    /// Handles the completion of the outstanding operation.
    pub fn on_done(&mut self, result: Result<DiskOutput, Fault>, fx: &mut impl Emit) -> Loading {
        match (std::mem::replace(&mut self.stage, LoadStage::Ended), result) {
            (LoadStage::Opening, Ok(DiskOutput::Opened { len })) => match len <= self.limit {
                true => self.read(Vec::new(), len, fx),
                false => self.close(Loading::TooLong(len), fx),
            },
            (LoadStage::Opening, Err(fault)) => Loading::Failed(fault),
            (LoadStage::Reading(mut all, len), Ok(DiskOutput::Read(bytes))) => {
                let is_last = bytes.len() < LOAD_BYTES as usize;
                if is_last && all.is_empty() {
                    return self.close(Loading::Done(bytes), fx);
                }
                if all.try_reserve_exact(len as usize - all.len()).is_err() {
                    return self.close(Loading::Failed(Fault::Busy), fx);
                }
                all.extend_from_slice(&bytes);
                match is_last {
                    true => self.close(Loading::Done(all.into()), fx),
                    false => self.read(all, len, fx),
                }
            }
            (LoadStage::Reading(..), Err(fault)) => self.close(Loading::Failed(fault), fx),
            (LoadStage::Closing(end), _) => end,
            // A result of the wrong kind is a bug in the driver; report it as a fault.
            (LoadStage::Opening | LoadStage::Reading(..) | LoadStage::Ended, _) => {
                Loading::Failed(Fault::Broken)
            }
        }
    }

    /// Cancels the load. If the file is still being opened, returns that operation and the file,
    /// which the caller must close if the open succeeds.
    #[must_use]
    pub fn abandon(self, fx: &mut impl Emit) -> Option<(u64, File)> {
        if matches!(self.stage, LoadStage::Reading(..)) {
            fx.disk(self.owner.op(self.first_seq + 2), DiskOp::Close(self.file));
        }
        matches!(self.stage, LoadStage::Opening).then_some((self.first_seq, self.file))
    }

    fn read(&mut self, all: Vec<u8>, file_len: u64, fx: &mut impl Emit) -> Loading {
        let (file, at) = (self.file, all.len() as u64);
        let len = (file_len - at).min(LOAD_BYTES.into()) as u32;
        fx.disk(
            self.owner.op(self.first_seq + 1),
            DiskOp::Read { file, at, len },
        );
        self.stage = LoadStage::Reading(all, file_len);
        Loading::Pending
    }

    fn close(&mut self, end: Loading, fx: &mut impl Emit) -> Loading {
        fx.disk(self.owner.op(self.first_seq + 2), DiskOp::Close(self.file));
        self.stage = LoadStage::Closing(end);
        Loading::Pending
    }
}
