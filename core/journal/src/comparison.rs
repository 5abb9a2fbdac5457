//! Decides whether a segment is the file that the journal's entries were written for. The caller
//! performs the reads, so that a replay and `ottla check` reach the same result.
//!
//! A crash can lose or tear journaled bytes. It cannot change the bytes before a run, which were
//! durable, and it cannot put another intact batch in a run's place.

use std::collections::BTreeMap;
use std::fmt;

use ottla_record::{Batch, HEADER_LEN, Header};

use crate::format::{Anchor, BATCH_ID_LEN, Entry};
use crate::limits::READ_BYTES;

/// The contiguous entries of one segment in one generation.
#[derive(Clone, Debug)]
pub struct Run {
    /// The position in the segment.
    pub at: u64,
    /// The bytes.
    pub data: Vec<u8>,
    anchor: Option<Anchor>,
    journal_file: usize,
}

impl Run {
    fn end(&self) -> u64 {
        self.at + self.data.len() as u64
    }

    /// Whether writing the run would change `bytes`, which the segment has at position `at`.
    fn changes(&self, at: u64, bytes: &[u8]) -> bool {
        let (from, to) = (at.max(self.at), self.end().min(at + bytes.len() as u64));
        let overlap = |start: u64| (from - start) as usize..(to - start) as usize;
        from < to && bytes[overlap(at)] != self.data[overlap(self.at)]
    }
}

/// The runs of a journal, by segment.
#[derive(Clone, Debug, Default)]
pub struct Runs(BTreeMap<String, Vec<Run>>);

impl Runs {
    /// Adds the next entry of the journal file with this index.
    pub fn add(&mut self, journal_file: usize, entry: Entry) {
        let runs = self.0.entry(entry.path).or_default();
        match runs.last_mut() {
            Some(run) if (run.journal_file, run.end()) == (journal_file, entry.at) => {
                run.data.extend_from_slice(&entry.data);
            }
            _ => runs.push(Run {
                at: entry.at,
                data: entry.data.to_vec(),
                anchor: entry.anchor,
                journal_file,
            }),
        }
    }

    /// Takes the path and the runs of one segment.
    pub fn pop(&mut self) -> Option<(String, Vec<Run>)> {
        self.0.pop_first()
    }
}

/// The evidence that a run was not written for a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// The log directory has a clean shutdown marker, which a node never leaves beside entries.
    CleanShutdown,
    /// The segment does not exist.
    Missing,
    /// The segment ends before the run, which starts at this position.
    EndsBefore(u64),
    /// The segment has other records at this position.
    DiffersAt(u64),
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mismatch::CleanShutdown => f.write_str("the log directory is from a clean shutdown"),
            Mismatch::Missing => f.write_str("the segment no longer exists"),
            Mismatch::EndsBefore(at) => write!(f, "the segment ends before byte {at}"),
            Mismatch::DiffersAt(at) => write!(f, "the segment has other records at byte {at}"),
        }
    }
}

/// Compares one segment with its runs.
#[derive(Clone, Debug)]
pub struct Comparison {
    runs: Vec<Run>,
    /// The index of the run that is being compared.
    current: usize,
    segment_len: u64,
    /// The position of the segment's next batch, and the bytes that are needed of it.
    position: u64,
    needed: usize,
    mismatch: Option<Mismatch>,
}

impl Comparison {
    /// Starts comparing a segment of `segment_len` bytes.
    pub fn new(mut runs: Vec<Run>, segment_len: u64) -> Comparison {
        runs.sort_by_key(|run| run.at);
        let mut comparison = Comparison {
            runs,
            current: 0,
            segment_len,
            position: 0,
            needed: 0,
            mismatch: None,
        };
        comparison.start_run(0);
        comparison
    }

    /// The position and length of the next read, or `None` if the comparison is complete.
    pub fn next_read(&self) -> Option<(u64, u32)> {
        let rest = self.runs.get(self.current)?.end() - self.position;
        let len = rest.min(READ_BYTES.into()).max(self.needed as u64);
        Some((self.position, len as u32))
    }

    /// Handles the result of that read, which is short only at the end of the segment.
    pub fn on_read(&mut self, bytes: &[u8]) {
        let (run, start) = (&mut self.runs[self.current], self.position);
        if (run.anchor.take()).is_some_and(|anchor| !bytes.starts_with(&anchor.data)) {
            return self.reject(Mismatch::DiffersAt(start));
        }
        let is_at_end = bytes.len() < self.needed;
        // The walk ends at a torn batch, as the log's recovery would.
        while !is_at_end && self.position < run.end() {
            let at = self.position;
            let rest = bytes.get((at - start) as usize..).unwrap_or_default();
            self.needed = HEADER_LEN;
            if rest.len() < self.needed {
                return;
            }
            let size = Header::parse(rest).ok().map(|header| header.size());
            let Some(size) = size.filter(|size| at + *size as u64 <= self.segment_len) else {
                break;
            };
            if run.at < at + size as u64 {
                self.needed = size;
                let Ok(batch) = Batch::parse(rest) else {
                    return;
                };
                // A tear in the first bytes leaves the CRC valid, so they prove nothing.
                if run.changes(at + BATCH_ID_LEN as u64, &rest[BATCH_ID_LEN..size]) {
                    match batch.crc_is_right() {
                        true => return self.reject(Mismatch::DiffersAt(at)),
                        false => break,
                    }
                }
            }
            self.position += size as u64;
        }
        self.start_run(self.current + 1);
    }

    /// Returns the runs to replay, and the reason to drop the others.
    pub fn finish(self) -> (Vec<Run>, Option<Mismatch>) {
        (self.runs, self.mismatch)
    }

    fn start_run(&mut self, index: usize) {
        (self.current, self.needed) = (index, HEADER_LEN);
        let previous_end = self.runs[..index].last().map_or(0, Run::end);
        let Some(run) = self.runs.get_mut(index) else {
            return;
        };
        let at = run.at;
        if at == previous_end {
            // The anchor is in the previous run, so the segment may have lost it.
            run.anchor = None;
        } else if self.segment_len < at {
            return self.reject(Mismatch::EndsBefore(at));
        }
        self.position = run.anchor.as_ref().map_or(previous_end, |it| it.at).min(at);
    }

    /// Drops the runs of the current generation and later ones. Those of the earlier generation
    /// stay: a crash can lose its last block and keep later ones, which were not acknowledged.
    fn reject(&mut self, mismatch: Mismatch) {
        let rejected = self.runs[self.current].journal_file;
        let earlier = (self.runs.iter()).take_while(|run| run.journal_file != rejected);
        self.runs.truncate(earlier.count());
        self.mismatch = Some(mismatch);
    }
}
