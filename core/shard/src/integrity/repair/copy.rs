//! Writes the repaired copy of a segment: first the batches from other replicas, each at the position
//! of the corrupt one, and then everything else from the local file. One operation is in flight at a
//! time. The owner performs it and reports the result.
//!
//! ```text
//! write: [Creating ->] Writing -> Syncing
//! fill:  [OpeningSource ->] Reading -> Writing -> Syncing
//! ```
//!
//! A new file leaves the old one untouched until the copy is durable, avoids its bad sectors, and
//! changes no bytes that a socket refers to.

use std::ops::Range;

use bytes::Bytes;
use ottla_log::SegmentFile;
use ottla_machine::{DiskOp, DiskOutput, Fault, File, Mode, Names};

use crate::limits;

#[derive(Clone, Debug)]
enum CopyStep {
    Idle,
    Creating(File, u64, Bytes),
    OpeningSource(File, Range<u64>),
    Reading(Range<u64>),
    Writing(File),
    Syncing,
}

/// The reason why a copy cannot be completed.
#[derive(Clone, Copy, Debug)]
pub(super) enum CopyFailure {
    /// The local file has more corruption than was known.
    Unreadable,
    Fault(Fault),
}

#[derive(Clone, Debug)]
pub(super) struct SegmentCopy {
    pub segment: SegmentFile,
    /// The ranges that have another replica's batches, in order.
    pub repaired: Vec<Range<u64>>,
    target: Option<File>,
    source: Option<File>,
    /// The position up to which the copy is complete.
    filled: u64,
    step: CopyStep,
}

impl SegmentCopy {
    pub fn new(segment: SegmentFile) -> SegmentCopy {
        SegmentCopy {
            segment,
            repaired: Vec::new(),
            target: None,
            source: None,
            filled: 0,
            step: CopyStep::Idle,
        }
    }

    /// Whether its file has been created.
    pub fn exists(&self) -> bool {
        self.target.is_some()
    }

    pub fn open_files(&self) -> impl Iterator<Item = File> {
        self.target.into_iter().chain(self.source)
    }

    /// Starts writing bytes durably.
    pub fn write(&mut self, at: u64, bytes: Bytes, names: &mut Names) -> DiskOp {
        if let Some(file) = self.target {
            return self.write_to(file, at, bytes);
        }
        let file = names.file();
        self.step = CopyStep::Creating(file, at, bytes);
        DiskOp::Open {
            dir: self.segment.dir,
            name: self.segment.copy_name(),
            file,
            mode: Mode::Fresh,
        }
    }

    /// Starts copying the next chunk of the local file, or returns `None` if the copy is complete.
    pub fn fill(&mut self, names: &mut Names) -> Option<DiskOp> {
        let mut end = self.segment.size;
        for range in &self.repaired {
            if range.contains(&self.filled) {
                self.filled = range.end;
            } else if self.filled < range.start {
                end = end.min(range.start);
            }
        }
        let chunk = self.filled..end.min(self.filled + limits::COPY_BYTES);
        if chunk.is_empty() {
            return None;
        }
        if let Some(file) = self.source {
            return Some(self.read(file, chunk));
        }
        let file = names.file();
        self.step = CopyStep::OpeningSource(file, chunk);
        Some(DiskOp::Open {
            dir: self.segment.dir,
            name: self.segment.name(),
            file,
            mode: Mode::Read,
        })
    }

    /// Handles a completed operation. Returns the next one, or `None` once the bytes are durable.
    pub fn on_done(
        &mut self,
        result: Result<DiskOutput, Fault>,
    ) -> Result<Option<DiskOp>, CopyFailure> {
        let next = match (std::mem::replace(&mut self.step, CopyStep::Idle), result) {
            (CopyStep::Creating(file, at, bytes), Ok(_)) => {
                self.target = Some(file);
                self.write_to(file, at, bytes)
            }
            (CopyStep::OpeningSource(file, chunk), Ok(_)) => {
                self.source = Some(file);
                self.read(file, chunk)
            }
            (CopyStep::Reading(chunk), Ok(DiskOutput::Read(bytes)))
                if chunk.start + bytes.len() as u64 == chunk.end =>
            {
                self.filled = chunk.end;
                let target = self
                    .target
                    .expect("other replicas' batches are written first");
                self.write_to(target, chunk.start, bytes)
            }
            (CopyStep::OpeningSource(..) | CopyStep::Reading(_), _) => {
                return Err(CopyFailure::Unreadable);
            }
            // Syncing in parts keeps acknowledgements from waiting behind one large sync.
            (CopyStep::Writing(file), Ok(_)) => {
                self.step = CopyStep::Syncing;
                DiskOp::SyncAside(file)
            }
            (CopyStep::Syncing, Ok(_)) => return Ok(None),
            (CopyStep::Idle, Ok(_)) => unreachable!("an idle copy has no operation"),
            (_, Err(fault)) => return Err(CopyFailure::Fault(fault)),
        };
        Ok(Some(next))
    }

    fn write_to(&mut self, file: File, at: u64, bytes: Bytes) -> DiskOp {
        self.step = CopyStep::Writing(file);
        let bytes = vec![bytes];
        DiskOp::Write { file, at, bytes }
    }

    fn read(&mut self, file: File, chunk: Range<u64>) -> DiskOp {
        let at = chunk.start;
        let len = (chunk.end - at) as u32;
        self.step = CopyStep::Reading(chunk);
        DiskOp::ReadUncached { file, at, len }
    }
}
