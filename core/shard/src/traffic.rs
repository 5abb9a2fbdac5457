//! Client traffic per partition. `metrics` reports it per topic.

use ottla_log::Appended;

use crate::{Delivered, PartitionId, Shard};

/// The client traffic of one replica since this node opened it. Replication is not counted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    /// Bytes of the batches that producers appended.
    pub bytes_in: u64,
    /// Records in those batches.
    pub messages_in: u64,
    /// Bytes of the batches that were sent to consumers.
    pub bytes_out: u64,
    /// Offsets that those batches span.
    pub messages_out: u64,
    /// The size of the most recent batch.
    pub last: u64,
}

impl Traffic {
    /// Counts a batch that the log has accepted.
    pub fn appended(&mut self, appended: &Appended, bytes: usize) {
        self.last = bytes as u64;
        self.bytes_in += self.last;
        self.messages_in += distance(appended.base.0, appended.next.0);
    }

    /// Adds the counters of another partition.
    pub fn add(&mut self, other: &Traffic) {
        self.bytes_in += other.bytes_in;
        self.messages_in += other.messages_in;
        self.bytes_out += other.bytes_out;
        self.messages_out += other.messages_out;
    }
}

impl Shard {
    /// Counts records when they are sent, not when they are read: a fetch that waits for
    /// `min_bytes` reads the same records several times.
    pub(crate) fn count_delivered(&mut self, delivered: Delivered) {
        if let Some(slot) = self.by_id.get(&delivered.partition) {
            let traffic = &mut self.partitions[*slot].traffic;
            traffic.bytes_out += delivered.bytes as u64;
            traffic.messages_out += distance(delivered.from.0, delivered.next.0);
        }
    }

    /// Passes the counters of a replica that leaves this node to another replica of its topic. The
    /// topic's totals must not drop: Prometheus would take that for a restart and show a spike.
    pub(crate) fn hand_over_traffic(&mut self, slot: u32) {
        let leaving = &self.partitions[slot];
        let (topic_id, traffic) = (leaving.id.topic_id, leaving.traffic);
        let of_topic = |index| PartitionId { topic_id, index };
        let siblings = self.by_id.range(of_topic(0)..=of_topic(i32::MAX));
        if let Some(heir) = siblings.map(|(_, it)| *it).find(|it| *it != slot) {
            self.partitions[heir].traffic.add(&traffic);
        }
    }
}

/// The number of offsets from `from` up to `to`; 0 if `to` is smaller.
fn distance(from: i64, to: i64) -> u64 {
    u64::try_from(to.saturating_sub(from)).unwrap_or(0)
}
