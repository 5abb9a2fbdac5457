//! The interface through which the runtime appends to a state machine's log.

use ottla_machine::{Offset, ProducerId};

/// The writable end of a log. An appended record is committed only once the high watermark passes
/// it.
pub trait Tail<Record> {
    /// Appends the records at consecutive offsets and returns the first offset. If `atomic` is set,
    /// the records form one batch. If `producer` is set, they are part of that producer's
    /// transaction.
    ///
    /// Either all of the records are appended or none are. The implementation must check everything
    /// that it can up front (size, leadership, minimum ISR, capacity), because an accepted append
    /// that fails later ends the leader term.
    fn append(
        &mut self,
        records: &[Record],
        atomic: bool,
        producer: Option<(ProducerId, i16)>,
    ) -> Result<Offset, AppendRejection>;
}

/// The reason an append was rejected. Hard state is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendRejection {
    /// The disk or the queue is full, or too few replicas are in sync. The caller may retry.
    Full,
    /// The records do not fit in one batch. Retrying will not help.
    TooLarge,
    /// This node is no longer the leader.
    NotLeader,
}
