//! Checks that three replicas keep every committed record that still has an intact copy, and that
//! they recover, also if one node never returns. The simulator only samples such histories. This
//! model visits every order of appends, fetches, commits, ISR changes, elections, restarts, torn
//! writes, corruption, reassignments and accepted losses, within [`Bounds`].
//!
//! The real controller decides the assignment, the leader, the ISR and the ELR. Each replica has a
//! real [`ottla_replica::integrity::Integrity`], and [`ottla_replica::succession`] decides the
//! steps of an elected one. `recovery`, `replication` and `log` transcribe the recovery of a log,
//! the rules of a fetch and those of a fill, which the log and the shard must follow. A search with
//! an [`Omission`] shows that the model finds the loss or the stall that a rule prevents.
//!
//! [`Loss`] and [`Stall`] mark the histories that no protocol can get right. Recovery knows the
//! leader epochs of a hole, because the inventory lists an epoch before its first record is written.
//! Without that inventory it has to guess, and a partition may need an operator.
//!
//! The model leaves out:
//! - more than three nodes, and partitions with one replica;
//! - delayed metadata, and requests and responses that are outdated when they arrive;
//! - unclean elections, except that of the last known leader;
//! - the second succession of a leader that has written nothing;
//! - the replacement of a lost replica, replaced disks, and rollbacks that restore truncated
//!   records or earlier partners;
//! - log start offsets, compaction, transactions, tiering, full disks and `flush.on.ack=false`;
//! - corruption that no read has found yet, and the audit before a reassignment completes;
//! - everything after the loss of a record, such as the return of a replica whose records an
//!   operator has waived.
//!
//! `cargo test -- --nocapture` prints the numbers of states and the counterexamples.
//! `OTTLA_TEST_ALL=1` adds the larger bounds.

mod action;
mod bounds;
mod candidate;
mod cluster;
mod controller;
mod log;
mod model;
mod nodes;
mod operator;
mod partners;
mod progress;
mod recovery;
mod repair;
mod replication;
mod safety;
mod steps;

pub use action::{Action, Disk, Fault};
pub use bounds::{Absences, Bounds};
pub use cluster::{Loss, Omission};
pub use model::{Report, Violation, check};
pub use progress::Stall;

#[cfg(test)]
mod tests;
