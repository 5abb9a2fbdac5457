//! One replica's entry in the budget for cached recent batches (`reads::tail_budget`).

use crate::limits;

/// The size and the age of a log's tail cache. Ages are values of the shard's append count.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TailUsage {
    bytes: usize,
    appended_at: u64,
    counted_at: u64,
}

impl TailUsage {
    pub fn on_appended(&mut self, appends: u64) {
        self.appended_at = appends;
    }

    /// Records the current size. Returns whether the budget has to list the log again.
    pub fn count(&mut self, bytes: usize) -> bool {
        let stays_listed = 0 < self.bytes && 0 < bytes;
        self.bytes = bytes;
        if stays_listed && self.appended_at - self.counted_at < limits::AGE_STEP {
            return false;
        }
        self.counted_at = self.appended_at;
        true
    }

    /// The cached bytes, as last counted.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The append by which the budget orders the log.
    pub fn counted_at(&self) -> u64 {
        self.counted_at
    }
}
