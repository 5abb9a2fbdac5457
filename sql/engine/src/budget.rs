//! Limits the work of one step.
//!
//! The rows that joins and `EXPLODE` produce can be far larger than the input, and must not exhaust
//! the memory that other queries share. Work that can wait, such as closing windows, is done in
//! slices: the dataflow takes no input until no operator has any left.

use crate::error::{Error, Result};
use crate::rows::Tag;

/// The least size for which an entry counts in a slice, which limits the rows of a slice too.
const LEAST_ENTRY_BYTES: usize = 1024;

pub(crate) struct Budget {
    pub(crate) used_bytes: usize,
    limit_bytes: usize,
    /// The rest of the slice.
    slice_bytes: usize,
    /// Whether an operator has work left.
    pub(crate) is_unfinished: bool,
}

impl Budget {
    pub(crate) fn new(limit_bytes: usize, slice_bytes: usize) -> Budget {
        Budget {
            used_bytes: 0,
            limit_bytes,
            slice_bytes: slice_bytes.max(1),
            is_unfinished: false,
        }
    }

    pub(crate) fn unlimited() -> Budget {
        Budget::new(usize::MAX, usize::MAX)
    }

    /// Whether the slice has room for another entry. Call it only if there is one.
    pub(crate) fn has_room(&mut self) -> bool {
        self.is_unfinished |= self.slice_bytes == 0;
        self.slice_bytes > 0
    }

    /// The number of entries of some size that the slice has room for.
    pub(crate) fn room_for(&self, entry_bytes: usize) -> usize {
        self.slice_bytes
            .div_ceil(entry_bytes.max(LEAST_ENTRY_BYTES))
    }

    /// Counts an entry towards the slice.
    pub(crate) fn work(&mut self, bytes: usize) {
        let bytes = bytes.max(LEAST_ENTRY_BYTES);
        self.slice_bytes = self.slice_bytes.saturating_sub(bytes);
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.limit_bytes < self.used_bytes
    }

    /// Counts rows of some encoded size.
    pub(crate) fn spend(&mut self, rows: usize, row_bytes: usize) -> Result<()> {
        self.used_bytes += rows * (row_bytes + size_of::<Tag>());
        if self.is_exceeded() {
            return Err(Error::Limit(format!(
                "a join or EXPLODE produced more than the query's memory limit of {} bytes in one \
                 step; raise --max-query-memory, select fewer columns, or join on a more \
                 selective key",
                self.limit_bytes
            )));
        }
        Ok(())
    }
}
