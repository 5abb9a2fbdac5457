//! A verification in progress, of a segment or of the result of a read. The owner performs the
//! reads that it requests.
//!
//! A second read of a file can return other bytes than the first, if the page cache has dropped
//! them meanwhile. The verification of a read therefore retains its bytes, and only those are served.

use std::ops::ControlFlow;

use bytes::Bytes;
use ottla_machine::{File, Offset, Part, Parts};

use super::aborts::SeenTransactions;
use crate::Extent;
use crate::verifier::Verifier;

/// The verification of a segment of an open log, or of the result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verification {
    /// It requests the reads, whose results go to [`Verification::on_read`].
    pub verifier: Verifier,
    pub(super) purpose: Purpose,
}

/// The result that a verification collects besides the corrupt ranges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The transactions of a segment, if all earlier batches of the log have been seen.
    Scrub(Option<SeenTransactions>),
    Read(Verified),
}

impl Verification {
    /// Handles the result of a read. [`crate::LogJob::Verify`] does so on another thread.
    pub fn on_read(&mut self, bytes: &Bytes) {
        let start = self.verifier.intact_to();
        self.verifier.on_read(bytes, |it| {
            match &mut self.purpose {
                Purpose::Scrub(Some(transactions)) => transactions.add(it.batch),
                Purpose::Scrub(None) => {}
                Purpose::Read(verified) => verified.next = Offset(it.batch.header().next_offset()),
            }
            ControlFlow::Continue(())
        });
        if let Purpose::Read(verified) = &mut self.purpose {
            verified.extend(bytes, (self.verifier.intact_to() - start) as usize);
        }
    }

    /// The intact batches at the start of the extent of [`crate::Log::verify_read`].
    pub fn into_verified(self) -> Verified {
        match self.purpose {
            Purpose::Read(verified) => verified,
            Purpose::Scrub(_) => unreachable!("the scrubber retains no batches"),
        }
    }
}

/// Consecutive intact batches that were read from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    file: File,
    position: u64,
    bytes: Bytes,
    next: Offset,
}

impl Verified {
    pub(super) fn at(extent: &Extent) -> Verified {
        Verified {
            file: extent.file,
            position: extent.bytes.start,
            bytes: Bytes::new(),
            next: extent.expected,
        }
    }

    /// Adds the first `len` bytes of a read.
    fn extend(&mut self, read: &Bytes, len: usize) {
        if self.bytes.is_empty() {
            self.bytes = part_of(read, 0, len);
        } else if 0 < len {
            self.bytes = [&self.bytes[..], &read[..len]].concat().into();
        }
    }

    /// Their size in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The offset after them.
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    /// Replaces the file range that a read has returned with its bytes. Returns `None` unless these
    /// batches cover the extent of that read.
    pub fn resolve(&self, extent: &Extent, records: &Parts) -> Option<Parts> {
        let end = self.position + self.bytes.len() as u64;
        let has_same_start = (extent.file, extent.bytes.start) == (self.file, self.position);
        if !has_same_start || end < extent.bytes.end {
            return None;
        }
        let resolved = records.0.iter().map(|part| {
            let Part::File {
                position, length, ..
            } = *part
            else {
                unreachable!("a read with an extent returns no cached batches");
            };
            let at = (position - self.position) as usize;
            Part::Bytes(part_of(&self.bytes, at, length as usize))
        });
        Some(Parts(resolved.collect()))
    }
}

/// A part of a buffer. It is copied if it would keep much more memory alive than its own length.
fn part_of(buffer: &Bytes, at: usize, len: usize) -> Bytes {
    match len < buffer.len() - buffer.len() / 8 {
        true => Bytes::copy_from_slice(&buffer[at..at + len]),
        false => buffer.slice(at..at + len),
    }
}
