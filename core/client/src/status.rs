//! A snapshot of what a client is doing, and why it is waiting.

use serde::Serialize;

/// The state of a producer or a consumer. The strings are for people and may change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Status {
    /// The state of the group membership or the transaction, or else `running`.
    pub state: String,
    /// The reason the client as a whole is waiting, if it is.
    pub waiting: Option<String>,
    /// The bytes of unacknowledged or prefetched records.
    pub buffered_bytes: usize,
    /// A consumer's assigned partitions, or a producer's partitions with unacknowledged records.
    pub partitions: Vec<PartitionStatus>,
}

/// The state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PartitionStatus {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The leader's node id, if it is known.
    pub leader: Option<i32>,
    /// The number of unacknowledged or prefetched records.
    pub buffered_records: usize,
    /// The offset of the next record that the consumer returns.
    pub position: Option<i64>,
    /// The number of offsets between the position and the last readable offset. During concurrent
    /// processing, it counts from the first record that is not done.
    pub lag: Option<i64>,
    /// The reason the partition is waiting, if it is.
    pub waiting: Option<String>,
}
