//! Limits the cached bytes in one response. A response keeps them alive until its client has read
//! them, which may be long after the cache has evicted them.

use ottla_machine::{File, Part, Parts};
use smallvec::SmallVec;

/// The file, position and length of the ranges that hold the batches of a read from the cache.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileRanges(SmallVec<[(File, u64, u32); 1]>);

impl FileRanges {
    /// Adds the next batch of the log.
    pub(crate) fn push(&mut self, file: File, position: u64, len: u32) {
        match self.0.last_mut() {
            Some((last, _, length)) if *last == file => *length += len,
            _ => self.0.push((file, position, len)),
        }
    }
}

/// The cached bytes that a response may still include.
#[derive(Clone, Copy, Debug, Default)]
pub struct CacheAllowance(pub usize);

impl CacheAllowance {
    /// Deducts the cached bytes of a read. If they do not fit, returns its file ranges instead.
    pub fn admit(&mut self, records: Parts, ranges: FileRanges) -> Parts {
        if ranges.0.is_empty() {
            return records;
        }
        let cached = records.0.iter().filter(|it| matches!(it, Part::Bytes(_)));
        if let Some(left) = self.0.checked_sub(cached.map(Part::len).sum()) {
            self.0 = left;
            return records;
        }
        let part = |(file, position, length)| Part::File {
            file,
            position,
            length,
        };
        Parts(ranges.0.into_iter().map(part).collect())
    }
}
