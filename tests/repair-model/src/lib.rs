//! Which startup rules keep every committed record that still has an intact copy? The simulator
//! only samples that question. This model visits every order of appends, fetches, commits, ISR
//! changes, fencing, crashes, restarts and corruption for three replicas, within [`Bounds`].
//!
//! [`released`] transcribes the broker's rules, which lose records. [`draft`] has rules that could
//! replace them. **The broker does not follow those, and they have open problems.** Both run with
//! the real controller, which decides the leader, the ISR and the ELR.
//!
//! The model leaves out:
//! - leader epochs, delayed metadata and delayed requests;
//! - the replicas' high watermarks, and so the broker's refusal to truncate below them;
//! - corruption that a running node has yet to notice, and brokers that only the controller can
//!   reach;
//! - unclean registrations, replaced disks, and rollbacks that restore truncated records;
//! - compaction, retention, reassignments and `flush.on.ack=false`.
//!
//! `cargo test -- --nocapture` prints the numbers of states and the counterexamples.

mod cluster;
mod controller;
pub mod draft;
mod log;
mod model;
mod nodes;
pub mod released;

pub use cluster::{Action, Damage, Loss};
pub use model::{Bounds, Protocol, Report, Violation, check};

#[cfg(test)]
mod tests;
