//! The values that a share partition exchanges with its owner. All ranges are half-open.

use std::ops::Range;
use std::sync::Arc;

use ottla_machine::{Offset, Time};

/// The settings of a share group. The owner passes the current ones with each call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `share.record.lock.duration.ms`.
    pub lock_duration_ms: i32,
    /// `share.delivery.count.limit`.
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`: how far acquisition may run ahead of the start offset.
    /// Archived offsets do not count.
    pub max_in_flight: u32,
    /// `share.retry.backoff.ms`, or 0 for none.
    pub retry_backoff_ms: i64,
    /// `share.retry.backoff.max.ms`.
    pub retry_backoff_max_ms: i64,
    /// `share.renew.acknowledge.enable`.
    pub allows_renewal: bool,
    /// Whether acquisition passes over last attempts, except those that follow an explicit release.
    pub defers_last_attempts: bool,
    /// Whether rejected and exhausted records go to a dead-letter topic (KIP-1191).
    pub has_dead_letters: bool,
}

/// How strictly a member's record limit applies (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// The limit may be exceeded to finish a batch.
    BatchOptimized,
    /// The limit is never exceeded.
    RecordLimit,
}

/// A member's request for records.
#[derive(Clone, Debug)]
pub struct Demand {
    /// The member id.
    pub member: Arc<str>,
    /// The number of records that it wants.
    pub max_records: u32,
    /// How strictly that number applies.
    pub mode: AcquireMode,
}

/// Records that a member has acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquired {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// The number of their deliveries, including this one.
    pub delivery_count: i16,
}

/// A member's lock on a range of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    /// The member id.
    pub owner: Arc<str>,
    /// When it expires.
    pub until: Time,
    /// Whether the record is exhausted if this delivery fails.
    pub is_last_attempt: bool,
}

/// The outcome that a member reports for a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap,
    /// The record was processed.
    Accept,
    /// The record should be delivered again.
    Release,
    /// The record cannot be processed.
    Reject,
    /// The member needs more time (KIP-1222).
    Renew,
}

impl AcknowledgeType {
    /// The type with this id in Kafka's protocol.
    pub(crate) fn from_id(id: i8) -> Option<AcknowledgeType> {
        use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
        let all = [Gap, Accept, Release, Reject, Renew];
        all.get(usize::try_from(id).ok()?).copied()
    }
}

/// One outcome for a range of offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The offsets.
    pub offsets: Range<Offset>,
    /// The outcome.
    pub kind: AcknowledgeType,
}

/// The reason why acknowledgements were rejected. None of them has been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeError {
    /// This offset is not acquired, or is acknowledged twice.
    NotAcquired(Offset),
    /// Another member has acquired this offset.
    OtherOwner(Offset),
    /// This offset is beyond all records in flight.
    NeverDelivered(Offset),
    /// The group does not allow renewal.
    RenewalDisabled,
}

/// The persisted state of a record. The values are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordState {
    /// It can be acquired.
    Available = 0,
    /// It was accepted.
    Acknowledged = 2,
    /// Its dead letter is being produced.
    Archiving = 3,
    /// It will not be delivered again.
    Archived = 4,
}

impl RecordState {
    /// The state with this id. A lock does not survive loading, so Acquired (1) is Available.
    pub fn from_id(id: i8) -> Option<RecordState> {
        match id {
            0 | 1 => Some(RecordState::Available),
            2 => Some(RecordState::Acknowledged),
            3 => Some(RecordState::Archiving),
            4 => Some(RecordState::Archived),
            _ => None,
        }
    }
}

/// The persisted state of a range of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRange {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// Their state.
    pub state: RecordState,
    /// The number of their deliveries.
    pub delivery_count: i16,
}

/// Identifies a write of one share partition. Writes commit in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteNumber(pub u64);

/// The changes since the previous write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateWrite {
    /// All records below this offset are Acknowledged or Archived.
    pub start_offset: Offset,
    /// The number of such records at or above the start offset.
    pub delivery_complete_count: i32,
    /// The changed ranges at or above the start offset, in order.
    pub ranges: Vec<StateRange>,
}

/// The reason for a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A member rejected the record.
    Rejected,
    /// The record reached the delivery limit.
    DeliveryLimit,
}

/// A request to produce dead letters for a range of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// The number of their deliveries.
    pub delivery_count: i16,
    /// The reason.
    pub cause: Cause,
}
