//! A sequential cursor over a segment's batches, shared by loading and compaction. It
//! requests chunks of the file, reading at most one chunk ahead, and yields complete batches.
//!
//! Invariants:
//! - Batch boundary: `position` is the start of the next batch. All earlier batches have been
//!   yielded.
//! - Bounded read-ahead: the cursor holds at most two chunks and one batch.

use bytes::{Bytes, BytesMut};
use ottla_machine::{File, Switch};
use ottla_record::{Header, Malformed};

use crate::limits::{BATCH_BYTES, SLICE_BYTES};

/// The result of advancing a [`Scan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scanned {
    /// A batch with a valid header. Its checksum has not been verified.
    Batch {
        /// The position of the batch in the file.
        position: u64,
        /// The parsed header.
        header: Header,
        /// The complete batch, including the header.
        bytes: Bytes,
    },
    /// The cursor needs the next chunk.
    Wait,
    /// The end of the range, on a batch boundary.
    End,
    /// The data at `position` is an invalid or truncated batch.
    Torn {
        /// The position of the batch in the file.
        position: u64,
        /// The reason the batch is invalid.
        why: Malformed,
    },
}

/// A cursor over the batches in a range of a file.
#[derive(Clone, Debug)]
pub struct Scan {
    file: File,
    position: u64,
    asked: u64,
    end: u64,
    reading: bool,
    waiting: bool,
    carry: Bytes,
    ahead: Option<Bytes>,
    failed: bool,
    switch: Switch,
}

impl Scan {
    /// Creates a cursor over `at..end` of `file`. `at` must be a batch boundary.
    pub fn new(file: File, at: u64, end: u64, switch: Switch) -> Scan {
        Scan {
            file,
            position: at,
            asked: at,
            end,
            reading: false,
            waiting: at < end,
            carry: Bytes::new(),
            ahead: None,
            failed: false,
            switch,
        }
    }

    /// The file.
    pub fn file(&self) -> File {
        self.file
    }

    /// The position of the next batch.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The position at which the range ends.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// The position and length of the next read to issue. Returns `None` if the entire range, or
    /// enough read-ahead, has already been requested.
    pub fn ask(&mut self) -> Option<(u64, u32)> {
        if self.reading || self.failed || self.ahead.is_some() || self.asked >= self.end {
            return None;
        }
        let at = self.asked;
        let len = (SLICE_BYTES.of(self.switch) as u64).min(self.end - at);
        self.asked += len;
        self.reading = true;
        Some((at, len as u32))
    }

    /// Supplies the result of a read. A short read means that the file ends there.
    pub fn feed(&mut self, bytes: Bytes) {
        let have = self.position + self.carry.len() as u64 + bytes.len() as u64;
        assert!(self.reading, "bounded read-ahead: the chunk was requested");
        self.reading = false;
        self.waiting = false;
        if have < self.asked {
            self.asked = have;
            self.end = have;
        }
        if self.carry.is_empty() {
            self.carry = bytes;
        } else {
            assert!(
                self.ahead.is_none(),
                "bounded read-ahead: at most one chunk is buffered"
            );
            self.ahead = Some(bytes);
        }
    }

    /// Whether `advance` can make progress without another chunk.
    pub fn is_ready(&self) -> bool {
        !self.waiting
    }

    /// Advances to the next batch.
    pub fn advance(&mut self) -> Scanned {
        loop {
            let left = self.end - self.position;
            if left == 0 {
                return Scanned::End;
            }
            let need = match Header::parse(&self.carry) {
                Ok(header) if header.size() as u64 > left || header.size() > BATCH_BYTES => {
                    return self.torn(Malformed::Short);
                }
                Ok(header) if header.size() <= self.carry.len() => {
                    let position = self.position;
                    let bytes = self.carry.split_to(header.size());
                    self.position += bytes.len() as u64;
                    return Scanned::Batch {
                        position,
                        header,
                        bytes,
                    };
                }
                Ok(header) => header.size(),
                Err(Malformed::Short) if self.carry.len() as u64 == left => {
                    return self.torn(Malformed::Short);
                }
                Err(Malformed::Short) => self.carry.len() + 1,
                Err(why) => return self.torn(why),
            };
            match self.ahead.take() {
                Some(more) => self.join(more, need),
                None => {
                    self.waiting = true;
                    return Scanned::Wait;
                }
            }
        }
    }

    fn torn(&mut self, why: Malformed) -> Scanned {
        self.failed = true;
        Scanned::Torn {
            position: self.position,
            why,
        }
    }

    fn join(&mut self, more: Bytes, need: usize) {
        if self.carry.is_empty() {
            self.carry = more;
            return;
        }
        // A batch that spans many chunks grows in place, because the joined buffer is not shared.
        let mut joined = match std::mem::take(&mut self.carry).try_into_mut() {
            Ok(joined) => joined,
            Err(carry) => {
                let mut joined = BytesMut::with_capacity(need.max(carry.len() + more.len()));
                joined.extend_from_slice(&carry);
                joined
            }
        };
        joined.reserve(need.saturating_sub(joined.len()).max(more.len()));
        joined.extend_from_slice(&more);
        self.carry = joined.freeze();
    }
}
