//! Bounds the memory that all logs use to cache recent batches. The least recently appended logs
//! are trimmed first.
//!
//! After a settle, at most `log.tail.cache.bytes` are cached, as counted when each partition last
//! settled.

use std::collections::BTreeSet;

use ottla_machine::Switch;
use ottla_metadata::config::StaticConfig;

use crate::limits;
use crate::partition::{Partition, Partitions};

/// The total size of the logs' tail caches.
#[derive(Clone, Debug, Default)]
pub(crate) struct TailBudget {
    bytes: usize,
    /// `log.tail.cache.bytes`.
    limit: usize,
    /// The slots that have cached batches, ordered by their last append.
    by_age: BTreeSet<(u64, u32)>,
}

impl TailBudget {
    pub fn start(&mut self, config: &StaticConfig, switch: Switch) {
        let limit = usize::try_from(config.integer("log.tail.cache.bytes")).unwrap_or(0);
        self.limit = limit.min(limits::TAIL_BYTES.of(switch));
    }

    /// The cached bytes and their limit.
    pub fn memory(&self) -> (usize, usize) {
        (self.bytes, self.limit)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Forgets a replica that has left its slot.
    pub fn remove(&mut self, slot: u32, partition: &Partition) {
        self.bytes -= partition.tail.bytes();
        self.by_age.remove(&(partition.tail.counted_at(), slot));
    }

    /// Updates the total with a log's current cache size.
    pub fn count(&mut self, slot: u32, partitions: &mut Partitions) {
        let Some(partition) = partitions.get_mut(slot) else {
            return;
        };
        let cached = partition
            .replica()
            .map_or(0, |replica| replica.log().cached_bytes());
        let before = partition.tail;
        self.bytes = self.bytes - before.bytes() + cached;
        if partition.tail.count(cached) {
            self.by_age.remove(&(before.counted_at(), slot));
            if cached > 0 {
                self.by_age.insert((partition.tail.counted_at(), slot));
            }
        }
    }

    /// Empties the oldest caches until the total is within the limit.
    pub fn trim(&mut self, partitions: &mut Partitions) {
        let limit = self.limit;
        for _ in 0..self.by_age.len() {
            let Some(&(_, slot)) = self.by_age.first().filter(|_| self.bytes > limit) else {
                return;
            };
            // The last log may use the whole budget.
            let keep = if self.by_age.len() == 1 { limit } else { 0 };
            if let Some(replica) = partitions.get_mut(slot).and_then(Partition::replica_mut) {
                replica.log_mut().trim_cache(keep);
            }
            self.count(slot, partitions);
        }
    }
}
