//! Limits the rows that joins and `EXPLODE` produce in one step. They can be far larger than the
//! input, and must not exhaust the memory that other queries share.

use crate::error::{Error, Result};
use crate::rows::Tag;

pub(crate) struct Budget {
    pub(crate) used_bytes: usize,
    pub(crate) limit_bytes: usize,
}

impl Budget {
    /// Counts rows of some encoded size.
    pub(crate) fn spend(&mut self, rows: usize, row_bytes: usize) -> Result<()> {
        self.used_bytes += rows * (row_bytes + size_of::<Tag>());
        if self.limit_bytes < self.used_bytes {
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
