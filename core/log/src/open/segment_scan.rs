//! The state of the segment scan that runs while a log is opened.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_machine::{File, LeaderEpoch, Offset};

use crate::{CorruptRange, Verifier};

/// A sequential scan over a log's segments.
#[derive(Clone, Debug)]
pub(crate) struct SegmentScan {
    pub(super) rest: VecDeque<i64>,
    pub(super) base: i64,
    pub(super) file: File,
    pub(super) step: ScanStep,
    /// Whether this segment's metadata is rebuilt. Otherwise only the producer state is.
    pub(super) validated: bool,
    /// The expected last offset of the first batch, from the index entry at which the scan started.
    pub(super) promised: Option<i64>,
    /// Whether the scan started mid-segment, from an index entry that may be wrong.
    pub(super) resumed: bool,
    /// The offset up to which batches have been applied to the producer state.
    pub(super) applied: Offset,
    /// The leader epoch of the last accepted batch.
    pub(super) epoch: LeaderEpoch,
    /// The batches of this slice to rewrite at position `again_at`; see [`super::batches`].
    pub(super) again: Vec<Bytes>,
    pub(super) again_at: u64,
    /// The number of outstanding rewrites.
    pub(super) writing_again: usize,
    /// The last position of this segment at which a header was repaired.
    pub(super) repaired_at: Option<u64>,
    /// The holes that no intact batch has followed yet.
    pub(super) trailing: Option<TrailingHoles>,
    /// The end of a log with [`crate::LogConfig::one_epoch_per_run`], unless two epochs follow it.
    pub(super) torn: Option<(Finding, Option<i32>)>,
}

/// What the scan waits for.
#[derive(Clone, Debug)]
pub(super) enum ScanStep {
    Opening,
    Reading(Box<Verifier>),
    /// The next `settle`, which verifies these bytes.
    Verifying(Box<Verifier>, Bytes),
    /// The bytes of a hole, which may be one batch with a corrupt header.
    Inspecting(Finding),
    /// The write of that header.
    Repairing(Finding),
    /// The rewrites, after which opening completes.
    Finishing,
}

/// A hole that the scan has found in its current segment.
#[derive(Clone, Debug)]
pub(super) struct Finding {
    pub(super) hole: CorruptRange,
    /// Whether it extends to the end of the segment. Otherwise an intact batch follows it.
    pub(super) is_tail: bool,
    /// Whether the disk has failed to read a part of it.
    pub(super) is_unreadable: bool,
    /// Whether a truncation before it may remove intact batches of its segment.
    pub(super) has_batches: bool,
}

/// Consecutive holes, which may span segments.
#[derive(Clone, Copy, Debug)]
pub(super) struct TrailingHoles {
    /// The first offset.
    pub(super) from: Offset,
    /// The segment and the position at which to truncate the log if no intact batch follows.
    pub(super) cut: Option<(i64, u64)>,
    /// Whether that truncation may remove intact batches.
    pub(super) has_batches: bool,
}

impl SegmentScan {
    pub(super) fn new(rest: VecDeque<i64>, base: i64, applied: Offset) -> SegmentScan {
        SegmentScan {
            rest,
            base,
            file: File(0),
            step: ScanStep::Opening,
            validated: true,
            promised: None,
            resumed: false,
            applied,
            epoch: LeaderEpoch::NONE,
            again: Vec::new(),
            again_at: 0,
            writing_again: 0,
            repaired_at: None,
            trailing: None,
            torn: None,
        }
    }

    /// The current segment's file, while it is open.
    pub(super) fn open_file(&self) -> Option<File> {
        let is_open = !matches!(self.step, ScanStep::Opening | ScanStep::Finishing);
        is_open.then_some(self.file)
    }

    pub(super) fn is_ready(&self) -> bool {
        match self.step {
            ScanStep::Verifying(..) => true,
            ScanStep::Finishing => self.writing_again == 0,
            _ => false,
        }
    }
}
