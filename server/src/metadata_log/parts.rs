//! Scans the segments of the metadata log into a list of batches and holes.
//!
//! Invariants:
//! - No gaps: each offset from the first segment's base offset on is in a batch or in a hole.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use ottla_log::CorruptRange;
use ottla_machine::{LeaderEpoch, Offset};
use ottla_quorum::{CommittedBatch, EpochOrder, expectations};
use ottla_record::{Batch, Batches, HEADER_LEN};

use super::evidence::Evidence;
use super::replay::summarize;
use super::{Severity, segment};
use crate::data_directory::segments;
use crate::segment_scan::{Part, SegmentFile};

/// A part of the log. The numbers are the base offset of its segment, and its position.
#[derive(Debug)]
pub enum LogPart {
    Batch(i64, u64, CommittedBatch),
    /// A problem that loses no record.
    Flaw(Severity, i64, Option<u64>, String),
    Hole(Hole),
}

/// Bytes that are not intact batches, or missing segments.
#[derive(Debug)]
pub struct Hole {
    /// The base offset of the segment.
    pub base: i64,
    pub at: Option<u64>,
    /// The offsets that it is known to have had, which may be none.
    pub offsets: Range<Offset>,
    pub why: &'static str,
    pub is_unreadable: bool,
    /// A summary of the records that can still be decoded, although their CRC is wrong.
    pub contents: String,
}

struct Reader<'a> {
    evidence: &'a Evidence,
    parts: Vec<LogPart>,
    /// The offset below which a snapshot makes the batches unnecessary.
    covered: Offset,
    end: Offset,
    /// `None` after a wrong epoch, because its neighbors would look wrong too.
    epochs: Option<EpochOrder>,
}

/// Returns the parts, without the batches below `covered`, and the offset at which they end.
pub fn read(
    dir: &Path,
    files: &[String],
    covered: Offset,
    evidence: &Evidence,
) -> io::Result<(Vec<LogPart>, Offset)> {
    let bases: Vec<i64> = segments(files).collect();
    let mut reader = Reader {
        evidence,
        parts: Vec::new(),
        covered,
        end: Offset(bases.first().copied().unwrap_or(0)),
        epochs: Some(evidence.epoch_order()),
    };
    for (index, base) in bases.iter().copied().enumerate() {
        let path = dir.join(segment(base));
        check_access(&path)?;
        if Offset(base) < reader.end {
            let text = format!("the previous segment ends at offset {}", reader.end);
            (reader.parts).push(LogPart::Flaw(Severity::Corrupt, base, None, text));
        }
        reader.skip_to(base, Offset(base));
        let next = bases.get(index + 1).copied().map(Offset);
        reader.read_segment(&SegmentFile::open(&path, &[]), base, next);
    }
    Ok((reader.parts, reader.end))
}

/// Fails if the user may not read a file, or if it is a broken link. Its records are not lost.
pub fn check_access(path: &Path) -> io::Result<()> {
    use io::ErrorKind::{NotFound, PermissionDenied};
    match File::open(path) {
        Err(error) if [NotFound, PermissionDenied].contains(&error.kind()) => {
            let text = format!("{}: {error}", path.display());
            Err(io::Error::new(error.kind(), text))
        }
        _ => Ok(()),
    }
}

/// The batches of a corrupt snapshot that are intact.
pub fn intact_batches(path: &Path) -> Vec<CommittedBatch> {
    let file = SegmentFile::open(path, &[]);
    let mut batches = Vec::new();
    file.scan(expectations(Offset(0), file.len), Offset(0), |part| {
        if let Part::Batch(_, batch) = part {
            batches.push(copy_of(batch));
        }
    });
    batches
}

fn copy_of(batch: &Batch<'_>) -> CommittedBatch {
    CommittedBatch::new(Bytes::copy_from_slice(batch.bytes())).expect("the batch has a header")
}

impl Reader<'_> {
    fn read_segment(&mut self, file: &SegmentFile<'_>, base: i64, next: Option<Offset>) {
        let known_end = next.unwrap_or(self.evidence.durable);
        let expects = expectations(Offset(base), file.len);
        file.scan(expects, known_end, |part| match part {
            Part::Batch(at, batch) => self.add_batch(base, at, batch),
            Part::Repairable(range) => {
                let text = format!("{}: the next start repairs it without data loss", range.why);
                let at = Some(range.bytes.start);
                (self.parts).push(LogPart::Flaw(Severity::Note, base, at, text));
            }
            Part::Hole(range) => self.add_hole(file, base, range, range.offsets.end),
            Part::Tail(range) => {
                // Without a known end, bytes that could be a batch count as a record.
                let is_open_ended = next.is_none() && !self.evidence.has_exact_end;
                let bytes = file.read_small(&range.bytes);
                let is_data = |it: Vec<u8>| HEADER_LEN <= it.len() && it.iter().any(|it| *it != 0);
                let least = i64::from(is_open_ended && bytes.is_none_or(is_data));
                let end = known_end.max(range.offsets.start.plus(least));
                self.add_hole(file, base, range, end);
            }
        });
    }

    fn add_batch(&mut self, base: i64, at: u64, batch: &Batch<'_>) {
        let header = batch.header();
        self.skip_to(base, Offset(header.base_offset));
        if (self.epochs.take_if(|it| !it.accepts(header))).is_some() {
            let text = format!("unexpected epoch {}", header.partition_leader_epoch);
            (self.parts).push(LogPart::Flaw(Severity::Corrupt, base, Some(at), text));
        }
        self.end = self.end.max(Offset(header.next_offset()));
        if self.covered.0 < header.next_offset() {
            let mut batch = copy_of(batch);
            if self.epochs.is_none() {
                batch.epoch = (self.evidence.latest_epoch()).unwrap_or(LeaderEpoch(0));
            }
            self.parts.push(LogPart::Batch(base, at, batch));
        }
    }

    fn add_hole(&mut self, file: &SegmentFile<'_>, base: i64, range: &CorruptRange, end: Offset) {
        let bytes = file.read_small(&range.bytes).unwrap_or_default();
        let batches = Batches::new(&bytes).map_while(Result::ok);
        let hole = Hole {
            base,
            at: Some(range.bytes.start),
            offsets: range.offsets.start..end,
            why: range.why,
            is_unreadable: !range.is_readable(),
            contents: summarize(batches.map(|it| copy_of(&it))),
        };
        self.push_hole(hole);
    }

    /// Records a gap before `offset`, if there is one.
    fn skip_to(&mut self, base: i64, offset: Offset) {
        if self.end < offset {
            self.push_hole(Hole {
                base,
                at: None,
                offsets: self.end..offset,
                why: "the log has a gap",
                is_unreadable: false,
                contents: String::new(),
            });
        }
    }

    fn push_hole(&mut self, hole: Hole) {
        self.end = self.end.max(hole.offsets.end);
        self.parts.push(LogPart::Hole(hole));
        // The hole may contain the start of an epoch.
        self.epochs = self.epochs.map(|_| self.evidence.epoch_order());
    }
}
