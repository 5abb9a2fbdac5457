//! A share partition (KIP-932): the delivery state of one partition's records for one share group.
//!
//! The partition leader owns a [`SharePartition`], and does its I/O:
//!
//! | the owner | with | and reports to |
//! |---|---|---|
//! | reads the log | [`SharePartition::next_read`] | [`SharePartition::skip`], [`SharePartition::acquire`] |
//! | writes to the share coordinator | [`SharePartition::take_write`] | [`SharePartition::on_committed`] |
//! | produces dead letters | [`SharePartition::take_dead_letters`] | [`SharePartition::on_dead_lettered`] |
//!
//! | a record is | event | next |
//! |---|---|---|
//! | Available | it is acquired | Acquired, with one more delivery |
//! | Available | it is deleted, aborted or a control record | Archived |
//! | Acquired | accept | Acknowledged |
//! | Acquired | gap | Archived |
//! | Acquired | renew | Acquired, with a new deadline |
//! | Acquired | release or lock expiry, below the delivery limit | Available, after the retry backoff |
//! | Acquired | reject; release or lock expiry of its last attempt | Archived, or Archiving with dead letters |
//! | Acquired | recall; any other release or lock expiry at the limit | Available, with one delivery less |
//! | Archiving | its dead letter is done | Archived |
//! | any | the log start offset passes it | Archived |
//!
//! Locks are not persisted, and neither is a delivery that does not count. There is no rollback: if
//! a write fails, the owner discards the share partition and loads it again.
//!
//! Invariants:
//! - Start offset: it passes only Acknowledged and Archived records.
//! - Exclusive locks: a record has at most one owner, and only the owner can acknowledge it.
//! - Persisted first: a released record is not acquired, and no dead letter is requested, before
//!   that transition has committed.
//! - Last attempt: a record is exhausted only by a delivery that had no other record.
//! - Single write: at most one write is in flight.
//! - No work per record: an operation's cost depends on the number of ranges.
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

pub mod limits;
mod messages;
mod partition;
mod ranges;
mod wire;

pub use messages::{
    AcknowledgeError, AcknowledgeType, Acknowledgement, AcquireMode, Acquired, Cause, DeadLetter,
    Demand, Lock, RecordState, Settings, StateRange, StateWrite, WriteNumber,
};
pub use partition::SharePartition;
pub use wire::{WireBatch, parse_batches};
