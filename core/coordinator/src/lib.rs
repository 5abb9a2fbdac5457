//! Coordinators: state machines backed by a partition of an internal topic and driven by
//! `ottla_replicated::Runtime`. [`Groups`] holds the groups of one `__consumer_offsets` partition,
//! [`transaction::Transactions`] the transactions of one `__transaction_state` partition, and
//! [`share::ShareStates`] the share partitions of one `__share_group_state` partition.
//!
//! Each request carries a ticket and gets a response. Decisions are written as records in Kafka's
//! format. This crate does not access the log: the shard reads and writes it.
#![forbid(unsafe_code)]
#![deny(clippy::struct_excessive_bools)]

mod group;
pub mod share;
pub mod transaction;

pub use group::*;
