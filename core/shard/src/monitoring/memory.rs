//! Reports the memory that the shard holds: its pools, and the batches of producers' requests.

use ottla_machine::{Inspect, Ticket};

use crate::{Shard, limits};

/// Reports the usage of a memory pool, and its limit if it has one, in bytes.
pub fn report_pool(pool: &str, used: usize, limit: Option<usize>, out: &mut dyn Inspect) {
    let (labels, value) = ([("pool", pool)], |it| i64::try_from(it).unwrap_or(i64::MAX));
    out.gauge("ottla_memory_pool_used_bytes", &labels, value(used));
    if let Some(limit) = limit {
        out.gauge("ottla_memory_pool_limit_bytes", &labels, value(limit));
    }
}

impl Shard {
    /// The tickets of the appends that still refer to their request's buffer, including forgotten
    /// ones. The iterator visits every partition.
    pub fn unwritten_appends(&self) -> impl Iterator<Item = Ticket> {
        self.partitions
            .iter()
            .flat_map(|(_, it)| it.unwritten_appends())
    }

    pub(crate) fn inspect_memory(&self, out: &mut dyn Inspect) {
        for (pool, (used, limit)) in [
            ("tail_cache", self.tail_budget.memory()),
            (
                "block_cache",
                (self.block_reads.bytes(), limits::BLOCK_BYTES.most()),
            ),
            (
                "replica_fetches",
                self.fetchers.memory(self.metadata.statics()),
            ),
            ("journal", self.journals.memory()),
            ("cleaner", self.cleaner.memory()),
        ] {
            report_pool(pool, used, Some(limit), out);
        }
        let replicas = self.partitions.iter().filter_map(|(_, it)| it.replica());
        let indexes = replicas.map(|it| it.log().index_bytes()).sum();
        report_pool("indexes", indexes, None, out);
    }
}
