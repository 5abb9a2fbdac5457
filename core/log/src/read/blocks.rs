//! A bounded cache for lookups in old data. It holds ranges of segment files and the record
//! timestamps of compressed batches.
//!
//! Lookups take `&self` and do no I/O. On a cache miss, a lookup fails with [`Absent`]. The caller
//! then issues one `Read` (followed by a [`crate::LogJob::Times`] for timestamps), inserts the
//! result here, and retries the lookup from the start.
//!
//! Invariants:
//! - Bounded size: the cache never exceeds its limit by more than the size of the newest entry.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_machine::{File, Offset};

/// Identifies a range of a segment, or the record timestamps of the compressed batch in that range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BlockKey {
    /// The segment's file.
    pub file: File,
    /// The byte position at which the range starts.
    pub at: u64,
    /// The length of the range. The file may end earlier.
    pub len: u32,
    /// Whether the key refers to the timestamps instead of the raw bytes.
    pub times: bool,
}

/// The reason a lookup has no result, either yet or at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Absent {
    /// Read the range from [`Blocks::want`], insert it with [`Blocks::put`], and retry.
    Block(BlockKey),
    /// Read the range, run [`crate::LogJob::Times`] on it, insert the result under this key, and
    /// retry.
    Times(BlockKey),
    /// The segment is not open, or its index is wrong. Call [`crate::Log::warm`] with this base
    /// offset, and retry after [`crate::LogEvent::Warm`].
    Cold(Offset),
    /// The offset is below the log start offset or beyond the log end offset.
    OutOfRange,
    /// The log is not open.
    Closed,
    /// The segment with this base offset is corrupt; also holds a description.
    Corrupt(Offset, String),
}

/// A cache of blocks with first-in, first-out eviction.
#[derive(Clone, Debug)]
pub struct Blocks {
    held: BTreeMap<BlockKey, Bytes>,
    order: VecDeque<BlockKey>,
    bytes: usize,
    limit: usize,
}

impl Blocks {
    /// Creates a cache that holds about `limit` bytes.
    pub fn new(limit: usize) -> Blocks {
        Blocks {
            held: BTreeMap::new(),
            order: VecDeque::new(),
            bytes: 0,
            limit,
        }
    }

    /// The file, position and length to read for `key`.
    pub fn want(key: BlockKey) -> (File, u64, u32) {
        (key.file, key.at, key.len)
    }

    /// Inserts a block, and evicts the oldest blocks if the cache is over its limit.
    pub fn put(&mut self, key: BlockKey, bytes: Bytes) {
        // Only the block's own length is charged, so callers must not pass a slice of a larger
        // buffer.
        self.bytes += bytes.len();
        if let Some(old) = self.held.insert(key, bytes) {
            self.bytes -= old.len();
        } else {
            self.order.push_back(key);
        }
        while self.bytes > self.limit && self.order.len() > 1 {
            let Some(oldest) = self.order.pop_front() else {
                break;
            };
            if let Some(old) = self.held.remove(&oldest) {
                self.bytes -= old.len();
            }
        }
        assert!(
            self.bytes <= self.limit || self.order.len() == 1,
            "bounded size: {} bytes are cached",
            self.bytes
        );
    }

    /// Returns the cached block for `key`.
    pub fn get(&self, key: BlockKey) -> Option<&Bytes> {
        self.held.get(&key)
    }

    /// Evicts all blocks of a file that is no longer in use.
    pub fn forget(&mut self, file: File) {
        let bytes = &mut self.bytes;
        self.held.retain(|key, block| {
            let keep = key.file != file;
            if !keep {
                *bytes -= block.len();
            }
            keep
        });
        self.order.retain(|key| key.file != file);
    }

    /// The size of the cache in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(at: u64) -> BlockKey {
        BlockKey {
            file: File(1),
            at,
            len: 10,
            times: false,
        }
    }

    #[test]
    fn oldest_block_is_evicted_first_and_newest_is_retained() {
        let mut blocks = Blocks::new(25);
        for at in 0..3 {
            blocks.put(key(at), Bytes::from_static(&[0; 10]));
        }
        assert!(blocks.get(key(0)).is_none());
        assert!(blocks.get(key(1)).is_some() && blocks.get(key(2)).is_some());
        blocks.put(key(9), Bytes::from_static(&[0; 100]));
        assert_eq!(blocks.get(key(9)).map(Bytes::len), Some(100));
        assert_eq!(blocks.bytes(), 100);
        blocks.forget(File(1));
        assert_eq!(blocks.bytes(), 0);
    }
}
