//! Tracks the purpose of each outstanding disk operation of a log, by sequence number.
//!
//! Invariants:
//! - Unique sequence numbers: each sequence number is used once, and its completion is handled
//!   once.
//! - No leaks: a file that is abandoned while it is being opened is closed when the open completes.

use std::collections::BTreeMap;

use ottla_machine::{Dir, DiskOp, Emit, File, Offset, Owner};

/// The purpose of an outstanding operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PendingOp {
    /// Creating the directory of a new log.
    Made(Dir),
    /// Syncing the parent log directory after creating the partition's directory.
    ParentSynced,
    /// Removing a stale index file before the first write.
    StaleRemoved,
    /// Preallocating a segment file up to `to`. `needed` is set if appends are waiting for it.
    Allocated { file: File, to: u64, needed: bool },
    /// Writing batches from the front of the append queue.
    Written,
    /// Truncating the active segment after a failed write.
    Truncate(File),
    /// Syncing that truncation, so that a crash cannot restore the truncated data.
    TruncateSynced,
    /// Syncing the log up to `to` before rolling a new segment at `base`.
    Sealed { base: i64, to: Offset },
    /// Creating the next segment's file.
    Rolled { base: i64, file: File },
    /// Syncing the directory entry of a new segment's file.
    Named(File),
    /// A step of opening the log.
    Opening,
    /// Rewriting batches that recovery accepted beyond the recovery point.
    WrittenAgain,
    /// A step of warming the segment with this base offset.
    Warming(i64),
    /// Reading a batch header to verify the newest timestamp of an expired segment.
    AgeCheck,
    /// Removing the file of the oldest dropped segment.
    Dropped(i64),
    /// Syncing that removal, so that the file cannot reappear after newer ones are removed.
    DroppedSynced(i64),
    /// Opening a file for compaction.
    CleanerOpened(File),
    /// Any other step of a compaction.
    Cleaning,
    /// A step of stopping or removing the log.
    Shutdown,
    /// A background operation that only shutdown waits for, and its description for error messages.
    Background(&'static str),
    /// Opening a file that is no longer needed.
    Late(File),
}

/// Assigns sequence numbers to operations and records their purposes.
#[derive(Clone, Debug)]
pub(crate) struct Ops {
    owner: Owner,
    next_seq: u64,
    /// The purpose of each operation, and the file that it opens, if any.
    waiting: BTreeMap<u64, (PendingOp, Option<File>)>,
}

impl Ops {
    pub(crate) fn new(owner: Owner) -> Ops {
        Ops {
            owner,
            next_seq: 0,
            waiting: BTreeMap::new(),
        }
    }

    pub(crate) fn owner(&self) -> Owner {
        self.owner
    }

    /// Issues an operation.
    pub(crate) fn issue(&mut self, waiting: PendingOp, op: DiskOp, fx: &mut impl Emit) {
        let seq = self.reserve(1);
        let opens = match &op {
            DiskOp::Open { file, .. } => Some(*file),
            _ => None,
        };
        self.waiting.insert(seq, (waiting, opens));
        fx.disk(self.owner.op(seq), op);
    }

    /// Reserves `count` sequence numbers for a component that issues its own operations, and
    /// returns the first.
    pub(crate) fn reserve(&mut self, count: u64) -> u64 {
        let first = self.next_seq;
        self.next_seq += count;
        first
    }

    /// Removes an operation and returns its purpose, or `None` if it is unknown or already removed.
    pub(crate) fn take(&mut self, seq: u64) -> Option<PendingOp> {
        self.waiting.remove(&seq).map(|(waiting, _)| waiting)
    }

    /// Stops tracking an operation. Returns `None` if it is unknown, and otherwise the file that it
    /// opens, if any.
    pub(crate) fn drop_one(&mut self, seq: u64) -> Option<Option<File>> {
        self.waiting.remove(&seq).map(|(_, opens)| opens)
    }

    /// Whether the purpose of any outstanding operation matches `like`.
    pub(crate) fn any(&self, like: impl Fn(&PendingOp) -> bool) -> bool {
        self.waiting.values().any(|(waiting, _)| like(waiting))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Stops tracking the removal of an old segment. Returns whether one was in progress.
    pub(crate) fn forget_dropped(&mut self) -> bool {
        let before = self.waiting.len();
        self.waiting
            .retain(|_, (waiting, _)| !matches!(waiting, PendingOp::Dropped(_)));
        self.waiting.len() < before
    }

    /// Stops tracking all operations; their results no longer matter.
    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
    }

    /// Like `clear`, for when the process keeps running: pending opens stay tracked, so that their
    /// files get closed.
    pub(crate) fn abandon(&mut self) {
        self.waiting.retain(|_, (waiting, opens)| {
            if let Some(file) = opens {
                *waiting = PendingOp::Late(*file);
            }
            opens.is_some()
        });
    }

    /// Tracks the pending open of a component that was abandoned, so that its file gets closed.
    pub(crate) fn wait_for(&mut self, late: Option<(u64, File)>) {
        if let Some((seq, file)) = late {
            self.waiting
                .insert(seq, (PendingOp::Late(file), Some(file)));
        }
    }

    /// Whether a file that is no longer needed is still being opened.
    pub(crate) fn is_late(&self) -> bool {
        self.any(|waiting| matches!(waiting, PendingOp::Late(_)))
    }
}
