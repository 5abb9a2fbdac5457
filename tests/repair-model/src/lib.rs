//! Checks that three replicas keep every committed record that still has an intact copy, and that
//! they recover. The simulator only samples such histories. This model visits every order of
//! appends, fetches, commits, ISR changes, elections, restarts, torn writes and corruption, within
//! [`Bounds`].
//!
//! The real controller decides the leader, the ISR and the ELR, and
//! [`ottla_replica::succession`] decides the steps of an elected replica. `recovery` and
//! `replication` transcribe the rules around them, which the log and the shard must follow.
//! [`released`] transcribes the rules of release 0.3.0, which lose records.
//!
//! [`Loss`] and [`Stall`] mark the histories that no protocol can get right. Recovery knows the
//! leader epochs of a hole, because the inventory lists an epoch before its first record is written.
//! Without that inventory it has to guess, and a partition may need an operator.
//!
//! The model leaves out:
//! - delayed metadata, and requests and responses that are outdated when they arrive;
//! - unclean elections, waivers and an operator's repair;
//! - unclean registrations, replaced disks, and rollbacks that restore truncated records;
//! - log start offsets, compaction, reassignments, full disks and `flush.on.ack=false`;
//! - progress once corruption has destroyed every copy of a committed record.
//!
//! `cargo test -- --nocapture` prints the numbers of states and the counterexamples.
//! `OTTLA_TEST_ALL=1` adds the larger bounds.

mod action;
mod candidate;
mod cluster;
mod controller;
mod log;
mod model;
mod nodes;
mod progress;
mod recovery;
pub mod released;
mod replication;
mod safety;

pub use action::{Action, Disk, Fault};
pub use cluster::{Loss, Omission};
pub use model::{Bounds, Protocol, Report, Violation, check};
pub use progress::Stall;

#[cfg(test)]
mod tests;
