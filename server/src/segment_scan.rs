//! Runs the log's [`Verifier`] over a segment file, for `ottla check` and `ottla log repair`. It
//! shows the file as recovery would see it: with the journal replayed, and with repaired headers.
//! It never writes.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::{ControlFlow, Range};
use std::path::Path;

use ottla_journal::Run;
use ottla_log::limits::{REPAIR_BYTES, VERIFY_BYTES};
use ottla_log::{CorruptRange, Expectations, Verifier, repair_header};
use ottla_machine::{LeaderEpoch, Offset, Switch};
use ottla_record::{Batch, HEADER_LEN};

use crate::segment::read_at;

/// The outcome for a torn write at the end of a log.
pub const TRUNCATED: &str = "a crash left an incomplete write, which the next start truncates";

/// A segment file, which may be missing, and the bytes that the journal has for it.
#[derive(Debug)]
pub struct SegmentFile<'a> {
    file: io::Result<File>,
    journaled: &'a [Run],
    /// The length in bytes, including those of the journal.
    pub len: u64,
}

/// A part of a segment.
#[derive(Debug)]
pub enum Part<'a> {
    /// An intact batch at this position.
    Batch(u64, &'a Batch<'a>),
    /// A batch with a corrupt header that its CRC can restore. The restored batch follows.
    Repairable(&'a CorruptRange),
    /// A hole that an intact batch follows.
    Hole(&'a CorruptRange),
    /// The bytes after the last intact batch.
    Tail(&'a CorruptRange),
}

impl<'a> SegmentFile<'a> {
    /// Opens the file. A failure becomes a hole in [`SegmentFile::scan`].
    pub fn open(path: &Path, journaled: &'a [Run]) -> SegmentFile<'a> {
        let len = path.metadata().map_or(0, |it| it.len());
        let ends = journaled.iter().map(|run| run.at + run.data.len() as u64);
        SegmentFile {
            file: File::open(path),
            journaled,
            len: ends.fold(len, u64::max),
        }
    }

    /// Whether the file could be opened.
    pub fn is_open(&self) -> bool {
        self.file.is_ok()
    }

    /// Reads a range of at most [`REPAIR_BYTES`].
    pub fn read_small(&self, range: &Range<u64>) -> Option<Vec<u8>> {
        let len = Some(range.end - range.start).filter(|len| *len <= REPAIR_BYTES)?;
        self.read(range.start, len as usize).ok()
    }

    fn read(&self, at: u64, len: usize) -> io::Result<Vec<u8>> {
        let file = self.file.as_ref().map_err(io::Error::kind)?;
        let mut bytes = read_at(file, at, len)?;
        let end = self.len.clamp(at, at + len as u64);
        for run in self.journaled {
            bytes.resize((end - at) as usize, 0);
            let (from, to) = (at.max(run.at), end.min(run.at + run.data.len() as u64));
            let overlap = |start: u64| (from - start) as usize..(to - start) as usize;
            if from < to {
                bytes[overlap(at)].copy_from_slice(&run.data[overlap(run.at)]);
            }
        }
        Ok(bytes)
    }

    /// Calls `visit` with all parts in order. The segment is known to reach `known_end`.
    pub fn scan(
        &self,
        mut expects: Expectations,
        known_end: Offset,
        mut visit: impl FnMut(Part<'_>),
    ) {
        expects.size = expects.size.max(u64::from(!self.is_open()));
        let epochs = expects.epochs.clone().unwrap_or_default();
        let mut verifier = Verifier::new(expects, VERIFY_BYTES.of(Switch::default()));
        match &self.file {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::NotFound => verifier.on_missing(),
            Err(_) => verifier.on_unopened(),
        }
        while let Some((at, len)) = verifier.next_read() {
            let Ok(bytes) = self.read(at, len as usize) else {
                verifier.on_unreadable();
                continue;
            };
            verifier.on_read(&bytes, |intact| {
                if let Some(hole) = intact.after
                    && !self.visit_repaired(hole, &epochs, &mut visit)
                {
                    visit(Part::Hole(hole));
                }
                visit(Part::Batch(intact.position, intact.batch));
                ControlFlow::Continue(())
            });
        }
        let Some(mut tail) = verifier.tail().cloned() else {
            return;
        };
        if tail.offsets.contains(&known_end.plus(-1)) {
            tail.offsets.end = known_end;
        }
        if !self.visit_repaired(&tail, &epochs, &mut visit) {
            visit(Part::Tail(&tail));
        }
    }

    /// Returns whether the hole is one batch with a corrupt header, and visits that if so.
    fn visit_repaired(
        &self,
        hole: &CorruptRange,
        epochs: &[(LeaderEpoch, Offset)],
        visit: &mut impl FnMut(Part<'_>),
    ) -> bool {
        let Some(mut bytes) = self.read_small(&hole.bytes) else {
            return false;
        };
        let epoch = epochs.iter().rfind(|it| it.1 <= hole.offsets.start);
        let epoch = epoch.map_or(LeaderEpoch::NONE, |it| it.0);
        let Some(header) = repair_header(&bytes, &hole.offsets, epoch) else {
            return false;
        };
        bytes[..HEADER_LEN].copy_from_slice(&header.to_bytes());
        let batch = Batch::parse(&bytes).expect("the header has the length of these bytes");
        visit(Part::Repairable(hole));
        visit(Part::Batch(hole.bytes.start, &batch));
        true
    }
}

/// The subject and verb of a message about these offsets, which must not be empty.
pub fn offsets_are(offsets: &Range<Offset>) -> String {
    match (offsets.start, offsets.end.plus(-1)) {
        (first, last) if first == last => format!("offset {first} is"),
        (first, last) => format!("offsets {first} to {last} are"),
    }
}
