//! Bounds the memory that all logs use to cache recent batches. The least recently appended logs
//! are trimmed first.
//!
//! - T1: after a settle, at most [`limits::TAIL_BYTES`] are held, as counted when each partition
//!   last settled.

use std::collections::BTreeSet;

use crate::partition::Partition;
use crate::{Shard, limits};

/// Who holds recent batches, by when they were last appended to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tail {
    bytes: usize,
    by_age: BTreeSet<(u64, u32)>,
}

impl Tail {
    /// Bytes held.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// A replica is no more.
    pub fn remove(&mut self, slot: u32, partition: &Partition) {
        self.bytes -= partition.cached;
        self.by_age.remove(&(partition.counted_at, slot));
    }
}

impl Shard {
    /// Counts what a log holds now.
    pub(crate) fn count_tail(&mut self, slot: u32) {
        let Some(partition) = self.partitions.get_mut(slot) else {
            return; // its topic was deleted: it was counted out
        };
        let held = partition
            .replica()
            .map_or(0, |replica| replica.log().cached_bytes());
        self.tail.bytes = self.tail.bytes - partition.cached + held;
        let stands = partition.cached > 0 && held > 0;
        partition.cached = held;
        if stands && partition.cached_at - partition.counted_at < limits::AGE_STEP {
            return;
        }
        self.tail.by_age.remove(&(partition.counted_at, slot));
        partition.counted_at = partition.cached_at;
        if held > 0 {
            self.tail.by_age.insert((partition.counted_at, slot));
        }
    }

    /// The oldest give way while too much is held.
    pub(crate) fn trim_tails(&mut self) {
        for _ in 0..self.tail.by_age.len() {
            if self.tail.bytes <= limits::TAIL_BYTES.of(self.switch) {
                return;
            }
            let Some(&(_, slot)) = self.tail.by_age.first() else {
                return;
            };
            // The last one keeps what the others leave it.
            let keep = if self.tail.by_age.len() == 1 {
                limits::TAIL_BYTES.of(self.switch)
            } else {
                0
            };
            if let Some(replica) = self
                .partitions
                .get_mut(slot)
                .and_then(Partition::replica_mut)
            {
                replica.log_mut().trim_cache(keep);
            }
            self.count_tail(slot);
        }
    }
}
